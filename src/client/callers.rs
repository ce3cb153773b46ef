//! Knows whose calls have no answer yet.
//!
//! A program can rely on the order of two calls only if one caller has issued both, or if nobody waits for the earlier one any more. All
//! other calls need not wait for each other.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use parking_lot::Mutex;
#[cfg(feature = "tokio-no-provider")]
use tokio::task::{Id as TaskId, try_id as current_task};

#[cfg(not(feature = "tokio-no-provider"))]
type TaskId = !;

#[cfg(not(feature = "tokio-no-provider"))]
const fn current_task() -> Option<TaskId> {
    None
}

thread_local! {
    static SIMULATED_TASK: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Sets the task of the simulator that this thread is polling, so that it is told from others as a task of tokio is. Returns the previous value.
pub fn set_simulated_task(task: Option<u64>) -> Option<u64> {
    SIMULATED_TASK.replace(task)
}

/// Whoever may rely on the order of its calls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Caller {
    /// All code outside of known tasks counts as one task. A waker would not do, because a stream may give each of its futures one.
    task: Option<Task>,
    /// The number of an [independent](super::Client::independent) client, or else 0.
    handle: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Task {
    Tokio(TaskId),
    Simulated(u64),
}

/// A call's caller, and its number in the order of issue.
pub(super) type CallId = (Caller, u64);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CallKind {
    Write,
    Other,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Callers(Arc<Mutex<Unanswered>>);

#[derive(Debug, Default)]
struct Unanswered {
    awaited: BTreeMap<CallId, CallKind>,
    /// The numbers of the writes whose callers have stopped waiting.
    abandoned: BTreeSet<u64>,
    /// The deletions of dropped nodes. They bypass the window of calls.
    releases: usize,
    next_number: u64,
}

/// A call that counts as unanswered until this is dropped.
#[derive(Debug)]
pub(super) struct Ticket {
    callers: Callers,
    pub(super) id: CallId,
}

/// A deletion that counts as unanswered until this is dropped.
#[derive(Debug)]
pub(super) struct PendingRelease {
    callers: Callers,
    /// Who dropped the node, and the number of the first call that was issued afterwards.
    pub(super) before: CallId,
}

impl Caller {
    pub(super) fn current(handle: u64) -> Self {
        let task = current_task().map(Task::Tokio).or_else(|| SIMULATED_TASK.get().map(Task::Simulated));
        Self { task, handle }
    }

    /// Returns all callers of its task. A guard does not know through which clients its holder has read.
    pub(super) const fn whole_task(self) -> RangeInclusive<Self> {
        Self { handle: 0, ..self }..=Self { handle: u64::MAX, ..self }
    }
}

impl Callers {
    /// Returns whether there are unanswered calls, and a read of `caller` may pass them all.
    ///
    /// No read passes a write that nobody waits for, because any caller may read to learn its outcome.
    pub(super) fn has_only_others_than(&self, caller: Caller) -> bool {
        let unanswered = self.0.lock();
        let has_unattended_writes = unanswered.releases > 0 || !unanswered.abandoned.is_empty();
        let has_own_calls = unanswered.awaited.range((caller, 0)..=(caller, u64::MAX)).next().is_some();
        !(has_unattended_writes || has_own_calls || unanswered.awaited.is_empty())
    }

    pub(super) fn begin(&self, caller: Caller, kind: CallKind) -> Ticket {
        let mut unanswered = self.0.lock();
        let id = (caller, unanswered.next_number);
        unanswered.next_number += 1;
        unanswered.awaited.insert(id, kind);
        Ticket { callers: self.clone(), id }
    }

    /// Records that the caller has stopped waiting.
    pub(super) fn abandon(&self, id: CallId) {
        let mut unanswered = self.0.lock();
        if unanswered.awaited.remove(&id) == Some(CallKind::Write) {
            unanswered.abandoned.insert(id.1);
        }
    }

    pub(super) fn begin_release(&self) -> PendingRelease {
        let mut unanswered = self.0.lock();
        unanswered.releases += 1;
        PendingRelease { callers: self.clone(), before: (Caller::current(0), unanswered.next_number) }
    }

    pub(super) fn has_releases(&self) -> bool {
        self.0.lock().releases > 0
    }
}

impl PendingRelease {
    /// Returns whether it must follow a call whose number is at least `first`.
    pub(super) fn follows_call_from(&self, first: u64) -> bool {
        let (caller, end) = self.before;
        let task = caller.whole_task();
        let numbers = first..end;
        let unanswered = self.callers.0.lock();
        let mut own = unanswered.awaited.range((*task.start(), 0)..=(*task.end(), u64::MAX));
        own.any(|((_, number), _)| numbers.contains(number))
            || unanswered.abandoned.iter().any(|number| numbers.contains(number))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut unanswered = self.callers.0.lock();
        if unanswered.awaited.remove(&self.id).is_none() {
            unanswered.abandoned.remove(&self.id.1);
        }
    }
}

impl Drop for PendingRelease {
    fn drop(&mut self) {
        self.callers.0.lock().releases -= 1;
    }
}
