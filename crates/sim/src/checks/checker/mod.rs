//! Checks the invariants of a simulated ensemble.

mod repetitions;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

use parking_lot::Mutex;
use strum::VariantArray as _;

use quorate::peer::Message;
use quorate::types::{Epoch, ServerId, Time};

use super::cluster::{Cluster, CopyFacts, Replacement, ServerEvent, ServerEventKind, ServerView};
use super::coverage::{Coverage, CoveragePoint};
use super::invariant::{self, Invariant};
use crate::Failure;

/// Checks the invariants of one world, and keeps the first violation as the world's failure. A clone is another handle to
/// the same checker.
#[derive(Clone)]
pub(crate) struct Checker {
    state: Arc<Mutex<CheckerState>>,
    failed: Arc<AtomicBool>,
    coverage: Coverage,
}

struct CheckerState {
    cluster: Cluster,
    invariants: Vec<Box<dyn Invariant>>,
    /// For each [`ServerEventKind`], the indices of the invariants that handle it.
    handlers: Vec<Vec<usize>>,
    failure: Option<Failure>,
    scope: Scope,
    checks: u64,
    /// The tasks that wait for the next commit.
    waiting: Vec<Waker>,
    repetitions: repetitions::Repetitions,
}

/// Which checks apply. Most invariants assume that all servers share one history, which operators can undo. The others are
/// those of single servers and links, and those of ensembles and tokens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// All checks apply.
    All,
    /// All checks apply, but an [`Invariant`] that finds a second history leads to `Forked`.
    MayFork,
    /// The history is not checked, because an operator has restored or recovered a server.
    Restored,
    /// Neither the history nor tokens are checked, because an [excused](super::ensembles) fork has happened.
    Forked,
    /// Nothing is checked, because a test makes up the data of servers.
    Nothing,
}

impl Scope {
    /// Handles the violation of an [`Invariant`], and returns whether it is a failure.
    fn is_failure(&mut self, needs_one_history: bool, coverage: &Coverage) -> bool {
        if needs_one_history {
            self.fork(coverage);
        }
        self.includes(needs_one_history)
    }

    fn fork(&mut self, coverage: &Coverage) {
        if *self == Self::MayFork {
            *self = Self::Forked;
            coverage.sometimes(CoveragePoint::HistoryForks);
        }
    }

    fn includes(self, needs_one_history: bool) -> bool {
        self <= if needs_one_history { Self::MayFork } else { Self::Forked }
    }
}

impl Checker {
    pub(crate) fn new(members: impl IntoIterator<Item = (ServerId, bool)>) -> Self {
        let mut cluster = Cluster::default();
        for (server, voting) in members {
            cluster.servers.entry(server).or_default().voting = voting;
        }
        let invariants = invariant::all();
        let handlers = ServerEventKind::VARIANTS.iter().map(|kind| {
            let handlers = invariants.iter().enumerate().filter(|(_, invariant)| invariant.handles(*kind));
            handlers.map(|(place, _)| place).collect()
        });
        let handlers = handlers.collect();
        let state = CheckerState {
            cluster,
            invariants,
            handlers,
            failure: None,
            scope: Scope::All,
            checks: 0,
            waiting: Vec::new(),
            repetitions: repetitions::Repetitions::default(),
        };
        Self { state: Arc::new(Mutex::new(state)), failed: Arc::default(), coverage: Coverage::new() }
    }

    /// Returns a checker that counts its exemptions in `coverage`, for a world with several checkers.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn with_coverage(self, coverage: Coverage) -> Self {
        Self { coverage, ..self }
    }

    /// Returns the coverage points of the world. A check that applies an [exemption](CoveragePoint::is_exemption) records
    /// it there.
    pub(crate) fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// Adds an invariant.
    #[cfg(test)]
    pub(crate) fn add_invariant(&self, invariant: Box<dyn Invariant>) {
        let mut state = self.state.lock();
        let place = state.invariants.len();
        for (kind, handlers) in ServerEventKind::VARIANTS.iter().zip(&mut state.handlers) {
            if invariant.handles(*kind) {
                handlers.push(place);
            }
        }
        state.invariants.push(invariant);
    }

    /// Handles a message that a server sends, unless a link only repairs itself with it.
    pub(crate) fn handle_send(&self, at: Time, server: ServerId, to: ServerId, message: &Message) {
        if let Message::Zab(message) = message
            && self.state.lock().repetitions.record(server, to, message)
        {
            return;
        }
        self.handle_event(at, server, &ServerEvent::Sends { to, message });
    }

    /// Handles an event at a server: checks the invariants and updates the [`Cluster`].
    pub(crate) fn handle_event(&self, at: Time, server: ServerId, event: &ServerEvent<'_>) {
        let mut state = self.state.lock();
        let CheckerState { cluster, invariants, handlers, failure, scope, checks, waiting, .. } = &mut *state;
        if failure.is_some() {
            return;
        }
        *checks += 1;
        let count_before = cluster.ghost.len();
        let handlers = handlers.get(ServerEventKind::from(event) as usize).map_or(&[][..], Vec::as_slice);
        let checked = check(cluster, invariants, handlers, scope, &self.coverage, server, event);
        if let Err((invariant, what)) = checked {
            *failure = Some(Failure::Violated { at, invariant, what: format!("S{server}: {what}") });
            self.failed.store(true, Ordering::Relaxed);
        }
        let to_wake = if cluster.ghost.len() > count_before { std::mem::take(waiting) } else { Vec::new() };
        drop(state);
        for waker in to_wake {
            waker.wake();
        }
    }

    /// Wakes a task when the next transaction is known to be committed.
    pub(crate) fn wake_at_commit(&self, waker: &Waker) {
        self.state.lock().waiting.push(waker.clone());
    }

    /// Runs the final check of each invariant that has one. Called at the end of a run.
    pub(crate) fn finish(&self, at: Time) {
        let mut state = self.state.lock();
        let CheckerState { cluster, invariants, failure, scope, .. } = &mut *state;
        if failure.is_some() {
            return;
        }
        for invariant in invariants {
            if let Err(what) = invariant.at_end(cluster)
                && scope.is_failure(invariant.needs_one_history(), &self.coverage)
            {
                *failure = Some(Failure::Violated { at, invariant: invariant.name(), what });
                self.failed.store(true, Ordering::Relaxed);
                return;
            }
        }
    }

    /// Stops all checks, for a test that makes up the data of servers.
    pub(crate) fn disable(&self) {
        self.narrow(Scope::Nothing);
    }

    /// Stops the checks that assume one history.
    pub(crate) fn end_history(&self) {
        self.coverage.sometimes(CoveragePoint::HistoryRestored);
        self.narrow(Scope::Restored);
    }

    /// Returns whether an operator has restored or recovered a server.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn is_restored(&self) -> bool {
        self.state.lock().scope == Scope::Restored
    }

    /// Handles a server that starts on restored data. On a host, only that data shows what its operator has done.
    pub(crate) fn notice_restore(&self, at: Time, server: ServerId) {
        let is_news =
            |view: &ServerView| view.is_unknown && !matches!(view.replacement, Some(Replacement::Copy(_)));
        if self.with_cluster(|cluster| cluster.servers.get(&server).is_some_and(is_news)) {
            self.end_history();
            let facts = CopyFacts { made: at, source: None, min_epoch: Epoch::ZERO };
            self.handle_event(at, server, &ServerEvent::Replaced(Replacement::Copy(facts)));
        }
    }

    /// Begins or ceases to excuse a second history. All checks continue until there is one.
    pub(super) fn allow_fork(&self, is_allowed: bool) {
        let scope = &mut self.state.lock().scope;
        if *scope <= Scope::MayFork {
            *scope = if is_allowed { Scope::MayFork } else { Scope::All };
        }
    }

    /// Records that there is a second history, if one is excused now.
    pub(super) fn fork(&self) {
        self.state.lock().scope.fork(&self.coverage);
    }

    fn narrow(&self, to: Scope) {
        let mut state = self.state.lock();
        state.scope = state.scope.max(to);
    }

    /// Returns whether the checks that assume one history still apply.
    pub(crate) fn has_one_history(&self) -> bool {
        self.state.lock().scope.includes(true)
    }

    /// Returns whether there is a second history that nothing could prevent.
    pub(crate) fn has_forked(&self) -> bool {
        self.state.lock().scope == Scope::Forked
    }

    /// Reports a failure that was found outside of the [`Invariant`]s. A violation counts only while there is one history.
    pub(crate) fn fail(&self, failure: Failure) {
        let needs_one_history = matches!(failure, Failure::Violated { .. });
        self.report(failure, needs_one_history);
    }

    /// Reports a violation that no second history excuses.
    pub(crate) fn fail_always(&self, failure: Failure) {
        self.report(failure, false);
    }

    fn report(&self, failure: Failure, needs_one_history: bool) {
        let mut state = self.state.lock();
        if !state.scope.includes(needs_one_history) {
            return;
        }
        // A worker that awaits a task fails because of the task's panic, but the host reports that panic only at the end of its turn.
        let is_cause = matches!(
            (&state.failure, &failure),
            (Some(Failure::HostFailed { at: failed, .. }), Failure::Panicked { at: panicked, .. }) if failed == panicked
        );
        if state.failure.is_none() || is_cause {
            state.failure = Some(failure);
        }
        drop(state);
        self.failed.store(true, Ordering::Relaxed);
    }

    /// Returns the first failure.
    pub(crate) fn failure(&self) -> Option<Failure> {
        // This is called after every step, so take the lock only if there is a failure.
        if self.failed.load(Ordering::Relaxed) { self.state.lock().failure.clone() } else { None }
    }

    /// Returns how many events were checked.
    pub(crate) fn checks(&self) -> u64 {
        self.state.lock().checks
    }

    /// Calls `read` with the current [`Cluster`].
    pub(crate) fn with_cluster<T>(&self, read: impl FnOnce(&Cluster) -> T) -> T {
        read(&self.state.lock().cluster)
    }

    /// Changes what is known about a server.
    pub(crate) fn change_view(&self, server: ServerId, change: impl FnOnce(&mut ServerView)) {
        change(self.state.lock().cluster.servers.entry(server).or_default());
    }
}

fn check(
    cluster: &mut Cluster,
    invariants: &mut [Box<dyn Invariant>],
    handlers: &[usize],
    scope: &mut Scope,
    coverage: &Coverage,
    server: ServerId,
    event: &ServerEvent<'_>,
) -> Result<(), (&'static str, String)> {
    for is_updated in [false, true] {
        if is_updated {
            cluster.update(server, event);
        }
        for place in handlers {
            let Some(invariant) = invariants.get_mut(*place) else { continue };
            if *scope > Scope::MayFork && !scope.includes(invariant.needs_one_history()) {
                continue;
            }
            let checked = if is_updated {
                invariant.after(server, event, cluster)
            } else {
                invariant.before(server, event, cluster)
            };
            if let Err(what) = checked
                && scope.is_failure(invariant.needs_one_history(), coverage)
            {
                return Err((invariant.name(), what));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
