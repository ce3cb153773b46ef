//! A client connection with many requests in flight, speaking either ZooKeeper's or etcd's protocol.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bench_harness::members::HOST;
use bench_harness::zookeeper::{Operation, ZooKeeperConnection};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::etcd::EtcdConnection;
use crate::system::System;

/// How long to wait for a server to start, reply or stop before the benchmark fails.
pub const TIMEOUT: Duration = Duration::from_secs(120);

pub enum Connection {
    ZooKeeper(ZooKeeperConnection),
    Etcd(EtcdConnection),
}

impl Connection {
    pub async fn open(system: &System, port: u16) -> Result<Self> {
        let stream = TcpStream::connect((HOST, port)).await?;
        stream.set_nodelay(true)?;
        Ok(match system {
            System::Etcd => Self::Etcd(EtcdConnection::open(stream).await?),
            _ => Self::ZooKeeper(timeout(TIMEOUT, ZooKeeperConnection::open(stream)).await??),
        })
    }

    /// Queues a request whose latency counts from `due`. A get does not send `value`.
    pub fn queue(&mut self, operation: Operation, path: &[u8], value: &[u8], due: Instant) {
        match self {
            Self::ZooKeeper(connection) => connection.queue(operation, path, value, due),
            Self::Etcd(connection) => connection.queue(operation, path, value, due),
        }
    }

    /// Returns the number of requests that have no reply yet.
    pub fn in_flight(&self) -> usize {
        match self {
            Self::ZooKeeper(connection) => connection.in_flight(),
            Self::Etcd(connection) => connection.in_flight(),
        }
    }

    /// Sends the queued requests, and waits for at least one reply. Appends the due time of each answered request to `answered`.
    ///
    /// Returns an error if a request fails. Nothing is lost if the future is dropped.
    pub async fn exchange(&mut self, answered: &mut Vec<Instant>) -> Result<()> {
        let exchange = async {
            match self {
                Self::ZooKeeper(connection) => connection.exchange(answered).await,
                Self::Etcd(connection) => connection.exchange(answered).await,
            }
        };
        timeout(TIMEOUT, exchange).await.context("the server does not reply")?
    }

    /// Sends one request on an idle connection. Returns its latency.
    pub async fn call(&mut self, operation: Operation, path: &[u8], value: &[u8]) -> Result<Duration> {
        let started = Instant::now();
        self.queue(operation, path, value, started);
        self.exchange(&mut Vec::new()).await?;
        Ok(started.elapsed())
    }

    /// Closes an idle connection and its session. A session left open would expire during a later measurement.
    pub async fn close(self) -> Result<()> {
        match self {
            Self::ZooKeeper(connection) => timeout(TIMEOUT, connection.close()).await?,
            Self::Etcd(_) => Ok(()),
        }
    }
}
