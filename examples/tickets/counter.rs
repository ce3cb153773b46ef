//! A counter for each shard, which its owner keeps in memory and stores in the tree.

use quorate::Client;
use quorate::recipes::Shard;
use quorate::service::BoxError;
use tokio::sync::Mutex;

/// The stored count, or `None` if it must be loaded. Each period of ownership begins with `None`.
#[derive(Default)]
pub struct Count(pub Mutex<Option<u64>>);

/// Increments the shard's counter. No count is returned twice, but a failed call may skip one.
pub async fn increment(client: &Client, shard: &Shard) -> Result<u64, BoxError> {
    increment_in(&shard.state::<Count>(), client, shard).await
}

/// Like [`increment`], with the given state. The tests use this to show that a state from anywhere but `Shard::state` is a bug.
pub async fn increment_in(state: &Count, client: &Client, shard: &Shard) -> Result<u64, BoxError> {
    let path = format!("/count-{}", shard.number());
    // Requests run concurrently, so hold the mutex until the write has completed.
    let mut stored = state.0.lock().await;
    // A failed or cancelled write may still be executed. `take` leaves `None` behind, so the next request then loads the count again.
    let last = match stored.take() {
        Some(count) => count,
        None if client.exists(&path).await?.is_none() => 0,
        None => client.get(&path).await?.text()?.parse()?,
    };
    let count = last.checked_add(1).ok_or("the counter is exhausted")?;
    shard.write(|multi| multi.put(path, count.to_string())).await?;
    *stored = Some(count);
    Ok(count)
}
