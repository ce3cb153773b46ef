use std::time::Duration;

use quorate::peer::{
    Answer, ClientRequest, CloseReason, Delivery, DeliveryBatch, ReadLevel, Reply, StorageDone, StorageTask,
};
use quorate::types::{Epoch, LeadershipId, LogEntry, Read, ServerId, SessionId, WallTime, WriteBatch};

use super::*;

fn at(millis: u64) -> Now {
    Now { time: Time::from_millis(millis), wall: WallTime::from_millis(0) }
}

fn client(number: u64) -> ClientId {
    ClientId::new(number)
}

fn send_request(counters: &Counters, millis: u64, number: u64, tag: u64, request: Request) {
    let request = ClientRequest { client: client(number), tag, request };
    counters.input(at(millis), &Input::Request(request));
}

fn send_reply(counters: &Counters, millis: u64, number: u64, tag: u64) {
    let reply = Reply { client: client(number), tag, zxid: Zxid::ZERO, result: Ok(Answer::Done) };
    counters.output(at(millis), &Output::Deliver(reply.client, DeliveryBatch::One(Delivery::Reply(reply))));
}

fn read() -> Request {
    Request::Read { read: Read::Get { path: "/".into() }, level: ReadLevel::Session, watch: false }
}

#[test]
fn latency_is_measured_per_request_even_if_replies_are_out_of_order() {
    let counters = Counters::default();
    send_request(&counters, 0, 1, 1, Request::Sync);
    send_request(&counters, 10, 1, 2, read());
    send_request(&counters, 10, 2, 1, read());
    send_reply(&counters, 12, 1, 2);
    send_reply(&counters, 40, 1, 1);
    let totals = counters.totals();
    assert_eq!((totals.reads.count(), totals.reads.sum()), (1, 2.0));
    assert_eq!((totals.updates.count(), totals.updates.sum()), (1, 40.0));
    assert_eq!(totals.outstanding, 1);
    counters.output(
        at(50),
        &Output::Deliver(client(2), DeliveryBatch::One(Delivery::Closed(CloseReason::NotServing))),
    );
    assert_eq!(counters.totals().outstanding, 0, "requests of a closed connection are no longer outstanding");
    send_reply(&counters, 60, 2, 1);
    assert_eq!(counters.totals().reads.count(), 1);
}

#[test]
fn log_sync_is_measured_until_durable_and_its_transactions_are_counted() {
    let counters = Counters::default();
    let entry = |counter| LogEntry {
        zxid: Zxid::new(Epoch::new(1), counter),
        leadership: LeadershipId::new(1),
        payload: Vec::new().into(),
    };
    let batch = WriteBatch {
        ops: vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::Append(vec![entry(1), entry(2)])],
    };
    counters.output(at(5), &Output::Store(StorageTask::Write { id: PersistId::FIRST, batch }));
    counters.input(at(6), &Input::Stored(StorageDone::Written(PersistId::FIRST.next())));
    assert_eq!(counters.totals().fsync.count(), 0, "the id of another batch does not end the measurement");
    counters.input(at(9), &Input::Stored(StorageDone::Written(PersistId::FIRST)));
    let totals = counters.totals();
    assert_eq!((totals.fsync.count(), totals.fsync.sum()), (1, 4.0));
    assert_eq!((totals.batch.count(), totals.batch.sum()), (1, 2.0));
    assert_eq!(totals.proposals, 0, "only a leader proposes");
}

#[test]
fn election_and_unavailable_time_are_measured() {
    let counters = Counters::default();
    let emit = |millis, event| counters.output(at(millis), &Output::Event(event));
    let role = |role| PeerEvent::RoleChanged { role, leader: None, reason: String::new() };
    emit(0, PeerEvent::NotServing);
    emit(0, PeerEvent::ElectionStarted { round: 1 });
    emit(3, PeerEvent::ElectionStarted { round: 2 });
    emit(5, role(Role::Looking));
    emit(20, role(Role::Leading));
    emit(30, PeerEvent::Serving { epoch: Epoch::new(1) });
    emit(31, PeerEvent::LearnerSync { learner: ServerId::new(2), mode: SyncMode::Diff(Zxid::ZERO) });
    emit(31, PeerEvent::LearnerSync { learner: ServerId::new(3), mode: SyncMode::Snapshot(Zxid::ZERO) });
    emit(40, PeerEvent::SessionExpired { session: SessionId::from_u64(1) });
    let totals = counters.totals();
    assert_eq!((totals.election.count(), totals.election.sum(), totals.looking), (1, 20.0, 2));
    assert_eq!((totals.unavailable.count(), totals.unavailable.sum()), (1, 30.0));
    assert_eq!((totals.diffs, totals.snaps, totals.expired), (1, 1, 1));
    assert_eq!(totals.leading_since, Some(Time::ZERO + Duration::from_millis(20)));
    emit(50, role(Role::Looking));
    assert_eq!(counters.totals().leading_since, None);
}
