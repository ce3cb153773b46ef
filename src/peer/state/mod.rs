//! The replicated state, and how a server keeps it: it applies committed transactions, and saves and receives snapshots.

mod apply_queue;
mod builder;
mod replicated;
mod snapshot;
mod snapshot_schedule;
mod snapshot_tasks;
mod snapshot_transfer;

use crate::consensus::EnsembleProblem;
use crate::machine::MachineError;
use crate::types::{Change, EntryKind, Time, Txn, Zxid};

use super::comparison::LocalComparison;
use super::core::Core;
use super::machines::ends_version;
use super::{PeerConfig, PeerEvent, UnsupportedLevel};

use snapshot_tasks::SnapshotTasks;

pub(super) use apply_queue::{ApplyQueue, Committed};
pub(super) use replicated::ApplyOutcome;

pub(crate) use snapshot::{level_of_snapshot, lineage_of_snapshot};

pub(super) use snapshot::NodeRecords;

pub use builder::{BuildError, NodeCopy, SnapshotChunks, StateBuilder};
pub use replicated::ReplicatedState;
pub use snapshot::{RestoreError, StateRestore};

/// The part of a peer that maintains the replicated state.
#[derive(Debug)]
pub(super) struct StateKeeper {
    /// The changes of the transaction that was applied last. A scratch buffer, kept to reuse its allocation.
    pub(super) changes: Vec<Change>,
    /// The last zxid that has to be replayed before the peer has loaded.
    replay_to: Option<Zxid>,
    pub(super) apply_queue: ApplyQueue,
    snapshots: SnapshotTasks,
    pub(super) comparison: LocalComparison,
    /// Whether the disk is full.
    pub(super) disk_full: bool,
}

impl StateKeeper {
    pub(super) fn new(core: &Core, replay_to: Zxid) -> Self {
        Self {
            replay_to: Some(replay_to).filter(|last| *last > core.state.applied),
            changes: Vec::new(),
            apply_queue: ApplyQueue::default(),
            snapshots: SnapshotTasks::new(core.config.seed),
            comparison: LocalComparison::new(!core.config.machines.is_empty()),
            disk_full: false,
        }
    }

    /// Returns the zxid after which entries of the log have to be replayed, or `None` if no more are needed.
    pub(super) fn replay_after(&self, core: &Core) -> Option<Zxid> {
        self.replay_to.map(|_| core.state.applied)
    }

    pub(super) fn extend_replay(&mut self, through: Zxid) {
        self.replay_to = self.replay_to.max(Some(through));
    }

    /// Applies a transaction. Its changes are in `changes` afterwards.
    pub(super) fn apply(
        &mut self,
        core: &mut Core,
        committed: &Committed,
    ) -> Result<ApplyOutcome, MachineError> {
        let Committed { zxid, kind, ref transaction, len } = *committed;
        let ends_version = ends_version(&core.state.machines, kind, &transaction.txn);
        let mut outcome = core.state.apply_entry(zxid, kind, transaction, &mut self.changes);
        if let Err(error) = &outcome {
            let startup = &mut self.comparison.startup;
            if let Some(lenient) = startup.pass_over(core, transaction, error) {
                outcome = core.state.apply_entry(zxid, kind, &lenient, &mut self.changes);
            }
            // A command that was passed over is the likely cause of any later failure.
            outcome = outcome.map_err(|error| startup.unconfirmed_error().cloned().unwrap_or(error));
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

    /// Returns the problems of this server's machines.
    pub(super) fn problems(&self, core: &Core, now: Time) -> impl Iterator<Item = EnsembleProblem> {
        self.snapshots.schedule.problem(core).into_iter().chain(self.comparison.problems(now))
    }

    /// Drops the open rounds, any unverified snapshot and the proposed commands, because the leader is lost.
    pub(super) fn handle_leader_lost(&mut self, core: &mut Core) {
        self.comparison.handle_leader_lost();
        core.state.machines.forget_decoded();
        self.drop_unverified_snapshot(core);
    }
}
