//! Tests of reads that are queued behind a write. When the write completes, the server may need several steps to answer
//! them, because each step has a limited work budget.

use std::time::Duration;

use super::cluster::{Cluster, Received, create, read, set, sid, write};
use crate::peer::{Answer, CloseReason, Input, PeerConfig, ReadLevel, Request, WatchRequest};
use crate::types::{ClientId, CreateMode, Read, ReadResult, ServerId, WatchMode, Write, Zxid};

/// Listing this many nodes exceeds the budget of one step.
const NODES: u64 = 901;

fn small_budget(config: &mut PeerConfig) {
    config.limits.answer_work = NODES - 1;
}

/// Lists the children of `/big`.
fn list() -> Request {
    read(Read::Children { path: "/big".into() })
}

/// Starts three servers, and creates `/big` with `NODES` children. Connects a client to the leader if `leads` is true,
/// otherwise to a follower.
fn with_big_node(tune: fn(&mut PeerConfig), leads: bool) -> (Cluster, ServerId, ClientId) {
    let mut cluster = Cluster::new(3).tuned(tune).run();
    let leader = cluster.leader().unwrap();
    let server = [1, 2, 3].map(sid).into_iter().find(|server| (*server == leader) == leads).unwrap();
    let client = cluster.connect(server);
    let children = (0..NODES).map(|number| create(&format!("/big/{number}"), CreateMode::PERSISTENT));
    let all = std::iter::once(create("/big", CreateMode::PERSISTENT)).chain(children).collect();
    assert!(cluster.ask(client, write(Write::Multi(all))).is_ok());
    cluster.ask(client, Request::Sync).unwrap();
    cluster.create(client, "/w", CreateMode::PERSISTENT);
    (cluster, server, client)
}

/// Returns the tags of the replies so far, in order.
fn replies(cluster: &Cluster, client: ClientId) -> Vec<u64> {
    let tag = |received: &Received| if let Received::Reply(tag) = received { Some(*tag) } else { None };
    cluster.clients[&client].received.iter().filter_map(tag).collect()
}

fn is_answered(cluster: &Cluster, client: ClientId, tag: u64) -> bool {
    cluster.clients[&client].replies.contains_key(&tag)
}

/// Returns whether the server has committed transactions that it has not applied yet.
fn holds_back(cluster: &Cluster, server: ServerId) -> bool {
    let status = cluster.status(server);
    status.applied < status.committed.min(status.logged)
}

/// Sends a write, followed by the given number of expensive reads. Returns the tags of all these requests.
fn begin(cluster: &mut Cluster, client: ClientId, reads: usize) -> Vec<u64> {
    cluster.clients.get_mut(&client).unwrap().received.clear();
    let mut tags = vec![cluster.send(client, write(set("/w", "1")))];
    tags.extend((0..reads).map(|_| cluster.send(client, list())));
    tags
}

#[track_caller]
fn await_reply(cluster: &mut Cluster, client: ClientId, tag: u64) {
    cluster.run_until("an answer", |c| is_answered(c, client, tag));
}

#[test]
fn expensive_reads_behind_a_write_are_answered_over_several_steps() {
    for leads in [true, false] {
        let (mut cluster, server, client) = with_big_node(small_budget, leads);
        let writer = cluster.connect(server);
        let pinger = cluster.connect(server);
        let tags = begin(&mut cluster, client, 1_000);
        // After this delay, the second write is committed while the reads of the first client are being answered.
        cluster.run_for(Duration::from_micros(300));
        let elsewhere = cluster.send(writer, write(set("/w", "2")));
        await_reply(&mut cluster, client, tags[0]);

        let mut before = 1;
        let mut written_at = None;
        while !is_answered(&cluster, client, tags[1_000]) {
            let ping = cluster.send(pinger, Request::Ping);
            assert!(is_answered(&cluster, pinger, ping));
            let mut stepped = false;
            cluster.run_until("a step", |_| std::mem::replace(&mut stepped, true));
            let now = cluster.clients[&client].received.len();
            assert!(now <= before + 1, "{} answers in one step", now - before);
            before = now;
            if is_answered(&cluster, writer, elsewhere) {
                written_at.get_or_insert(now);
            }
        }
        assert!(written_at.is_some_and(|at| (2..1_000).contains(&at)), "{written_at:?}");
        assert_eq!(replies(&cluster, client), tags, "replies must arrive in request order");
        for tag in &tags[1..] {
            match &cluster.clients[&client].replies[tag].1 {
                Ok(Answer::Found(ReadResult::Children { names, .. })) => {
                    assert_eq!(names.len() as u64, NODES)
                }
                other => panic!("{other:?}"),
            }
        }
    }
}

#[test]
fn small_reads_behind_a_write_are_answered_in_the_same_step() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(2));
    cluster.create(client, "/w", CreateMode::PERSISTENT);
    let first = cluster.send(client, write(set("/w", "1")));
    let last = (0..500).map(|_| cluster.send(client, read(Read::Get { path: "/w".into() }))).last().unwrap();
    await_reply(&mut cluster, client, first);
    assert!(is_answered(&cluster, client, last));
}

#[test]
fn deferred_reads_do_not_see_later_writes_of_their_client() {
    for leads in [true, false] {
        let (mut cluster, server, _) = with_big_node(small_budget, leads);
        for level in [ReadLevel::Session, ReadLevel::Linearizable] {
            let client = cluster.connect(server);
            let other = cluster.connect(server);
            let get = Request::Read { read: Read::Get { path: "/w".into() }, level, watch: false };
            // This write keeps the disk busy. The following writes queue up behind it, and are committed together.
            cluster.send(other, write(set("/w", "0")));
            let mut tags = begin(&mut cluster, client, 5);
            tags.push(cluster.send(client, get.clone()));
            tags.push(cluster.send(client, write(set("/w", "later"))));
            tags.push(cluster.send(client, get));
            tags.push(cluster.send(client, Request::CloseSession));
            cluster.run_until("closed", |c| c.clients[&client].closed.is_some());
            assert_eq!(replies(&cluster, client), tags);
            let known = &cluster.clients[&client];
            assert_eq!(known.closed, Some(CloseReason::ClosedByClient));
            let data = [tags[6], tags[8]].map(|tag| match &known.replies[&tag].1 {
                Ok(Answer::Found(ReadResult::Data { data: Some(data), .. })) => data.clone(),
                other => panic!("{other:?}"),
            });
            assert_eq!(data.each_ref().map(|data| &data[..]), [&b"1"[..], b"later"]);
        }
    }
}

#[test]
fn deferred_reads_see_writes_of_others_after_their_watch_events() {
    let (mut cluster, server, client) = with_big_node(small_budget, false);
    let other = cluster.connect(server);
    cluster.create(other, "/o", CreateMode::PERSISTENT);
    cluster.disk_latency = Duration::from_micros(20);
    let level = ReadLevel::Session;
    let watched = Request::Read { read: Read::Get { path: "/o".into() }, level, watch: true };
    cluster.ask(client, watched.clone()).unwrap();
    let mut tags = begin(&mut cluster, client, 100);
    tags.push(cluster.send(client, watched));
    cluster.run_for(Duration::from_micros(10));
    cluster.send(other, write(set("/o", "new")));
    await_reply(&mut cluster, client, tags[101]);
    let (zxid, found) = cluster.clients[&client].replies[&tags[101]].clone();
    let Ok(Answer::Found(ReadResult::Data { data: Some(data), stat })) = found else { panic!("{found:?}") };
    assert_eq!(
        (&data[..], stat.mzxid),
        (&b"new"[..], zxid),
        "the reply must carry the zxid of the state that was read"
    );
    let received = &cluster.clients[&client].received;
    let event = received.iter().position(|received| matches!(received, Received::Event(_))).unwrap();
    assert!((2..101).contains(&event), "the event came at position {event}");
}

#[test]
fn held_transactions_are_applied_when_the_client_disconnects() {
    let (mut cluster, server, client) = with_big_node(small_budget, true);
    let other = cluster.connect(server);
    cluster.send(other, write(set("/w", "0")));
    begin(&mut cluster, client, 100);
    cluster.send(client, write(set("/w", "last")));
    let waiting = cluster.send(other, write(set("/w", "2")));
    cluster.run_until("a committed transaction is held back", |c| holds_back(c, server));
    assert!(!is_answered(&cluster, other, waiting));
    cluster.input(server, Input::Disconnect(client));
    assert!(is_answered(&cluster, other, waiting), "the held write must be applied at once");
    assert_eq!(cluster.status(server).applied, cluster.status(server).committed);
}

#[test]
fn held_transactions_are_applied_when_the_server_stops_serving() {
    let tune = |config: &mut PeerConfig| {
        small_budget(config);
        config.set_keeps_clients_during_election(false);
    };
    let (mut cluster, server, client) = with_big_node(tune, false);
    let leader = cluster.leader().unwrap();
    let other = cluster.connect(server);
    cluster.send(other, write(set("/w", "0")));
    begin(&mut cluster, client, 100);
    cluster.send(client, write(set("/w", "last")));
    cluster.run_until("a committed transaction is held back", |c| holds_back(c, server));
    cluster.input(server, Input::PeerGone(leader));
    assert_eq!(cluster.clients[&client].closed, Some(CloseReason::NotServing));
    assert_eq!(cluster.status(server).applied, cluster.status(server).committed);
    cluster.await_serving();
    let again = cluster.connect(server);
    cluster.ask(again, write(set("/w", "again"))).unwrap();
    cluster.run_for(Duration::from_secs(1));
    let digests = [1, 2, 3].map(|server| cluster.status(sid(server)).digest);
    assert!(digests.iter().all(|digest| *digest == digests[0]));
}

#[test]
fn client_that_holds_up_too_many_transactions_is_closed() {
    for (waiting, closed) in [(2, None), (3, Some(CloseReason::Overloaded))] {
        // Only server 1, a follower, gets a low limit of outstanding requests. The leader keeps the default.
        let few = |config: &mut PeerConfig| {
            small_budget(config);
            if config.server == sid(1) {
                config.limits.outstanding = 3;
            }
        };
        let (mut cluster, server, client) = with_big_node(few, false);
        assert_eq!(server, sid(1));
        let other = cluster.connect(server);
        cluster.send(other, write(set("/w", "0")));
        let tags = begin(&mut cluster, client, 100);
        cluster.send(client, write(set("/w", "last")));
        let last = (0..waiting).map(|_| cluster.send(other, write(set("/w", "2")))).last().unwrap();
        await_reply(&mut cluster, client, tags[0]);
        assert_eq!(cluster.clients[&client].closed, closed);
        await_reply(&mut cluster, other, last);
        assert_eq!(is_answered(&cluster, client, tags[100]), closed.is_none());
    }
}

#[test]
fn resumed_watches_share_the_budget_for_answers() {
    let (mut cluster, _, client) = with_big_node(|config| config.limits.answer_work = NODES - 1, true);
    cluster.run_for(Duration::from_millis(10));
    // Each of these requests scans all changes, which uses up the budget.
    let resume = WatchRequest::Resume { path: "/w".into(), mode: WatchMode::Persistent, since: Zxid::ZERO };
    let [first, second] = [resume.clone(), resume].map(|resume| cluster.send(client, Request::Watch(resume)));
    assert_eq!(replies(&cluster, client).last(), Some(&first));
    cluster.run_until("both are answered", |c| c.clients[&client].replies.contains_key(&second));
}
