//! The clients of a `Peer`. After a reconnect, each resumes its session.
//!
//! A client that numbers its writes then sends the unanswered ones again, as this library's client does. A client without request
//! numbers never sends a write twice, like ZooKeeper's, so the outcome of its unanswered writes remains unknown.

mod connection;

use std::collections::{BTreeMap, BTreeSet};

use quorate::peer::{CloseReason, Connected, Input, Reply, Request, SessionRequest};
use quorate::types::{
    ClientId, Epoch, ErrorCode, Identity, NumberedRequest, Password, RequestId, SessionId, Time, Transaction,
    WatchEvent, Write, Zxid,
};

use crate::invariants::sessions::Sessions;
use crate::invariants::tree::Tree;
use crate::invariants::unnumbered::UnnumberedWrites;
use crate::invariants::{Verdict, ensure};
use connection::State;

pub use connection::Connection;

pub const CLIENTS: usize = 3;

/// The session timeout of each client, in milliseconds.
const TIMEOUTS: [u32; CLIENTS] = [30_000, 3_000, 600];

/// How many unanswered writes a client allows itself. That is far below the limits at which servers reject writes.
const MAX_OPEN_WRITES: usize = 16;

#[derive(Default)]
pub struct Clients {
    clients: [Client; CLIENTS],
    /// The index of a connection is its `ClientId`.
    connections: Vec<Connection>,
    /// The newest zxid in any response.
    newest_seen: Zxid,
    sessions: Sessions,
    pub unnumbered: UnnumberedWrites,
    tree: Tree,
}

#[derive(Default)]
struct Client {
    numbers_writes: bool,
    connections: Vec<usize>,
    /// The only connection whose responses the client still receives.
    current: Option<usize>,
    session: Option<(SessionId, Password)>,
    last_seen: Zxid,
    /// The numbered writes without a response.
    open_writes: BTreeMap<RequestId, Write>,
    /// The requests that it sends once it is attached to a server.
    waiting: Vec<Request>,
}

impl Clients {
    /// Creates the clients. Those in `unnumbered` send their writes without request numbers.
    pub fn new(unnumbered: &BTreeSet<usize>) -> Self {
        let client = |index| Client { numbers_writes: !unnumbered.contains(&index), ..Client::default() };
        Self { clients: std::array::from_fn(client), ..Self::default() }
    }

    pub fn connect(&mut self, client: usize, server: usize) {
        let index = self.connections.len();
        let Client { connections, current, session, last_seen, waiting, .. } = &mut self.clients[client];
        connections.push(index);
        *current = Some(index);
        waiting.clear();
        let request = SessionRequest {
            resume: *session,
            timeout_millis: TIMEOUTS[client],
            last_seen: *last_seen,
            identities: vec![Identity::new("super", "")],
            accepts_read_only: false,
        };
        self.connections.push(Connection::new(ClientId::new(index as u64), server, request));
    }

    pub fn send(&mut self, client: usize, request: Request, now: Time) {
        let Client { current: Some(index), numbers_writes, open_writes, waiting, .. } =
            &mut self.clients[client]
        else {
            return;
        };
        let connection = &mut self.connections[*index];
        let Some(session) = connection.session() else { return waiting.push(request) };
        let unanswered = connection.requests.iter().filter_map(Request::as_write).count();
        match request {
            Request::Write { .. } if unanswered >= MAX_OPEN_WRITES => {}
            Request::Write { write, .. } if !*numbers_writes => {
                let write = self.unnumbered.record_write(connection.id, write);
                connection.send(Request::Write { write, number: None }, self.newest_seen, now);
            }
            Request::Write { write, .. } => {
                let id = self.sessions.record_write(session, write.clone());
                open_writes.insert(id, write);
                connection.send(numbered_write(open_writes, id), self.newest_seen, now);
            }
            _ => {
                if request == Request::CloseSession {
                    self.sessions.record_close(session);
                }
                connection.send(request, self.newest_seen, now);
            }
        }
    }

    /// Removes the next input of a connection, and returns it with its server.
    pub fn take_input(&mut self, client: usize, age: usize) -> Option<(usize, Input)> {
        let connection = &mut self.connections[*self.clients[client].connections.iter().nth_back(age)?];
        Some((connection.server, connection.in_flight.pop_front()?))
    }

    pub fn has_input(&self, client: usize, age: usize) -> bool {
        let index = self.clients[client].connections.iter().nth_back(age);
        index.is_some_and(|index| !self.connections[*index].in_flight.is_empty())
    }

    pub fn is_connected(&self, client: usize) -> bool {
        self.clients[client].current.is_some()
    }

    /// Returns the server of a client's current connection.
    pub fn server_of(&self, client: usize) -> Option<usize> {
        Some(self.connections[self.clients[client].current?].server)
    }

    pub fn connection(&mut self, id: ClientId) -> &mut Connection {
        &mut self.connections[id.number() as usize]
    }

    pub fn has_open_writes(&self, client: usize) -> bool {
        !self.clients[client].open_writes.is_empty()
    }

    /// Returns the connections that a server has accepted and not closed, including abandoned ones.
    pub fn attached_to(&self, server: usize) -> impl Iterator<Item = &Connection> {
        self.connections.iter().filter(move |connection| connection.is_attached_to(server))
    }

    /// Returns the connections that are waiting for their servers, including abandoned ones.
    pub fn waiting(&self) -> impl Iterator<Item = &Connection> {
        self.connections.iter().filter(|connection| connection.is_waiting())
    }

    /// Records a committed transaction. `now` is known only if the servers share a clock.
    pub fn record_commit(&mut self, zxid: Zxid, transaction: &Transaction, now: Option<Time>) -> Verdict {
        let numbered = self.sessions.record_commit(transaction, now)?;
        let unnumbered = self.unnumbered.record_commit(zxid, transaction)?;
        if unnumbered.is_some() {
            self.sessions.check_may_write(transaction.session)?;
        }
        self.tree.record_commit(zxid, transaction, numbered.or(unnumbered))
    }

    pub fn handle_connected(&mut self, connected: &Connected, now: Time) {
        let connection = &mut self.connections[connected.client.number() as usize];
        connection.state = State::Attached(connected.session);
        let is_current = |client: &Client| client.current == Some(connected.client.number() as usize);
        let Some(index) = self.clients.iter().position(is_current) else { return };
        let client = &mut self.clients[index];
        client.session = Some((connected.session, connected.password));
        for id in client.open_writes.keys() {
            connection.send(numbered_write(&client.open_writes, *id), self.newest_seen, now);
        }
        for request in std::mem::take(&mut client.waiting) {
            self.send(index, request, now);
        }
    }

    pub fn handle_reply(&mut self, reply: &Reply) -> Verdict {
        let connection = &mut self.connections[reply.client.number() as usize];
        let sent = connection.requests.take(reply)?;
        let session = connection.session().expect("only an open connection receives responses");
        connection.watches.record_response(&sent.request, reply, &self.tree)?;
        if let Request::Write { number: None, .. } = sent.request {
            self.unnumbered.record_response(reply, session, &self.tree)?;
        }
        let client = listener(&mut self.clients, reply.client);
        match reply.result.as_ref().err().map(|refusal| refusal.code) {
            Some(ErrorCode::SessionExpired) => return self.sessions.check_ended(session),
            // Another connection has taken the session over. That may be an abandoned one, whose request arrived late.
            Some(ErrorCode::SessionMoved) => {
                if let Some(client) = client {
                    client.current = None;
                }
                return Ok(());
            }
            // The client has acknowledged the response on a newer connection.
            Some(ErrorCode::AnswerForgotten) if client.is_none() => return Ok(()),
            None if sent.request == Request::Heartbeat => {
                return self.sessions.record_lease(session, sent.time);
            }
            _ => sent.check_response(reply, session, &self.tree)?,
        }
        self.newest_seen = self.newest_seen.max(reply.zxid);
        if let Some(client) = client {
            client.last_seen = reply.zxid;
            if let Request::Write { number: Some(number), .. } = sent.request {
                client.open_writes.remove(&number.id);
            }
        }
        Ok(())
    }

    pub fn handle_events(&mut self, connection: ClientId, events: &[WatchEvent]) -> Verdict {
        let watches = &mut self.connections[connection.number() as usize].watches;
        events.iter().try_for_each(|event| watches.record_event(event, &self.tree))
    }

    /// Checks that a server has sent the events of all transactions that it has applied.
    pub fn check_watches(&self, server: usize, applied: Zxid) -> Verdict {
        self.attached_to(server)
            .try_for_each(|connection| connection.watches.check_complete(applied, &self.tree))
    }

    pub fn handle_closed(&mut self, connection: ClientId, reason: CloseReason) -> Verdict {
        ensure!(reason != CloseReason::OtherHistory, NoFalseAlarm, "a client is rejected as {reason:?}");
        if let Some(client) = listener(&mut self.clients, connection) {
            client.current = None;
            if matches!(reason, CloseReason::Expired | CloseReason::ClosedByClient)
                && let Some((session, _)) = client.session.take()
            {
                client.open_writes.clear();
                self.sessions.check_ended(session)?;
            }
        }
        let connection = &mut self.connections[connection.number() as usize];
        connection.state = State::Closed;
        connection.in_flight.clear();
        Ok(())
    }

    /// Records that a server has stopped serving in `epoch`.
    pub fn record_outage(&mut self, server: usize, epoch: Epoch) {
        for connection in self.connections.iter_mut().filter(|connection| connection.is_attached_to(server)) {
            connection.record_outage(epoch);
        }
    }

    /// Closes all connections to a server that is down.
    pub fn disconnect_from(&mut self, server: usize) -> Verdict {
        for index in 0..self.connections.len() {
            if self.connections[index].server == server {
                self.handle_closed(self.connections[index].id, CloseReason::NotServing)?;
            }
        }
        Ok(())
    }
}

fn numbered_write(open_writes: &BTreeMap<RequestId, Write>, id: RequestId) -> Request {
    let acknowledged_below = *open_writes.keys().next().unwrap_or(&id);
    let number = Some(NumberedRequest { id, acknowledged_below });
    Request::Write { write: open_writes[&id].clone(), number }
}

/// Returns the client that receives the responses of a connection, unless it has abandoned that connection.
fn listener(clients: &mut [Client], connection: ClientId) -> Option<&mut Client> {
    clients.iter_mut().find(|client| client.current == Some(connection.number() as usize))
}
