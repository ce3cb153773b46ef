//! Answers queries.
//!
//! The recent changes do not have the data that they wrote. The log entries in memory do, so a query for changes takes the data
//! from there. That costs nothing as long as nobody asks.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::codec;
use crate::machine::name_in;
use crate::tree::Tree;
use crate::types::{
    Caller, Change, ChangeKind, ChangePage, ClientId, EntryKind, ErrorCode, NodeChange, Permissions, Query,
    Read, ReadResult, RequestPath, Transaction, Txn, WatchMode, ZnodePath, Zxid,
};
use crate::watch::Compacted;

use super::super::Answer;
use super::super::core::Core;
use super::Clients;
use super::watching::may_read;

/// How many bytes of a transaction are decoded in the time of one visit of a node.
const DECODED_PER_VISIT: usize = 32;

impl Clients {
    /// Answers a query, and adds its cost in visited nodes to `work`.
    pub(super) fn query(
        &self,
        core: &mut Core,
        id: ClientId,
        query: &Query,
        work: &mut u64,
    ) -> Result<Answer, ErrorCode> {
        let client = self.table.get(id).ok_or(ErrorCode::SessionExpired)?;
        match query {
            Query::Entries { path, after, limit } => {
                core.state.tree.entries(&client.caller, path, after, *limit, work).map(Answer::Entries)
            }
            Query::Changes { path, since } => {
                let path = path.parse().map_err(|_| ErrorCode::BadArguments)?;
                *work += (self.recent.count_after(*since) + self.access.count_after(*since)) as u64;
                let page = self.changes(core, id, &path, *since, work);
                Ok(page.map_or_else(|Compacted { through }| Answer::Compacted { through }, Answer::Changes))
            }
            Query::ChangedNodes { path, levels, since, max_len } => {
                let path = path.parse().map_err(|_| ErrorCode::BadArguments)?;
                *work += (self.recent.count_after(*since) + self.access.count_after(*since)) as u64;
                match self.changed_paths(id, &path, *levels as usize, *since) {
                    Ok(paths) => {
                        read_together(&core.state.tree, &client.caller, paths, *max_len as usize, work)
                    }
                    Err(Compacted { through }) => Ok(Answer::Compacted { through }),
                }
            }
            Query::Machine { path, query } => {
                let name = self.check_query(core, id, path, query)?;
                let state = &mut core.state;
                let before = state.machines.work_done();
                let outcome = state.machines.query(name, query, state.applied);
                *work += state.machines.work_done() - before;
                outcome
                    .map_err(|error| core.failed_query = Some(Box::new(error)))
                    .unwrap_or(Err(ErrorCode::QueryPanicked))
                    .map(Answer::Machine)
            }
        }
    }

    /// Checks that the client may send this query to a machine, and returns the machine's name.
    pub(super) fn check_query<'a>(
        &self,
        core: &Core,
        id: ClientId,
        path: &'a RequestPath,
        query: &[u8],
    ) -> Result<&'a str, ErrorCode> {
        let name = name_in(path.as_str()).ok_or(ErrorCode::NoMachine)?;
        let (_, acl) =
            core.state.tree.lookup(path.as_str()).ok_or_else(|| core.state.machines.absence(name))?;
        if !may_read(&self.table, id, &acl) {
            return Err(ErrorCode::NoAuth);
        }
        if query.len() > core.config.limits.data_len {
            return Err(ErrorCode::CommandTooLarge);
        }
        Ok(name)
    }

    /// Returns the changes of a subtree after `since`, unless the client may have missed some of them.
    fn changes_within<'a>(
        &'a self,
        id: ClientId,
        path: &'a ZnodePath,
        since: Zxid,
    ) -> Result<impl Iterator<Item = Change>, Compacted> {
        match self.last_interruption(id, path, WatchMode::PersistentRecursive, since) {
            Some(through) => Err(Compacted { through }),
            None => self.recent.within(path.as_str(), since),
        }
    }

    /// Returns the paths, up to `levels` below `root`, that a recursive watch of the client has reported after `since`.
    fn changed_paths(
        &self,
        id: ClientId,
        root: &ZnodePath,
        levels: usize,
        since: Zxid,
    ) -> Result<BTreeSet<ZnodePath>, Compacted> {
        let is_reported = |change: &Change| {
            change.path.levels_below(root) <= levels && may_read(&self.table, id, &change.acl)
        };
        Ok(self.changes_within(id, root, since)?.filter(is_reported).map(|change| change.path).collect())
    }

    fn changes(
        &self,
        core: &Core,
        id: ClientId,
        path: &ZnodePath,
        since: Zxid,
        work: &mut u64,
    ) -> Result<ChangePage, Compacted> {
        let mut rest = self.changes_within(id, path, since)?.peekable();
        let mut page = ChangePage::default();
        let mut len = 0;
        let mut count = 0;
        while let Some(zxid) = rest.peek().map(|change| change.zxid) {
            if len >= Query::PAGE_LEN || count >= Query::PAGE_ITEMS {
                return Ok(page);
            }
            let (mut operations, size) = operations(core, zxid).ok_or(Compacted { through: zxid })?;
            while let Some(Change { path, kind, acl, .. }) = rest.next_if(|change| change.zxid == zxid) {
                // Each change that writes data comes from one operation, in the same order.
                let written = |operation| match operation {
                    Txn::Create { path: at, data, .. }
                    | Txn::SetData { path: at, data, .. }
                    | Txn::SetDataAndRetain { path: at, data, .. }
                        if at == path =>
                    {
                        Some(data.unwrap_or_default())
                    }
                    _ => None,
                };
                let data = match kind {
                    ChangeKind::Deleted { .. } => None,
                    // A machine's node has no data, whatever the transaction says.
                    _ if is_machine(core, path.as_str()) => Some(Bytes::new()),
                    _ => Some(operations.find_map(written).ok_or(Compacted { through: zxid })?),
                };
                len += path.as_str().len();
                count += 1;
                if may_read(&self.table, id, &acl) {
                    page.changes.push(NodeChange { zxid, path, data, ends_transaction: false });
                }
            }
            if let Some(last) = page.changes.last_mut() {
                last.ends_transaction = true;
            }
            page.through = zxid;
            len += size;
            *work += (size / DECODED_PER_VISIT) as u64;
        }
        Ok(ChangePage { through: core.state.applied, ..page })
    }
}

/// Reads these nodes as one multi-read, if they fit into `max_len` bytes beside the data of the largest.
fn read_together(
    tree: &Tree,
    caller: &Caller,
    paths: BTreeSet<ZnodePath>,
    max_len: usize,
    work: &mut u64,
) -> Result<Answer, ErrorCode> {
    let mut len = 0;
    let mut largest = 0;
    for path in &paths {
        let readable =
            tree.lookup(path.as_str()).filter(|(_, acl)| acl.permits(Permissions::READ, &caller.identities));
        let data_len = readable.map_or_default(|(stat, _)| stat.data_length.unsigned_abs() as usize);
        *work += 1;
        len += Query::NODE_LEN + path.as_str().len() + data_len;
        largest = largest.max(data_len);
        if len - largest > max_len {
            return Err(ErrorCode::TooExpensive);
        }
    }
    let reads = Read::Multi(paths.iter().map(|path| Read::Get { path: path.into() }).collect());
    match tree.read_counting(caller, &reads, work) {
        Ok(ReadResult::Multi(results)) => Ok(Answer::ChangedNodes(paths.into_iter().zip(results).collect())),
        _ => Err(ErrorCode::TooExpensive),
    }
}

/// Returns whether the node is that of a machine, or of one that was removed.
fn is_machine(core: &Core, path: &str) -> bool {
    !core.config.machines.is_empty() && name_in(path).is_some_and(|name| !name.contains('/'))
}

/// Returns the operations of the transaction at `zxid` and its size in bytes, if it is still in memory.
fn operations(core: &Core, zxid: Zxid) -> Option<(impl Iterator<Item = Txn>, usize)> {
    let payload = core.protocol.zab().payload(zxid)?;
    let size = payload.len();
    // The values are copied: a client may keep them, and the payload may be part of a long frame.
    let (_, transaction): (EntryKind, Transaction) = codec::decode(&payload).ok()?;
    let operations = match transaction.txn {
        Txn::Multi(operations) => operations,
        operation => vec![operation],
    };
    Some((operations.into_iter(), size))
}
