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

use std::collections::VecDeque;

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
    own: Option<Digest>,
    /// The digest that a quorum has.
    quorum: Option<Digest>,
}

impl Checkpoints {
    /// Returns whether a quorum is known to have had this server's state at `zxid`.
    pub(super) fn is_verified(&self, zxid: Zxid) -> bool {
        self.verified == Some(zxid)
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
    pub(in super::super) fn open_checkpoint(&mut self, core: &Core, zxid: Zxid) -> bool {
        let open = &mut self.checkpoints.open;
        // A new request means that the leader has abandoned earlier comparisons that have no result yet.
        open.retain(|open| open.quorum.is_some());
        let is_accepted = zxid >= core.state.applied && open.len() < MAX_OPEN;
        if is_accepted {
            open.push_back(PendingComparison { zxid, own: None, quorum: None });
        }
        is_accepted
    }

    /// Returns the digest of the current state if the leader asked for it.
    pub(in super::super) fn reach_checkpoint(&mut self, core: &mut Core) -> Option<LeaderRequest> {
        let zxid = core.state.applied;
        let is_due = |open: &&mut PendingComparison| open.zxid == zxid && open.own.is_none();
        let checkpoint = self.checkpoints.open.iter_mut().find(is_due)?;
        let digest = Digest::new(&core.state);
        checkpoint.own = Some(digest);
        self.begin_snapshot(core);
        Some(LeaderRequest::Digest { zxid, digest })
    }

    /// Handles the digest that a quorum has at `zxid`.
    ///
    /// # Errors
    ///
    /// Like [`check_state`](Self::check_state).
    pub(in super::super) fn handle_quorum_digest(&mut self, zxid: Zxid, digest: Digest) -> Result<(), Halt> {
        if let Some(open) = self.checkpoints.open.iter_mut().find(|open| open.zxid == zxid) {
            open.quorum = Some(digest);
        }
        self.check_state()
    }

    /// Compares this server's digests with those of a quorum.
    ///
    /// # Errors
    ///
    /// Returns an error if this server has a different state.
    pub(in super::super) fn check_state(&mut self) -> Result<(), Halt> {
        while let Some(PendingComparison { zxid, own: Some(own), quorum: Some(quorum) }) =
            self.checkpoints.take_complete()
        {
            if own == quorum {
                self.checkpoints.verified = Some(zxid);
                self.confirm_snapshot();
            } else if own.differs_from(quorum) {
                return Err(Halt::Diverged { zxid });
            }
        }
        Ok(())
    }
}
