//! Translates the requests of a client into requests to the node. In this module, "the node" means the running server; an entry
//! of the tree is called a znode.

use std::time::Duration;

use crate::record::{
    CreateRequest, CreateTtlRequest, MultiOp, OpCode, ReadRequest, ReconfigRequest, RequestBody,
    SetDataRequest, SetWatches2, VersionedRequest, WatchesRequest,
};
use quorate::peer::{MemberChange, ReadLevel, Request, WatchRequest};
use quorate::types::{
    CreateMode, ErrorCode, ExpectedVersion, Lifetime, Read, RequestPath, ServerId, Ttl, WatchMode,
    WatchTarget, Write, Zxid,
};

use super::ConnectionOptions;
use super::reply::ReplyKind;

/// A request to the node, and the kind of reply that the client gets for it.
///
/// If a request is refused here, the node gets a `Request::Ping` in its place. (A client's own ping becomes a
/// `Request::Heartbeat`.) The refusal is sent when the node answers the `Ping`, so the refusal stays in order with the
/// other replies and carries the node's zxid. The `Ping` also keeps the session alive.
pub(super) struct NodeRequest {
    pub(super) request: Request,
    pub(super) reply_kind: ReplyKind,
}

impl NodeRequest {
    pub(super) fn refuse(code: ErrorCode) -> Self {
        Self { request: Request::Ping, reply_kind: ReplyKind::Refusal(code) }
    }

    fn write(write: Write, reply_kind: ReplyKind) -> Self {
        Self { request: Request::Write { write, number: None }, reply_kind }
    }

    fn read(read: Read, watch: bool, reply_kind: ReplyKind) -> Self {
        Self { request: Request::Read { read, level: ReadLevel::Session, watch }, reply_kind }
    }

    fn watch(request: WatchRequest, reply_kind: ReplyKind) -> Self {
        Self { request: Request::Watch(request), reply_kind }
    }
}

/// The requests for the node, and whether the connection accepts no more after them.
pub(super) type Translation = (Vec<NodeRequest>, bool);

pub(super) fn node_requests(body: RequestBody, options: &ConnectionOptions) -> Translation {
    let node_request = match body {
        // `Auth` answers these.
        RequestBody::Auth(_) | RequestBody::Sasl(_) => NodeRequest::refuse(ErrorCode::AuthFailed),
        RequestBody::CloseSession => {
            let close = NodeRequest { request: Request::CloseSession, reply_kind: ReplyKind::HeaderOnly };
            return (vec![close], true);
        }
        RequestBody::Create(request) => create(request, OpCode::CREATE, ReplyKind::Path, options),
        RequestBody::Create2(request) => create(request, OpCode::CREATE2, ReplyKind::PathAndStat, options),
        RequestBody::CreateContainer(request) => {
            create(request, OpCode::CREATE_CONTAINER, ReplyKind::PathAndStat, options)
        }
        RequestBody::CreateTtl(request) => match ttl_write(request, options) {
            Ok(write) => NodeRequest::write(write, ReplyKind::PathAndStat),
            Err(code) => NodeRequest::refuse(code),
        },
        RequestBody::Delete(request) => NodeRequest::write(delete(request), ReplyKind::HeaderOnly),
        RequestBody::SetData(request) => NodeRequest::write(set_data(request), ReplyKind::Stat),
        RequestBody::SetAcl(request) => {
            let expected = expected(request.version);
            let write = Write::SetAcl { path: request.path, acl: request.acl, expected };
            NodeRequest::write(write, ReplyKind::Stat)
        }
        RequestBody::Multi(request) => multi(request.ops, options),
        RequestBody::Exists(ReadRequest { path, watch }) => {
            NodeRequest::read(Read::Exists { path }, watch, ReplyKind::Stat)
        }
        RequestBody::GetData(ReadRequest { path, watch }) => {
            NodeRequest::read(Read::Get { path }, watch, ReplyKind::Data)
        }
        RequestBody::GetChildren(ReadRequest { path, watch }) => {
            NodeRequest::read(Read::Children { path }, watch, ReplyKind::Children)
        }
        RequestBody::GetChildren2(ReadRequest { path, watch }) => {
            NodeRequest::read(Read::Children { path }, watch, ReplyKind::ChildrenAndStat)
        }
        RequestBody::GetAcl(request) => {
            NodeRequest::read(Read::Acl { path: request.path }, false, ReplyKind::Acl)
        }
        RequestBody::GetEphemerals(request) => {
            // As in ZooKeeper, a blank prefix means all paths.
            let prefix = request.path.as_str().trim_matches(|character| character <= ' ');
            let prefix = if matches!(prefix, "" | "/") { RequestPath::from("/") } else { request.path };
            NodeRequest::read(Read::Ephemerals { prefix }, false, ReplyKind::Ephemerals)
        }
        RequestBody::GetAllChildrenNumber(request) => {
            let path = request.path;
            NodeRequest::read(Read::CountDescendants { path }, false, ReplyKind::Count)
        }
        RequestBody::MultiRead(request) => {
            let reads = request.ops.into_iter().map(|(op, ReadRequest { path, .. })| match op {
                OpCode::GET_DATA => Read::Get { path },
                _ => Read::Children { path },
            });
            NodeRequest::read(Read::Multi(reads.collect()), false, ReplyKind::MultiRead)
        }
        RequestBody::Sync(request) => {
            NodeRequest { request: Request::Sync, reply_kind: ReplyKind::Echo(request.path) }
        }
        RequestBody::Ping => NodeRequest { request: Request::Heartbeat, reply_kind: ReplyKind::Ping },
        RequestBody::WhoAmI => NodeRequest { request: Request::WhoAmI, reply_kind: ReplyKind::Identities },
        RequestBody::CheckWatches(request) => {
            watches(request, |path, target| WatchRequest::Check { path, target })
        }
        RequestBody::RemoveWatches(request) => {
            watches(request, |path, target| WatchRequest::Remove { path, target })
        }
        RequestBody::AddWatch(request) => match watch_mode(request.mode) {
            Some(mode) => {
                NodeRequest::watch(WatchRequest::Add { path: request.path, mode }, ReplyKind::NoError)
            }
            None => NodeRequest::refuse(ErrorCode::MarshallingError),
        },
        RequestBody::SetWatches(request) => set_watches(SetWatches2 {
            since: request.since,
            data: request.data,
            exist: request.exist,
            child: request.child,
            persistent: Vec::new(),
            recursive: Vec::new(),
        }),
        RequestBody::SetWatches2(request) => set_watches(request),
        RequestBody::Reconfig(_) if !options.reconfig => NodeRequest::refuse(ErrorCode::ReconfigDisabled),
        RequestBody::Reconfig(request) => match member_change(&request) {
            Some(change) => return (reconfig_requests(change), false),
            None => NodeRequest::refuse(ErrorCode::BadArguments),
        },
    };
    (vec![node_request], false)
}

/// Returns the requests for a change of the members. If it expects a version, a read of the current one comes first.
fn reconfig_requests(change: MemberChange) -> Vec<NodeRequest> {
    let read = |expected| {
        NodeRequest::read(Read::Get { path: "/zookeeper/config".into() }, false, ReplyKind::Version(expected))
    };
    let read = change.expected.map(read);
    read.into_iter()
        .chain([NodeRequest { request: Request::ChangeMembers(change), reply_kind: ReplyKind::Data }])
        .collect()
}

fn expected(version: i32) -> ExpectedVersion {
    if version == -1 { ExpectedVersion::Any } else { ExpectedVersion::Exactly(version) }
}

fn delete(request: VersionedRequest) -> Write {
    Write::Delete { path: request.path, expected: expected(request.version) }
}

fn set_data(request: SetDataRequest) -> Write {
    let SetDataRequest { path, data, version } = request;
    Write::SetData { path, data, expected: expected(version) }
}

fn create(
    request: CreateRequest,
    op: OpCode,
    reply_kind: ReplyKind,
    options: &ConnectionOptions,
) -> NodeRequest {
    match create_write(request, op, options) {
        Ok(write) => NodeRequest::write(write, reply_kind),
        Err(code) => NodeRequest::refuse(code),
    }
}

fn create_write(request: CreateRequest, op: OpCode, options: &ConnectionOptions) -> Result<Write, ErrorCode> {
    let CreateRequest { path, data, acl, flags } = request;
    let mut mode = mode(flags, None, options)?;
    match op {
        // As in ZooKeeper, this opcode always creates a container, whatever the flags.
        OpCode::CREATE_CONTAINER => mode.lifetime = Lifetime::Container,
        // With any other opcode, the container flag creates a persistent znode.
        _ if mode.lifetime == Lifetime::Container => mode.lifetime = Lifetime::Persistent,
        _ => {}
    }
    Ok(Write::Create { path, data, acl, mode })
}

/// Returns the write for createTTL. Refuses a request whose create mode is not a TTL mode. ZooKeeper accepts such a
/// request, but the resulting transaction stops every ZooKeeper server that reads it from the log.
fn ttl_write(request: CreateTtlRequest, options: &ConnectionOptions) -> Result<Write, ErrorCode> {
    let CreateTtlRequest { path, data, acl, flags, ttl } = request;
    Ok(Write::Create { path, data, acl, mode: mode(flags, Some(ttl), options)? })
}

/// Returns the kind of znode for these `flags`.
fn mode(flags: i32, ttl: Option<i64>, options: &ConnectionOptions) -> Result<CreateMode, ErrorCode> {
    let (lifetime, sequential) = match flags {
        0 | 2 => (Lifetime::Persistent, flags == 2),
        1 | 3 => (Lifetime::Ephemeral, flags == 3),
        4 => (Lifetime::Container, false),
        5 | 6 if !options.extended_types => return Err(ErrorCode::Unimplemented),
        5 | 6 => {
            let millis = ttl.and_then(|millis| u64::try_from(millis).ok()).ok_or(ErrorCode::BadArguments)?;
            let ttl = Ttl::new(Duration::from_millis(millis)).map_err(|_| ErrorCode::BadArguments)?;
            return Ok(CreateMode { lifetime: Lifetime::Ttl(ttl), sequential: flags == 6 });
        }
        _ => return Err(ErrorCode::BadArguments),
    };
    // A TTL is valid only with the flags 5 and 6.
    if ttl.is_some() { Err(ErrorCode::BadArguments) } else { Ok(CreateMode { lifetime, sequential }) }
}

fn multi(ops: Vec<MultiOp>, options: &ConnectionOptions) -> NodeRequest {
    let codes: Box<[OpCode]> = ops.iter().map(MultiOp::op).collect();
    let mut writes = Vec::with_capacity(ops.len());
    for (index, op) in ops.into_iter().enumerate() {
        let write = match op {
            MultiOp::Create(request) => create_write(request, OpCode::CREATE, options),
            MultiOp::Create2(request) => create_write(request, OpCode::CREATE2, options),
            MultiOp::CreateContainer(request) => create_write(request, OpCode::CREATE_CONTAINER, options),
            MultiOp::CreateTtl(request) => ttl_write(request, options),
            MultiOp::Delete(request) => Ok(delete(request)),
            MultiOp::SetData(request) => Ok(set_data(request)),
            MultiOp::Check(request) => {
                Ok(Write::Check { path: request.path, expected: expected(request.version) })
            }
        };
        match write {
            Ok(write) => writes.push(write),
            // An earlier operation may fail first, and the reply must then report that failure, so the node has to run the multi.
            // The invalid operation is replaced by a delete of the root, which always fails with `BadArguments`.
            Err(ErrorCode::BadArguments) => {
                writes.push(Write::Delete { path: RequestPath::from("/"), expected: ExpectedVersion::Any });
            }
            Err(code) => {
                let reply_kind = ReplyKind::FailedMulti { failed: index, code, count: codes.len() };
                return NodeRequest { request: Request::Ping, reply_kind };
            }
        }
    }
    NodeRequest::write(Write::Multi(writes), ReplyKind::Multi(codes))
}

fn watches(
    request: WatchesRequest,
    watch_request: impl FnOnce(RequestPath, WatchTarget) -> WatchRequest,
) -> NodeRequest {
    let target = match request.kind {
        1 => WatchTarget::Children,
        2 => WatchTarget::Data,
        3 => WatchTarget::Any,
        4 => WatchTarget::Persistent,
        5 => WatchTarget::PersistentRecursive,
        _ => return NodeRequest::refuse(ErrorCode::MarshallingError),
    };
    NodeRequest::watch(watch_request(request.path, target), ReplyKind::HeaderOnly)
}

fn watch_mode(mode: i32) -> Option<WatchMode> {
    match mode {
        0 => Some(WatchMode::Persistent),
        1 => Some(WatchMode::PersistentRecursive),
        _ => None,
    }
}

/// Returns the requested membership change, or `None` if a list is invalid.
fn member_change(request: &ReconfigRequest) -> Option<MemberChange> {
    let mut change = if let Some(members) = &request.members {
        MemberChange::replace_all(members.parse().ok()?)
    } else {
        MemberChange::add(request.joining.as_deref().unwrap_or_default().parse().ok()?)
    };
    let leaving = if request.members.is_none() { request.leaving.as_deref() } else { None };
    let leaving = leaving.unwrap_or_default().split(',').map(str::trim);
    let leaving = leaving.filter(|server| !server.is_empty()).map(|server| server.parse().map(ServerId::new));
    change.remove = leaving.collect::<Result<_, _>>().ok()?;
    change.expected = u64::try_from(request.current).ok().map(Zxid::from_u64);
    Some(change)
}

fn set_watches(request: SetWatches2) -> NodeRequest {
    let SetWatches2 { since, data, exist, child, persistent, recursive } = request;
    let restore = WatchRequest::Restore { since, data, exist, child, persistent, recursive };
    NodeRequest::watch(restore, ReplyKind::HeaderOnly)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_list_of_members_replaces_the_list_of_leaving_servers() {
        let removed = |members: Option<&str>| {
            let leaving = Some("2".into());
            let members = members.map(Into::into);
            member_change(&ReconfigRequest { joining: None, leaving, members, current: -1 }).unwrap().remove
        };
        assert_eq!(removed(None).len(), 1);
        assert!(removed(Some("server.2=127.0.0.1:2888:3888")).is_empty());
    }

    #[test]
    fn list_with_groups_needs_each_voter_in_exactly_one() {
        let is_valid = |groups| {
            let members =
                Some(format!("server.1=a:1:2,server.2=b:1:2,server.3=c:1:2:observer,{groups}").into());
            member_change(&ReconfigRequest { joining: None, leaving: None, members, current: -1 }).is_some()
        };
        assert!(is_valid("") && is_valid("group.1=1:2") && is_valid("group.0=1,group.1=2"));
        assert!(!is_valid("group.1=1"));
        assert!(!is_valid("group.1=1:2,group.2=2"));
    }
}
