//! A connection from a client to one server.

use std::collections::VecDeque;

use quorate::peer::{ClientRequest, Input, Request, SessionRequest};
use quorate::types::{ClientId, SessionId, Time, Zxid};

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
        Self { id, server, state: State::Connecting, in_flight, requests, watches: Watches::default() }
    }

    pub fn send(&mut self, request: Request, newest_seen: Zxid, time: Time) {
        let tag = self.requests.push(Sent { request: request.clone(), newest_seen, time });
        self.in_flight.push_back(Input::Request(ClientRequest { client: self.id, tag, request }));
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
