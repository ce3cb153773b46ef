use std::time::Duration;

use super::super::{Mirror, RecipeError};
use super::{Shard, Shards};
use crate::recipes::frozen::FrozenWarning;
use crate::types::ZnodePath;

/// The first and the longest pause between two looks for an owner. A move takes a few writes.
const PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));

/// A local copy of who owns each shard. It keeps itself up to date as long as the session lives, and a look-up sends no
/// request. Cheap to clone.
///
/// Once the session has expired, it routes every key to [`Nobody`](Route::Nobody). So create a router in each session, instead of storing one
/// for the life of your application.
///
/// The copy lags a moment behind. So a process that receives a request asks [`route`](Self::route) again.
#[derive(Clone, Debug)]
pub struct Router {
    shards: Shards,
    path: ZnodePath,
    owners: Mirror,
}

/// Where a request for a key belongs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Route {
    /// This process owns the shard. A move waits until this value is dropped, for up to five seconds. Write through it, because
    /// the shard can be lost at any time. [`Shard::state`] has what the process keeps in memory for the shard.
    Mine(Shard),
    /// The process at this address owned the shard a moment ago.
    There(String),
    /// The shard is moving, or the owners are unknown. [`Router::route_within`] waits for an owner.
    Nobody,
}

impl Shards {
    /// Returns a router. The process need not be a member.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, the path has another count, or the servers refuse a request.
    pub async fn router(&self) -> Result<Router, RecipeError> {
        self.prepare().await?;
        let path = self.node("owners")?;
        let frozen = FrozenWarning::new(&self.client, "Router", &self.path);
        let (owners, _) = Mirror::open(&self.client, frozen, path.clone(), 1).await?;
        Ok(Router { shards: self.clone(), path, owners })
    }
}

impl Router {
    /// Returns where a request for this key belongs. It is [`Mine`](Route::Mine) if the shard is served through the [`Shards`] that
    /// made this router, or through a clone of those.
    ///
    /// ```
    /// use quorate::recipes::{Route, Router};
    ///
    /// /// Saves a user's name. Returns the HTTP status, and the address for a redirect.
    /// async fn rename(router: &Router, user: u64, name: &str) -> (u16, Option<String>) {
    ///     match router.route(user.to_string()) {
    ///         Route::Mine(shard) => {
    ///             let saved = shard.write(|multi| multi.put(format!("/user-{user}"), name)).await;
    ///             (if saved.is_ok() { 200 } else { 503 }, None)
    ///         }
    ///         Route::There(address) => (307, Some(address)),
    ///         // The shard has no owner at the moment, so the caller should retry.
    ///         _ => (503, None),
    ///     }
    /// }
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> { futures::executor::block_on(async {
    /// # let ensemble = quorate::LocalEnsemble::start(1)?;
    /// # let shards = quorate::recipes::Shards::new(&ensemble.client()?, "/users", 4)?;
    /// # let router = shards.router().await?;
    /// # assert_eq!(rename(&router, 7, "Ann").await.0, 503);
    /// # let serving = Box::pin(shards.serve("10.0.0.7:80", |_| std::future::pending()));
    /// # let request = Box::pin(async { while rename(&router, 7, "Ann").await.0 != 200 { ensemble.nodes()[0].status().await.unwrap(); } });
    /// # assert!(matches!(futures::future::select(serving, request).await, futures::future::Either::Right(_)));
    /// # Ok(()) }) }
    /// ```
    #[must_use]
    pub fn route(&self, key: impl AsRef<[u8]>) -> Route {
        let number = self.shards.shard_of(key);
        let client = &self.shards.client;
        // The read warns if the session has ended, so it does not depend on the lease.
        let owner = self.owner(number);
        let other = if client.has_lease() { owner } else { None };
        let local = self.shards.local.lock();
        match local.owned.get(&number) {
            Some(shard) if shard.stays() => Route::Mine(shard.for_request()),
            Some(_) => Route::Nobody,
            // A node with the own address is just being claimed or released, or is that of an earlier process.
            None => {
                other.filter(|other| !local.addresses.contains(other)).map_or(Route::Nobody, Route::There)
            }
        }
    }

    /// Like [`route`](Self::route), but waits while the shard moves. Returns [`Nobody`](Route::Nobody) only after `timeout`, or once
    /// the session has ended. Cancel-safe.
    pub async fn route_within(&self, key: impl AsRef<[u8]>, timeout: Duration) -> Route {
        let client = &self.shards.client;
        let mut pause = PAUSES.0;
        let deadline = client.clock().now().time + timeout;
        loop {
            let route = self.route(key.as_ref());
            let now = client.clock().now().time;
            if client.state().is_final() {
                client.yield_after_failure().await;
                return route;
            }
            if !matches!(route, Route::Nobody) || deadline <= now {
                return route;
            }
            client.clock().sleep_until(deadline.min(now + pause)).await;
            pause = PAUSES.1.min(pause * 2);
        }
    }

    /// Returns the address of the process that owns the [shard of this key](Shards::shard_of), like [`owner`](Self::owner).
    #[must_use]
    pub fn owner_of(&self, key: impl AsRef<[u8]>) -> Option<String> {
        self.owner(self.shards.shard_of(key))
    }

    /// Returns the address of the process that owns a shard. Returns `None` while the shard has no owner, and once the session
    /// has ended.
    #[must_use]
    pub fn owner(&self, shard: u32) -> Option<String> {
        let node = self.owners.get(self.path.child(&shard.to_string()).as_str());
        if self.shards.client.state().is_final() {
            return None;
        }
        Some(String::from_utf8_lossy(&node?.bytes()).into_owned())
    }

    /// Returns whether the copy [is synced](Mirror::is_synced).
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.owners.is_synced()
    }
}
