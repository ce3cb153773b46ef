//! The safety properties of ZAB's paper: all servers deliver one history, which each new leader continues.

use std::collections::BTreeMap;

use quorate::types::{Epoch, LogEntry, Zxid};

use super::{Verdict, ensure};

/// What all servers together have proposed and committed.
#[derive(Default)]
pub struct History {
    entries: BTreeMap<Zxid, LogEntry>,
    /// The entries that any server has delivered, in order.
    committed: Vec<Zxid>,
    /// The digest of a `Peer`'s state after an entry.
    digests: BTreeMap<Zxid, u64>,
    leaderships: BTreeMap<Epoch, Leadership>,
}

struct Leadership {
    leader: usize,
    /// The leader's entries of earlier epochs.
    initial: Vec<Zxid>,
    is_established: bool,
}

impl History {
    pub fn committed(&self) -> &[Zxid] {
        &self.committed
    }

    /// Returns the last of the first `count` committed entries.
    pub fn last_of(&self, count: usize) -> Zxid {
        self.committed[..count].last().copied().unwrap_or_default()
    }

    pub fn payload(&self, zxid: Zxid) -> &[u8] {
        &self.entries[&zxid].payload
    }

    /// Returns the history that the epoch's leader began with, if that leader is known yet.
    pub fn initial(&self, epoch: Epoch) -> Option<&[Zxid]> {
        self.leaderships.get(&epoch).map(|leadership| &leadership.initial[..])
    }

    /// Records entries that a server appends to its log.
    pub fn record_entries(&mut self, entries: &[LogEntry]) -> Verdict {
        for entry in entries {
            let known = self.entries.entry(entry.zxid).or_insert_with(|| entry.clone());
            ensure!(known == entry, OneLeader, "two entries have the zxid {}", entry.zxid);
        }
        Ok(())
    }

    /// Records that `leader`, whose disk has `log`, acts as the leader of `epoch`.
    pub fn record_leader(&mut self, leader: usize, epoch: Epoch, log: &[Zxid]) -> Verdict {
        let leadership = self.leaderships.entry(epoch).or_insert_with(|| Leadership {
            leader,
            initial: before_epoch(log, epoch).to_vec(),
            is_established: false,
        });
        let first = leadership.leader;
        ensure!(first == leader, OneLeader, "servers {first} and {leader} both lead epoch {epoch}");
        Ok(())
    }

    /// Records that the leader of `epoch` serves.
    pub fn record_established(&mut self, epoch: Epoch) -> Verdict {
        let leadership = self.leaderships.get_mut(&epoch).expect("the leader was recorded");
        leadership.is_established = true;
        let Leadership { leader, initial, .. } = leadership;
        let is_complete = initial.starts_with(before_epoch(&self.committed, epoch));
        ensure!(is_complete, LeaderCompleteness, "server {leader} begins epoch {epoch} with {initial:?}");
        Ok(())
    }

    /// Checks a server that begins to serve, and has delivered the first `delivered` entries.
    pub fn check_serving(&self, server: usize, epoch: Epoch, delivered: usize) -> Verdict {
        let leadership = self.leaderships.get(&epoch).filter(|leadership| leadership.is_established);
        let is_synced = leadership.is_some_and(|leadership| delivered >= leadership.initial.len());
        ensure!(is_synced, ServesWhenSynced, "server {server} serves too early in epoch {epoch}");
        Ok(())
    }

    /// Records that the first server delivers `zxid`.
    pub fn record_commit(&mut self, zxid: Zxid) -> Verdict {
        let position = self.committed.len();
        let previous = self.last_of(position);
        let is_next = if zxid.epoch() == previous.epoch() {
            zxid.counter() == previous.counter() + 1
        } else {
            zxid.counter() == 1 && self.initial(zxid.epoch()) == Some(&self.committed)
        };
        ensure!(is_next, PrimaryOrder, "{zxid} is committed after {previous}");
        for (epoch, leadership) in self.leaderships.range(zxid.epoch()..) {
            let is_later = leadership.is_established && *epoch > zxid.epoch();
            let has_it = leadership.initial.get(position) == Some(&zxid);
            ensure!(!is_later || has_it, LeaderCompleteness, "epoch {epoch} began without {zxid}");
        }
        self.committed.push(zxid);
        Ok(())
    }

    pub fn record_digest(&mut self, server: usize, zxid: Zxid, digest: u64) -> Verdict {
        let agreed = *self.digests.entry(zxid).or_insert(digest);
        ensure!(digest == agreed, Agreement, "the state of server {server} differs at {zxid}");
        Ok(())
    }
}

fn before_epoch(log: &[Zxid], epoch: Epoch) -> &[Zxid] {
    &log[..log.partition_point(|zxid| zxid.epoch() < epoch)]
}
