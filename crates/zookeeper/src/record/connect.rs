use std::fmt;

use bytes::Bytes;

use quorate::types::{SessionId, Zxid};

use super::OpCode;
use super::field::{record_fields, records};

/// Reserved xids. A client numbers its other requests from 1.
pub mod xid {
    /// A watch event.
    pub const NOTIFICATION: i32 = -1;
    /// A ping and its reply.
    pub const PING: i32 = -2;
    /// An auth packet and its reply.
    pub const AUTH: i32 = -4;
    /// SetWatches, SetWatches2 and their replies.
    pub const SET_WATCHES: i32 = -8;
}

records! {
    /// The header of every request.
    pub struct RequestHeader {
        /// The request's id, chosen by the client. The reply repeats it.
        xid: i32,
        /// The operation.
        op: OpCode,
    }

    /// The header of every reply. A response follows only if `err` is 0.
    pub struct ReplyHeader {
        /// The xid of the request, or [`xid::NOTIFICATION`].
        xid: i32,
        /// The last transaction that the server has applied; 0 in the reply to an auth packet. In a watch event: the
        /// transaction that caused the event, or -1 if that is unknown.
        zxid: Zxid,
        /// 0, or an error code; see [`ErrorCode::number`](quorate::types::ErrorCode::number).
        err: i32,
    }
}

/// The first frame from a client: a request for a session. The password never appears in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct ConnectRequest {
    /// Always 0.
    pub protocol_version: i32,
    /// The largest zxid that the client has seen.
    pub last_zxid_seen: i64,
    /// The session timeout that the client requests, in milliseconds.
    pub timeout: i32,
    /// The session to resume, or [`SessionId::NONE`] for a new one.
    pub session: SessionId,
    /// The password of that session, 16 bytes. Ignored for a new session.
    pub password: Option<Bytes>,
    /// Whether the client accepts a read-only server. Clients before 3.4 do not send this flag.
    pub read_only: Option<bool>,
}

record_fields!(ConnectRequest {
    protocol_version: i32,
    last_zxid_seen: i64,
    timeout: i32,
    session: SessionId,
    password: Option<Bytes>,
    read_only: Option<bool>,
});

/// The reply to a [`ConnectRequest`]. A session id of 0 and a timeout of 0 mean that the session has expired. The
/// password never appears in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct ConnectResponse {
    /// Always 0.
    pub protocol_version: i32,
    /// The session timeout that the server grants, in milliseconds.
    pub timeout: i32,
    /// The session, or [`SessionId::NONE`] if it has expired.
    pub session: SessionId,
    /// The password that resumes the session.
    pub password: Option<Bytes>,
    /// Whether the server is read-only. Sent only to a client that sent the flag itself.
    pub read_only: Option<bool>,
}

impl ConnectResponse {
    /// Creates the reply for a session that has expired, or whose password is wrong.
    #[must_use]
    pub fn expired(read_only: Option<bool>) -> Self {
        Self {
            protocol_version: 0,
            timeout: 0,
            session: SessionId::NONE,
            password: Some(Bytes::from_static(&[0; 16])),
            read_only,
        }
    }
}

record_fields!(ConnectResponse {
    protocol_version: i32,
    timeout: i32,
    session: SessionId,
    password: Option<Bytes>,
    read_only: Option<bool>,
});

impl fmt::Debug for ConnectRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectRequest")
            .field("last_zxid_seen", &self.last_zxid_seen)
            .field("timeout", &self.timeout)
            .field("session", &self.session)
            .field("read_only", &self.read_only)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for ConnectResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectResponse")
            .field("timeout", &self.timeout)
            .field("session", &self.session)
            .field("read_only", &self.read_only)
            .finish_non_exhaustive()
    }
}
