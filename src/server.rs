//! Layer 9: [`Server`], the simplest way to embed a server in your own process. Requires the feature `tokio`.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use thiserror::Error;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::client::{Client, ClientError, ClientOptions};
use crate::node::{EmbedError, Node};
use crate::remote::{CONNECTIONS, ClientTls, ClientTlsConfig, RemoteClients, TlsError};
use crate::storage::{FileStorage, FileStorageOptions, IfEmpty};
use crate::transport::tcp::{Security, TcpTransport, TlsConfig, TransportError};
use crate::types::{ClusterId, ServerId};

/// A running server of the ensemble. It stores its data in a directory and connects to the other servers over TCP.
///
/// Each of your processes starts one. Dropping it stops the server, unless you keep a clone of its `Node`. For another
/// storage, transport or executor, use [`Node`].
///
/// ```no_run
/// use quorate::{Server, ServerOptions};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// // Each process has its own server id and directory, and the same list of addresses.
/// let options = ServerOptions::new("data/1", 1, ["10.0.0.1:7100", "10.0.0.2:7100", "10.0.0.3:7100"]);
/// // For the first start of each server, call `Server::create` instead.
/// let server = Server::start(options).await?;
/// let client = server.client()?;
/// client.create("/hello", "world").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Server {
    node: Node,
    /// The connections to the other servers. They are closed when the node stops.
    transport: Weak<TcpTransport>,
    /// Accepts remote clients.
    accepting: Option<JoinHandle<()>>,
    client_tls: Option<Arc<ClientTls>>,
}

/// The options of a [`Server`].
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// The directory for the server's data. It is created if it does not exist.
    pub dir: PathBuf,
    /// The id of this server.
    pub server: ServerId,
    /// The address of each server, of the form `host:port`, at which the other servers reach it.
    pub peers: BTreeMap<ServerId, String>,
    /// How the servers authenticate each other. By default there is no authentication, and the servers must use
    /// loopback addresses.
    pub security: Security,
    /// The address at which the server accepts clients in other processes; see [`Client::connect`]. `None` if it accepts none.
    pub clients: Option<String>,
    /// The certificates for connections of remote clients. `None` if their connections are not encrypted.
    pub client_tls: Option<ClientTlsConfig>,
    /// How many remote clients may be connected, 500 by default; see [`RemoteClients::with_limit`].
    pub connections: usize,
    /// The id of the ensemble. Ensembles that could reach each other by mistake need different ids.
    pub cluster: ClusterId,
}

impl ServerOptions {
    /// Returns the default options for the server whose id is `number`. `peers` lists the addresses of all servers,
    /// starting with server 1.
    pub fn new(
        dir: impl Into<PathBuf>,
        number: u64,
        peers: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        Self {
            dir: dir.into(),
            server: ServerId::new(number),
            peers: (1..).map(ServerId::new).zip(peers.into_iter().map(Into::into)).collect(),
            security: Security::LoopbackOnly,
            clients: None,
            client_tls: None,
            connections: CONNECTIONS,
            cluster: ClusterId::new(1),
        }
    }

    fn files(&self) -> FileStorageOptions {
        FileStorageOptions::new(self.cluster, self.server, IfEmpty::SyncBeforeVoting)
    }
}

/// Why a [`Server`] was not started.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The server itself could not be started.
    #[error(transparent)]
    Embed(#[from] EmbedError),
    /// The certificates for clients cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The address for clients could not be bound.
    #[error("cannot accept clients at {address}: {source}")]
    Clients {
        /// The address.
        address: String,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl Server {
    /// Prepares the directory for a server of a new ensemble, and starts the server. Call this only for the first start of each server, for
    /// example behind a flag of your program. For every later start, call [`start`](Self::start) instead, even if the
    /// server has lost its disk.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory already contains the data of a server. Otherwise returns the same errors as [`start`](Self::start).
    pub async fn create(options: ServerOptions) -> Result<Self, StartError> {
        FileStorage::format(&options.dir, &options.files()).map_err(EmbedError::from)?;
        Self::start(options).await
    }

    /// Starts a server. Client calls wait until a quorum of the servers is running. If the directory is empty, the
    /// server does not vote until it has synchronised with a leader.
    ///
    /// Call this within a tokio runtime that has I/O and time enabled and lives as long as the server.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory cannot be used, an address cannot be bound, or the options are invalid.
    pub async fn start(options: ServerOptions) -> Result<Self, StartError> {
        let files = options.files();
        let ServerOptions { dir, server, peers, security, clients, client_tls, connections, cluster: _ } =
            options;
        let client_tls = client_tls.map(|config| ClientTls::new(&config).map(Arc::new)).transpose()?;
        let listener = match clients {
            Some(address) => match TcpListener::bind(&address).await {
                Ok(listener) => Some(listener),
                Err(source) => return Err(StartError::Clients { address, source }),
            },
            None => None,
        };
        let (node, driver, transport) = Node::embed_with_transport(dir, files, peers, security)?;
        tokio::spawn(async move {
            if let Err(error) = driver.await {
                tracing::error!(%server, %error, "the server has stopped");
            }
        });
        let accepting = listener.map(|listener| {
            let clients = RemoteClients::new(&node).with_limit(connections);
            let clients = if let Some(tls) = client_tls.clone() { clients.with_tls(tls) } else { clients };
            tokio::spawn(clients.accept(listener))
        });
        Ok(Self { node, transport: Arc::downgrade(&transport), accepting, client_tls })
    }

    /// Starts a client of this server, with a session of its own. Its calls wait while the server has no quorum.
    ///
    /// # Errors
    ///
    /// Returns an error if the client's options are invalid. This method uses the default options, which are valid.
    pub fn client(&self) -> Result<Client, ClientError> {
        // A fixed seed is enough. It is only used for retry jitter, which does not matter for an in-process client.
        self.client_with(ClientOptions::new([0; 32]))
    }

    /// Like [`client`](Self::client), with other options, such as a shorter session timeout.
    ///
    /// # Errors
    ///
    /// Returns an error if an option is invalid.
    pub fn client_with(&self, options: ClientOptions) -> Result<Client, ClientError> {
        let (client, driver) = Client::new([&self.node], self.node.clock(), options)?;
        tokio::spawn(driver);
        Ok(client)
    }

    /// Replaces the certificates that this server uses for connections to other servers, without a restart. Use this to
    /// renew a certificate before it expires; see [`TcpTransport::replace_certificates`]. Does nothing if the server
    /// has stopped.
    ///
    /// # Errors
    ///
    /// Returns an error if the certificates cannot be used, or the server was started without any. Then nothing changes.
    pub fn replace_certificates(&self, certificates: &TlsConfig) -> Result<(), TransportError> {
        self.transport.upgrade().map_or(Ok(()), |transport| transport.replace_certificates(certificates))
    }

    /// Replaces the certificates for remote clients. New connections use them; existing ones are not affected.
    ///
    /// # Errors
    ///
    /// Returns an error if the certificates cannot be used, or the server was started without any. Then nothing changes.
    pub fn replace_client_certificates(&self, certificates: &ClientTlsConfig) -> Result<(), TlsError> {
        let cause = "the server was started without `client_tls`; set it and restart the server".to_owned();
        let tls = self.client_tls.as_ref().ok_or(TlsError { part: "the port for clients", cause })?;
        tls.replace(certificates)
    }

    /// Returns the handle to the server. It gives access to the server's status and events, and opens connections for
    /// your own protocols.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Stops the server, and waits until its directory can be opened again. Sessions continue at the other servers.
    pub async fn stop(mut self) {
        if let Some(accepting) = self.accepting.take() {
            accepting.abort();
            // Wait for the task to end, so that the port is free. The error only reports that the task was aborted.
            drop(accepting.await);
        }
        self.node.stop().await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(accepting) = &self.accepting {
            accepting.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::{ClientCertificates, ConnectError, ConnectOptions};

    /// Returns the options for a single server that accepts remote clients.
    async fn single_server(name: &str) -> ServerOptions {
        let dir = std::env::temp_dir().join(format!("quorate-{name}-{}", std::process::id()));
        let free = || TcpListener::bind("127.0.0.1:0");
        let ports =
            [free().await.unwrap(), free().await.unwrap()].map(|port| port.local_addr().unwrap().to_string());
        let [peer, clients] = ports;
        ServerOptions { clients: Some(clients), ..ServerOptions::new(dir, 1, [peer]) }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn certificate_for_remote_clients_is_replaced_while_the_server_runs() {
        let [old, new] = [(); 2].map(|()| {
            let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
            let (chain, key) = (issued.cert.pem().into(), issued.signing_key.serialize_pem().into());
            ClientTlsConfig { chain, key, client_authorities: None, require_client_certificate: false }
        });
        let options = ServerOptions { client_tls: Some(old), ..single_server("certificate").await };
        let (dir, address) = (options.dir.clone(), options.clients.clone().unwrap());
        let server = Server::create(options).await.unwrap();
        let authorities = dir.join("authorities.pem");
        std::fs::write(&authorities, &new.chain).unwrap();
        let certificates = Some(ClientCertificates { authorities, identity: None });
        let trust_new = ConnectOptions { certificates, ..ConnectOptions::new().unwrap() };
        assert!(matches!(
            Client::connect_with(&address, trust_new.clone()).await,
            Err(ConnectError::Tls { .. })
        ));
        server.replace_client_certificates(&new).unwrap();
        Client::connect_with(&address, trust_new).await.unwrap();
        server.stop().await;
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn server_keeps_its_data_and_serves_its_own_and_remote_clients() {
        let options = single_server("server").await;
        let (dir, clients) = (options.dir.clone(), options.clients.clone().unwrap());
        let server = Server::create(options.clone()).await.unwrap();
        server.client().unwrap().create("/a", "x").await.unwrap();
        server.stop().await;

        assert!(matches!(
            Server::create(options.clone()).await,
            Err(StartError::Embed(EmbedError::Storage(_)))
        ));
        let server = Server::start(options).await.unwrap();
        let remote = Client::connect(&clients).await.unwrap();
        assert_eq!(remote.get("/a").await.unwrap().bytes(), "x");
        server.stop().await;
        std::fs::remove_dir_all(dir).unwrap();
    }
}
