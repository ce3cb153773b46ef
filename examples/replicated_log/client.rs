//! A client of the log. It finds the leader in quorate, and then talks only to that leader.

use std::time::Duration;

use quorate::service::BoxError;
use quorate::{Client, ErrorCode};
use tokio::time::sleep;

use crate::log::Record;
use crate::partition::{PARTITION, Partition};
use crate::wire::{Connection, Request, Response};

const RETRY_DELAY: Duration = Duration::from_millis(100);

pub struct LogClient {
    quorum: Client,
    leader: Option<Connection>,
}

impl LogClient {
    /// Waits until the first broker has created the partition.
    pub async fn new(quorum: Client) -> Result<Self, BoxError> {
        while quorum.get(PARTITION).await.is_err_and(|error| error.is(ErrorCode::NoNode)) {
            sleep(RETRY_DELAY).await;
        }
        Ok(Self { quorum, leader: None })
    }

    /// Returns the offset of the value, once that is acknowledged. After a retry, the log may also have the value at an earlier offset.
    pub async fn append(&mut self, value: &str) -> Result<usize, BoxError> {
        match self.call(&Request::Append(value.to_owned())).await? {
            Response::Appended(offset) => Ok(offset),
            other => Err(format!("unexpected response: {other:?}").into()),
        }
    }

    /// Waits until `count` records are acknowledged, and returns at least those.
    pub async fn read(&mut self, count: usize) -> Result<Vec<Record>, BoxError> {
        let mut all = Vec::new();
        while all.len() < count {
            match self.call(&Request::Read(all.len())).await? {
                Response::Records(records) if records.is_empty() => sleep(RETRY_DELAY).await,
                Response::Records(records) => all.extend(records),
                other => return Err(format!("unexpected response: {other:?}").into()),
            }
        }
        Ok(all)
    }

    /// Retries until a leader responds. Fails only if the session has ended.
    async fn call(&mut self, request: &Request) -> Result<Response, BoxError> {
        loop {
            if self.leader.is_none()
                && let Some(leader) = Partition::read(&self.quorum).await?.leader
            {
                self.leader = Connection::open(&leader.broker.address).await.ok();
            }
            // If this future is dropped, so is the connection, whose response would belong to no later request.
            if let Some(mut leader) = self.leader.take()
                && let Ok(response) = leader.call(request).await
            {
                self.leader = Some(leader);
                return Ok(response);
            }
            sleep(RETRY_DELAY).await;
        }
    }
}
