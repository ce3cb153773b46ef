//! The replicated state, and how a server keeps it: it applies committed transactions, saves and receives snapshots,
//! and compares its state with those of the other servers.

mod apply_queue;
mod builder;
mod digest;
mod digests;
mod machine_tasks;
mod machines;
mod snapshot;
mod snapshot_schedule;
mod snapshot_tasks;
mod snapshot_transfer;
mod start_check;
mod state;
mod summary;

use crate::consensus::EnsembleProblem;
use crate::machine::MachineError;
use crate::types::{Change, EntryKind, Time, Txn, Zxid};

use super::core::Core;
use super::{PeerConfig, PeerEvent, UnsupportedLevel};

use digests::Checkpoints;
use snapshot_tasks::SnapshotTasks;

pub(super) use apply_queue::{ApplyQueue, Committed};
pub(super) use digest::Digest;
pub(super) use machines::check_program;
pub(super) use start_check::StartCheck;
pub(super) use state::ApplyOutcome;
pub(super) use summary::Summary;

pub(crate) use snapshot::level_of_snapshot;

pub use builder::{BuildError, NodeCopy, SnapshotChunks, StateBuilder};
pub use snapshot::{RestoreError, StateRestore};
pub use state::ReplicatedState;

/// The part of a peer that maintains the replicated state.
#[derive(Debug)]
pub(super) struct Replica {
    /// The changes of the transaction that was applied last. A scratch buffer, kept to reuse its allocation.
    pub(super) changes: Vec<Change>,
    /// The last zxid that [`replay`](super::Peer::replay) has to apply before the peer has any outputs.
    replay_to: Option<Zxid>,
    pub(super) apply_queue: ApplyQueue,
    snapshots: SnapshotTasks,
    checkpoints: Checkpoints,
    /// Present from the start of a server with machines until it may serve clients.
    pub(super) start_check: Option<StartCheck>,
    /// Whether the disk is full.
    pub(super) disk_full: bool,
}

impl Replica {
    pub(super) fn new(core: &Core, replay_to: Zxid) -> Self {
        Self {
            replay_to: Some(replay_to).filter(|last| *last > core.state.applied),
            changes: Vec::new(),
            apply_queue: ApplyQueue::default(),
            snapshots: SnapshotTasks::new(core.config.seed),
            checkpoints: Checkpoints::default(),
            start_check: (!core.config.machines.is_empty()).then(StartCheck::default),
            disk_full: false,
        }
    }

    /// Returns the zxid after which entries of the log have to be replayed, or `None` if no more are needed.
    pub(super) fn replay_after(&self, core: &Core) -> Option<Zxid> {
        self.replay_to.map(|_| core.state.applied)
    }

    /// Applies a transaction. Its changes are in `changes` afterwards.
    pub(super) fn apply(
        &mut self,
        core: &mut Core,
        committed: &Committed,
    ) -> Result<ApplyOutcome, MachineError> {
        let Committed { zxid, kind, ref transaction, len } = *committed;
        let ends_version = core.state.ends_version(kind, &transaction.txn);
        let mut outcome = core.state.apply_entry(zxid, kind, transaction, &mut self.changes);
        if let (Err(error), Some(check)) = (&outcome, &mut self.start_check) {
            if let Some(lenient) = check.pass_over(&core.state, transaction, error) {
                outcome = core.state.apply_entry(zxid, kind, &lenient, &mut self.changes);
            }
            // A command that was passed over is the likely cause of any later failure.
            outcome = outcome.map_err(|error| check.error().cloned().unwrap_or(error));
        }
        if let Err(MachineError::Panicked { last, .. }) = &mut outcome {
            *last = core.protocol.zab().tip().max(zxid);
        }
        let outcome = outcome?;
        if ends_version || core.state.machines.skips(zxid) {
            self.snapshots.schedule.purge_soon();
        }
        self.snapshots.schedule.count_for_machines(kind);
        if let Txn::FeatureLevel(level) = transaction.txn {
            core.event(PeerEvent::FeatureLevelRaised { level });
        }
        self.replay_to.take_if(|last| *last <= zxid);
        let is_refused =
            kind == EntryKind::Command || matches!(transaction.txn, Txn::Refused(_) | Txn::Repeated);
        if outcome.result.is_err() && !is_refused {
            // The leader validated this transaction, so either its state or this server's is wrong. It is safe to
            // continue: all servers with the correct state get the same result, and the next comparison finds the
            // faulty server.
            core.event(PeerEvent::ApplyFailed { zxid });
        }
        self.snapshots.schedule.count_applied(len);
        Ok(outcome)
    }

    /// Returns the error of a command that was [passed over](StartCheck), until a quorum has confirmed the state.
    pub(super) fn unconfirmed_error(&self) -> Option<&MachineError> {
        self.start_check.as_ref()?.error()
    }

    /// Returns the problems of this server's machines.
    pub(super) fn problems(&self, core: &Core, now: Time) -> impl Iterator<Item = EnsembleProblem> {
        self.snapshots.schedule.problem(core).into_iter().chain(self.checkpoints.problems(now))
    }

    /// Drops the open comparisons, any unverified snapshot and the proposed commands, because the leader is lost.
    pub(super) fn handle_leader_lost(&mut self, core: &mut Core) {
        self.checkpoints.clear();
        self.start_check.iter_mut().for_each(StartCheck::handle_leader_lost);
        core.state.machines.forget_decoded();
        self.drop_unverified_snapshot(core);
    }
}
