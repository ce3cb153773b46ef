//! The stable variables of the ZAB paper, and what else a server must not forget. The history has a file of its own.

use std::collections::BTreeMap;

use crate::quorum::Quorum;
use crate::types::{
    DiskId, Epoch, LeadershipId, LogOp, Membership, PersistId, Recovered, SeededRng, ServerId, VoterList,
    Zxid,
};

use super::history::History;

/// The epochs and the membership of a server, and whether they can be trusted.
///
/// A change returns the write that stores it. So the values here are durable once all writes in progress have completed.
#[derive(Clone, Hash, Debug)]
pub(super) struct Stable {
    accepted: Epoch,
    /// The bid of another server that `accepted` was promised to. A restart forgets it.
    promised_to: Option<(ServerId, LeadershipId)>,
    current: Epoch,
    membership: Membership,
    quorum: Quorum,
    disk_id: DiskId,
    is_disk_id_stored: bool,
    integrity: Integrity,
}

/// What the recovery has found out about the stored data.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Integrity {
    Intact,
    /// Acknowledged data may be lost.
    Suspect,
    /// A leader has sent the data again. It is intact once this write is durable.
    Restoring(PersistId),
}

impl Stable {
    /// `configured` are the voters until this server joins an ensemble.
    pub(super) fn new(recovered: &Recovered, configured: &VoterList, rng: &mut SeededRng) -> Self {
        let mut membership = recovered.membership.clone();
        let stored_id = membership.own_disk.take();
        Self {
            accepted: recovered.accepted_epoch,
            promised_to: None,
            current: recovered.current_epoch,
            quorum: quorum(configured, &membership),
            membership,
            disk_id: stored_id.unwrap_or_else(|| DiskId::new(rng.next_u64())),
            is_disk_id_stored: stored_id.is_some(),
            integrity: if recovered.possible_loss().is_some() {
                Integrity::Suspect
            } else {
                Integrity::Intact
            },
        }
    }

    /// Promises `epoch` to the bid of another server, or with `None` to this server's own.
    ///
    /// The disk id is stored first, because a leader that counts the promise towards its quorum records that id.
    pub(super) fn promise(
        &mut self,
        epoch: Epoch,
        to: Option<(ServerId, LeadershipId)>,
    ) -> impl Iterator<Item = LogOp> + use<> {
        let disk_id = if self.is_disk_id_stored { None } else { Some(self.store_membership()) };
        self.accepted = epoch;
        self.promised_to = to;
        disk_id.into_iter().chain([LogOp::AcceptedEpoch(epoch)])
    }

    /// Records that the history is complete for `epoch`.
    #[must_use]
    pub(super) const fn enter_epoch(&mut self, epoch: Epoch) -> LogOp {
        self.current = epoch;
        LogOp::CurrentEpoch(epoch)
    }

    #[must_use]
    pub(super) fn set_membership(&mut self, membership: Membership, configured: &VoterList) -> LogOp {
        self.quorum = quorum(configured, &membership);
        self.membership = membership;
        self.store_membership()
    }

    fn store_membership(&mut self) -> LogOp {
        self.is_disk_id_stored = true;
        LogOp::Membership(Membership { own_disk: Some(self.disk_id), ..self.membership.clone() })
    }

    pub(super) const fn suspect_loss(&mut self) {
        self.integrity = Integrity::Suspect;
    }

    /// Declares that the empty data is that of a new server.
    pub(super) const fn count_as_new(&mut self) {
        self.integrity = Integrity::Intact;
    }

    /// Lets the data count as intact once `write` is durable.
    pub(super) fn restore_with(&mut self, write: PersistId) {
        if self.integrity == Integrity::Suspect {
            self.integrity = Integrity::Restoring(write);
        }
    }

    /// Records that all writes up to `ticket` are durable.
    pub(super) fn mark_durable(&mut self, ticket: PersistId) {
        if matches!(self.integrity, Integrity::Restoring(write) if write <= ticket) {
            self.integrity = Integrity::Intact;
        }
    }

    /// Returns the largest epoch that this server has promised: it counts for no leader of an older one (`f.p` in the paper).
    pub(super) const fn accepted(&self) -> Epoch {
        self.accepted
    }

    /// Returns whether this process has promised the accepted epoch to that bid.
    pub(super) fn has_promised(&self, leader: ServerId, bid: LeadershipId) -> bool {
        self.promised_to == Some((leader, bid))
    }

    /// Returns the newest epoch whose initial history this server has in full (`f.a` in the paper).
    pub(super) const fn current(&self) -> Epoch {
        self.current
    }

    pub(super) const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the quorum rule of the membership, or that of the configuration until this server joins an ensemble.
    pub(super) const fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    pub(super) const fn disk_id(&self) -> DiskId {
        self.disk_id
    }

    /// Returns whether this server, `own`, may have lost acknowledged data. Its history ends with `tip`.
    ///
    /// A voter that was emptied and started as a new server learns that from the leader's record of its earlier data. The others
    /// can tell only while its log is empty: with some entries, it looks as if a leader had synchronised it.
    pub(super) fn may_have_lost_data(&self, own: ServerId, tip: Zxid) -> bool {
        let is_partly_filled = self.current == Epoch::ZERO && tip > Zxid::ZERO;
        let was_emptied = || self.membership.disks.get(&own).is_some_and(|known| known.disk != self.disk_id);
        self.integrity != Integrity::Intact || is_partly_filled && was_emptied()
    }

    /// Returns whether `server` runs on outdated data, given the disk id and the history epoch that it reports. The data
    /// is outdated if a later epoch has recorded another disk id for `server`. Outdated data may lack entries that the
    /// server has acknowledged. `leader/disks.rs` has the whole argument.
    pub(super) fn is_replaced(&self, server: ServerId, disk: DiskId, history_epoch: Epoch) -> bool {
        let known = self.membership.disks.get(&server);
        known.is_some_and(|known| known.disk != disk && known.since > history_epoch)
    }
}

/// For each voter, the last committed entry that it is known to have acknowledged. The host saves this from time to time.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Acknowledged(BTreeMap<ServerId, Zxid>);

impl Acknowledged {
    /// Restores the record of the server `own`, whose history ends with `tip`.
    pub(super) fn restore(saved: BTreeMap<ServerId, Zxid>, own: ServerId, tip: Zxid) -> Self {
        // As a leader, this server could not send an entry that it lacks itself. Its own entry stays, so that the next start finds
        // the same loss.
        let known = |(server, zxid): (_, Zxid)| (server, if server == own { zxid } else { zxid.min(tip) });
        Self(saved.into_iter().map(known).collect())
    }

    /// Records that a voter has acknowledged all entries up to `zxid`, and returns whether the record has changed. Only
    /// committed entries are recorded, because a later leader may remove uncommitted entries.
    pub(super) fn record(&mut self, voter: ServerId, zxid: Zxid, history: &History) -> bool {
        let zxid = zxid.min(history.committed());
        let known = self.0.get(&voter).copied().unwrap_or(Zxid::ZERO);
        // An entry beyond the history of an established epoch is lost for good, and the start has reported that.
        let is_new = zxid > known || known > history.tip();
        if is_new {
            self.0.insert(voter, zxid);
        }
        is_new
    }

    pub(super) fn retain_voters(&mut self, quorum: &Quorum) {
        self.0.retain(|server, _| quorum.is_voter(*server));
    }

    pub(super) const fn by_voter(&self) -> &BTreeMap<ServerId, Zxid> {
        &self.0
    }
}

fn quorum(configured: &VoterList, membership: &Membership) -> Quorum {
    if membership.voters.is_empty() { Quorum::from(configured) } else { Quorum::of(membership) }
}
