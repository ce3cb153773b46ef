use crate::load::limits::{MAX_APPLY_WORK, PAUSE};
use crate::load::{Budget, Load, Window};
use crate::types::{EntryKind, Time, Transaction, Zxid};

use super::super::Limits;
use super::super::core::Core;

/// Holds committed transactions that cannot be applied yet. A transaction waits until pending watch events are sent, and until
/// its client's earlier requests are answered. The queue also limits the work of applying transactions in one step.
#[derive(Debug)]
pub(in crate::peer) struct ApplyQueue {
    /// The first committed transaction that has to wait, and all later transactions.
    held: Window<Committed>,
    budget: Budget,
    /// The time at which the step reached its work limit, if it has.
    step_full_at: Option<Time>,
}

/// A committed transaction that is not applied yet.
#[derive(Debug)]
pub(in crate::peer) struct Committed {
    pub(in crate::peer) zxid: Zxid,
    pub(in crate::peer) kind: EntryKind,
    pub(in crate::peer) transaction: Transaction,
    /// The encoded size of the transaction in bytes.
    pub(in crate::peer) len: usize,
}

impl Default for ApplyQueue {
    fn default() -> Self {
        Self { held: Window::default(), budget: Budget::new(MAX_APPLY_WORK), step_full_at: None }
    }
}

impl ApplyQueue {
    pub(in crate::peer) fn hold(&mut self, held: Committed) {
        let load = Load::one(held.len);
        self.held.push(held, load);
    }

    pub(in crate::peer) fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns whether the held transactions exceed the limits for outstanding writes.
    pub(in crate::peer) fn exceeds_limits(&self, limits: &Limits) -> bool {
        self.held.load().exceeds(limits.outstanding_load())
    }

    pub(in crate::peer) fn first_held(&self) -> Option<&Committed> {
        self.held.first()
    }

    /// Removes and returns the first transaction if `may` allows it.
    pub(in crate::peer) fn release_if(&mut self, may: impl FnOnce(&Committed) -> bool) -> Option<Committed> {
        self.held.pop_if(may).map(|(held, _)| held)
    }

    /// Starts a new step, with a new limit for the transactions applied in it.
    pub(in crate::peer) fn begin_step(&mut self) {
        self.budget = Budget::new(MAX_APPLY_WORK);
        self.step_full_at = None;
    }

    /// Returns whether this step has reached its work limit. If so, it must stop applying transactions and handling
    /// requests of other servers. Each step can apply at least one transaction.
    pub(in crate::peer) fn is_step_full(&mut self, core: &Core) -> bool {
        self.budget.spend_up_to(core.work_done());
        if self.budget.is_spent() {
            self.step_full_at = Some(core.now.time);
        }
        self.budget.is_spent()
    }

    /// Returns when the next step can continue, if this one has reached its limit.
    pub(in crate::peer) fn next_step(&self) -> Option<Time> {
        self.step_full_at.map(|since| since + PAUSE)
    }
}
