//! Members of `Shards`, and the check that the shards follow them.

use std::future::pending;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;

use quorate::client::{Client, ClientOptions};
use quorate::recipes::{RecipeError, Router, Shard, Shards};
use quorate::types::ServerId;

use super::{Contender, last_write};
use crate::checks::Access;
use crate::{CoveragePoint, Failure, JoinHandle, World};

const SHARDS: &str = "/recipes/shards";
const COUNT: u32 = 4;

fn resource(shard: u32) -> String {
    format!("shard {shard}")
}

impl Contender {
    /// Serves shards for a while. Then hands them over, or gives them up at once.
    pub(super) async fn serve_shards(&mut self, client: &Client) -> Result<(), RecipeError> {
        let stay = self.duration() * 8;
        let grace = self.duration() * u32::from(self.rng.chance(1, 2));
        let world = self.world.clone();
        let shards = Shards::new(client, SHARDS, COUNT)?.grace(grace);
        if self.rng.chance(1, 2) {
            self.serve(&shards, world.sleep(stay)).await
        } else {
            world.timeout(stay, self.serve(&shards, pending())).await.unwrap_or(Ok(()))
        }
    }

    /// Serves with the number of the process as the address. The work for a shard lasts as long as the recipe lets it.
    async fn serve(&self, shards: &Shards, stop: impl Future<Output = ()>) -> Result<(), RecipeError> {
        let asked = self.world.inner().holders.ask();
        let work = |shard: Shard| async move {
            self.sometimes(CoveragePoint::ShardOwned);
            let _holding = self.enter(Access::Exclusive, &resource(shard.number()), asked, shard.token());
            let _failed = shard.write(last_write).await;
            shard.moving().await;
            self.sometimes(CoveragePoint::ShardMoves);
            pending().await
        };
        shards.serve_until(self.process.number().to_string(), stop, work).await
    }
}

/// A member that serves until it is asked to stop.
struct Member {
    process: u64,
    stop: oneshot::Sender<()>,
    served: JoinHandle<Result<(), RecipeError>>,
}

impl World {
    /// Checks `ShardsSettle` on healed `servers`, after it has killed the `contenders`. A new member gets all shards, then
    /// shares them evenly with a second one, and then hands over the rest. A router follows.
    ///
    /// Each step may take `limit`. The check ends early if a recipe reports an error, which a tiny limit can cause.
    pub(crate) async fn check_shards(&self, contenders: &[u64], servers: &[ServerId], limit: Duration) {
        for process in contenders.iter().filter_map(|number| self.process_numbered(*number)) {
            process.kill();
        }
        let _ended_early = self.move_shards(servers, limit).await;
    }

    async fn move_shards(&self, servers: &[ServerId], limit: Duration) -> Option<()> {
        let client = self.process().client_of(servers, self.patient_options());
        let router = self.timeout(limit, Shards::new(&client, SHARDS, COUNT).ok()?.router()).await?.ok()?;
        let mut first = self.start_member(servers);
        self.demand_owners(&mut [&mut first], (&client, &router), limit).await?;
        let mut second = self.start_member(servers);
        self.demand_owners(&mut [&mut first, &mut second], (&client, &router), limit).await?;
        first.stop.send(()).ok()?;
        self.demand_owners(&mut [&mut second], (&client, &router), limit).await?;
        self.inner().coverage.sometimes(CoveragePoint::ShardsSettle);
        Some(())
    }

    fn patient_options(&self) -> ClientOptions {
        ClientOptions { session_timeout: Duration::from_secs(20), ..self.client_options() }
    }

    fn start_member(&self, servers: &[ServerId]) -> Member {
        let process = self.process();
        let (stop, stopped) = oneshot::channel();
        let client = process.client_of(servers, self.patient_options());
        let contender = Contender { world: self.clone(), process: process.clone(), rng: self.fork_rng() };
        let served = process.spawn(async move {
            contender.serve(&Shards::new(&client, SHARDS, COUNT)?, stopped.map(drop)).await
        });
        Member { process: process.number(), stop, served }
    }

    /// Waits until each member works for an equal part of the shards, and the router knows it. Returns `None` if that does
    /// not happen.
    async fn demand_owners(
        &self,
        members: &mut [&mut Member],
        (client, router): (&Client, &Router),
        limit: Duration,
    ) -> Option<()> {
        let deadline = self.now() + limit;
        loop {
            let owners: Vec<_> =
                (0..COUNT).map(|shard| self.inner().holders.holder_of(&resource(shard))).collect();
            let routes: Vec<_> = (0..COUNT).map(|shard| router.owner(shard)?.parse().ok()).collect();
            let share =
                |member: &&mut Member| owners.iter().filter(|owner| **owner == Some(member.process)).count();
            if routes == owners && members.iter().all(|member| share(member) * members.len() == owners.len())
            {
                return Some(());
            }
            if client.state().is_final()
                || members.iter_mut().any(|member| (&mut member.served).now_or_never().is_some())
            {
                return None;
            }
            if self.now() >= deadline {
                let members: Vec<_> = members.iter().map(|member| member.process).collect();
                let what =
                    format!("the members are {members:?}, the owners {owners:?}, and the routes {routes:?}");
                self.inner().checker().fail(Failure::Violated {
                    at: self.now(),
                    invariant: "ShardsSettle",
                    what,
                });
                return None;
            }
            self.sleep(Duration::from_millis(20)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_that_reaches_no_member_is_found() {
        for is_blocked in [false, true] {
            let world = World::new(7);
            let found = world.run(async {
                let stranger = world.client();
                if is_blocked {
                    stranger.create(format!("{SHARDS}/owners/0"), "").with_parents().await.unwrap();
                }
                world.check_shards(&[], &[ServerId::new(1)], Duration::from_secs(10)).await;
            });
            let is_reported = matches!(found, Err(Failure::Violated { invariant: "ShardsSettle", .. }));
            assert_eq!(
                (is_reported, world.hits(CoveragePoint::ShardsSettle)),
                (is_blocked, u64::from(!is_blocked))
            );
            world.end();
        }
    }
}
