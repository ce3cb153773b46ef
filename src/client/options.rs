use std::time::Duration;

use crate::types::Identity;

use super::ClientError;

/// The options of a [`Client`](super::Client).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientOptions {
    /// The session timeout that the client requests. The quorum may grant a shorter or longer one, within its bounds.
    pub session_timeout: Duration,
    /// How many calls may be under way; further calls wait. A server accepts at most
    /// [`requests_per_client`](crate::peer::Limits::requests_per_client) at a time. The client sends the remaining calls as
    /// answers arrive.
    pub window: usize,
    /// How many bytes of writes may be under way; further calls wait. The leader accepts
    /// [`outstanding_len`](crate::peer::Limits::outstanding_len) bytes from all clients together and refuses more, so
    /// one client should use only a part of that limit. A single write may be larger than `window_len`.
    pub window_len: usize,
    /// How many events one persistent watch buffers for a slow reader before it reports that events were lost.
    pub watch_buffer: usize,
    /// The delay before the client tries again when no server accepts it. Doubles with every failure, up to
    /// `retry_max`.
    pub retry_min: Duration,
    /// The longest delay between two attempts.
    pub retry_max: Duration,
    /// Whether the client ends its session by itself after all servers have been unreachable for four thirds of the session
    /// timeout.
    ///
    /// By default it does not. It stays [`Disconnected`](super::SessionState::Disconnected) and keeps trying until a
    /// server answers, because a session can outlive an outage of the whole ensemble: a new leader gives each session
    /// its full timeout again. With `true`, calls fail with [`SessionExpired`](super::ClientError::SessionExpired) after
    /// four thirds of the session timeout. This suits a service that exits when it loses its session. The session and its
    /// ephemeral nodes may then still exist for a while.
    pub expire_locally: bool,
    /// Identities that need no credentials, such as the client's address.
    pub identities: Vec<Identity>,
    /// The seed for the jitter of retry delays: fresh entropy in production, a fixed value in tests.
    pub seed: [u8; 32],
}

impl ClientOptions {
    /// Returns the default options, with this seed.
    #[must_use]
    pub fn new(seed: [u8; 32]) -> Self {
        Self {
            session_timeout: Duration::from_secs(10),
            window: 256,
            window_len: 16 << 20,
            watch_buffer: 1_024,
            retry_min: Duration::from_millis(10),
            retry_max: Duration::from_millis(500),
            expire_locally: false,
            identities: Vec::new(),
            seed,
        }
    }

    pub(super) fn validate(&self) -> Result<(), ClientError> {
        for (name, count) in
            [("window", self.window), ("window_len", self.window_len), ("watch_buffer", self.watch_buffer)]
        {
            if count == 0 {
                return Err(ClientError::ZeroOption(name));
            }
        }
        for (name, duration) in [("session_timeout", self.session_timeout), ("retry_min", self.retry_min)] {
            if duration < Duration::from_millis(1) {
                return Err(ClientError::ZeroOption(name));
            }
        }
        Ok(())
    }
}
