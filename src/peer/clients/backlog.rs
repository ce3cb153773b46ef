//! Deferred answers.
//!
//! Many reads can wait for one write. Once the write is applied, all these reads can be answered, and the cost of each
//! grows with the size of its node. So they are answered in batches with a limited budget. Between two batches the host
//! passes in other inputs, and heartbeats are sent and received.

use std::collections::VecDeque;

use crate::types::{ClientId, Time};

use super::super::core::{Core, PAUSE};
use super::Clients;
use super::table::PendingBody;
use super::watching::{RESTORE_COST, take_restore_batch};

/// How many watched paths of disconnected clients are removed between two checks of the budget.
const CLEANUP_BATCH: usize = 100;

/// How many watched paths are removed immediately when clients disconnect, summed over all clients. The remaining paths
/// are removed later. This allowance is renewed whenever the time advances.
const IMMEDIATE_CLEANUPS: usize = 1_000;

#[derive(Debug)]
pub(super) struct Backlog {
    /// How much work may be spent on answers and on removing watches. One unit is the cost of visiting one znode. The
    /// budget is renewed whenever the time advances. Work is counted rather than timed, so that the same inputs give
    /// the same outputs.
    budget: u64,
    /// When the budget was last renewed.
    budget_time: Time,
    budget_left: u64,
    /// The unused part of [`IMMEDIATE_CLEANUPS`].
    cleanups_left: usize,
    /// Clients with deferred answers, in the order in which they will be answered. Some may have disconnected.
    deferred_clients: VecDeque<ClientId>,
}

impl Backlog {
    pub(super) fn new(now: Time, budget: u64) -> Self {
        Self {
            budget,
            budget_time: now,
            budget_left: budget,
            cleanups_left: IMMEDIATE_CLEANUPS,
            deferred_clients: VecDeque::new(),
        }
    }

    /// Drops all deferred clients, because the server has disconnected them.
    pub(super) fn forget_clients(&mut self) {
        self.deferred_clients.clear();
    }

    /// Restores the full budget if time has passed since it was last restored.
    fn renew_budget(&mut self, now: Time) {
        if self.budget_time < now {
            self.budget_time = now;
            self.budget_left = self.budget;
            self.cleanups_left = IMMEDIATE_CLEANUPS;
        }
    }

    fn spend(&mut self, work: u64) {
        self.budget_left = self.budget_left.saturating_sub(work);
    }

    fn is_spent(&self) -> bool {
        self.budget_left == 0
    }
}

impl Clients {
    /// Answers the client's requests in order, until one is not ready. Defers the client if watch events are pending,
    /// or if the next answer costs work and the budget is spent.
    pub(super) fn answer_ready_requests(&mut self, core: &mut Core, id: ClientId) {
        self.backlog.renew_budget(core.now.time);
        while let Some(client) = self.table.get_mut(id).filter(|client| !client.is_deferred) {
            if (self.backlog.is_spent() && client.first_costs_work())
                || (self.pending_events.is_some() && client.first_is_ready())
            {
                client.is_deferred = true;
                return self.backlog.deferred_clients.push_back(id);
            }
            let Some(mut pending) = client.pop_ready() else { return };
            if let PendingBody::Watch(request) = &mut pending.body
                && let Some(batch) = take_restore_batch(request)
            {
                self.backlog.spend(self.watch_cost(&batch));
                if let Err(code) = self.change_watches(core, id, batch) {
                    pending.body = PendingBody::Ready(Err(code.into()));
                }
                if let Some(client) = self.table.get_mut(id) {
                    client.put_back(pending);
                }
                continue;
            }
            let work = self.respond(core, id, pending);
            self.backlog.spend(work);
        }
    }

    /// Returns when deferred work can continue. Returns `None` if no work is deferred, or while watch events are pending.
    pub(in super::super) fn deferred_work_due(&self) -> Option<Time> {
        let any = !self.backlog.deferred_clients.is_empty() || self.watches.needs_clean_up();
        (any && !self.has_pending_events()).then(|| self.backlog.budget_time + PAUSE)
    }

    /// Removes the watches of a disconnected client. If there are many, the rest is removed in later steps.
    pub(super) fn forget_watches(&mut self, core: &mut Core, client: ClientId) {
        self.access.resuming.remove(&client);
        self.backlog.renew_budget(core.now.time);
        self.watches.forget_client_lazily(client);
        self.backlog.cleanups_left = self.clean_up_watches(core, self.backlog.cleanups_left);
    }

    /// Removes watches of disconnected clients. `paths` limits how many paths are cleaned up. Returns the unused part
    /// of the limit.
    fn clean_up_watches(&mut self, core: &mut Core, paths: usize) -> usize {
        let left = self.watches.clean_up(paths);
        core.work_done += (paths - left) as u64;
        left
    }

    /// Continues deferred work if it is due.
    pub(in super::super) fn continue_deferred(&mut self, core: &mut Core) {
        if self.deferred_work_due().is_some_and(|due| due <= core.now.time) {
            self.do_deferred(core);
        }
    }

    /// Does deferred work within the budget: first the answers, one client after the other, then the cleanup of the
    /// watches of disconnected clients.
    pub(super) fn do_deferred(&mut self, core: &mut Core) {
        self.backlog.renew_budget(core.now.time);
        while !self.backlog.is_spent()
            && let Some(id) = self.backlog.deferred_clients.pop_front()
        {
            if let Some(client) = self.table.get_mut(id) {
                client.is_deferred = false;
                self.answer_ready_requests(core, id);
            }
        }
        while !self.backlog.is_spent() && self.watches.needs_clean_up() {
            self.clean_up_watches(core, CLEANUP_BATCH);
            self.backlog.spend(CLEANUP_BATCH as u64 * RESTORE_COST);
        }
    }
}
