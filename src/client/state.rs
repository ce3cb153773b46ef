use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;

use super::mailbox::Mailbox;

/// How many state changes are buffered for a reader. If more changes arrive while the buffer is full, only the last of them
/// is kept.
pub(super) const STATES_CAPACITY: usize = 64;

/// The state of a client's session.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SessionState {
    /// The client has no session yet. Calls wait.
    Connecting,
    /// The client is connected to a server and has a session that has not expired: its
    /// [lease](super::Client::valid_until) has not run out.
    Connected,
    /// The client has a session, but is not connected, or its server is cut off from the leader. Calls
    /// wait. Meanwhile the quorum may end the session and give its locks to others, so a client that holds a lock should
    /// stop working until the client is connected again.
    Disconnected,
    /// The quorum has ended the session, or the client has ended it
    /// [by itself](super::ClientOptions::expire_locally), or the servers have refused the client with
    /// `ClientError::OtherHistory`. Every call fails. This state is final.
    Expired,
    /// The client was closed, its driver was dropped, or all of its servers have stopped permanently. Every call fails.
    /// This state is final.
    Closed,
}

impl SessionState {
    /// Returns whether this state is final: no other state can follow.
    #[must_use]
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Expired | Self::Closed)
    }
}

/// A `Stream` of a client's state changes, which ends after the final state. A slow reader misses some states, but
/// never the latest.
#[derive(Debug)]
pub struct SessionStates {
    pub(super) mailbox: Mailbox<SessionState>,
}

impl SessionStates {
    /// Returns the next state, or `None` after the final one.
    pub async fn next(&mut self) -> Option<SessionState> {
        std::future::poll_fn(|context| self.mailbox.poll_next(context)).await
    }
}

impl Stream for SessionStates {
    type Item = SessionState;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<SessionState>> {
        self.mailbox.poll_next(context)
    }
}
