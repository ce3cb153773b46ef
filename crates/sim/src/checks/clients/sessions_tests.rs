use quorate::peer::{CloseReason, Connected, Reply, SessionRequest, WatchRequest};
use quorate::types::{
    ClientId, Epoch, ErrorCode, ExpectedVersion, NumberedRequest, Password, Read, ReadResult, ServerId,
    WatchEvent, WatchEventKind, WatchMode, Write, WriteResult,
};

use super::*;

/// Client 0, which has session 1.1 on its first connection.
struct Script {
    check: SessionCheck,
    checker: Checker,
    /// The current connection.
    connection: u64,
}

impl Script {
    fn new() -> Self {
        let checker = Checker::new([(ServerId::new(1), true)]);
        let check = SessionCheck::new(checker.clone());
        let connection = check.connection(0, &session_request(None));
        let script = Self { check, checker, connection };
        script.receives(&connected(1));
        script
    }

    /// The client leaves its connection for a new one. It has seen everything up to `last_seen`.
    fn reconnects(&mut self, last_seen: u32) {
        self.connection = self.check.connection(0, &session_request(Some(at(last_seen))));
    }

    fn sends(&self, tag: u64, request: &Request) {
        self.check.request_sent(self.connection, tag, request);
    }

    /// Sends a read and receives the answer.
    fn reads(&self, tag: u64, counter: u32) {
        self.sends(tag, &read(ReadLevel::Session));
        self.receives(&reply(tag, counter, found()));
    }

    fn receives(&self, delivery: &Delivery) {
        self.check.delivered(Time::ZERO, 0, self.connection, delivery);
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

/// Requests a new session, or resumes session 1.1 if `last_seen` is given.
fn session_request(last_seen: Option<Zxid>) -> SessionRequest {
    let resume = last_seen.map(|_| (session(1), Password::new([0; 16])));
    let last_seen = last_seen.unwrap_or_default();
    let identities = Vec::new();
    SessionRequest { resume, timeout_millis: 1_000, last_seen, identities, accepts_read_only: false }
}

fn at(counter: u32) -> Zxid {
    Zxid::new(Epoch::new(1), counter)
}

fn session(counter: u32) -> SessionId {
    SessionId::from_u64(at(counter).as_u64())
}

fn connected(counter: u32) -> Delivery {
    let client = ClientId::new(1);
    let password = Password::new([0; 16]);
    let session = session(counter);
    Delivery::Connected(Connected { client, session, password, timeout_millis: 1_000, resumed: false })
}

fn read(level: ReadLevel) -> Request {
    Request::Read { read: Read::Get { path: "/a".into() }, level, watch: false }
}

fn write(id: u64) -> Request {
    let id = RequestId::new(id);
    Request::Write {
        write: Write::Delete { path: "/a".into(), expected: ExpectedVersion::Any },
        number: Some(NumberedRequest { id, acknowledged_below: id }),
    }
}

fn resume() -> Request {
    let path = "/a".into();
    let mode = WatchMode::Persistent;
    Request::Watch(WatchRequest::Resume { path, mode, since: at(1) })
}

fn reply(tag: u64, counter: u32, result: Result<Answer, ErrorCode>) -> Delivery {
    let result = result.map_err(Into::into);
    Delivery::Reply(Reply { client: ClientId::new(1), tag, zxid: at(counter), result })
}

fn found() -> Result<Answer, ErrorCode> {
    Ok(Answer::Found(ReadResult::Count(1)))
}

fn event(zxid: Zxid) -> Delivery {
    let kind = WatchEventKind::DataChanged;
    let path = "/a".parse().unwrap();
    Delivery::Watch(WatchEvent { zxid, kind, path })
}

#[test]
fn session_that_moves_between_servers_is_sound() {
    let mut script = Script::new();
    script.reads(1, 3);
    script.receives(&event(at(4)));
    script.receives(&event(at(4)));
    script.reads(2, 4);
    script.sends(3, &read(ReadLevel::Session));
    script.reconnects(4);
    script.receives(&connected(1));
    // The client has left this connection, so it does not receive this reply.
    script.check.delivered(Time::ZERO, 0, script.connection - 1, &reply(3, 2, found()));
    script.receives(&event(at(5)));
    // An event for a change during the reconnect has no zxid.
    script.receives(&event(Zxid::ZERO));
    script.reads(4, 5);
    script.expect_sound();
}

#[test]
fn read_of_an_older_state_is_found() {
    let script = Script::new();
    script.reads(1, 5);
    script.reads(2, 4);
    script.expect_violation("SingleImage");
}

#[test]
fn read_of_an_older_state_at_another_server_is_found() {
    for (last_seen, sound) in [(5, false), (3, true)] {
        let mut script = Script::new();
        script.reads(1, 5);
        script.reconnects(last_seen);
        script.receives(&connected(1));
        script.reads(2, 4);
        if sound {
            // The state at 5 was sent to the client, but never reached it.
            script.expect_sound();
        } else {
            script.expect_violation("SingleImage");
        }
    }
}

#[test]
fn answer_to_a_write_or_refusal_may_be_older() {
    for old in [Ok(Answer::Written(WriteResult::Deleted)), Err(ErrorCode::NoNode)] {
        let script = Script::new();
        script.reads(1, 5);
        script.sends(2, &read(ReadLevel::Session));
        script.receives(&reply(2, 4, old));
        script.expect_sound();
        script.reads(3, 4);
        script.expect_violation("SingleImage");
    }
}

#[test]
fn read_that_shows_a_later_write_of_its_client_is_found() {
    for level in [ReadLevel::Session, ReadLevel::Linearizable] {
        for (executed, sound) in [(5, false), (6, true)] {
            let script = Script::new();
            script.sends(1, &read(level));
            script.sends(2, &write(1));
            script.receives(&reply(1, 5, found()));
            script.receives(&reply(2, executed, Ok(Answer::Written(WriteResult::Deleted))));
            if sound {
                script.expect_sound();
            } else {
                script.expect_violation("ReadBeforeWrite");
            }
        }
    }
    // A local read is not answered in order.
    let script = Script::new();
    script.sends(1, &read(ReadLevel::Local));
    script.sends(2, &write(1));
    script.receives(&reply(1, 5, found()));
    script.receives(&reply(2, 5, Ok(Answer::Written(WriteResult::Deleted))));
    script.expect_sound();
}

#[test]
fn read_may_show_a_write_that_is_resent_after_it() {
    let mut script = Script::new();
    script.sends(1, &read(ReadLevel::Session));
    script.sends(2, &write(1));
    script.reconnects(0);
    script.receives(&connected(1));
    script.sends(3, &read(ReadLevel::Session));
    script.sends(4, &write(1));
    script.sends(5, &write(2));
    script.receives(&reply(3, 5, found()));
    script.receives(&reply(4, 4, Ok(Answer::Written(WriteResult::Deleted))));
    script.expect_sound();
    script.receives(&reply(5, 5, Ok(Answer::Written(WriteResult::Deleted))));
    script.expect_violation("ReadBeforeWrite");
}

#[test]
fn a_session_that_comes_back_after_its_end_is_found() {
    use CloseReason::{ClosedByClient, Expired, Moved, NotServing};
    for (reason, ends) in [(Expired, true), (ClosedByClient, true), (Moved, false), (NotServing, false)] {
        let mut script = Script::new();
        script.receives(&Delivery::Closed(reason));
        script.reconnects(1);
        script.receives(&connected(1));
        if ends {
            script.expect_violation("SessionEnds");
        } else {
            script.expect_sound();
        }
    }
}

#[test]
fn a_session_that_comes_back_after_it_was_refused_as_ended_is_found() {
    let mut script = Script::new();
    script.reconnects(1);
    script.receives(&Delivery::Closed(CloseReason::Expired));
    script.reconnects(1);
    script.receives(&connected(1));
    script.expect_violation("SessionEnds");
}

#[test]
fn session_that_two_clients_get_is_found() {
    let script = Script::new();
    let other = script.check.connection(1, &session_request(None));
    script.check.delivered(Time::ZERO, 1, other, &connected(2));
    script.expect_sound();
    let other = script.check.connection(1, &session_request(None));
    script.check.delivered(Time::ZERO, 1, other, &connected(1));
    script.expect_violation("SessionUnique");
}

#[test]
fn reply_or_event_before_or_after_the_session_is_found() {
    for early in [reply(1, 1, found()), event(at(1)), event(Zxid::ZERO)] {
        let mut script = Script::new();
        script.reconnects(1);
        script.expect_sound();
        script.receives(&early);
        script.expect_violation("ConnectedFirst");

        let script = Script::new();
        script.receives(&Delivery::Closed(CloseReason::Moved));
        script.expect_sound();
        script.receives(&early);
        script.expect_violation("ConnectedFirst");
    }
}

#[test]
fn event_after_a_later_one_is_found() {
    let script = Script::new();
    script.receives(&event(at(4)));
    script.receives(&event(at(3)));
    script.expect_violation("WatchOrder");
}

#[test]
fn old_event_is_found_even_while_a_watch_is_resumed() {
    let script = Script::new();
    script.receives(&event(at(4)));
    script.sends(1, &resume());
    script.expect_sound();
    script.receives(&event(at(3)));
    script.expect_violation("WatchOrder");
}

#[test]
fn unrequested_or_repeated_answer_is_found() {
    let script = Script::new();
    script.receives(&reply(1, 1, found()));
    script.expect_violation("ClientOrder");
    let script = Script::new();
    script.reads(1, 1);
    script.expect_sound();
    script.receives(&reply(1, 1, found()));
    script.expect_violation("ClientOrder");
}

#[test]
fn answer_out_of_order_is_found_except_for_a_local_read() {
    for (second, sound) in [
        (read(ReadLevel::Session), false),
        (read(ReadLevel::Linearizable), false),
        (resume(), false),
        (read(ReadLevel::Local), true),
    ] {
        let script = Script::new();
        script.sends(1, &read(ReadLevel::Session));
        script.sends(2, &second);
        script.receives(&reply(2, 1, found()));
        if sound {
            script.receives(&reply(1, 1, found()));
            script.expect_sound();
        } else {
            script.expect_violation("ClientOrder");
        }
    }
}
