use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use hashbrown::HashMap;

use crate::types::{Acl, SessionId, WallTime, ZnodePath, Zxid};

use super::node::Kind;
use super::quota::{self, Growth, QuotaLimits, QuotaVerdict, Usage};
use super::tree::Tree;

/// The effects of transactions that the leader has proposed but not yet applied.
///
/// There is one record for each changed node. It holds the state that the node will have after all of these transactions. So it
/// does no harm if a record stays for a while after its transaction was applied. A record can be dropped as soon as the last
/// transaction that changed it was applied ([`retire`](Self::retire)). Quota usage is an exception. It is recorded as a
/// difference from the tree, so an applied transaction is counted twice until it is retired. Therefore call `retire` after each
/// applied transaction, before the next write is prepared. A new leader starts with no outstanding changes.
#[derive(Default)]
pub struct OutstandingChanges {
    // A hash map, because each write needs about a dozen look-ups. Results that depend on its order are sorted.
    nodes: HashMap<ZnodePath, Projected<NodeView>>,
    /// The recorded nodes that will be ephemerals, by session.
    ephemerals: BTreeMap<SessionId, BTreeSet<ZnodePath>>,
    /// The pending change in each subtree's quota usage.
    growth: Growth,
    /// Changed quota limits, by the hash of the path that the quota applies to.
    limits: BTreeMap<u64, Projected<QuotaLimits>>,
    /// What each transaction changed, oldest first.
    written: VecDeque<(Zxid, Affected)>,
    /// The undo log of the multi that is being prepared, if any.
    undo: Option<Vec<Undo>>,
    soft_quota_exceeded: u64,
}

/// Sorts the nodes, because the model checker compares peers by their `Debug` output.
impl fmt::Debug for OutstandingChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, ephemerals, growth, limits, written, undo, soft_quota_exceeded } = self;
        f.debug_struct("OutstandingChanges")
            .field("nodes", &BTreeMap::from_iter(nodes))
            .field("ephemerals", ephemerals)
            .field("growth", growth)
            .field("limits", limits)
            .field("written", written)
            .field("undo", undo)
            .field("soft_quota_exceeded", soft_quota_exceeded)
            .finish()
    }
}

/// The future state of a node or of a quota's limits: `None` if it will not exist.
#[derive(Clone, Debug)]
struct Projected<T> {
    state: Option<T>,
    last: Zxid,
}

impl Projected<NodeView> {
    fn kind(&self) -> Option<Kind> {
        self.state.as_ref().map(|view| view.kind)
    }
}

#[derive(Clone, Debug)]
enum Affected {
    Node(ZnodePath),
    Growth(ZnodePath, Usage),
    Limits(u64),
}

#[derive(Debug)]
enum Undo {
    Node(ZnodePath, Option<Projected<NodeView>>),
    Growth(ZnodePath, Usage),
    Limits(u64, Option<Projected<QuotaLimits>>),
    SoftQuotaExceeded,
}

/// The fields of a node that are needed to check a write.
#[derive(Clone, Debug)]
pub(super) struct NodeView {
    pub(super) acl: Acl,
    pub(super) kind: Kind,
    pub(super) czxid: Zxid,
    pub(super) mzxid: Zxid,
    pub(super) version: i32,
    pub(super) aversion: i32,
    pub(super) created: u64,
    pub(super) children: u64,
    /// Whether the node has data, which may be empty.
    pub(super) has_data: bool,
    pub(super) data_len: usize,
    pub(super) mtime: WallTime,
}

impl OutstandingChanges {
    /// Creates an empty set of outstanding changes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Drops the records that were last changed by `applied` or an earlier transaction. The tree must have applied all
    /// transactions up to `applied`.
    pub fn retire(&mut self, applied: Zxid) {
        while let Some((zxid, _)) = self.written.front()
            && *zxid <= applied
            && let Some((zxid, affected)) = self.written.pop_front()
        {
            match affected {
                Affected::Node(path) => {
                    if self.nodes.get(&path).is_some_and(|projected| projected.last == zxid) {
                        self.set_node(path, None);
                    }
                }
                Affected::Growth(path, change) => {
                    self.growth.add(path.as_str(), Usage::default().minus(change));
                }
                Affected::Limits(key) => {
                    if self.limits.get(&key).is_some_and(|projected| projected.last == zxid) {
                        self.limits.remove(&key);
                    }
                }
            }
        }
    }

    /// Returns the number of nodes that have a record.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns whether no node has a record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Returns how many writes were accepted although they exceeded a soft quota, or a hard one that is not enforced.
    #[cfg(test)]
    pub(crate) fn soft_quota_exceeded(&self) -> u64 {
        self.soft_quota_exceeded
    }

    /// Returns the future state of the node at `path`.
    pub(super) fn view(&self, tree: &Tree, path: &str) -> Option<NodeView> {
        match self.nodes.get(path) {
            Some(projected) => projected.state.clone(),
            None => tree.view(path),
        }
    }

    /// Returns the future state of the node at `path` and of all nodes below it. Calls `visit` with the path of each
    /// node that it looks at, including those that will be deleted, and stops at the first error.
    pub(super) fn subtree<E>(
        &self,
        tree: &Tree,
        path: &ZnodePath,
        mut visit: impl FnMut(&ZnodePath) -> Result<(), E>,
    ) -> Result<Vec<(ZnodePath, NodeView)>, E> {
        let mut found = Vec::new();
        let below = format!("{}/", if path.is_root() { "" } else { path.as_str() });
        let is_within = |known: &ZnodePath| known == path || known.as_str().starts_with(&below);
        let mut recorded: Vec<_> = self.nodes.iter().filter(|(known, _)| is_within(known)).collect();
        recorded.sort_unstable_by_key(|(path, _)| *path);
        for (path, projected) in recorded {
            visit(path)?;
            found.extend(projected.state.clone().map(|view| (path.clone(), view)));
        }
        if let Some(top) = tree.find(path.as_str()) {
            let applied = tree.subtree(top, path, visit)?.into_iter();
            let applied = applied.filter(|(_, path)| !self.nodes.contains_key(path));
            found.extend(applied.map(|(id, path)| (path, tree.view_of(id))));
        }
        Ok(found)
    }

    /// Returns the future usage of the subtree at `path`. It is zero for `/zookeeper` and everything below it.
    pub(super) fn usage(&self, tree: &Tree, path: &str) -> Usage {
        let Some(key) = quota::key_of(tree.limits.lookup_seed, path) else { return Usage::default() };
        let applied = tree.find(path).map_or(Usage::default(), |id| tree.slab.get(id).usage());
        applied.plus(self.growth.at(key))
    }

    /// Returns the sorted paths of the ephemerals that the session will own once all outstanding transactions are applied.
    pub(super) fn ephemerals_of(&self, tree: &Tree, session: SessionId) -> Vec<ZnodePath> {
        let mut paths = tree.ephemerals_of(session);
        paths.retain(|path| !self.nodes.contains_key(path));
        paths.extend(self.ephemerals.get(&session).into_iter().flatten().cloned());
        paths.sort_unstable();
        paths
    }

    /// Returns the session's ephemerals that are created or changed by outstanding transactions.
    pub(super) fn ephemerals(&self, session: SessionId) -> impl Iterator<Item = &ZnodePath> {
        self.ephemerals.get(&session).into_iter().flatten()
    }

    /// Records a create. `parent` is the state of the parent before the create, and `node` is the state of the new node.
    pub(super) fn record_create(
        &mut self,
        tree: &Tree,
        zxid: Zxid,
        path: &ZnodePath,
        parent: NodeView,
        node: NodeView,
        data: Option<&Bytes>,
    ) {
        let usage = Usage::of_node(node.data_len);
        if let Some(above) = path.parent() {
            let parent = NodeView { created: parent.created + 1, children: parent.children + 1, ..parent };
            self.put(above, zxid, Some(parent));
        }
        self.put(path.clone(), zxid, Some(node));
        self.grow(tree, zxid, path, usage);
        self.set_limits(tree, zxid, path, Some(data));
    }

    /// Records a delete. `node` is the state of the node before the delete.
    pub(super) fn record_delete(&mut self, tree: &Tree, zxid: Zxid, path: &ZnodePath, node: &NodeView) {
        self.detach(tree, zxid, path);
        self.record_gone(tree, zxid, path.clone(), node);
    }

    /// Records that a subtree is deleted. `nodes` are `top` and all nodes below it.
    pub(super) fn record_delete_tree(
        &mut self,
        tree: &Tree,
        zxid: Zxid,
        top: &ZnodePath,
        nodes: Vec<(ZnodePath, NodeView)>,
    ) {
        self.detach(tree, zxid, top);
        for (path, node) in nodes {
            self.record_gone(tree, zxid, path, &node);
        }
    }

    /// Records new data. `node` is the state after the write, except that it still describes the old data.
    pub(super) fn record_data(
        &mut self,
        tree: &Tree,
        zxid: Zxid,
        path: &ZnodePath,
        node: NodeView,
        data: Option<&Bytes>,
    ) {
        let old = Usage::of_node(node.data_len);
        let data_len = data.map_or_default(Bytes::len);
        self.put(path.clone(), zxid, Some(NodeView { has_data: data.is_some(), data_len, ..node }));
        self.grow(tree, zxid, path, Usage::of_node(data_len).minus(old));
        self.set_limits(tree, zxid, path, Some(data));
    }

    /// Records a change to a node's metadata, such as its ACL.
    pub(super) fn record_node(&mut self, zxid: Zxid, path: &ZnodePath, node: NodeView) {
        self.put(path.clone(), zxid, Some(node));
    }

    /// Checks whether the quotas allow `growth` at `path`.
    pub(super) fn check_quotas(&self, tree: &Tree, path: &str, growth: Usage) -> QuotaVerdict {
        let mut verdict = QuotaVerdict::Within;
        if tree.quotas.is_empty() && self.limits.is_empty() {
            return verdict;
        }
        let mut at = Some(tree.root);
        for (name, key) in quota::quota_keys(tree.limits.lookup_seed, path) {
            if !name.is_empty() {
                at = at.and_then(|parent| tree.names.find(&tree.slab, parent, name));
            }
            let limits = match self.limits.get(&key) {
                Some(projected) => projected.state,
                None => tree.quotas.get(&key).copied(),
            };
            if let Some(limits) = limits {
                let applied = at.map_or(Usage::default(), |id| tree.slab.get(id).usage());
                verdict = verdict.max(limits.check(applied.plus(self.growth.at(key)), growth));
            }
        }
        verdict
    }

    /// Counts an accepted write that exceeds a quota.
    pub(super) fn count_soft(&mut self, verdict: QuotaVerdict) {
        if verdict != QuotaVerdict::Within {
            self.soft_quota_exceeded += 1;
            if let Some(undo) = &mut self.undo {
                undo.push(Undo::SoftQuotaExceeded);
            }
        }
    }

    /// Starts to record changes so that [`rollback`](Self::rollback) can undo them.
    pub(super) fn begin(&mut self) {
        self.undo.get_or_insert_default();
    }

    /// Keeps the changes since [`begin`](Self::begin).
    pub(super) fn keep(&mut self) {
        self.undo = None;
    }

    /// Undoes the changes since [`begin`](Self::begin).
    pub(super) fn rollback(&mut self) {
        for undo in self.undo.take().into_iter().flatten().rev() {
            match undo {
                Undo::Node(path, before) => self.set_node(path, before),
                Undo::Growth(path, change) => {
                    self.growth.add(path.as_str(), Usage::default().minus(change));
                }
                Undo::Limits(key, Some(before)) => {
                    self.limits.insert(key, before);
                }
                Undo::Limits(key, None) => {
                    self.limits.remove(&key);
                }
                // The counter has no entry in `written`.
                Undo::SoftQuotaExceeded => {
                    self.soft_quota_exceeded -= 1;
                    continue;
                }
            }
            self.written.pop_back();
        }
    }

    /// Records that the parent of `path` has one child fewer.
    fn detach(&mut self, tree: &Tree, zxid: Zxid, path: &ZnodePath) {
        if let Some(above) = path.parent()
            && let Some(parent) = self.view(tree, above.as_str())
        {
            let parent = NodeView { children: parent.children.saturating_sub(1), ..parent };
            self.put(above, zxid, Some(parent));
        }
    }

    fn record_gone(&mut self, tree: &Tree, zxid: Zxid, path: ZnodePath, node: &NodeView) {
        self.grow(tree, zxid, &path, Usage::default().minus(Usage::of_node(node.data_len)));
        self.set_limits(tree, zxid, &path, None);
        self.put(path, zxid, None);
    }

    fn put(&mut self, path: ZnodePath, zxid: Zxid, state: Option<NodeView>) {
        if let Some(undo) = &mut self.undo {
            undo.push(Undo::Node(path.clone(), self.nodes.get(&path).cloned()));
        }
        let projected = Projected { state, last: zxid };
        match self.nodes.get_mut(&path) {
            // The usual case: the index of ephemerals does not change.
            Some(known) if known.kind() == projected.kind() => *known = projected,
            _ => self.set_node(path.clone(), Some(projected)),
        }
        self.written.push_back((zxid, Affected::Node(path)));
    }

    fn set_node(&mut self, path: ZnodePath, projected: Option<Projected<NodeView>>) {
        let after = projected.as_ref().and_then(Projected::kind);
        let before = match projected {
            Some(projected) => self.nodes.insert(path.clone(), projected),
            None => self.nodes.remove(&path),
        };
        let before = before.as_ref().and_then(Projected::kind);
        if before == after {
            return;
        }
        if let Some(Kind::Ephemeral(session)) = before
            && let Some(paths) = self.ephemerals.get_mut(&session)
        {
            paths.remove(&path);
            if paths.is_empty() {
                self.ephemerals.remove(&session);
            }
        }
        if let Some(Kind::Ephemeral(session)) = after {
            self.ephemerals.entry(session).or_default().insert(path);
        }
    }

    /// Records a change of the usage of the subtree at `path`.
    fn grow(&mut self, tree: &Tree, zxid: Zxid, path: &ZnodePath, change: Usage) {
        if change == Usage::default() {
            return;
        }
        self.growth.seeded(tree.limits.lookup_seed).add(path.as_str(), change);
        self.written.push_back((zxid, Affected::Growth(path.clone(), change)));
        if let Some(undo) = &mut self.undo {
            undo.push(Undo::Growth(path.clone(), change));
        }
    }

    /// Records a quota change if `path` is a `zookeeper_limits` node. `data` is the node's new data, or `None` if the node is deleted.
    fn set_limits(&mut self, tree: &Tree, zxid: Zxid, path: &ZnodePath, data: Option<Option<&Bytes>>) {
        let Some(target) = quota::limits_target(path.as_str()) else { return };
        let Some(key) = quota::key_of(tree.limits.lookup_seed, target) else { return };
        let before = self.limits.insert(key, Projected { state: data.map(QuotaLimits::parse), last: zxid });
        self.written.push_back((zxid, Affected::Limits(key)));
        if let Some(undo) = &mut self.undo {
            undo.push(Undo::Limits(key, before));
        }
    }
}
