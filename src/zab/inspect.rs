//! What a host can read of a [`Zab`].

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::quorum::Quorum;
use crate::types::{EnsembleId, Epoch, Membership, ServerId, Zxid};

use super::output::{LearnerProgress, ZabRole};
use super::{RoleState, Zab};

/// # State
impl Zab {
    /// Returns the zxid of the next proposal, or `None` if this server cannot propose.
    #[must_use]
    pub fn next_zxid(&self) -> Option<Zxid> {
        let RoleState::Leader(leader) = &self.role else { return None };
        leader.next_zxid(&self.core).ok()
    }

    /// Returns whether no disk write is in progress. Only then is a restart sure to recover the same last entry.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.core.is_settled()
    }

    /// Returns whether a [read of the log](super::ZabOutput::ReadLog) is not answered yet.
    #[must_use]
    pub fn is_reading_log(&self) -> bool {
        !self.core.reads.is_empty()
    }

    /// Returns the position that this server may claim in an election: its current epoch and its last entry. `None` while
    /// it [is not settled](Self::is_settled) or may have lost acknowledged data.
    #[must_use]
    pub fn candidate(&self) -> Option<(Epoch, Zxid)> {
        (self.is_settled() && !self.core.may_have_lost_data())
            .then(|| (self.core.stable.current(), self.core.history.tip()))
    }

    /// Returns whether this server may have lost acknowledged data, and has not got it back from a leader yet.
    #[must_use]
    pub fn may_have_lost_data(&self) -> bool {
        self.core.may_have_lost_data()
    }

    /// Returns the ensemble and its voters, as far as this server knows them. Durable once it
    /// [is settled](Self::is_settled).
    #[must_use]
    pub fn membership(&self) -> &Membership {
        self.core.stable.membership()
    }

    /// Returns the ensemble that this server's history belongs to. `None` if it may still join any ensemble.
    #[must_use]
    pub fn ensemble(&self) -> Option<EnsembleId> {
        self.core.ensemble()
    }

    /// Returns the last committed entry that each voter is known to have acknowledged.
    pub(crate) fn acknowledged(&self) -> &BTreeMap<ServerId, Zxid> {
        self.core.acknowledged.by_voter()
    }

    /// Returns the payload of an entry that is still in memory.
    pub(crate) fn payload(&self, zxid: Zxid) -> Option<Bytes> {
        self.core.history.entry(zxid).map(|entry| entry.payload.clone())
    }

    /// Returns the leader's commit point as far as this server knows it. It may lie beyond the history of a learner that lags.
    pub(crate) fn leader_committed(&self) -> Zxid {
        match &self.role {
            RoleState::Learner(learner) => learner.leader_committed(),
            RoleState::Leader(_) | RoleState::Idle => self.committed(),
        }
    }

    /// Returns whether the quorum has committed the entry at `zxid` without this server: a follower has not acknowledged it, or an
    /// observer has not received it. An observer gets only committed entries, so its acknowledgements are always late.
    pub(crate) fn is_left_behind_at(&self, zxid: Zxid) -> bool {
        match &self.role {
            RoleState::Learner(learner) if self.core.is_voter() => learner.acked() < zxid,
            RoleState::Learner(_) => self.tip() < zxid,
            RoleState::Leader(_) | RoleState::Idle => false,
        }
    }

    /// Returns whether this server is a learner whose leader has begun to synchronise it on the current link.
    pub(crate) fn has_begun_sync(&self) -> bool {
        matches!(&self.role, RoleState::Learner(learner) if learner.has_begun_sync())
    }

    /// Returns the zxid of the newest saved snapshot, if there is one.
    pub(crate) fn newest_snapshot(&self) -> Option<Zxid> {
        self.core.history.snapshot()
    }

    /// Returns the zxid before the first entry that this server could replay, or send to a learner.
    pub(crate) fn history_start(&self) -> Zxid {
        self.core.history.sync_start()
    }

    /// Returns the quorum rule in effect, as far as this server knows.
    #[must_use]
    pub fn quorum(&self) -> &Quorum {
        self.core.stable.quorum()
    }

    /// Returns whether this server votes. A voter follows a leader; any other server observes one.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.core.is_voter()
    }

    /// Returns the role.
    #[must_use]
    pub fn role(&self) -> ZabRole {
        match &self.role {
            RoleState::Idle => ZabRole::Idle,
            RoleState::Leader(_) => ZabRole::Leader,
            RoleState::Learner(_) if self.core.is_voter() => ZabRole::Follower,
            RoleState::Learner(_) => ZabRole::Observer,
        }
    }

    /// Returns the epoch in which this server leads, follows or observes, once it is known.
    #[must_use]
    pub fn epoch(&self) -> Option<Epoch> {
        match &self.role {
            RoleState::Idle => None,
            RoleState::Leader(leader) => leader.epoch(),
            RoleState::Learner(learner) => learner.epoch(),
        }
    }

    /// Returns the largest epoch that this server has promised.
    #[must_use]
    pub fn accepted_epoch(&self) -> Epoch {
        self.core.stable.accepted()
    }

    /// Returns the newest epoch whose initial history is completely in the log.
    #[must_use]
    pub fn current_epoch(&self) -> Epoch {
        self.core.stable.current()
    }

    /// Returns the zxid of the last entry.
    #[must_use]
    pub fn tip(&self) -> Zxid {
        self.core.history.tip()
    }

    /// Returns the zxid of the last entry that is known to be durable on this server.
    #[doc(hidden)]
    #[must_use]
    pub fn durable_tip(&self) -> Zxid {
        self.core.history.durable()
    }

    /// Returns the zxid of the last entry that is known to be committed.
    #[must_use]
    pub fn committed(&self) -> Zxid {
        self.core.history.committed()
    }

    /// Returns the zxid of the last entry that was delivered with [`Deliver`](super::ZabOutput::Deliver). Entries in an installed
    /// snapshot count as delivered.
    #[must_use]
    pub fn delivered(&self) -> Zxid {
        self.replay.as_ref().map_or_else(|| self.core.history.delivered(), |replay| replay.delivered())
    }

    /// Returns the leader: this server itself if it leads or bids for leadership.
    #[must_use]
    pub fn leader(&self) -> Option<ServerId> {
        match &self.role {
            RoleState::Idle => None,
            RoleState::Leader(_) => Some(self.core.config.server),
            RoleState::Learner(learner) => Some(learner.leader()),
        }
    }

    /// Returns whether this server is an established leader.
    #[must_use]
    pub fn is_established(&self) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.is_established())
    }

    /// Returns whether this server is a learner that may serve.
    #[must_use]
    pub fn is_synced(&self) -> bool {
        matches!(&self.role, RoleState::Learner(learner) if learner.is_synced())
    }

    /// Returns the progress of each learner, ordered by server. Empty unless this server leads.
    pub fn learners(&self) -> impl Iterator<Item = LearnerProgress> + '_ {
        let leader = match &self.role {
            RoleState::Leader(leader) => Some(leader),
            _ => None,
        };
        leader.into_iter().flat_map(|leader| leader.learners())
    }
}
