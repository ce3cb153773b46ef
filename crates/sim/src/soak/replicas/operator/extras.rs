//! The last step of a service with an [extra](super::Extra). All faults are healed by then.

use futures::future::join_all;

use super::super::draws::{millis, seconds};
use super::super::replica::{Order, Saving};
use super::super::service::{SHARDS, State};
use super::super::{Excused, demands, faults, handlers};
use super::{Operator, end};
use crate::soak::deployment::Deployment as _;

impl Operator<'_> {
    /// Demands that the handlers work. In a calm world, then lets a host hang. It must lose its session, while the others write.
    pub(super) async fn hang_a_host(&mut self) {
        let service = self.service;
        handlers::demand_progress(service).await;
        if !service.setup.is_calm {
            return;
        }
        let Some(index) = faults::victim(service, &mut self.rng) else { return };
        let Some((session, _)) = service.with(index, |replica| replica.process.shared_write) else { return };
        // A new leader gives each session a full timeout again.
        let limit = 2 * service.setup.session_timeout + seconds(2);
        service.hang(index, limit);
        let expiry = async {
            if !service.within(limit, |state: &State| state.expired.contains(&session)).await {
                service.violated(
                    "SessionFollowsHost",
                    &format!("replica {index} hangs, but keeps its session for {limit:?}"),
                );
            }
        };
        self.planned(service.desired().len() > 1, expiry).await;
        service.heal_all();
        handlers::demand_progress(service).await;
    }

    /// Stops all replicas at the same moment. Each must save its shards, although that takes some of them almost four seconds.
    pub(super) async fn stop_together(&mut self) -> Result<(), Excused> {
        let service = self.service;
        let all = self.shuffled();
        let durations: Vec<_> =
            all.iter().map(|_| millis(self.rng.below(4_000) >> (3 * self.rng.below(2)))).collect();
        self.begin("stop_together", format!("{all:?}, which save for {durations:?}"));
        let is_undisturbed = service.is_undisturbed();
        service.lock().requests_must_succeed = is_undisturbed;
        for (index, duration) in all.iter().zip(durations) {
            service.with(*index, |replica| {
                let unsaved = replica.process.holdings.range(..SHARDS).map(|(shard, _)| *shard).collect();
                replica.process.saving = Some(Saving { duration, unsaved });
            });
        }
        // Uploads begin meanwhile.
        service.world.sleep(seconds(1)).await;
        join_all(all.iter().map(|index| end(service, *index, Order::Stop))).await;
        service.lock().requests_must_succeed = false;
        for index in all {
            if let Some(shard) =
                service.with(index, |replica| replica.process.saving.take()?.unsaved.pop_first())
            {
                service.violated(
                    "ShardsAreSaved",
                    &format!("replica {index} has ended without saving shard {shard}"),
                );
            }
        }
        if service.setup.has_disks {
            demands::recovery(service).await?;
            demands::writes_are_kept(service).await;
        }
        Ok(())
    }
}
