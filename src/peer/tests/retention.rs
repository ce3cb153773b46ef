//! Writes to nodes that the servers would delete.

use std::time::Duration;

use super::cluster::{Cluster, create, set, sid, write};
use crate::peer::{PeerConfig, PeerEvent, Request};
use crate::types::{
    Acl, ClientId, Condition, Conditions, CreateMode, ErrorCode, ExpectedVersion, Lifetime, Ttl,
    VersionRange, Write,
};

const LAST_RELEASE: fn(&mut PeerConfig) = |config| config.levels = VersionRange::new(1, 6);

fn cluster() -> Cluster {
    Cluster::new(3).tuned(|config| config.timing.container_grace = Duration::from_secs(1)).run()
}

fn container(path: &str, data: Option<&'static str>) -> Write {
    Write::Create {
        path: path.into(),
        data: data.map(Into::into),
        acl: Acl::open(),
        mode: CreateMode::CONTAINER,
    }
}

fn put(path: &str) -> Request {
    let write = Write::Create {
        path: path.into(),
        data: Some("x".into()),
        acl: Acl::open(),
        mode: CreateMode::PERSISTENT,
    };
    Request::write_if(write, Conditions::default().with(0, Condition::OrReplace), None)
}

/// Gives the node a child, deletes that, and returns whether the node outlasts the grace period.
fn outlasts_its_children(cluster: &mut Cluster, client: ClientId, path: &str) -> bool {
    let child = format!("{path}/child");
    let delete = Write::Delete { path: child.as_str().into(), expected: ExpectedVersion::Any };
    cluster.ask(client, write(Write::Multi(vec![create(&child, CreateMode::PERSISTENT), delete]))).unwrap();
    cluster.run_for(Duration::from_secs(2));
    cluster.exists(client, path)
}

fn level(cluster: &Cluster) -> u16 {
    cluster.status(cluster.leader().unwrap()).feature_level
}

#[test]
fn container_becomes_persistent_only_if_something_is_stored_that_should_last() {
    let protect = Write::SetAcl { path: "/a".into(), acl: Acl::open(), expected: ExpectedVersion::Any };
    let clear = Write::SetData { path: "/a".into(), data: None, expected: ExpectedVersion::Any };
    let stale =
        Write::SetData { path: "/a".into(), data: Some("x".into()), expected: ExpectedVersion::Exactly(7) };
    for (data, request, lasts) in [
        (None, write(set("/a", "x")), true),
        (None, write(set("/a", "")), true),
        (None, write(protect.clone()), true),
        (
            None,
            write(Write::Multi(vec![create("/b", CreateMode::PERSISTENT), set("/a", "x"), set("/a", "y")])),
            true,
        ),
        (None, put("/a"), true),
        (Some(""), put("/a"), true),
        (Some(""), write(set("/a", "x")), false),
        (Some(""), write(protect), false),
        (None, write(clear), false),
        (None, write(stale.clone()), false),
        (None, write(Write::Multi(vec![set("/a", "x"), stale])), false),
    ] {
        let mut cluster = cluster();
        let client = cluster.connect(sid(1));
        cluster.ask(client, write(container("/a", data))).unwrap();
        let answer = cluster.ask(client, request.clone());
        assert!(answer.is_ok() || !lasts, "{request:?}: {answer:?}");
        assert_eq!(outlasts_its_children(&mut cluster, client, "/a"), lasts, "{data:?}, {request:?}");
        assert_eq!(level(&cluster), if lasts { 7 } else { 1 }, "{data:?}, {request:?}");
    }
}

#[test]
fn absent_member_of_the_last_release_keeps_the_level_down_until_it_is_upgraded() {
    let mut cluster = cluster();
    cluster.stop(sid(1));
    cluster.releases.insert(sid(1), LAST_RELEASE);
    cluster.start(sid(1));
    cluster.await_serving();
    cluster.stop(sid(1));
    let store = |cluster: &mut Cluster| {
        let client = cluster.connect(sid(2));
        cluster.ask(client, write(Write::Multi(vec![container("/a", None), set("/a", "x")]))).unwrap();
        (outlasts_its_children(cluster, client, "/a"), level(cluster))
    };
    assert_eq!(store(&mut cluster), (false, 1));
    let warning = PeerEvent::ContainerNotRetained { path: "/a".parse().unwrap(), servers: vec![sid(1)] };
    assert!(cluster.events.iter().any(|(_, event)| *event == warning));

    cluster.releases.clear();
    cluster.start(sid(1));
    cluster.await_serving();
    assert_eq!(store(&mut cluster), (true, 7));
}

#[test]
fn failed_leader_does_not_keep_the_level_down() {
    let mut cluster = cluster();
    cluster.run_for(Duration::from_millis(100));
    cluster.stop(sid(3));
    cluster.run_for(Duration::from_secs(10));
    let client = cluster.connect(sid(1));
    cluster.ask(client, write(Write::Multi(vec![container("/a", None), set("/a", "x")]))).unwrap();
    assert!(outlasts_its_children(&mut cluster, client, "/a"));
}

#[test]
fn put_on_an_ephemeral_or_ttl_node_is_refused() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    let minute = Lifetime::Ttl(Ttl::new(Duration::from_secs(60)).unwrap());
    for (path, lifetime) in [("/ephemeral", Lifetime::Ephemeral), ("/ttl", minute)] {
        cluster.create(client, path, CreateMode { lifetime, sequential: false });
        assert_eq!(cluster.ask(client, put(path)), Err(ErrorCode::BadArguments.into()));
        cluster.ask(client, write(set(path, "x"))).unwrap();
    }
}
