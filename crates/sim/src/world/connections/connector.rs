use std::sync::Arc;

use quorate::node::{Connection, Connector, OpenError};
use quorate::peer::SessionRequest;
use quorate::types::ServerId;

use crate::world::connections::ClientLinks;
#[cfg(feature = "tokio-no-provider")]
use crate::world::connections::remote::RemoteServer;

impl ClientLinks {
    /// Returns the connector through which a client reaches this server.
    pub(crate) fn connector(&self, server: ServerId) -> Arc<dyn Connector> {
        #[cfg(feature = "tokio-no-provider")]
        if let Some(timers) = &self.timers {
            return Arc::new(RemoteServer::new(self.clone(), server, Arc::clone(timers)));
        }
        Arc::new(ServerConnector { links: self.clone(), server })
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
