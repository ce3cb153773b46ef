//! What steps cause. The scheduler waits for events, and the tests demand that each important one occurs in some schedule.

use quorate::consensus::Role;
use quorate::types::{LogOp, Membership};

use crate::message::Kind;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Event {
    Sent(Kind),
    Received(Kind),
    /// A server passed an operation to its storage.
    Issued(Operation),
    Durable(Operation),
    Became(Role),
    Serving(Role),
    /// The first server delivered an entry.
    Committed,
    /// A server stored that only the new voters decide.
    ChangeCompleted,
    /// A crash left a part of a batch.
    TornBatch,
    /// A leader expired a session.
    Expired,
    /// A leader recognised a write that a client had sent before.
    RetryRecognised,
    WatchFired,
    /// A response showed an entry that was not yet durable on its server.
    AnsweredAheadOfDisk,
    /// A connection outlived the loss of a leader, and received a response that needs the next one.
    ClientKept,
    /// A write that a server had received before it lost its leader was executed in a later epoch.
    WriteCarriedOver,
    /// A server that had kept clients until it was synchronised truncated its log.
    TruncatedWithClients,
    /// A server that had kept clients until it was synchronised installed a snapshot.
    SnapshotWithClients,
}

impl Event {
    /// The events that only the optional settings of a `Peer` cause. A search reports how often they occurred.
    pub const OF_SETTINGS: [Self; 5] = {
        use Event::*;
        [AnsweredAheadOfDisk, ClientKept, WriteCarriedOver, TruncatedWithClients, SnapshotWithClients]
    };
}

/// The kind of a `LogOp`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Operation {
    AcceptedEpoch,
    CurrentEpoch,
    /// A membership with both the old and the new voters.
    JointVoters,
    Append,
    Truncate,
    /// The installation of a leader's snapshot.
    Reset,
    Other,
}

impl Operation {
    /// The operations that mark a change of phase.
    pub const PHASES: [Self; 6] = {
        use Operation::*;
        [AcceptedEpoch, CurrentEpoch, JointVoters, Append, Truncate, Reset]
    };

    pub fn of(op: &LogOp) -> Self {
        match op {
            LogOp::AcceptedEpoch(_) => Self::AcceptedEpoch,
            LogOp::CurrentEpoch(_) => Self::CurrentEpoch,
            LogOp::Membership(membership) if is_joint(membership) => Self::JointVoters,
            LogOp::Append(_) => Self::Append,
            LogOp::TruncateAfter(_) => Self::Truncate,
            LogOp::ResetTo(_) => Self::Reset,
            _ => Self::Other,
        }
    }
}

/// Returns whether a membership change is in progress. While an ensemble bootstraps, `previous` is an empty list.
pub fn is_joint(membership: &Membership) -> bool {
    membership.previous.as_ref().is_some_and(|previous| !previous.is_empty())
}
