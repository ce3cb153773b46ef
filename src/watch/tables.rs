use std::collections::{BTreeMap, VecDeque};

use crate::types::{ClientId, ZnodePath, self_and_ancestors};

use super::path_map::PathMap;

/// The kinds of watches. A client can have all of them at the same path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum WatchKind {
    /// One-shot. Fires when the node is created or deleted, or its data is set.
    Data,
    /// One-shot. Fires when a child is created or deleted, or the node itself is deleted.
    Child,
    /// Persistent. Fires on the events of both `Data` and `Child`.
    Persistent,
    /// Persistent. Fires on the events of `Data`, for the node and all its descendants.
    Recursive,
}

/// A set of kinds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct WatchKinds(u8);

/// The watched paths and their watchers, for one kind of watch.
#[derive(Default, Debug)]
pub(super) struct WatchTable {
    watchers: PathMap<Watchers>,
    /// The number of watched paths of each length, or `None` in a table that does not look up ancestors.
    lengths: Option<BTreeMap<usize, usize>>,
}

/// The clients that watch a path, in order. Most paths have only one watcher, which needs no allocation. Several clients
/// are kept in a sorted list, which is faster to read than a set. That matters because one transaction may have to read
/// millions of entries.
#[derive(Debug)]
enum Watchers {
    One(ClientId),
    #[expect(clippy::box_collection, reason = "the box keeps `Watchers` at 16 bytes")]
    Many(Box<VecDeque<ClientId>>),
}

impl WatchKind {
    pub(super) const ALL: [Self; 4] = [Self::Data, Self::Child, Self::Persistent, Self::Recursive];
}

impl WatchKinds {
    pub(super) const NONE: Self = Self(0);

    pub(super) fn with(self, kind: WatchKind) -> Self {
        Self(self.0 | 1 << kind as u8)
    }

    pub(super) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(super) fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) fn contains(self, kind: WatchKind) -> bool {
        self.0 & 1 << kind as u8 != 0
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn count(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(super) fn iter(self) -> impl Iterator<Item = WatchKind> {
        WatchKind::ALL.into_iter().filter(move |kind| self.contains(*kind))
    }
}

impl WatchTable {
    /// Creates a table that supports [`subtrees`](Self::subtrees).
    pub(super) fn of_subtrees() -> Self {
        Self { lengths: Some(BTreeMap::new()), ..Self::default() }
    }

    /// Returns the watchers of `path` and of its ancestors.
    pub(super) fn subtrees(&self, path: &str) -> impl Iterator<Item = ClientId> {
        self.possible_ancestors(path).filter_map(|ancestor| self.get(ancestor)).flatten()
    }

    /// Returns `path` and its ancestors, but only those that have the same length as some watched path. This saves
    /// hashing each ancestor of a deep path.
    pub(super) fn possible_ancestors<'a>(&self, path: &'a str) -> impl Iterator<Item = &'a str> {
        let lengths = self.lengths.iter().filter(|lengths| !lengths.is_empty());
        lengths.flat_map(move |lengths| {
            self_and_ancestors(path).filter(|ancestor| lengths.contains_key(&ancestor.len()))
        })
    }

    /// Returns the watchers of `path`, in order.
    pub(super) fn get(&self, path: &str) -> Option<impl Iterator<Item = ClientId>> {
        self.watchers.get(path).map(|(_, watchers)| watchers.iter())
    }

    /// Returns the number of watchers of `path`.
    pub(super) fn count(&self, path: &str) -> usize {
        match self.watchers.get(path) {
            None => 0,
            Some((_, Watchers::One(_))) => 1,
            Some((_, Watchers::Many(clients))) => clients.len(),
        }
    }

    /// Returns the table's copy of `path`, if anyone watches it.
    pub(super) fn key(&self, path: &str) -> Option<&ZnodePath> {
        self.watchers.get(path).map(|(path, _)| path)
    }

    pub(super) fn insert(&mut self, path: ZnodePath, client: ClientId) {
        if let Some(watchers) = self.watchers.get_mut(path.as_str()) {
            watchers.insert(client);
            return;
        }
        if let Some(lengths) = &mut self.lengths {
            *lengths.entry(path.as_str().len()).or_default() += 1;
        }
        self.watchers.insert(path, Watchers::One(client));
    }

    pub(super) fn remove(&mut self, path: &str, client: ClientId) {
        let Some(watchers) = self.watchers.get_mut(path) else { return };
        if watchers.remove(client) {
            self.remove_all(path);
        }
    }

    /// Removes the watchers of `path` for which `keep` returns `false`.
    pub(super) fn retain(&mut self, path: &str, keep: impl Fn(ClientId) -> bool) {
        let Some(watchers) = self.watchers.get_mut(path) else { return };
        if watchers.retain(keep) {
            self.remove_all(path);
        }
    }

    pub(super) fn remove_all(&mut self, path: &str) {
        if self.watchers.remove(path).is_none() {
            return;
        }
        if let Some(lengths) = &mut self.lengths
            && let Some(count) = lengths.get_mut(&path.len())
        {
            *count -= 1;
            if *count == 0 {
                lengths.remove(&path.len());
            }
        }
    }
}

impl Watchers {
    fn insert(&mut self, client: ClientId) {
        match self {
            Self::One(only) if *only == client => {}
            Self::One(only) => *self = Self::Many(Box::new([client.min(*only), client.max(*only)].into())),
            Self::Many(clients) => {
                if let Err(at) = clients.binary_search(&client) {
                    clients.insert(at, client);
                }
            }
        }
    }

    /// Removes a client. Returns `true` if it was the last one.
    fn remove(&mut self, client: ClientId) -> bool {
        match self {
            Self::One(only) => *only == client,
            Self::Many(clients) => {
                if let Ok(at) = clients.binary_search(&client) {
                    clients.remove(at);
                }
                self.shrink()
            }
        }
    }

    /// Removes the clients for which `keep` returns `false`. Returns `true` if none is left.
    fn retain(&mut self, keep: impl Fn(ClientId) -> bool) -> bool {
        match self {
            Self::One(only) => !keep(*only),
            Self::Many(clients) => {
                clients.retain(|client| keep(*client));
                self.shrink()
            }
        }
    }

    /// Frees unused memory. Returns `true` if no client is left.
    fn shrink(&mut self) -> bool {
        let Self::Many(clients) = self else { return false };
        match clients.front() {
            None => return true,
            Some(only) if clients.len() == 1 => *self = Self::One(*only),
            Some(_) if clients.len() < clients.capacity() / 4 => clients.shrink_to(clients.len() * 2),
            Some(_) => {}
        }
        false
    }

    fn iter(&self) -> impl Iterator<Item = ClientId> {
        let (one, many) = match self {
            Self::One(only) => (Some(*only), None),
            Self::Many(clients) => (None, Some(clients.iter().copied())),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }
}
