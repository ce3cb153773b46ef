//! Short histories that violate an invariant.

use std::time::Duration;

use quorate::peer::{Answer, Reply, Request, WatchRequest};
use quorate::types::{
    Acl, ClientId, CreateMode, Epoch, ErrorCode, Lifetime, Origin, SessionId, Time, Transaction, Txn,
    WallTime, WatchEvent, WatchEventKind, WatchMode, Write, Zxid,
};

use super::tree::Tree;
use super::unnumbered::UnnumberedWrites;
use super::watches::Watches;
use super::{Invariant, Verdict, durability, leaderless};
use crate::disk::Durable;
use crate::setup::server_id;

const SESSION: SessionId = SessionId::from_u64(1);
const OLD: ClientId = ClientId::new(1);
const NEW: ClientId = ClientId::new(2);

/// A session whose client creates nodes without request numbers.
#[derive(Default)]
struct Session {
    writes: UnnumberedWrites,
    tree: Tree,
    sent: u64,
    committed: u32,
}

impl Session {
    /// Sends a write. Returns the transaction that executes it.
    fn create(&mut self, connection: ClientId, path: &str) -> Transaction {
        let write =
            Write::Create { path: path.into(), data: None, acl: Acl::open(), mode: CreateMode::EPHEMERAL };
        let Write::Create { path, data, acl, .. } = self.writes.record_write(connection, write) else {
            unreachable!("only the data changes");
        };
        self.sent += 1;
        let path = path.parse().expect("the path is valid");
        transaction(connection, self.sent, Txn::Create { path, data, acl, lifetime: Lifetime::Ephemeral })
    }

    fn commit(&mut self, transaction: &Transaction) -> Verdict {
        self.committed += 1;
        let write = self.writes.record_commit(zxid(self.committed), transaction)?;
        self.tree.record_commit(zxid(self.committed), transaction, write)
    }

    /// Answers the next write of the old connection.
    fn answer(&mut self, counter: u32, result: Result<Answer, ErrorCode>) -> Verdict {
        self.writes.record_response(&reply(counter, result), SESSION, &self.tree)
    }
}

fn zxid(counter: u32) -> Zxid {
    Zxid::new(Epoch::new(1), counter)
}

fn transaction(client: ClientId, number: u64, txn: Txn) -> Transaction {
    let origin = Some(Origin { server: server_id(0), client, number });
    Transaction { session: SESSION, time: WallTime::from_millis(0), origin, request: None, txn }
}

fn reply(counter: u32, result: Result<Answer, ErrorCode>) -> Reply {
    Reply { client: OLD, tag: 0, zxid: zxid(counter), result: result.map_err(Into::into) }
}

#[track_caller]
fn assert_violates(verdict: Verdict, invariant: Invariant) {
    assert_eq!(verdict.map_err(|violation| violation.invariant), Err(invariant));
}

#[test]
fn write_that_is_logged_twice_is_noticed() -> Verdict {
    let mut session = Session::default();
    let [first, _] = ["/a", "/b"].map(|path| session.create(OLD, path));
    session.commit(&first)?;
    let again = Transaction { txn: Txn::Refused(ErrorCode::NodeExists.into()), ..first };
    assert_violates(session.commit(&again), Invariant::WriteOrder);
    Ok(())
}

#[test]
fn write_that_overtakes_an_earlier_one_is_noticed() {
    let mut session = Session::default();
    let [_, second] = ["/a", "/b"].map(|path| session.create(OLD, path));
    assert_violates(session.commit(&second), Invariant::WriteOrder);
}

#[test]
fn full_disk_excuses_a_gap_but_not_a_late_write() -> Verdict {
    let mut session = Session::default();
    session.writes.record_full_disk();
    let [first, second] = ["/a", "/b"].map(|path| session.create(OLD, path));
    session.commit(&second)?;
    assert_violates(session.commit(&first), Invariant::WriteOrder);
    Ok(())
}

#[test]
fn write_of_an_abandoned_connection_after_a_newer_write_is_noticed() -> Verdict {
    let mut session = Session::default();
    let [old, new] = [session.create(OLD, "/a"), session.create(NEW, "/b")];
    session.commit(&new)?;
    assert_violates(session.commit(&old), Invariant::WriteOrder);
    Ok(())
}

#[test]
fn write_of_an_abandoned_connection_after_a_logged_resumption_is_noticed() -> Verdict {
    let mut session = Session::default();
    let old = session.create(OLD, "/a");
    session.commit(&transaction(NEW, 0, Txn::Refused(ErrorCode::SessionMoved.into())))?;
    assert_violates(session.commit(&old), Invariant::WriteOrder);
    Ok(())
}

#[test]
fn answered_write_that_the_log_lacks_is_noticed() -> Verdict {
    let mut session = Session::default();
    let [first, _] = ["/a", "/b"].map(|path| session.create(OLD, path));
    session.commit(&first)?;
    session.answer(1, Ok(Answer::Done))?;
    assert_violates(session.answer(1, Ok(Answer::Done)), Invariant::TreeModel);
    Ok(())
}

#[test]
fn denied_write_that_takes_effect_is_noticed_in_either_order() -> Verdict {
    let mut session = Session::default();
    let [first, second] = ["/a", "/b"].map(|path| session.create(OLD, path));
    session.commit(&first)?;
    assert_violates(session.answer(1, Err(ErrorCode::SessionMoved)), Invariant::TreeModel);
    session.answer(1, Err(ErrorCode::SessionMoved))?;
    assert_violates(session.commit(&second), Invariant::WriteOrder);
    Ok(())
}

/// Returns persistent watches on `/a` and `/b`, and a tree in which those nodes were then created in that order.
fn watched_tree() -> Verdict<(Watches, Tree)> {
    let (mut watches, mut session) = (Watches::default(), Session::default());
    for path in ["/a", "/b"] {
        let request = Request::Watch(WatchRequest::Add { path: path.into(), mode: WatchMode::Persistent });
        watches.record_response(&request, &reply(0, Ok(Answer::Done)), &session.tree)?;
        let transaction = session.create(OLD, path);
        session.commit(&transaction)?;
    }
    Ok((watches, session.tree))
}

fn created(path: &str, counter: u32) -> WatchEvent {
    let path = path.parse().expect("the path is valid");
    WatchEvent { zxid: zxid(counter), kind: WatchEventKind::Created, path }
}

#[test]
fn response_before_its_watch_event_is_noticed() -> Verdict {
    let (mut watches, tree) = watched_tree()?;
    let verdict = watches.record_response(&Request::Sync, &reply(1, Ok(Answer::Done)), &tree);
    assert_violates(verdict, Invariant::WatchEvents);
    Ok(())
}

#[test]
fn skipped_watch_event_is_noticed() -> Verdict {
    let (mut watches, tree) = watched_tree()?;
    assert_violates(watches.record_event(&created("/b", 2), &tree), Invariant::WatchEvents);
    Ok(())
}

#[test]
fn duplicated_watch_event_is_noticed() -> Verdict {
    let (mut watches, tree) = watched_tree()?;
    watches.record_event(&created("/a", 1), &tree)?;
    assert_violates(watches.record_event(&created("/a", 1), &tree), Invariant::WatchEvents);
    Ok(())
}

#[test]
fn response_ahead_of_the_disk_is_noticed() -> Verdict {
    let disk = Durable { log: vec![zxid(1)], ..Durable::default() };
    durability::check_response(0, &disk, zxid(1))?;
    assert_violates(durability::check_response(0, &disk, zxid(2)), Invariant::DurableFirst);
    Ok(())
}

#[test]
fn heartbeat_answered_without_a_leader_is_noticed() {
    assert_violates(leaderless::check_response(0, &Request::Heartbeat), Invariant::Leaderless);
}

#[test]
fn clients_kept_too_long_or_without_the_setting_are_noticed() -> Verdict {
    let since = Time::from_millis(1_000);
    let check =
        |limit, timer: Option<u64>| leaderless::check_kept(0, since, limit, timer.map(Time::from_millis));
    let tick = Some(Duration::from_millis(200));
    check(tick, Some(1_200))?;
    assert_violates(check(tick, Some(1_201)), Invariant::Leaderless);
    assert_violates(check(tick, None), Invariant::Leaderless);
    assert_violates(check(None, Some(1_001)), Invariant::Leaderless);
    Ok(())
}
