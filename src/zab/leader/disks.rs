//! Disk ids: why a voter's data may be replaced, even if the old data returns.
//!
//! ZAB is safe because any two quorums share a voter, which remembers what it has acknowledged. That fails if one voter has two data
//! directories. Say that B starts on a new disk, is synchronised, and commits entries with A. If B then starts on its old disk, it
//! forms a quorum with C in which no server has those entries. The old disk is intact, so B cannot notice that by itself.
//!
//! So each data directory has a random *disk id*, which the server stores before its first promise. For each voter, the membership has a
//! [`DiskRecord`]: the id that counts, and the epoch `since` which it counts. A leader sends the membership before its history, so a
//! server that holds an epoch also holds the records that the epoch started with.
//!
//! # Replacing a disk
//!
//! 1. B joins with an id that differs from the record. It is [recovering](super::trust): the leader synchronises it, but counts
//!    neither its promise nor its acknowledgements. B itself reports `may_have_lost_data` until it has stored the leader's whole
//!    history, and neither votes nor tries to lead meanwhile (`Stable::may_have_lost_data`).
//! 2. Once B is synced, the leader starts its next epoch ([`admit_disks`](Leader::admit_disks)) with the new id in the membership
//!    ([`record_disks`](Leader::record_disks)). A quorum *without* B must establish that epoch.
//! 3. Only then does an established leader count B. So before any commit depends on the new disk, a quorum of the other voters has stored its record.
//!
//! If the old disk returns after that, each quorum with B also contains one of those other voters. Either that voter leads, or the
//! leader's history is at least as recent as that voter's. So a leader other than B has the record, and treats the old disk as in step 1.
//! If B tries to lead, that voter refuses to follow it (`Stable::is_replaced`).
//!
//! # When a prospective leader accepts an unrecorded id
//!
//! The leader may fail between steps 1 and 2. B then has the whole history, but the record still names the old disk. If B did not
//! count, two intact voters of three could not elect a leader. The next leader must therefore distinguish two kinds of data whose id
//! differs from the record:
//!
//! * *Data that the recorded disk has replaced.* It was last synchronised before the epoch `since`, so the epoch of its history is
//!   lower. It may be missing entries that the recorded disk has acknowledged, and must not count.
//! * *Data that has replaced the recorded disk.* A leader of the epoch `since` or a later one has synchronised it, so the epoch of its
//!   history is at least `since`. That leader had every entry that was committed by then, including those that the recorded disk helped
//!   to commit. The last section has the case that the recorded disk returns and commits more.
//!
//! So the different id is harmless (`is_harmless`) if `since` is at most the `history_epoch` in B's `Join`. It is also harmless if nothing
//! was ever committed, because then B had nothing to lose. A leader knows that if every quorum includes it and its own history is empty.
//!
//! [`is_disk_known`] adds two conditions. B must not report a possible loss, because an interrupted synchronisation also raises the
//! epoch of its history. And the leader must not be established yet: a prospective leader records the id in the epoch that it starts, so a
//! quorum stores the record before anything is committed. An established leader can record the id only with step 2, and has a quorum
//! without B.
//!
//! # Voters without a record
//!
//! A voter that has no record counts unless it reports a possible loss. Its first record only excludes other data, so the leader adds it
//! while the epoch runs ([`record_first_disks`](Leader::record_first_disks)). A server that helps to bootstrap an ensemble from a copy
//! counts with any id, because the copy replaces whatever it had.
//!
//! # What disk ids do not detect
//!
//! * An older image of the recorded disk has the same id. [`restored_disks`](super::restored_disks) recognises most such images by
//!   their missing entries.
//! * Until step 2 is complete, the old disk is still the recorded one, and a prospective leader can count either disk.
//! * A voter that loses its disk before any other server has stored its first record looks like a new server.
//!
//! "Lost writes" in `docs/operate/lost-data.md` describes these risks for operators.

use crate::types::{DiskRecord, Epoch, Membership, ServerId};

use super::super::core::Core;
use super::super::message::Join;
use super::learner_link::LearnerLink;
use super::trust::Tally;
use super::{Leader, LeaderStage};

/// What a leader knows about a server that joins, and about itself.
pub(super) struct Evidence<'a> {
    /// The disk id that the membership has for the server.
    pub(super) recorded: Option<&'a DiskRecord>,
    pub(super) is_voter: bool,
    /// Whether the server helps to bootstrap an ensemble from the leader's copy. Then its report of a loss is ignored too.
    pub(super) is_cofounder: bool,
    pub(super) is_established: bool,
    pub(super) is_nothing_committed: bool,
}

/// Returns whether the ensemble accepts the disk id in `join`.
pub(super) fn is_disk_known(join: &Join, evidence: &Evidence<'_>) -> bool {
    if evidence.is_cofounder {
        return true;
    }
    match evidence.recorded {
        Some(known) if known.disk == join.disk => true,
        // See "When a prospective leader accepts an unrecorded id" above.
        Some(known) => {
            let is_harmless = known.since <= join.history_epoch || evidence.is_nothing_committed;
            !join.may_have_lost_data && !evidence.is_established && is_harmless
        }
        // For a server that does not vote yet, lost data does not matter: no commit has rested on its acknowledgements.
        None => !join.may_have_lost_data || !evidence.is_voter,
    }
}

impl Leader {
    /// Records the disk ids of the connected voters. They become part of the epoch's membership.
    pub(super) fn record_disks(&mut self, core: &Core, epoch: Epoch, membership: &mut Membership) {
        let Membership { voters, previous, disks, .. } = membership;
        let votes =
            |server| voters.contains(server) || previous.as_ref().is_some_and(|list| list.contains(server));
        disks.retain(|server, _| votes(*server));
        // Record the disk id of a learner in two cases:
        // 1. The id is already accepted, and the learner has reported its history. Before that report, the learner may
        //    not have stored the id yet.
        // 2. The learner has been synced on this link. Replaced data is recorded only then, because until then the old
        //    data may return, for example if its volume was just not mounted. Such a learner is recorded even if its
        //    report is late. Otherwise `admit_disks` would start new epochs endlessly.
        let stored = self.learners.iter_mut().filter(|(_, learner)| {
            learner.sync.serves() || (learner.sync.has_reported() && learner.trust.is_disk_known())
        });
        let learners = stored.map(|(server, learner)| {
            learner.trust.record_disk();
            (*server, learner.joined().disk)
        });
        for (server, disk) in learners.chain([(core.config.server, core.stable.disk_id())]) {
            if votes(server) && disks.get(&server).is_none_or(|known| known.disk != disk) {
                disks.insert(server, DiskRecord { disk, since: epoch });
            }
        }
    }

    /// Records the disk ids of voters that first join while the epoch runs. Without a record, such a voter could be
    /// emptied, start as a new server, and help to elect a leader that lacks its acknowledged entries. A first record
    /// only excludes other data, so it needs no new epoch, and no quorum has to store it.
    pub(super) fn record_first_disks(&mut self, core: &mut Core) {
        let LeaderStage::Established { epoch } = self.stage else { return };
        let known = core.stable.membership();
        let is_first = |(server, learner): &(&ServerId, &LearnerLink)| {
            learner.counts_in(Tally::HoldsEpoch)
                && !known.disks.contains_key(server)
                && known.voters.contains(**server)
        };
        let mut first = self.learners.iter().filter(is_first).peekable();
        if known.previous.is_some() || self.voters.completion().is_some() || first.peek().is_none() {
            return;
        }
        let mut membership = known.clone();
        let record = |learner: &LearnerLink| DiskRecord { disk: learner.joined().disk, since: epoch };
        membership.disks.extend(first.map(|(server, learner)| (*server, record(learner))));
        core.set_membership(membership);
        self.send_membership(core);
    }

    /// Starts the next epoch if a synced voter has new data. A recorded disk id is replaced only when an epoch starts.
    pub(super) fn admit_disks(&mut self, core: &mut Core) {
        let waits = |learner: &LearnerLink| {
            learner.sync.is_up_to_date() && !learner.trust.is_observer() && !learner.trust.is_disk_known()
        };
        if self.is_established()
            && core.stable.membership().previous.is_none()
            && self
                .learners
                .iter()
                .any(|(server, learner)| waits(learner) && self.voters.quorum().is_voter(*server))
        {
            self.start_next_epoch(core, None);
        }
    }
}
