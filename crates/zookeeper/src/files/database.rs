use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate::types::{Acl, Lifetime, SessionId, Ttl, WallTime, Zxid};

use super::digest::TreeDigest;
use super::transaction::{Change, Transaction};
use crate::record::Record as _;
use crate::record::record_fields;

/// The state of a ZooKeeper server: its znodes and sessions.
///
/// Transactions can be applied to a fuzzy snapshot, in which some nodes already include later transactions. The final
/// state is still correct, because each transaction contains the new values themselves, not differences.
#[derive(Clone, Debug, Default)]
pub(super) struct Database {
    /// The znodes, keyed by path. The path of the root is empty.
    nodes: HashMap<Box<str>, Node>,
    /// The timeout of each session, in milliseconds.
    sessions: HashMap<SessionId, i32>,
    /// The paths of the ephemeral nodes.
    ephemerals: HashMap<SessionId, BTreeSet<Box<str>>>,
    /// The distinct ACLs, so that nodes with equal ACLs share one allocation.
    acls: HashSet<Acl>,
}

/// A znode.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) data: Option<Bytes>,
    /// `None` if the ACL is missing from the snapshot. This happens if the ACL was first used while the snapshot was
    /// being written. Replaying the log then sets it.
    pub(super) acl: Option<Acl>,
    pub(super) stat: Stat,
}

/// ZooKeeper's `StatPersisted`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Stat {
    pub(super) czxid: Zxid,
    pub(super) mzxid: Zxid,
    pub(super) ctime: WallTime,
    pub(super) mtime: WallTime,
    pub(super) version: i32,
    /// How many children were ever created. The `cversion` that clients see also counts deletions.
    pub(super) cversion: i32,
    pub(super) aversion: i32,
    /// The session of an ephemeral node. Special values mark container and TTL nodes.
    pub(super) owner: SessionId,
    pub(super) pzxid: Zxid,
}

record_fields!(Stat {
    czxid: Zxid,
    mzxid: Zxid,
    ctime: WallTime,
    mtime: WallTime,
    version: i32,
    cversion: i32,
    aversion: i32,
    owner: SessionId,
    pzxid: Zxid,
});

impl Stat {
    /// Returns the lifetime of the node, decoded from `owner`: persistent, ephemeral, container or TTL.
    pub(super) fn lifetime(&self) -> Lifetime {
        /// How many low bits of `owner` hold the TTL.
        const TTL_BITS: u32 = 40;
        let owner = self.owner.as_u64();
        let millis = owner & ((1 << TTL_BITS) - 1);
        match owner >> TTL_BITS {
            0 if owner == 0 => Lifetime::Persistent,
            0x80_0000 if millis == 0 => Lifetime::Container,
            // ZooKeeper 3.5.3 marked TTL nodes with 0x80 instead of 0xff.
            0xff_0000 | 0x80_0000 => {
                Ttl::new(Duration::from_millis(millis)).map_or(Lifetime::Persistent, Lifetime::Ttl)
            }
            _ => Lifetime::Ephemeral,
        }
    }
}

impl Database {
    pub(super) fn nodes(&self) -> &HashMap<Box<str>, Node> {
        &self.nodes
    }

    pub(super) fn into_nodes(self) -> impl Iterator<Item = (Box<str>, Node)> {
        self.nodes.into_iter()
    }

    pub(super) fn sessions(&self) -> &HashMap<SessionId, i32> {
        &self.sessions
    }

    pub(super) fn add_session(&mut self, session: SessionId, timeout_millis: i32) {
        self.sessions.insert(session, timeout_millis);
    }

    /// Returns whether the parent of `path` exists, or `path` is the root.
    pub(super) fn has_parent(&self, path: &str) -> bool {
        path.rsplit_once('/').map_or(path.is_empty(), |(parent, _)| self.nodes.contains_key(parent))
    }

    /// Adds a node, or replaces it.
    pub(super) fn insert(&mut self, path: Box<str>, node: Node) {
        let owner = node.stat.owner;
        if node.stat.lifetime() == Lifetime::Ephemeral {
            self.ephemerals.entry(owner).or_default().insert(path.clone());
        }
        if let Some(old) = self.nodes.insert(path.clone(), node)
            && old.stat.owner != owner
        {
            self.disown(old.stat.owner, &path);
        }
    }

    /// Applies a transaction of the log. A fuzzy snapshot may already include its changes.
    pub(super) fn apply(&mut self, transaction: Transaction) {
        let Transaction { zxid, session, time, change, .. } = transaction;
        self.apply_change(zxid, session, time, change);
    }

    /// Deletes the ephemeral nodes whose sessions have ended, as ZooKeeper does when it starts.
    pub(super) fn delete_orphans(&mut self, zxid: Zxid) {
        let owners = self.ephemerals.keys().copied();
        let ended: Vec<_> = owners.filter(|session| !self.sessions.contains_key(session)).collect();
        for session in ended {
            self.close_session(zxid, session);
        }
    }

    fn apply_change(&mut self, zxid: Zxid, session: SessionId, time: WallTime, change: Change) {
        match change {
            Change::None => {}
            Change::Create { path, data, acl, owner, created } => {
                let Some(parent) = self.parent_mut(&path) else { return };
                // Old versions of ZooKeeper wrote -1, which stands for the parent's `cversion` plus one.
                let created = if created == -1 { parent.cversion.wrapping_add(1) } else { created };
                if created > parent.cversion {
                    parent.cversion = created;
                    parent.pzxid = zxid;
                }
                let stat = Stat {
                    czxid: zxid,
                    mzxid: zxid,
                    ctime: time,
                    mtime: time,
                    version: 0,
                    cversion: 0,
                    aversion: 0,
                    owner,
                    pzxid: zxid,
                };
                // The snapshot may have the node already. Replacing it is safe, because the log also contains all later
                // changes to the node.
                let acl = Some(self.share(acl));
                self.insert(path, Node { data, acl, stat });
            }
            Change::Delete { path } => self.delete(zxid, &path),
            Change::SetData { path, data, version } => {
                if let Some(node) = self.node_mut(&path) {
                    node.data = data;
                    node.stat.version = version;
                    node.stat.mzxid = zxid;
                    node.stat.mtime = time;
                }
            }
            Change::SetAcl { path, acl, version } => {
                let acl = self.share(acl);
                if let Some(node) = self.node_mut(&path) {
                    node.acl = Some(acl);
                    node.stat.aversion = version;
                }
            }
            Change::Multi(changes) => {
                for change in changes {
                    self.apply_change(zxid, session, time, change);
                }
            }
            Change::CreateSession { timeout_millis } => self.add_session(session, timeout_millis),
            Change::CloseSession { ephemerals } => {
                for path in ephemerals {
                    self.delete(zxid, &path);
                }
                self.close_session(zxid, session);
            }
        }
    }

    fn close_session(&mut self, zxid: Zxid, session: SessionId) {
        self.sessions.remove(&session);
        for path in self.ephemerals.remove(&session).unwrap_or_default() {
            self.delete(zxid, &path);
        }
    }

    fn delete(&mut self, zxid: Zxid, path: &str) {
        let Some(parent) = self.parent_mut(path) else { return };
        // Update the parent even if the node is missing. The node may have been deleted just after a fuzzy snapshot
        // saved its parent. The snapshot then lacks the node, but still has the parent's old `pzxid`.
        parent.pzxid = parent.pzxid.max(zxid);
        if let Some(node) = self.nodes.remove(path) {
            self.disown(node.stat.owner, path);
        }
    }

    fn disown(&mut self, owner: SessionId, path: &str) {
        if let Some(paths) = self.ephemerals.get_mut(&owner) {
            paths.remove(path);
            if paths.is_empty() {
                self.ephemerals.remove(&owner);
            }
        }
    }

    fn node_mut(&mut self, path: &str) -> Option<&mut Node> {
        self.nodes.get_mut(if path == "/" { "" } else { path })
    }

    fn parent_mut(&mut self, path: &str) -> Option<&mut Stat> {
        let (parent, _) = path.rsplit_once('/')?;
        self.nodes.get_mut(parent).map(|node| &mut node.stat)
    }

    /// Interns `acl`, so that equal ACLs share one allocation.
    fn share(&mut self, acl: Acl) -> Acl {
        if let Some(known) = self.acls.get(&acl) {
            return known.clone();
        }
        self.acls.insert(acl.clone());
        acl
    }

    /// Returns whether ZooKeeper may have computed this digest. Up to Java 17, it hashes paths in the machine's charset, which has
    /// `?` for each character that it lacks. So this also tries ASCII and Latin-1.
    pub(super) fn has_digest(&self, digest: TreeDigest) -> bool {
        let has_other_bytes = || self.nodes.keys().any(|path| !path.is_ascii());
        digest == self.digest(digest.zxid)
            || has_other_bytes()
                && [0x7f, 0xff].into_iter().any(|last| digest == self.digest_in(digest.zxid, Some(last)))
    }

    /// Computes the digest: the sum of one checksum for each node. Nodes below `/zookeeper` are excluded.
    pub(super) fn digest(&self, zxid: Zxid) -> TreeDigest {
        self.digest_in(zxid, None)
    }

    /// Computes the digest with paths in UTF-8, or in a charset of one byte that ends with `last`.
    fn digest_in(&self, zxid: Zxid, last: Option<u8>) -> TreeDigest {
        let mut stat = BytesMut::new();
        let mut value = 0_i64;
        for (path, node) in self.nodes().iter().filter(|(path, _)| !path.starts_with("/zookeeper/")) {
            let mut checksum = crc32fast::Hasher::new();
            match last {
                None => checksum.update(path.as_bytes()),
                Some(last) => {
                    let byte =
                        |character| u8::try_from(character).ok().filter(|byte| *byte <= last).unwrap_or(b'?');
                    checksum.update(&path.chars().map(byte).collect::<Vec<_>>());
                }
            }
            checksum.update(node.data.as_deref().unwrap_or_default());
            stat.clear();
            for zxid in [node.stat.czxid, node.stat.mzxid, node.stat.pzxid] {
                zxid.encode(&mut stat);
            }
            for time in [node.stat.ctime, node.stat.mtime] {
                time.encode(&mut stat);
            }
            for version in [node.stat.version, node.stat.cversion, node.stat.aversion] {
                stat.put_i32(version);
            }
            node.stat.owner.encode(&mut stat);
            checksum.update(&stat);
            value = value.wrapping_add(i64::from(checksum.finalize()));
        }
        TreeDigest { zxid, value }
    }
}
