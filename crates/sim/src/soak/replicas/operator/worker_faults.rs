//! The last step of a service with remote workers. All earlier faults are healed by then.

use std::time::Duration;

use futures::future::join;

use super::super::draws::seconds;
use super::super::replica::Order;
use super::super::workers::Workers;
use super::{Operator, end};
use crate::soak::deployment::faults::hit;

/// How long the last fault lasts. A worker that cannot cope with it loses its lock within this time.
const FAULT_TIME: Duration = seconds(9);

/// How long the workers of a healthy service may take to acquire their locks. Each may have to restart first, and then wait for
/// its previous session to expire.
const ACQUIRE_TIME: Duration = seconds(60);

impl Operator<'_> {
    /// Waits until all remote workers hold their locks, for at most `limit`. Returns whether they do.
    pub(super) async fn await_workers(&self, limit: Duration) -> bool {
        let service = self.service;
        service.within(limit, |state| state.holding_workers.len() == service.setup.workers.len()).await
    }

    /// Takes a replica away from the workers. At times also isolates a worker, whose lock must then pass safely to the rival.
    pub(super) async fn disturb_workers(&mut self, workers: &Workers) {
        if !self.await_workers(ACQUIRE_TIME).await {
            return self.service.violated("Recovers", "a remote worker does not acquire its lock");
        }
        self.sleep_up_to(seconds(3)).await;
        if self.rng.chance(1, 6) {
            join(self.disturb_a_replica(), workers.isolate_first()).await;
        } else {
            self.disturb_a_replica().await;
        }
    }

    async fn disturb_a_replica(&mut self) {
        let service = self.service;
        let Some(victim) = self.dispensable() else { return service.world.sleep(FAULT_TIME).await };
        self.begin("disturb_workers", format!("{victim}"));
        if self.rng.chance(1, 4) {
            join(end(service, victim, Order::Stop), service.world.sleep(FAULT_TIME)).await;
        } else {
            hit(service, &mut self.rng, victim, FAULT_TIME).await;
        }
    }
}
