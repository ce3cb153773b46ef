//! Measures how long it takes to notify many watchers of one change, and how much the notifications delay another client's writes.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bench_harness::members::HOST;
use bench_harness::zookeeper::{Operation, ZooKeeperConnection};
use tokio::net::TcpStream;
use tokio::task::yield_now;
use tokio::time::timeout;

use crate::connection::TIMEOUT;
use crate::ensemble::Ensemble;

/// Connects `count` clients to the last server, makes them watch the node `watched`, and changes that node. Meanwhile a
/// client of the leader keeps writing to the node `other`. Returns the time until every watcher has its event, and the
/// latency of the slowest write.
pub async fn measure(
    ensemble: &Ensemble,
    count: usize,
    watched: &[u8],
    other: &[u8],
) -> Result<(Duration, Duration)> {
    let mut watchers = Vec::new();
    for _ in 0..count {
        let stream = TcpStream::connect((HOST, ensemble.last_port()?)).await;
        let stream = stream.context("cannot connect a watcher; check the limit of open files (ulimit -n)")?;
        watchers.push(timeout(TIMEOUT, ZooKeeperConnection::open(stream)).await??);
    }
    for watcher in &mut watchers {
        timeout(TIMEOUT, watcher.watch(watched)).await??;
    }
    let mut writer = ensemble.connect_to_leader().await?;
    let started = Instant::now();
    let done = Cell::new(false);
    let write = async {
        let mut longest = writer.call(Operation::Set, watched, &[]).await?;
        while !done.get() {
            longest = longest.max(writer.call(Operation::Set, other, &[]).await?);
        }
        Ok(longest)
    };
    let receive = async {
        for watcher in &mut watchers {
            timeout(TIMEOUT, watcher.receive_event()).await??;
            // Yield, because the writer runs on the same thread.
            yield_now().await;
        }
        done.set(true);
        Ok(started.elapsed())
    };
    tokio::try_join!(receive, write)
}
