//! Deferred answers.
//!
//! Many reads can wait for one write. Once the write is applied, all these reads can be answered, and the cost of each
//! grows with the size of its node. So they are answered in batches with a limited budget. Between two batches the host
//! passes in other inputs, and heartbeats are sent and received.

use std::collections::VecDeque;

use crate::load::Budget;
use crate::load::limits::{CLEANUP_BATCH, IMMEDIATE_CLEANUPS, PAUSE, RESTORE_COST};
use crate::types::{ClientId, Time};

use super::super::core::Core;
use super::Clients;
use super::table::PendingBody;
use super::watching::take_restore_batch;

#[derive(Debug)]
pub(super) struct Backlog {
    /// The work for answers and for removing watches. Both budgets are renewed whenever the time advances.
    budget: Budget,
    /// The paths that are removed as soon as their clients disconnect.
    cleanups: Budget,
    renewed_at: Time,
    /// Clients with deferred answers, in the order in which they will be answered. Some may have disconnected.
    deferred_clients: VecDeque<ClientId>,
}

impl Backlog {
    pub(super) fn new(core: &Core) -> Self {
        Self {
            budget: Budget::new(core.config.limits.answer_work),
            cleanups: Budget::new(IMMEDIATE_CLEANUPS),
            renewed_at: core.now.time,
            deferred_clients: VecDeque::new(),
        }
    }

    /// Drops all deferred clients, because the server has disconnected them.
    pub(super) fn forget_clients(&mut self) {
        self.deferred_clients.clear();
    }

    /// Restores the full budgets if time has passed since they were last restored.
    fn renew_budget(&mut self, core: &Core) {
        if self.renewed_at < core.now.time {
            self.renewed_at = core.now.time;
            self.budget = Budget::new(core.config.limits.answer_work);
            self.cleanups = Budget::new(IMMEDIATE_CLEANUPS);
        }
    }
}

impl Clients {
    /// Answers the client's requests in order, until one is not ready. Defers the client if watch events are pending,
    /// or if the next answer costs work and the budget is spent.
    pub(super) fn answer_ready_requests(&mut self, core: &mut Core, id: ClientId) {
        self.backlog.renew_budget(core);
        while let Some(client) = self.table.get_mut(id).filter(|client| !client.is_deferred) {
            if (self.backlog.budget.is_spent() && client.first_costs_work())
                || (self.pending_events.is_some() && client.first_is_ready())
            {
                client.is_deferred = true;
                return self.backlog.deferred_clients.push_back(id);
            }
            let Some(mut pending) = client.pop_ready() else { return };
            if let PendingBody::Watch(request) = &mut pending.body
                && let Some(batch) = take_restore_batch(request)
            {
                self.backlog.budget.spend(self.watch_cost(&batch));
                if let Err(code) = self.change_watches(core, id, batch) {
                    pending.body = PendingBody::Ready(Err(code.into()));
                }
                if let Some(client) = self.table.get_mut(id) {
                    client.put_back(pending);
                }
                continue;
            }
            let work = self.respond(core, id, pending);
            self.backlog.budget.spend(work);
        }
    }

    /// Returns when deferred work can continue. Returns `None` if no work is deferred, or while watch events are pending.
    pub(in crate::peer) fn deferred_work_due(&self) -> Option<Time> {
        let any = !self.backlog.deferred_clients.is_empty() || self.watches.needs_clean_up();
        (any && !self.has_pending_events()).then(|| self.backlog.renewed_at + PAUSE)
    }

    /// Removes the watches of a disconnected client. If there are many, the rest is removed in later steps.
    pub(super) fn forget_watches(&mut self, core: &mut Core, client: ClientId) {
        self.access.resuming.remove(&client);
        self.backlog.renew_budget(core);
        self.watches.forget_client_lazily(client);
        let removed = self.clean_up_watches(core, self.backlog.cleanups.left());
        self.backlog.cleanups.spend(removed);
    }

    /// Removes watches of disconnected clients. `paths` limits how many paths are cleaned up. Returns how many were.
    fn clean_up_watches(&mut self, core: &mut Core, paths: usize) -> u64 {
        let removed = (paths - self.watches.clean_up(paths)) as u64;
        core.count_work(removed);
        removed
    }

    /// Continues deferred work if it is due.
    pub(in crate::peer) fn continue_deferred(&mut self, core: &mut Core) {
        if self.deferred_work_due().is_some_and(|due| due <= core.now.time) {
            self.do_deferred(core);
        }
    }

    /// Does deferred work within the budget: first the answers, one client after the other, then the cleanup of the
    /// watches of disconnected clients.
    pub(super) fn do_deferred(&mut self, core: &mut Core) {
        self.backlog.renew_budget(core);
        while !self.backlog.budget.is_spent()
            && let Some(id) = self.backlog.deferred_clients.pop_front()
        {
            if let Some(client) = self.table.get_mut(id) {
                client.is_deferred = false;
                self.answer_ready_requests(core, id);
            }
        }
        while !self.backlog.budget.is_spent() && self.watches.needs_clean_up() {
            self.clean_up_watches(core, CLEANUP_BATCH);
            self.backlog.budget.spend(CLEANUP_BATCH as u64 * RESTORE_COST);
        }
    }
}
