//! What must be on a disk before a server may act, and what must remain there.

use std::collections::BTreeMap;

use quorate::types::{Epoch, LogOp, VoterList, Zxid};
use quorate::zab::Body;

use super::history::History;
use super::{Invariant, Verdict, ensure};
use crate::disk::{Disk, Durable};
use crate::setup::server_index;

#[derive(Default)]
pub struct Durability {
    /// The newest current epoch that any disk has had.
    newest_epoch: Epoch,
    /// For each committed entry, `newest_epoch` at its first delivery. A leader of at most that epoch committed it.
    committed_by: BTreeMap<Zxid, Epoch>,
}

impl Durability {
    /// Records that `server` is the first to deliver `zxid`.
    pub fn record_commit(&mut self, server: usize, zxid: Zxid, disks: &[Disk]) -> Verdict {
        self.committed_by.insert(zxid, self.newest_epoch);
        // During a membership change, the entry may have been committed under either list.
        let membership = &disks[server].durable.membership;
        let mut lists = membership.previous.iter().chain([&membership.voters]);
        let is_safe = lists.any(|voters| is_quorum(voters, |voter| disks[voter].durable.has(zxid)));
        ensure!(is_safe, QuorumCommit, "server {server} delivers {zxid}, which no quorum has stored");
        Ok(())
    }

    /// Records an operation that is about to become durable on `disk`.
    pub fn record_write(&mut self, server: usize, disk: &Durable, op: &LogOp, history: &History) -> Verdict {
        match op {
            LogOp::CurrentEpoch(epoch) => {
                self.newest_epoch = self.newest_epoch.max(*epoch);
                let has_history = history.initial(*epoch).is_none_or(|initial| disk.log.starts_with(initial));
                ensure!(has_history, DurableFirst, "server {server} stores epoch {epoch} before its history");
            }
            LogOp::TruncateAfter(last) | LogOp::ResetTo(last) => {
                for zxid in disk.log.iter().filter(|zxid| *zxid > last) {
                    // A deposed leader may truncate an entry that a later leader has committed without this server.
                    let may_go = self.committed_by.get(zxid).is_none_or(|epoch| disk.current < *epoch);
                    ensure!(may_go, CommittedEntriesRemain, "server {server} removes {zxid}");
                }
            }
            LogOp::Conflict(conflict) => return Err(Invariant::NoFalseAlarm.violated(conflict)),
            _ => {}
        }
        Ok(())
    }
}

/// Checks a message at the moment at which it is sent.
pub fn check_message(server: usize, disk: &Durable, body: &Body) -> Verdict {
    let is_durable = match body {
        Body::LeaderInfo { epoch, .. } => disk.accepted >= *epoch,
        Body::AckEpoch(ack) => disk.accepted >= ack.epoch && disk.current >= ack.current,
        Body::AckNewLeader { epoch } => disk.current >= *epoch,
        Body::Ack { zxid } => disk.has(*zxid),
        _ => true,
    };
    ensure!(is_durable, DurableFirst, "server {server} sends {body:?}");
    Ok(())
}

/// Checks a commit point that a server passes to its storage. If its entry were in the same batch, a power cut could leave the
/// commit point beyond the end of the log, where it would cover whatever is appended next.
pub fn check_commit_point(server: usize, disk: &Durable, zxid: Zxid) -> Verdict {
    ensure!(disk.has(zxid), DurableFirst, "server {server} stores the commit point {zxid} before that entry");
    Ok(())
}

/// Checks a response that shows the state at `zxid`, from a server that promises to show only what its own disk has.
pub fn check_response(server: usize, disk: &Durable, zxid: Zxid) -> Verdict {
    ensure!(disk.has(zxid), DurableFirst, "server {server} shows {zxid} before it has stored that entry");
    Ok(())
}

/// Returns whether the servers have most of the weight in most of the groups that have any weight.
///
/// This does not use the library's `Quorum`, so that a mistake there is noticed.
fn is_quorum(voters: &VoterList, includes: impl Fn(usize) -> bool) -> bool {
    let mut margins = BTreeMap::<u32, i64>::new();
    for voter in voters.iter().filter(|voter| voter.weight > 0) {
        let sign = if includes(server_index(voter.server)) { 1 } else { -1 };
        *margins.entry(voter.group).or_default() += sign * i64::from(voter.weight);
    }
    let won = margins.values().filter(|margin| **margin > 0).count();
    2 * won > margins.len()
}
