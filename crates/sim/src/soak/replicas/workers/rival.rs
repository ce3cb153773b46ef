//! A remote client that waits for the lock of each worker, and releases it as soon as it has acquired it.

use futures::future::try_join_all;

use quorate::Client;
use quorate::recipes::{Lock, RecipeError};
use quorate::service::BoxError;

use super::super::draws::{millis, seconds};
use super::super::service::Service;
use super::worker::WorkerLock;
use super::{await_ensemble, client_builder};
use crate::CoveragePoint;

/// The number of the rival in the messages of `OneHolder`. The workers have their own numbers.
const RIVAL: u64 = 99;

/// Runs until the rival's session ends.
pub(super) async fn run(service: Service, locks: Vec<WorkerLock>) {
    await_ensemble(&service).await;
    if let Err(error) = contend_for_all(&service, &locks).await {
        service.note("worker", || format!("the rival exits: {error}"));
    }
    service.world.sleep(millis(500)).await;
}

async fn contend_for_all(service: &Service, locks: &[WorkerLock]) -> Result<(), BoxError> {
    let client = client_builder(service, &[service.setup.domain.to_owned()])?.await?;
    try_join_all(locks.iter().map(|lock| contend(service, &client, lock))).await?;
    Ok(())
}

async fn contend(service: &Service, client: &Client, lock: &WorkerLock) -> Result<(), RecipeError> {
    let recipe = Lock::new(client, lock.path())?;
    loop {
        if service.within(seconds(60), |state| state.holding_workers.contains(&lock.worker)).await {
            let asked = lock.holders.ask();
            let guard = recipe.acquire().await?;
            drop(lock.holders.enter(RIVAL, &lock.path(), asked, guard.token()));
            service.world.inner().coverage.sometimes(CoveragePoint::RivalTakesLock);
            guard.release().await?;
        }
    }
}
