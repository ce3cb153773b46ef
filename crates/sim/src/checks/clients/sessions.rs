use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use quorate::codec;
use quorate::node::Delivery;
use quorate::peer::{Answer, CloseReason, ReadLevel, Reply, Request, SessionRequest};
use quorate::types::{EntryKind, ErrorCode, Password, RequestId, SessionId, Time, Transaction, Txn, Zxid};

use crate::Failure;
use crate::checks::Checker;
use crate::checks::cluster::Ghost;

/// Checks that the replies and events that clients receive meet the following guarantees. A session never goes back in
/// zxid, even when it moves to another server. A non-local read never shows a write that the same client sent later than
/// the read. Watch events arrive in the order of the transactions. A session that is reported as expired has expired, and
/// never comes back. (ZooKeeper's consistency guarantees: single system image, sequential consistency.)
#[derive(Clone)]
pub(crate) struct SessionCheck {
    checker: Checker,
    state: Arc<Mutex<SessionCheckState>>,
}

#[derive(Default)]
struct SessionCheckState {
    connections: u64,
    /// The session that each connection asks to resume, until it is answered.
    resuming: BTreeMap<u64, SessionId>,
    /// The connections that have a session.
    attached: BTreeMap<u64, ConnectionState>,
    sessions: BTreeMap<SessionId, SessionState>,
    /// The newest connection of each client.
    latest: BTreeMap<u64, u64>,
    /// The password of each client's newest session.
    passwords: BTreeMap<u64, Password>,
    /// A cache for `is_alive`: the count of transactions scanned so far, and the sessions that they ended.
    ended: (usize, BTreeSet<SessionId>),
}

struct ConnectionState {
    session: SessionId,
    last_event: Zxid,
    /// The zxid that the connection's last non-local read showed.
    last_read: Zxid,
    /// The requests without an answer, in the order in which they were sent.
    pending: VecDeque<PendingRequest>,
}

/// A request without an answer.
struct PendingRequest {
    tag: u64,
    order: Order,
    /// Whether the request is a write that was not sent before, on any connection.
    is_new_write: bool,
}

/// The order in which a request is answered, relative to the others on its connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    /// After all requests that were sent before it.
    Sequential,
    /// Immediately, even if earlier requests still wait.
    Immediate,
}

#[derive(Default)]
struct SessionState {
    client: u64,
    /// The newest state that was shown to the client.
    shown: Zxid,
    /// The largest `RequestId` that was sent.
    sent: Option<RequestId>,
    ended: bool,
}

impl SessionCheck {
    pub(crate) fn new(checker: Checker) -> Self {
        Self { checker, state: Arc::new(Mutex::new(SessionCheckState::default())) }
    }

    /// Registers a new connection of a client. It replaces the client's previous connection. Returns the connection id.
    pub(crate) fn connection(&self, client: u64, request: &SessionRequest) -> u64 {
        let mut state = self.state.lock();
        state.connections += 1;
        let number = state.connections;
        if let Some(left) = state.latest.insert(client, number) {
            state.attached.remove(&left);
            state.resuming.remove(&left);
        }
        if let Some((session, _)) = request.resume {
            state.resuming.insert(number, session);
            if let Some(known) = state.sessions.get_mut(&session) {
                // The client never received the replies that were in transit when its connection broke.
                known.shown = known.shown.min(request.last_seen);
            }
        }
        number
    }

    /// Returns the password of a client's newest session.
    pub(crate) fn password_of(&self, client: u64) -> Option<Password> {
        self.state.lock().passwords.get(&client).copied()
    }

    /// Handles a request that a client sends.
    pub(crate) fn request_sent(&self, connection: u64, tag: u64, request: &Request) {
        let order = match request {
            Request::Read { level: ReadLevel::Local, .. }
            | Request::Query(_, ReadLevel::Local)
            | Request::Heartbeat => Order::Immediate,
            _ => Order::Sequential,
        };
        let SessionCheckState { attached, sessions, .. } = &mut *self.state.lock();
        let Some(attached) = attached.get_mut(&connection) else { return };
        let known = sessions.get_mut(&attached.session);
        let is_new_write = known.is_some_and(|known| known.record_sent(request));
        attached.pending.push_back(PendingRequest { tag, order, is_new_write });
    }

    /// Checks a `Delivery` that reaches a client.
    pub(crate) fn delivered(&self, at: Time, client: u64, connection: u64, delivery: &Delivery) {
        // The client does not receive deliveries on a connection that it has left.
        if self.state.lock().latest.get(&client) != Some(&connection) {
            return;
        }
        let mut state = self.state.lock();
        let expired = state.reported_as_expired(connection, delivery);
        let is_alive = |session: &SessionId| {
            self.checker.with_cluster(|cluster| state.is_alive(*session, &cluster.ghost))
        };
        let alive = expired.filter(is_alive);
        drop(state);
        if let Some(session) = alive {
            let what = format!("session {session} was reported as expired, but its end is not committed");
            return self.violated(at, client, "ExpiredIsCommitted", what);
        }
        if let Err((invariant, what)) = self.state.lock().check(client, connection, delivery) {
            self.violated(at, client, invariant, what);
        }
    }

    fn violated(&self, at: Time, client: u64, invariant: &'static str, what: String) {
        self.checker.fail(Failure::Violated { at, invariant, what: format!("C{client}: {what}") });
    }
}

impl SessionState {
    /// Records a request that is sent. Returns whether it is a write that was not sent before.
    fn record_sent(&mut self, request: &Request) -> bool {
        let number = match request {
            Request::Write { number, .. } => number,
            Request::ConditionalWrite(conditional) => &conditional.number,
            _ => return false,
        };
        let Some(number) = number else { return true };
        let is_new = self.sent.is_none_or(|sent| sent < number.id);
        self.sent = self.sent.max(Some(number.id));
        is_new
    }
}

impl SessionCheckState {
    /// Returns the session that `delivery` reports as expired, if any.
    fn reported_as_expired(&self, connection: u64, delivery: &Delivery) -> Option<SessionId> {
        let attached = self.attached.get(&connection).map(|attached| attached.session);
        match delivery {
            Delivery::Closed(CloseReason::Expired | CloseReason::OtherHistory) => {
                attached.or(self.resuming.get(&connection).copied())
            }
            Delivery::Reply(Reply { result: Err(refusal), .. })
                if refusal.code == ErrorCode::SessionExpired =>
            {
                attached
            }
            _ => None,
        }
    }

    /// Returns whether the session was created and has not ended.
    fn is_alive(&mut self, session: SessionId, ghost: &Ghost) -> bool {
        let (searched, ended) = &mut self.ended;
        let news = ghost.after_first(*searched);
        *searched += news.len();
        ended.extend(news.iter().filter_map(|(_, payload)| ended_by(payload)));
        session.as_u64() <= ghost.last().as_u64() && !ended.contains(&session)
    }

    fn check(
        &mut self,
        client: u64,
        connection: u64,
        delivery: &Delivery,
    ) -> Result<(), (&'static str, String)> {
        match delivery {
            Delivery::Connected(connected) => {
                let session = connected.session;
                self.resuming.remove(&connection);
                self.passwords.insert(client, connected.password);
                let known = self
                    .sessions
                    .entry(session)
                    .or_insert(SessionState { client, ..SessionState::default() });
                if known.client != client {
                    return Err(("SessionUnique", format!("session {session} belongs to C{}", known.client)));
                }
                if known.ended {
                    return Err(("SessionEnds", format!("session {session} has ended, but comes back")));
                }
                let last_event = Zxid::ZERO;
                let last_read = Zxid::ZERO;
                let attached = ConnectionState { session, last_event, last_read, pending: VecDeque::new() };
                self.attached.insert(connection, attached);
            }
            Delivery::Reply(reply) => {
                let Some(attached) = self.attached.get_mut(&connection) else {
                    return Err(("ConnectedFirst", format!("{reply:?} arrives before `Connected`")));
                };
                let place = attached.pending.iter().position(|pending| pending.tag == reply.tag);
                let due = attached
                    .pending
                    .iter()
                    .find(|pending| pending.order != Order::Immediate)
                    .map(|pending| pending.tag);
                let answered = place.and_then(|place| attached.pending.remove(place));
                let Some(pending) =
                    answered.filter(|pending| pending.order == Order::Immediate || due == Some(pending.tag))
                else {
                    return Err((
                        "ClientOrder",
                        format!("#{} is answered, but the next answer must be for {due:?}", reply.tag),
                    ));
                };
                match &reply.result {
                    Ok(Answer::Written(_)) if pending.is_new_write && reply.zxid <= attached.last_read => {
                        let tag = reply.tag;
                        let zxid = reply.zxid;
                        let shown = attached.last_read;
                        let what = format!(
                            "#{tag} was executed at {zxid}, but a read before it showed the state at {shown}"
                        );
                        return Err(("ReadBeforeWrite", what));
                    }
                    Ok(Answer::Found(_)) if pending.order == Order::Sequential => {
                        attached.last_read = reply.zxid
                    }
                    _ => {}
                }
                let Some(known) = self.sessions.get_mut(&attached.session) else { return Ok(()) };
                // Check only reads: the answer to a resent write may have the older zxid of its first execution.
                let reads = !matches!(reply.result, Ok(Answer::Written(_)) | Err(_));
                if reads && reply.zxid < known.shown {
                    let what =
                        format!("is shown the state at {} after the state at {}", reply.zxid, known.shown);
                    return Err(("SingleImage", what));
                }
                known.shown = known.shown.max(reply.zxid);
            }
            Delivery::Watch(event) => {
                let Some(attached) = self.attached.get_mut(&connection) else {
                    return Err(("ConnectedFirst", format!("{event:?} arrives before `Connected`")));
                };
                // If a one-shot watch missed a change during a reconnect, the event has no zxid, so its order cannot be checked.
                if event.zxid == Zxid::ZERO {
                    return Ok(());
                }
                if event.zxid < attached.last_event {
                    let what = format!("{event:?} arrives after a newer event at {}", attached.last_event);
                    return Err(("WatchOrder", what));
                }
                attached.last_event = event.zxid;
            }
            Delivery::Closed(reason) => {
                use CloseReason::{ClosedByClient, Expired};
                let attached = self.attached.remove(&connection).map(|attached| attached.session);
                let session = attached.or(self.resuming.remove(&connection));
                let known = session.and_then(|session| self.sessions.get_mut(&session));
                if let (Some(known), Expired | ClosedByClient) = (known, reason) {
                    known.ended = true;
                }
            }
        }
        Ok(())
    }
}

/// Returns the session that a transaction ends, or begins to end.
fn ended_by(payload: &[u8]) -> Option<SessionId> {
    let (_, Transaction { session, txn, .. }) = codec::decode::<(EntryKind, _)>(payload).ok()?;
    matches!(txn, Txn::CloseSession { .. } | Txn::DeleteEphemerals { .. }).then_some(session)
}

#[cfg(test)]
#[path = "sessions_tests.rs"]
mod tests;
