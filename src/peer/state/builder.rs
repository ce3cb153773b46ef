//! Builds a replicated state from the nodes and sessions of another system.

use std::mem;

use bytes::Bytes;
use thiserror::Error;

use crate::codec::MAX_BODY_LEN;
use crate::machine::Installed;
use crate::session::Sessions;
use crate::tree::{Tree, TreeLimits};
use crate::types::{
    Acl, Change, EntryId, ErrorCode, Lifetime, Lineage, Password, SessionId, SnapshotChunk, Txn, WallTime,
    ZnodePath, Zxid,
};

use super::ReplicatedState;
use super::replicated::FIRST_LEVEL;
use super::snapshot::SnapshotWriter;

/// The largest size of a node's name and data together, in bytes. This is half of a snapshot record; the other half is
/// reserved for the ACL.
const MAX_NODE_LEN: usize = MAX_BODY_LEN / 2;

/// The size of the chunks of the snapshot, in bytes.
const CHUNK_LEN: usize = 1 << 20;

/// A copy of a znode, with everything that its [`Stat`](crate::types::Stat) shows.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeCopy {
    /// The path.
    pub path: ZnodePath,
    /// The data.
    pub data: Option<Bytes>,
    /// The ACL.
    pub acl: Acl,
    /// Whether the node is persistent, ephemeral, a container or a TTL node.
    pub lifetime: Lifetime,
    /// The session that owns an ephemeral node, or [`SessionId::NONE`] for any other node.
    pub owner: SessionId,
    /// The transaction that created the node.
    pub czxid: Zxid,
    /// The transaction that last changed the data.
    pub mzxid: Zxid,
    /// The transaction that last created or deleted a child.
    pub pzxid: Zxid,
    /// When the node was created.
    pub ctime: WallTime,
    /// When the data last changed.
    pub mtime: WallTime,
    /// How often the data was changed.
    pub version: i32,
    /// How often the ACL was changed.
    pub aversion: i32,
    /// How many children were ever created. This is also the next sequence number.
    pub children_created: u32,
}

/// Why a node cannot be part of a state. The builder is unchanged, except that the node may exist without its data.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum BuildError {
    /// The node is too large.
    #[error("its name and data have {0} bytes together; at most {MAX_NODE_LEN} are possible")]
    TooLong(usize),
    /// An ephemeral node belongs to a session that was not added.
    #[error("it belongs to session {0}, which does not exist")]
    NoSession(SessionId),
    /// The node cannot be created at its path, for example because its parent is missing.
    #[error("it cannot be created: {0}")]
    Refused(ErrorCode),
}

/// Builds the state of a new ensemble from copies of sessions and nodes, for example those of a ZooKeeper ensemble.
///
/// Clients see no difference: they keep their sessions, and every node has the same [`Stat`](crate::types::Stat).
///
/// ```
/// use quorate::peer::StateBuilder;
/// use quorate::types::{EntryId, LeadershipId, Password};
/// use quorate::{Epoch, SessionId, WallTime, Zxid};
///
/// let mut state = StateBuilder::new(7);
/// state.add_session(SessionId::from_u64(9), 10_000, Password::new([1; 16]));
/// // … and `add_node` for each node.
/// let last = EntryId { zxid: Zxid::new(Epoch::new(2), 70), leadership: LeadershipId::new(7) };
/// let end = EntryId { zxid: Zxid::new(Epoch::new(3), 1), leadership: LeadershipId::new(8) };
/// let chunks = state.finish(last, end, WallTime::from_millis(1_800_000_000_000));
/// assert!(chunks.last().is_some_and(|chunk| chunk.last));
/// ```
#[doc(hidden)]
#[derive(Debug)]
pub struct StateBuilder {
    state: ReplicatedState,
    /// The nodes that had children, with `children_created` and `pzxid`. `finish` sets these two values at the end,
    /// because each new child changes them.
    parents: Vec<(ZnodePath, u32, Zxid)>,
    /// The changes of the last transaction. A scratch buffer, kept to reuse its allocation.
    changes: Vec<Change>,
}

impl StateBuilder {
    /// Creates a builder with the reserved nodes and without sessions. `seed` is a random number. It protects the hash
    /// tables from names that were chosen to collide, and has no effect on the result.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let tree = Tree::new(TreeLimits { lookup_seed: seed, ..TreeLimits::default() });
        let sessions = Sessions::new();
        let lineage = Lineage::default();
        let state = ReplicatedState {
            tree,
            sessions,
            machines: Installed::default(),
            applied: Zxid::ZERO,
            feature_level: FIRST_LEVEL,
            lineage,
        };
        Self { state, parents: Vec::new(), changes: Vec::new() }
    }

    /// Adds a session. Its client resumes it with this password. A timeout of 0 is changed to 1 ms.
    pub fn add_session(&mut self, id: SessionId, timeout_millis: u32, password: Password) {
        self.state.sessions.create(id, timeout_millis.max(1), password);
    }

    /// Adds a node. Its parent and its session must have been added before. The children of a node are listed in the
    /// order in which they were added.
    ///
    /// The reserved nodes exist already. Their data, ACL and versions are replaced.
    ///
    /// # Errors
    ///
    /// Returns an error if the node is too large, or if its parent or its session does not exist.
    pub fn add_node(&mut self, node: NodeCopy) -> Result<(), BuildError> {
        let NodeCopy { path, data, acl, lifetime, owner, czxid, mzxid, pzxid, .. } = node;
        let len = path.name().len() + data.as_ref().map_or_default(Bytes::len);
        if len > MAX_NODE_LEN {
            return Err(BuildError::TooLong(len));
        }
        if lifetime == Lifetime::Ephemeral && self.state.sessions.get(owner).is_none() {
            return Err(BuildError::NoSession(owner));
        }
        if node.children_created > 0 || pzxid != czxid {
            self.parents.push((path.clone(), node.children_created, pzxid));
        }
        let create = Txn::Create { path: path.clone(), data: None, acl: acl.clone(), lifetime };
        match self.apply(czxid, node.ctime, owner, &create) {
            Ok(()) | Err(BuildError::Refused(ErrorCode::NodeExists)) => {}
            Err(error) => return Err(error),
        }
        let set_data = Txn::SetData { path: path.clone(), data, version: node.version };
        self.apply(mzxid, node.mtime, SessionId::NONE, &set_data)?;
        let set_acl = Txn::SetAcl { path, acl, version: node.aversion };
        self.apply(mzxid, node.mtime, SessionId::NONE, &set_acl)
    }

    /// Returns the state as a snapshot, chunk by chunk.
    ///
    /// For the new ensemble, the whole history so far is one transaction, which `end` identifies. Its epoch must be
    /// later than every epoch that clients have seen: a server refuses clients that have seen a later state than its
    /// own.
    ///
    /// `last` is the last transaction of the old ensemble that the state includes. Clients that have seen a later
    /// transaction cannot resume their sessions, which shows them that writes were lost.
    ///
    /// The grace period of containers that have lost their last child starts at `now`.
    #[must_use]
    pub fn finish(mut self, last: EntryId, end: EntryId, now: WallTime) -> SnapshotChunks {
        for (path, created, pzxid) in mem::take(&mut self.parents) {
            self.state.tree.set_children_history(path.as_str(), u64::from(created), pzxid, now);
        }
        self.state.applied = end.zxid;
        let mut lineage = Lineage::default();
        lineage.push(last);
        lineage.push(end);
        let writer = SnapshotWriter::begin(&mut self.state, lineage);
        SnapshotChunks { state: self.state, writer: Some(writer) }
    }

    fn apply(&mut self, zxid: Zxid, time: WallTime, owner: SessionId, txn: &Txn) -> Result<(), BuildError> {
        self.changes.clear();
        let result = self.state.tree.apply(zxid, owner, time, txn, &mut self.changes);
        result.map(drop).map_err(|refusal| BuildError::Refused(refusal.code))
    }
}

/// The chunks of a snapshot, in order.
#[derive(Debug)]
pub struct SnapshotChunks {
    state: ReplicatedState,
    /// `None` after the last chunk.
    writer: Option<SnapshotWriter>,
}

impl Iterator for SnapshotChunks {
    type Item = SnapshotChunk;

    fn next(&mut self) -> Option<SnapshotChunk> {
        let chunk = self.writer.as_mut()?.next_chunk(&mut self.state, CHUNK_LEN)?;
        if chunk.last {
            self.writer = None;
        }
        Some(chunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::{Ensemble, PeerConfig, StateRestore};
    use crate::types::{ClusterId, Epoch, LeadershipId, ServerId, Stat};

    fn zxid(number: u64) -> Zxid {
        Zxid::from_u64(number)
    }

    fn node(path: &str, created: u64, children_created: u32) -> NodeCopy {
        NodeCopy {
            path: ZnodePath::parse(path).unwrap(),
            data: Some(Bytes::from(path.to_owned())),
            acl: Acl::read_only(),
            lifetime: Lifetime::Persistent,
            owner: SessionId::NONE,
            czxid: zxid(created),
            mzxid: zxid(created + 10),
            pzxid: zxid(created + 20),
            ctime: WallTime::from_millis(5),
            mtime: WallTime::from_millis(6),
            version: 7,
            aversion: 8,
            children_created,
        }
    }

    fn restore(builder: StateBuilder) -> ReplicatedState {
        let [last, end] = [(1, 90), (2, 1)].map(|(epoch, counter)| EntryId {
            zxid: Zxid::new(Epoch::new(epoch), counter),
            leadership: LeadershipId::new(epoch.into()),
        });
        let server = ServerId::new(1);
        let config = PeerConfig::new(ClusterId::new(1), server, Ensemble::majority([server]), [0; 32]);
        let mut restore = StateRestore::new(&config);
        for chunk in builder.finish(last, end, WallTime::from_millis(9)) {
            restore.feed(&chunk).unwrap();
        }
        restore.finish().unwrap()
    }

    #[test]
    fn copied_nodes_have_the_same_stat() {
        let mut builder = StateBuilder::new(3);
        let session = SessionId::from_u64(0x1000_0000_0001);
        builder.add_session(session, 4_000, Password::new([9; 16]));
        builder.add_node(node("/", 0, 5)).unwrap();
        builder.add_node(node("/a", 40, 9)).unwrap();
        let ephemeral = NodeCopy { lifetime: Lifetime::Ephemeral, owner: session, ..node("/a/b", 41, 0) };
        builder.add_node(ephemeral).unwrap();
        let state = restore(builder);
        assert_eq!(state.applied(), Zxid::new(Epoch::new(2), 1));
        for (counter, is_included) in [(90, true), (91, false)] {
            assert_eq!(state.lineage.includes(Zxid::new(Epoch::new(1), counter)), is_included);
        }
        let session_copy = state.sessions.get(session).unwrap();
        assert_eq!(session_copy.timeout_millis(), 4_000);
        assert!(session_copy.verify(&Password::new([9; 16])));
        let (stat, acl) = state.tree.lookup("/a").unwrap();
        let expected = Stat {
            czxid: zxid(40),
            mzxid: zxid(50),
            pzxid: zxid(60),
            ctime: WallTime::from_millis(5),
            mtime: WallTime::from_millis(6),
            version: 7,
            cversion: 17,
            aversion: 8,
            ephemeral_owner: SessionId::NONE,
            data_length: 2,
            num_children: 1,
        };
        assert_eq!((stat, acl), (expected, Acl::read_only()));
        let (root, _) = state.tree.lookup("/").unwrap();
        assert_eq!((root.version, root.cversion, root.pzxid), (7, 8, zxid(20)));
        assert_eq!(state.tree.lookup("/a/b").unwrap().0.ephemeral_owner, session);
        assert_eq!(state.tree.ephemerals_of(session).len(), 1);
    }

    #[test]
    fn node_without_parent_or_session_is_refused() {
        let mut builder = StateBuilder::new(3);
        assert_eq!(builder.add_node(node("/a/b", 1, 0)), Err(BuildError::Refused(ErrorCode::NoNode)));
        let owner = SessionId::from_u64(5);
        let ephemeral = NodeCopy { lifetime: Lifetime::Ephemeral, owner, ..node("/a", 1, 0) };
        assert_eq!(builder.add_node(ephemeral), Err(BuildError::NoSession(owner)));
        let large = NodeCopy { data: Some(vec![0; MAX_NODE_LEN].into()), ..node("/a", 1, 0) };
        assert_eq!(builder.add_node(large), Err(BuildError::TooLong(MAX_NODE_LEN + 1)));
    }

    #[test]
    fn empty_container_stays_for_its_grace_time() {
        let mut builder = StateBuilder::new(3);
        for (path, children_created) in [("/emptied", 1), ("/never-used", 0)] {
            let container = NodeCopy { lifetime: Lifetime::Container, ..node(path, 1, children_created) };
            builder.add_node(container).unwrap();
        }
        let tree = restore(builder).tree;
        let grace = TreeLimits::default().container_grace.as_millis() as i64;
        assert_eq!(tree.next_reap_time(), Some(WallTime::from_millis(9 + grace)));
        assert_eq!(
            tree.nodes_to_reap(WallTime::from_millis(i64::MAX), 9),
            [ZnodePath::parse("/emptied").unwrap()]
        );
    }

    #[test]
    fn parent_has_created_at_least_its_children() {
        let mut builder = StateBuilder::new(3);
        for (path, children_created) in [("/a", 1), ("/a/b", 0), ("/a/c", 0)] {
            builder.add_node(node(path, 1, children_created)).unwrap();
        }
        let state = restore(builder);
        assert_eq!(state.tree.lookup("/a").unwrap().0.cversion, 2);
    }
}
