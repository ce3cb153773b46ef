use std::collections::btree_map::IntoIter;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use crate::types::{
    Acl, Change, ChangeKind, ClientId, WatchEvent, WatchEventKind, WatchMode, WatchTarget, ZnodePath,
};

use super::tables::{WatchKind, WatchKinds, WatchTable};

/// How many paths of a disconnected client are cleaned up at once.
const CLEAN_UP_BATCH: usize = 1_000;

/// The clean-up cost of long paths: looking up this many bytes of a path takes about as long as looking up one short path.
const BYTES_PER_SHORT_PATH: usize = 4 << 10;

/// The watches of the clients that are connected to this server.
///
/// A client has each kind of watch at most once at a path: registering it again changes nothing. The cost of a change
/// depends on its path and on the number of watches that it matches, not on the number of other watches.
#[derive(Debug)]
pub struct Watches {
    data: WatchTable,
    child: WatchTable,
    persistent: WatchTable,
    recursive: WatchTable,
    clients: BTreeMap<ClientId, ClientWatches>,
    size: WatchSize,
    /// Clients that have disconnected, with their watches that still have to be removed from the tables.
    gone: VecDeque<(ClientId, IntoIter<ZnodePath, WatchKinds>)>,
    /// Scratch space for `fire`, empty between calls: the clients found by the current pass and by the previous pass. A
    /// pass is one search for the watches at a path.
    recipients: Vec<ClientId>,
    previous_recipients: Vec<ClientId>,
}

#[derive(Debug, Default)]
struct ClientWatches {
    paths: BTreeMap<ZnodePath, WatchKinds>,
    size: WatchSize,
}

#[derive(Clone, Copy, Debug, Default)]
struct WatchSize {
    /// The number of watches: one for each client, path and kind.
    count: usize,
    /// The length of the paths in bytes. A path counts once for each client.
    len: usize,
}

/// A cache of the last ACL check. The changes of a multi often have the same ACL and the same watchers.
#[derive(Default)]
struct Readers {
    acl: Option<Acl>,
    checked: Vec<ClientId>,
    permitted: Vec<ClientId>,
}

impl Readers {
    /// Returns those of `clients` that may read a node with this ACL.
    fn filter_permitted(
        &mut self,
        clients: &[ClientId],
        acl: &Acl,
        permits: &mut dyn FnMut(ClientId, &Acl) -> bool,
    ) -> &[ClientId] {
        if clients.is_empty() {
            return &[];
        }
        if self.checked != clients || !self.acl.as_ref().is_some_and(|last| last.is_clone_of(acl)) {
            self.acl = Some(acl.clone());
            clients.clone_into(&mut self.checked);
            self.permitted.clear();
            self.permitted.extend(clients.iter().filter(|client| permits(**client, acl)));
        }
        &self.permitted
    }
}

/// # Registering and removing
impl Watches {
    /// Creates a registry without watches.
    #[must_use]
    pub fn new() -> Self {
        Self {
            data: WatchTable::default(),
            child: WatchTable::default(),
            persistent: WatchTable::default(),
            recursive: WatchTable::of_subtrees(),
            clients: BTreeMap::new(),
            size: WatchSize::default(),
            gone: VecDeque::new(),
            recipients: Vec::new(),
            previous_recipients: Vec::new(),
        }
    }

    /// Registers a one-shot watch on the data and the existence of a node, which does not have to exist. An `exists`
    /// request registers this kind of watch, and so does a `get` of an existing node.
    pub fn watch_data(&mut self, client: ClientId, path: &ZnodePath) {
        self.add(client, path, WatchKind::Data);
    }

    /// Registers a one-shot watch on the list of a node's children. A `get_children` request registers this kind of watch
    /// if the node exists.
    pub fn watch_children(&mut self, client: ClientId, path: &ZnodePath) {
        self.add(client, path, WatchKind::Child);
    }

    /// Registers a persistent watch. The node does not have to exist. ACLs are checked for each event, not here.
    pub fn watch_persistently(&mut self, client: ClientId, path: &ZnodePath, mode: WatchMode) {
        let kind = match mode {
            WatchMode::Persistent => WatchKind::Persistent,
            WatchMode::PersistentRecursive => WatchKind::Recursive,
        };
        self.add(client, path, kind);
    }

    /// Removes the client's watches at `path` whose kind matches `target`. Returns whether there were any.
    pub fn remove(&mut self, client: ClientId, path: &str, target: WatchTarget) -> bool {
        let removed = self.kinds(client, path).intersection(selected_by(target));
        for kind in removed.iter() {
            self.table_mut(kind).remove(path, client);
        }
        self.forget(client, path, removed);
        !removed.is_empty()
    }

    /// Removes all watches of a client that has disconnected permanently.
    ///
    /// If the client has many watches, some stay in the tables until [`clean_up`](Self::clean_up) removes them. Until
    /// then `fire` may call `permits` for this client, and `permits` must return `false`.
    pub fn forget_client(&mut self, client: ClientId) {
        self.forget_client_lazily(client);
        self.clean_up(CLEAN_UP_BATCH);
    }

    /// Like [`forget_client`](Self::forget_client), but leaves all watches in the tables for `clean_up`.
    pub(crate) fn forget_client_lazily(&mut self, client: ClientId) {
        let Some(ClientWatches { paths, size }) = self.clients.remove(&client) else { return };
        self.size.count -= size.count;
        self.size.len -= size.len;
        self.gone.push_back((client, paths.into_iter()));
    }

    /// Removes the remaining watches of disconnected clients. Visits at most `paths` paths, or fewer if the paths are
    /// long. Returns the unused part of the `paths` budget.
    pub fn clean_up(&mut self, paths: usize) -> usize {
        let mut budget = paths;
        while budget > 0 {
            let Some((client, remaining)) = self.gone.front_mut() else { break };
            let client = *client;
            match remaining.next() {
                Some((path, kinds)) => {
                    budget =
                        budget.saturating_sub(1 + kinds.count() * path.as_str().len() / BYTES_PER_SHORT_PATH);
                    for kind in kinds.iter() {
                        self.table_mut(kind).remove(path.as_str(), client);
                    }
                }
                None => drop(self.gone.pop_front()),
            }
        }
        budget
    }

    /// Returns whether there are watches to [clean up](Self::clean_up).
    #[must_use]
    pub fn needs_clean_up(&self) -> bool {
        !self.gone.is_empty()
    }
}

/// # Firing
impl Watches {
    /// Calls `notify` for each event that `changes` trigger, in order. `notify` gets the event's recipients, sorted.
    /// One-shot watches that match are removed. Returns the number of watchers, summed over all events, including those
    /// without permission.
    ///
    /// `permits` returns whether a client may READ a node with this ACL. Without that permission, a client receives no
    /// event, but its one-shot watch is removed all the same, as in ZooKeeper.
    pub fn fire(
        &mut self,
        changes: &[Change],
        permits: &mut dyn FnMut(ClientId, &Acl) -> bool,
        notify: &mut dyn FnMut(&[ClientId], WatchEvent),
    ) -> usize {
        if self.size.count == 0 {
            return 0;
        }
        let mut readers = Readers::default();
        let mut watchers = 0;
        for change in changes {
            let mut notify = |recipients: &[ClientId], kind, path: &ZnodePath, acl: &Acl| {
                watchers += recipients.len();
                let readers = readers.filter_permitted(recipients, acl, permits);
                if !readers.is_empty() {
                    notify(readers, WatchEvent { zxid: change.zxid, kind, path: path.clone() });
                }
            };
            let path = &change.path;
            self.data_pass(path);
            let (kind, parent_acl) = match &change.kind {
                ChangeKind::DataChanged => (WatchEventKind::DataChanged, None),
                ChangeKind::Created { parent_acl } => (WatchEventKind::Created, Some(parent_acl)),
                ChangeKind::Deleted { parent_acl } => (WatchEventKind::Deleted, Some(parent_acl)),
            };
            notify(&self.recipients, kind, path, &change.acl);
            if kind == WatchEventKind::Deleted {
                // A client that receives the deletion from the data pass does not receive it again.
                std::mem::swap(&mut self.recipients, &mut self.previous_recipients);
                self.child_pass(path.as_str());
                self.recipients.retain(|client| self.previous_recipients.binary_search(client).is_err());
                notify(&self.recipients, kind, path, &change.acl);
            }
            if let (Some(acl), Some(parent)) = (parent_acl, path.parent_str())
                && let Some(parent) = self.child_pass(parent)
            {
                notify(&self.recipients, WatchEventKind::ChildrenChanged, &parent, acl);
            }
        }
        self.recipients.clear();
        self.previous_recipients.clear();
        watchers
    }
}

/// # State
impl Watches {
    /// Returns whether the client has a watch at `path` whose kind matches `target`.
    #[must_use]
    pub fn has(&self, client: ClientId, path: &str, target: WatchTarget) -> bool {
        !self.kinds(client, path).intersection(selected_by(target)).is_empty()
    }

    /// Returns the clients whose persistent watches cover the node at `path`. A client may appear several times.
    pub(crate) fn persistent_watchers(&self, path: &ZnodePath) -> impl Iterator<Item = ClientId> {
        self.persistent.get(path.as_str()).into_iter().flatten().chain(self.recursive.subtrees(path.as_str()))
    }

    /// Returns the clients whose persistent watches cover any of these nodes. Each watch is visited only once.
    pub(crate) fn persistent_watchers_of_any<'a>(
        &'a self,
        paths: impl Iterator<Item = &'a ZnodePath>,
    ) -> impl Iterator<Item = ClientId> {
        let paths: BTreeSet<&str> = paths.map(ZnodePath::as_str).collect();
        let tops: BTreeSet<&str> =
            paths.iter().flat_map(|path| self.recursive.possible_ancestors(path)).collect();
        let of_nodes = paths.into_iter().filter_map(|path| self.persistent.get(path)).flatten();
        of_nodes.chain(tops.into_iter().filter_map(|top| self.recursive.get(top)).flatten())
    }

    /// Returns the number of watches: one for each client, path and kind.
    #[must_use]
    pub fn count(&self) -> usize {
        self.size.count
    }

    /// Returns the number of a client's watches, counted as by [`count`](Self::count).
    #[must_use]
    pub fn count_of(&self, client: ClientId) -> usize {
        self.clients.get(&client).map_or_default(|client| client.size.count)
    }

    /// Returns the length of all watched paths in bytes. A path counts once for each client that watches it.
    #[must_use]
    pub(crate) fn path_len(&self) -> usize {
        self.size.len
    }

    /// Returns the length in bytes of all paths that a client watches.
    #[must_use]
    pub(crate) fn path_len_of(&self, client: ClientId) -> usize {
        self.clients.get(&client).map_or_default(|client| client.size.len)
    }

    /// Returns each client that has watches, with its watched paths. Clients and paths are sorted.
    #[cfg(test)]
    pub(crate) fn by_client(&self) -> impl Iterator<Item = (ClientId, impl Iterator<Item = &ZnodePath>)> {
        self.clients.iter().map(|(client, state)| (*client, state.paths.keys()))
    }

    /// Returns the first client after `client` that has watches. If `client` is `None`, searches from the beginning.
    #[must_use]
    pub(crate) fn next_client_after(&self, client: Option<ClientId>) -> Option<ClientId> {
        let from = client.map_or(Bound::Unbounded, Bound::Excluded);
        self.clients.range((from, Bound::Unbounded)).next().map(|(client, _)| *client)
    }

    /// Returns the paths that a client watches, in order, beginning after `after`.
    pub(crate) fn paths_after(
        &self,
        client: ClientId,
        after: Option<&ZnodePath>,
    ) -> impl Iterator<Item = &ZnodePath> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let paths = self
            .clients
            .get(&client)
            .map(|client| client.paths.range::<ZnodePath, _>((from, Bound::Unbounded)));
        paths.into_iter().flatten().map(|(path, _)| path)
    }

    /// Returns each watched path with its watchers. Both are sorted. The whole result is built up front.
    #[cfg(test)]
    pub(crate) fn by_path(&self) -> impl Iterator<Item = (&ZnodePath, BTreeSet<ClientId>)> {
        let mut paths: BTreeMap<&ZnodePath, BTreeSet<ClientId>> = BTreeMap::new();
        for (client, watched) in self.by_client() {
            for path in watched {
                paths.entry(path).or_default().insert(client);
            }
        }
        paths.into_iter()
    }

    fn add(&mut self, client: ClientId, path: &ZnodePath, kind: WatchKind) {
        // Clients that watch the same path share one copy of it.
        let path = self.table(kind).key(path.as_str()).unwrap_or(path).clone();
        let state = self.clients.entry(client).or_default();
        let kinds = state.paths.entry(path.clone()).or_default();
        if kinds.contains(kind) {
            return;
        }
        let len = if kinds.is_empty() { path.as_str().len() } else { 0 };
        *kinds = kinds.with(kind);
        for size in [&mut state.size, &mut self.size] {
            size.count += 1;
            size.len += len;
        }
        self.table_mut(kind).insert(path, client);
    }

    /// Fills `recipients` with the sorted clients whose data, persistent or recursive watches match `path`. Removes the
    /// one-shot data watches.
    fn data_pass(&mut self, path: &ZnodePath) {
        self.recipients.clear();
        let text = path.as_str();
        add_watchers(&mut self.recipients, &self.data, text);
        for client in &self.recipients {
            forget(&mut self.clients, &mut self.size, *client, text, WatchKinds::NONE.with(WatchKind::Data));
        }
        self.data.remove_all(text);
        add_watchers(&mut self.recipients, &self.persistent, text);
        self.recipients.extend(self.recursive.subtrees(text));
        sort_and_dedup(&mut self.recipients);
    }

    /// Like `data_pass`, for child watches and non-recursive persistent watches. Returns a copy of the path if anyone
    /// watches it.
    fn child_pass(&mut self, path: &str) -> Option<ZnodePath> {
        self.recipients.clear();
        let key = self.child.key(path).or_else(|| self.persistent.key(path))?.clone();
        add_watchers(&mut self.recipients, &self.child, path);
        for client in &self.recipients {
            forget(&mut self.clients, &mut self.size, *client, path, WatchKinds::NONE.with(WatchKind::Child));
        }
        self.child.remove_all(path);
        add_watchers(&mut self.recipients, &self.persistent, path);
        sort_and_dedup(&mut self.recipients);
        Some(key)
    }

    fn kinds(&self, client: ClientId, path: &str) -> WatchKinds {
        self.clients.get(&client).and_then(|client| client.paths.get(path)).copied().unwrap_or_default()
    }

    fn forget(&mut self, client: ClientId, path: &str, kinds: WatchKinds) {
        forget(&mut self.clients, &mut self.size, client, path, kinds);
    }

    pub(super) fn table(&self, kind: WatchKind) -> &WatchTable {
        match kind {
            WatchKind::Data => &self.data,
            WatchKind::Child => &self.child,
            WatchKind::Persistent => &self.persistent,
            WatchKind::Recursive => &self.recursive,
        }
    }

    pub(super) fn table_mut(&mut self, kind: WatchKind) -> &mut WatchTable {
        match kind {
            WatchKind::Data => &mut self.data,
            WatchKind::Child => &mut self.child,
            WatchKind::Persistent => &mut self.persistent,
            WatchKind::Recursive => &mut self.recursive,
        }
    }
}

impl Default for Watches {
    fn default() -> Self {
        Self::new()
    }
}

/// Returns the kinds of watches that `target` selects.
fn selected_by(target: WatchTarget) -> WatchKinds {
    match target {
        WatchTarget::Children => WatchKinds::NONE.with(WatchKind::Child),
        WatchTarget::Data => WatchKinds::NONE.with(WatchKind::Data),
        WatchTarget::Persistent => WatchKinds::NONE.with(WatchKind::Persistent),
        WatchTarget::PersistentRecursive => WatchKinds::NONE.with(WatchKind::Recursive),
        WatchTarget::Any => WatchKind::ALL.into_iter().fold(WatchKinds::NONE, WatchKinds::with),
    }
}

fn add_watchers(recipients: &mut Vec<ClientId>, table: &WatchTable, path: &str) {
    recipients.extend(table.get(path).into_iter().flatten());
}

fn sort_and_dedup(recipients: &mut Vec<ClientId>) {
    recipients.sort_unstable();
    recipients.dedup();
}

fn forget(
    clients: &mut BTreeMap<ClientId, ClientWatches>,
    size: &mut WatchSize,
    client: ClientId,
    path: &str,
    removed: WatchKinds,
) {
    let Some(state) = clients.get_mut(&client) else { return };
    let Some(kinds) = state.paths.get_mut(path) else { return };
    let removed = kinds.intersection(removed);
    *kinds = kinds.without(removed);
    let len = if kinds.is_empty() && !removed.is_empty() { path.len() } else { 0 };
    for size in [&mut state.size, size] {
        size.count -= removed.count();
        size.len -= len;
    }
    if kinds.is_empty() {
        state.paths.remove(path);
    }
    if state.paths.is_empty() {
        clients.remove(&client);
    }
}

#[cfg(test)]
#[path = "registry_tests.rs"]
mod tests;
