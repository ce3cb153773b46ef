use bytes::Bytes;

use crate::checks::SessionCheck;
use quorate::codec;
use quorate::node::Delivery;
use quorate::peer::{ClientRequest, CloseReason, Connected, DeliveryBatch, Role, SessionRequest};
use quorate::types::{
    Acl, AclEntry, CreateMode, DiskState, EntryKind, Epoch, ErrorCode, Identity, LeadershipId, Lifetime,
    LogEntry, LogOp, Origin, Password, Permissions, Read, ReadResult, Recovered, Stat, Transaction, Txn,
    WallTime, WatchEventKind, WriteBatch, WriteResult,
};

use super::writes::is_possible_answer;
use super::*;

const A: ServerId = ServerId::new(1);
const CLIENT: ClientId = ClientId::new(1);

/// One server with one client, driven by the test. Zxid 1.1 creates the client's session, and 1.2 the node `/a`.
struct Script {
    oracle: Oracle,
    checker: Checker,
}

impl Script {
    fn new() -> Self {
        let checker = Checker::new([(A, true)]);
        let oracle = Oracle::new(&Limits { requests_per_client: 2, ..Limits::default() }, Coverage::new());
        let script = Self { oracle, checker };
        let recovered = Recovered {
            accepted_epoch: Epoch::ZERO,
            current_epoch: Epoch::ZERO,
            membership: Default::default(),
            committed: Zxid::ZERO,
            epoch_ends: Vec::new(),
            snapshot: None,
            log_start: Zxid::ZERO,
            log: Vec::new(),
            disk_state: DiskState::Intact,
        };
        script.event(&ServerEvent::Recovered(&recovered));
        let epoch = Epoch::new(1);
        script.persists(vec![LogOp::AcceptedEpoch(epoch), LogOp::CurrentEpoch(epoch)]);
        let session = Txn::CreateSession { timeout_millis: 1_000, password: Password::new([0; 16]) };
        script.commits(1, session);
        let timeout_millis = 1_000;
        let last_seen = Zxid::ZERO;
        let identities = Vec::new();
        let request =
            SessionRequest { resume: None, timeout_millis, last_seen, identities, accepts_read_only: false };
        script.oracle.input(A, &Input::Connect(CLIENT, request));
        let password = Password::new([0; 16]);
        let session = session_of(1);
        let connected = Connected { client: CLIENT, session, password, timeout_millis, resumed: false };
        script.output(&Output::Deliver(connected.client, DeliveryBatch::One(Delivery::Connected(connected))));
        script.commits(2, create("/a"));
        script.expect_sound();
        script
    }

    fn event(&self, event: &ServerEvent<'_>) {
        self.checker.handle_event(Time::ZERO, A, event);
    }

    fn persists(&self, ops: Vec<LogOp>) {
        self.event(&ServerEvent::Writing(&WriteBatch { ops }));
        self.event(&ServerEvent::Written);
    }

    fn commits(&self, counter: u32, txn: Txn) {
        self.commits_through(counter, None, txn);
    }

    /// Commits a transaction whose request arrived on the connection `through`.
    fn commits_through(&self, counter: u32, through: Option<(ServerId, ClientId)>, txn: Txn) {
        let transaction = Transaction {
            session: session_of(1),
            time: WallTime::from_millis(5),
            origin: through.map(|(server, client)| Origin { server, client, number: counter.into() }),
            request: None,
            txn,
        };
        let payload = codec::encode(&(EntryKind::Plain, transaction)).unwrap();
        self.persists(vec![LogOp::Append(vec![LogEntry {
            zxid: at(counter),
            leadership: LeadershipId::new(1),
            payload,
        }])]);
        self.event(&ServerEvent::Status(&status(counter, 0)));
    }

    fn ends_turn(&self, counter: u32, znodes: u64) {
        self.oracle.applied(Time::ZERO, &status(counter, znodes), &self.checker);
    }

    fn requests(&self, tag: u64, request: Request) {
        let request = ClientRequest { client: CLIENT, tag, request };
        self.oracle.input(A, &Input::Request(request));
    }

    fn reads(&self, tag: u64, path: &str, watch: bool) {
        let read = Read::Get { path: path.into() };
        self.requests(tag, Request::Read { read, level: ReadLevel::Session, watch });
    }

    fn writes(&self, tag: u64, path: &str) {
        let path = path.into();
        let acl = Acl::open();
        let mode = CreateMode::PERSISTENT;
        let write = Write::Create { path, data: None, acl, mode };
        self.requests(tag, Request::Write { write, number: None });
    }

    fn replies(&self, tag: u64, counter: u32, result: Result<Answer, ErrorCode>) {
        let result = result.map_err(Into::into);
        let reply = Reply { client: CLIENT, tag, zxid: at(counter), result };
        self.output(&Output::Deliver(CLIENT, DeliveryBatch::One(Delivery::Reply(reply))));
    }

    fn notifies(&self, counter: u32, kind: WatchEventKind, path: &str) {
        let event = WatchEvent { zxid: at(counter), kind, path: path.parse().unwrap() };
        self.output(&Output::Deliver(CLIENT, DeliveryBatch::Events([event].into())));
    }

    fn output(&self, output: &Output) {
        self.oracle.output(Time::ZERO, A, output, &self.checker);
    }

    #[track_caller]
    fn expect_sound(&self) {
        assert_eq!(self.checker.failure(), None);
    }

    #[track_caller]
    fn expect_violation(&self, expected: &str) {
        match self.checker.failure() {
            Some(Failure::Violated { invariant, .. }) => assert_eq!(invariant, expected),
            other => panic!("expected a violation of {expected}, but found {other:?}"),
        }
    }
}

fn at(counter: u32) -> Zxid {
    Zxid::new(Epoch::new(1), counter)
}

fn session_of(counter: u32) -> SessionId {
    SessionId::from_u64(at(counter).as_u64())
}

fn create(path: &str) -> Txn {
    let data = None;
    let acl = Acl::open();
    let lifetime = Lifetime::Persistent;
    Txn::Create { path: path.parse().unwrap(), data, acl, lifetime }
}

fn set(path: &str, version: i32) -> Txn {
    Txn::SetData { path: path.parse().unwrap(), data: Some(Bytes::from_static(b"new")), version }
}

fn status(counter: u32, znodes: u64) -> Status {
    Status {
        read_only: false,
        server: A,
        members: Default::default(),
        next_members: None,
        role: Role::Leading,
        serving: true,
        missing: None,
        leader: Some(A),
        epoch: Epoch::new(1),
        logged: at(counter),
        committed: at(counter),
        applied: at(counter),
        digest: counter.into(),
        feature_level: 1,
        has_pending_events: false,
        znodes,
        sessions: 1,
        clients: 1,
        watches: 0,
        learners: Vec::new(),
    }
}

/// Returns the stat of a node after its creation.
fn stat(counter: u32) -> Stat {
    Stat {
        czxid: at(counter),
        mzxid: at(counter),
        pzxid: at(counter),
        ctime: WallTime::from_millis(5),
        mtime: WallTime::from_millis(5),
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner: SessionId::NONE,
        data_length: 0,
        num_children: 0,
    }
}

fn found(stat: Stat) -> Result<Answer, ErrorCode> {
    Ok(Answer::Found(ReadResult::Data { data: None, stat }))
}

fn created(path: &str, stat: Stat) -> Result<Answer, ErrorCode> {
    Ok(Answer::Written(WriteResult::Created { path: path.parse().unwrap(), stat }))
}

#[test]
fn replies_that_match_the_history_are_sound() {
    let script = Script::new();
    script.reads(1, "/a", false);
    script.replies(1, 2, found(stat(2)));
    script.reads(2, "/none", false);
    script.replies(2, 2, Err(ErrorCode::NoNode));
    script.writes(3, "/b");
    script.commits(3, create("/b"));
    script.replies(3, 3, created("/b", stat(3)));
    script.ends_turn(3, 6);
    script.expect_sound();
}

/// A multi creates a sequential node below `/a`, and then replaces `/a`. The reply claims that the sequential node was
/// created at `path`.
fn creates_and_replaces(path: &str) -> Script {
    let script = Script::new();
    let acl = Acl::open();
    let mode = CreateMode { sequential: true, ..CreateMode::PERSISTENT };
    let make = Write::Create { path: "/a/n".into(), data: None, acl: acl.clone(), mode };
    let delete = Write::DeleteTree { path: "/a".into(), limit: 5 };
    let again = Write::Create { path: "/a".into(), data: None, acl, mode: CreateMode::PERSISTENT };
    script.requests(1, Request::Write { write: Write::Multi(vec![make, delete, again]), number: None });
    let delete = Txn::DeleteTree { path: "/a".parse().unwrap() };
    script.commits(3, create("/a/n0000000000"));
    script.commits(4, Txn::Multi(vec![create(path), delete, create("/a")]));
    let created = |path: &str| WriteResult::Created { path: path.parse().unwrap(), stat: stat(4) };
    let written = vec![created(path), WriteResult::TreeDeleted { count: 3 }, created("/a")];
    script.replies(1, 4, Ok(Answer::Written(WriteResult::Multi(written))));
    script
}

#[test]
fn sequence_number_counts_the_parent_before_its_multi_replaced_it() {
    creates_and_replaces("/a/n0000000001").expect_sound();
    creates_and_replaces("/a/n0000000004").expect_violation("WritesHistory");
}

#[test]
fn wrong_transaction_or_unfounded_refusal_of_a_write_is_found() {
    let script = Script::new();
    script.writes(1, "/b");
    let path = "/b".parse().unwrap();
    let acl = Acl::read_only();
    let lifetime = Lifetime::Persistent;
    script.commits(3, Txn::Create { path, data: None, acl, lifetime });
    script.replies(1, 3, created("/b", stat(3)));
    script.expect_violation("DoneAsAsked");
    for (path, found) in [("/a", None), ("/b", Some("RefusedForReason"))] {
        let script = Script::new();
        script.writes(1, path);
        script.commits(3, Txn::Refused(ErrorCode::NodeExists.into()));
        script.replies(1, 3, Err(ErrorCode::NodeExists));
        match found {
            Some(invariant) => script.expect_violation(invariant),
            None => script.expect_sound(),
        }
    }
}

#[test]
fn scn_64_write_that_did_not_come_through_the_owner_is_found() {
    let script = Script::new();
    let old = (A, CLIENT);
    let new = (ServerId::new(2), ClientId::new(7));
    let session = session_of(1);
    let password = Password::new([0; 16]);
    let timeout_millis = 1_000;
    let resume = Some((session, password));
    let last_seen = Zxid::ZERO;
    let identities = Vec::new();
    let request = SessionRequest { resume, timeout_millis, last_seen, identities, accepts_read_only: false };
    script.oracle.input(new.0, &Input::Connect(new.1, request));
    let connected = Connected { client: new.1, session, password, timeout_millis, resumed: true };
    script.oracle.output(
        Time::ZERO,
        new.0,
        &Output::Deliver(connected.client, DeliveryBatch::One(Delivery::Connected(connected))),
        &script.checker,
    );
    script.commits_through(3, Some(old), create("/late"));
    script.commits_through(4, Some(new), create("/b"));
    script.expect_sound();
    script.oracle.input(A, &Input::Disconnect(CLIENT));
    script.ends_turn(4, 7);
    script.expect_sound();
    script.commits_through(5, Some(old), create("/too-late"));
    script.ends_turn(5, 8);
    script.expect_violation("SessionOwner");
}

#[test]
fn a_read_that_differs_from_the_history_in_one_field_is_found() {
    let script = Script::new();
    script.reads(1, "/a", false);
    script.replies(1, 2, found(Stat { cversion: 1, ..stat(2) }));
    script.expect_violation("ReadsHistory");
}

#[test]
fn read_of_a_later_state_than_its_zxid_is_found() {
    let script = Script::new();
    script.commits(3, set("/a", 1));
    script.reads(1, "/a", false);
    script.replies(1, 2, found(Stat { mzxid: at(3), version: 1, data_length: 3, ..stat(2) }));
    script.expect_violation("ReadsHistory");
}

#[test]
fn a_read_that_goes_back_is_found() {
    let script = Script::new();
    script.commits(3, set("/a", 1));
    script.reads(1, "/none", false);
    script.replies(1, 3, Err(ErrorCode::NoNode));
    script.reads(2, "/a", false);
    script.replies(2, 2, found(stat(2)));
    script.expect_violation("ReadOrder");
}

#[test]
fn stale_sync_or_linearizable_read_is_found() {
    let read = Read::Get { path: "/a".into() };
    let read = Request::Read { read, level: ReadLevel::Linearizable, watch: false };
    for (request, answer) in [(Request::Sync, Ok(Answer::Done)), (read, found(stat(2)))] {
        let script = Script::new();
        script.commits(3, create("/b"));
        script.requests(1, request.clone());
        script.replies(1, 2, answer.clone());
        script.expect_sound();
        script.ends_turn(3, 6);
        script.requests(2, request);
        script.replies(2, 2, answer);
        script.expect_violation("LatestShown");
    }
}

#[test]
fn an_acknowledged_write_that_is_not_committed_is_found() {
    let script = Script::new();
    script.writes(1, "/b");
    script.replies(1, 3, created("/b", stat(3)));
    script.expect_violation("AckedIsCommitted");
}

#[test]
fn wrong_answer_to_a_write_is_found() {
    for (path, answer) in [
        ("/b", created("/b", Stat { version: 1, ..stat(3) })),
        ("/c", created("/b", stat(3))),
        ("/b", Ok(Answer::Written(WriteResult::Deleted))),
    ] {
        let script = Script::new();
        script.writes(1, path);
        script.commits(3, create("/b"));
        script.replies(1, 3, answer);
        script.expect_violation("WritesHistory");
    }
}

#[test]
fn answer_out_of_order_is_found() {
    let script = Script::new();
    script.reads(1, "/a", false);
    script.reads(2, "/a", false);
    script.replies(2, 2, found(stat(2)));
    script.expect_violation("ClientOrder");
}

#[test]
fn sequence_number_beyond_the_created_children_is_found() {
    let script = Script::new();
    script.commits(3, create("/a/n0000000000"));
    script.commits(4, create("/a/n0000000001"));
    for (counter, path) in [(5, "/a/n0000000000"), (6, "/a/n0000000001"), (7, "/a")] {
        script.commits(counter, Txn::Delete { path: path.parse().unwrap() });
    }
    script.commits(8, create("/a"));
    let shows = |path: &str, made_at| {
        let mode = CreateMode { lifetime: Lifetime::Persistent, sequential: true };
        let write = Write::Create { path: "/a/n".into(), data: None, acl: Acl::open(), mode };
        let answer = WriteResult::Created { path: path.parse().unwrap(), stat: stat(made_at) };
        is_possible_answer(&write, &answer, at(9), 0, &script.oracle.state.lock().reference)
    };
    script.ends_turn(8, 5);
    assert!(shows("/a/n0000000001", 4), "a resent write is checked against the parent as it was at 1.4");
    assert!(!shows("/a/n0000000002", 4), "only two children had been created by 1.4");
    assert!(!shows("/a/n0000000001", 9), "the recreated parent has never had a child");
}

#[test]
fn missing_or_late_watch_event_is_found() {
    let script = Script::new();
    script.reads(1, "/a", true);
    script.replies(1, 2, found(stat(2)));
    script.commits(3, set("/a", 1));
    script.reads(2, "/none", false);
    script.replies(2, 3, Err(ErrorCode::NoNode));
    script.expect_violation("WatchBeforeData");
}

#[test]
fn repeated_watch_event_is_found() {
    let script = Script::new();
    script.reads(1, "/a", true);
    script.replies(1, 2, found(stat(2)));
    script.commits(3, set("/a", 1));
    script.notifies(3, WatchEventKind::DataChanged, "/a");
    script.expect_sound();
    script.notifies(3, WatchEventKind::DataChanged, "/a");
    script.expect_violation("WatchHasCause");
}

#[test]
fn event_before_an_earlier_one_is_found() {
    for in_order in [true, false] {
        let script = Script::new();
        script.commits(3, create("/b"));
        for (tag, path, made_at) in [(1, "/a", 2), (2, "/b", 3)] {
            script.reads(tag, path, true);
            script.replies(tag, 3, found(stat(made_at)));
        }
        script.commits(4, set("/a", 1));
        script.commits(5, set("/b", 1));
        if in_order {
            script.notifies(4, WatchEventKind::DataChanged, "/a");
        }
        script.notifies(5, WatchEventKind::DataChanged, "/b");
        if in_order {
            script.expect_sound();
        } else {
            script.expect_violation("WatchOrder");
        }
    }
}

#[test]
fn resumed_watch_without_all_missed_events_is_found() {
    let resume = || {
        let path = "/a".into();
        let mode = quorate::types::WatchMode::Persistent;
        Request::Watch(WatchRequest::Resume { path, mode, since: at(2) })
    };
    for is_complete in [true, false] {
        let script = Script::new();
        script.commits(3, set("/a", 1));
        script.requests(1, resume());
        let event =
            WatchEvent { zxid: at(3), kind: WatchEventKind::DataChanged, path: "/a".parse().unwrap() };
        let missed = if is_complete { vec![event] } else { Vec::new() };
        script.replies(1, 3, Ok(Answer::Resumed { missed }));
        if is_complete {
            script.expect_sound();
        } else {
            script.expect_violation("WatchNotLost");
        }
    }
}

#[test]
fn event_for_a_client_that_disconnected_in_the_same_turn_is_sound() {
    let script = Script::new();
    script.reads(1, "/a", true);
    script.replies(1, 2, found(stat(2)));
    script.commits(3, set("/a", 1));
    script.oracle.input(A, &Input::Disconnect(CLIENT));
    script.notifies(3, WatchEventKind::DataChanged, "/a");
    script.replies(1, 3, Ok(Answer::Done));
    script.expect_sound();
    script.ends_turn(3, 5);
    script.notifies(3, WatchEventKind::DataChanged, "/a");
    script.expect_violation("WatchHasCause");
}

#[test]
fn watch_event_for_an_unknown_client_is_found() {
    let script = Script::new();
    script.commits(3, set("/a", 1));
    let event = WatchEvent { zxid: at(3), kind: WatchEventKind::DataChanged, path: "/a".parse().unwrap() };
    script.output(&Output::Deliver(ClientId::new(2), DeliveryBatch::Events([event].into())));
    script.expect_violation("WatchHasCause");
}

#[test]
fn restored_watch_without_its_missed_event_is_found() {
    let who = Identity::new("digest", "user:x");
    let acl = Acl::new([AclEntry { permissions: Permissions::READ, identity: who.clone() }]);
    let data = Vec::new();
    let child = Vec::new();
    let persistent = Vec::new();
    let recursive = Vec::new();
    let restore =
        WatchRequest::Restore { since: at(1), data, exist: vec!["/a".into()], child, persistent, recursive };
    let checked = |identities: &[Identity], added| {
        let lookup = |_: &str| Some((stat(2), &acl));
        WatchOracle::default().request_answered(
            CLIENT,
            (identities, added),
            &restore,
            &Answer::Done,
            lookup,
            |_| Vec::new(),
        )
    };
    assert!(checked(&[], 0).is_ok());
    assert!(checked(std::slice::from_ref(&who), 0).is_err());
    assert!(checked(&[who], 1).is_ok(), "the identity may have been added after the request");
}

#[test]
fn server_with_a_wrong_number_of_nodes_is_found() {
    let script = Script::new();
    script.ends_turn(2, 4);
    script.expect_violation("ReplicaEquality");
}

#[test]
fn a_queue_beyond_its_bound_is_found() {
    let script = Script::new();
    script.ends_turn(2, 5);
    for tag in 1..=3 {
        script.reads(tag, "/a", false);
    }
    script.ends_turn(2, 5);
    script.expect_violation("BoundedQueues");
}

#[test]
fn an_expiry_that_was_never_committed_is_found() {
    for is_committed in [false, true] {
        let script = Script::new();
        let check = SessionCheck::new(script.checker.clone());
        let resume = None;
        let last_seen = Zxid::ZERO;
        let identities = Vec::new();
        let connection = check.connection(
            0,
            &SessionRequest {
                resume,
                timeout_millis: 1_000,
                last_seen,
                identities,
                accepts_read_only: false,
            },
        );
        let session = session_of(1);
        let password = Password::new([0; 16]);
        let connected =
            Connected { client: CLIENT, session, password, timeout_millis: 1_000, resumed: false };
        check.delivered(Time::ZERO, 0, connection, &Delivery::Connected(connected));
        if is_committed {
            script.commits(3, Txn::CloseSession { ephemerals: 0 });
        }
        check.delivered(Time::ZERO, 0, connection, &Delivery::Closed(CloseReason::Expired));
        if is_committed {
            script.expect_sound();
        } else {
            script.expect_violation("ExpiredIsCommitted");
        }
    }
}
