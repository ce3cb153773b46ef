//! Disconnects the clients with the most watch events if their events make the server fall behind.
//!
//! The leader does not know the watches of other servers. It can commit transactions much faster than a server with
//! many watchers applies them, and all clients of that server would then wait longer and longer. To detect this, each
//! server picks the last transaction in its log, and counts the watch events that it has to send before it can apply
//! that transaction.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{ClientId, Time, Zxid};

use super::super::core::Core;
use super::super::{CloseReason, PeerEvent};
use super::Clients;

/// How long the server must have worked on a backlog of transactions before it disconnects any watcher.
const GRACE: Duration = Duration::from_millis(50);

/// A client is *busy* if it is expected to get more than this many events before the server has caught up. The value is twice the
/// default limit on the writes that one client may have in flight.
const MAX_QUIET_EVENTS: u64 = 2_048;

/// How many events a client must have received before the server extrapolates how many more it will get.
const MIN_SAMPLE: u64 = 100;

/// A measurement of how long one transaction waits to be applied, and how many watch events the transactions ahead of it cause.
#[derive(Debug, Default)]
pub(super) struct WatchLoad {
    /// The transaction whose wait is measured: the last one in the log when the measurement began.
    waiting: Zxid,
    /// How many transactions were applied since the measurement began.
    transactions: u64,
    /// How long it took to apply those transactions. Waiting for the disk or the quorum does not count.
    took: Duration,
    /// When the last transaction was applied. `None` if the next transaction was not committed and durable by that time.
    busy_at: Option<Time>,
    by_client: BTreeMap<ClientId, u64>,
    /// The number of events for all clients since the last search for busy clients.
    total: usize,
}

impl WatchLoad {
    /// Counts events that the transaction `applied` has caused for a client.
    pub(super) fn count(&mut self, applied: Zxid, client: ClientId, events: usize) {
        if applied < self.waiting {
            *self.by_client.entry(client).or_default() += events as u64;
            self.total += events;
        }
    }

    /// Returns the busy clients, the least busy first. Extrapolates their event counts over `left` more transactions.
    fn busy_clients(&self, left: u64) -> Vec<ClientId> {
        let is_busy = |events: u64| {
            let expected = events + events.saturating_mul(left) / self.transactions.max(1);
            events >= MIN_SAMPLE && expected > MAX_QUIET_EVENTS
        };
        let mut busy: Vec<_> = self.by_client.iter().filter(|(_, events)| is_busy(**events)).collect();
        busy.sort_by_key(|(_, events)| **events);
        busy.into_iter().map(|(client, _)| *client).collect()
    }
}

impl Clients {
    /// Disconnects the busy clients if a transaction has waited too long, and too many events were sent during that
    /// wait. Call this for each applied transaction, before its events are sent. `spared` stays connected.
    pub(super) fn limit_watch_load(&mut self, core: &mut Core, spared: Option<ClientId>) {
        let load = &mut self.watch_load;
        let applied = core.state.applied;
        let tip = core.protocol.zab().tip();
        if applied > load.waiting {
            *load = WatchLoad { waiting: tip, ..WatchLoad::default() };
        }
        load.transactions += 1;
        load.took += load.busy_at.map_or_default(|last| core.now.time.since(last));
        let waits_for_disk =
            core.protocol.zab().durable_tip() <= applied && !core.config.answers_before_local_sync;
        load.busy_at =
            (core.protocol.zab().committed() > applied && !waits_for_disk).then_some(core.now.time);
        let limit = core.config.limits.events_per_transaction;
        if load.total <= limit || load.took < GRACE {
            return;
        }
        load.total = 0;
        load.by_client.retain(|client, _| self.table.get(*client).is_some() && Some(*client) != spared);
        let left = tip.counter() - if applied.epoch() == tip.epoch() { applied.counter() } else { 0 };
        // Of the busy clients, the one with the fewest events stays connected, because the events of a single client
        // cost less than the transactions themselves.
        if let [_, busiest @ ..] = &load.busy_clients(left.into())[..]
            && !busiest.is_empty()
        {
            core.event(PeerEvent::TooManyEvents { limit, disconnected: busiest.len() });
            for client in busiest {
                self.close(core, *client, CloseReason::Overloaded);
            }
        }
    }
}
