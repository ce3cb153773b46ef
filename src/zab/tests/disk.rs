//! The disk of a simulated server. It survives a crash, and validates each write.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec;
use crate::types::{DiskState, Epoch, Lineage, LogEntry, LogOp, Membership, Recovered, Zxid};

use super::net::Applied;

#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    pub(super) membership: Membership,
    pub(super) committed: Zxid,
    pub(super) log_start: Zxid,
    pub(super) log: Vec<LogEntry>,
    pub(super) snapshots: BTreeMap<Zxid, Bytes>,
    pub(super) may_have_lost_data: bool,
    pub(super) conflict: bool,
}

impl Disk {
    pub(super) fn apply(&mut self, op: LogOp) {
        match op {
            LogOp::AcceptedEpoch(epoch) => {
                assert!(epoch > self.accepted, "the accepted epoch must increase");
                self.accepted = epoch;
            }
            LogOp::CurrentEpoch(epoch) => {
                assert!(epoch > self.current && epoch <= self.accepted);
                self.current = epoch;
            }
            LogOp::Membership(membership) => self.membership = membership,
            LogOp::Append(entries) => {
                for entry in entries {
                    assert!(entry.zxid.follows(self.tip()), "{} does not follow {}", entry.zxid, self.tip());
                    self.log.push(entry);
                }
            }
            LogOp::BackUpAfter(_) => {}
            LogOp::Conflict(_) => self.conflict = true,
            LogOp::Committed(zxid) => self.committed = self.committed.max(zxid),
            LogOp::TruncateAfter(to) => {
                assert!(to >= self.committed.min(self.tip()), "committed entries are never removed");
                let is_there = self.log.iter().any(|entry| entry.zxid == to) || to == self.newest().0;
                assert!(is_there, "the truncation point must be a log entry or the newest snapshot");
                self.log.retain(|entry| entry.zxid <= to);
                self.snapshots.retain(|zxid, _| *zxid <= to);
            }
            LogOp::ResetTo(zxid) => {
                self.log.clear();
                self.log_start = zxid;
                self.committed = zxid;
                self.snapshots.retain(|at, _| *at == zxid);
                assert_eq!(self.snapshots.len(), 1, "`ResetTo` needs a saved snapshot at its zxid");
            }
            LogOp::PurgeUpTo(to) => {
                self.log_start = self.log_start.max(to);
                self.log.retain(|entry| entry.zxid > to);
                let keep = self.snapshots.range(..=to).next_back().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
                self.snapshots.retain(|zxid, _| *zxid >= keep);
            }
        }
    }

    pub(super) fn newest(&self) -> (Zxid, Applied) {
        let (zxid, (applied, _)) = self.newest_snapshot();
        (zxid, applied)
    }

    /// Returns the newest snapshot, and the lineage that was stored with it.
    pub(super) fn newest_snapshot(&self) -> (Zxid, (Applied, Lineage)) {
        match self.snapshots.last_key_value() {
            Some((zxid, bytes)) => (*zxid, codec::decode(bytes).unwrap()),
            None => Default::default(),
        }
    }

    pub(super) fn tip(&self) -> Zxid {
        let snapshot = self.snapshots.last_key_value().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        self.log.last().map_or(snapshot, |entry| entry.zxid.max(snapshot))
    }

    /// Returns the whole history, from the snapshot and the log.
    pub(super) fn history(&self) -> Applied {
        let (snapshot, mut history) = self.newest();
        let newer = self.log.iter().filter(|entry| entry.zxid > snapshot);
        history.extend(newer.map(|entry| (entry.zxid, entry.payload.clone())));
        history
    }

    pub(super) fn recover(&self) -> Recovered {
        let snapshot = self.snapshots.last_key_value().map(|(zxid, _)| *zxid);
        let from = snapshot.unwrap_or(Zxid::ZERO);
        Recovered {
            accepted_epoch: self.accepted,
            current_epoch: self.current,
            membership: self.membership.clone(),
            committed: self.committed,
            epoch_ends: Vec::new(),
            snapshot,
            log_start: self.log_start,
            log: self.log.iter().filter(|entry| entry.zxid > from).cloned().collect(),
            disk_state: if self.may_have_lost_data {
                DiskState::MaybeLost("test".into())
            } else {
                DiskState::Intact
            },
        }
    }
}
