//! Valid inputs of the targets for ZooKeeper's client protocol.

use bytes::BytesMut;
use quorate::types::RequestPath;
use quorate::{Acl, SeededRng, SessionId, Zxid};
use quorate_zookeeper::record::{
    AddWatchRequest, AuthPacket, ConnectRequest, CreateRequest, CreateTtlRequest, MultiOp, MultiReadRequest,
    MultiRequest, MultiResponse, MultiResult, OpCode, PathRequest, ReadRequest, ReconfigRequest, Record,
    RequestBody, RequestHeader, SaslRequest, SetAclRequest, SetDataRequest, SetWatches, SetWatches2,
    VersionedRequest, WatchesRequest, encode_frame, frame_of,
};

pub(crate) fn streams() -> Vec<Vec<u8>> {
    let mut rng = SeededRng::new([0; 32]);
    (0..40).map(|_| stream(&mut rng)).collect()
}

/// Returns the bytes of a connection that requests a session and sends some requests.
fn stream(rng: &mut SeededRng) -> Vec<u8> {
    let requests = requests();
    let mut stream = BytesMut::from(&[rng.next_u64() as u8][..]);
    stream.extend_from_slice(&frame_of(&connect_request()));
    for xid in 0..(rng.next_u64() % 12) as i32 {
        let request = &requests[rng.next_u64() as usize % requests.len()];
        encode_frame(&mut stream, |output| {
            RequestHeader { xid, op: request.op() }.encode(output);
            request.encode(output);
        });
    }
    stream.to_vec()
}

/// Returns each record after the byte that tells the target its type.
pub(crate) fn records() -> Vec<Vec<u8>> {
    let of = |kind: u8, fill: &dyn Fn(&mut BytesMut)| {
        let mut bytes = BytesMut::from(&[kind][..]);
        fill(&mut bytes);
        bytes.to_vec()
    };
    let results = MultiResponse {
        results: vec![
            MultiResult::Created { path: "/a".into() },
            MultiResult::Deleted,
            MultiResult::Children(["a"].into_iter().collect()),
            MultiResult::Failed(-101),
        ],
    };
    let mut all =
        vec![of(0, &|bytes| connect_request().encode(bytes)), of(4, &|bytes| results.encode(bytes))];
    all.extend([1, 2, 3, 5, 6, 7, 8].map(|kind| of(kind, &|bytes| bytes.extend_from_slice(&[0; 80]))));
    for request in requests() {
        // One of these bytes stands for this operation. With the others, the input is invalid, which is tested too.
        for kind in 9..=80 {
            all.push(of(kind, &|bytes| request.encode(bytes)));
        }
    }
    all
}

fn connect_request() -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout: 10_000,
        session: SessionId::NONE,
        password: Some(vec![0; 16].into()),
        read_only: Some(false),
    }
}

fn requests() -> Vec<RequestBody> {
    let path = || RequestPath::from("/a/b");
    let data = || Some(vec![1, 2, 3].into());
    let create = |flags| CreateRequest { path: path(), data: data(), acl: Acl::open(), flags };
    let ttl = || CreateTtlRequest { path: path(), data: data(), acl: Acl::open(), flags: 5, ttl: 9 };
    let read = || ReadRequest { path: path(), watch: true };
    let versioned = || VersionedRequest { path: path(), version: -1 };
    let set = || SetDataRequest { path: path(), data: data(), version: 1 };
    let watches = || WatchesRequest { path: path(), kind: 3 };
    let of = || PathRequest { path: path() };
    let ops = vec![
        MultiOp::Create(create(0)),
        MultiOp::Create2(create(9)),
        MultiOp::CreateContainer(create(4)),
        MultiOp::CreateTtl(ttl()),
        MultiOp::Delete(versioned()),
        MultiOp::SetData(set()),
        MultiOp::Check(versioned()),
    ];
    vec![
        RequestBody::Create(create(0)),
        RequestBody::Create2(create(3)),
        RequestBody::CreateContainer(create(4)),
        RequestBody::CreateTtl(ttl()),
        RequestBody::Delete(versioned()),
        RequestBody::Exists(read()),
        RequestBody::GetData(read()),
        RequestBody::SetData(set()),
        RequestBody::GetAcl(of()),
        RequestBody::SetAcl(SetAclRequest { path: path(), acl: Acl::creator_only(), version: 0 }),
        RequestBody::GetChildren(read()),
        RequestBody::GetChildren2(read()),
        RequestBody::Sync(of()),
        RequestBody::Ping,
        RequestBody::Multi(MultiRequest { ops }),
        RequestBody::MultiRead(MultiReadRequest {
            ops: vec![(OpCode::GET_DATA, read()), (OpCode::GET_CHILDREN, read())],
        }),
        RequestBody::Reconfig(ReconfigRequest {
            joining: None,
            leaving: Some("1".into()),
            members: None,
            current: -1,
        }),
        RequestBody::CheckWatches(watches()),
        RequestBody::RemoveWatches(watches()),
        RequestBody::AddWatch(AddWatchRequest { path: path(), mode: 1 }),
        RequestBody::SetWatches(SetWatches {
            since: Zxid::ZERO,
            data: vec![path()],
            exist: vec![],
            child: vec![path()],
        }),
        RequestBody::SetWatches2(SetWatches2 {
            since: Zxid::MAX,
            data: vec![path(); 3],
            exist: vec![path()],
            child: vec![],
            persistent: vec![path()],
            recursive: vec![path()],
        }),
        RequestBody::Auth(AuthPacket { kind: 0, scheme: "digest".into(), auth: Some("super:test".into()) }),
        RequestBody::Sasl(SaslRequest { token: data() }),
        RequestBody::GetEphemerals(of()),
        RequestBody::GetAllChildrenNumber(of()),
        RequestBody::WhoAmI,
        RequestBody::CloseSession,
    ]
}
