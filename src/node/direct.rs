//! Reads that a client in the server's process makes on its own thread.

use std::fmt;
use std::sync::Arc;

use crate::peer::{Reply, Request};
use crate::types::ClientId;

/// A server that other threads can read between its turns.
pub(super) trait Readable: Send + Sync {
    /// See [`DirectReader::read`].
    fn read(&self, client: ClientId, events: u64, request: &Request) -> Option<(Reply, u64)>;
}

/// Reads the server's state for one connection, without its queues.
#[derive(Clone)]
pub(crate) struct DirectReader {
    server: Arc<dyn Readable>,
    client: ClientId,
}

impl DirectReader {
    pub(super) fn new(server: Arc<dyn Readable>, client: ClientId) -> Self {
        Self { server, client }
    }

    /// Returns the reply and its cost in units of work, or `None` if the request has to be sent.
    ///
    /// `events` is the number of watch events that the client has handled on this connection. While the server has sent more,
    /// the client must not see its state.
    pub(crate) fn read(&self, events: u64, request: &Request) -> Option<(Reply, u64)> {
        self.server.read(self.client, events, request)
    }
}

impl PartialEq for DirectReader {
    fn eq(&self, other: &Self) -> bool {
        self.client == other.client && Arc::ptr_eq(&self.server, &other.server)
    }
}

impl fmt::Debug for DirectReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DirectReader").field(&self.client).finish()
    }
}
