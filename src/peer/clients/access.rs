//! Changes of ACLs that interrupt a persistent watch.
//!
//! A client gets no events about a node that it may not read, and a change of an ACL is no event. So a client that gains
//! or loses READ permission for a watched node no longer knows the state of that node. It has to read again.
//!
//! A watch cannot be resumed across such a change: the answer is `Compacted`. If the client is connected at the time of
//! the change, it is disconnected first, so that it has to resume. That applies only to clients which register watches with
//! `WatchRequest::Resume`. ZooKeeper's clients never do, and see what they would see with ZooKeeper.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::types::{Acl, ClientId, Permissions, Txn, WatchMode, ZnodePath, Zxid};

use super::super::CloseReason;
use super::super::core::Core;
use super::Clients;
use super::table::ClientTable;
use super::watching::may_read;

/// How many watchers are checked for one transaction. If there are more, all of them that resume watches are
/// disconnected, and the check takes place when they resume.
const MAX_CHECKS: usize = 20_000;

/// The memory for remembered changes, in bytes.
const MAX_LEN: usize = 4 << 20;

/// The memory of a change, and of an entry of an ACL, without their text. In bytes.
const FIXED_LEN: usize = 100;

/// The latest changes of ACLs that may have changed who can read a node.
#[derive(Debug, Default)]
pub(super) struct AccessChanges {
    changes: VecDeque<AccessChange>,
    len: usize,
    /// The changes up to this zxid may be forgotten.
    forgotten_through: Zxid,
    /// The clients that have sent a `WatchRequest::Resume`.
    pub(super) resuming: BTreeSet<ClientId>,
}

#[derive(Debug)]
struct AccessChange {
    zxid: Zxid,
    path: ZnodePath,
    before: Acl,
    after: Acl,
}

impl AccessChange {
    /// Returns whether the client gains or loses READ permission.
    fn concerns(&self, table: &ClientTable, client: ClientId) -> bool {
        may_read(table, client, &self.before) != may_read(table, client, &self.after)
    }

    fn len(&self) -> usize {
        let len = |acl: &Acl| acl.text_len() + acl.entries().len() * FIXED_LEN;
        FIXED_LEN + self.path.as_str().len() + len(&self.before) + len(&self.after)
    }
}

impl AccessChanges {
    /// Returns the number of changes after `since`. Resuming a watch has to check all of them.
    pub(super) fn count_after(&self, since: Zxid) -> usize {
        self.changes.len() - self.changes.partition_point(|change| change.zxid <= since)
    }

    fn push(&mut self, change: AccessChange) {
        self.len += change.len();
        self.changes.push_back(change);
        while self.len > MAX_LEN
            && let Some(oldest) = self.changes.pop_front()
        {
            self.len -= oldest.len();
            self.forgotten_through = oldest.zxid;
        }
    }
}

impl Clients {
    /// Records the changes of ACLs in a transaction that is about to be applied, and disconnects the clients whose watches
    /// they interrupt.
    pub(in crate::peer) fn handle_acl_changes(&mut self, core: &mut Core, zxid: Zxid, txn: &Txn) {
        if !sets_acl(txn) && !matches!(txn, Txn::Multi(_)) {
            return;
        }
        let mut interrupted = BTreeSet::new();
        let mut checks = 0;
        let changes = access_changes(core, zxid, txn);
        for change in &changes {
            for client in self.watches.persistent_watchers(&change.path).take(MAX_CHECKS - checks) {
                checks += 1;
                if change.concerns(&self.table, client) {
                    interrupted.insert(client);
                }
            }
        }
        if checks == MAX_CHECKS {
            let watchers = self.watches.persistent_watchers_of_any(changes.iter().map(|change| &change.path));
            interrupted.extend(watchers.inspect(|_| checks += 1));
        }
        interrupted.retain(|client| self.access.resuming.contains(client));
        for change in changes {
            self.access.push(change);
        }
        core.count_work(checks as u64);
        for client in interrupted {
            self.close(core, client, CloseReason::NotServing);
        }
    }

    /// Returns the last zxid after `since` at which a change of an ACL may have interrupted this watch of the client.
    pub(super) fn last_interruption(
        &self,
        client: ClientId,
        path: &ZnodePath,
        mode: WatchMode,
        since: Zxid,
    ) -> Option<Zxid> {
        let is_watched = |changed: &ZnodePath| match mode {
            WatchMode::Persistent => changed == path,
            WatchMode::PersistentRecursive => changed.is_within(path.as_str()),
        };
        let mut missed = self.access.changes.iter().rev().take_while(|change| change.zxid > since);
        let last = missed.find(|change| is_watched(&change.path) && change.concerns(&self.table, client));
        last.map(|change| change.zxid).or(Some(self.access.forgotten_through).filter(|zxid| *zxid > since))
    }
}

const fn sets_acl(txn: &Txn) -> bool {
    matches!(txn, Txn::SetAcl { .. } | Txn::SetAclAndRetain { .. })
}

/// Returns the changes of ACLs in a transaction that is not applied yet. Leaves out those that cannot concern any client.
fn access_changes(core: &Core, zxid: Zxid, txn: &Txn) -> Vec<AccessChange> {
    let txns = if let Txn::Multi(txns) = txn { txns } else { std::slice::from_ref(txn) };
    let mut changes = Vec::new();
    if !txns.iter().any(sets_acl) {
        return changes;
    }
    // The ACLs that earlier operations of the multi have set.
    let mut acls = BTreeMap::new();
    let is_public = |acl: &Acl| acl.permits(Permissions::READ, &[]);
    for txn in txns {
        let (Txn::Create { path, acl, .. }
        | Txn::SetAcl { path, acl, .. }
        | Txn::SetAclAndRetain { path, acl, .. }) = txn
        else {
            continue;
        };
        let earlier = acls.insert(path, acl).cloned();
        if sets_acl(txn)
            && let Some(before) = earlier.or_else(|| Some(core.state.tree.lookup(path.as_str())?.1))
            && before != *acl
            && !(is_public(&before) && is_public(acl))
        {
            changes.push(AccessChange { zxid, path: path.clone(), before, after: acl.clone() });
        }
    }
    changes
}
