//! A semaphore, a counter and a bounded queue that all replicas share. The leader decides for them with conditions, which the oracle checks.

use std::time::Duration;

use futures::future::{join_all, try_join};
use tokio::time::{sleep, timeout};

use quorate::client::Client;
use quorate::recipes::{Counter, Queue, RecipeError, Semaphore, contenders};
use quorate::service::BoxError;

use super::service::Service;
use crate::CoveragePoint;

const SEMAPHORE: &str = "/rations/semaphore";
const PERMITS: usize = 2;

/// The queue is long enough for claims with spare items.
const BOUND: u32 = 16;

/// Works until the session ends.
pub(super) async fn work(
    service: Service,
    client: Client,
    violated: impl Fn(&str) + Sync,
) -> Result<(), BoxError> {
    let mut rng = service.world.fork_rng();
    let queue = Queue::new(&client, "/rations/queue")?.with_bound(BOUND);
    let semaphore = Semaphore::new(&client, SEMAPHORE, PERMITS)?;
    let counter = Counter::new(&client, "/rations/count")?;
    let mut consumer = queue.consumer();
    let use_permit = || async {
        let permit = semaphore.acquire().await?;
        let leases = contenders(&client, &format!("{SEMAPHORE}/leases")).await?;
        if leases.iter().skip(PERMITS).any(|lease| lease.path == *permit.path()) {
            violated("a semaphore has granted more permits than it has");
        }
        let (one, other) = try_join(counter.add(1), counter.add(1)).await?;
        if one == other {
            violated("two additions to a counter return the same sum");
        }
        permit.release().await
    };
    loop {
        sleep(Duration::from_millis(rng.below(12_000))).await;
        // Full disks and lost guards only end the turn. Some callers give up early.
        let patience = Duration::from_millis(if rng.chance(1, 4) { rng.below(50) } else { 5_000 });
        let turn = async {
            join_all([(); PERMITS + 1].map(|()| use_permit())).await;
            let room = (BOUND as usize).saturating_sub(queue.len().await?);
            if join_all((0..=room).map(|_| queue.put("")))
                .await
                .iter()
                .any(|put| matches!(put, Err(RecipeError::Full(_))))
            {
                service.world.inner().coverage.sometimes(CoveragePoint::BoundIsReached);
            }
            consumer.take().await?.done().await
        };
        drop(timeout(patience, turn).await);
    }
}
