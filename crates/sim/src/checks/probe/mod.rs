//! Observes one server, and feeds the trace and the checks.

mod kept_clients;

use std::time::Duration;

use parking_lot::Mutex;

use quorate::codec;
use quorate::node::Monitor;
use quorate::peer::{
    Answer, CloseReason, Delivery, DeliveryBatch, Input, Message, Output, PeerEvent, ReadLevel, Request,
    Role, Status, StorageDone, WatchRequest,
};
use quorate::storage::removed_entries_file_name;
use quorate::types::{
    EntryKind, ErrorCode, Now, Refusal, ServerId, SessionId, Transaction, Txn, WatchEvent, WatchEventKind,
    Zxid,
};
use quorate::zab::{Body, Promise, SyncMode};

use crate::checks::{Checker, Coverage, CoveragePoint, Ensembles, Leases, Ledger, Oracle, ServerEvent};
use crate::env::report::timeline::Timeline;
use crate::env::wording::{describe_event, describe_message};
use crate::{Actor, Executor, Trace};
use kept_clients::KeptClients;

/// Observes a server's process from start to exit, and passes its inputs, outputs and status to the trace and the checkers.
pub(crate) struct Probe {
    pub(crate) server: ServerId,
    pub(crate) executor: Executor,
    pub(crate) trace: Trace,
    pub(crate) timeline: Timeline,
    pub(crate) checker: Checker,
    pub(crate) oracle: Oracle,
    pub(crate) coverage: Coverage,
    pub(crate) leases: Leases,
    pub(crate) ledger: Ledger,
    pub(crate) ensembles: Ensembles,
    /// Whether the server was an established leader after the last turn of its event loop.
    pub(crate) led: Mutex<bool>,
    pub(crate) kept: Mutex<KeptClients>,
    /// Virtual time for one unit of work.
    pub(crate) work_time: Duration,
}

impl Probe {
    fn find_committed_expiries(&self) {
        let expiring = self.timeline.lock().expiring.clone();
        for (session, known) in expiring {
            let (is_closed, commits) = self.checker.with_cluster(|cluster| {
                let news = cluster.ghost.after_first(known);
                (news.iter().any(|(_, payload)| closed_by(payload) == Some(session)), known + news.len())
            });
            self.timeline.lock().expiring.insert(session, commits);
            // After a restore, the commits are not followed.
            if is_closed || !self.checker.has_one_history() {
                self.timeline.expire(session);
            }
        }
    }

    fn is_on_disk(&self, zxid: Zxid) -> bool {
        self.checker.with_cluster(|cluster| {
            cluster.servers.get(&self.server).is_none_or(|view| zxid <= view.durable.tip())
        })
    }

    fn note(&self, kind: &'static str, numbers: &[u64], detail: impl FnOnce() -> String) {
        self.trace.note(self.executor.now(), Actor::Server(self.server), kind, numbers, detail);
    }
}

impl Monitor for Probe {
    fn input(&self, now: Now, input: &Input) {
        match input {
            Input::Message { from, message } => {
                self.note("hears", &[from.number()], || {
                    format!("from S{from}: {}", describe_message(message))
                });
            }
            Input::Stored(StorageDone::Written(id)) => {
                self.note("persisted", &[id.number()], || format!("{id:?}"))
            }
            input => self.note("input", &[], || format!("{input:?}")),
        }
        if let Some(point) = point_of_input(input) {
            self.coverage.sometimes(point);
        }
        self.kept.lock().input(input, &self.coverage);
        self.leases.input(self.server, now.time, input);
        self.ensembles.input(self.server, input);
        self.oracle.input(self.server, input);
    }

    fn output(&self, now: Now, output: &Output) {
        // First, because the output that ends an excused election can already violate an invariant.
        self.ensembles.output(self.executor.now(), self.server, output);
        match output {
            Output::Event(event) => self.note("event", &[], || describe_event(event)),
            Output::Send { to, message, .. } => {
                self.note("says", &[to.number()], || format!("to S{to}: {}", describe_message(message)));
                self.checker.handle_send(self.executor.now(), self.server, *to, message);
            }
            Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                let numbers = [reply.client.number(), reply.tag, reply.zxid.as_u64()];
                self.note("reply", &numbers, || format!("{reply:?}"));
                if matches!(reply.result, Ok(Answer::Written(_))) && !self.is_on_disk(reply.zxid) {
                    self.coverage.sometimes(CoveragePoint::AnsweredAheadOfDisk);
                }
            }
            Output::Deliver(client, DeliveryBatch::Events(events)) => {
                for event in events.iter() {
                    self.note("watch", &[client.number(), event.zxid.as_u64()], || {
                        format!("{client:?} {event:?}")
                    });
                    self.coverage.sometimes(point_of_watch(event));
                }
            }
            _ => {}
        }
        if let Output::Event(PeerEvent::RolledBack { to, from }) = output {
            self.ledger.record_reported(removed_entries_file_name(*to, *from));
        }
        if let Output::Event(PeerEvent::SessionExpired { session }) = output {
            let commits = self.checker.with_cluster(|cluster| cluster.ghost.len());
            let mut timeline = self.timeline.lock();
            if timeline.sessions.contains_key(session) {
                timeline.expiring.insert(*session, commits);
            }
        }
        if let Some(point) = point_of_output(output) {
            self.coverage.sometimes(point);
        }
        self.kept.lock().output(output, &self.coverage);
        self.leases.output(self.executor.now(), self.server, now.time, output, &self.checker);
        self.oracle.output(self.executor.now(), self.server, output, &self.checker);
    }

    fn worked(&self, work: u64) {
        let duration = self.work_time.saturating_mul(u32::try_from(work).unwrap_or(u32::MAX));
        if duration >= Duration::from_micros(1) {
            self.executor.occupy(Actor::Server(self.server), duration);
        }
    }

    fn turn(&self, now: Now, status: &Status) {
        self.kept.lock().turn(status, &self.coverage);
        self.leases.turn(self.server, now.time);
        self.trace.note_status(self.executor.now(), status);
        let leads = status.role == Role::Leading && status.serving;
        if std::mem::replace(&mut *self.led.lock(), leads) && !leads {
            self.coverage.sometimes(CoveragePoint::LeaderStepsDown);
        }
        if status.role == Role::Observing && status.serving && status.clients > 0 {
            self.coverage.sometimes(CoveragePoint::ObserverServes);
        }
        self.checker.handle_event(self.executor.now(), self.server, &ServerEvent::Status(status));
        self.find_committed_expiries();
        // After the status: a single voter leads in its first turn, before it is known to run.
        if status.role == Role::Leading {
            self.ensembles.leads(self.server);
        }
        self.oracle.applied(self.executor.now(), status, &self.checker);
    }
}

/// Returns the session that a transaction closes, if it closes one.
pub(crate) fn closed_by(payload: &[u8]) -> Option<SessionId> {
    let (_, transaction) = codec::decode::<(EntryKind, Transaction)>(payload).ok()?;
    matches!(transaction.txn, Txn::CloseSession { .. }).then_some(transaction.session)
}

fn point_of_input(input: &Input) -> Option<CoveragePoint> {
    Some(match input {
        Input::Stored(StorageDone::LogRead { .. }) => CoveragePoint::LogReadForLearner,
        Input::Request(request) => match &request.request {
            Request::Read { level: ReadLevel::Linearizable, .. } => CoveragePoint::ReadLinearizable,
            Request::Read { level: ReadLevel::Local, .. } => CoveragePoint::ReadLocal,
            Request::Watch(WatchRequest::Resume { .. }) => CoveragePoint::WatchResumed,
            _ => return None,
        },
        _ => return None,
    })
}

fn point_of_output(output: &Output) -> Option<CoveragePoint> {
    Some(match output {
        Output::Event(event) => match event {
            PeerEvent::LearnerSync { mode: SyncMode::Diff(_), .. } => CoveragePoint::SyncDiff,
            PeerEvent::LearnerSync { mode: SyncMode::Truncate(_), .. } => CoveragePoint::SyncTruncate,
            PeerEvent::LearnerSync { mode: SyncMode::Snapshot(_), .. } => CoveragePoint::SyncSnapshot,
            PeerEvent::RolledBack { .. } => CoveragePoint::RolledBack,
            PeerEvent::LinkReset { .. } => CoveragePoint::LinkReset,
            PeerEvent::SnapshotSaved { .. } => CoveragePoint::SnapshotSaved,
            PeerEvent::SnapshotNotSaved { .. } => CoveragePoint::SnapshotNotSaved,
            PeerEvent::NotServing => CoveragePoint::StopsServing,
            PeerEvent::SessionExpired { .. } => CoveragePoint::SessionExpires,
            _ => return None,
        },
        Output::Send { message: Message::Zab(message), .. } => match &message.body {
            Body::Chunk(chunk) if chunk.offset > 0 => CoveragePoint::SnapshotResumed,
            Body::AckEpoch(promise) if promise.promise == Promise::AlreadyGiven => {
                CoveragePoint::PromiseStanding
            }
            Body::AckEpoch(promise) if promise.promise == Promise::Newer => CoveragePoint::PromiseNewer,
            Body::Join(join) if join.may_have_lost_data => CoveragePoint::JoinSuspect,
            Body::NotLeading => CoveragePoint::NotLeading,
            Body::Propose { entries, .. } if entries.len() > 1 => CoveragePoint::ManyProposed,
            _ => return None,
        },
        Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) if connected.resumed => {
            CoveragePoint::SessionResumed
        }
        Output::Deliver(_, DeliveryBatch::One(Delivery::Closed(reason))) => match reason {
            CloseReason::NotServing => CoveragePoint::ClosedNotServing,
            CloseReason::Moved => CoveragePoint::SessionMoved,
            CloseReason::ClosedByClient => CoveragePoint::ClosedByClient,
            _ => return None,
        },
        Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => match &reply.result {
            Ok(Answer::Compacted { .. }) => CoveragePoint::WatchCompacted,
            Err(Refusal { operation: Some(1..), .. }) => CoveragePoint::MultiRefused,
            Err(refusal) => return point_of_refusal(refusal.code),
            _ => return None,
        },
        _ => return None,
    })
}

fn point_of_watch(event: &WatchEvent) -> CoveragePoint {
    match event.kind {
        _ if event.zxid == Zxid::ZERO => CoveragePoint::WatchMissed,
        WatchEventKind::Created => CoveragePoint::WatchCreated,
        WatchEventKind::Deleted => CoveragePoint::WatchDeleted,
        WatchEventKind::DataChanged => CoveragePoint::WatchDataChanged,
        WatchEventKind::ChildrenChanged => CoveragePoint::WatchChildrenChanged,
    }
}

fn point_of_refusal(code: ErrorCode) -> Option<CoveragePoint> {
    Some(match code {
        ErrorCode::NoNode => CoveragePoint::RefusedNoNode,
        ErrorCode::NodeExists => CoveragePoint::RefusedNodeExists,
        ErrorCode::BadVersion => CoveragePoint::RefusedBadVersion,
        ErrorCode::NotEmpty => CoveragePoint::RefusedNotEmpty,
        ErrorCode::NoAuth => CoveragePoint::RefusedNoAuth,
        ErrorCode::NoChildrenForEphemerals => CoveragePoint::RefusedEphemeralParent,
        ErrorCode::InvalidAcl => CoveragePoint::RefusedInvalidAcl,
        ErrorCode::BadArguments => CoveragePoint::RefusedBadArguments,
        ErrorCode::QuotaExceeded => CoveragePoint::RefusedQuota,
        ErrorCode::Throttled => CoveragePoint::RefusedThrottled,
        _ => return None,
    })
}
