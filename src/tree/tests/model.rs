//! A simple and slow model of the tree: a map from paths to nodes, copied before every write.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::types::{
    Acl, AclEntry, Caller, CreateMode, ErrorCode, ExpectedVersion, Lifetime, Permissions, Read, ReadResult,
    Refusal, RequestPath, SessionId, Stat, WallTime, Write, WriteResult, ZnodePath, Zxid,
};

#[derive(Clone)]
struct Node {
    data: Option<Bytes>,
    acl: Acl,
    lifetime: Lifetime,
    owner: SessionId,
    /// The node's position in the order of creation.
    place: u64,
    created: u64,
    stat: Stat,
}

#[derive(Clone)]
pub(super) struct Model {
    nodes: BTreeMap<String, Node>,
    made: u64,
}

impl Model {
    pub(super) fn new() -> Self {
        let mut model = Self { nodes: BTreeMap::new(), made: 0 };
        for (path, acl) in [
            ("/", Acl::open()),
            ("/zookeeper", Acl::open()),
            ("/zookeeper/quota", Acl::open()),
            ("/zookeeper/config", Acl::read_only()),
        ] {
            model.make(
                path,
                Some(Bytes::new()),
                acl,
                Lifetime::Persistent,
                SessionId::NONE,
                Zxid::ZERO,
                WallTime::default(),
            );
        }
        // ZooKeeper reports an ACL version of -1 for this node.
        model.nodes.entry("/zookeeper/config".into()).and_modify(|node| node.stat.aversion = -1);
        model
    }

    pub(super) fn write(
        &mut self,
        caller: &Caller,
        zxid: Zxid,
        time: WallTime,
        write: &Write,
    ) -> Result<WriteResult, Refusal> {
        let before = self.clone();
        let result = match write {
            Write::Multi(writes) => {
                let mut done = Vec::new();
                let mut failed = None;
                for (index, write) in writes.iter().enumerate() {
                    match self.write_one(caller, zxid, time, write) {
                        Ok(written) => done.push(written),
                        Err(code) => {
                            failed = Some(Refusal { code, operation: Some(index as u32) });
                            break;
                        }
                    }
                }
                failed.map_or(Ok(WriteResult::Multi(done)), Err)
            }
            write => self.write_one(caller, zxid, time, write).map_err(Refusal::from),
        };
        if result.is_err() {
            *self = before;
        }
        result
    }

    pub(super) fn close(&mut self, session: SessionId, zxid: Zxid) -> Vec<ZnodePath> {
        let gone: Vec<String> = self
            .nodes
            .iter()
            .filter(|(_, node)| node.owner == session)
            .map(|(path, _)| path.clone())
            .collect();
        for path in &gone {
            self.drop(path, zxid);
        }
        gone.iter().map(|path| ZnodePath::parse(path).unwrap()).collect()
    }

    pub(super) fn nodes_to_reap(&self, now: WallTime) -> Vec<String> {
        let due = self.nodes.iter().filter(|(path, node)| {
            self.children(path).is_empty()
                && match node.lifetime {
                    Lifetime::Container => node.created > 0,
                    Lifetime::Ttl(ttl) => {
                        now.as_millis() - node.stat.mtime.as_millis() > ttl.as_millis() as i64
                    }
                    _ => false,
                }
        });
        due.map(|(path, _)| path.clone()).collect()
    }

    pub(super) fn reap(&mut self, path: &str, now: WallTime, zxid: Zxid) -> bool {
        let due = self.nodes_to_reap(now).iter().any(|due| due == path);
        if due {
            self.drop(path, zxid);
        }
        due
    }

    pub(super) fn read(&self, caller: &Caller, read: &Read) -> Result<ReadResult, ErrorCode> {
        Ok(match read {
            Read::Get { path } => {
                let node = self.readable(caller, path.as_str(), Permissions::READ)?;
                ReadResult::Data { data: node.data.clone(), stat: self.stat(path.as_str()) }
            }
            Read::Exists { path } => {
                self.readable(caller, path.as_str(), Permissions::READ)?;
                ReadResult::Stat(self.stat(path.as_str()))
            }
            Read::Children { path } => {
                self.readable(caller, path.as_str(), Permissions::READ)?;
                ReadResult::Children {
                    names: self.children(path.as_str()).into(),
                    stat: self.stat(path.as_str()),
                }
            }
            Read::CountDescendants { path } => {
                self.readable(caller, path.as_str(), Permissions::READ)?;
                ReadResult::Count(self.within(path.as_str()).len() as u64 - 1)
            }
            Read::Ephemerals { prefix } => ReadResult::Ephemerals(
                self.nodes
                    .iter()
                    .filter(|(path, node)| node.owner == caller.session && path.starts_with(prefix.as_str()))
                    .map(|(path, _)| ZnodePath::parse(path).unwrap())
                    .collect(),
            ),
            Read::Multi(reads) => {
                ReadResult::Multi(reads.iter().map(|read| self.read(caller, read)).collect())
            }
            other => panic!("the model does not support {other:?}"),
        })
    }

    fn write_one(
        &mut self,
        caller: &Caller,
        zxid: Zxid,
        time: WallTime,
        write: &Write,
    ) -> Result<WriteResult, ErrorCode> {
        match write {
            Write::Create { path, data, acl, mode } => {
                self.create(caller, zxid, time, path, data, acl, *mode)
            }
            Write::Delete { path, expected } => {
                let path = self.deletable(caller, path)?;
                version(*expected, self.nodes[&path].stat.version)?;
                if !self.children(&path).is_empty() {
                    return Err(ErrorCode::NotEmpty);
                }
                self.drop(&path, zxid);
                Ok(WriteResult::Deleted)
            }
            Write::DeleteTree { path, limit } => {
                let path = self.deletable(caller, path)?;
                let mut gone = self.within(&path);
                if gone.len() > *limit as usize {
                    return Err(ErrorCode::BadArguments);
                }
                for inner in gone.iter().filter(|inner| !self.children(inner).is_empty()) {
                    permitted(caller, &self.nodes[inner].acl, Permissions::DELETE)?;
                }
                gone.reverse();
                for path in gone.iter() {
                    self.drop(path, zxid);
                }
                Ok(WriteResult::TreeDeleted { count: gone.len() as u32 })
            }
            Write::SetData { path, data, expected } => {
                let path = valid(path)?;
                let node = self.nodes.get_mut(&path).ok_or(ErrorCode::NoNode)?;
                permitted(caller, &node.acl, Permissions::WRITE)?;
                version(*expected, node.stat.version)?;
                node.data = data.clone();
                node.stat.version += 1;
                node.stat.mzxid = zxid;
                node.stat.mtime = time;
                Ok(WriteResult::DataSet(self.stat(&path)))
            }
            Write::SetAcl { path, acl, expected } => {
                let path = valid(path)?;
                let acl = finished(caller, acl)?;
                let node = self.nodes.get_mut(&path).ok_or(ErrorCode::NoNode)?;
                permitted(caller, &node.acl, Permissions::ADMIN)?;
                version(*expected, node.stat.aversion)?;
                node.acl = acl;
                node.stat.aversion += 1;
                Ok(WriteResult::AclSet(self.stat(&path)))
            }
            Write::Check { path, expected } => {
                let node = self.nodes.get(&valid(path)?).ok_or(ErrorCode::NoNode)?;
                permitted(caller, &node.acl, Permissions::READ)?;
                version(*expected, node.stat.version)?;
                Ok(WriteResult::Checked)
            }
            Write::Multi(_) => Err(ErrorCode::MarshallingError),
        }
    }

    #[expect(clippy::too_many_arguments, reason = "takes each field of a create request")]
    fn create(
        &mut self,
        caller: &Caller,
        zxid: Zxid,
        time: WallTime,
        path: &RequestPath,
        data: &Option<Bytes>,
        acl: &Acl,
        mode: CreateMode,
    ) -> Result<WriteResult, ErrorCode> {
        let parent = path.parent_str().ok_or(ErrorCode::BadArguments)?.to_owned();
        let acl = finished(caller, acl)?;
        let above = self.nodes.get(&parent).ok_or(ErrorCode::NoNode)?.clone();
        permitted(caller, &above.acl, Permissions::CREATE)?;
        let suffix = if mode.sequential { format!("{:010}", above.created) } else { String::new() };
        let path = valid(&format!("{}{suffix}", path.as_str()).into())?;
        if self.nodes.contains_key(&path) {
            return Err(ErrorCode::NodeExists);
        }
        if above.owner != SessionId::NONE {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let owner = if mode.lifetime == Lifetime::Ephemeral { caller.session } else { SessionId::NONE };
        self.make(&path, data.clone(), acl, mode.lifetime, owner, zxid, time);
        let above = self.nodes.get_mut(&parent).unwrap();
        above.created += 1;
        above.stat.pzxid = zxid;
        Ok(WriteResult::Created { path: ZnodePath::parse(&path).unwrap(), stat: self.stat(&path) })
    }

    #[expect(clippy::too_many_arguments, reason = "takes each field of the new node")]
    fn make(
        &mut self,
        path: &str,
        data: Option<Bytes>,
        acl: Acl,
        lifetime: Lifetime,
        owner: SessionId,
        zxid: Zxid,
        time: WallTime,
    ) {
        let stat = Stat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: owner,
            data_length: 0,
            num_children: 0,
        };
        self.made += 1;
        self.nodes
            .insert(path.into(), Node { data, acl, lifetime, owner, place: self.made, created: 0, stat });
    }

    fn drop(&mut self, path: &str, zxid: Zxid) {
        self.nodes.remove(path);
        let parent = RequestPath::from(path).parent_str().unwrap().to_owned();
        self.nodes.get_mut(&parent).unwrap().stat.pzxid = zxid;
    }

    fn stat(&self, path: &str) -> Stat {
        let node = &self.nodes[path];
        let children = self.children(path).len();
        Stat {
            cversion: 2 * node.created as i32 - children as i32,
            data_length: node.data.as_ref().map_or_default(Bytes::len) as i32,
            num_children: children as i32,
            ..node.stat
        }
    }

    fn children(&self, path: &str) -> Vec<Box<str>> {
        let is_child = |other: &str| other != "/" && RequestPath::from(other).parent_str() == Some(path);
        let mut children: Vec<_> = self.nodes.iter().filter(|(other, _)| is_child(other)).collect();
        children.sort_by_key(|(_, node)| node.place);
        children.iter().map(|(path, _)| path.rsplit('/').next().unwrap().into()).collect()
    }

    fn within(&self, path: &str) -> Vec<String> {
        self.nodes.keys().filter(|other| ZnodePath::parse(other).unwrap().is_within(path)).cloned().collect()
    }

    fn readable(&self, caller: &Caller, path: &str, wanted: Permissions) -> Result<&Node, ErrorCode> {
        let node = self.nodes.get(path).ok_or(ErrorCode::NoNode)?;
        permitted(caller, &node.acl, wanted)?;
        Ok(node)
    }

    fn deletable(&self, caller: &Caller, path: &RequestPath) -> Result<String, ErrorCode> {
        let path = valid(path)?;
        if ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"].contains(&&*path) {
            return Err(ErrorCode::BadArguments);
        }
        let parent = RequestPath::from(&path).parent_str().unwrap().to_owned();
        permitted(caller, &self.nodes.get(&parent).ok_or(ErrorCode::NoNode)?.acl, Permissions::DELETE)?;
        if self.nodes.contains_key(&path) { Ok(path) } else { Err(ErrorCode::NoNode) }
    }
}

fn valid(path: &RequestPath) -> Result<String, ErrorCode> {
    path.parse().map(|path| path.as_str().to_owned()).map_err(|_| ErrorCode::BadArguments)
}

fn permitted(caller: &Caller, acl: &Acl, wanted: Permissions) -> Result<(), ErrorCode> {
    acl.permits(wanted, &caller.identities).ok_or(ErrorCode::NoAuth)
}

fn version(expected: ExpectedVersion, actual: i32) -> Result<(), ErrorCode> {
    expected.matches(actual).ok_or(ErrorCode::BadVersion)
}

/// Replaces an `auth` entry with the caller's identity. Supports only ACLs with one entry and callers with one identity.
fn finished(caller: &Caller, acl: &Acl) -> Result<Acl, ErrorCode> {
    match acl.entries() {
        [] => Err(ErrorCode::InvalidAcl),
        [AclEntry { permissions, identity }] if &*identity.scheme == "auth" => match &caller.identities[..] {
            [one] if &*one.scheme == "digest" => {
                Ok(Acl::new([AclEntry { permissions: *permissions, identity: one.clone() }]))
            }
            _ => Err(ErrorCode::InvalidAcl),
        },
        _ => Ok(acl.clone()),
    }
}
