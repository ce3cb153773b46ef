//! A worker's link to the network. It delays all of the worker's connections, and they share its bandwidth.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::future::try_join;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split};

use quorate::hooks::Stream;
use quorate::types::Time;

use super::profile::Profile;
use crate::World;

/// How many bytes cross the link together. A smaller size would cost more CPU time.
const CHUNK_LEN: usize = 32 << 10;

/// How much transmission time may be queued before the sender must wait.
const QUEUE_TIME: Duration = Duration::from_millis(10);

pub(super) struct Link {
    world: World,
    profile: Profile,
    /// When all that the worker has sent will have been transmitted.
    upstream_busy_until: Mutex<Time>,
    /// The same for the other direction.
    downstream_busy_until: Mutex<Time>,
}

impl Link {
    pub(super) fn new(world: &World, profile: Profile) -> Self {
        Self {
            world: world.clone(),
            profile,
            upstream_busy_until: Mutex::default(),
            downstream_busy_until: Mutex::default(),
        }
    }

    /// Waits for one round trip, as TCP's handshake does.
    pub(super) async fn handshake(&self) {
        self.world.sleep(self.profile.round_trip).await;
    }

    /// Returns the worker's end of a connection to `server`. The connection is closed if `server` fails.
    pub(super) fn attach(
        self: Arc<Self>,
        server: impl Future<Output = io::Result<Box<dyn Stream>>> + Send + 'static,
    ) -> Box<dyn Stream> {
        let (near, far) = duplex(CHUNK_LEN);
        tokio::spawn(async move {
            let (from_server, to_server) = split(server.await?);
            let (from_worker, to_worker) = split(far);
            let upstream = self.relay(from_worker, to_server, &self.upstream_busy_until);
            let downstream = self.relay(from_server, to_worker, &self.downstream_busy_until);
            try_join(upstream, downstream).await
        });
        Box::new(near)
    }

    /// Returns how long it takes to transmit `len` bytes.
    pub(super) fn transmission_time(&self, len: u64) -> Duration {
        Duration::from_micros(8 * len) / self.profile.mbit_per_second
    }

    /// Carries one direction of a connection, until its end has arrived.
    async fn relay(
        &self,
        mut source: impl AsyncRead + Unpin,
        mut sink: impl AsyncWrite + Unpin,
        busy_until: &Mutex<Time>,
    ) -> io::Result<()> {
        let (sender, mut in_flight) = mpsc::unbounded();
        let transmit = async move {
            loop {
                let mut chunk = Vec::with_capacity(CHUNK_LEN);
                let len = source.read_buf(&mut chunk).await?;
                let transmitted = self.occupy(busy_until, len);
                let arrival = transmitted + self.profile.round_trip / 2;
                // An empty chunk is the end of the stream.
                if sender.unbounded_send((arrival, chunk)).is_err() || len == 0 {
                    return Ok(());
                }
                if transmitted.since(self.world.now()) > QUEUE_TIME {
                    self.world.sleep_until(transmitted).await;
                }
            }
        };
        let deliver = async {
            while let Some((arrival, chunk)) = in_flight.next().await {
                self.world.sleep_until(arrival).await;
                sink.write_all(&chunk).await?;
            }
            sink.shutdown().await
        };
        try_join(transmit, deliver).await.map(drop)
    }

    /// Queues `len` bytes in one direction, and returns when they will have been transmitted.
    fn occupy(&self, busy_until: &Mutex<Time>, len: usize) -> Time {
        let mut busy_until = busy_until.lock();
        *busy_until = self.world.now().max(*busy_until) + self.transmission_time(len as u64);
        *busy_until
    }
}
