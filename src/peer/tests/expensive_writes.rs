//! Which requests are expensive, and how the clients of several servers share the capacity of the leader.

use std::assert_matches;
use std::time::Duration;

use super::cluster::{Cluster, set, sid, write};
use crate::peer::{Answer, Peer, ReadLevel, Request, WatchRequest, check_write_size};
use crate::types::{
    Acl, AclEntry, ClientId, CreateMode, ExpectedVersion, Identity, Permissions, Read, WatchMode, Write,
    Zxid, digest_identity,
};

/// Creates an ensemble whose leader has capacity for one multi of 80 operations at a time.
fn cluster() -> Cluster {
    Cluster::new(3).tuned(|config| config.limits.request_work = 1_000).run()
}

fn large(path: &str) -> Request {
    write(Write::Multi(vec![set(path, "x"); 80]))
}

fn place(cluster: &Cluster, client: ClientId, tag: u64) -> Zxid {
    let (zxid, result) = &cluster.clients[&client].replies[&tag];
    assert_matches!(result, Ok(Answer::Written(_) | Answer::Done));
    *zxid
}

#[test]
fn long_path_or_identity_makes_a_request_expensive() {
    for (len, is_expensive) in [(1_000, false), (900_000, true)] {
        let text = format!("/{}", "x".repeat(len));
        let path = || text.as_str().into();
        let read = |read| Request::Read { read, level: ReadLevel::Session, watch: true };
        let acl =
            Acl::new([AclEntry { permissions: Permissions::ALL, identity: Identity::new("x509", &text) }]);
        let requests = [
            read(Read::Exists { path: path() }),
            read(Read::Multi(vec![Read::Get { path: path() }])),
            Request::Watch(WatchRequest::Add { path: path(), mode: WatchMode::Persistent }),
            write(Write::SetAcl { path: "/a".into(), acl, expected: ExpectedVersion::Any }),
        ];
        assert_eq!(requests.each_ref().map(Peer::is_expensive), [is_expensive; 4], "{len} bytes");
    }
}

#[test]
fn small_write_passes_waiting_expensive_writes() {
    let mut cluster = cluster();
    let clients = [1, 2, 3].map(|server| cluster.connect(sid(server)));
    let other = cluster.connect(sid(1));
    cluster.create(other, "/a", CreateMode::PERSISTENT);
    let large = clients.map(|client| (client, cluster.send(client, large("/a"))));
    let small = cluster.send(other, write(set("/a", "y")));
    cluster.run_until("all are answered", |c| {
        large.iter().all(|(client, tag)| c.clients[client].replies.contains_key(tag))
    });
    let small = place(&cluster, other, small);
    let passed = large.iter().filter(|(client, tag)| place(&cluster, *client, *tag) > small).count();
    assert_eq!(passed, 2);
}

#[test]
fn reads_that_collect_many_names_are_expensive_also_in_a_multi() {
    let is_expensive =
        |read| Peer::is_expensive(&Request::Read { read, level: ReadLevel::Local, watch: false });
    let page = |limit| Read::ChildrenPage { path: "/".into(), after: None, limit };
    assert!(!is_expensive(page(10_000)));
    assert!(is_expensive(page(u32::MAX)));
    assert!(is_expensive(Read::Multi(vec![page(10_000); 2])));
    assert!(is_expensive(Read::Multi(vec![Read::Ephemerals { prefix: "/".into() }])));
}

#[test]
fn high_limit_for_one_write_does_not_put_more_writes_in_flight() {
    let mut cluster =
        Cluster::new(3).tuned(|config| config.limits.request_work = u64::MAX).run().with_raised_level();
    let clients = [1, 2, 3].map(|server| cluster.connect(sid(server)));
    let leader = cluster.leader().unwrap();
    let before = cluster.status(leader).committed.counter();
    // The leader commits, but cannot apply. So every write that it proposes stays in flight.
    cluster.hang_disk(leader);
    for client in clients {
        cluster.send(client, write(Write::Multi(vec![set("/", "x"); 2_500])));
    }
    cluster.run_for(Duration::from_millis(300));
    assert_eq!(cluster.status(leader).committed.counter() - before, 1);
    assert!(!cluster.peer(leader).accepts_expensive_write(clients[leader.number() as usize - 1]));
}

#[test]
fn multi_of_a_megabyte_with_the_creators_acl_is_not_too_large() {
    let identities = [Identity::new("ip", "10.0.0.1"), digest_identity("ann:secret")];
    let mode = CreateMode { sequential: true, ..CreateMode::PERSISTENT };
    let create = Write::Create { path: "/".into(), data: None, acl: Acl::creator_only(), mode };
    // Each operation has 42 bytes in ZooKeeper's protocol.
    assert!(check_write_size(&Write::Multi(vec![create; (1 << 20) / 42]), &identities).is_ok());
}

#[test]
fn expensive_multi_does_not_wait_for_the_slowest_follower() {
    let mut cluster = cluster();
    let leader = cluster.leader().unwrap();
    let client = cluster.connect(leader);
    cluster.create(client, "/a", CreateMode::PERSISTENT);
    cluster.hang_disk([1, 2].map(sid).into_iter().find(|server| *server != leader).unwrap());
    for _ in 0..3 {
        let began = cluster.now;
        cluster.ask(client, large("/a")).unwrap();
        assert!(cluster.now.since(began) < Duration::from_millis(50));
    }
}

#[test]
fn requests_behind_a_waiting_write_keep_their_order() {
    let mut cluster = cluster();
    let one = cluster.connect(sid(1));
    let other = cluster.connect(sid(2));
    cluster.create(one, "/a", CreateMode::PERSISTENT);
    for client in [one, other] {
        for request in [large("/a"), write(set("/a", "y")), large("/a"), Request::CloseSession] {
            cluster.send(client, request);
        }
    }
    cluster.run_until("both clients have four replies", |c| {
        [one, other].iter().all(|client| c.clients[client].replies.len() >= 4)
    });
    for client in [one, other] {
        let places: Vec<Zxid> =
            cluster.clients[&client].replies.keys().map(|tag| place(&cluster, client, *tag)).collect();
        assert!(places.is_sorted(), "{places:?}");
    }
}

#[test]
fn more_large_writes_are_in_flight_while_they_commit_quickly() {
    for (sync_millis, expected) in [(1, 2), (100, 1)] {
        let mut cluster = cluster();
        let clients = [1, 2, 3].map(|server| cluster.connect(sid(server)));
        let leader = cluster.leader().unwrap();
        let large = || {
            let data = Some(vec![0; 40_000].into());
            write(Write::SetData { path: "/a".into(), data, expected: ExpectedVersion::Any })
        };
        cluster.create(clients[0], "/a", CreateMode::PERSISTENT);
        cluster.disk_latency = Duration::from_millis(sync_millis);
        cluster.ask(clients[2], large()).unwrap();
        cluster.run_for(Duration::from_millis(200));

        let before = cluster.status(leader).committed.counter();
        // With a hung disk, the leader still commits writes but cannot apply them. They all stay in flight, so the
        // number of commits shows how many writes the leader allows in flight.
        cluster.hang_disk(leader);
        for client in clients {
            cluster.send(client, large());
        }
        cluster.run_for(Duration::from_millis(500));
        assert_eq!(
            cluster.status(leader).committed.counter() - before,
            expected,
            "disk latency {sync_millis} ms"
        );
    }
}

#[test]
fn clients_of_a_follower_leave_capacity_for_those_of_the_leader() {
    // With this limit, up to 100 outstanding proposals are available for writes. The leader's clients and the
    // followers' clients are each guaranteed 50 of them.
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.outstanding = 800).run();
    let leader = cluster.leader().unwrap();
    let own = cluster.connect(leader);
    let other = cluster.connect(sid(1));
    cluster.create(own, "/a", CreateMode::PERSISTENT);
    cluster.hang_disk(leader);
    let ten_writes = || write(Write::Multi(vec![set("/a", "x"); 10]));
    for _ in 0..14 {
        cluster.send(other, ten_writes());
    }
    cluster.run_for(Duration::from_millis(50));
    for _ in 0..5 {
        assert!(cluster.peer(leader).accepts_writes());
        cluster.send(own, ten_writes());
    }
    assert!(!cluster.peer(leader).accepts_writes());
}

#[test]
fn new_sessions_have_their_own_limit_and_leave_room_to_write_and_to_close() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.outstanding = 1).run().with_raised_level();
    let leader = cluster.leader().unwrap();
    let writer = cluster.connect(leader);
    let closer = cluster.connect(leader);
    cluster.disk_latency = Duration::from_millis(100);
    let new: Vec<_> = (0..70).map(|_| cluster.begin_connect(leader, None)).collect();
    let logged = |cluster: &Cluster| cluster.peer(leader).core.protocol.zab().tip().counter();
    let before = logged(&cluster);
    assert!(cluster.peer(leader).accepts_writes());
    cluster.send(writer, write(set("/", "x")));
    cluster.send(closer, Request::CloseSession);
    assert_eq!(logged(&cluster), before + 2);
    cluster.run_for(Duration::from_millis(300));
    assert_eq!(new.iter().filter(|client| cluster.clients[client].connected.is_some()).count(), 64);
}

#[test]
fn cheap_writes_that_visit_many_nodes_do_not_hold_back_an_expensive_one() {
    let mut cluster = cluster();
    let leader = cluster.leader().unwrap();
    let busy = cluster.connect(leader);
    let other = cluster.connect(leader);
    let parents: Vec<_> = (0..10).map(|number| format!("/{}{number}", "p".repeat(30_000))).collect();
    for parent in &parents {
        cluster.create(busy, parent, CreateMode::PERSISTENT);
    }
    cluster.disk_latency = Duration::from_millis(100);
    // The leader reads each long path twice: to find the parent, and to find the child.
    for parent in &parents {
        let path = format!("{parent}/child").into();
        let mode = CreateMode::PERSISTENT;
        cluster.send(busy, write(Write::Create { path, data: None, acl: Acl::open(), mode }));
    }
    let before = cluster.peer(leader).core.protocol.zab().tip();
    cluster.send(other, write(Write::Multi(vec![set("/", "x"); 80])));
    assert!(cluster.peer(leader).core.protocol.zab().tip() > before);
}

#[test]
fn writes_that_fill_the_leader_leave_room_for_a_new_session() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.outstanding = 1).run();
    let leader = cluster.leader().unwrap();
    let writer = cluster.connect(leader);
    cluster.disk_latency = Duration::from_millis(100);
    cluster.send(writer, write(set("/", "x")));
    let new = cluster.begin_connect(leader, None);
    cluster.run_for(Duration::from_millis(300));
    assert!(cluster.clients[&new].connected.is_some());
}
