use std::sync::Arc;

use tokio::runtime::Handle;

use super::connector::{Attempts, RemoteConnector, TcpServer};
use super::serve::WAITING_KIB;
use super::{ClientCertificates, ConnectError, Servers};
use crate::client::{Client, ClientOptions};
use crate::node::{Connector, SystemClock, entropy};
use crate::types::SeededRng;

/// How [`Client::connect_with`] connects.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// The options of the client, such as the session timeout.
    pub client: ClientOptions,
    /// The certificates for TLS. `None` for unencrypted connections.
    pub certificates: Option<ClientCertificates>,
}

impl ConnectOptions {
    /// Returns the default options: unencrypted connections, and a session timeout of 10 seconds.
    ///
    /// # Errors
    ///
    /// Returns an error if the operating system provides no entropy.
    pub fn new() -> Result<Self, ConnectError> {
        let seed = entropy().map_err(|error| ConnectError::System(error.to_string()))?;
        Ok(Self { client: ClientOptions::new(seed), certificates: None })
    }
}

impl Client {
    /// Connects to servers in other processes, and waits until there is a session.
    ///
    /// `servers` has the form `host:port,host:port/path`. The client tries the servers in random order, and moves to
    /// another when it loses its connection. The optional path is a chroot: the client sees only the subtree at that
    /// path. The client has the same guarantees as one in a server's own process, but a request is limited to 1 MiB.
    /// Requires the feature `tokio`; call this within a tokio runtime that has I/O and time enabled.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = quorate::Client::connect("zk1:2181,zk2:2181,zk3:2181/app").await?;
    /// client.create("/workers", "").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns an error if `servers` is invalid, or if connecting fails permanently for every server, for example
    /// because of an invalid certificate. An unreachable server counts as a temporary failure: the client logs a
    /// warning and keeps trying.
    pub async fn connect(servers: &str) -> Result<Self, ConnectError> {
        Self::connect_with(servers, ConnectOptions::new()?).await
    }

    /// Like [`connect`](Self::connect), with other options.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect).
    pub async fn connect_with(servers: &str, options: ConnectOptions) -> Result<Self, ConnectError> {
        let system = |error: &dyn std::fmt::Display| ConnectError::System(error.to_string());
        let Servers { mut addresses, root } = servers.parse()?;
        let runtime = Handle::try_current().map_err(|error| system(&error))?;
        let mut rng = SeededRng::new(options.client.seed);
        addresses.sort_unstable();
        addresses.dedup();
        addresses.sort_by_cached_key(|_| rng.next_u64());
        let (count, attempts) = (addresses.len(), Arc::new(Attempts::default()));
        let connectors = addresses.into_iter().map(|address| {
            let (certificates, runtime) = (options.certificates.clone(), runtime.clone());
            let server = Arc::new(TcpServer { address, certificates, runtime });
            Arc::new(RemoteConnector::new(server, root.clone(), Arc::clone(&attempts))) as Arc<dyn Connector>
        });
        let mut client_options = options.client;
        // A server buffers at most `WAITING_KIB` of requests per client. With a larger send window, heartbeats would
        // wait in the network behind writes that the server is not reading yet.
        client_options.window_len = client_options.window_len.min(WAITING_KIB << 10);
        let clock = Arc::new(SystemClock::shared().map_err(|error| system(&error))?);
        let (client, driver) = Self::new(connectors, clock, client_options)?;
        runtime.spawn(driver);
        tokio::select! {
            connected = client.connected() => { connected?; }
            error = attempts.all_failed(count) => return Err(error),
        }
        Ok(client)
    }
}
