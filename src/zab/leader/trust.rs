//! Who counts towards a quorum.
//!
//! In the ZAB paper every voter counts, because no disk ever forgets. Here a learner counts if three things hold:
//!
//! 1. It has a vote in the leader's [list of voters](super::voters). [`Quorum`](crate::quorum::Quorum) applies weights and
//!    groups, and demands both lists during a change.
//! 2. Its [`Standing`] is `Counts`.
//! 3. It has done what the decision at hand needs; see [`Tally`].
//!
//! The leader counts itself if it has a vote, and for a commit only with its durable entries. A server that may have lost data
//! does not bid.
//!
//! These are all changes of a standing. Each new link starts afresh.
//!
//! | from | event | to |
//! |---|---|---|
//! | | It joins as an observer, and the leader knows of no vote for it. | `Observer` |
//! | | It joins, and reports a possible loss or [an unknown disk](super::disks). | `Recovering` |
//! | | It joins with neither, or helps to bootstrap an ensemble from the leader's copy. | `Counts` |
//! | `Counts` | It lacks an entry that it has acknowledged before. | `Recovering` |
//! | `Counts`, `Recovering` | It has promised a newer epoch. | `PromisedNewer` |
//! | `Recovering` | It has acknowledged NEWLEADER, its disk is known, and the leader is established. | `Counts` |
//! | any but an observer without a new vote | It is up to date, and the leader starts its next epoch. | `Counts` if its disk is known, or else `Recovering` |
//!
//! A recovering learner may have forgotten that it promised a newer epoch, or belonged to that epoch's quorum. It must not help
//! an older leader to form a competing quorum. So its NEWLEADER is on [`Hold`] until a quorum of the others has answered a
//! later heartbeat. Their answers show that no newer epoch had a quorum: any two quorums share a server, and all servers that
//! answered still followed this leader. Viewstamped Replication requires the same for a recovering replica.
//!
//! Four checks of a quorum ignore the standing. None of them counts a promise or an entry:
//!
//! * `answer_deadline` ends a bid whose epoch does not reach a quorum.
//! * `resolve_conflicts` stops a bidder for good if a quorum has committed entries that it lacks.
//! * `complete_voter_change` asks who has stored the completion of a change, in an epoch that is already established.
//! * `is_replaceable` asks whether the other voters could ever be a quorum. If not, and the leader's history is empty, nothing was
//!   committed, and [another disk](super::disks) is harmless.

use crate::types::Zxid;

use super::super::message::{Join, Promise};
use super::sync_state::SyncState;

/// What a leader may conclude from the answers of one learner.
#[derive(Clone, Hash, Debug)]
pub(super) struct Trust {
    standing: Standing,
    is_disk_known: bool,
    hold: Hold,
    /// If the learner has promised the epoch to this bid, and counts: the last heartbeat round before its promise arrived.
    promise_round: Option<u64>,
    /// Whether the learner counted when the leader's last epoch ended on this link.
    held_last_epoch: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Standing {
    /// The learner receives only committed entries.
    Observer,
    /// Its promise and its acknowledgements count.
    Counts,
    /// It may have lost acknowledged data.
    Recovering,
    /// It receives entries, but its promise forbids it to help this epoch.
    PromisedNewer,
}

/// What a recovering learner waits for.
#[derive(Clone, Copy, Hash, Debug)]
enum Hold {
    Nothing,
    /// NEWLEADER waits until a quorum has answered a heartbeat after `round`.
    NewLeader {
        round: u64,
    },
    /// The whole synchronisation waits for that, and until a quorum has the entry `lost`; see [`super::restored_disks`].
    Synchronisation {
        round: u64,
        lost: Zxid,
    },
}

/// What a leader counts, and what a quorum of it decides.
#[derive(Clone, Copy, Debug)]
pub(super) enum Tally {
    /// The learner has joined. With a quorum, the leader chooses its epoch.
    Joined,
    /// It has answered the epoch, with or without a promise. A bid without new voters ends if a quorum has answered, but
    /// no quorum has promised.
    Answered,
    /// It has promised the epoch to this bid. With a quorum, the synchronisation starts.
    Promised,
    /// It has stored the epoch and its initial history. A quorum establishes the epoch, commits entries and confirms reads.
    HoldsEpoch,
    /// It has promised or stored the epoch. If a quorum answers a heartbeat, no newer epoch had a quorum before that.
    BoundToEpoch,
    /// It has stored the epoch, or has served in the last one on this link. Without a quorum, the leader steps down.
    Follows,
    /// It counted when the last epoch ended on this link. A quorum of that epoch [confirms](super::heartbeats) the leader until the
    /// next one is established.
    HeldLastEpoch,
}

impl Trust {
    /// `round` is the last heartbeat round before the Join.
    pub(super) const fn new(join: &Join, is_disk_known: bool, round: u64) -> Self {
        let (standing, hold) = if join.observer {
            (Standing::Observer, Hold::Nothing)
        } else if join.may_have_lost_data || !is_disk_known {
            (Standing::Recovering, Hold::NewLeader { round })
        } else {
            (Standing::Counts, Hold::Nothing)
        };
        Self { standing, is_disk_known, hold, promise_round: None, held_last_epoch: false }
    }

    /// Records that a learner that counts lacks the entry `lost`, which it has acknowledged. `round` is the last heartbeat round.
    pub(super) fn record_lost_entry(&mut self, lost: Zxid, round: u64) {
        debug_assert_eq!(self.standing, Standing::Counts);
        self.standing = Standing::Recovering;
        self.hold = Hold::Synchronisation { round, lost };
    }

    /// Records the learner's answer to the epoch. `round` is the last heartbeat round.
    pub(super) fn record_promise(&mut self, promise: Promise, round: u64) {
        match promise {
            Promise::Given if self.standing == Standing::Counts => self.promise_round = Some(round),
            Promise::Newer if self.standing != Standing::Observer => self.standing = Standing::PromisedNewer,
            Promise::Given | Promise::AlreadyGiven | Promise::Newer => {}
        }
    }

    /// Lets the synchronisation start: a quorum has confirmed the leader, and has the [lost entry](Self::lost_entry).
    pub(super) const fn allow_synchronisation(&mut self) {
        if let Hold::Synchronisation { round, .. } = self.hold {
            self.hold = Hold::NewLeader { round };
        }
    }

    /// Records that the learner has acknowledged NEWLEADER, and that the leader is established. A recovering learner has all of
    /// its data again, and has not helped to establish the leader.
    pub(super) fn record_recovery(&mut self) {
        if self.standing == Standing::Recovering && self.is_disk_known {
            self.standing = Standing::Counts;
        }
    }

    /// Records that the epoch starts with the learner's disk id in its membership.
    pub(super) const fn record_disk(&mut self) {
        self.is_disk_known = true;
    }

    /// Takes a learner that is up to date into the leader's next epoch. It must answer that epoch too, so a promise that is
    /// still newer would show again.
    pub(super) const fn start_next_epoch(&mut self, may_vote: bool) {
        self.held_last_epoch = matches!(self.standing, Standing::Counts);
        if may_vote || !self.is_observer() {
            self.standing = if self.is_disk_known { Standing::Counts } else { Standing::Recovering };
        }
        self.hold = Hold::Nothing;
        self.promise_round = None;
    }

    /// Returns whether the learner counts in `tally`, provided that it has a vote.
    #[inline]
    pub(super) fn counts_in(&self, tally: Tally, sync: &SyncState) -> bool {
        let has_promised = self.promise_round.is_some();
        let has_done_its_part = match tally {
            Tally::Joined => true,
            Tally::Answered => sync.has_reported(),
            Tally::Promised => has_promised,
            Tally::HoldsEpoch => sync.has_acked_new_leader(),
            Tally::BoundToEpoch => has_promised || sync.has_acked_new_leader(),
            Tally::Follows => sync.has_acked_new_leader() || sync.serves(),
            Tally::HeldLastEpoch => self.held_last_epoch,
        };
        self.standing == Standing::Counts && has_done_its_part
    }

    pub(super) const fn is_observer(&self) -> bool {
        matches!(self.standing, Standing::Observer)
    }

    /// Returns whether the ensemble accepts the learner's disk id.
    pub(super) const fn is_disk_known(&self) -> bool {
        self.is_disk_known
    }

    /// Returns the last heartbeat round before the learner's promise, if that promise counts.
    pub(super) const fn promise_round(&self) -> Option<u64> {
        self.promise_round
    }

    /// Returns the heartbeat round after which a quorum must answer one, before the learner gets NEWLEADER.
    pub(super) const fn quorum_needed_after(&self) -> Option<u64> {
        match self.hold {
            Hold::Nothing => None,
            Hold::NewLeader { round } | Hold::Synchronisation { round, .. } => Some(round),
        }
    }

    /// Returns the entry that a quorum must have before the learner is synchronised.
    pub(super) const fn lost_entry(&self) -> Option<Zxid> {
        match self.hold {
            Hold::Nothing | Hold::NewLeader { .. } => None,
            Hold::Synchronisation { lost, .. } => Some(lost),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Counts, Observer, PromisedNewer, Recovering};
    use super::*;

    /// Returns what `event` makes of each standing.
    fn after(is_disk_known: bool, event: impl Fn(&mut Trust)) -> [Standing; 4] {
        [Observer, Counts, Recovering, PromisedNewer].map(|standing| {
            let mut trust = Trust {
                standing,
                is_disk_known,
                hold: Hold::Nothing,
                promise_round: None,
                held_last_epoch: false,
            };
            event(&mut trust);
            assert!(trust.promise_round.is_none() || trust.standing == Counts, "{trust:?}");
            trust.standing
        })
    }

    #[test]
    fn standing_changes_only_as_the_table_lists() {
        let unchanged = [Observer, Counts, Recovering, PromisedNewer];
        assert_eq!(after(true, |it| it.record_promise(Promise::Given, 1)), unchanged);
        assert_eq!(after(true, |it| it.record_promise(Promise::AlreadyGiven, 1)), unchanged);
        assert_eq!(
            after(true, |it| it.record_promise(Promise::Newer, 1)),
            [Observer, PromisedNewer, PromisedNewer, PromisedNewer]
        );
        assert_eq!(after(false, Trust::record_disk), unchanged);
        assert_eq!(after(false, Trust::record_recovery), unchanged);
        assert_eq!(after(true, Trust::record_recovery), [Observer, Counts, Counts, PromisedNewer]);
        assert_eq!(after(true, |it| it.start_next_epoch(false)), [Observer, Counts, Counts, Counts]);
        assert_eq!(after(true, |it| it.start_next_epoch(true)), [Counts; 4]);
        assert_eq!(after(false, |it| it.start_next_epoch(true)), [Recovering; 4]);
    }
}
