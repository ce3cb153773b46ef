use std::collections::BTreeSet;

use crate::types::{Acl, ClientId, Stat, WatchEvent, WatchEventKind, WatchMode, ZnodePath, Zxid};

use super::Watches;

/// The watches that a client had when it lost its connection, as the client reports them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WatchesToRestore {
    /// The last zxid that the client saw.
    pub since: Zxid,
    /// One-shot watches on the data of nodes that existed.
    pub data: Vec<ZnodePath>,
    /// One-shot watches on nodes that did not exist.
    pub exist: Vec<ZnodePath>,
    /// One-shot watches on lists of children.
    pub child: Vec<ZnodePath>,
    /// Persistent watches on nodes and their lists of children.
    pub persistent: Vec<ZnodePath>,
    /// Persistent watches on whole subtrees.
    pub recursive: Vec<ZnodePath>,
}

/// # Reconnects
impl Watches {
    /// Restores the watches of a client that has reconnected, like ZooKeeper's `SetWatches2`.
    ///
    /// A one-shot watch fires now if its node has changed since the client last saw the tree. Otherwise it is
    /// registered again. Persistent watches are always registered again.
    ///
    /// `lookup` returns the node at a path, if it exists. Only the node's current state is considered: a node that was
    /// deleted and created again counts as changed once, and a node that was created and deleted again counts as
    /// unchanged.
    ///
    /// `permits` returns whether the client may READ a node with this ACL. Without that permission, the client receives
    /// no event, and its one-shot watch is not registered again. So, unlike in ZooKeeper, guessed paths cause no events
    /// about unreadable nodes. If a node no longer exists, it has no ACL, and its deletion is always reported.
    /// All events have [`Zxid::ZERO`].
    pub fn restore(
        &mut self,
        client: ClientId,
        to_restore: &WatchesToRestore,
        lookup: &dyn Fn(&str) -> Option<(Stat, Acl)>,
        permits: &mut dyn FnMut(ClientId, &Acl) -> bool,
        events: &mut Vec<(ClientId, WatchEvent)>,
    ) {
        let mut notify = |kind, path: &ZnodePath, acl: Option<&Acl>| {
            if acl.is_none_or(|acl| permits(client, acl)) {
                events.push((client, WatchEvent { zxid: Zxid::ZERO, kind, path: path.clone() }));
            }
        };
        for path in distinct(&to_restore.data) {
            match lookup(path.as_str()) {
                None => notify(WatchEventKind::Deleted, path, None),
                Some((stat, acl)) if stat.mzxid > to_restore.since => {
                    notify(WatchEventKind::DataChanged, path, Some(&acl));
                }
                Some(_) => self.watch_data(client, path),
            }
        }
        for path in distinct(&to_restore.exist) {
            match lookup(path.as_str()) {
                Some((_, acl)) => notify(WatchEventKind::Created, path, Some(&acl)),
                None => self.watch_data(client, path),
            }
        }
        for path in distinct(&to_restore.child) {
            match lookup(path.as_str()) {
                None => notify(WatchEventKind::Deleted, path, None),
                Some((stat, acl)) if stat.pzxid > to_restore.since => {
                    notify(WatchEventKind::ChildrenChanged, path, Some(&acl));
                }
                Some(_) => self.watch_children(client, path),
            }
        }
        for path in &to_restore.persistent {
            self.watch_persistently(client, path, WatchMode::Persistent);
        }
        for path in &to_restore.recursive {
            self.watch_persistently(client, path, WatchMode::PersistentRecursive);
        }
    }
}

/// Returns each path once, in the given order. A client has a watch only once, even if it lists the path several times.
fn distinct(paths: &[ZnodePath]) -> impl Iterator<Item = &ZnodePath> {
    let mut seen = BTreeSet::new();
    paths.iter().filter(move |path| seen.insert(*path))
}

#[cfg(test)]
#[path = "restore_tests.rs"]
mod tests;
