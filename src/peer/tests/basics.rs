//! Basic scenarios of elections and broadcast, run with whole peers.

use std::time::Duration;

use futures::executor::block_on;

use super::cluster::{Cluster, create, read, set, sid, write};
use crate::codec;
use crate::consensus::Founders;
use crate::peer::{Answer, PeerEvent, Role, Timing};
use crate::storage::Storage;
use crate::types::{
    Acl, CreateMode, EntryKind, Epoch, LeadershipId, Lifetime, LogEntry, LogOp, Read, ReadResult, ServerId,
    SessionId, Transaction, Txn, WallTime, WriteBatch, WriteResult, ZnodePath, Zxid,
};

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch::new(epoch), counter)
}

/// Returns the transaction that created `/n<counter>` at zxid 1.<counter>.
fn entry(counter: u32) -> LogEntry {
    let transaction = Transaction {
        session: SessionId::NONE,
        time: WallTime::from_millis(1),
        origin: None,
        request: None,
        txn: Txn::Create {
            path: ZnodePath::parse(format!("/n{counter}")).unwrap(),
            data: None,
            acl: Acl::open(),
            lifetime: Lifetime::Persistent,
        },
    };
    LogEntry {
        zxid: zxid(1, counter),
        leadership: LeadershipId::new(1),
        payload: codec::encode(&(EntryKind::Plain, transaction)).unwrap(),
    }
}

/// Writes the history from 1.1 to 1.<counter> to the disk of a server.
pub(super) fn give_history(cluster: &mut Cluster, server: ServerId, counter: u32) {
    let disk = cluster.disk(server);
    block_on(disk.recover()).unwrap();
    let ops = vec![
        LogOp::AcceptedEpoch(Epoch::new(1)),
        LogOp::Append((1..=counter).map(entry).collect()),
        LogOp::CurrentEpoch(Epoch::new(1)),
    ];
    block_on(disk.write(WriteBatch { ops })).unwrap();
}

fn roles(cluster: &Cluster, servers: &[u64]) -> Vec<Role> {
    servers.iter().map(|server| cluster.role(sid(*server))).collect()
}

#[test]
fn first_start_of_five() {
    assert_first_start_of_five(Cluster::new(5), Epoch::new(1));
    // Servers 4 and 5 may have lost their disks, so the leader admits each of them in a new epoch.
    assert_first_start_of_five(five_empty(), Epoch::new(3));
}

/// Returns five servers with empty disks, which bootstrap as they do with a `zoo.cfg`.
pub(super) fn five_empty() -> Cluster {
    let mut cluster = Cluster::new(5).tuned(|config| config.founding.founders = Founders::LowestVoters);
    for server in 1..=5 {
        cluster.replace_disk(sid(server));
    }
    cluster
}

fn assert_first_start_of_five(mut cluster: Cluster, last_epoch: Epoch) {
    use Role::{Following, Leading, Looking};
    let settle = Duration::from_secs(1);

    // Server 1 has only one of five votes, so it keeps looking.
    cluster.start(sid(1));
    cluster.run_for(settle);
    assert_eq!(roles(&cluster, &[1]), [Looking]);
    assert_eq!(cluster.take_votes(), [(1, 1, 1)]);

    // Server 1 receives the vote for the larger id, and changes its own vote. Server 2 has only two of five votes, so
    // both servers keep looking.
    cluster.start(sid(2));
    cluster.run_for(settle);
    assert_eq!(roles(&cluster, &[1, 2]), [Looking, Looking]);
    assert_eq!(cluster.take_votes(), [(2, 2, 2), (1, 2, 2)]);

    // Servers 1 and 2 change their votes to server 3, which then has three votes of five.
    cluster.start(sid(3));
    cluster.run_for(settle);
    assert_eq!(roles(&cluster, &[1, 2, 3]), [Following, Following, Leading]);
    let mut votes = cluster.take_votes();
    votes.sort_unstable();
    assert_eq!(votes, [(1, 3, 3), (2, 3, 3), (3, 3, 3)]);

    // Servers 4 and 5 have larger ids, but join the existing leader.
    for joiner in [4, 5] {
        cluster.start(sid(joiner));
        cluster.run_for(settle);
        assert_eq!(cluster.role(sid(joiner)), Following);
        assert_eq!(cluster.leader(), Some(sid(3)));
        assert!(cluster.take_votes().iter().all(|(voter, _, _)| *voter == joiner), "nobody else votes again");
    }
    assert_eq!(cluster.status(sid(5)).epoch, last_epoch);
}

#[test]
fn restart_with_history() {
    let mut cluster = Cluster::new(5);
    for (server, counter) in [(1, 8), (2, 8), (3, 8), (4, 7), (5, 7)] {
        give_history(&mut cluster, sid(server), counter);
    }
    // Server 3 was the leader. Servers 3 and 5 are down.
    for server in [1, 2, 4] {
        cluster.start(sid(server));
    }
    cluster.await_serving();
    assert_eq!(roles(&cluster, &[1, 2, 4]), [Role::Following, Role::Leading, Role::Following]);
    // Server 4 has received the transaction that it lacked.
    for server in [1, 2, 4] {
        assert_eq!(cluster.status(sid(server)).applied, zxid(1, 8));
        assert!(cluster.peer(sid(server)).state().unwrap().tree.lookup("/n8").is_some());
    }
}

#[test]
fn fresher_zxid_beats_larger_sid() {
    let mut cluster = Cluster::new(3);
    // The server with the larger id has the shorter history.
    give_history(&mut cluster, sid(1), 10);
    give_history(&mut cluster, sid(2), 9);
    cluster.start(sid(1));
    cluster.start(sid(2));
    cluster.await_serving();
    assert_eq!(cluster.leader(), Some(sid(1)));
    assert_eq!(cluster.status(sid(2)).applied, zxid(1, 10));
}

#[test]
fn joining_server_finds_the_leader() {
    let mut cluster = Cluster::new(3);
    cluster.start(sid(1));
    cluster.start(sid(2));
    cluster.await_serving();
    let client = cluster.connect(sid(1));
    cluster.create(client, "/a", CreateMode::PERSISTENT);
    let before = cluster.status(sid(2));
    cluster.take_votes();

    cluster.start(sid(3));
    cluster.await_serving();
    let after = cluster.status(sid(2));
    assert_eq!((after.role, after.epoch), (Role::Leading, before.epoch), "the leader was not disturbed");
    assert_eq!(cluster.role(sid(3)), Role::Following);
    assert!(cluster.peer(sid(3)).state().unwrap().tree.lookup("/a").is_some());
    assert!(cluster.take_votes().iter().all(|(voter, _, _)| *voter == 3));
}

#[test]
fn scn_29_all_members_of_an_epoch_send_the_same_vote() {
    // The members had different histories when they voted, and one of them joins later.
    let mut cluster = Cluster::new(5);
    for (server, counter) in [(1, 8), (2, 8), (3, 8), (4, 7), (5, 7)] {
        give_history(&mut cluster, sid(server), counter);
    }
    for server in [1, 2, 4] {
        cluster.start(sid(server));
    }
    cluster.await_serving();
    let client = cluster.connect(sid(2));
    cluster.create(client, "/a", CreateMode::PERSISTENT);
    cluster.start(sid(3));
    cluster.await_serving();
    cluster.create(client, "/b", CreateMode::PERSISTENT);
    let vote_of = |cluster: &Cluster, server| cluster.peer(sid(server)).core.protocol.vote();
    let vote = vote_of(&cluster, 2).unwrap();
    let before = cluster.status(sid(2));
    assert_eq!((vote.sid, vote.epoch, before.role), (sid(2), before.epoch, Role::Leading));
    assert!(
        [1, 3, 4].iter().all(|server| vote_of(&cluster, *server) == Some(vote)),
        "all votes must have the same leader, epoch and zxid"
    );

    // Server 1 restarts, and then server 5 joins for the first time. Each needs a quorum of equal votes to find the
    // leader. Server 3 stays down, so there is no vote to spare: all running servers must send the same vote.
    for server in [1, 3] {
        cluster.stop(sid(server));
    }
    for server in [1, 5] {
        let joined_by = cluster.clock().time + Duration::from_secs(1);
        cluster.start(sid(server));
        cluster.run_until("the server follows", |c| c.role(sid(server)) == Role::Following);
        assert!(cluster.clock().time < joined_by, "the server must find the leader within a second");
        cluster.await_serving();
        assert_eq!(vote_of(&cluster, server), Some(vote));
    }
    let after = cluster.status(sid(2));
    assert_eq!((after.role, after.epoch), (Role::Leading, before.epoch), "the leader must not change");
}

#[test]
fn returning_leader_rolls_back() {
    let mut cluster = Cluster::new(3);
    cluster.start(sid(1));
    cluster.start(sid(2));
    cluster.await_serving();
    cluster.start(sid(3));
    cluster.await_serving();
    assert_eq!(cluster.leader(), Some(sid(2)));
    let client = cluster.connect(sid(2));
    cluster.create(client, "/kept", CreateMode::PERSISTENT);
    let common = cluster.status(sid(2)).logged;
    cluster.run_for(Duration::from_millis(50));

    // Leader 2 logs a proposal that no other server receives, and stops.
    cluster.isolate(sid(2));
    cluster.send(client, write(create("/lost", CreateMode::PERSISTENT)));
    cluster.run_for(Duration::from_millis(50));
    assert!(cluster.status(sid(2)).logged > common);
    cluster.stop(sid(2));
    cluster.heal();

    // Servers 3 and 1 elect server 3 and continue.
    cluster.run_until("server 3 leads", |c| c.leader() == Some(sid(3)));
    cluster.await_serving();
    let client = cluster.connect(sid(1));
    cluster.create(client, "/new", CreateMode::PERSISTENT);
    cluster.events.clear();

    // Server 2 returns with an extra entry of its old epoch. It has to truncate that entry, and receives the entries
    // that it missed.
    cluster.start(sid(2));
    cluster.await_serving();
    assert!(cluster.events.iter().any(|(server, event)| {
        *server == sid(2) && matches!(event, PeerEvent::RolledBack { to, .. } if *to == common)
    }));
    let client = cluster.connect(sid(2));
    assert!(cluster.exists(client, "/kept"));
    assert!(cluster.exists(client, "/new"));
    assert!(!cluster.exists(client, "/lost"));
    assert_eq!(cluster.status(sid(2)).digest, cluster.status(sid(3)).digest);
}

#[test]
fn leader_that_restarts_at_once_is_replaced_before_the_sync_timeout() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let restarted_at = cluster.clock().time;
    cluster.stop(leader);
    cluster.start(leader);
    cluster.await_serving();
    let pause = cluster.clock().time.since(restarted_at);
    assert!(pause < Timing::default().sync_timeout() / 4, "{pause:?}");
}

#[test]
fn no_write_is_acknowledged_without_a_quorum() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let client = cluster.connect(leader);
    for server in [1, 2, 3].map(sid) {
        if server != leader {
            cluster.stop(server);
        }
    }
    let tag = cluster.send(client, write(create("/a", CreateMode::PERSISTENT)));
    cluster.run_for(Duration::from_secs(30));
    assert!(!cluster.clients[&client].replies.contains_key(&tag));
    assert_eq!(cluster.role(leader), Role::Looking, "a leader without a quorum must step down");
}

#[test]
fn stat_fields_follow_zookeeper() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    let created = cluster.ask(client, write(create("/zkPro", CreateMode::PERSISTENT)));
    let Ok(Answer::Written(WriteResult::Created { stat, .. })) = created else { panic!("{created:?}") };
    assert_eq!((stat.mzxid, stat.pzxid), (stat.czxid, stat.czxid));
    assert_eq!((stat.cversion, stat.version, stat.data_length, stat.num_children), (0, 0, 6, 0));
    assert_eq!(stat.ephemeral_owner, SessionId::NONE);

    cluster.ask(client, write(set("/zkPro", "myData123"))).unwrap();
    let Ok(Answer::Found(ReadResult::Data { stat: after, .. })) =
        cluster.ask(client, read(Read::Get { path: "/zkPro".into() }))
    else {
        panic!("no data")
    };
    assert_eq!(after.mzxid, stat.mzxid.next().unwrap());
    assert_eq!((after.version, after.data_length), (1, 9));
    assert_eq!((after.czxid, after.pzxid, after.cversion), (stat.czxid, stat.pzxid, 0));
}

#[test]
fn everything_restarts_from_disk() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.snapshot_every = 10).run();
    let client = cluster.connect(sid(1));
    for number in 0..25 {
        cluster.create(client, &format!("/n{number}"), CreateMode::PERSISTENT);
    }
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.status(sid(1));
    for server in [1, 2, 3] {
        cluster.stop(sid(server));
    }
    cluster.start_all();
    cluster.await_serving();
    for server in [1, 2, 3] {
        let status = cluster.status(sid(server));
        assert_eq!((status.applied, status.digest), (before.applied, before.digest));
    }
    assert!(cluster.status(sid(1)).epoch > before.epoch);
}

#[test]
fn request_before_the_session_is_open_closes_the_client() {
    use crate::peer::{
        ClientRequest, CloseReason, Delivery, DeliveryBatch, Input, Output, Request, SessionRequest,
    };

    let mut cluster = Cluster::running(3);
    let now = cluster.clock();
    let client = crate::types::ClientId::new(77);
    let session = SessionRequest {
        resume: None,
        timeout_millis: 10_000,
        last_seen: crate::types::Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    };
    let peer = cluster.peer_mut(sid(1));
    peer.handle_input(now, Input::Connect(client, session));
    peer.handle_input(now, Input::Request(ClientRequest { client, tag: 1, request: Request::Ping }));
    let is_closed = |output| matches!(output, Output::Deliver(to, DeliveryBatch::One(Delivery::Closed(CloseReason::Overloaded))) if to == client);
    assert!(std::iter::from_fn(|| peer.poll_output()).any(is_closed));
}
