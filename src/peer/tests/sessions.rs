//! Sessions from the clients' point of view.

use std::assert_matches;
use std::time::Duration;

use super::cluster::{Cluster, create, set, sid, write};
use crate::peer::leader_messages::HeartbeatAck;
use crate::peer::{Answer, CloseReason, PeerEvent, Request};
use crate::types::{
    ClientId, CreateMode, ErrorCode, NumberedRequest, Password, RequestId, Time, Write, WriteResult, Zxid,
};

/// Sends a ping every second.
fn keep_alive(cluster: &mut Cluster, client: ClientId, seconds: u64) {
    for _ in 0..seconds {
        cluster.send(client, Request::Ping);
        cluster.run_for(Duration::from_secs(1));
    }
}

#[test]
fn ephemeral_is_deleted_with_its_session() {
    let mut cluster = Cluster::running(3);
    let owner = cluster.connect(sid(1));
    let other = cluster.connect(sid(2));
    cluster.create(owner, "/e", CreateMode::EPHEMERAL);
    cluster.ask(other, Request::Sync).unwrap();
    assert!(cluster.exists(other, "/e"));
    cluster.ask(owner, Request::CloseSession).unwrap();
    assert_eq!(cluster.clients[&owner].closed, Some(CloseReason::ClosedByClient));
    cluster.ask(other, Request::Sync).unwrap();
    assert!(!cluster.exists(other, "/e"));
}

#[test]
fn a_silent_session_expires_after_its_timeout_and_not_before() {
    let mut cluster = Cluster::running(3);
    let silent = cluster.connect(sid(1));
    let alive = cluster.connect(sid(2));
    cluster.create(silent, "/e", CreateMode::EPHEMERAL);
    let last_heard = cluster.now;
    keep_alive(&mut cluster, alive, 4);
    assert!(cluster.exists(alive, "/e"));
    while cluster.exists(alive, "/e") {
        cluster.run_for(Duration::from_millis(10));
        assert!(cluster.now < last_heard + Duration::from_secs(6), "the session did not expire");
    }
    assert!(
        cluster.now >= last_heard + Duration::from_secs(5),
        "expired after {:?}",
        cluster.now.since(last_heard)
    );
    assert_eq!(cluster.clients[&silent].closed, Some(CloseReason::Expired));
}

#[test]
fn ping_just_before_the_deadline_keeps_the_session() {
    // Servers report active sessions every half tick, and the session timeout (5 s) is not a multiple of that interval.
    let mut cluster = Cluster::new(3).tuned(|config| config.timing.tick = Duration::from_millis(300)).run();
    let leader = cluster.leader().unwrap();
    let client = cluster.connect(leader);
    for round in 0..20 {
        cluster.run_for(Duration::from_millis(4_980));
        cluster.ask(client, Request::Ping).unwrap();
        cluster.run_for(Duration::from_millis(7 * round));
        assert_eq!(cluster.clients[&client].closed, None, "in round {round}");
        cluster.ask(client, Request::Ping).unwrap();
    }
}

#[test]
fn new_leader_gives_sessions_a_full_timeout() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let survivor = [1, 2, 3].map(sid).into_iter().find(|server| *server != leader).unwrap();
    let owner = cluster.connect(survivor);
    cluster.create(owner, "/e", CreateMode::EPHEMERAL);
    cluster.run_for(Duration::from_millis(4_500));
    cluster.stop(leader);
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|new| new != leader));
    let began: Time = cluster.now;
    cluster.await_serving();
    let alive = cluster.connect(survivor);
    while cluster.exists(alive, "/e") {
        cluster.run_for(Duration::from_millis(10));
    }
    assert!(cluster.now >= began + Duration::from_secs(5));
}

#[test]
fn isolated_leader_does_not_report_sessions_as_expired() {
    // A session timeout can be shorter than the time after which an isolated leader steps down, as with a usual
    // `zoo.cfg`.
    let mut cluster = Cluster::new(3).tuned(|config| config.timing.tick = Duration::from_secs(2)).run();
    let old = cluster.leader().unwrap();
    let other = [1, 2, 3].map(sid).into_iter().find(|server| *server != old).unwrap();
    let owner = cluster.connect(other);
    let (session, password) = cluster.session(owner);
    cluster.create(owner, "/lock", CreateMode::EPHEMERAL);
    cluster.isolate(old);
    keep_alive(&mut cluster, owner, 6);
    assert_eq!(cluster.leader(), Some(old), "the leader must not have stepped down yet");
    let moved = cluster.begin_connect(old, Some((session, password)));
    cluster.run_until("an answer", |c| c.clients[&moved].closed.is_some());
    assert_eq!(cluster.clients[&moved].closed, Some(CloseReason::NotServing));
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|new| new != old));
    cluster.run_until("the other server serves", |c| c.status(other).serving);
    let back = cluster.begin_connect(other, Some((session, password)));
    cluster.run_until("resumed", |c| c.clients[&back].connected.is_some());
    assert!(cluster.exists(back, "/lock"));
}

#[test]
fn isolated_leader_does_not_resume_sessions() {
    // The session could expire elsewhere before the isolated leader steps down.
    let mut cluster = Cluster::new(3).tuned(|config| config.timing.tick = Duration::from_secs(2)).run();
    let old = cluster.leader().unwrap();
    let owner = cluster.connect(old);
    let known = cluster.session(owner);
    cluster.isolate(old);
    let again = cluster.begin_connect(old, Some(known));
    cluster.run_until("an answer", |c| c.clients[&again].closed.is_some());
    assert_eq!(cluster.clients[&again].closed, Some(CloseReason::NotServing));
    assert_eq!(cluster.clients[&again].connected, None);
}

#[test]
fn last_of_concurrent_resumes_owns_the_session() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let owner = cluster.connect(leader);
    let known = cluster.session(owner);
    let others = [1, 2, 3].map(sid).into_iter().filter(|server| *server != leader);
    let asking: Vec<ClientId> =
        [leader].into_iter().chain(others).map(|server| cluster.begin_connect(server, Some(known))).collect();
    let last = asking[2];
    cluster.run_until("attached", |c| c.clients[&last].connected.is_some());
    cluster.create(last, "/n", CreateMode::PERSISTENT);
    for lost in [owner, asking[0], asking[1]] {
        cluster.run_until("closed", |c| c.clients[&lost].closed.is_some());
        assert_eq!(cluster.clients[&lost].closed, Some(CloseReason::Moved));
    }
    assert_eq!(cluster.clients[&last].closed, None);
}

#[test]
fn session_closed_during_a_resume_is_not_resumed() {
    for micros in (0..6_000).step_by(100) {
        let mut cluster = Cluster::running(3);
        cluster.disk_latency = Duration::ZERO;
        let leader = cluster.leader().unwrap();
        let other = [1, 2, 3].map(sid).into_iter().find(|server| *server != leader).unwrap();
        let owner = cluster.connect(leader);
        let known = cluster.session(owner);
        let again = cluster.begin_connect(other, Some(known));
        cluster.run_for(Duration::from_micros(micros));
        cluster.send(owner, Request::CloseSession);
        cluster.run_until("closed", |c| c.clients[&again].closed.is_some());
        assert_eq!(cluster.clients[&again].closed, Some(CloseReason::Expired));
    }
}

/// Tries to resume the session of `owner` at each server, claiming to have seen `last_seen`. Returns each server's
/// reason for refusing, or `None` if the server accepts.
fn refusals(cluster: &mut Cluster, owner: ClientId, last_seen: Zxid) -> [Option<CloseReason>; 3] {
    let known = cluster.session(owner);
    cluster.last_seen = last_seen;
    [1, 2, 3].map(|server| {
        let client = cluster.begin_connect(sid(server), Some(known));
        cluster.run_until("an answer", |c| {
            let client = &c.clients[&client];
            client.connected.is_some() || client.closed.is_some()
        });
        cluster.clients[&client].closed
    })
}

#[test]
fn client_that_has_seen_what_the_ensemble_lacks_is_refused_by_every_server() {
    let mut cluster = Cluster::running(3);
    let first = cluster.leader().unwrap();
    let other = [1, 2, 3].map(sid).into_iter().find(|server| *server != first).unwrap();
    let owner = cluster.connect(other);
    cluster.create(owner, "/a", CreateMode::PERSISTENT);
    let seen = cluster.status(first).applied;
    cluster
        .run_until("replication", |c| [1, 2, 3].iter().all(|server| c.status(sid(*server)).applied == seen));
    assert_eq!(refusals(&mut cluster, owner, seen), [None; 3]);
    // Each accepted resumption has added an entry to the log.
    let lost = Zxid::new(seen.epoch(), cluster.status(first).logged.counter() + 1);
    assert_eq!(refusals(&mut cluster, owner, lost), [Some(CloseReason::OtherHistory); 3]);
    // The results are the same after the ensemble has moved on to a later epoch.
    cluster.last_seen = Zxid::ZERO;
    cluster.stop(first);
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|leader| leader != first));
    cluster.start(first);
    cluster.await_serving();
    let writer = cluster.connect(other);
    cluster.create(writer, "/b", CreateMode::PERSISTENT);
    cluster.run_until("replication", |c| c.status(first).applied > lost && c.status(other).applied > lost);
    assert_eq!(refusals(&mut cluster, writer, seen), [None; 3]);
    assert_eq!(refusals(&mut cluster, writer, lost), [Some(CloseReason::OtherHistory); 3]);
}

#[test]
fn server_that_is_behind_accepts_a_client_when_it_has_caught_up() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    for slow in [1, 2, 3].map(sid) {
        let owner = cluster.connect(leader);
        let known = cluster.session(owner);
        cluster.hang_disk(slow);
        let quick = [1, 2, 3].map(sid).into_iter().find(|server| ![slow, leader].contains(server)).unwrap();
        let writer = cluster.connect(quick);
        cluster.create(writer, &format!("/{slow}"), CreateMode::PERSISTENT);
        cluster.last_seen = cluster.status(quick).applied;
        let client = cluster.begin_connect(slow, Some(known));
        cluster.run_for(Duration::from_millis(100));
        assert!(cluster.status(slow).applied < cluster.last_seen);
        assert_eq!(cluster.clients[&client].connected, None);
        cluster.release_disk(slow);
        cluster.run_until("resumed", |c| c.clients[&client].connected.is_some());
        assert!(cluster.status(slow).applied >= cluster.last_seen);
        cluster.last_seen = Zxid::ZERO;
    }
}

#[test]
fn wrong_password_does_not_affect_the_owner() {
    let mut cluster = Cluster::running(3);
    let owner = cluster.connect(sid(1));
    let (session, _) = cluster.session(owner);
    for server in [1, 2, 3] {
        let thief = cluster.begin_connect(sid(server), Some((session, Password::new([0; 16]))));
        cluster.run_until("refused", |c| c.clients[&thief].closed.is_some());
        assert_eq!(cluster.clients[&thief].closed, Some(CloseReason::OtherHistory));
    }
    assert_eq!(cluster.clients[&owner].closed, None);
    cluster.create(owner, "/mine", CreateMode::EPHEMERAL);
}

#[test]
fn old_connection_is_closed_when_the_new_one_writes() {
    let mut cluster = Cluster::running(3);
    let old = cluster.connect(sid(1));
    let (session, password) = cluster.session(old);
    cluster.create(old, "/e", CreateMode::EPHEMERAL);
    let new = cluster.begin_connect(sid(2), Some((session, password)));
    cluster.run_until("moved", |c| c.clients[&new].connected.is_some());
    let connected = cluster.clients[&new].connected.as_ref().unwrap();
    assert_eq!((connected.session, connected.resumed), (session, true));
    keep_alive(&mut cluster, new, 10);
    assert!(cluster.exists(new, "/e") && cluster.exists(old, "/e"));
    assert_eq!(cluster.clients[&old].closed, None);
    cluster.create(new, "/written", CreateMode::PERSISTENT);
    cluster.run_until("closed", |c| c.clients[&old].closed.is_some());
    assert_eq!(cluster.clients[&old].closed, Some(CloseReason::Moved));
}

#[test]
fn write_on_the_old_connection_is_refused_and_closes_it() {
    let mut cluster = Cluster::running(3);
    let old = cluster.connect(sid(1));
    let new = cluster.begin_connect(sid(2), Some(cluster.session(old)));
    cluster.run_until("moved", |c| c.clients[&new].connected.is_some());
    cluster.send(old, write(create("/late", CreateMode::PERSISTENT)));
    cluster.run_until("closed", |c| c.clients[&old].closed.is_some());
    assert_eq!(cluster.clients[&old].closed, Some(CloseReason::Moved));
    assert!(!cluster.exists(new, "/late"));
}

/// Curator's `KillSession` and kazoo's `expire_session` end a session by closing it from a second connection.
#[test]
fn close_from_a_second_connection_expires_the_first() {
    for (first, second) in [(1, 2), (2, 1), (3, 2), (2, 3)] {
        let mut cluster = Cluster::running(3);
        let owner = cluster.connect(sid(first));
        let killer = cluster.begin_connect(sid(second), Some(cluster.session(owner)));
        cluster.run_until("attached", |c| c.clients[&killer].connected.is_some());
        cluster.run_for(Duration::from_millis(100));
        assert_eq!(cluster.clients[&owner].closed, None, "{first} {second}");
        cluster.send(killer, Request::CloseSession);
        cluster
            .run_until("ended", |c| [owner, killer].iter().all(|client| c.clients[client].closed.is_some()));
        assert_eq!(cluster.clients[&owner].closed, Some(CloseReason::Expired), "{first} {second}");
        assert_eq!(cluster.clients[&killer].closed, Some(CloseReason::ClosedByClient));
    }
}

#[test]
fn close_from_an_old_connection_ends_a_resumed_session() {
    let mut cluster = Cluster::running(3);
    let owner = cluster.connect(sid(1));
    let known = cluster.session(owner);
    let killer = cluster.begin_connect(sid(2), Some(known));
    cluster.run_until("attached", |c| c.clients[&killer].connected.is_some());
    let again = cluster.begin_connect(sid(3), Some(known));
    cluster.run_until("attached", |c| c.clients[&again].connected.is_some());
    cluster.send(killer, Request::CloseSession);
    cluster.run_until("ended", |c| c.clients[&again].closed.is_some());
    assert_eq!(cluster.clients[&again].closed, Some(CloseReason::Expired));
}

#[test]
fn scn_54_writes_behind_a_session_close_have_no_effect() {
    let mut cluster = Cluster::running(3);
    for server in [1, 2, 3] {
        let client = cluster.connect(sid(server));
        let path = format!("/orphan-{server}");
        cluster.send(client, Request::CloseSession);
        cluster.send(client, write(create(&path, CreateMode::EPHEMERAL)));
        cluster.run_for(Duration::from_secs(1));
        let other = cluster.connect(sid(1));
        cluster.ask(other, Request::Sync).unwrap();
        assert!(!cluster.exists(other, &path));
    }
}

#[test]
fn scn_60_racing_session_is_either_resumed_or_expired() {
    // The client reconnects at different times around its deadline. Either the session has expired, or it gets another
    // full timeout.
    for late in 0..40 {
        let mut cluster = Cluster::new(3).seeded(late).run();
        let old = cluster.connect(sid(1));
        let (session, password) = cluster.session(old);
        cluster.create(old, "/e", CreateMode::EPHEMERAL);
        let observer = cluster.connect(sid(3));
        cluster.run_for(Duration::from_millis(4_950 + late * 5));
        let new = cluster.begin_connect(sid(2), Some((session, password)));
        cluster.run_until("resumed or expired", |c| {
            c.clients[&new].connected.is_some() || c.clients[&new].closed.is_some()
        });
        if cluster.clients[&new].connected.is_some() {
            cluster.run_for(Duration::from_millis(4_900));
            let reader = cluster.connect(sid(1));
            assert!(cluster.exists(reader, "/e"), "{late}: a resumed session keeps its ephemerals");
        } else {
            assert_eq!(cluster.clients[&new].closed, Some(CloseReason::Expired));
            let reader = cluster.connect(sid(1));
            assert!(!cluster.exists(reader, "/e"), "{late}: an expired session must lose its ephemerals");
        }
        let _watches_nothing = observer;
    }
}

#[test]
fn session_close_is_answered_although_more_requests_follow() {
    let mut cluster = Cluster::running(3);
    for server in [1, 2, 3] {
        let client = cluster.connect(sid(server));
        let before =
            cluster.send(client, write(create(&format!("/before-{server}"), CreateMode::PERSISTENT)));
        let close = cluster.send(client, Request::CloseSession);
        cluster.send(client, write(create("/behind", CreateMode::PERSISTENT)));
        cluster.send(client, Request::Sync);
        cluster.run_until("closed", |c| c.clients[&client].closed.is_some());
        let known = &cluster.clients[&client];
        assert_eq!(known.closed, Some(CloseReason::ClosedByClient));
        assert!(known.replies[&before].1.is_ok() && known.replies[&close].1.is_ok());
        assert_eq!(known.replies.len(), 2);
    }
}

/// Returns a numbered write. It acknowledges the answers to all request ids below `acknowledged_below`.
fn numbered(write: Write, id: u64, acknowledged_below: u64) -> Request {
    let id = RequestId::new(id);
    let acknowledged_below = RequestId::new(acknowledged_below);
    Request::Write { write, number: Some(NumberedRequest { id, acknowledged_below }) }
}

fn many_creates(number: u64) -> Write {
    let path = |child| format!("/n{number}-{child}");
    Write::Multi((0..3_000).map(|child| create(&path(child), CreateMode::PERSISTENT)).collect())
}

#[test]
fn small_write_with_the_id_of_a_large_multi_does_not_get_its_answer() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    let large = || numbered(Write::Multi(vec![set("/", "x"); 100]), 1, 1);
    let small = || numbered(set("/", "x"), 1, 1);
    cluster.send(client, large());
    // The multi is outstanding at the first attempt, and applied at the second.
    for _ in 0..2 {
        assert_eq!(cluster.ask(client, small()), Err(ErrorCode::BadArguments.into()));
    }
    let answer = cluster.ask(client, large());
    assert_matches!(answer, Ok(Answer::Written(WriteResult::Multi(results))) if results.len() == 100);
}

#[test]
fn long_answers_are_kept_until_the_client_acknowledges_them() {
    let mut cluster = Cluster::running(3);
    for server in [1, 2, 3].map(sid) {
        let client = cluster.connect(server);
        let first = server.number() * 100;
        let writes = |cluster: &mut Cluster, client| {
            (first..first + 6)
                .map(|number| cluster.send(client, numbered(many_creates(number), number, first)))
                .collect::<Vec<_>>()
        };
        writes(&mut cluster, client);
        cluster.run_for(Duration::from_millis(300));
        // The connection breaks before the client has read any answer, so it sends all writes again.
        let resume = Some(cluster.session(client));
        let again = cluster.begin_connect(server, resume);
        cluster.run_until("connected", |c| c.clients[&again].connected.is_some());
        let tags = writes(&mut cluster, again);
        cluster.run_until("answered", |c| tags.iter().all(|tag| c.clients[&again].replies.contains_key(tag)));
        let mut refused = 0;
        for (number, tag) in (first..).zip(tags) {
            let exists = cluster.exists(again, &format!("/n{number}-2999"));
            let (_, result) = &cluster.clients[&again].replies[&tag];
            match result {
                Ok(Answer::Written(WriteResult::Multi(parts))) => assert!(exists && parts.len() == 3_000),
                Err(refusal) if refusal.code == ErrorCode::Throttled => {
                    assert!(!exists, "{number} was executed");
                    refused += 1;
                }
                other => panic!("{number}: {other:?}"),
            }
        }
        assert!((1..6).contains(&refused), "{refused} writes were refused");
        // After the client has acknowledged the answers, writes are accepted again.
        let next = first + 6;
        let answer = cluster
            .ask(again, numbered(create(&format!("/next-{next}"), CreateMode::PERSISTENT), next, next));
        assert!(answer.is_ok(), "{answer:?}");
    }
}

#[test]
fn throttled_write_stays_refused_when_it_is_repeated() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.outstanding = 1).run();
    let server = cluster.leader().unwrap();
    let client = cluster.connect(server);
    let single = |number| create(&format!("/n{number}"), CreateMode::PERSISTENT);
    cluster.send(client, numbered(single(1), 1, 1));
    cluster.send(client, numbered(single(2), 2, 1));
    cluster.run_for(Duration::from_millis(100));
    cluster.send(client, numbered(single(3), 3, 1));
    cluster.run_for(Duration::from_millis(100));
    let resume = Some(cluster.session(client));
    let again = cluster.begin_connect(server, resume);
    cluster.run_until("connected", |c| c.clients[&again].connected.is_some());
    for (number, result) in [(1, None), (2, Some(ErrorCode::Throttled)), (3, None)] {
        let answer = cluster.ask(again, numbered(single(number), number, 1));
        assert_eq!(answer.as_ref().err().map(|refusal| refusal.code), result, "{number}: {answer:?}");
        assert_eq!(cluster.exists(again, &format!("/n{number}")), result.is_none());
    }
    // An answer is forgotten only after the client has acknowledged it.
    assert!(cluster.ask(again, numbered(single(4), 4, 4)).is_ok());
    let forgotten = cluster.ask(again, numbered(single(1), 1, 1)).unwrap_err();
    assert_eq!(forgotten.code, ErrorCode::AnswerForgotten);
}

#[test]
fn answered_heartbeat_guarantees_a_full_session_timeout() {
    for leads in [false, true] {
        // With this tick, servers detect lost links only after sessions have expired.
        let mut cluster = Cluster::new(3).tuned(|config| config.timing.tick = Duration::from_secs(2)).run();
        let leader = cluster.leader().unwrap();
        let server = [1, 2, 3].map(sid).into_iter().find(|server| (*server == leader) == leads).unwrap();
        let rival =
            [1, 2, 3].map(sid).into_iter().find(|rival| *rival != leader && *rival != server).unwrap();
        let holder = cluster.connect(server);
        let lock = cluster.create(holder, "/lock", CreateMode::EPHEMERAL);
        let mut sent = Vec::new();
        let mut beat = |cluster: &mut Cluster| {
            sent.push((cluster.now, cluster.send(holder, Request::Heartbeat)));
            cluster.run_for(Duration::from_millis(250));
        };
        for _ in 0..40 {
            beat(&mut cluster);
        }
        cluster.isolate(server);
        let cut = cluster.now;
        while cluster.peer(rival).state().unwrap().tree.lookup(lock.as_str()).is_some() {
            beat(&mut cluster);
            assert!(cluster.now < cut + Duration::from_secs(40), "the session did not expire");
        }
        let answered = |tag| cluster.clients[&holder].replies.contains_key(tag);
        assert!(
            sent.iter().all(|(at, tag)| answered(tag) == (*at < cut)),
            "only acknowledged heartbeats are answered"
        );
        let last = sent.iter().rev().find(|(_, tag)| answered(tag)).unwrap().0;
        assert!(
            cluster.now >= last + Duration::from_secs(5),
            "the lock was free after only {:?}",
            cluster.now.since(last)
        );
    }
}

#[test]
fn heartbeat_of_an_expired_session_is_not_answered() {
    for leads in [false, true] {
        let mut cluster = Cluster::running(3);
        let leader = cluster.leader().unwrap();
        let server = [1, 2, 3].map(sid).into_iter().find(|server| (*server == leader) == leads).unwrap();
        let late = cluster.connect(server);
        let (session, _) = cluster.session(late);
        // The leader considers the session closed some time before the proposal to close it is durable.
        cluster.disk_latency = Duration::from_millis(300);
        let expired = (leader, PeerEvent::SessionExpired { session });
        cluster.run_until("the session expires", |c| c.events.contains(&expired));
        assert_eq!(cluster.clients[&late].closed, None);
        let heartbeat = cluster.send(late, Request::Heartbeat);
        cluster.run_until("closed", |c| c.clients[&late].closed.is_some());
        assert_eq!(cluster.clients[&late].closed, Some(CloseReason::Expired));
        assert!(!cluster.clients[&late].replies.contains_key(&heartbeat));
    }
}

#[test]
fn acknowledgement_for_an_earlier_process_answers_no_heartbeat() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let follower = [1, 2, 3].map(sid).into_iter().find(|server| *server != leader).unwrap();
    let client = cluster.connect(follower);
    cluster.isolate(follower);
    let heartbeat = cluster.send(client, Request::Heartbeat);
    cluster.run_for(Duration::from_millis(50));
    for round in [1, 1_000, u64::MAX] {
        let peer = cluster.peer_mut(follower);
        peer.clients.answer_heartbeats(&mut peer.core, &HeartbeatAck { round, ended: Vec::new() });
    }
    cluster.send(client, Request::Ping);
    cluster.run_for(Duration::from_millis(50));
    assert_eq!(cluster.clients[&client].closed, None);
    assert!(!cluster.clients[&client].replies.contains_key(&heartbeat));
}

#[test]
fn clients_are_closed_if_their_server_cannot_ask_for_a_read_index() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let follower = [1, 2, 3].map(sid).into_iter().find(|server| *server != leader).unwrap();
    let syncing = cluster.connect(follower);
    let session = cluster.session(syncing);
    cluster.fill_forward_queue(follower);

    cluster.send(syncing, Request::Sync);
    assert_eq!(cluster.clients[&syncing].closed, Some(CloseReason::NotServing));
    cluster.last_seen = Zxid::from_u64(cluster.status(follower).applied.as_u64() + 1);
    let resuming = cluster.begin_connect(follower, Some(session));
    assert_eq!(cluster.clients[&resuming].closed, Some(CloseReason::NotServing));
}
