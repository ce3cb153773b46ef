//! Writes to nodes that the servers would delete.

use std::time::Duration;

use super::cluster::{Cluster, create, set, sid, write};
use crate::peer::Request;
use crate::types::{
    Acl, ClientId, Condition, Conditions, CreateMode, ErrorCode, ExpectedVersion, Lifetime, Ttl, Write,
};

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
    }
}

#[test]
fn value_lasts_although_the_leader_has_never_heard_of_a_member() {
    let mut cluster = cluster();
    for server in [1, 2, 3].map(sid) {
        cluster.stop(server);
    }
    cluster.start(sid(1));
    cluster.start(sid(2));
    cluster.await_serving_of(&[1, 2]);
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
