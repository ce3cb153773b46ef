//! A connection from a client to one server.

use std::collections::VecDeque;

use quorate::peer::{ClientRequest, Input, Request, SessionRequest};
use quorate::types::{ClientId, SessionId, Time, Zxid};

use crate::invariants::responses::{OpenRequests, Sent};

pub struct Connection {
    pub id: ClientId,
    pub server: usize,
    /// The session, from when the server accepts the connection until it closes it.
    pub session: Option<SessionId>,
    /// The inputs that have not reached the server yet.
    pub in_flight: VecDeque<Input>,
    pub requests: OpenRequests,
}

impl Connection {
    pub fn new(id: ClientId, server: usize, request: SessionRequest) -> Self {
        let requests = OpenRequests::new(request.last_seen);
        Self { id, server, session: None, in_flight: [Input::Connect(id, request)].into(), requests }
    }

    pub fn send(&mut self, request: Request, newest_seen: Zxid, time: Time) {
        let tag = self.requests.push(Sent { request: request.clone(), newest_seen, time });
        self.in_flight.push_back(Input::Request(ClientRequest { client: self.id, tag, request }));
    }
}
