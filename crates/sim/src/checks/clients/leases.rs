use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use quorate::hooks::decode_active_sessions;
use quorate::peer::{Delivery, DeliveryBatch, Input, Message, Output, PeerEvent};
use quorate::types::{ClientId, ServerId, SessionId, Time};
use quorate::zab::{Body, ZabMessage};

use crate::Failure;
use crate::checks::Checker;

/// The tag of a direct read. Such a read renews no session, and does not show that the server is awake.
const DIRECT_READ: u64 = 0;

/// Checks that the leader expires no session too early. The leader must wait for the session's timeout after it last
/// heard from the client, through a connection that is still open or through another server, and also after its own
/// term began. Time is measured with the leader's own clock. A stalled leader cannot receive anything, so its stalls
/// are *excused*: they do not count towards the timeout. Once the excused stalls exceed `max_excused` in total, further
/// stalls do count, because a leader that keeps stalling must still expire sessions. (ZooKeeper: a new leader gives
/// every session a full timeout again, and only the leader expires sessions.)
#[derive(Clone)]
pub(crate) struct Leases {
    /// If a leader does not run for longer than this duration, the gap is a stall.
    stall_guard: Duration,
    /// A stall is excused if the excused stalls before it add up to at most this duration.
    max_excused: Duration,
    state: Arc<Mutex<LeasesState>>,
}

#[derive(Default)]
struct LeasesState {
    servers: BTreeMap<ServerId, Leadership>,
    timeouts: BTreeMap<SessionId, Duration>,
}

/// The session activity that one server has seen since it last began to serve.
#[derive(Default)]
struct Leadership {
    clock: AwakeClock,
    began: Option<Time>,
    clients: BTreeMap<ClientId, SessionId>,
    /// When the session's own client was last heard from.
    heard: BTreeMap<SessionId, Time>,
    /// When another server last reported the session as active, in a report that the leader accepted.
    reported: BTreeMap<SessionId, Time>,
    /// The session reports that other servers sent during the current turn of this server's event loop. The leader may
    /// still reject them.
    unconfirmed: Vec<(ServerId, SessionId, Time)>,
}

/// The clock of a server, without its excused stalls.
#[derive(Default)]
struct AwakeClock {
    latest: Option<Time>,
    stalled: Duration,
}

impl AwakeClock {
    /// Returns the time of this clock when the server's own clock shows `now`.
    fn at(&mut self, now: Time, stall_guard: Duration, max_excused: Duration) -> Time {
        let gap = self.latest.map_or_default(|latest| now.since(latest));
        if gap > stall_guard && self.stalled <= max_excused {
            self.stalled += gap;
        }
        self.latest = self.latest.max(Some(now));
        Time::ZERO + now.since(Time::ZERO + self.stalled)
    }
}

impl Leases {
    pub(crate) fn new(stall_guard: Duration, max_excused: Duration) -> Self {
        Self { stall_guard, max_excused, state: Arc::default() }
    }

    /// Returns another handle to the same state, for a server that runs with this timing.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn with_timing(&self, timing: &quorate::peer::Timing) -> Self {
        Self { stall_guard: timing.tick, max_excused: timing.sync_timeout() / 2, ..self.clone() }
    }

    /// Forgets a server whose process has ended.
    pub(crate) fn down(&self, server: ServerId) {
        self.state.lock().servers.remove(&server);
    }

    pub(crate) fn input(&self, server: ServerId, now: Time, input: &Input) {
        if matches!(input, Input::Request(request) if request.tag == DIRECT_READ) {
            return;
        }
        let mut state = self.state.lock();
        let leadership = state.servers.entry(server).or_default();
        let now = leadership.clock.at(now, self.stall_guard, self.max_excused);
        match input {
            Input::Request(request) => {
                if let Some(session) = leadership.clients.get(&request.client) {
                    leadership.heard.insert(*session, now);
                }
            }
            Input::Disconnect(client) => drop(leadership.clients.remove(client)),
            Input::Message { from, message: Message::Zab(message) } => {
                leadership.receive(*from, message, now)
            }
            _ => {}
        }
    }

    pub(crate) fn output(&self, at: Time, server: ServerId, now: Time, output: &Output, checker: &Checker) {
        if matches!(output, Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) if reply.tag == DIRECT_READ)
        {
            return;
        }
        let mut state = self.state.lock();
        let LeasesState { servers, timeouts } = &mut *state;
        let leadership = servers.entry(server).or_default();
        let now = leadership.clock.at(now, self.stall_guard, self.max_excused);
        match output {
            Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                leadership.clients.insert(connected.client, connected.session);
                timeouts.insert(connected.session, Duration::from_millis(connected.timeout_millis.into()));
            }
            Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(_))) => {
                leadership.clients.remove(client);
            }
            Output::Send { to, message, .. } => leadership.send(*to, message),
            // Keep an earlier start time: a leader that begins its next epoch does not restart the session timeouts.
            Output::Event(PeerEvent::Serving { .. }) => {
                leadership.began.get_or_insert(now);
            }
            // The server may keep its clients during the election.
            Output::Event(PeerEvent::NotServing) => {
                let clients = std::mem::take(&mut leadership.clients);
                *leadership = Leadership { clients, ..Leadership::default() };
            }
            Output::Event(PeerEvent::SessionExpired { session }) => {
                let known = timeouts.get(session).copied();
                if let Some(what) = known.and_then(|timeout| leadership.too_early(*session, timeout, now)) {
                    drop(state);
                    let what = format!("S{server}: {what}");
                    checker.fail(Failure::Violated { at, invariant: "ExpiryLowerBound", what });
                }
            }
            _ => {}
        }
    }

    /// Handles the end of a turn of the server's event loop. From now on, the session reports in `unconfirmed` count as
    /// accepted, because the server did not reject their senders in this turn.
    pub(crate) fn turn(&self, server: ServerId, now: Time) {
        let mut state = self.state.lock();
        let leadership = state.servers.entry(server).or_default();
        leadership.clock.at(now, self.stall_guard, self.max_excused);
        let reported = leadership.unconfirmed.drain(..).map(|(_, session, now)| (session, now));
        leadership.reported.extend(reported);
    }
}

impl Leadership {
    /// Handles a message from another server.
    fn receive(&mut self, from: ServerId, message: &ZabMessage, now: Time) {
        let Body::ForwardUrgent { payload } = &message.body else { return };
        if self.began.is_some() {
            self.unconfirmed
                .extend(decode_active_sessions(payload).into_iter().map(|session| (from, session, now)));
        }
    }

    /// Handles a message to another server. If the message rejects that server, the leader may have ignored that server's
    /// session reports in this turn.
    fn send(&mut self, to: ServerId, message: &Message) {
        let rejects = match message {
            Message::Zab(message) => {
                matches!(message.body, Body::Reset | Body::NotLeading | Body::Refused(_))
            }
            // The answer to a server that is not a member.
            Message::Members { .. } => true,
            Message::Election { .. } => false,
        };
        if rejects {
            self.unconfirmed.retain(|(from, ..)| *from != to);
        }
    }

    /// Returns why an expiry at `now` is too early, or `None` if it is not.
    fn too_early(&self, session: SessionId, timeout: Duration, now: Time) -> Option<String> {
        let counts = |since: &Time| now.since(*since) < timeout;
        let attached = self.clients.values().any(|attached| *attached == session);
        let heard = if attached { self.heard.get(&session) } else { None };
        let signs = [
            ("the leader's term began", self.began.as_ref()),
            ("its client was heard from", heard),
            ("another server reported it", self.reported.get(&session)),
        ];
        let (what, since) =
            signs.into_iter().find_map(|(what, since)| Some((what, since.filter(|s| counts(s))?)))?;
        let passed = now.since(*since);
        Some(format!("session {session} expires {passed:?} after {what}; its timeout is {timeout:?}"))
    }
}

#[cfg(test)]
#[path = "leases_tests.rs"]
mod tests;
