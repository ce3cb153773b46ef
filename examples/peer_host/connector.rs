//! Connects a `Client` in this process to the server's loop. That gives its users the whole API, with all recipes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;

use futures::executor::ThreadPool;
use quorate::node::{Connection, Connector, OpenError, ServerEnd};
use quorate::peer::{ClientRequest, Input, SessionRequest};
use quorate::types::ClientId;

use crate::server::Event;

pub struct LocalConnector {
    pub events: SyncSender<Event>,
    pub pool: ThreadPool,
    /// How many requests of one client the peer accepts at a time.
    pub request_limit: usize,
    pub last_client: AtomicU64,
}

impl Connector for LocalConnector {
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError> {
        let client = ClientId::new(self.last_client.fetch_add(1, Ordering::Relaxed) + 1);
        // The second queue has room for a reply to each request, and for watch events.
        let (connection, ServerEnd { mut inbound, outbound }) =
            Connection::pair(client, self.request_limit, 2 * self.request_limit);
        let events = self.events.clone();
        events.send(Event::Connect(client, request, outbound)).map_err(|_| OpenError::PermanentlyStopped)?;
        self.pool.spawn_ok(async move {
            while let Some((tag, request)) = inbound.next().await {
                drop(events.send(Event::Input(Input::Request(ClientRequest { client, tag, request }))));
            }
            drop(events.send(Event::Input(Input::Disconnect(client))));
        });
        Ok(connection.with_limit(self.request_limit))
    }
}
