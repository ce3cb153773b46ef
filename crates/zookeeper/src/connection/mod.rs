//! The server's side of one client connection, as a pure state machine. In this module, "the node" means the running server, and
//! "the host" means the code that owns the socket.
//!
//! Refusals of ZooKeeper's protocol travel as pings. A request that the connection refuses by itself goes to the node as a
//! ping, whose answer becomes the refusal. So it has its place among the replies, and keeps the session alive.

mod auth;
mod lease;
mod node_request;
mod options;
mod output;
mod reconfig;
mod reply;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use quorate::node::Delivery;
use quorate::peer::{Answer, CloseReason, Connected, Reply, Request, SessionRequest};
use quorate::types::{ErrorCode, Identity, Now, Password, SessionId, Time, WatchEvent, WatchEventKind, Zxid};

use super::access::{Access, Login};
use super::activity::{Activity, LastRequest};
use super::record::{
    ConnectRequest, ConnectResponse, Decoder, Frames, OpCode, Record, ReplyHeader, RequestBody,
    RequestBodyError, RequestHeader, WatcherEvent, encode_frame, xid,
};
use super::words::Word;

use auth::Auth;
use lease::Lease;
use node_request::NodeRequest;
use output::Output;
use reconfig::VersionCheck;
use reply::{ReplyKind, encode_reply};

pub use options::ConnectionOptions;

/// The maximum length of the first frame, in bytes. That frame is a [`ConnectRequest`], which needs only 45 bytes.
const MAX_CONNECT_FRAME: usize = 1 << 10;

/// The estimated memory overhead per string of a decoded request, in bytes. In a multi, the estimate also covers the operation
/// that holds the string.
const STRING_OVERHEAD: usize = 128;

/// ZooKeeper's `KeeperState.SyncConnected` in a watch event. This server sends no other state.
const SYNC_CONNECTED: i32 = 3;

/// Something that the host of a connection has to do.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
#[non_exhaustive]
pub enum ConnectionEvent {
    /// The client has sent a four-letter word instead of requesting a session. The host passes the response to
    /// [`handle_text`](ClientConnection::handle_text).
    Word(Word),
    /// The client requests a session. The host passes this request to `Node::open`, and then passes the node's deliveries to
    /// [`handle_delivery`](ClientConnection::handle_delivery). If `open` fails, the host calls [`close`](ClientConnection::close).
    SessionRequest(SessionRequest),
    /// A request for the node. The host sends it on its connection to the node, in the order of these events.
    Request {
        /// Identifies the request. The node's reply carries the same tag.
        tag: u64,
        /// The request.
        request: Request,
    },
}

/// The server's side of one connection of a ZooKeeper client: bytes and deliveries in, events and bytes out.
///
/// This type reads no clock, never blocks and does no I/O. The same bytes and deliveries always give the same events
/// and output, however the bytes are split. Its memory is bounded: it holds the received part of one frame, the
/// unprocessed rest of the host's last read, at most [`ConnectionOptions::outstanding`] requests (a superuser's auth
/// packet or a `reconfig` may add one more), the held deliveries, and the output. In a session, the output grows only
/// with the deliveries that the host passes in.
///
/// The host is the code that owns the network connection. It
///
/// 1. passes on received bytes with [`handle_bytes`](Self::handle_bytes), while [`wants_bytes`](Self::wants_bytes) is true, and the
///    node's deliveries with [`handle_delivery`](Self::handle_delivery);
/// 2. then calls [`poll_event`](Self::poll_event) until it returns `None`;
/// 3. sends the [`output`](Self::output), and calls [`handle_sent`](Self::handle_sent) after that;
/// 4. closes the connection when [`is_closing`](Self::is_closing) is true and the output is empty.
///
/// A client gets replies and events only within a third of its session timeout after a heartbeat that the leader has
/// acknowledged, unless it allows read-only mode. Meanwhile they are held, and the connection sends heartbeats of its own. So a
/// client of a server that is cut off gives up its connection before its session can expire.
///
/// Bad input gets the same answer as from ZooKeeper, except where ZooKeeper's behaviour is a weakness.
/// `connection/tests/bad_input.rs` lists each kind of bad input with its answer.
pub struct ClientConnection {
    options: Arc<ConnectionOptions>,
    auth: Auth,
    version_check: VersionCheck,
    lease: Lease,
    frames: Frames,
    phase: ConnectionPhase,
    /// The unanswered requests, in the order of their arrival. Replies are sent in the same order, except for replies to pings.
    outstanding: VecDeque<OutstandingRequest>,
    /// The memory that the outstanding requests occupy, in bytes.
    outstanding_len: usize,
    next_tag: u64,
    events: VecDeque<ConnectionEvent>,
    output: Output,
    activity: Activity,
    decoded_strings: usize,
    session: SessionId,
    timeout_millis: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ConnectionPhase {
    /// The client has to send a four-letter word or a request for a session.
    New,
    /// The client has sent a four-letter word. The host has to provide the response.
    AwaitingText,
    /// The client has requested a session. The node has to accept or refuse it. The response has a read-only flag if the request had one.
    AwaitingSession { has_read_only_flag: bool },
    /// The client has a session.
    Open,
    /// The client has a session, but no more requests are accepted. The connection closes after the last reply.
    Draining,
    /// Only the remaining output is sent.
    Closing,
}

/// A request that is not answered yet.
#[derive(Debug)]
struct OutstandingRequest {
    tag: u64,
    xid: i32,
    op: OpCode,
    len: usize,
    since: Time,
    reply_kind: ReplyKind,
}

impl ClientConnection {
    /// Creates the state of a new connection. `identities` are the identities that the client has without sending an auth
    /// packet: its IP address and the subject of its certificate.
    #[must_use]
    pub fn new(options: Arc<ConnectionOptions>, identities: Vec<Identity>) -> Self {
        Self {
            frames: Frames::new(options.max_frame.min(MAX_CONNECT_FRAME)),
            options,
            auth: Auth::new(identities),
            version_check: VersionCheck::default(),
            lease: Lease::default(),
            phase: ConnectionPhase::New,
            outstanding: VecDeque::new(),
            outstanding_len: 0,
            next_tag: 0,
            events: VecDeque::new(),
            output: Output::default(),
            activity: Activity::default(),
            decoded_strings: 0,
            session: SessionId::NONE,
            timeout_millis: 0,
        }
    }

    /// Sets the rules for the client, before its first bytes. `seed` must be fresh entropy.
    pub fn set_access(&mut self, access: Arc<Access>, seed: [u8; 32], now: Now) {
        self.auth.set_access(access, Login::new(seed, now));
    }

    /// Processes received bytes. Ignores them once the connection accepts no more requests.
    pub fn handle_bytes(&mut self, now: Time, bytes: &[u8]) {
        if matches!(
            self.phase,
            ConnectionPhase::AwaitingText | ConnectionPhase::Draining | ConnectionPhase::Closing
        ) {
            return;
        }
        self.lease.hear_client(now);
        self.frames.push(bytes);
        self.process_frames(now);
    }

    /// Processes a delivery from the node.
    pub fn handle_delivery(&mut self, now: Time, delivery: Delivery) {
        if !self.is_open() || matches!(delivery, Delivery::Connected(_) | Delivery::Closed(_)) {
            // The end of the connection follows the held deliveries at once, so they cannot mislead the client.
            for delivery in self.lease.take_held().into_iter().chain([delivery]) {
                self.pass_on(now, delivery);
            }
            return;
        }
        if let Delivery::Reply(Reply { tag, result, .. }) = &delivery {
            if let Some(sent) = self.lease.end_renewal(*tag) {
                if result.is_err() {
                    return self.close();
                }
                self.lease.confirm(sent);
                return self.release(now);
            }
            if matches!(result, Ok(Answer::Done))
                && let Some(request) = self.outstanding.iter().find(|request| request.tag == *tag)
                && matches!(request.reply_kind, ReplyKind::Ping)
            {
                self.lease.confirm(request.since);
            }
        }
        if let Some(delivery) = self.lease.pass(now, delivery) {
            self.pass_on(now, delivery);
        }
        self.release(now);
        self.renew_if_due(now);
    }

    /// Passes on the held deliveries, as far as the lease and the unsent output allow.
    fn release(&mut self, now: Time) {
        if self.lease.is_overfull() {
            return self.close();
        }
        while self.output.len() <= self.options.unsent_len
            && let Some(delivery) = self.lease.release(now)
        {
            self.pass_on(now, delivery);
        }
        if self.lease.is_holding() {
            self.renew_if_due(now);
        }
    }

    fn renew_if_due(&mut self, now: Time) {
        if self.is_open() && self.lease.begin_renewal(now, self.next_tag, !self.outstanding.is_empty()) {
            // It must not wait behind writes for which the node has no capacity.
            self.events
                .push_front(ConnectionEvent::Request { tag: self.next_tag, request: Request::Heartbeat });
            self.next_tag = self.next_tag.wrapping_add(1);
        }
    }

    fn pass_on(&mut self, now: Time, delivery: Delivery) {
        match (delivery, self.phase) {
            (_, ConnectionPhase::New | ConnectionPhase::AwaitingText | ConnectionPhase::Closing) => {}
            (Delivery::Connected(connected), ConnectionPhase::AwaitingSession { has_read_only_flag }) => {
                self.handle_connected(now, &connected, has_read_only_flag);
            }
            (
                Delivery::Closed(CloseReason::Expired | CloseReason::OtherHistory),
                ConnectionPhase::AwaitingSession { has_read_only_flag },
            ) => self.refuse_expired(has_read_only_flag),
            (Delivery::Reply(reply), ConnectionPhase::Open | ConnectionPhase::Draining) => {
                self.handle_reply(now, reply);
            }
            (Delivery::Watch(event), ConnectionPhase::Open | ConnectionPhase::Draining) => {
                self.send_watch_event(&event);
            }
            // The node has closed the connection, or its delivery does not fit the phase, such as a reply before there is a session.
            (Delivery::Connected(_) | Delivery::Reply(_) | Delivery::Watch(_) | Delivery::Closed(_), _) => {
                self.close();
            }
        }
    }

    /// Resumes the requests that were held back because too much output was unsent. The host calls this after sending,
    /// before it reads more bytes. New events may follow.
    pub fn handle_sent(&mut self, now: Time) {
        self.release(now);
        if self.phase == ConnectionPhase::Open {
            self.process_frames(now);
        }
    }

    /// Sends the response to a four-letter word, then closes.
    pub fn handle_text(&mut self, text: &str) {
        if self.phase == ConnectionPhase::AwaitingText {
            self.output.push(|output| output.extend_from_slice(text.as_bytes()));
            self.activity.sent += 1;
            self.close();
        }
    }

    /// Closes the connection once the output is sent. Outstanding requests get no reply, and may or may not be executed.
    pub fn close(&mut self) {
        self.phase = ConnectionPhase::Closing;
        self.outstanding = VecDeque::new();
        self.outstanding_len = 0;
        self.lease = Lease::default();
        self.events = VecDeque::new();
        self.frames = Frames::new(0);
    }

    /// Returns the next event for the host, or `None` if there are no more.
    pub fn poll_event(&mut self) -> Option<ConnectionEvent> {
        let event = self.events.pop_front();
        if event.is_none() {
            self.events = VecDeque::new();
        }
        event
    }

    /// Returns the next bytes for the client, or an empty buffer if everything is sent. The host removes the bytes that
    /// it has sent from the front of the buffer, and then calls this method again.
    pub fn output(&mut self) -> &mut BytesMut {
        self.output.next()
    }

    /// Returns the total number of unsent bytes.
    #[must_use]
    pub fn unsent_len(&self) -> usize {
        self.output.len()
    }

    /// Returns the activity counters, and resets them.
    pub fn take_activity(&mut self) -> Activity {
        std::mem::take(&mut self.activity)
    }

    /// Returns the number of strings that were decoded since the last call: paths, identities and so on. A request can contain
    /// hundreds of thousands of strings, and decoding them takes milliseconds.
    pub fn take_decoded_strings(&mut self) -> usize {
        std::mem::take(&mut self.decoded_strings)
    }

    /// Returns the number of received bytes that are not processed yet.
    #[must_use]
    pub fn unprocessed_len(&self) -> usize {
        self.frames.buffered_len()
    }

    /// Returns whether the host should read from the client. Not reading applies TCP backpressure to the client.
    #[must_use]
    pub fn wants_bytes(&self) -> bool {
        match self.phase {
            ConnectionPhase::New => true,
            ConnectionPhase::Open => self.has_capacity(),
            ConnectionPhase::AwaitingText
            | ConnectionPhase::AwaitingSession { .. }
            | ConnectionPhase::Draining
            | ConnectionPhase::Closing => false,
        }
    }

    /// Returns whether the host must close the connection as soon as the output is sent.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.phase == ConnectionPhase::Closing
    }

    /// Returns whether the client has a session, and may still receive replies.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.phase, ConnectionPhase::Open | ConnectionPhase::Draining)
    }

    /// Returns the client's session, or [`SessionId::NONE`] before it has one.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// Returns the session timeout that the node granted, in milliseconds; 0 before there is a session.
    #[must_use]
    pub fn timeout_millis(&self) -> u32 {
        self.timeout_millis
    }

    /// Returns the number of requests that are not answered yet.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.outstanding.len()
    }

    /// Returns the approximate memory that the outstanding requests occupy, in bytes.
    #[must_use]
    pub fn outstanding_len(&self) -> usize {
        self.outstanding_len
    }

    /// Returns the number of buffered bytes: unprocessed input plus unsent output.
    #[must_use]
    pub fn buffered_len(&self) -> usize {
        self.frames.buffered_len() + self.output.len()
    }

    /// Returns whether one more request may be processed. If a client does not read its replies, its further requests
    /// wait, so that the output does not keep growing.
    fn has_capacity(&self) -> bool {
        self.outstanding.len() < self.options.outstanding
            && self.outstanding_len < self.options.outstanding_len
            && self.output.len() < self.options.unsent_len
    }

    fn process_frames(&mut self, now: Time) {
        if self.phase == ConnectionPhase::New
            && let Some(first) = self.frames.peek::<4>()
            && let Some(word) = Word::parse(*first)
        {
            self.activity.received += 1;
            return self.handle_word(word);
        }
        while self.phase == ConnectionPhase::New
            || (self.phase == ConnectionPhase::Open && self.has_capacity())
        {
            match self.frames.next_frame() {
                Ok(Some(frame)) => self.process_frame(now, frame),
                Ok(None) => return,
                // The frame length is invalid, so the start of the next frame cannot be found.
                Err(_) => return self.drain(),
            }
        }
    }

    fn process_frame(&mut self, now: Time, frame: Bytes) {
        self.activity.received += 1;
        let frame_len = frame.len();
        let mut input = Decoder::new(frame);
        if self.phase == ConnectionPhase::New {
            return match ConnectRequest::decode(&mut input) {
                Ok(request) => self.handle_connect_request(now, &request),
                Err(_) => self.close(),
            };
        }
        let Ok(header) = RequestHeader::decode(&mut input) else { return self.drain() };
        let body = RequestBody::decode(header.op, &mut input);
        self.decoded_strings += input.strings();
        let len = frame_len + input.strings() * STRING_OVERHEAD;
        let (node_requests, is_last) = match body {
            Ok(body) => self.auth.translate(now, body, &self.options),
            Err(RequestBodyError::Unknown(_)) => (vec![NodeRequest::refuse(ErrorCode::Unimplemented)], true),
            // A client that fails to authenticate is disconnected.
            Err(RequestBodyError::Malformed { op: OpCode::AUTH, .. }) => {
                (vec![NodeRequest::refuse(ErrorCode::AuthFailed)], true)
            }
            Err(RequestBodyError::Malformed { .. }) => {
                (vec![NodeRequest::refuse(ErrorCode::MarshallingError)], false)
            }
        };
        for NodeRequest { request, reply_kind } in node_requests {
            let tag = self.next_tag;
            self.next_tag = tag.wrapping_add(1);
            let RequestHeader { xid, op } = header;
            self.outstanding.push_back(OutstandingRequest { tag, xid, op, len, since: now, reply_kind });
            self.outstanding_len += len;
            self.events.push_back(ConnectionEvent::Request { tag, request });
        }
        if is_last {
            self.drain();
        }
    }

    /// Accepts no more requests, and closes when the outstanding ones are answered.
    fn drain(&mut self) {
        if self.outstanding.is_empty() {
            return self.close();
        }
        self.phase = ConnectionPhase::Draining;
        self.frames = Frames::new(0);
    }

    fn handle_word(&mut self, word: Word) {
        self.frames = Frames::new(0);
        self.phase = ConnectionPhase::AwaitingText;
        if self.options.words.allows(word) {
            self.events.push_back(ConnectionEvent::Word(word));
        } else {
            self.handle_text(&word.refusal());
        }
    }

    fn handle_connect_request(&mut self, now: Time, request: &ConnectRequest) {
        let has_read_only_flag = request.read_only.is_some();
        let password = request.password.as_deref().and_then(|bytes| <[u8; 16]>::try_from(bytes).ok());
        let resume = match (request.session, password) {
            (SessionId::NONE, _) => None,
            (session, Some(password)) => Some((session, Password::new(password))),
            // Session passwords are always 16 bytes long, so this password cannot match.
            (_, None) => return self.refuse_expired(has_read_only_flag),
        };
        self.phase = ConnectionPhase::AwaitingSession { has_read_only_flag };
        self.lease = Lease::new(now, request.read_only == Some(true));
        self.events.push_back(ConnectionEvent::SessionRequest(SessionRequest {
            resume,
            timeout_millis: u32::try_from(request.timeout).unwrap_or(0),
            last_seen: u64::try_from(request.last_zxid_seen).map_or(Zxid::ZERO, Zxid::from_u64),
            identities: self.auth.identities.clone(),
            accepts_read_only: request.read_only == Some(true),
        }));
    }

    fn handle_connected(&mut self, now: Time, connected: &Connected, has_read_only_flag: bool) {
        self.session = connected.session;
        self.timeout_millis = connected.timeout_millis;
        self.lease.set_timeout(connected.timeout_millis);
        self.phase = ConnectionPhase::Open;
        // Requests that have arrived in the meantime stay buffered.
        self.frames.set_limit(self.options.max_frame);
        self.send_connect_response(&ConnectResponse {
            protocol_version: 0,
            timeout: i32::try_from(connected.timeout_millis).unwrap_or(i32::MAX),
            session: connected.session,
            password: Some(Bytes::copy_from_slice(connected.password.as_bytes())),
            read_only: has_read_only_flag.then_some(connected.is_read_only()),
        });
        self.process_frames(now);
    }

    fn refuse_expired(&mut self, has_read_only_flag: bool) {
        self.send_connect_response(&ConnectResponse::expired(has_read_only_flag.then_some(false)));
        self.close();
    }

    fn send_connect_response(&mut self, response: &ConnectResponse) {
        self.output.push(|output| encode_frame(output, |output| response.encode(output)));
        self.activity.sent += 1;
    }

    fn send_watch_event(&mut self, event: &WatchEvent) {
        let kind = match event.kind {
            WatchEventKind::Created => 1,
            WatchEventKind::Deleted => 2,
            WatchEventKind::DataChanged => 3,
            WatchEventKind::ChildrenChanged => 4,
        };
        // An event that fires when a watch is restored after a reconnect has no zxid. `Zxid::MAX` is -1 on the wire.
        let zxid = if event.zxid == Zxid::ZERO { Zxid::MAX } else { event.zxid };
        self.output.push(|output| {
            encode_frame(output, |output| {
                ReplyHeader { xid: xid::NOTIFICATION, zxid, err: 0 }.encode(output);
                WatcherEvent { kind, state: SYNC_CONNECTED, path: (&event.path).into() }.encode(output);
            })
        });
        self.activity.sent += 1;
    }

    fn handle_reply(&mut self, now: Time, reply: Reply) {
        // A client's ping reaches the node as a `Request::Heartbeat`. The node answers that as soon as the leader has
        // acknowledged it, which may be out of order. The node answers all other requests in order.
        let is_ping = |request: &&OutstandingRequest| matches!(request.reply_kind, ReplyKind::Ping);
        let index = self.outstanding.iter().position(|request| request.tag == reply.tag);
        let is_due = |index: &usize| {
            self.outstanding.get(*index).as_ref().is_some_and(is_ping)
                || self.outstanding.iter().take(*index).all(|request| is_ping(&request))
        };
        let Some(request) = index.filter(is_due).and_then(|index| self.outstanding.remove(index)) else {
            return self.close();
        };
        if self.outstanding.is_empty() {
            self.outstanding = VecDeque::new();
        }
        let OutstandingRequest { xid, op, len, since, reply_kind, .. } = request;
        self.outstanding_len -= len;
        let zxid = reply.zxid;
        // As in ZooKeeper, close without a reply if the session has moved. The client then reconnects, and resends the
        // requests that are safe to retry.
        if reply.result.as_ref().is_err_and(|refusal| refusal.code == ErrorCode::SessionMoved) {
            return self.close();
        }
        if reply_kind.is_silent() && reply.result.is_ok() {
            return;
        }
        let Some(reply) = self.version_check.filter(reply, &reply_kind) else { return };
        let auth_failed = reply_kind.is_auth() && reply.result.is_err();
        self.activity.auth_failed += u64::from(auth_failed || reply_kind.is_auth_refusal());
        encode_reply(&mut self.output, xid, reply, reply_kind);
        self.activity.sent += 1;
        self.activity.latency.record(now.since(since));
        self.activity.last = Some(LastRequest { op, xid, zxid, answered: now });
        if auth_failed || (self.phase == ConnectionPhase::Draining && self.outstanding.is_empty()) {
            return self.close();
        }
        self.process_frames(now);
    }
}

/// Hides the buffered input and output, because they can include passwords.
impl fmt::Debug for ClientConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientConnection")
            .field("phase", &self.phase)
            .field("session", &self.session)
            .field("outstanding", &self.outstanding.len())
            .finish_non_exhaustive()
    }
}
