//! The most expensive requests that a client without credentials can send to a server with very many nodes.

use std::time::Duration;

use bytes::Bytes;
use quorate::ErrorCode;
use quorate::peer::{Answer, Detail, Limits, Request, WatchRequest};
use quorate::types::{
    Acl, AclEntry, ClientId, CreateMode, ExpectedVersion, Identity, Permissions, Read, ReadResult, WatchMode,
    Write, Zxid,
};

use crate::alone::{SingleServer, Step};

/// Sends all expensive requests to a server that has `nodes` children below one node, and more nodes elsewhere. Reports the
/// largest step that each request causes.
pub fn all(nodes: usize, limits: Limits, mut report: impl FnMut(&'static str, Step)) {
    // Each node of a recursive delete costs nine steps at a depth of two, and each listed ephemeral costs four.
    let work = limits.request_work as usize;
    let largest_subtree = work / 9 - 1;
    let most_listed = work / 4;
    assert!(nodes > most_listed, "some requests have to exceed the limit");
    let mut server = SingleServer::new(limits);
    let client = server.connect();
    create(&mut server, client, "/flat");
    creates(&mut server, client, 0..nodes, CreateMode::PERSISTENT, |n| format!("/flat/{n:07}"));
    server.take_largest();
    let mut report = |server: &mut SingleServer, what| report(what, server.take_largest());

    let many = |mode| {
        move |n: usize| Write::Create { path: format!("/m{n}").into(), data: None, acl: Acl::open(), mode }
    };
    let most = largest_multi(&mut server, client, many(CreateMode::PERSISTENT));
    report(&mut server, "the largest multi of creates");
    server
        .write(client, Write::Multi((0..most).map(|n| set(&format!("/m{n}"))).collect()))
        .expect("the request is accepted");
    report(&mut server, "as many in a multi of new data");
    server
        .write(client, Write::Multi((0..most).map(|n| delete(&format!("/m{n}"))).collect()))
        .expect("the request is accepted");
    report(&mut server, "as many in a multi of deletes");

    let large = |n: usize| {
        let write = |child| {
            if n.is_multiple_of(2) { make(&format!("/m{child}")) } else { delete(&format!("/m{child}")) }
        };
        Write::Multi((0..most).map(write).collect())
    };
    server.write_at_once(client, (0..20).map(large).collect()).expect("all writes are accepted");
    report(&mut server, "20 of the largest multis at once");

    create(&mut server, client, "/zookeeper/quota/flat");
    let limits = "/zookeeper/quota/flat/zookeeper_limits";
    create(&mut server, client, limits);
    report(&mut server, "a quota for all nodes");
    let again = (0..500).flat_map(|_| [delete(limits), make(limits)]);
    server.write(client, Write::Multi(again.collect())).expect("the request is accepted");
    report(&mut server, "the same quota set 500 times in a multi");

    let count = server.read(client, Read::CountDescendants { path: "/flat".into() });
    assert_eq!(count, Ok(Answer::Found(ReadResult::Count(nodes as u64))));
    report(&mut server, "counting all nodes");
    let refused = server.write(client, Write::DeleteTree { path: "/flat".into(), limit: u32::MAX });
    assert_eq!(refused.map_err(|refusal| refusal.code), Err(ErrorCode::TooExpensive));
    report(&mut server, "deleting all nodes in one call, which is refused");
    server.read(client, Read::Children { path: "/flat".into() }).expect("the node exists");
    report(&mut server, "listing all nodes");

    create(&mut server, client, "/tree");
    creates(&mut server, client, 0..largest_subtree, CreateMode::PERSISTENT, |n| format!("/tree/{n}"));
    server.take_largest();
    server
        .write(client, Write::DeleteTree { path: "/tree".into(), limit: u32::MAX })
        .expect("the request is accepted");
    report(&mut server, "deleting the largest subtree");

    let depth = 1_000;
    let path = |depth: usize| "/d".repeat(depth);
    let mut made = 0;
    while made < depth {
        let some = (9_000 / (made + 200)).clamp(1, 100).min(depth - made);
        server
            .write(client, Write::Multi((1..=some).map(|more| make(&path(made + more))).collect()))
            .expect("the request is accepted");
        made += some;
    }
    server.take_largest();
    server.write(client, set(&path(depth))).expect("the node exists");
    report(&mut server, "new data for a node at a depth of 1,000");
    largest_multi(&mut server, client, |_| set(&path(depth)));
    report(&mut server, "the largest multi of such writes");

    let watcher = server.connect();
    for depth in 1..=depth {
        let watch = WatchRequest::Add { path: path(depth).into(), mode: WatchMode::PersistentRecursive };
        server.request(watcher, Request::Watch(watch)).expect("the request is accepted");
    }
    largest_multi(&mut server, client, |_| set(&path(depth)));
    report(&mut server, "the same with a recursive watch on each ancestor");
    server.disconnect(watcher);

    watches(&mut server, nodes, &mut report);
    many_watchers(&mut server, client, nodes, &mut report);
    recursive_deletes(&mut server, client, &mut report);
    acls(&mut server, &mut report);

    let reader = server.connect();
    let reads = (0..16_384).map(|n| Read::Exists { path: format!("/flat/{n:07}").into() }).collect();
    server.read(reader, Read::Multi(reads)).expect("the request is accepted");
    report(&mut server, "16,384 reads in one");

    let owner = server.connect();
    create(&mut server, client, "/e");
    creates(&mut server, owner, 0..most_listed, CreateMode::EPHEMERAL, |n| format!("/e/{n}"));
    server.take_largest();
    server.read(owner, Read::Ephemerals { prefix: "/".into() }).expect("the request is accepted");
    report(&mut server, "the longest list of a session's ephemerals");
    creates(&mut server, owner, most_listed..nodes, CreateMode::EPHEMERAL, |n| format!("/e/{n}"));
    server.take_largest();
    let listed = server.read(owner, Read::Ephemerals { prefix: "/".into() });
    assert_eq!(listed.map_err(|refusal| refusal.code), Err(ErrorCode::TooExpensive));
    report(&mut server, "listing an ephemeral for each node, which is refused");
    server.request(owner, Request::CloseSession).expect("the session is closed");
    assert_eq!(server.peer().inspect(Detail::Counts).map(|counts| counts.ephemerals), Some(0));
    report(&mut server, "closing that session");
}

fn watches(
    server: &mut SingleServer,
    nodes: usize,
    report: &mut impl FnMut(&mut SingleServer, &'static str),
) {
    let watcher = server.connect();
    let restore = data_watches(nodes.min(50_000));
    server.request(watcher, Request::Watch(restore)).expect("the watches are accepted");
    report(server, "restoring 50,000 watches");
    server.disconnect(watcher);
    server.advance(Duration::from_millis(100));
    report(server, "closing the connection with these watches");

    let watcher = server.connect();
    for n in 0..100 {
        let path = format!("/{}{n}", "w".repeat(900_000)).into();
        let watch = WatchRequest::Add { path, mode: WatchMode::PersistentRecursive };
        server.request(watcher, Request::Watch(watch)).expect("the request is accepted");
    }
    report(server, "a watch on a path of 900 kB");
    server.disconnect(watcher);
    server.advance(Duration::from_millis(100));
    report(server, "closing a connection with 100 of these watches");
}

/// Changes 3,000 nodes in one multi, while many clients watch all of them.
fn many_watchers(
    server: &mut SingleServer,
    writer: ClientId,
    nodes: usize,
    report: &mut impl FnMut(&mut SingleServer, &'static str),
) {
    let recursive = WatchRequest::Add { path: "/".into(), mode: WatchMode::PersistentRecursive };
    let many = (nodes / 1_000).max(100);
    for (watch, count, what) in [
        (recursive, many, "a large multi for very many clients with a recursive watch"),
        (data_watches(3_000), 60, "a large multi for 60 clients with a watch on each of its nodes"),
        (data_watches(3_000), many, "the same for very many clients"),
    ] {
        let watchers: Vec<_> = (0..count).map(|_| server.connect()).collect();
        for watcher in &watchers {
            server.request(*watcher, Request::Watch(watch.clone())).expect("the watches are accepted");
        }
        server.take_largest();
        let sets = (0..3_000).map(|n| set(&format!("/flat/{n:07}")));
        server.write(writer, Write::Multi(sets.collect())).expect("the request is accepted");
        for watcher in watchers {
            server.disconnect(watcher);
        }
        server.advance(Duration::from_millis(100));
        report(server, what);
    }
}

/// Returns a request to watch the first `count` children of `/flat`.
fn data_watches(count: usize) -> WatchRequest {
    WatchRequest::Restore {
        since: Zxid::from_u64(u64::MAX),
        data: (0..count).map(|n| format!("/flat/{n:07}").into()).collect(),
        exist: Vec::new(),
        child: Vec::new(),
        persistent: Vec::new(),
        recursive: Vec::new(),
    }
}

/// Sends recursive deletes while 15,000 creates are outstanding. Each recursive delete has to scan all outstanding changes.
fn recursive_deletes(
    server: &mut SingleServer,
    client: ClientId,
    report: &mut impl FnMut(&mut SingleServer, &'static str),
) {
    let small = |first| Write::Multi((0..15).map(|n| make(&format!("/o{first}-{n}"))).collect());
    let delete_tree = |n| Write::DeleteTree { path: format!("/flat/{n:07}").into(), limit: 1 };
    let last = Write::Multi((0..1_000).map(delete_tree).collect());
    server
        .write_at_once(client, (0..1_000).map(small).chain([last]).collect())
        .expect("the ping is answered");
    report(server, "a multi of recursive deletes behind 1,000 outstanding writes");
}

/// Uses the longest possible ACL, and a client with the largest number of identities, none of which is in the ACL.
fn acls(server: &mut SingleServer, report: &mut impl FnMut(&mut SingleServer, &'static str)) {
    let stranger = server.connect();
    let entry = |n: usize| AclEntry {
        permissions: if n == 1_023 { Permissions::ALL } else { Permissions::NONE },
        identity: if n == 1_023 { Identity::anyone() } else { Identity::new("digest", &format!("{n}:x")) },
    };
    for n in 0..64 {
        server
            .request(stranger, Request::AddIdentity(Identity::new("digest", &format!("me{n}:x"))))
            .expect("the request is accepted");
    }
    let acl = Acl::new((0..1_024).map(entry).collect::<Vec<_>>());
    let path = "/guarded".into();
    let write = Write::Create { path, data: None, acl, mode: CreateMode::PERSISTENT };
    server.write(stranger, write).expect("the request is accepted");
    server.take_largest();
    largest_multi(server, stranger, |_| Write::Check {
        path: "/guarded".into(),
        expected: ExpectedVersion::Any,
    });
    report(server, "the largest multi of checks against a long ACL");
}

/// Sends the largest multi that the server accepts, with operations built by `write`. Returns the number of operations.
fn largest_multi(server: &mut SingleServer, client: ClientId, write: impl Fn(usize) -> Write) -> usize {
    let mut size = 1 << 15;
    while size > 0 {
        match server.write(client, Write::Multi((0..size).map(&write).collect())) {
            Ok(_) => return size,
            Err(refusal) if [ErrorCode::TooExpensive, ErrorCode::BadArguments].contains(&refusal.code) => {
                size = refusal.operation.map_or(size / 2, |operation| operation as usize);
            }
            Err(refusal) => panic!("{refusal}"),
        }
    }
    0
}

fn creates(
    server: &mut SingleServer,
    client: ClientId,
    range: std::ops::Range<usize>,
    mode: CreateMode,
    path: impl Fn(usize) -> String,
) {
    for first in range.clone().step_by(1_000) {
        let numbers = first..range.end.min(first + 1_000);
        let writes =
            numbers.map(|n| Write::Create { path: path(n).into(), data: None, acl: Acl::open(), mode });
        server.write(client, Write::Multi(writes.collect())).expect("the request is accepted");
    }
}

fn create(server: &mut SingleServer, client: ClientId, path: &str) {
    server.write(client, make(path)).expect("the node can be created");
}

fn make(path: &str) -> Write {
    Write::Create { path: path.into(), data: None, acl: Acl::open(), mode: CreateMode::PERSISTENT }
}

fn set(path: &str) -> Write {
    Write::SetData { path: path.into(), data: Some(Bytes::from_static(b"x")), expected: ExpectedVersion::Any }
}

fn delete(path: &str) -> Write {
    Write::Delete { path: path.into(), expected: ExpectedVersion::Any }
}
