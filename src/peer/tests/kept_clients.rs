//! Clients that stay connected between two leaders.

use std::time::Duration;

use super::cluster::{Cluster, Received, create, read, set, sid, write};
use super::members::{change, voter};
use crate::peer::{
    Answer, ClientRequest, CloseReason, Ensemble, Input, MemberChange, PeerConfig, PeerEvent, Request, Role,
    WatchRequest,
};
use crate::types::{ClientId, CreateMode, ErrorCode, Read, ReadResult, ServerId, WatchMode};
use crate::zab::SyncMode;

/// The server whose clients the tests observe.
const HERE: ServerId = ServerId::new(1);
const OTHER: ServerId = ServerId::new(2);
const LEADER: ServerId = ServerId::new(3);

const TICK: Duration = Duration::from_millis(200);
const MOMENT: Duration = Duration::from_millis(10);

fn keeps(config: &mut PeerConfig) {
    config.set_keeps_clients_during_election(true);
}

/// Starts the servers, creates `/n`, and connects a client to `HERE`.
fn with_client(cluster: Cluster) -> (Cluster, ClientId) {
    let mut cluster = cluster.run();
    assert_eq!(cluster.leader(), Some(LEADER));
    let client = cluster.connect(HERE);
    cluster.create(client, "/n", CreateMode::PERSISTENT);
    cluster.run_for(MOMENT);
    (cluster, client)
}

fn keeping() -> (Cluster, ClientId) {
    with_client(Cluster::new(3).tuned(keeps))
}

/// Kills a server. The others notice that at once.
fn kill(cluster: &mut Cluster, server: ServerId) {
    cluster.stop(server);
    for other in 1..=5 {
        cluster.input(sid(other), Input::PeerGone(server));
    }
}

/// Sends a write that leaves a child of `/n` each time that it is executed.
fn append(cluster: &mut Cluster, client: ClientId, name: &str) -> u64 {
    cluster.send(client, write(create(&format!("/n/{name}"), CreateMode::PERSISTENT_SEQUENTIAL)))
}

/// Waits until the ensemble has settled, and returns the names of the executed writes in order.
fn executed(cluster: &mut Cluster) -> String {
    cluster.await_serving();
    cluster.run_for(TICK);
    let reader = cluster.connect(HERE);
    let Ok(Answer::Found(ReadResult::Children { names, .. })) =
        cluster.ask(reader, read(Read::Children { path: "/n".into() }))
    else {
        panic!("`/n` must exist");
    };
    let mut names: Vec<_> = names.iter().map(|name| name.split_at(1)).collect();
    names.sort_by_key(|(_, sequence)| *sequence);
    names.into_iter().map(|(name, _)| name).collect()
}

fn is_answered(cluster: &Cluster, client: ClientId, tag: u64) -> bool {
    cluster.clients[&client].replies.contains_key(&tag)
}

fn closed(cluster: &Cluster, client: ClientId) -> Option<CloseReason> {
    cluster.clients[&client].closed
}

/// Resumes the session of `client` at `server`. The old server is not told.
fn abandon_for(cluster: &mut Cluster, client: ClientId, server: ServerId) -> ClientId {
    let moved = cluster.begin_connect(server, Some(cluster.session(client)));
    cluster.run_until("the session is resumed", |c| c.clients[&moved].connected.is_some());
    moved
}

#[test]
fn each_write_is_executed_once_and_in_order_whenever_the_leader_dies() {
    for micros in (0..6_000).step_by(500) {
        let (mut cluster, client) = keeping();
        let watch = WatchRequest::Add { path: "/n".into(), mode: WatchMode::Persistent };
        cluster.ask(client, Request::Watch(watch)).unwrap();
        append(&mut cluster, client, "a");
        cluster.run_for(Duration::from_micros(micros));
        append(&mut cluster, client, "b");
        cluster.send(client, Request::Sync);
        append(&mut cluster, client, "c");
        kill(&mut cluster, LEADER);
        let last = append(&mut cluster, client, "d");
        assert_eq!(executed(&mut cluster), "abcd", "after {micros} µs");
        assert!(is_answered(&cluster, client, last) && closed(&cluster, client).is_none());
        let events = cluster.clients[&client].received.iter().filter(|one| matches!(one, Received::Event(_)));
        assert_eq!(events.count(), 4);
    }
}

#[test]
fn write_that_arrives_with_the_news_of_the_loss_is_kept() {
    let (mut cluster, client) = keeping();
    cluster.stop(LEADER);
    let now = cluster.clock();
    let request = write(create("/n/a", CreateMode::PERSISTENT_SEQUENTIAL));
    cluster.peer_mut(HERE).handle_input(now, Input::PeerGone(LEADER));
    cluster.input(HERE, Input::Request(ClientRequest { client, tag: 100, request }));
    cluster.input(OTHER, Input::PeerGone(LEADER));
    assert_eq!(executed(&mut cluster), "a");
    assert!(is_answered(&cluster, client, 100));
}

#[test]
fn clients_of_the_next_leader_stay_through_a_hand_over() {
    let (mut cluster, first) = keeping();
    let second = cluster.connect(OTHER);
    cluster.run_for(MOMENT);
    append(&mut cluster, first, "a");
    append(&mut cluster, second, "a");
    cluster.shut_down(LEADER);
    assert_eq!(executed(&mut cluster), "aa");
    assert_eq!([first, second].map(|client| closed(&cluster, client)), [None, None]);
}

#[test]
fn server_in_a_minority_answers_only_reads_and_closes_its_clients_after_a_tick() {
    let (mut cluster, client) = keeping();
    kill(&mut cluster, OTHER);
    kill(&mut cluster, LEADER);
    assert!(cluster.exists(client, "/n") && !cluster.peer(HERE).accepts_writes());
    let waiting = [Request::Heartbeat, Request::Sync, write(set("/n", "x"))]
        .map(|request| cluster.send(client, request));
    let newcomer = cluster.begin_connect(HERE, None);
    assert_eq!(closed(&cluster, newcomer), Some(CloseReason::NotServing));
    cluster.run_for(TICK - MOMENT);
    assert_eq!(closed(&cluster, client), None);
    cluster.run_for(MOMENT);
    assert_eq!(closed(&cluster, client), Some(CloseReason::NotServing));
    assert!(!waiting.iter().any(|tag| is_answered(&cluster, client, *tag)));
}

#[test]
fn read_only_mode_answers_no_heartbeat_of_a_kept_client() {
    let (mut cluster, client) = with_client(Cluster::new(3).tuned(|config| {
        keeps(config);
        config.timing.read_only_after = Some(MOMENT);
    }));
    kill(&mut cluster, OTHER);
    kill(&mut cluster, LEADER);
    cluster.run_for(MOMENT);
    assert!(cluster.status(HERE).read_only);
    let heartbeat = cluster.send(client, Request::Heartbeat);
    cluster.run_for(TICK);
    assert!(!is_answered(&cluster, client, heartbeat));
}

#[test]
fn client_is_closed_while_it_still_has_a_third_of_its_timeout() {
    let (mut cluster, silent) = keeping();
    let active = cluster.connect(HERE);
    // The sessions have 5 s.
    cluster.run_for(Duration::from_millis(3_250));
    cluster.ask(active, Request::Heartbeat).unwrap();
    kill(&mut cluster, OTHER);
    kill(&mut cluster, LEADER);
    cluster.run_for(TICK / 2);
    assert_eq!(
        [silent, active].map(|client| closed(&cluster, client)),
        [Some(CloseReason::NotServing), None]
    );
}

#[test]
fn held_writes_are_limited() {
    let (mut cluster, client) = with_client(Cluster::new(3).tuned(|config| {
        keeps(config);
        config.limits.outstanding_len = 2_000;
    }));
    kill(&mut cluster, LEADER);
    for _ in 0..200 {
        _ = append(&mut cluster, client, "a");
    }
    assert_eq!(closed(&cluster, client), Some(CloseReason::Overloaded));
}

#[test]
fn write_is_not_repeated_to_the_same_leader() {
    let (mut cluster, client) = keeping();
    let idle = cluster.connect(HERE);
    cluster.cut_oneway(HERE, LEADER);
    append(&mut cluster, client, "a");
    cluster.run_for(MOMENT);
    cluster.heal();
    cluster.reset_link(HERE);
    cluster.run_until("the link is lost", |c| !c.status(HERE).serving);
    append(&mut cluster, idle, "b");
    assert_eq!(executed(&mut cluster), "b");
    assert_eq!([client, idle].map(|client| closed(&cluster, client)), [Some(CloseReason::NotServing), None]);
}

#[test]
fn write_is_repeated_only_once() {
    let mut cluster = Cluster::new(5).tuned(keeps).run();
    let client = cluster.connect(HERE);
    cluster.create(client, "/n", CreateMode::PERSISTENT);
    cluster.run_for(MOMENT);
    append(&mut cluster, client, "a");
    for leader in [5, 4].map(sid) {
        assert_eq!(cluster.leader(), Some(leader));
        kill(&mut cluster, leader);
        cluster.run_until("the kept clients continue", |c| c.peer(HERE).accepts_writes());
    }
    assert_eq!(
        (executed(&mut cluster), closed(&cluster, client)),
        (String::new(), Some(CloseReason::NotServing))
    );
}

#[test]
fn denied_write_is_not_repeated_behind_a_later_one() {
    let (mut cluster, client) = keeping();
    // The leader denies the first write and commits the second, but this server hears of neither.
    for server in [HERE, OTHER] {
        cluster.input(server, Input::DiskFull(true));
    }
    cluster.run_for(MOMENT);
    cluster.cut_oneway(LEADER, HERE);
    append(&mut cluster, client, "a");
    cluster.run_for(MOMENT);
    cluster.input(OTHER, Input::DiskFull(false));
    cluster.run_for(MOMENT);
    append(&mut cluster, client, "b");
    cluster.run_for(MOMENT);
    cluster.input(HERE, Input::DiskFull(false));
    kill(&mut cluster, LEADER);
    assert_eq!(
        (executed(&mut cluster), closed(&cluster, client)),
        ("b".to_owned(), Some(CloseReason::NotServing))
    );
}

#[test]
fn answers_that_are_deferred_do_not_make_a_committed_write_look_lost() {
    let (mut cluster, client) = with_client(Cluster::new(3).tuned(|config| {
        keeps(config);
        config.limits.answer_work = 1;
    }));
    // Only the other follower gets these writes. It then leads, and commits them all just before this server serves.
    cluster.cut_oneway(LEADER, HERE);
    cluster.cut_oneway(OTHER, LEADER);
    for name in ["a", "b", "c"] {
        append(&mut cluster, client, name);
        for _ in 0..300 {
            _ = cluster.send(client, read(Read::Exists { path: "/n".into() }));
        }
    }
    cluster.run_for(MOMENT);
    kill(&mut cluster, LEADER);
    cluster.run_until("the server serves", |c| c.status(HERE).serving);
    assert_eq!(cluster.status(HERE).applied, cluster.status(OTHER).applied);
    assert_eq!((executed(&mut cluster), closed(&cluster, client)), ("abc".to_owned(), None));
}

#[test]
fn abandoned_connection_writes_nothing_once_the_session_has_moved() {
    let (mut cluster, old) = keeping();
    cluster.cut(HERE, LEADER);
    append(&mut cluster, old, "a");
    abandon_for(&mut cluster, old, LEADER);
    kill(&mut cluster, LEADER);
    assert_eq!(
        (executed(&mut cluster), closed(&cluster, old)),
        (String::new(), Some(CloseReason::NotServing))
    );
}

#[test]
fn kept_connection_cannot_claim_a_session_that_was_resumed_under_the_new_leader() {
    let (mut cluster, old) = keeping();
    kill(&mut cluster, LEADER);
    cluster.await_serving();
    cluster.run_for(MOMENT);
    abandon_for(&mut cluster, old, OTHER);
    assert_eq!(cluster.ask(old, write(set("/n", "x"))), Err(ErrorCode::SessionMoved.into()));
}

#[test]
fn kept_connection_is_closed_when_the_next_one_writes() {
    let (mut cluster, old) = keeping();
    kill(&mut cluster, LEADER);
    cluster.await_serving();
    cluster.run_for(MOMENT);
    let new = abandon_for(&mut cluster, old, OTHER);
    cluster.run_for(MOMENT);
    assert_eq!(closed(&cluster, old), None);
    append(&mut cluster, new, "a");
    assert_eq!((executed(&mut cluster), closed(&cluster, old)), ("a".to_owned(), Some(CloseReason::Moved)));
}

#[test]
fn kept_connection_is_closed_while_its_server_catches_up_on_an_unlogged_move() {
    let only_here_and_first_leader = |config: &mut PeerConfig| {
        config.timing.tick = Duration::from_secs(3);
        config.set_keeps_clients_during_election([HERE, sid(5)].contains(&config.server));
    };
    let mut cluster = Cluster::new(5).tuned(only_here_and_first_leader).run();
    assert_eq!(cluster.leader(), Some(sid(5)));
    let old = cluster.connect(HERE);
    cluster.create(old, "/n", CreateMode::PERSISTENT);
    let watch = WatchRequest::Add { path: "/n".into(), mode: WatchMode::Persistent };
    cluster.ask(old, Request::Watch(watch)).unwrap();
    cluster.run_for(MOMENT);

    cluster.isolate(HERE);
    kill(&mut cluster, sid(5));
    cluster.await_serving_of(&[2, 3, 4]);
    let new = abandon_for(&mut cluster, old, OTHER);
    for data in ["a", "b", "c"] {
        cluster.ask(new, write(set("/n", data))).unwrap();
    }
    assert_eq!(closed(&cluster, old), None);
    cluster.heal();
    cluster.run_until("the old connection is closed", |c| closed(c, old).is_some());
    let events = cluster.clients[&old].received.iter().filter(|one| matches!(one, Received::Event(_)));
    assert_eq!(events.count(), 1);
}

#[test]
fn resumed_connection_is_kept() {
    let (mut cluster, first) = keeping();
    let second = abandon_for(&mut cluster, first, OTHER);
    kill(&mut cluster, LEADER);
    append(&mut cluster, second, "a");
    assert_eq!((executed(&mut cluster), closed(&cluster, second)), ("a".to_owned(), None));
}

#[test]
fn clients_are_kept_only_if_their_server_and_both_leaders_have_the_setting() {
    for without in [HERE, OTHER, LEADER] {
        let mut cluster = Cluster::new(3).tuned(keeps);
        cluster.releases.insert(without, |config| config.set_keeps_clients_during_election(false));
        let (mut cluster, client) = with_client(cluster);
        append(&mut cluster, client, "a");
        kill(&mut cluster, LEADER);
        assert_eq!(executed(&mut cluster), "", "without {without}");
        assert_eq!(
            (cluster.leader(), closed(&cluster, client)),
            (Some(OTHER), Some(CloseReason::NotServing))
        );
    }
}

#[test]
fn server_that_has_missed_an_epoch_closes_its_clients() {
    let patient = |config: &mut PeerConfig| {
        keeps(config);
        config.timing.tick = Duration::from_secs(3);
    };
    let mut cluster = Cluster::new(7).tuned(patient).run();
    let client = cluster.connect(HERE);
    cluster.run_for(MOMENT);
    cluster.isolate(HERE);
    for _ in 0..2 {
        let leader = cluster.leader().unwrap();
        kill(&mut cluster, leader);
        cluster.input(sid(6), Input::PeerGone(leader));
        cluster.run_until("a new leader", |c| c.leader().is_some());
    }
    cluster.heal();
    cluster.run_until("the server serves", |c| c.status(HERE).serving);
    assert_eq!(closed(&cluster, client), None);
    cluster.run_for(MOMENT);
    assert_eq!(closed(&cluster, client), Some(CloseReason::NotServing));
}

#[test]
fn snapshot_closes_the_clients() {
    let (mut cluster, client) = with_client(Cluster::new(3).tuned(|config| {
        keeps(config);
        config.limits.snapshot_every = 4;
        config.limits.log_window = 2;
    }));
    let writer = cluster.connect(OTHER);
    cluster.cut(HERE, LEADER);
    for _ in 0..70 {
        cluster.ask(writer, write(set("/n", "x"))).unwrap();
        cluster.run_for(MOMENT / 2);
    }
    assert_eq!(closed(&cluster, client), None);
    kill(&mut cluster, LEADER);
    cluster.await_serving();
    let is_snapshot =
        |event: &PeerEvent| matches!(event, PeerEvent::LearnerSync { mode: SyncMode::Snapshot(_), .. });
    assert!(cluster.events.iter().any(|(_, event)| is_snapshot(event)));
    assert_eq!(closed(&cluster, client), Some(CloseReason::NotServing));
}

#[test]
fn hung_disk_closes_the_clients_at_once() {
    let (mut cluster, client) = keeping();
    cluster.hang_disk(HERE);
    append(&mut cluster, client, "a");
    cluster.run_until("the disk counts as hung", |c| c.events.contains(&(HERE, PeerEvent::DiskHangs)));
    assert_eq!(closed(&cluster, client), Some(CloseReason::NotServing));
}

#[test]
fn client_that_changes_the_members_is_closed() {
    let (mut cluster, _) = keeping();
    let admin = cluster.connect_admin(HERE);
    cluster.send(admin, Request::ChangeMembers(MemberChange::remove([LEADER])));
    kill(&mut cluster, LEADER);
    cluster.run_for(TICK);
    assert_eq!(closed(&cluster, admin), Some(CloseReason::NotServing));
}

#[test]
fn promoted_server_keeps_its_clients() {
    let mut cluster =
        Cluster::of(Ensemble::majority([1, 2, 3].map(sid)).with_observers([sid(4)])).tuned(keeps).run();
    let client = cluster.connect(sid(4));
    let admin = cluster.connect_admin(HERE);
    change(&mut cluster, admin, MemberChange::add(voter(4))).unwrap();
    cluster.run_until("the observer follows", |c| c.role(sid(4)) == Role::Following);
    assert_eq!(closed(&cluster, client), None);
}

#[test]
fn session_is_resumed_although_all_disks_are_full() {
    let (mut cluster, client) = keeping();
    for server in [HERE, OTHER, LEADER] {
        cluster.input(server, Input::DiskFull(true));
    }
    cluster.run_for(MOMENT);
    let moved = abandon_for(&mut cluster, client, OTHER);
    assert_eq!(cluster.ask(moved, write(set("/n", "x"))), Err(ErrorCode::DiskFull.into()));
}

#[test]
fn storm_of_resumptions_is_limited() {
    let (mut cluster, client) = with_client(Cluster::new(3).tuned(|config| {
        keeps(config);
        config.limits.outstanding = 8;
    }));
    let session = cluster.session(client);
    let attempts: Vec<_> = (0..200).map(|_| cluster.begin_connect(LEADER, Some(session))).collect();
    cluster.run_for(MOMENT);
    let refused =
        attempts.iter().filter(|client| closed(&cluster, **client) == Some(CloseReason::NotServing));
    assert_eq!(refused.count(), 200 - 96);
}
