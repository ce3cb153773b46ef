use std::collections::VecDeque;
use std::sync::mpsc;

use bytes::{Bytes, BytesMut};
use quorate::{SessionId, Zxid};
use quorate_zookeeper::record::{
    AuthPacket, ConnectRequest, ConnectResponse, Decoder, Record as _, ReplyHeader, RequestBody,
    RequestHeader, WatcherEvent, encode_frame, xid,
};
use thiserror::Error;

use super::code::KeeperCode;
use super::event::{ConnectionState, Event, WatchKind};
use super::watches::{WatchTarget, Watches};

/// The channel that passes the body of a reply, or the error code, to the caller.
pub(super) type AnswerSender = mpsc::Sender<Result<Bytes, KeeperCode>>;

/// The client's side of one session, as a pure state machine: it consumes frames, and produces bytes to send, answers
/// and events. It tracks the pending calls. The watches, the credentials and the last zxid are kept across connections.
pub(super) struct Wire {
    session: SessionId,
    password: Bytes,
    last_zxid: Zxid,
    last_xid: i32,
    pending: VecDeque<SentCall>,
    /// For each unanswered auth packet, in order, the caller that waits for the answer. `None` if the client itself has sent the packet again
    /// after a reconnect.
    pending_auth: VecDeque<Option<AnswerSender>>,
    watches: Watches,
    credentials: Vec<AuthPacket>,
    /// Answers that wait until all earlier events have been passed to the event listener.
    ready_answers: Vec<(AnswerSender, Result<Bytes, KeeperCode>)>,
    output: BytesMut,
}

/// A call that waits for its reply.
struct SentCall {
    xid: i32,
    call: RequestBody,
    answer: Option<AnswerSender>,
    /// The watches that this client forgets once the server has confirmed their removal.
    watches_to_remove: Option<WatchTarget>,
}

/// A server's response to a connect request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ConnectOutcome {
    /// The session is established, with this timeout in milliseconds.
    Connected { timeout: i32, read_only: bool },
    /// The session has expired.
    Expired,
}

/// The server violated the protocol. The connection must be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the server violated ZooKeeper's protocol")]
pub(super) struct ProtocolError;

impl Wire {
    /// Creates the state machine, without a session.
    pub(super) fn new() -> Self {
        Self {
            session: SessionId::NONE,
            password: Bytes::from_static(&[0; 16]),
            last_zxid: Zxid::ZERO,
            last_xid: 0,
            pending: VecDeque::new(),
            pending_auth: VecDeque::new(),
            watches: Watches::default(),
            credentials: Vec::new(),
            ready_answers: Vec::new(),
            output: BytesMut::new(),
        }
    }

    /// Starts a connection: requests a new session, or resumes the old one. Drops all output for the previous
    /// connection.
    pub(super) fn start_connection(&mut self, timeout: i32, read_only: bool) {
        self.output.clear();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: i64::from_be_bytes(self.last_zxid.as_u64().to_be_bytes()),
            timeout,
            session: self.session,
            password: Some(self.password.clone()),
            read_only: Some(read_only),
        };
        encode_frame(&mut self.output, |output| request.encode(output));
    }

    /// Handles the first frame of a connection. If the session is established, sends the credentials and watches again.
    pub(super) fn handle_connect_response(&mut self, frame: Bytes) -> Result<ConnectOutcome, ProtocolError> {
        let response = ConnectResponse::decode(&mut Decoder::new(frame)).map_err(|_| ProtocolError)?;
        if response.timeout <= 0 || response.session == SessionId::NONE {
            return Ok(ConnectOutcome::Expired);
        }
        self.session = response.session;
        self.password = response.password.unwrap_or_default();
        for packet in self.credentials.clone() {
            self.encode_call(xid::AUTH, &RequestBody::Auth(packet));
            self.pending_auth.push_back(None);
        }
        for call in self.watches.renewal_requests(self.last_zxid) {
            self.send_call(xid::SET_WATCHES, call, None, None);
        }
        Ok(ConnectOutcome::Connected {
            timeout: response.timeout,
            read_only: response.read_only == Some(true),
        })
    }

    /// Sends a call.
    pub(super) fn submit(&mut self, call: RequestBody, answer: AnswerSender) {
        if let RequestBody::Auth(packet) = &call {
            self.credentials.push(packet.clone());
            self.encode_call(xid::AUTH, &call);
            self.pending_auth.push_back(Some(answer));
            return;
        }
        let xid = self.next_xid();
        self.send_call(xid, call, Some(answer), None);
    }

    /// Removes watches. If `local`, removes them only in this client, and returns the events to report. Otherwise asks the server first; then
    /// [`handle_frame`](Self::handle_frame) returns the events when the reply arrives.
    pub(super) fn remove_watches(
        &mut self,
        call: RequestBody,
        target: WatchTarget,
        local: bool,
        answer: AnswerSender,
    ) -> Vec<Event> {
        let RequestBody::RemoveWatches(request) = &call else { return Vec::new() };
        if !self.watches.has(request.path.as_str(), target) {
            self.ready_answers.push((answer, Err(KeeperCode::NO_WATCHER)));
            return Vec::new();
        }
        if local {
            let events = self.remove_and_report(request.path.as_str(), target);
            self.ready_answers.push((answer, Ok(Bytes::new())));
            return events;
        }
        let xid = self.next_xid();
        self.send_call(xid, call, Some(answer), Some(target));
        Vec::new()
    }

    /// Sends a heartbeat.
    pub(super) fn ping(&mut self) {
        self.encode_call(xid::PING, &RequestBody::Ping);
    }

    /// Asks the server to close the session.
    pub(super) fn close_session(&mut self) {
        let xid = self.next_xid();
        self.send_call(xid, RequestBody::CloseSession, None, None);
    }

    /// Handles any frame other than the connect response, and returns the events for the listener. Pass the events to the
    /// listener first, and then call [`deliver_answers`](Self::deliver_answers). This way, a caller gets its answer
    /// only after all earlier events.
    pub(super) fn handle_frame(&mut self, frame: Bytes) -> Result<Vec<Event>, ProtocolError> {
        let mut input = Decoder::new(frame.clone());
        let header = ReplyHeader::decode(&mut input).map_err(|_| ProtocolError)?;
        if header.xid == xid::NOTIFICATION {
            let event = WatcherEvent::decode(&mut input).map_err(|_| ProtocolError)?;
            let kind = WatchKind::from_wire(event.kind).ok_or(ProtocolError)?;
            self.update_last_zxid(header.zxid);
            let is_watched = self.watches.handle_event(kind, event.path.as_str());
            return Ok(if is_watched { vec![Event::Watch { kind, path: event.path }] } else { Vec::new() });
        }
        let result = if header.err == 0 { Ok(()) } else { Err(KeeperCode(header.err)) };
        let body = frame.slice(frame.len() - input.remaining()..);
        // A server answers heartbeats and credentials immediately, before the calls that it is still processing.
        match header.xid {
            xid::PING => return Ok(Vec::new()),
            xid::AUTH => {
                if let Some(answer) = self.pending_auth.pop_front().ok_or(ProtocolError)? {
                    self.ready_answers.push((answer, result.map(|()| body)));
                }
                let refused = Event::Connection(ConnectionState::AuthFailed);
                return Ok(if result.is_ok() { Vec::new() } else { vec![refused] });
            }
            _ => {}
        }
        let pending =
            self.pending.pop_front().filter(|pending| pending.xid == header.xid).ok_or(ProtocolError)?;
        self.update_last_zxid(header.zxid);
        self.watches.record_answer(&pending.call, result);
        let events = match (&pending.call, pending.watches_to_remove, result) {
            (RequestBody::RemoveWatches(request), Some(target), Ok(())) => {
                self.remove_and_report(request.path.as_str(), target)
            }
            _ => Vec::new(),
        };
        if let Some(answer) = pending.answer {
            self.ready_answers.push((answer, result.map(|()| body)));
        }
        Ok(events)
    }

    /// Passes each received answer to its caller.
    pub(super) fn deliver_answers(&mut self) {
        for (answer, result) in self.ready_answers.drain(..) {
            // This fails if the caller has stopped waiting.
            let _ = answer.send(result);
        }
    }

    /// Passes each received answer to its caller, and makes all other pending calls fail with `code`. A write that fails in
    /// this way may or may not have been executed.
    pub(super) fn fail(&mut self, code: KeeperCode) {
        self.deliver_answers();
        let waiting = self.pending.drain(..).filter_map(|pending| pending.answer);
        for answer in waiting.chain(self.pending_auth.drain(..).flatten()) {
            let _ = answer.send(Err(code));
        }
    }

    /// Returns the bytes to send. The caller must remove the sent bytes from the front of the buffer.
    pub(super) fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    fn next_xid(&mut self) -> i32 {
        self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
        self.last_xid
    }

    fn send_call(
        &mut self,
        xid: i32,
        call: RequestBody,
        answer: Option<AnswerSender>,
        watches_to_remove: Option<WatchTarget>,
    ) {
        self.encode_call(xid, &call);
        self.pending.push_back(SentCall { xid, call, answer, watches_to_remove });
    }

    fn encode_call(&mut self, xid: i32, call: &RequestBody) {
        encode_frame(&mut self.output, |output| {
            RequestHeader { xid, op: call.op() }.encode(output);
            call.encode(output);
        });
    }

    fn update_last_zxid(&mut self, zxid: Zxid) {
        // Ignore the zxid -1. The server uses it in events for changes that happened while the client was disconnected.
        if zxid.as_u64() <= i64::MAX.unsigned_abs() {
            self.last_zxid = self.last_zxid.max(zxid);
        }
    }

    fn remove_and_report(&mut self, path: &str, target: WatchTarget) -> Vec<Event> {
        self.watches
            .remove(path, target)
            .into_iter()
            .map(|kind| Event::Watch { kind, path: path.into() })
            .collect()
    }
}
