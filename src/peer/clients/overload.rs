//! Disconnects the clients with the most watch events if one transaction causes too many.
//!
//! The search for these clients visits every matching watch, so it may take several steps. During the search, the
//! transaction has already been applied, but its events are *pending*. No client may see the new state before it
//! receives these events, so the server answers no request and applies no other transaction. It still exchanges
//! messages with the other servers.

use crate::types::{Change, Transaction};
use crate::watch::EventLimiter;

use super::super::core::Core;
use super::super::leader_messages::HeartbeatAck;
use super::super::state::ApplyOutcome;
use super::super::{CloseReason, PeerEvent};
use super::{Clients, local_origin};

/// Visiting this many watchers of a path is as much work as visiting one node.
const WATCHERS_PER_VISIT: usize = 16;

/// An applied transaction whose watch events are not sent yet.
#[derive(Debug)]
pub(super) struct PendingEvents {
    limiter: EventLimiter,
    transaction: Transaction,
    outcome: ApplyOutcome,
    pub(super) changes: Vec<Change>,
    /// The newest acknowledgement of heartbeats that arrived while the events were pending.
    pub(super) heartbeat_ack: Option<HeartbeatAck>,
}

impl Clients {
    /// Sends the watch events of an applied transaction, and then its answer. If there may be too many events, both are
    /// sent later, by [`continue_pending_events`](Self::continue_pending_events).
    pub(in crate::peer) fn handle_applied(
        &mut self,
        core: &mut Core,
        transaction: &Transaction,
        outcome: ApplyOutcome,
        changes: &mut Vec<Change>,
    ) {
        // Never disconnect the client that sent the write. Without its reply, it might repeat the write again and
        // again.
        let spared = local_origin(core, transaction).map(|origin| origin.client);
        if self.watches.count() > 0 {
            self.limit_watch_load(core, spared);
        }
        let limit = core.config.limits.events_per_transaction;
        if self.watches.count() > 0
            && let Some(limiter) = self.watches.event_limiter(changes, limit, spared)
        {
            let transaction = transaction.clone();
            let changes = std::mem::take(changes);
            self.pending_events =
                Some(Box::new(PendingEvents { limiter, transaction, outcome, changes, heartbeat_ack: None }));
            return;
        }
        self.handle_changes(core, changes);
        self.answer_origin(core, transaction, outcome);
    }

    /// Returns whether the events of the last applied transaction are not sent yet.
    pub(in crate::peer) fn has_pending_events(&self) -> bool {
        self.pending_events.is_some()
    }

    /// Counts the pending events for the watchers of the next affected path. After the last path, disconnects the
    /// busiest clients and notifies the others.
    pub(in crate::peer) fn continue_pending_events(&mut self, core: &mut Core) {
        let Some(mut pending) = self.pending_events.take() else { return };
        if let Some(visited) = pending.limiter.visit_next(&mut self.watches) {
            core.count_work(1 + (visited / WATCHERS_PER_VISIT) as u64);
            self.pending_events = Some(pending);
            return;
        }
        let PendingEvents { limiter, transaction, outcome, mut changes, heartbeat_ack } = *pending;
        let mut busiest = limiter.finish(&mut self.watches);
        busiest.retain(|client| self.table.get(*client).is_some());
        if !busiest.is_empty() {
            let limit = core.config.limits.events_per_transaction;
            core.event(PeerEvent::TooManyEvents { limit, disconnected: busiest.len() });
        }
        for client in busiest {
            self.close(core, client, CloseReason::Overloaded);
        }
        self.handle_changes(core, &mut changes);
        self.answer_origin(core, &transaction, outcome);
        // Answer heartbeats and deferred requests now. The next transaction may have pending events too, which would
        // delay these answers again.
        if let Some(ack) = heartbeat_ack {
            self.answer_heartbeats(core, &ack);
        }
        self.do_deferred(core);
    }
}
