//! Compares the states of the servers, to find a server whose memory or software has failed.
//!
//! The leader names a zxid that no server has applied yet, or that was just applied. Every server sends the digest of
//! its state at that zxid. The leader sends back the digest that a quorum has. A server with a different digest halts,
//! even if it is the leader. Its disk is intact, so a restart repairs its state. If no quorum agrees, it is unknown
//! which servers are right, and all of them continue.
//!
//! Digests are not written to the log, where a wrong digest would outlive the state it was computed from. A server takes
//! its snapshots at the compared zxids, and writes each snapshot only once its digest is verified. So a wrong state
//! does not become durable either. The exception is a new leader that has not synchronised a quorum yet: it cannot
//! compare states, and writes its snapshot unverified.
//!
//! A digest includes only the replies of the host's machines, because hashing their states takes long. So when the leader's
//! snapshot is due, it asks for *full* digests. On each server, tasks then clone the machines, and hash and encode the clones.
//! With machines, the servers take their snapshots only at these zxids.

use std::collections::VecDeque;

use crate::machine::{MachineError, MachineTaskDone, TaskResult};
use crate::types::Zxid;

use super::super::Halt;
use super::super::core::Core;
use super::super::leader::messages::LeaderRequest;
use super::{Digest, Replica};

/// How many comparisons a slow server may have open. At this limit, it ignores further requests for a digest.
const MAX_OPEN: usize = 64;

/// The comparisons that this server takes part in. A *checkpoint* is a zxid at which the states are compared.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    open: VecDeque<PendingComparison>,
    /// The last zxid at which a quorum had the same state as this server.
    verified: Option<Zxid>,
}

#[derive(Debug)]
struct PendingComparison {
    zxid: Zxid,
    is_full: bool,
    /// The digest without the machines' states, while a task hashes them.
    partial: Option<Digest>,
    own: Option<Digest>,
    /// The digest that a quorum has.
    quorum: Option<Digest>,
}

impl Checkpoints {
    /// Returns whether a quorum is known to have had this server's state at `zxid`.
    pub(super) fn is_verified(&self, zxid: Zxid) -> bool {
        self.verified == Some(zxid)
    }

    /// Returns whether the comparison at `zxid` waits only for this server's own digest.
    pub(super) fn has_quorum_digest(&self, zxid: Zxid) -> bool {
        self.open.iter().any(|open| open.zxid == zxid && open.quorum.is_some())
    }

    /// Drops all comparisons, because the leader is lost.
    pub(super) fn clear(&mut self) {
        self.open.clear();
    }

    /// Removes and returns a comparison for which both digests are known.
    fn take_complete(&mut self) -> Option<PendingComparison> {
        let at = self.open.iter().position(|open| open.own.is_some() && open.quorum.is_some())?;
        self.open.remove(at)
    }
}

impl Replica {
    /// Handles the leader's request for the digest of the state at `zxid`. Returns whether to call
    /// [`reach_checkpoint`](Self::reach_checkpoint).
    pub(in super::super) fn open_checkpoint(&mut self, core: &Core, zxid: Zxid, is_full: bool) -> bool {
        let open = &mut self.checkpoints.open;
        // A new request means that the leader has abandoned earlier comparisons that have no result yet.
        open.retain(|open| open.quorum.is_some());
        let is_accepted = zxid >= core.state.applied && open.len() < MAX_OPEN;
        if is_accepted {
            open.push_back(PendingComparison { zxid, is_full, partial: None, own: None, quorum: None });
        }
        is_accepted
    }

    /// Returns the digest of the current state if the leader asked for it, or starts the task for a full one.
    pub(in super::super) fn reach_checkpoint(&mut self, core: &mut Core) -> Option<LeaderRequest> {
        let zxid = core.state.applied;
        let is_due = |open: &&mut PendingComparison| open.zxid == zxid && open.own.or(open.partial).is_none();
        while let Some(checkpoint) = self.checkpoints.open.iter_mut().find(is_due) {
            let digest = Digest::new(&core.state);
            if checkpoint.is_full {
                checkpoint.partial = Some(digest);
                self.begin_snapshot_with_machines(core);
                continue;
            }
            checkpoint.own = Some(digest);
            self.begin_snapshot(core);
            return Some(LeaderRequest::Digest { zxid, digest });
        }
        None
    }

    /// Handles the result of a task. Returns the full digest if the leader asked for it.
    ///
    /// # Errors
    ///
    /// Returns an error if a machine cannot be cloned or encoded.
    pub(in super::super) fn handle_machine_task(
        &mut self,
        core: &mut Core,
        done: MachineTaskDone,
    ) -> Result<Option<LeaderRequest>, Halt> {
        let (zxid, hash, section) = match done.result? {
            TaskResult::Cloned(next, times) => {
                core.state.machines.record_clones(&times);
                self.snapshots.end_cloning(next);
                return Ok(None);
            }
            TaskResult::Encoded(hash, section) => (done.zxid, hash, section),
        };
        core.state.machines.set_saved_len(section.len());
        self.snapshots.end_task(zxid, &section);
        let mut request = None;
        for open in self.checkpoints.open.iter_mut().filter(|open| open.zxid == zxid) {
            if let Some(digest) = open.partial.take().map(|partial| partial.with_machines(hash)) {
                (open.own, request) = (Some(digest), Some(LeaderRequest::Digest { zxid, digest }));
            }
        }
        Ok(request)
    }

    /// Handles the digest that a quorum has at `zxid`.
    ///
    /// # Errors
    ///
    /// Like [`check_state`](Self::check_state).
    pub(in super::super) fn handle_quorum_digest(
        &mut self,
        core: &Core,
        zxid: Zxid,
        digest: Digest,
    ) -> Result<(), Halt> {
        let is_asked = |open: &&mut PendingComparison| (open.zxid, open.is_full) == (zxid, digest.is_full());
        if let Some(open) = self.checkpoints.open.iter_mut().find(is_asked) {
            open.quorum = Some(digest);
        }
        self.check_state(core)
    }

    /// Compares this server's digests with those of a quorum.
    ///
    /// # Errors
    ///
    /// Returns an error if this server has a different state.
    pub(in super::super) fn check_state(&mut self, core: &Core) -> Result<(), Halt> {
        while let Some(PendingComparison { zxid, is_full, own: Some(own), quorum: Some(quorum), .. }) =
            self.checkpoints.take_complete()
        {
            if own == quorum {
                self.checkpoints.verified = Some(zxid);
                self.confirm_snapshot(is_full.then_some(zxid));
            } else if own.differs_from(quorum) {
                let names = core.state.machines.names();
                return Err(match names.is_empty() {
                    true => Halt::Diverged { zxid },
                    false => MachineError::Diverged { names, zxid }.into(),
                });
            }
        }
        Ok(())
    }
}
