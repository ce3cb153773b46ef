//! Registers watches, notifies their clients of changes, and returns missed events.

use crate::load::limits::{RESTORE_BATCH, RESTORE_COST};
use crate::peer::DeliveryBatch;
use crate::types::{Acl, Change, ClientId, ErrorCode, Permissions, RequestPath, WatchMode, ZnodePath, Zxid};
use crate::watch::{Compacted, WatchesToRestore};

use super::super::core::Core;
use super::super::{Answer, Limits, Output, WatchRequest};
use super::Clients;
use super::event_lists::EventLists;
use super::table::ClientTable;

/// The capacity to which the reused buffer of changes shrinks after a transaction.
const KEPT_CAPACITY: usize = 1_000;

/// Each client may always watch paths totalling this many bytes, even if the server-wide limit is reached.
const MIN_WATCHED_LEN: usize = 64 << 10;

impl Clients {
    /// Notifies the clients that watch these changes. Then moves the changes into `recent`, so that they can be
    /// replayed for clients that missed them.
    pub(super) fn handle_changes(&mut self, core: &mut Core, changes: &mut Vec<Change>) {
        if self.watches.count() > 0 {
            self.notify_watchers(core, changes);
        }
        self.recent.record(changes);
        changes.shrink_to(KEPT_CAPACITY);
    }

    fn notify_watchers(&mut self, core: &mut Core, changes: &[Change]) {
        let mut lists = EventLists::default();
        let applied = core.state.applied;
        let mut permits = |client, acl: &Acl| {
            let is_permitted = may_read(&self.table, client, acl);
            if !is_permitted {
                // No event is sent, but the permission check costs as much as an event, so count it as one.
                self.watch_load.count(applied, client, 1);
            }
            is_permitted
        };
        let watchers =
            self.watches.fire(changes, &mut permits, &mut |clients, event| lists.push(clients, event));
        core.count_work(watchers as u64);
        lists.finish(|client, events| {
            self.watch_load.count(applied, client, events.len());
            core.outputs.push_back(Output::Deliver(client, DeliveryBatch::Events(events)));
        });
    }

    /// Forgets the recent changes, because the state now comes from a snapshot.
    pub(in crate::peer) fn forget_changes(&mut self, core: &Core) {
        self.recent.reset(core.state.applied);
    }

    pub(super) fn change_watches(
        &mut self,
        core: &mut Core,
        client: ClientId,
        request: WatchRequest,
    ) -> Result<Answer, ErrorCode> {
        match request {
            WatchRequest::Add { path, mode } => {
                self.check_watch_limits(&core.config.limits, client, 1, path.as_str().len())?;
                self.watches.watch_persistently(client, &parse(&path)?, mode);
                Ok(Answer::Done)
            }
            WatchRequest::Remove { path, target } => {
                let found = self.watches.remove(client, path.as_str(), target);
                self.watcher_found(core, client, &path, found)
            }
            WatchRequest::Check { path, target } => {
                let found = self.watches.has(client, path.as_str(), target);
                self.watcher_found(core, client, &path, found)
            }
            WatchRequest::Resume { path, mode, since } => self.resume_watch(core, client, &path, mode, since),
            WatchRequest::Restore { since, data, exist, child, persistent, recursive } => {
                let watches = WatchesToRestore {
                    since,
                    data: parse_all(&data)?,
                    exist: parse_all(&exist)?,
                    child: parse_all(&child)?,
                    persistent: parse_all(&persistent)?,
                    recursive: parse_all(&recursive)?,
                };
                self.restore_watches(core, client, &watches)
            }
        }
    }

    /// Answers whether the client had a watch. For a node that it may not read, the answer is always yes, because a watch that has
    /// gone would reveal a change.
    fn watcher_found(
        &self,
        core: &Core,
        client: ClientId,
        path: &RequestPath,
        found: bool,
    ) -> Result<Answer, ErrorCode> {
        let is_hidden = || {
            core.state.tree.lookup(path.as_str()).is_some_and(|(_, acl)| !may_read(&self.table, client, &acl))
        };
        if found || is_hidden() { Ok(Answer::Done) } else { Err(ErrorCode::NoWatcher) }
    }

    /// Returns the cost of a request in visited nodes.
    pub(super) fn watch_cost(&self, request: &WatchRequest) -> u64 {
        match request {
            WatchRequest::Add { .. } | WatchRequest::Remove { .. } | WatchRequest::Check { .. } => 0,
            WatchRequest::Resume { since, .. } => {
                (self.recent.count_after(*since) + self.access.count_after(*since)) as u64
            }
            WatchRequest::Restore { data, exist, child, persistent, recursive, .. } => {
                let paths: usize =
                    [data, exist, child, persistent, recursive].into_iter().map(Vec::len).sum();
                (paths as u64).saturating_mul(RESTORE_COST)
            }
        }
    }

    /// Fails if adding `more` watches, whose paths total `len` bytes, would exceed the per-client or the server-wide
    /// limit.
    pub(super) fn check_watch_limits(
        &self,
        limits: &Limits,
        client: ClientId,
        more: usize,
        len: usize,
    ) -> Result<(), ErrorCode> {
        let watches = &self.watches;
        let is_few = watches.count_of(client).saturating_add(more) <= limits.watches_per_client;
        let fits = watches.path_len().saturating_add(len) <= limits.watched_len
            || watches.path_len_of(client).saturating_add(len) <= MIN_WATCHED_LEN;
        if is_few && fits { Ok(()) } else { Err(ErrorCode::TooManyWatches) }
    }

    fn resume_watch(
        &mut self,
        core: &Core,
        client: ClientId,
        path: &RequestPath,
        mode: WatchMode,
        since: Zxid,
    ) -> Result<Answer, ErrorCode> {
        self.check_watch_limits(&core.config.limits, client, 1, path.as_str().len())?;
        let path = parse(path)?;
        self.access.resuming.insert(client);
        if let Some(zxid) = self.last_interruption(client, &path, mode, since) {
            return Ok(Answer::Compacted { through: zxid.max(self.recent.compacted_through()) });
        }
        let table = &self.table;
        let mut permits = |acl: &Acl| may_read(table, client, acl);
        match self.recent.replay(path.as_str(), mode, since, &mut permits) {
            Ok(missed) => {
                self.watches.watch_persistently(client, &path, mode);
                Ok(Answer::Resumed { missed })
            }
            Err(Compacted { through }) => Ok(Answer::Compacted { through }),
        }
    }

    fn restore_watches(
        &mut self,
        core: &mut Core,
        client: ClientId,
        watches: &WatchesToRestore,
    ) -> Result<Answer, ErrorCode> {
        let WatchesToRestore { data, exist, child, persistent, recursive, .. } = watches;
        let paths = || [data, exist, child, persistent, recursive].into_iter().flatten();
        let len = paths().map(|path| path.as_str().len()).sum();
        self.check_watch_limits(&core.config.limits, client, paths().count(), len)?;
        let mut events = Vec::new();
        let table = &self.table;
        let tree = &core.state.tree;
        self.watches.restore(
            client,
            watches,
            &|path| tree.lookup(path),
            &mut |client, acl| may_read(table, client, acl),
            &mut events,
        );
        if !events.is_empty() {
            core.count_work(events.len() as u64);
            let events = events.into_iter().map(|(_, event)| event).collect();
            core.outputs.push_back(Output::Deliver(client, DeliveryBatch::Events(events)));
        }
        Ok(Answer::Done)
    }
}

/// Returns whether the client may be notified of changes to a node with this ACL.
pub(super) fn may_read(table: &ClientTable, client: ClientId, acl: &Acl) -> bool {
    table.get(client).is_some_and(|client| {
        let keys = client.identity_keys.iter().copied();
        acl.permits_with_keys(Permissions::READ, &client.caller.identities, keys)
    })
}

/// Splits a batch of watches off a `Restore` request, and returns the batch as a separate request. Returns `None` if
/// the rest fits into one batch.
pub(super) fn take_restore_batch(request: &mut WatchRequest) -> Option<WatchRequest> {
    let WatchRequest::Restore { since, data, exist, child, persistent, recursive } = request else {
        return None;
    };
    if data.len() + exist.len() + child.len() + persistent.len() + recursive.len() <= RESTORE_BATCH {
        return None;
    }
    let mut left = RESTORE_BATCH;
    let mut take = |paths: &mut Vec<RequestPath>| {
        // Take paths from the end, because removing them from the front would shift the remaining paths.
        let taken =
            if paths.len() <= left { std::mem::take(paths) } else { paths.split_off(paths.len() - left) };
        left -= taken.len();
        taken
    };
    Some(WatchRequest::Restore {
        since: *since,
        data: take(data),
        exist: take(exist),
        child: take(child),
        persistent: take(persistent),
        recursive: take(recursive),
    })
}

fn parse(path: &RequestPath) -> Result<ZnodePath, ErrorCode> {
    path.parse().map_err(|_| ErrorCode::BadArguments)
}

fn parse_all(paths: &[RequestPath]) -> Result<Vec<ZnodePath>, ErrorCode> {
    paths.iter().map(parse).collect()
}
