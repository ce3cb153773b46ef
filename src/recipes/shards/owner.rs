use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::pin::pin;

use futures::channel::oneshot;
use futures::future::{Either, Shared, select};
use futures::stream::{self, FuturesUnordered, Stream};
use futures::{FutureExt as _, StreamExt as _};

use super::super::guard::HasNode;
use super::super::guard::{run_while_held, write_while_held};
use super::super::place::{Place, retry_if_overloaded, wait_until_deleted};
use super::super::recheck::changed;
use super::super::{Guard, RecipeError};
use super::Shards;
use super::target::{Member, Target};
use crate::client::{Client, Created, Multi};
use crate::types::{WriteResult, Zxid};

/// Completes when a shard is no longer meant for this member.
type Moving = Shared<oneshot::Receiver<Infallible>>;

/// One period in which this process owns a shard. The work for the shard receives it as an argument.
#[derive(Clone, Debug)]
pub struct Shard {
    client: Client,
    number: u32,
    node: Created,
    moving: Moving,
}

impl HasNode for Shard {
    fn held_node(&self) -> &Created {
        &self.node
    }
}

impl Shard {
    /// Returns the number of the shard, from 0.
    #[must_use]
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Returns the [fencing token](Guard::token), which is larger for each later owner of this shard.
    #[must_use]
    pub fn token(&self) -> Zxid {
        self.node.stat.czxid
    }

    /// Writes in one transaction, only if this process still owns the shard.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Guard::write`].
    pub async fn write(&self, add: impl FnOnce(Multi) -> Multi) -> Result<Vec<WriteResult>, RecipeError> {
        write_while_held(&self.client, &[&self.node], add).await
    }

    /// Waits until the shard is to be handed over. That happens when its work ends, at the latest after the
    /// [grace](Shards::grace).
    pub async fn moving(&self) {
        let _never_sent = self.moving.clone().await;
    }
}

impl Shards {
    /// Owns the shards that the target gives to `member`. Returns once the member has `left`, and has released them all.
    pub(super) async fn own_shards<F: Future<Output = ()>>(
        &self,
        member: &Member,
        left: impl Future<Output = ()>,
        work: &impl Fn(Shard) -> F,
    ) -> Result<(), RecipeError> {
        let (mut targets, mut left) = (pin!(self.targets(member).fuse()), pin!(left.fuse()));
        let (mut wanted, mut owners, mut has_left) = (BTreeMap::new(), FuturesUnordered::new(), false);
        while !(has_left && owners.is_empty()) {
            futures::select_biased! {
                () = left => has_left = true,
                shards = targets.select_next_some() => {
                    let shards = shards?;
                    wanted.retain(|number, _| shards.contains(number));
                    for number in shards.into_iter().filter(|_| !has_left) {
                        wanted.entry(number).or_insert_with(|| {
                            let (stays, moving) = oneshot::channel();
                            owners.push(self.own(number, &member.address, moving.shared(), work));
                            stays
                        });
                    }
                }
                released = owners.select_next_some() => released?,
            }
        }
        Ok(())
    }

    /// Returns the shards of `member`, now and after each change of the target.
    fn targets(&self, member: &Member) -> impl Stream<Item = Result<BTreeSet<u32>, RecipeError>> {
        stream::try_unfold(None, move |mut watch| async move {
            let path = self.node("target")?;
            loop {
                if let Some(watch) = watch {
                    changed(&self.client, watch).await?;
                }
                let read = || async { Ok(self.client.get(&path).watch().await?) };
                let found = retry_if_overloaded(&self.client, read).await?;
                watch = Some(found.watch);
                if let Some(target) = Target::decode(&found.value) {
                    return Ok(Some((target.shards_of(member, self.count), watch)));
                }
            }
        })
    }

    /// Owns one shard until it is `moving`. Claims it again if it is lost.
    async fn own<F: Future<Output = ()>>(
        &self,
        number: u32,
        address: &str,
        moving: Moving,
        work: &impl Fn(Shard) -> F,
    ) -> Result<(), RecipeError> {
        loop {
            let claim = retry_if_overloaded(&self.client, || self.claim(number, address));
            let guard = match select(moving.clone(), pin!(claim)).await {
                Either::Left(_) => return Ok(()),
                Either::Right((guard, _)) => guard?,
            };
            let shard = Shard {
                client: self.client.clone(),
                number,
                node: guard.node().clone(),
                moving: moving.clone(),
            };
            let grace_over = async {
                shard.moving().await;
                let clock = self.client.clock();
                clock.sleep_until(clock.now().time + self.grace).await;
            };
            let holding = async {
                select(pin!(work(shard.clone())), pin!(grace_over)).await;
                shard.moving().await;
            };
            if run_while_held(&guard, holding).await.is_some() {
                return guard.release().await;
            }
        }
    }

    /// Waits until the shard has no owner, and becomes its owner.
    async fn claim(&self, number: u32, address: &str) -> Result<Guard, RecipeError> {
        let (owners, name) = (self.node("owners")?, number.to_string());
        loop {
            match Place::claim(&self.client, &owners, &name, address).await? {
                Some(place) => return Ok(Guard::new(place)),
                None => wait_until_deleted(&self.client, &owners.child(&name)).await?,
            }
        }
    }
}
