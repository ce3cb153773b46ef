//! Faults that occurred in real systems, run with whole peers. The scenario ids in the test names refer to
//! `tests/docs/scenarios.txt`.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::executor::block_on;

use super::cluster::{Cluster, Received, create, read, set, sid, write};
use crate::peer::{Answer, CloseReason, PeerConfig, PeerEvent, Request, Role, WatchRequest};
use crate::storage::Storage;
use crate::types::{
    Acl, AclEntry, ClientId, CreateMode, ExpectedVersion, Identity, NumberedRequest, Permissions, Read,
    ReadResult, RequestId, ServerId, WatchEventKind, WatchTarget, Write, WriteResult, ZnodePath, Zxid,
};
use crate::zab::SyncMode;

fn other_than(servers: [u64; 3], one: ServerId) -> ServerId {
    servers.map(sid).into_iter().find(|server| *server != one).unwrap()
}

/// Waits until `servers` have applied the same transactions, and checks that their states are equal.
#[track_caller]
fn assert_same_state(cluster: &mut Cluster, servers: &[u64]) {
    let applied =
        |c: &Cluster| servers.iter().map(|server| c.status(sid(*server)).applied).collect::<BTreeSet<_>>();
    cluster.run_until("all have applied the same transactions", |c| applied(c).len() == 1);
    let digests: BTreeSet<u64> = servers.iter().map(|server| cluster.status(sid(*server)).digest).collect();
    assert_eq!(digests.len(), 1);
}

fn frequent_snapshots(config: &mut PeerConfig) {
    config.limits.snapshot_every = 1;
    config.limits.snapshot_chunk = 100;
}

#[test]
fn scn_16_server_with_a_replaced_disk_does_not_vote_until_it_is_synced() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    cluster.create(client, "/kept", CreateMode::PERSISTENT);
    // Server 1 is down and misses a write.
    cluster.stop(sid(1));
    let client = cluster.connect(sid(2));
    cluster.run_until("a leader", |c| c.leader().is_some());
    cluster.create(client, "/acknowledged", CreateMode::PERSISTENT);
    for server in [2, 3] {
        cluster.stop(sid(server));
    }

    // Server 2 returns without its disk. With server 1 it could elect a leader that lacks the acknowledged write.
    cluster.replace_disk(sid(2));
    cluster.start(sid(1));
    cluster.start(sid(2));
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.leader(), None);
    cluster.start(sid(3));
    cluster.await_serving();
    let client = cluster.connect(sid(2));
    assert!(cluster.exists(client, "/acknowledged"));
    assert_same_state(&mut cluster, &[1, 2, 3]);

    // Now that server 2 is synced, it may vote again.
    cluster.stop(sid(3));
    cluster.run_until("a leader", |c| c.leader().is_some());
    cluster.await_serving();
    let client = cluster.connect(sid(1));
    assert!(cluster.exists(client, "/acknowledged"));
}

#[test]
fn scn_21_snapshots_contain_only_committed_transactions() {
    let mut cluster = Cluster::new(3).tuned(frequent_snapshots).run();
    let old = cluster.leader().unwrap();
    let client = cluster.connect(old);
    cluster.create(client, "/kept", CreateMode::PERSISTENT);
    cluster.run_for(Duration::from_millis(150));
    let committed = cluster.status(old).applied;
    cluster.isolate(old);
    for number in 0..10 {
        cluster.send(client, write(create(&format!("/lost-{number}"), CreateMode::PERSISTENT)));
    }
    cluster.run_for(Duration::from_secs(5));
    assert!(cluster.status(old).logged > committed);
    let recovered = block_on(cluster.disk(old).recover()).unwrap();
    assert_eq!(recovered.snapshot, Some(committed));
    // The old leader restarts with uncommitted entries in its log, loses the election, and is rolled back.
    cluster.stop(old);
    cluster.heal();
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|leader| leader != old));
    let client = cluster.connect(cluster.leader().unwrap());
    cluster.create(client, "/new", CreateMode::PERSISTENT);
    cluster.start(old);
    cluster.await_serving();
    assert_same_state(&mut cluster, &[1, 2, 3]);
    let client = cluster.connect(old);
    assert!(cluster.exists(client, "/kept") && !cluster.exists(client, "/lost-0"));
    cluster.stop(old);
    cluster.start(old);
    cluster.await_serving();
    assert_same_state(&mut cluster, &[1, 2, 3]);
}

#[test]
fn scn_22_ensemble_recovers_from_a_crash_at_any_point_of_an_epoch_change() {
    for micros in (0..80).map(|step| step * 1_500) {
        let mut cluster = Cluster::new(3);
        cluster.start_all();
        cluster.run_for(Duration::from_micros(micros));
        for server in [1, 2, 3] {
            cluster.stop(sid(server));
        }
        cluster.start_all();
        cluster.await_serving();
        let client = cluster.connect(sid(1));
        cluster.create(client, "/a", CreateMode::PERSISTENT);
    }
}

/// Restarts a follower, and then stops the leader. Returns how many outputs the peers produce until all running servers
/// serve again.
fn outputs_of_a_restart(nodes: usize) -> usize {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let client = cluster.connect(leader);
    for number in 0..nodes {
        cluster.create(client, &format!("/n{number}"), CreateMode::PERSISTENT);
    }
    let follower = other_than([1, 2, 3], leader);
    cluster.stop(follower);
    cluster.run_for(Duration::from_millis(500));
    cluster.record.count.clear();
    cluster.start(follower);
    cluster.await_serving();
    cluster.stop(leader);
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|new| new != leader));
    cluster.await_serving();
    let count = &cluster.record.count;
    let heavy = ["SaveSnapshot", "ReadSnapshot", "ReadLog"];
    let heavy: usize =
        count.iter().filter(|((_, kind), _)| heavy.contains(kind)).map(|(_, count)| count).sum();
    assert_eq!(heavy, 0, "{count:?}");
    count.values().sum()
}

#[test]
fn scn_23_failover_work_does_not_grow_with_the_state() {
    let small = outputs_of_a_restart(5);
    let large = outputs_of_a_restart(1_500);
    assert!(large <= small + 10, "{small} outputs with 5 nodes, {large} with 1500");
}

#[test]
fn scn_27_election_waits_for_the_write_in_flight() {
    let mut cluster = Cluster::running(3).with_raised_level();
    let leader = cluster.leader().unwrap();
    let follower = other_than([1, 2, 3], leader);
    let client = cluster.connect(leader);
    cluster.run_for(Duration::from_millis(50));
    let before = cluster.status(follower).logged;
    cluster.disk_latency = Duration::from_secs(5);
    cluster.send(client, write(create("/slow", CreateMode::PERSISTENT)));
    cluster.run_for(Duration::from_millis(10));
    cluster.events.clear();
    cluster.stop(leader);
    cluster.run_for(Duration::from_secs(4));
    assert_eq!(cluster.role(follower), Role::Looking);
    assert_eq!(cluster.status(follower).logged, before);
    let started = |(server, event): &(ServerId, PeerEvent)| {
        *server == follower && matches!(event, PeerEvent::ElectionStarted { .. })
    };
    assert!(!cluster.events.iter().any(started), "no election may start before the log is durable");
    cluster.run_for(Duration::from_secs(2));
    assert!(cluster.events.iter().any(|(server, event)| {
        *server == follower
            && matches!(event, PeerEvent::VoteChanged { zxid, .. } if *zxid == before.next().unwrap())
    }));
}

#[test]
fn scn_31_unreachable_servers_do_not_delay_writes() {
    let mut cluster = Cluster::running(5);
    let leader = cluster.leader().unwrap();
    let unreachable: Vec<_> =
        [1, 2, 3, 4, 5].map(sid).into_iter().filter(|server| *server != leader).take(2).collect();
    // One of the two unreachable servers is down. The other receives everything, but its messages are lost.
    cluster.stop(unreachable[0]);
    for server in [1, 2, 3, 4, 5] {
        cluster.cut_oneway(unreachable[1], sid(server));
    }
    let client = cluster.connect(leader);
    let began = cluster.now;
    for number in 0..1_000 {
        let asked = cluster.now;
        cluster.create(client, &format!("/n{number}"), CreateMode::PERSISTENT);
        let took = cluster.now.since(asked);
        assert!(took < Duration::from_millis(4), "{took:?} for write {number}");
    }
    assert!(
        cluster.now.since(began) > Duration::from_secs(1),
        "the test must run long enough for the link to the unreachable server to time out"
    );
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn scn_33_clients_stay_connected_when_the_zxid_counter_rolls_over() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.last_counter = 7).run();
    let clients = [1, 2, 3].map(|server| cluster.connect(sid(server)));
    cluster.create(clients[0], "/e", CreateMode::EPHEMERAL);
    for _ in 0..20 {
        // Send the writes at the same time, so that some arrive between two epochs.
        let tags = clients.map(|client| {
            let write = create("/s-", CreateMode::PERSISTENT_SEQUENTIAL);
            (client, cluster.send(client, Request::Write { write, number: None }))
        });
        cluster.run_until("answers", |c| {
            tags.iter().all(|(client, tag)| c.clients[client].replies.contains_key(tag))
        });
        for (client, tag) in tags {
            assert!(cluster.clients[&client].replies[&tag].1.is_ok());
        }
    }
    assert!(cluster.status(sid(1)).epoch.number() > 8);
    for client in clients {
        assert_eq!(cluster.clients[&client].closed, None, "the connection must survive every epoch change");
        assert!(cluster.exists(client, "/e"));
    }
    let Ok(Answer::Found(ReadResult::Children { names, .. })) =
        cluster.ask(clients[1], read(Read::Children { path: "/".into() }))
    else {
        panic!("no children")
    };
    assert_eq!(names.iter().filter(|name| name.starts_with("s-")).count(), 60, "one node per create");
    assert_same_state(&mut cluster, &[1, 2, 3]);
}

fn resume_anywhere(
    cluster: &mut Cluster,
    session: (crate::types::SessionId, crate::types::Password),
    turn: u64,
) -> ClientId {
    for attempt in 0..1_000 {
        let client = cluster.begin_connect(sid((turn + attempt) % 3 + 1), Some(session));
        cluster.run_for(Duration::from_millis(20));
        if cluster.clients[&client].connected.is_some() && cluster.clients[&client].closed.is_none() {
            return client;
        }
        assert_ne!(cluster.clients[&client].closed, Some(CloseReason::Expired));
    }
    panic!("no server resumed the session")
}

#[test]
fn scn_40_snapshot_contains_a_multi_completely_or_not_at_all() {
    let mut cluster = Cluster::new(3).tuned(frequent_snapshots).run();
    let bare = cluster.status(sid(1)).znodes;
    for round in 0..10 {
        let client = cluster.connect(sid(1));
        let multi =
            (0..20).map(|number| create(&format!("/{round}-{number}"), CreateMode::PERSISTENT)).collect();
        cluster.ask(client, write(Write::Multi(multi))).unwrap();
        cluster.run_for(Duration::from_micros(round * 400));
        let server = sid(round % 2 + 2);
        cluster.stop(server);
        cluster.start(server);
        // Right after the restart, the server has the state of its newest snapshot.
        assert_eq!((cluster.status(server).znodes - bare) % 20, 0);
        cluster.run_until("a leader", |c| c.leader().is_some());
        cluster.await_serving();
        assert_same_state(&mut cluster, &[1, 2, 3]);
    }
}

#[test]
fn scn_41_session_closed_during_a_snapshot_ends_once() {
    let mut cluster = Cluster::new(3).tuned(frequent_snapshots).run();
    for round in 0..10 {
        let owner = cluster.connect(sid(1));
        let keeper = cluster.connect(sid(2));
        cluster.create(keeper, &format!("/p{round}"), CreateMode::PERSISTENT);
        for number in 0..5 {
            cluster.create(owner, &format!("/p{round}/e{number}"), CreateMode::EPHEMERAL);
        }
        cluster.send(owner, Request::CloseSession);
        cluster.run_for(Duration::from_millis(3 + round));
        let server = sid(round % 3 + 1);
        cluster.stop(server);
        cluster.start(server);
        cluster.run_for(Duration::from_millis(500));
        cluster.run_until("a leader", |c| c.leader().is_some());
        cluster.await_serving();
        assert_same_state(&mut cluster, &[1, 2, 3]);
        let pzxids: BTreeSet<Zxid> = [1, 2, 3]
            .map(|server| {
                let client = cluster.connect(sid(server));
                let path = format!("/p{round}").as_str().into();
                match cluster.ask(client, read(Read::Exists { path })) {
                    Ok(Answer::Found(ReadResult::Stat(stat))) => {
                        assert_eq!(stat.num_children, 0);
                        stat.pzxid
                    }
                    other => panic!("{other:?}"),
                }
            })
            .into();
        assert_eq!(pzxids.len(), 1);
    }
}

#[test]
fn scn_44_sequence_numbers_are_never_reused() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.snapshot_every = 5).run();
    let mut names = BTreeSet::new();
    for round in 0..4 {
        let leader = cluster.leader().unwrap();
        let client = cluster.connect(other_than([1, 2, 3], leader));
        for _ in 0..6 {
            let made = cluster.create(client, "/s-", CreateMode::PERSISTENT_SEQUENTIAL);
            let delete = Write::Delete { path: made.as_str().into(), expected: ExpectedVersion::Any };
            assert!(names.insert(made.clone()), "{made} was created twice");
            cluster.ask(client, write(delete)).unwrap();
        }
        if round % 2 == 0 {
            cluster.stop(leader);
            cluster.run_until("a new leader", |c| c.leader().is_some_and(|new| new != leader));
            cluster.start(leader);
        } else {
            for server in [1, 2, 3] {
                cluster.stop(sid(server));
            }
            cluster.start_all();
        }
        cluster.await_serving();
    }
    let numbers: Vec<&str> = names.iter().map(ZnodePath::as_str).collect();
    assert_eq!(numbers.len(), 24);
}

#[test]
fn scn_53_server_that_missed_the_end_of_a_session_deletes_its_ephemerals() {
    let mut cluster = Cluster::running(3);
    let late = other_than([1, 2, 3], cluster.leader().unwrap());
    let owner = cluster.connect(cluster.leader().unwrap());
    cluster.create(owner, "/e", CreateMode::EPHEMERAL);
    cluster.run_for(Duration::from_millis(50));
    assert!(cluster.peer(late).state().unwrap().tree.lookup("/e").is_some());
    cluster.stop(late);
    cluster.ask(owner, Request::CloseSession).unwrap();
    cluster.events.clear();
    cluster.start(late);
    cluster.await_serving();
    let by_diff = |(_, event): &(ServerId, PeerEvent)| {
        matches!(event, PeerEvent::LearnerSync { mode: SyncMode::Diff(_), .. })
    };
    assert!(cluster.events.iter().any(by_diff));
    assert!(cluster.peer(late).state().unwrap().tree.lookup("/e").is_none());
    assert_same_state(&mut cluster, &[1, 2, 3]);
}

#[test]
fn scn_55_restored_watches_report_missed_changes() {
    let mut cluster = Cluster::running(3);
    let watcher = cluster.connect(sid(1));
    let writer = cluster.connect(sid(3));
    for path in ["/same", "/changed", "/gone", "/parent"] {
        cluster.create(writer, path, CreateMode::PERSISTENT);
    }
    cluster.ask(watcher, Request::Sync).unwrap();
    let since = cluster.status(sid(1)).applied;
    let session = cluster.session(watcher);
    cluster.input(sid(1), crate::peer::Input::Disconnect(watcher));
    cluster.ask(writer, write(set("/changed", "x"))).unwrap();
    cluster
        .ask(writer, write(Write::Delete { path: "/gone".into(), expected: ExpectedVersion::Any }))
        .unwrap();
    cluster.create(writer, "/parent/child", CreateMode::PERSISTENT);
    cluster.create(writer, "/new", CreateMode::PERSISTENT);
    let again = cluster.begin_connect(sid(2), Some(session));
    cluster.run_until("resumed", |c| c.clients[&again].connected.is_some());
    let restore = Request::Watch(WatchRequest::Restore {
        since,
        data: vec!["/same".into(), "/changed".into(), "/gone".into()],
        exist: vec!["/new".into(), "/never".into()],
        child: vec!["/parent".into()],
        persistent: vec![],
        recursive: vec![],
    });
    cluster.ask(again, restore).unwrap();
    cluster.ask(writer, write(set("/same", "x"))).unwrap();
    cluster.ask(again, Request::Sync).unwrap();
    let received: Vec<_> = cluster.clients[&again]
        .received
        .iter()
        .filter_map(|received| match received {
            Received::Event(event) => Some((event.path.as_str(), event.kind)),
            Received::Reply(_) => None,
        })
        .collect();
    let missed: BTreeSet<_> = received[..4].iter().map(|(path, kind)| format!("{path} {kind:?}")).collect();
    let expected = ["/changed DataChanged", "/gone Deleted", "/new Created", "/parent ChildrenChanged"];
    assert_eq!(missed, expected.map(str::to_owned).into());
    assert_eq!(received[4..], [("/same", WatchEventKind::DataChanged)]);
}

#[test]
fn write_repeated_after_the_leader_is_lost_is_executed_once() {
    let mut cluster = Cluster::running(3);
    for late in 0..12 {
        let leader = cluster.leader().unwrap();
        let server = other_than([1, 2, 3], leader);
        let client = cluster.connect(server);
        let session = cluster.session(client);
        let numbered = NumberedRequest { id: RequestId::new(1), acknowledged_below: RequestId::new(1) };
        let path = format!("/once-{late}-");
        let request = Request::Write {
            write: create(&path, CreateMode::PERSISTENT_SEQUENTIAL),
            number: Some(numbered),
        };
        cluster.send(client, request.clone());
        cluster.run_for(Duration::from_micros(late * 500));
        cluster.stop(leader);
        cluster.run_until("a new leader", |c| c.leader().is_some_and(|new| new != leader));
        let again = resume_anywhere(&mut cluster, session, late);
        let answer = cluster.ask(again, request).unwrap();
        let Answer::Written(WriteResult::Created { path: made, .. }) = answer else { panic!("{answer:?}") };
        assert!(made.as_str().ends_with("0000000000") || late > 0);
        cluster.start(leader);
        cluster.await_serving();
        let again = resume_anywhere(&mut cluster, session, late + 1);
        let Ok(Answer::Found(ReadResult::Children { names, .. })) =
            cluster.ask(again, read(Read::Children { path: "/".into() }))
        else {
            panic!("no children")
        };
        assert_eq!(names.iter().filter(|name| format!("/{name}").starts_with(&path)).count(), 1);
    }
}

#[test]
fn stopped_leader_is_replaced_without_waiting_for_a_timeout() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let client = cluster.connect(leader);
    let began = cluster.now;
    cluster.shut_down(leader);
    assert_eq!(cluster.clients[&client].closed, Some(CloseReason::NotServing));
    cluster.run_until("a new leader", |c| c.leader().is_some());
    assert!(cluster.now.since(began) < Duration::from_millis(300), "{:?}", cluster.now.since(began));
}

#[test]
fn servers_whose_ticks_differ_keep_their_leader() {
    // Ticks differ while an operator changes `tick` on one server after another.
    for tune in [slow_tick_of(1), slow_tick_of(3)] {
        let mut cluster = Cluster::new(3).tuned(tune).run();
        cluster.events.clear();
        cluster.run_for(Duration::from_secs(60));
        let is_election = |event: &PeerEvent| matches!(event, PeerEvent::ElectionStarted { .. });
        assert_eq!(cluster.events.iter().filter(|(_, event)| is_election(event)).count(), 0);
    }
}

/// Gives one server a tick that is ten times as long as that of the others.
fn slow_tick_of(server: u64) -> fn(&mut PeerConfig) {
    match server {
        1 => |config| config.timing.tick *= if config.server == sid(1) { 10 } else { 1 },
        _ => |config| config.timing.tick *= if config.server == sid(3) { 10 } else { 1 },
    }
}

#[test]
fn restored_watch_does_not_reveal_when_an_unreadable_node_changed() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    cluster.create(client, "/open", CreateMode::PERSISTENT);
    cluster.create(client, "/closed", CreateMode::PERSISTENT);
    let acl =
        Acl::new([AclEntry { permissions: Permissions::ALL, identity: Identity::new("ip", "10.0.0.1") }]);
    cluster
        .ask(client, write(Write::SetAcl { path: "/closed".into(), acl, expected: ExpectedVersion::Any }))
        .unwrap();
    let now = cluster.peer(sid(1)).state().unwrap().applied;
    for (path, since, is_found) in [
        ("/open", Zxid::ZERO, false),
        ("/open", now, true),
        ("/closed", Zxid::ZERO, true),
        ("/closed", now, true),
    ] {
        let data = vec![path.into()];
        let none = Vec::new;
        let target = WatchTarget::Data;
        let restore = WatchRequest::Restore {
            since,
            data,
            exist: none(),
            child: none(),
            persistent: none(),
            recursive: none(),
        };
        cluster.ask(client, Request::Watch(restore)).unwrap();
        for request in [
            WatchRequest::Check { path: path.into(), target },
            WatchRequest::Remove { path: path.into(), target },
        ] {
            assert_eq!(
                cluster.ask(client, Request::Watch(request)).is_ok(),
                is_found,
                "{path} since {since}"
            );
        }
    }
}
