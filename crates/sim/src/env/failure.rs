use std::any::Any;

use thiserror::Error;

use quorate::types::Time;

use crate::env::wording::calls::shape_of;

/// What to do if a world does not replay.
pub(crate) const DIVERGENCE_ADVICE: &str = "Look for the order of a `HashMap` or `HashSet`, real time, threads, random numbers, \
    `select!`, and state that outlives a run";

/// What else to do if a world with hosts does not replay.
pub(crate) const REPLAY_ADVICE: &str = "In a host, `select!` without `biased` and `tokio::sync::watch` choose at random. To let the \
    seed decide, set RUSTFLAGS=\"--cfg tokio_unstable\"";

#[cfg(feature = "tokio-no-provider")]
pub(crate) const IN_RUNTIME_ADVICE: &str = "Use a plain `#[test] fn`, and not `#[tokio::test]`";

/// The end of the message about a server whose state differs. Each server has audited the calls of its machines, which leaves only
/// causes that change slowly.
pub(crate) const MACHINES_ADVICE: &str = ". Likely cause, if there are state machines: at this zxid or just before, a machine reads a \
    clock or a global value, or a release has changed `apply` without a branch on the version. Take the time and the version from \
    the `Context`";

/// Why a simulated world failed. A failed world stops; the same seed reproduces the failure.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum Failure {
    /// An invariant was violated.
    #[error("at {at}: {invariant} is violated: {what}")]
    Violated {
        /// Virtual time.
        at: Time,
        /// The name of the invariant, as in `tests/docs/invariants.txt`.
        invariant: &'static str,
        /// A description of the violation.
        what: String,
    },
    /// Tasks run forever without time moving.
    #[error("at {at}: stalled: tasks run without time moving: {who}")]
    Stalled {
        /// Virtual time.
        at: Time,
        /// The tasks that were polled most.
        who: String,
    },
    /// There are too many tasks or timers.
    #[error("at {at}: leak: {what}")]
    Leaked {
        /// Virtual time.
        at: Time,
        /// The number of tasks or timers, and which tasks are the most frequent.
        what: String,
    },
    /// The awaited future is pending, but no task is ready and no timer is set.
    #[error("at {at}: deadlock: {what} is pending, but no task is ready and no timer is set")]
    Deadlocked {
        /// Virtual time.
        at: Time,
        /// What the world waited for.
        what: &'static str,
    },
    /// Something did not complete within its limit of virtual time.
    #[error("at {at}: timed out waiting for {what}")]
    TooSlow {
        /// Virtual time.
        at: Time,
        /// What did not complete.
        what: String,
    },
    /// The test or other code in the world panicked, for example because an assertion failed.
    #[error("at {at}: panic: {what}")]
    Panicked {
        /// Virtual time.
        at: Time,
        /// The panic message.
        what: String,
    },
    /// A task was woken from another thread, whose behaviour cannot be replayed. Use the clock of the world, and spawn tasks on the world
    /// instead of on threads or another runtime.
    #[error(
        "a task was woken from another thread; use only the clock and the tasks of the world. On a host, call a function \
        directly instead of with `spawn_blocking` or on a thread, keep data in memory instead of using `tokio::fs`, and use `quorate_sim::net` \
        instead of `tokio::net`"
    )]
    ForeignWake,
    /// Two runs with the same seed were different: the test is not deterministic.
    #[error(
        "two runs from seed {seed} differ: trace hashes {first:016x} and {second:016x}. {DIVERGENCE_ADVICE}"
    )]
    Diverged {
        /// The seed.
        seed: u64,
        /// The trace hash of the first run.
        first: u64,
        /// The trace hash of the second run.
        second: u64,
    },
    /// Two runs with the same seed were different, and tokio's own random choices are one possible cause.
    #[error("two runs from seed {seed} differ. {DIVERGENCE_ADVICE}. {REPLAY_ADVICE}")]
    #[non_exhaustive]
    DivergedInHost {
        /// The seed.
        seed: u64,
    },
    /// The main function of a host has returned an error.
    #[error("at {at}: the process on {host} failed: {error}")]
    #[non_exhaustive]
    HostFailed {
        /// Virtual time.
        at: Time,
        /// The name of the host.
        host: String,
        /// The text of the error.
        error: String,
    },
    /// The world was used incorrectly, for example with an invalid configuration.
    #[error("the world was used incorrectly: {0}")]
    Misused(String),
}

impl Failure {
    /// Creates the failure for a caught panic.
    pub(crate) fn from_panic(at: Time, panic: &(dyn Any + Send)) -> Self {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
        Self::Panicked { at, what: message.unwrap_or("no message").to_owned() }
    }

    /// Returns whether another run has probably failed for the same reason.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Panicked { what, .. }, Self::Panicked { what: other, .. }) => {
                what.lines().next() == other.lines().next()
            }
            (Self::Violated { invariant, .. }, Self::Violated { invariant: other, .. }) => invariant == other,
            (Self::HostFailed { error, .. }, Self::HostFailed { error: other, .. }) => {
                shape_of(error) == shape_of(other)
            }
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }

    /// Returns the virtual time of the failure, if it has one.
    #[must_use]
    pub const fn at(&self) -> Option<Time> {
        match self {
            Self::Violated { at, .. }
            | Self::Stalled { at, .. }
            | Self::Leaked { at, .. }
            | Self::Deadlocked { at, .. }
            | Self::TooSlow { at, .. }
            | Self::HostFailed { at, .. }
            | Self::Panicked { at, .. } => Some(*at),
            Self::ForeignWake | Self::Diverged { .. } | Self::DivergedInHost { .. } | Self::Misused(_) => {
                None
            }
        }
    }
}
