//! A broker while it follows.

use std::time::Duration;

use quorate::service::BoxError;
use tokio::time::sleep;

use crate::log::Log;
use crate::partition::Broker;
use crate::wire::{Connection, Fetch, Request, Response};

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Copies the log of the leader of this epoch. Returns only if the disk fails.
pub async fn follow(own: &Broker, leader: &Broker, epoch: u64, log: &mut Log) -> Result<(), BoxError> {
    tracing::info!(
        "broker {} follows broker {} in epoch {epoch}, from offset {}",
        own.id,
        leader.id,
        log.end()
    );
    loop {
        if let Ok(mut connection) = Connection::open(&leader.address).await {
            loop {
                let last_epoch = log.records().last().map(|record| record.epoch);
                let fetch = Fetch { broker: own.id, epoch, end: log.end(), last_epoch };
                match connection.call(&Request::Fetch(fetch)).await {
                    Ok(Response::Records(records)) if records.is_empty() => {}
                    Ok(Response::Records(records)) => log.append(records).await?,
                    Ok(Response::Truncate(end)) => log.truncate(end).await?,
                    Ok(Response::Appended(_)) | Err(_) => break,
                }
            }
        }
        sleep(RETRY_DELAY).await;
    }
}
