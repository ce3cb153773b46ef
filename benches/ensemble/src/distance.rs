//! Puts one server at a distance: its connections to the other servers pass through relays that can delay them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use bench_harness::members::{HOST, Member};
use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{Instant, sleep_until};

/// The distant server. It has the lowest id, so it is the least likely to be elected.
pub const DISTANT: u64 = 1;

/// The relays of an ensemble. They accept no more connections when they are dropped.
#[derive(Default)]
pub struct Relays {
    /// How long the bytes take in each direction.
    pub delay: Rc<Cell<Duration>>,
    listeners: JoinSet<()>,
}

impl Relays {
    /// Returns the members with the ports at which `own` reaches them.
    pub async fn seen_by(&mut self, own: &Member, members: &[Member]) -> Result<Vec<Member>> {
        let mut seen = members.to_vec();
        for other in seen.iter_mut().filter(|other| (other.id == DISTANT) != (own.id == DISTANT)) {
            other.peer_port = self.relay_to(other.peer_port).await?;
            other.election_port = self.relay_to(other.election_port).await?;
        }
        Ok(seen)
    }

    /// Starts a relay, and returns its port.
    async fn relay_to(&mut self, target: u16) -> Result<u16> {
        let listener = TcpListener::bind((HOST, 0)).await?;
        let delay = self.delay.clone();
        let port = listener.local_addr()?.port();
        self.listeners.spawn_local(async move {
            while let Ok((stream, _)) = listener.accept().await {
                spawn_local(relay(stream, target, delay.clone()));
            }
        });
        Ok(port)
    }
}

async fn relay(near: TcpStream, target: u16, delay: Rc<Cell<Duration>>) -> Result<()> {
    let far = TcpStream::connect((HOST, target)).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (from_near, to_near) = near.into_split();
    let (from_far, to_far) = far.into_split();
    tokio::try_join!(copy(from_near, to_far, &delay), copy(from_far, to_near, &delay)).map(drop)
}

/// Copies one direction. The protocols limit how much is in flight.
async fn copy(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: &Cell<Duration>) -> Result<()> {
    let (sender, mut in_flight) = unbounded_channel();
    let read = async move {
        let mut buffer = BytesMut::new();
        loop {
            if buffer.capacity() < 64 << 10 {
                buffer.reserve(1 << 20);
            }
            if from.read_buf(&mut buffer).await? == 0 {
                return anyhow::Ok(());
            }
            sender.send((Instant::now() + delay.get(), buffer.split()))?;
        }
    };
    let write = async move {
        while let Some((due, bytes)) = in_flight.recv().await {
            if Instant::now() < due {
                sleep_until(due).await;
            }
            to.write_all(&bytes).await?;
        }
        Ok(())
    };
    tokio::try_join!(read, write).map(drop)
}
