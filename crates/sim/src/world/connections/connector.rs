use std::sync::Arc;

use quorate::client::{Client, ClientDriver, ClientError, ClientOptions};
use quorate::node::{Connection, Connector, OpenError};
use quorate::peer::SessionRequest;
use quorate::types::ServerId;

use crate::world::connections::ClientLinks;

impl ClientLinks {
    /// Creates a client that tries these servers in this order.
    pub(crate) fn client_of(
        &self,
        servers: &[ServerId],
        options: ClientOptions,
    ) -> Result<(Client, ClientDriver), ClientError> {
        let clock = Arc::new(self.clock.clone());
        #[cfg(feature = "tokio-no-provider")]
        if let Some(dialler) = self.dialler(servers, &options) {
            return quorate::hooks::client_with_dialler(dialler, clock, options);
        }
        let connector =
            |&server| Arc::new(ServerConnector { links: self.clone(), server }) as Arc<dyn Connector>;
        Client::new(servers.iter().map(connector), clock, options)
    }

    /// Requests a session at this server, without a client. Returns `None` if the server cannot be reached.
    pub(crate) fn request_session(&self, server: ServerId, request: SessionRequest) -> Option<Connection> {
        #[cfg(feature = "tokio-no-provider")]
        if let Some(connection) = self.dial(server, &request) {
            return Some(connection);
        }
        self.open(server, request).ok()
    }
}

struct ServerConnector {
    links: ClientLinks,
    server: ServerId,
}

impl Connector for ServerConnector {
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError> {
        self.links.open(self.server, request)
    }
}
