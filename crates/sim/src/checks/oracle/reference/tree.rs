use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use quorate::types::{
    Acl, Change, ChangeKind, Lifetime, SessionId, Stat, Txn, WallTime, WriteResult, ZnodePath, Zxid,
};

/// The reference tree. It is as simple as possible, and keeps every version of every path. It shares no code with the
/// tree of the servers, so that neither can hide the other's mistakes.
#[derive(Default)]
pub(super) struct ReferenceTree {
    /// The versions of each path, oldest first. A transaction leaves at most one version of a path.
    nodes: BTreeMap<String, Vec<Version>>,
    children: BTreeMap<String, Children>,
    /// The ephemerals of each session, with the zxid of their creation. `past_owned` has the deleted ones, with the
    /// zxids of their creation and deletion.
    owned: BTreeMap<SessionId, BTreeMap<String, Zxid>>,
    past_owned: BTreeMap<SessionId, Vec<(String, Zxid, Zxid)>>,
    node_count: usize,
    /// The history of `node_count`: each zxid at which it changed, and the new value.
    populations: Vec<(Zxid, usize)>,
}

struct Version {
    since: Zxid,
    node: Option<Arc<ReferenceNode>>,
}

/// The current and the deleted children of a path. Each has an ordinal (its position in creation order), a name, the
/// zxid of its creation and, if deleted, the zxid of its deletion.
#[derive(Default)]
struct Children {
    alive: BTreeMap<u64, (Box<str>, Zxid)>,
    dead: Vec<(u64, Box<str>, Zxid, Zxid)>,
}

/// One version of a node.
#[derive(Clone, Debug)]
pub(super) struct ReferenceNode {
    pub(super) data: Option<Bytes>,
    pub(super) acl: Acl,
    pub(super) lifetime: Lifetime,
    pub(super) stat: Stat,
    /// How many children were ever created below this node.
    pub(super) created: u64,
    ordinal: u64,
}

/// The position of a transaction, its session, and the time when it was proposed.
pub(super) struct TxnHeader {
    pub(super) zxid: Zxid,
    pub(super) session: SessionId,
    pub(super) time: WallTime,
}

/// The name of a violated rule, and a description of the violation.
pub(super) type Violation = (&'static str, String);

impl ReferenceTree {
    /// Creates the tree before the first transaction.
    pub(super) fn new() -> Self {
        let mut tree = Self::default();
        let reserved =
            [("/", Acl::open(), 0), ("/zookeeper", Acl::open(), 0), ("/zookeeper/quota", Acl::open(), 0)];
        let config = ("/zookeeper/config", Acl::read_only(), 1);
        for (path, acl, ordinal) in reserved.into_iter().chain([config]) {
            let children = match path {
                "/" => 1,
                "/zookeeper" => 2,
                _ => 0,
            };
            let stat = Stat {
                czxid: Zxid::ZERO,
                mzxid: Zxid::ZERO,
                pzxid: Zxid::ZERO,
                ctime: WallTime::default(),
                mtime: WallTime::default(),
                version: 0,
                // As in ZooKeeper, `cversion` is twice the number of creates minus the number of children. No
                // transaction has created the reserved children, so it is negative if there are any.
                cversion: -children,
                // In ZooKeeper, too, the config node starts with the ACL version -1.
                aversion: if path == "/zookeeper/config" { -1 } else { 0 },
                ephemeral_owner: SessionId::NONE,
                data_length: 0,
                num_children: children,
            };
            let data = Some(Bytes::new());
            let lifetime = Lifetime::Persistent;
            tree.put(
                path,
                Zxid::ZERO,
                Some(ReferenceNode { data, acl, lifetime, stat, created: 0, ordinal }),
            );
            if let Some((parent, name)) = split(path) {
                let children = tree.children.entry(parent.to_owned()).or_default();
                children.alive.insert(ordinal, (name.into(), Zxid::ZERO));
            }
        }
        tree
    }

    /// Returns the current number of nodes.
    pub(super) fn node_count(&self) -> usize {
        self.node_count
    }

    /// Returns the latest version of the node at `path`.
    pub(super) fn latest(&self, path: &str) -> Option<&Arc<ReferenceNode>> {
        self.nodes.get(path)?.last()?.node.as_ref()
    }

    /// Returns the node at `path` as it was right after the transaction at `zxid`.
    pub(super) fn at(&self, path: &str, zxid: Zxid) -> Option<&Arc<ReferenceNode>> {
        let versions = self.nodes.get(path)?;
        let index = versions.partition_point(|version| version.since <= zxid).checked_sub(1)?;
        versions.get(index)?.node.as_ref()
    }

    /// Returns the children of `path` at `zxid` with their ordinals, in the order of their creation.
    pub(super) fn children_at(&self, path: &str, zxid: Zxid) -> Vec<(u64, Box<str>)> {
        let Some(children) = self.children.get(path) else { return Vec::new() };
        let alive = children.alive.iter().filter(|(_, (_, born))| *born <= zxid);
        let mut found: Vec<_> = alive.map(|(ordinal, (name, _))| (*ordinal, name.clone())).collect();
        // Deleted children matter only if the list of children may have changed after `zxid`.
        if self.latest(path).is_none_or(|node| node.stat.pzxid > zxid) {
            let dead = children.dead.iter().filter(|(_, _, born, died)| *born <= zxid && zxid < *died);
            found.extend(dead.map(|(ordinal, name, _, _)| (*ordinal, name.clone())));
            found.sort_unstable();
        }
        found
    }

    /// Returns the ephemerals of a session at `zxid`, sorted.
    pub(super) fn ephemerals_at(&self, session: SessionId, zxid: Zxid) -> BTreeSet<&str> {
        let owned = self.owned.get(&session).into_iter().flatten();
        let owned = owned.filter(|(_, born)| **born <= zxid).map(|(path, _)| path.as_str());
        let past_owned = self.past_owned.get(&session).into_iter().flatten();
        let past_owned = past_owned.filter(|(_, born, died)| *born <= zxid && zxid < *died);
        owned.chain(past_owned.map(|(path, _, _)| path.as_str())).collect()
    }

    /// Returns the number of nodes below `path` at `zxid`.
    pub(super) fn count_below(&self, path: &str, zxid: Zxid) -> usize {
        if path == "/" {
            let index = self.populations.partition_point(|(since, _)| *since <= zxid).checked_sub(1);
            let all = index.and_then(|index| self.populations.get(index));
            return all.map_or_default(|(_, all)| all.saturating_sub(1));
        }
        self.below(path).filter(|below| self.at(below, zxid).is_some()).count()
    }

    /// Returns the size of the data at and below `path` at `zxid`.
    pub(super) fn bytes_within(&self, path: &str, zxid: Zxid) -> i64 {
        let all = self.below(path).chain([path]).filter_map(|path| self.at(path, zxid));
        all.map(|node| i64::from(node.stat.data_length)).sum()
    }

    /// Applies a transaction and returns its result. Children are deleted before their parents.
    pub(super) fn apply(
        &mut self,
        header: &TxnHeader,
        txn: &Txn,
        changes: &mut Vec<Change>,
    ) -> Result<WriteResult, Violation> {
        match txn {
            Txn::Create { path, data, acl, lifetime } => {
                self.create(header, path, data.as_ref(), acl, *lifetime, changes)
            }
            Txn::Delete { path } => {
                self.delete(header, path, changes)?;
                Ok(WriteResult::Deleted)
            }
            Txn::DeleteTree { path } => {
                let mut paths: Vec<String> = self.below(path.as_str()).map(str::to_owned).collect();
                paths.retain(|path| self.latest(path).is_some());
                // In reverse order, a path comes before its ancestors.
                let below: Vec<_> = paths.iter().rev().filter_map(|path| path.parse().ok()).collect();
                for path in below.iter().chain([path]) {
                    self.delete(header, path, changes)?;
                }
                Ok(WriteResult::TreeDeleted { count: u32::try_from(below.len() + 1).unwrap_or(u32::MAX) })
            }
            Txn::SetData { path, data, version } => {
                let mut node = self.existing(path)?;
                // When the counter wraps, it skips -1, which means "any version".
                let follows = node.stat.version.wrapping_add(1);
                let is_of_machine = path.as_str().starts_with("/zookeeper/machines/");
                if *version != follows && !(follows == -1 && *version == 0) && !is_of_machine {
                    let what = format!("{path} goes from version {} to {version}", node.stat.version);
                    return Err(("StatRules", what));
                }
                if data.is_some() {
                    Self::check_lasting(path, &node)?;
                }
                node.data.clone_from(data);
                node.stat.version = *version;
                node.stat.mzxid = header.zxid;
                node.stat.mtime = header.time;
                node.stat.data_length = length(data.as_ref());
                let stat = node.stat;
                let acl = node.acl.clone();
                self.put(path.as_str(), header.zxid, Some(node));
                changes.push(Change {
                    zxid: header.zxid,
                    path: path.clone(),
                    kind: ChangeKind::DataChanged,
                    acl,
                });
                Ok(WriteResult::DataSet(stat))
            }
            Txn::SetAcl { path, acl, version } => {
                let mut node = self.existing(path)?;
                let follows = node.stat.aversion.wrapping_add(1);
                if *version != follows && !(follows == -1 && *version == 0) {
                    let what = format!("{path} goes from ACL version {} to {version}", node.stat.aversion);
                    return Err(("StatRules", what));
                }
                Self::check_lasting(path, &node)?;
                node.acl = acl.clone();
                node.stat.aversion = *version;
                let stat = node.stat;
                self.put(path.as_str(), header.zxid, Some(node));
                Ok(WriteResult::AclSet(stat))
            }
            Txn::SetDataAndRetain { path, data, version } => {
                self.retain(header, path)?;
                self.apply(
                    header,
                    &Txn::SetData { path: path.clone(), data: data.clone(), version: *version },
                    changes,
                )
            }
            Txn::SetAclAndRetain { path, acl, version } => {
                self.retain(header, path)?;
                self.apply(
                    header,
                    &Txn::SetAcl { path: path.clone(), acl: acl.clone(), version: *version },
                    changes,
                )
            }
            Txn::Check | Txn::FeatureLevel(_) => Ok(WriteResult::Checked),
            Txn::Multi(txns) => {
                let results = txns.iter().map(|txn| self.apply(header, txn, changes));
                results.collect::<Result<_, _>>().map(WriteResult::Multi)
            }
            Txn::CloseSession { ephemerals } => {
                let owned = self.owned.get(&header.session);
                let paths: Vec<_> =
                    owned.into_iter().flat_map(BTreeMap::keys).filter_map(|path| path.parse().ok()).collect();
                if paths.len() as u64 != *ephemerals {
                    let what = format!(
                        "the transaction that closes session {} counts {ephemerals} ephemerals, but the session owns {paths:?}",
                        header.session
                    );
                    return Err(("EphemeralsEnd", what));
                }
                for path in &paths {
                    self.delete(header, path, changes)?;
                }
                Ok(WriteResult::Checked)
            }
            Txn::DeleteEphemerals { paths } => {
                let owned = self.owned.get(&header.session);
                if let Some(foreign) =
                    paths.iter().find(|path| !owned.is_some_and(|owned| owned.contains_key(path.as_str())))
                {
                    let what = format!(
                        "{foreign} is deleted with session {}, which does not own it",
                        header.session
                    );
                    return Err(("EphemeralsEnd", what));
                }
                for path in paths {
                    self.delete(header, path, changes)?;
                }
                Ok(WriteResult::Checked)
            }
            Txn::CreateSession { .. } | Txn::Refused(_) | Txn::Repeated => Ok(WriteResult::Checked),
        }
    }

    fn retain(&mut self, header: &TxnHeader, path: &ZnodePath) -> Result<(), Violation> {
        let node = self.existing(path)?;
        if node.lifetime != Lifetime::Container {
            return Err(("TreeRules", format!("{path} is made persistent, but is no container")));
        }
        self.put(path.as_str(), header.zxid, Some(ReferenceNode { lifetime: Lifetime::Persistent, ..node }));
        Ok(())
    }

    /// Checks that nothing is stored in a container without data.
    fn check_lasting(path: &ZnodePath, node: &ReferenceNode) -> Result<(), Violation> {
        if node.lifetime == Lifetime::Container && node.data.is_none() {
            return Err(("TreeRules", format!("{path} gets data or an ACL, but remains a container")));
        }
        Ok(())
    }

    fn create(
        &mut self,
        header: &TxnHeader,
        path: &ZnodePath,
        data: Option<&Bytes>,
        acl: &Acl,
        lifetime: Lifetime,
        changes: &mut Vec<Change>,
    ) -> Result<WriteResult, Violation> {
        let parent = path.parent().ok_or_else(|| ("TreeRules", "the root is created".to_owned()))?;
        if self.latest(path.as_str()).is_some() {
            return Err(("TreeRules", format!("{path} is created, but exists")));
        }
        let mut parent_node = self.existing(&parent)?;
        if parent_node.lifetime == Lifetime::Ephemeral {
            return Err(("TreeRules", format!("{path} is created below an ephemeral node")));
        }
        parent_node.created += 1;
        parent_node.stat.cversion = parent_node.stat.cversion.wrapping_add(1);
        parent_node.stat.num_children += 1;
        parent_node.stat.pzxid = header.zxid;
        let ordinal = parent_node.created + 1;
        let parent_acl = parent_node.acl.clone();
        self.put(parent.as_str(), header.zxid, Some(parent_node));
        let owner = if lifetime == Lifetime::Ephemeral { header.session } else { SessionId::NONE };
        let stat = Stat {
            czxid: header.zxid,
            mzxid: header.zxid,
            pzxid: header.zxid,
            ctime: header.time,
            mtime: header.time,
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: owner,
            data_length: length(data),
            num_children: 0,
        };
        let node =
            ReferenceNode { data: data.cloned(), acl: acl.clone(), lifetime, stat, created: 0, ordinal };
        self.put(path.as_str(), header.zxid, Some(node));
        let siblings = self.children.entry(parent.as_str().to_owned()).or_default();
        siblings.alive.insert(ordinal, (path.name().into(), header.zxid));
        if lifetime == Lifetime::Ephemeral {
            self.owned.entry(owner).or_default().insert(path.as_str().to_owned(), header.zxid);
        }
        let kind = ChangeKind::Created { parent_acl };
        changes.push(Change { zxid: header.zxid, path: path.clone(), kind, acl: acl.clone() });
        Ok(WriteResult::Created { path: path.clone(), stat })
    }

    fn delete(
        &mut self,
        header: &TxnHeader,
        path: &ZnodePath,
        changes: &mut Vec<Change>,
    ) -> Result<(), Violation> {
        let node = self.existing(path)?;
        let parent = path.parent().ok_or_else(|| ("TreeRules", "the root is deleted".to_owned()))?;
        if node.stat.num_children > 0 {
            return Err(("TreeRules", format!("{path} is deleted, but has children")));
        }
        let mut parent_node = self.existing(&parent)?;
        parent_node.stat.cversion = parent_node.stat.cversion.wrapping_add(1);
        parent_node.stat.num_children -= 1;
        parent_node.stat.pzxid = header.zxid;
        let parent_acl = parent_node.acl.clone();
        self.put(parent.as_str(), header.zxid, Some(parent_node));
        self.put(path.as_str(), header.zxid, None);
        if let Some(siblings) = self.children.get_mut(parent.as_str())
            && let Some((name, born)) = siblings.alive.remove(&node.ordinal)
        {
            siblings.dead.push((node.ordinal, name, born, header.zxid));
        }
        let owner = node.stat.ephemeral_owner;
        if let Some(born) = self.owned.get_mut(&owner).and_then(|owned| owned.remove(path.as_str())) {
            self.past_owned.entry(owner).or_default().push((path.as_str().to_owned(), born, header.zxid));
        }
        let kind = ChangeKind::Deleted { parent_acl };
        changes.push(Change { zxid: header.zxid, path: path.clone(), kind, acl: node.acl });
        Ok(())
    }

    fn existing(&self, path: &ZnodePath) -> Result<ReferenceNode, Violation> {
        let node = self.latest(path.as_str()).map(|node| ReferenceNode::clone(node));
        node.ok_or_else(|| ("TreeRules", format!("{path} is changed, but does not exist")))
    }

    fn put(&mut self, path: &str, since: Zxid, node: Option<ReferenceNode>) {
        let node = node.map(Arc::new);
        let before = self.latest(path).is_some();
        self.node_count = self.node_count + usize::from(node.is_some()) - usize::from(before);
        match self.populations.last_mut() {
            Some((at, node_count)) if *at == since => *node_count = self.node_count,
            _ if node.is_some() != before => self.populations.push((since, self.node_count)),
            _ => {}
        }
        if let Some(versions) = self.nodes.get_mut(path) {
            match versions.last_mut() {
                Some(last) if last.since == since => last.node = node,
                _ => versions.push(Version { since, node }),
            }
        } else {
            self.nodes.insert(path.to_owned(), vec![Version { since, node }]);
        }
    }

    /// Returns all paths that ever existed below `path`, in order.
    fn below<'a>(&'a self, path: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let prefix = if path == "/" { "/".to_owned() } else { format!("{path}/") };
        let from = std::ops::Bound::Excluded(prefix.as_str());
        let range = self.nodes.range::<str, _>((from, std::ops::Bound::Unbounded));
        range.map(|(path, _)| path.as_str()).take_while(move |path| path.starts_with(&prefix))
    }
}

fn split(path: &str) -> Option<(&str, &str)> {
    match path.rsplit_once('/')? {
        (_, "") => None,
        ("", name) => Some(("/", name)),
        parts => Some(parts),
    }
}

fn length(data: Option<&Bytes>) -> i32 {
    data.map_or_default(|data| i32::try_from(data.len()).unwrap_or(i32::MAX))
}
