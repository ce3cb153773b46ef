//! A connection from a client to one server.

use std::collections::VecDeque;

use quorate::peer::{ClientRequest, Input, Reply, Request, SessionRequest};
use quorate::types::{ClientId, Epoch, SessionId, Time, Zxid};

use crate::event::Event;
use crate::invariants::responses::{OpenRequests, Sent};
use crate::invariants::watches::Watches;

pub struct Connection {
    pub id: ClientId,
    pub server: usize,
    pub state: State,
    /// The inputs that have not reached the server yet.
    pub in_flight: VecDeque<Input>,
    pub requests: OpenRequests,
    pub watches: Watches,
    /// The last loss of a leader during which the connection was attached.
    outage: Option<Outage>,
}

struct Outage {
    /// The epoch in which the server had served.
    epoch: Epoch,
    /// The tag of the last request that the server had received.
    last_received: u64,
    /// Whether a response has shown that the connection works with the next leader.
    is_survived: bool,
}

/// The state of a connection at its server, which does not notice when a client abandons it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    Connecting,
    Attached(SessionId),
    Closed,
}

impl Connection {
    pub fn new(id: ClientId, server: usize, request: SessionRequest) -> Self {
        let requests = OpenRequests::new(request.last_seen);
        let in_flight = [Input::Connect(id, request)].into();
        Self {
            id,
            server,
            state: State::Connecting,
            in_flight,
            requests,
            watches: Watches::default(),
            outage: None,
        }
    }

    pub fn send(&mut self, request: Request, newest_seen: Zxid, time: Time) {
        let tag = self.requests.push(Sent { request: request.clone(), newest_seen, time });
        self.in_flight.push_back(Input::Request(ClientRequest { client: self.id, tag, request }));
    }

    /// Records that the server has stopped serving in `epoch`.
    pub fn record_outage(&mut self, epoch: Epoch) {
        let last_received = self.requests.last_tag() - self.in_flight.len() as u64;
        self.outage = Some(Outage { epoch, last_received, is_survived: false });
    }

    /// Returns what a response shows about the last outage. Call it before the request is removed.
    pub fn events_of(&mut self, reply: &Reply) -> Vec<Event> {
        let Some(outage) = self.outage.as_mut().filter(|_| reply.result.is_ok()) else { return Vec::new() };
        let request = self.requests.get(reply.tag);
        let is_old = reply.tag <= outage.last_received;
        let is_executed_later = request.as_write().is_some() && reply.zxid.epoch() > outage.epoch;
        let is_confirmed_later = *request == Request::Heartbeat || (*request == Request::Sync && !is_old);
        let mut events = Vec::new();
        if (is_executed_later || is_confirmed_later) && !outage.is_survived {
            outage.is_survived = true;
            events.push(Event::ClientKept);
        }
        if is_executed_later && is_old {
            events.push(Event::WriteCarriedOver);
        }
        events
    }

    pub fn session(&self) -> Option<SessionId> {
        if let State::Attached(session) = self.state { Some(session) } else { None }
    }

    pub fn is_attached_to(&self, server: usize) -> bool {
        self.server == server && self.session().is_some()
    }

    /// Returns whether the server owes a response to something that it has received.
    pub fn is_waiting(&self) -> bool {
        match self.state {
            State::Connecting => self.in_flight.is_empty(),
            State::Attached(_) => self.requests.iter().count() > self.in_flight.len(),
            State::Closed => false,
        }
    }
}
