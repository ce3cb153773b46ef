use std::collections::BTreeMap;

use hashbrown::HashTable;

use crate::types::Acl;

use super::acls::AclId;
use super::digest;
use super::limits::TreeLimits;
use super::names::NameIndexBuilder;
use super::node::{FIRST_ORDINAL, Node, NodeId};
use super::quota::{self, Usage};
use super::record;
use super::tree::Tree;

/// Builds a [`Tree`] from the nodes of a snapshot. An error describes why the nodes do not form a valid tree.
///
/// A snapshot may list a child before its parent. A node is therefore *attached* (linked into the tree) only once its parent is
/// attached. Most nodes are attached as soon as they are added, while they are still in the processor's cache.
///
/// The input is not trusted. Memory use is proportional to its size, and nothing recurses.
#[derive(Debug)]
pub(crate) struct TreeRestore {
    tree: Tree,
    names: NameIndexBuilder,
    /// The attached nodes that may have children, parents first.
    parents: Vec<NodeId>,
    /// The nodes in `parents`, by their ids in the snapshot.
    parent_ids: NodeIdMap,
    /// The nodes that are not attached yet, by the id of their parent in the snapshot.
    orphans: BTreeMap<NodeId, Vec<RestoredId>>,
    /// The ids of the restored ACLs, by their ids in the snapshot.
    acls: BTreeMap<AclId, AclId>,
    /// The name of the node that is being attached. This is a field only so that its allocation is reused.
    name: Vec<u8>,
}

/// A node of a snapshot that is not in a tree yet. Nodes can be decoded in any order, and on any thread.
#[derive(Debug)]
pub(crate) struct DecodedNode {
    in_snapshot: NodeId,
    node: Node,
    /// The node's ACL, if no earlier node has the same one.
    acl: Option<Acl>,
}

impl DecodedNode {
    pub(crate) fn decode(record: &[u8]) -> Result<Self, &'static str> {
        let (in_snapshot, node, acl) = record::read_node(record).ok_or("a node is corrupt")?;
        let is_root = node.parent == NodeId::NONE;
        if is_root != node.name_bytes().is_empty() || !(is_root || is_element(node.name_bytes())) {
            return Err("a node has an invalid name");
        }
        Ok(Self { in_snapshot, node, acl })
    }
}

/// The two ids of a restored node.
#[derive(Clone, Copy, Debug)]
struct RestoredId {
    in_snapshot: NodeId,
    in_tree: NodeId,
}

impl TreeRestore {
    /// Starts a restore. The tree will have these limits.
    pub(crate) fn new(limits: TreeLimits) -> Self {
        Self {
            names: NameIndexBuilder::new(limits.lookup_seed),
            tree: Tree::bare(limits),
            parents: Vec::new(),
            parent_ids: NodeIdMap::default(),
            orphans: BTreeMap::new(),
            acls: BTreeMap::new(),
            name: Vec::new(),
        }
    }

    /// Returns the number of nodes so far.
    pub(crate) fn len(&self) -> usize {
        self.tree.len()
    }

    /// Adds the next node.
    pub(crate) fn add(&mut self, decoded: DecodedNode) -> Result<(), &'static str> {
        let DecodedNode { in_snapshot, mut node, acl } = decoded;
        if let Some(acl) = acl
            && self.acls.insert(node.acl, self.tree.acls.acquire(&acl)).is_some()
        {
            return Err("two ACLs have the same id");
        }
        let acl = self.acls.get(&node.acl).ok_or("a node has an unknown ACL")?;
        node.acl = self.tree.acls.acquire_again(*acl);
        let parent = node.parent;
        let is_root = parent == NodeId::NONE;
        let in_tree = self.tree.slab.insert(node).ok_or("it has more nodes than a tree can have")?;
        let id = RestoredId { in_snapshot, in_tree };
        let attached = if is_root { Some(NodeId::NONE) } else { self.parent_ids.find(parent) };
        let Some(parent) = attached else {
            self.orphans.entry(parent).or_default().push(id);
            return Ok(());
        };
        let mut first = Some((id, parent));
        let mut adopted = Vec::new();
        while let Some((id, parent)) = first.take().or_else(|| adopted.pop()) {
            if self.attach(id, parent)? {
                let children = self.orphans.remove(&id.in_snapshot).unwrap_or_default();
                adopted.extend(children.into_iter().rev().map(|child| (child, id.in_tree)));
            }
        }
        Ok(())
    }

    /// Completes and returns the tree. Call this after the last node was added.
    pub(crate) fn finish(self) -> Result<Tree, &'static str> {
        let mut tree = self.tree;
        if tree.root == NodeId::NONE {
            return Err("it has no root");
        }
        if !self.orphans.is_empty() {
            return Err("a node's parent is missing, or it has a cycle");
        }
        tree.names = self.names.finish(&tree.slab).ok_or("two children have the same name")?;
        // Visit children before parents, so that a subtree's quota usage is complete before it is added to the parent's total.
        for id in self.parents.into_iter().rev() {
            let node = tree.slab.get_mut(id);
            let parent = node.parent;
            let Some(children) = node.children_mut() else { continue };
            if !children.sort() {
                return Err("two children have the same ordinal");
            }
            let below = children.below;
            tree.count_in_parent(id, parent, below);
            tree.ensure_listing(id);
        }
        for id in self.acls.into_values() {
            // Release the extra reference that `add` acquired when it first read this ACL.
            tree.acls.release(id);
        }
        if tree.quota_root == NodeId::NONE || tree.find("/zookeeper/config").is_none() {
            return Err("a reserved node is missing");
        }
        tree.gather_quotas();
        Ok(tree)
    }

    /// Makes a node a part of the tree. Returns whether it may have children.
    fn attach(&mut self, id: RestoredId, parent: NodeId) -> Result<bool, &'static str> {
        if parent != NodeId::NONE {
            self.add_child(parent, id.in_tree)?;
        } else if std::mem::replace(&mut self.tree.root, id.in_tree) != NodeId::NONE {
            return Err("it has two roots");
        }
        self.tree.index_node(id.in_tree);
        let node = self.tree.slab.get(id.in_tree);
        // A node whose counter of created children is 0 has no children. Reserved nodes, whose ordinals are below
        // `FIRST_ORDINAL`, are the exception: they may have children that do not count as created.
        if node.created() == 0 && node.ordinal() >= FIRST_ORDINAL {
            return Ok(false);
        }
        self.parents.push(id.in_tree);
        if self.parent_ids.insert(id.in_snapshot, id.in_tree) {
            Ok(true)
        } else {
            Err("two nodes have the same id")
        }
    }

    fn add_child(&mut self, parent: NodeId, id: NodeId) -> Result<(), &'static str> {
        let tree = &mut self.tree;
        let above = tree.slab.get(parent);
        let node = tree.slab.get(id);
        if above.kind().is_ephemeral() {
            return Err("an ephemeral node has children");
        }
        if node.ordinal() >= above.created().saturating_add(FIRST_ORDINAL) {
            return Err("a parent has created fewer children than it has");
        }
        match node.name_bytes() {
            b"zookeeper" if parent == tree.root => tree.zookeeper = id,
            b"quota" if parent == tree.zookeeper => tree.quota_root = id,
            _ => {}
        }
        // A node with children is not due for removal.
        if let Some(due) = above.due_at(&tree.limits) {
            tree.due.remove(&(due, parent));
        }
        self.names.push(parent, node.name_bytes(), id);
        let key = above.children().map_or_else(|| digest::key(&tree.slab, above), |known| known.parent_key);
        let below_quota = above.below_quota || parent == tree.quota_root;
        let ordinal = node.ordinal();
        let usage = node.usage();
        node.name_bytes().clone_into(&mut self.name);
        tree.slab.get_mut(parent).children_or_new(key).add(ordinal, id, &self.name);
        tree.count_in_parent(id, parent, usage);
        let node = tree.slab.get_mut(id);
        node.parent = parent;
        node.below_quota = below_quota;
        Ok(())
    }
}

impl Tree {
    /// Adds `usage`, which belongs to the subtree of `id`, to the total of `parent`. Does not update other ancestors.
    /// Does nothing if `id` is the root, or is `/zookeeper`, which does not count toward the root.
    fn count_in_parent(&mut self, id: NodeId, parent: NodeId, usage: Usage) {
        if id != self.root
            && id != self.zookeeper
            && let Some(children) = self.slab.get_mut(parent).children_mut()
        {
            children.below = children.below.plus(usage);
        }
    }

    /// Reads the limits of all quotas from the nodes that contain them.
    fn gather_quotas(&mut self) {
        let limits: Vec<NodeId> =
            self.descend(self.quota_root).filter(|id| self.slab.get(*id).name() == quota::LIMITS).collect();
        for id in limits {
            let path = self.path_of(id);
            let data = self.slab.get(id).read_data();
            self.set_limits(path.as_str(), Some(data.as_ref()));
        }
    }
}

/// Maps the ids in the snapshot to those in the tree.
#[derive(Debug, Default)]
struct NodeIdMap(HashTable<(NodeId, NodeId)>);

impl NodeIdMap {
    /// Returns `false` if `from` is already in the map.
    fn insert(&mut self, from: NodeId, to: NodeId) -> bool {
        if self.find(from).is_some() {
            return false;
        }
        self.0.insert_unique(spread(from), (from, to), |(from, _)| spread(*from));
        true
    }

    fn find(&self, from: NodeId) -> Option<NodeId> {
        self.0.find(spread(from), |(known, _)| *known == from).map(|(_, to)| *to)
    }
}

fn spread(id: NodeId) -> u64 {
    u64::from(id.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Returns whether `name` is a valid element of a path.
fn is_element(name: &[u8]) -> bool {
    let plain = name.iter().all(|&byte| matches!(byte, b' '..=b'~') && byte != b'/');
    if plain {
        !matches!(name, b"." | b"..")
    } else {
        let name = String::from_utf8_lossy(name);
        !name.contains('/') && crate::types::ZnodePath::parse(format!("/{name}")).is_ok()
    }
}
