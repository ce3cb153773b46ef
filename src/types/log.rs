//! The parts of the durable state. ZAB asks for them to be written, and a storage writes them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{EntryId, Epoch, LeadershipId, Membership, Zxid};

/// An entry of the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct LogEntry {
    /// The zxid of the transaction.
    pub zxid: Zxid,
    /// The leadership that proposed the entry.
    pub leadership: LeadershipId,
    /// The encoded transaction. ZAB and the storage do not decode it.
    #[serde(deserialize_with = "super::shared::bytes")]
    pub payload: Bytes,
}

impl LogEntry {
    /// Returns the id of the entry.
    #[must_use]
    pub const fn id(&self) -> EntryId {
        EntryId { zxid: self.zxid, leadership: self.leadership }
    }
}

/// A step of a [`WriteBatch`]: a change of the durable state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum LogOp {
    /// Promise to follow no leader of an older epoch.
    AcceptedEpoch(Epoch),
    /// Record that the log contains the whole initial history of this epoch's leader. This step is written after the
    /// entries of that history.
    CurrentEpoch(Epoch),
    /// Record that the server belongs to this ensemble and has these voters. This step is written before the first epoch
    /// that uses these voters for its quorums.
    Membership(Membership),
    /// Append entries. The first one [`follows`](Zxid::follows) the last entry of the log, and each further entry
    /// follows its predecessor.
    Append(Vec<LogEntry>),
    /// Record that all entries up to this one are committed and must never be removed. A server names only an entry
    /// that an earlier batch has made durable. If the same batch appends entries, the storage can save this zxid with them, and
    /// needs no separate disk write.
    Committed(Zxid),
    /// Remove every entry after this zxid. The zxid must belong to a log entry or to the newest snapshot.
    TruncateAfter(Zxid),
    /// Copy all entries after this zxid to a place where an operator can find them. A later `ResetTo` removes these
    /// entries. The copy is optional: a storage that keeps none ignores this step.
    BackUpAfter(Zxid),
    /// Make the saved snapshot with this zxid the start of the history. Removes all entries and all other snapshots.
    ResetTo(Zxid),
    /// The quorum has a history that contradicts this server's. Store this description of the conflict, and refuse to
    /// [recover](crate::storage::Storage::recover) until an operator has decided which history to keep.
    Conflict(String),
    /// Allow the storage to remove the entries up to this zxid. It must keep the newest snapshot at or before this
    /// zxid, but may remove older snapshots.
    PurgeUpTo(Zxid),
}

/// Steps that change the durable state, in order.
///
/// The storage applies all of them. If it fails or the power is cut, it may have applied only the first few.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WriteBatch {
    /// The steps.
    pub ops: Vec<LogOp>,
}

/// The id of a write to the storage, by which a state machine and its host refer to it. Later writes have larger ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct PersistId(u64);

impl PersistId {
    /// The id of the first write of a [`Zab`](crate::zab::Zab). A `Peer` or a `Consensus` begins with a different one at each start.
    pub const FIRST: Self = Self(1);

    /// Returns a first id that a different start is unlikely to use. It leaves room for 2⁶³ writes.
    pub(crate) const fn from_random(number: u64) -> Self {
        Self(number >> 1)
    }

    /// Returns the id of the next write.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the number.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0
    }
}

/// A chunk of a snapshot.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct SnapshotChunk {
    /// The last transaction that the snapshot includes.
    pub zxid: Zxid,
    /// The offset of the chunk in the snapshot, in bytes.
    pub offset: u64,
    /// The content of the chunk.
    #[serde(deserialize_with = "super::shared::bytes")]
    pub bytes: Bytes,
    /// Whether this is the last chunk.
    pub last: bool,
}

/// The state that a storage found when it was opened.
///
/// In an empty storage, each field is zero, empty or its default, apart from `disk_state`. That is [`DiskState::Intact`] for a server
/// of a new ensemble, and [`DiskState::MaybeLost`] for one that may have lost its disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// The newest epoch that the server has accepted: it follows no leader of an older one.
    pub accepted_epoch: Epoch,
    /// The newest epoch whose initial history is completely in the log.
    pub current_epoch: Epoch,
    /// The ensemble and its voters.
    pub membership: Membership,
    /// All entries up to this zxid are committed. Later entries may be committed too.
    pub committed: Zxid,
    /// The zxid of the newest snapshot that was verified, or `None` if the history starts at the beginning.
    pub snapshot: Option<Zxid>,
    /// The start of the readable log: [`read_log`](crate::storage::Storage::read_log) can return the entries after this
    /// zxid. It is never later than `snapshot`.
    pub log_start: Zxid,
    /// A summary of the entries that are omitted from `log`.
    ///
    /// A storage may omit older, committed entries, so that a server never needs its whole log in memory. For each
    /// epoch with omitted entries, this list has the id of the last one. `log` begins right after the last id in the
    /// list, or right after the snapshot if the list is empty.
    pub epoch_ends: Vec<EntryId>,
    /// The newest entries, up to the end of the log and without a gap.
    pub log: Vec<LogEntry>,
    /// Whether the server may have lost data, and so must not vote.
    pub disk_state: DiskState,
}

impl Recovered {
    /// Returns the zxid of the last entry of the history.
    #[must_use]
    pub fn tip(&self) -> Zxid {
        self.log.last().map_or(self.prev_log_zxid(), |entry| entry.zxid)
    }

    /// Returns the zxid before the first entry of `log`.
    ///
    /// Entries between the snapshot and this zxid are committed. The server [reads](crate::storage::Storage::read_log)
    /// and applies them before it does anything else.
    #[must_use]
    pub fn prev_log_zxid(&self) -> Zxid {
        self.epoch_ends.last().map(|end| end.zxid).or(self.snapshot).unwrap_or_default()
    }

    /// Returns why the server may have lost data, if it may: the storage reports that, or contradicts itself.
    pub(crate) fn possible_loss(&self) -> Option<String> {
        if let DiskState::MaybeLost(cause) = &self.disk_state {
            return Some(cause.clone());
        }
        let what = self.contradiction()?;
        Some(format!(
            "the storage is at fault, because {what}; if it is a custom storage, test it with the conformance suite"
        ))
    }

    fn contradiction(&self) -> Option<String> {
        let mut tip = self.prev_log_zxid();
        for entry in &self.log {
            if !entry.zxid.follows(tip) {
                return Some(format!("its log continues with {} after {tip}", entry.zxid));
            }
            tip = entry.zxid;
        }
        let Self { committed, current_epoch, accepted_epoch, .. } = self;
        if *committed > tip {
            return Some(format!("its log ends at {tip}, although {committed} is committed"));
        }
        // The forgotten promise matters only to other voters.
        if tip.epoch() > *accepted_epoch && self.membership.voters.len() > 1 {
            return Some(format!(
                "its log reaches {tip}, although its accepted epoch is only {accepted_epoch}"
            ));
        }
        (current_epoch > accepted_epoch).then(|| {
            format!("its current epoch {current_epoch} is later than the accepted one, {accepted_epoch}")
        })
    }
}

/// Whether a storage still has everything that its server ever acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskState {
    /// The storage has everything. The server votes.
    Intact,
    /// The storage may have lost data, for this reason. The server neither votes nor leads until a leader has
    /// synchronised it.
    MaybeLost(String),
}

/// The priority of a message.
///
/// A transport keeps the order within a lane on a best-effort basis, and never lets an urgent message wait for a bulk one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Lane {
    /// Votes, heartbeats and other messages that must not wait behind entries.
    Urgent,
    /// Proposals, snapshots and everything else.
    Bulk,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ServerId, VoterList};

    #[test]
    fn voter_whose_log_or_current_epoch_is_beyond_its_accepted_epoch_may_have_lost_data() {
        let earlier = Epoch::new(1);
        let epoch = Epoch::new(2);
        let voters = VoterList::equal([1, 2, 3].map(ServerId::new));
        let entry =
            LogEntry { zxid: Zxid::new(epoch, 1), leadership: LeadershipId::new(1), payload: Bytes::new() };
        let intact = Recovered {
            accepted_epoch: epoch,
            current_epoch: epoch,
            membership: Membership { voters, ..Membership::default() },
            committed: Zxid::ZERO,
            snapshot: None,
            log_start: Zxid::ZERO,
            epoch_ends: Vec::new(),
            log: vec![entry],
            disk_state: DiskState::Intact,
        };
        assert_eq!(intact.possible_loss(), None);

        let later_log = Recovered { accepted_epoch: earlier, current_epoch: earlier, ..intact.clone() };
        assert!(later_log.possible_loss().is_some());
        let later_current_epoch = Recovered { accepted_epoch: earlier, log: Vec::new(), ..intact };
        assert!(later_current_epoch.possible_loss().is_some());
    }
}
