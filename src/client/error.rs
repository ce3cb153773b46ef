use thiserror::Error;

use crate::peer::EnsembleError;
use crate::types::{ErrorCode, InvalidTtl, Refusal};

/// Why a call failed.
///
/// There is no "connection lost" error: a call waits until the client is connected again. Then the call is retried,
/// which is safe: a write keeps its request id and is executed only once, and a read is simply repeated.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The quorum refused the request. Nothing changed; the code says why.
    #[error("refused: {0}")]
    Refused(#[from] Refusal),
    /// The quorum refused the request, because it exceeds a limit. Nothing changed.
    #[error("refused: {reason}")]
    #[non_exhaustive]
    TooLarge {
        /// `BadArguments`, `InvalidAcl` or `CommandTooLarge`.
        code: ErrorCode,
        /// The size and the limit.
        reason: String,
    },
    /// The quorum refused a change of the members, because the result would be invalid. Nothing changed. The code is
    /// `BadArguments`.
    #[error("the members were not changed: {0}")]
    InvalidMembers(EnsembleError),
    /// The session has ended; its ephemeral nodes and watches are gone. A write that was under way may have been
    /// executed before the end, and will never be executed after it. Open another client.
    ///
    /// With `ClientOptions::expire_locally`, the client may report this error before the quorum has ended the session.
    /// Until the quorum does, the ephemeral nodes remain and the write may still be executed.
    #[error("the session has ended, and its ephemeral nodes and watches are gone; open a new client")]
    SessionExpired,
    /// For a whole session timeout, the client has reached only servers that lack transactions that it has seen, or belong to another ensemble.
    /// Acknowledged writes may be lost. Open another client, which starts from the servers' current state.
    #[error(
        "the servers were restored to an older state, or belong to a different ensemble; check the server addresses, and open a new client"
    )]
    OtherHistory,
    /// The client was closed. If it lost its connection while closing, a write that was under way may or may not have
    /// been executed.
    #[error("the client was closed; open a new one")]
    Closed,
    /// The client's driver was dropped, or its executor has stopped. Calls under way may or may not have been
    /// executed. The session expires by itself.
    #[error(
        "the client's driver was dropped; spawn it, and keep its executor running. A client that was created inside `with_tokio` \
         works only until that call returns"
    )]
    Stopped,
    /// No answer arrived within the call's timeout. If the call was still waiting for space in the client's
    /// [window](super::ClientOptions::window), it is never sent. Otherwise it may still be executed. Other calls are not
    /// affected.
    #[error("the request timed out; if it was a write, it may still be executed")]
    TimedOut,
    /// All servers of the client have stopped, and none of its connectors can be pointed at a restarted server. A write
    /// that was under way may have been executed. The session expires by itself.
    #[error(
        "all servers of the client have stopped; open a new client, or keep a `NodeConnector` and point it at the restarted server"
    )]
    ServersStopped,
    /// The list of servers was empty. Nothing was started.
    #[error("the list of servers is empty; pass at least one")]
    NoServers,
    /// There is no tokio runtime for the driver of a server's client, or for the tasks of shards. Nothing was started.
    #[error(
        "there is no tokio runtime for the client; create and use it inside the future that you pass to `quorate::with_tokio`, or \
         create it with `Client::new`, and run its driver on your executor"
    )]
    NoRuntime,
    /// An option is zero. Nothing was started.
    #[error("the option `{0}` is zero; set it to at least 1, or to 1 ms if it is a duration")]
    ZeroOption(&'static str),
    /// The TTL is invalid. Nothing was sent.
    #[error(transparent)]
    InvalidTtl(#[from] InvalidTtl),
    /// The scheme of the credentials is not supported. Nothing was sent.
    #[error("the authentication scheme `{0}` is not supported; use `digest`")]
    UnknownScheme(String),
    /// The server's answer does not fit the request. If the request was a write, it was executed.
    #[error(
        "the server's response does not match the request; check that the client and the server run the same version"
    )]
    UnexpectedAnswer,
    /// A command or query would not arrive as the same value. Nothing was sent.
    #[error("the request cannot be encoded: {0}")]
    Unencodable(String),
    /// The reply or answer of a machine does not have the caller's type, or would not arrive as the same value. If the request was a
    /// command, it was executed.
    #[error(
        "the state machine's result cannot be decoded ({0}); use the same types as the server, and check that serde can deserialise them"
    )]
    UndecodableReply(String),
}

impl ClientError {
    /// Returns the quorum's error code, if it was the quorum that refused.
    #[must_use]
    pub const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(refusal) => Some(refusal.code),
            Self::TooLarge { code, .. } => Some(*code),
            Self::InvalidMembers(_) => Some(ErrorCode::BadArguments),
            Self::SessionExpired => Some(ErrorCode::SessionExpired),
            _ => None,
        }
    }

    /// Returns whether the quorum refused with this code.
    #[must_use]
    pub fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code)
    }

    /// Returns whether the parts of a refused multi might succeed as smaller requests.
    pub(super) fn may_be_too_large(&self) -> bool {
        self.is(ErrorCode::BadArguments) || self.is(ErrorCode::TooExpensive)
    }
}

impl From<ErrorCode> for ClientError {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code.into())
    }
}
