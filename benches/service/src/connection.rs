//! Sets over ZooKeeper's protocol, from the process of the bench.

use std::time::Instant;

use anyhow::Result;
use bench_harness::members::{HOST, Member};
use bench_harness::zookeeper::{Operation, ZooKeeperConnection};
use futures_util::future::try_join_all;
use tokio::net::TcpStream;

use crate::messages::{Outcome, VALUE_LEN, Writes, paths};

/// Runs `writes` at each member, with a connection in place of each task.
pub async fn write(members: &[Member], writes: Writes) -> Result<Outcome> {
    let ports = members.iter().flat_map(|member| vec![member.client_port; writes.tasks]);
    let mut connections = try_join_all(ports.map(open)).await?;
    let paths = paths();
    let started = Instant::now();
    let busy = connections.iter_mut().map(|connection| keep_busy(connection, &paths, writes, started));
    let outcomes = try_join_all(busy).await?;
    try_join_all(connections.into_iter().map(ZooKeeperConnection::close)).await?;
    Ok(outcomes.into_iter().fold(Outcome::default(), Outcome::merge))
}

async fn open(port: u16) -> Result<ZooKeeperConnection> {
    let stream = TcpStream::connect((HOST, port)).await?;
    stream.set_nodelay(true)?;
    ZooKeeperConnection::open(stream).await
}

async fn keep_busy(
    connection: &mut ZooKeeperConnection,
    paths: &[String],
    writes: Writes,
    started: Instant,
) -> Result<Outcome> {
    let mut outcome = Outcome::default();
    let mut answered = Vec::new();
    loop {
        let now = Instant::now();
        let time = now - started;
        for sent in answered.drain(..) {
            outcome = outcome.merge(Outcome { writes: 1, time, longest_write: now - sent, retries: 0 });
        }
        while time < writes.time && connection.in_flight() < writes.in_flight {
            let path = &paths[fastrand::usize(..paths.len())];
            connection.queue(Operation::Set, path.as_bytes(), &[b'v'; VALUE_LEN], now);
        }
        if connection.in_flight() == 0 {
            return Ok(outcome);
        }
        connection.exchange(&mut answered).await?;
    }
}
