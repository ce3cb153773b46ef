//! The main methods of [`Shards`].

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Either, select};

use super::super::RecipeError;
use super::super::sessions::{ENDING_PATIENCE, give_up};
use super::owner::WorkEnd;
use super::{HAND_OVER_LIMIT, Shard, Shards, strategy, target};
use crate::client::Client;
use crate::node::WorkEvent;
use crate::types::ZnodePath;
use crate::types::hash::xxh3;

impl Shards {
    /// The largest number of shards. The target for that many still fits into a node.
    pub const MAX_COUNT: u32 = 65_536;

    /// Creates a handle to `count` shards at `path`. Does not contact the servers. All users of the path must give the same count.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid, or the count is 0 or above [`MAX_COUNT`](Self::MAX_COUNT).
    pub fn new(client: &Client, path: impl AsRef<str>, count: u32) -> Result<Self, RecipeError> {
        if !(1..=Self::MAX_COUNT).contains(&count) {
            return Err(RecipeError::ShardCount { count, max: Self::MAX_COUNT });
        }
        let client = client.without_timeout();
        let path = ZnodePath::parse(path)?;
        let seed = xxh3(path.as_str().as_bytes());
        Ok(Self {
            client,
            path,
            count,
            grace: None,
            strategy: Arc::new(move |members, owners| strategy::balance_with_seed(seed, members, owners)),
            awaits_work: false,
            local: Arc::default(),
        })
    }

    /// Makes this process a member, and runs `work` for each shard that it gets. `address` is what [routers](Self::router)
    /// return. Of several members with one address, only the newest gets shards.
    ///
    /// The future of `work` is dropped when its shard moves or is lost. A shard stays with this member if its work ends earlier.
    /// Work that blocks its thread or was paused can outlast the ownership; [`Shard::write`] and [`Shard::token`] protect
    /// against that.
    ///
    /// All work runs within this future. If that is blocked, and does not claim a further shard within five seconds, all its
    /// shards are planned for the others until it runs again. They cannot claim the shards that it already owns until it releases
    /// them. `serve_in_tasks` gives each shard a dedicated task.
    ///
    /// Dropping this future gives up all shards at once, and the others take them without waiting for a timeout.
    ///
    /// # Errors
    ///
    /// Returns only with an error: if the session ends, the path has another count, the strategy's result is invalid, or the
    /// servers refuse a request for a reason other than overload or full disks.
    pub async fn serve<F: Future<Output = ()>>(
        &self,
        address: impl Into<String>,
        work: impl Fn(Shard) -> F,
    ) -> Result<(), RecipeError> {
        self.serve_until(address, pending(), work).await
    }

    /// Like [`serve`](Self::serve), but hands its shards over and returns once `stop` has completed. Each shard is released
    /// only when its next owner is known, or when it has waited for one for ten seconds or the [grace](Self::grace), whichever is
    /// longer. Without a quorum, this drops the work and returns after 1.5 seconds, or after a grace that you have set, if that is
    /// longer. In any case, it returns within ten seconds plus that grace.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`serve`](Self::serve).
    pub async fn serve_until<F: Future<Output = ()>>(
        &self,
        address: impl Into<String>,
        stop: impl Future<Output = ()>,
        work: impl Fn(Shard) -> F,
    ) -> Result<(), RecipeError> {
        self.serve_as_member(address.into(), stop, |shard| work(shard).map(|()| WorkEnd::Done)).await
    }

    pub(super) async fn serve_as_member<F: Future<Output = WorkEnd>>(
        &self,
        address: String,
        stop: impl Future<Output = ()>,
        work: impl Fn(Shard) -> F,
    ) -> Result<(), RecipeError> {
        let mut stop = pin!(stop);
        let session = match select(stop.as_mut(), pin!(self.prepare())).await {
            Either::Left(_) => return Ok(()),
            Either::Right((session, _)) => session?,
        };
        self.client.report(WorkEvent::Joined);
        let _listed = self.status();
        self.local.lock().addresses.insert(address.clone());
        let member = target::Member { session, address };
        let (attendance, plans, _duties) = self.start_member(&member);
        let left = stop.map(|()| drop(attendance)).shared();
        let owning = pin!(self.own_shards(&member, plans, left.clone(), &work));
        let cut_off = pin!(async {
            left.await;
            let grace = self.grace.unwrap_or_default();
            let is_cut_off =
                give_up(&self.client, grace.max(ENDING_PATIENCE), grace.saturating_add(HAND_OVER_LIMIT));
            select(pin!(self.client.session_lost()), pin!(is_cut_off)).await;
            Ok(())
        });
        select(cut_off, owning).await.factor_first().0
    }

    /// Sets how long the work for a shard may continue after [`Shard::moving`], for example to save its state. By default, work
    /// gets five seconds once the work for any of this member's shards has awaited `moving`. Until then, it is dropped at once. The next owner waits meanwhile.
    #[must_use]
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace: Some(grace), ..self }
    }

    /// Replaces the function that assigns the shards. Give all members the same one. The default is [`balance`](super::balance), except that a
    /// hash of the path and the address breaks ties.
    ///
    /// It gets the addresses of the members, at least one, and for each shard the index of the member that has it so far. It
    /// returns the index of the new member for each shard. It is called whenever the members or the target have changed, so it must
    /// return a satisfactory assignment unchanged. The client's driver runs it, and sends no heartbeats meanwhile.
    #[must_use]
    pub fn strategy(
        self,
        strategy: impl Fn(&[String], &[Option<usize>]) -> Vec<usize> + Send + Sync + 'static,
    ) -> Self {
        Self { strategy: Arc::new(strategy), ..self }
    }

    /// Returns the number of the shard for a key: its 64-bit XXH3 hash, modulo the count. This never changes.
    #[must_use]
    pub fn shard_of(&self, key: impl AsRef<[u8]>) -> u32 {
        (xxh3(key.as_ref()) % u64::from(self.count)) as u32
    }
}
