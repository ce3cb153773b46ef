use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use crate::types::{Acl, Permissions, SessionId, Stat, WallTime, ZnodePath, Zxid};

use super::acls::AclTable;
use super::digest;
use super::limits::{LISTED_LEN, TreeLimits};
use super::names::NameIndex;
use super::node::{FIRST_ORDINAL, Kind, NewNode, Node, NodeId};
use super::quota::{QuotaTable, Usage};
use super::slab::Slab;
use super::snapshot::RunningSnapshot;

/// The nodes that exist in every tree and cannot be deleted.
const RESERVED: [&str; 4] = ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"];

/// The znode tree of one replica.
///
/// It is deterministic: trees that applied the same transactions in the same order are equal in everything visible,
/// including the order of children. No method panics on input, and stack use does not depend on the depth of a path.
#[derive(Debug)]
pub struct Tree {
    pub(super) limits: TreeLimits,
    pub(super) slab: Slab,
    pub(super) names: NameIndex,
    pub(super) acls: AclTable,
    pub(super) root: NodeId,
    /// `/zookeeper`. Its subtree does not count toward the root's quota usage.
    pub(super) zookeeper: NodeId,
    /// `/zookeeper/quota`. The nodes below it are not part of the digest.
    pub(super) quota_root: NodeId,
    pub(super) ephemerals: BTreeMap<SessionId, BTreeSet<NodeId>>,
    pub(super) ephemeral_count: usize,
    /// Containers and TTL nodes without children, by the earliest time at which they can be removed.
    pub(super) due: BTreeSet<(WallTime, NodeId)>,
    pub(super) quotas: QuotaTable,
    /// The running sum of the digest, without the [`touched`](super::touched) node.
    pub(super) digest: u64,
    pub(super) touched: Option<(ZnodePath, NodeId)>,
    pub(super) bytes: u64,
    pub(super) snapshot: Option<RunningSnapshot>,
    /// Whether the nodes matched the digest in every snapshot so far.
    pub(super) intact: bool,
}

/// # Creation and state
impl Tree {
    /// Creates the initial tree, to which no transaction has been applied. It contains `/`, `/zookeeper` and
    /// `/zookeeper/quota`, which are open to everyone, and `/zookeeper/config`, which everyone may read.
    #[must_use]
    pub fn new(limits: TreeLimits) -> Self {
        let mut tree = Self::bare(limits);
        tree.root = tree.insert_reserved(NodeId::NONE, "", 0, &Acl::open(), 0);
        let zookeeper = tree.insert_reserved(tree.root, "zookeeper", 0, &Acl::open(), 0);
        tree.zookeeper = zookeeper;
        tree.quota_root = tree.insert_reserved(zookeeper, "quota", 0, &Acl::open(), 0);
        // ZooKeeper reports an ACL version of -1 for `/zookeeper/config`.
        tree.insert_reserved(zookeeper, "config", 1, &Acl::read_only(), -1);
        tree
    }

    /// Returns the number of znodes, including the reserved ones.
    #[expect(clippy::len_without_is_empty, reason = "a tree is never empty")]
    #[must_use]
    pub fn len(&self) -> usize {
        self.slab.len()
    }

    /// Returns how often a node was accessed since the tree was created. Every 256 bytes of a path count as another
    /// access. This measures work independently of the machine.
    #[must_use]
    pub(crate) fn visits(&self) -> u64 {
        self.slab.visits()
    }

    /// Returns the approximate size of the names and data of all nodes, in bytes.
    #[must_use]
    pub fn approximate_data_size(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of ephemeral nodes.
    #[must_use]
    pub(crate) fn ephemeral_count(&self) -> usize {
        self.ephemeral_count
    }

    /// Returns the sessions that have ephemerals, sorted, each with its number of ephemerals.
    #[doc(hidden)]
    pub fn ephemeral_owners(&self) -> impl ExactSizeIterator<Item = (SessionId, usize)> + '_ {
        self.ephemerals.iter().map(|(session, nodes)| (*session, nodes.len()))
    }

    /// Returns whether a session has at most `count` ephemerals.
    #[must_use]
    pub(crate) fn has_at_most_ephemerals(&self, session: SessionId, count: usize) -> bool {
        self.ephemerals.get(&session).is_none_or(|nodes| nodes.len() <= count)
    }

    /// Returns a page of at most `limit` of a session's ephemerals, in no particular order, and the cursor for the next
    /// page if there are more. `after` is the cursor of the previous page. A page also ends after about 64 KiB of paths.
    #[must_use]
    pub(crate) fn ephemerals_page(
        &self,
        session: SessionId,
        after: Option<u32>,
        limit: usize,
    ) -> (Vec<ZnodePath>, Option<u32>) {
        let from = after.map_or(Bound::Unbounded, |after| Bound::Excluded(NodeId(after)));
        let nodes = self.ephemerals.get(&session).into_iter();
        let mut rest = nodes.flat_map(|nodes| nodes.range((from, Bound::Unbounded)));
        let mut page = Vec::new();
        let mut len = 0;
        let mut last = after;
        while page.len() < limit
            && len < LISTED_LEN
            && let Some(id) = rest.next()
        {
            let path = self.path_of(*id);
            len += path.as_str().len();
            last = Some(id.0);
            page.push(path);
        }
        (page, if rest.next().is_some() { last } else { None })
    }

    /// Returns the paths of a session's ephemerals, sorted.
    #[must_use]
    pub fn ephemerals_of(&self, session: SessionId) -> Vec<ZnodePath> {
        let nodes = self.ephemerals.get(&session);
        let mut paths: Vec<ZnodePath> = nodes.into_iter().flatten().map(|id| self.path_of(*id)).collect();
        paths.sort_unstable();
        paths
    }

    /// Returns a digest of the tree. Equal trees have equal digests. Different trees have the same digest with a
    /// probability of 2^-64. The nodes below `/zookeeper/quota` are not included.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest.wrapping_add(self.touched_hash())
    }

    /// Returns `false` if a snapshot found nodes that do not match the digest, which means that memory was corrupted. The
    /// digest is updated with each transaction, and each complete snapshot computes it again from the nodes.
    #[must_use]
    pub(crate) fn is_intact(&self) -> bool {
        self.intact
    }

    /// Returns the stat and ACL of the node at `path`, without checking permissions.
    #[must_use]
    pub fn lookup(&self, path: &str) -> Option<(Stat, Acl)> {
        let node = self.slab.get(self.find(path)?);
        Some((node.stat(), self.acls.get(node.acl).clone()))
    }

    /// Returns the data of the node at `path`, without checking permissions. `None` if the node does not exist or has
    /// no data.
    #[must_use]
    pub fn data(&self, path: &str) -> Option<Bytes> {
        self.slab.get(self.find(path)?).read_data()
    }

    /// Returns whether everyone could find `path` by listing children, starting at the root. If the node does not
    /// exist, only the existing nodes above it matter.
    #[doc(hidden)]
    #[must_use]
    pub fn is_public(&self, path: &str) -> bool {
        let mut at = self.root;
        for name in path.split('/').skip(1) {
            if !self.acls.get(self.slab.get(at).acl).permits(Permissions::READ, &[]) {
                return false;
            }
            let Some(child) = self.names.find(&self.slab, at, name) else { return true };
            at = child;
        }
        true
    }

    /// Returns whether `path` is a reserved node, which cannot be deleted.
    pub(super) fn is_reserved(path: &str) -> bool {
        RESERVED.contains(&path)
    }

    /// Creates a tree without any nodes. The caller must add the reserved nodes before the tree is used.
    pub(super) fn bare(limits: TreeLimits) -> Self {
        Self {
            slab: Slab::default(),
            names: NameIndex::new(limits.lookup_seed),
            limits,
            acls: AclTable::default(),
            root: NodeId::NONE,
            zookeeper: NodeId::NONE,
            quota_root: NodeId::NONE,
            ephemerals: BTreeMap::new(),
            ephemeral_count: 0,
            due: BTreeSet::new(),
            quotas: QuotaTable::new(),
            digest: 0,
            touched: None,
            bytes: 0,
            snapshot: None,
            intact: true,
        }
    }

    /// Returns the node at `path`, or `None` if it does not exist or the path is invalid.
    pub(super) fn find(&self, path: &str) -> Option<NodeId> {
        let rest = path.strip_prefix('/')?;
        if rest.is_empty() {
            return Some(self.root);
        }
        self.slab.visit_text(path.len());
        // Names are short, so a plain loop finds their ends faster than `str::split` does.
        let mut names = rest.as_bytes().split(|byte| *byte == b'/');
        names.try_fold(self.root, |parent, name| self.names.find(&self.slab, parent, name))
    }

    #[expect(clippy::expect_used, reason = "every name was part of a valid path when its node was made")]
    pub(super) fn path_of(&self, id: NodeId) -> ZnodePath {
        let mut names = Vec::new();
        let mut at = id;
        while at != self.root {
            let node = self.slab.get(at);
            names.push(node.name());
            at = node.parent;
        }
        if names.is_empty() {
            return ZnodePath::root();
        }
        let mut path = String::with_capacity(names.iter().map(|name| name.len() + 1).sum());
        for name in names.into_iter().rev() {
            path.push('/');
            path.push_str(name);
        }
        self.slab.visit_text(path.len());
        ZnodePath::parse(path).expect("valid names should form a valid path")
    }

    /// Inserts a reserved node. This does not advance the parent's counter of created children, so the first sequential
    /// child of the root has sequence number 0.
    #[expect(clippy::expect_used, reason = "an empty slab has room for the four reserved nodes")]
    fn insert_reserved(
        &mut self,
        parent: NodeId,
        name: &str,
        ordinal: u64,
        acl: &Acl,
        aversion: i32,
    ) -> NodeId {
        debug_assert!(ordinal < FIRST_ORDINAL);
        let zxid = Zxid::ZERO;
        let time = WallTime::default();
        let new = NewNode { name, data: Some(&[]), kind: Kind::Persistent, zxid, time };
        let mut node = Node::new(new, parent, ordinal, self.acls.acquire(acl));
        node.extra_mut().aversion = aversion;
        let id = self.slab.insert(node).expect("a new slab should have room for the reserved nodes");
        if parent != NodeId::NONE {
            self.names.insert(parent, name.as_bytes(), id);
            let key = digest::key(&self.slab, self.slab.get(parent));
            self.slab.get_mut(parent).children_or_new(key).add(ordinal, id, name.as_bytes());
        }
        self.index_node(id);
        if parent != self.root {
            self.count(parent, Usage::of_node(0));
        }
        id
    }
}
