//! Checks the invariants of a simulated ensemble.

mod cluster;
mod coverage;
mod history;
mod invariant;
mod kept_writes;
mod leases;
mod ledger;
mod linear;
mod liveness;
mod oracle;
mod ownership;
mod probe;
mod reference;
mod registers;
mod sessions;
mod watch_oracle;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

use parking_lot::Mutex;
use strum::VariantArray as _;

use quorate::types::{ServerId, Time};

pub(crate) use cluster::{Cluster, Ghost, ServerEvent, ServerEventKind};
pub(crate) use coverage::Coverage;
pub use coverage::CoveragePoint;
pub(crate) use invariant::Invariant;
#[cfg(test)]
pub(crate) use invariant::all as invariants;
pub(crate) use leases::Leases;
pub(crate) use ledger::Ledger;
pub(crate) use oracle::Oracle;
pub use oracle::OracleCounters;
pub(crate) use probe::Probe;
pub use registers::RegisterCounters;
pub(crate) use registers::Registers;
pub(crate) use sessions::SessionCheck;

use crate::Failure;

/// Checks the invariants of one world, and keeps the first violation as the world's failure. A clone is another handle to
/// the same checker.
#[derive(Clone)]
pub(crate) struct Checker {
    state: Arc<Mutex<CheckerState>>,
    failed: Arc<AtomicBool>,
}

struct CheckerState {
    cluster: Cluster,
    invariants: Vec<Box<dyn Invariant>>,
    /// For each [`ServerEventKind`], the indices of the invariants that handle it.
    handlers: Vec<Vec<usize>>,
    failure: Option<Failure>,
    /// Whether all checks have stopped, for example because more data was lost than a quorum tolerates.
    is_disabled: bool,
    checks: u64,
    /// The tasks that wait for the next commit.
    waiting: Vec<Waker>,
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
            is_disabled: false,
            checks: 0,
            waiting: Vec::new(),
        };
        Self { state: Arc::new(Mutex::new(state)), failed: Arc::default() }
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

    /// Handles an event at a server: checks the invariants and updates the [`Cluster`].
    pub(crate) fn handle_event(&self, at: Time, server: ServerId, event: &ServerEvent<'_>) {
        let mut state = self.state.lock();
        let CheckerState { cluster, invariants, handlers, failure, is_disabled, checks, waiting } =
            &mut *state;
        if *is_disabled {
            return cluster.update(server, event);
        }
        if failure.is_some() {
            return;
        }
        *checks += 1;
        let count_before = cluster.ghost.len();
        let handlers = handlers.get(ServerEventKind::from(event) as usize).map_or(&[][..], Vec::as_slice);
        let checked = check(cluster, invariants, handlers, server, event);
        if let Err((invariant, what)) = checked {
            *failure = Some(Failure::Violated { at, invariant, what: format!("S{server}: {what}") });
            self.failed.store(true, Ordering::Relaxed);
        }
        let to_wake = if cluster.ghost.len() > count_before { std::mem::take(waiting) } else { Vec::new() };
        drop(state);
        to_wake.into_iter().for_each(Waker::wake);
    }

    /// Wakes a task when the next transaction is known to be committed.
    pub(crate) fn wake_at_commit(&self, waker: &Waker) {
        self.state.lock().waiting.push(waker.clone());
    }

    /// Runs the final check of each invariant that has one. Called at the end of a run.
    pub(crate) fn finish(&self, at: Time) {
        let mut state = self.state.lock();
        let CheckerState { cluster, invariants, failure, is_disabled, .. } = &mut *state;
        if failure.is_some() || *is_disabled {
            return;
        }
        for invariant in invariants {
            if let Err(what) = invariant.at_end(cluster) {
                *failure = Some(Failure::Violated { at, invariant: invariant.name(), what });
                self.failed.store(true, Ordering::Relaxed);
                return;
            }
        }
    }

    /// Stops all checks, for example because more data is about to be lost than a quorum tolerates.
    pub(crate) fn disable(&self) {
        self.state.lock().is_disabled = true;
    }

    /// Returns whether all checks have stopped.
    pub(crate) fn is_disabled(&self) -> bool {
        self.state.lock().is_disabled
    }

    /// Reports a violation that was found outside of the [`Invariant`]s.
    pub(crate) fn fail(&self, failure: Failure) {
        let mut state = self.state.lock();
        if state.is_disabled {
            return;
        }
        state.failure.get_or_insert(failure);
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
}

fn check(
    cluster: &mut Cluster,
    invariants: &mut [Box<dyn Invariant>],
    handlers: &[usize],
    server: ServerId,
    event: &ServerEvent<'_>,
) -> Result<(), (&'static str, String)> {
    for place in handlers {
        let Some(invariant) = invariants.get_mut(*place) else { continue };
        invariant.before(server, event, cluster).map_err(|what| (invariant.name(), what))?;
    }
    cluster.update(server, event);
    for place in handlers {
        let Some(invariant) = invariants.get_mut(*place) else { continue };
        invariant.after(server, event, cluster).map_err(|what| (invariant.name(), what))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
