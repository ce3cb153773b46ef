//! Turmoil's time and network, as quorate takes them. Call both functions within a simulated host.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate::node::{Clock, Sleep};
use quorate::transport::streams::Streams;
use quorate::{Now, Time, WallTime};
use tokio::time::Instant;
use tokio_util::compat::TokioAsyncReadCompatExt as _;
use turmoil::net::{TcpListener, TcpStream};

pub fn clock() -> Arc<dyn Clock> {
    let wall_at_start = turmoil::since_epoch().expect("this runs in a host");
    Arc::new(HostClock { start: Instant::now(), wall_at_start })
}

/// Listens at `port`, and returns the streams to and from the other hosts.
pub async fn streams(port: u16) -> io::Result<Streams> {
    let streams = Streams::new(async |address: String| Ok(TcpStream::connect(address).await?.compat()));
    let listener = TcpListener::bind(("0.0.0.0", port)).await?;
    let accepting = streams.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            accepting.accept(stream.compat());
        }
    });
    Ok(streams)
}

/// Tokio's time, which turmoil advances.
struct HostClock {
    start: Instant,
    wall_at_start: Duration,
}

impl Clock for HostClock {
    fn now(&self) -> Now {
        let passed = self.start.elapsed();
        let wall = WallTime::from_millis((self.wall_at_start + passed).as_millis() as i64);
        Now { time: Time::ZERO + passed, wall }
    }

    fn sleep_until(&self, deadline: Time) -> Sleep {
        Box::pin(tokio::time::sleep_until(self.start + deadline.since(Time::ZERO)))
    }

    fn is_virtual(&self) -> bool {
        true
    }
}
