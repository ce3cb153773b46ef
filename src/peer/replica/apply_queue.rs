use std::collections::VecDeque;

use crate::types::{Time, Transaction, Zxid, pop_front_if};

use super::super::Limits;
use super::super::core::{Core, PAUSE};

/// The work limit for applying transactions in one step, counted in visited znodes. It is checked before each
/// transaction, so the last transaction of a step may go over the limit.
const MAX_APPLY_WORK: u64 = 10_000;

/// Holds committed transactions that cannot be applied yet. A transaction waits until pending watch events are sent, and until
/// its client's earlier requests are answered. The queue also limits the work of applying transactions in one step.
#[derive(Debug, Default)]
pub(in super::super) struct ApplyQueue {
    /// The first committed transaction that has to wait, and all later transactions.
    held: VecDeque<HeldTransaction>,
    /// The total encoded size of the held transactions in bytes.
    held_len: usize,
    /// The work that the server had done before this step applied its first transaction.
    work_before_step: Option<u64>,
    /// The time at which the step reached its work limit, if it has.
    step_full_at: Option<Time>,
}

/// A committed transaction that is not applied yet.
#[derive(Debug)]
pub(in super::super) struct HeldTransaction {
    pub(in super::super) zxid: Zxid,
    pub(in super::super) transaction: Transaction,
    /// The encoded size of the transaction in bytes.
    pub(in super::super) len: usize,
}

impl ApplyQueue {
    pub(in super::super) fn hold(&mut self, held: HeldTransaction) {
        self.held_len += held.len;
        self.held.push_back(held);
    }

    pub(in super::super) fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns whether the held transactions exceed the limits for outstanding writes.
    pub(in super::super) fn exceeds_limits(&self, limits: &Limits) -> bool {
        self.held.len() > limits.outstanding || self.held_len > limits.outstanding_len
    }

    pub(in super::super) fn first_held(&self) -> Option<&HeldTransaction> {
        self.held.front()
    }

    /// Removes and returns the first transaction if `may` allows it.
    pub(in super::super) fn release_if(
        &mut self,
        may: impl FnOnce(&HeldTransaction) -> bool,
    ) -> Option<HeldTransaction> {
        let held = pop_front_if(&mut self.held, may)?;
        self.held_len -= held.len;
        Some(held)
    }

    /// Starts a new step, with a new limit for the transactions applied in it.
    pub(in super::super) fn begin_step(&mut self) {
        (self.work_before_step, self.step_full_at) = (None, None);
    }

    /// Returns whether this step has reached its work limit. If so, it must stop applying transactions and handling
    /// requests of other servers. Each step can apply at least one transaction.
    pub(in super::super) fn is_step_full(&mut self, core: &Core) -> bool {
        let done = core.work_done();
        let is_step_full = done - *self.work_before_step.get_or_insert(done) >= MAX_APPLY_WORK;
        if is_step_full {
            self.step_full_at = Some(core.now.time);
        }
        is_step_full
    }

    /// Returns when the next step can continue, if this one has reached its limit.
    pub(in super::super) fn next_step(&self) -> Option<Time> {
        self.step_full_at.map(|since| since + PAUSE)
    }
}
