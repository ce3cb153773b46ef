use std::fmt;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, select};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::connector::Protection;
use super::dialler::DialSettings;
use super::server_list::ServerList;
use super::unanswered::WAITING_KIB;
use super::{ClientCertificates, ConnectError, Servers};
use crate::client::{Client, ClientError, ClientOptions};
use crate::platform;
use crate::transport::links::StreamNetwork;
use crate::transport::links::secret::CallerSide;
use crate::transport::streams::Streams;

/// How [`Client::connect_with`] connects.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// The options of the client, such as the session timeout.
    pub client: ClientOptions,
    /// The certificates for TLS. `None` for unencrypted connections.
    pub certificates: Option<ClientCertificates>,
    /// Whether the client also uses the servers that `/zookeeper/config` lists, so that it follows changes of the
    /// members. Off by default.
    ///
    /// The `server.` lines must name the client ports, as in `zk4:2888:3888;2181`. The client uses `certificates` for
    /// those ports too. It opens a second session to watch the list, without credentials.
    pub learn_servers: bool,
}

impl ConnectOptions {
    /// Returns the default options: unencrypted connections, and a session timeout of 10 seconds.
    ///
    /// # Errors
    ///
    /// Returns an error if the operating system provides no entropy.
    pub fn new() -> Result<Self, ConnectError> {
        let seed = platform::current().entropy().map_err(|error| ConnectError::System(error.to_string()))?;
        Ok(Self { client: ClientOptions::new(seed), certificates: None, learn_servers: false })
    }
}

/// The remedy for a missing tokio runtime.
const ON_OTHER_EXECUTORS: &str = "on a different executor, connect and use the client inside the future that you pass to `quorate::with_tokio`";

/// # Connecting from another process
impl Client {
    /// Connects to servers in other processes, and waits until there is a session.
    ///
    /// `servers` has the form `host:port,host:port/path`. The client tries the servers in random order, and moves to
    /// another when it loses its connection. A name may stand for several servers. The optional path is a chroot: the client sees only the subtree at that
    /// path. The client has the same guarantees as one in a server's own process, but a request is limited to about
    /// 1 MiB. Requires the feature `tokio`; call this within a tokio runtime that has I/O and time enabled, or inside
    /// [`with_tokio`](crate::with_tokio).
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
    /// because its certificate is not trusted or has a different name. If a server is unreachable, or its certificate has
    /// expired or is not valid yet, the client logs a warning and keeps trying.
    pub async fn connect(servers: &str) -> Result<Self, ConnectError> {
        Self::connect_with(servers, ConnectOptions::new()?).await
    }

    /// Like [`connect`](Self::connect), with other options.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect).
    pub async fn connect_with(servers: &str, options: ConnectOptions) -> Result<Self, ConnectError> {
        Self::builder(servers).options(options).await
    }

    /// Like [`connect_with`](Self::connect_with), over streams that the host opens. The servers pass them to
    /// [`RemoteClients::serve_stream`](super::RemoteClients::serve_stream).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect).
    pub async fn connect_over(
        streams: &Streams,
        servers: &str,
        options: ConnectOptions,
    ) -> Result<Self, ConnectError> {
        Self::builder(servers).streams(streams.clone()).options(options).await
    }

    /// Like [`connect`](Self::connect), with further settings.
    ///
    /// ```no_run
    /// # async fn example(secret: String) -> Result<(), Box<dyn std::error::Error>> {
    /// let client = quorate::Client::builder("app:7100").secret(secret).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder(servers: impl Into<String>) -> ClientBuilder {
        ClientBuilder { servers: servers.into(), secret: None, streams: None, options: None }
    }
}

/// The settings of a remote client, from [`Client::builder`]. Awaiting it connects, as [`Client::connect`] does.
#[derive(Clone)]
#[must_use = "nothing is connected until this is awaited"]
pub struct ClientBuilder {
    pub(super) servers: String,
    secret: Option<Vec<u8>>,
    streams: Option<Streams>,
    options: Option<ConnectOptions>,
}

impl ClientBuilder {
    /// Connects with a [worker's secret](super::worker_secret). The servers are then the replicas' own addresses or their seeds.
    /// With the replicas' own secret, no ACL applies to the client.
    pub fn secret(self, secret: impl AsRef<[u8]>) -> Self {
        Self { secret: Some(secret.as_ref().to_vec()), ..self }
    }

    /// Opens the connections with these streams, instead of TCP.
    pub fn streams(self, streams: Streams) -> Self {
        Self { streams: Some(streams), ..self }
    }

    /// Sets the session timeout and the other options. A [`secret`](Self::secret) takes the place of their certificates.
    pub fn options(self, options: ConnectOptions) -> Self {
        Self { options: Some(options), ..self }
    }

    pub(super) fn network(&self) -> Arc<dyn StreamNetwork> {
        let system = platform::current().network();
        match &self.streams {
            Some(streams) => Arc::new(streams.with_names(system)),
            None => system,
        }
    }

    pub(super) fn protection(&self) -> Result<Protection, ConnectError> {
        match (&self.secret, self.options.as_ref().and_then(|options| options.certificates.clone())) {
            (Some(secret), _) => CallerSide::new(secret)
                .map(Protection::Secret)
                .map_err(|error| ConnectError::InvalidSecret(error.to_string())),
            (None, certificates) => Ok(certificates.map_or(Protection::None, Protection::Certificates)),
        }
    }

    /// Returns the settings for dials within the current runtime.
    pub(super) fn dial_settings(
        &self,
        protection: Protection,
        options: ClientOptions,
    ) -> Result<DialSettings, ConnectError> {
        let clock = platform::current().clock().map_err(|error| ConnectError::System(error.to_string()))?;
        let runtime = Handle::try_current()
            .map_err(|error| ConnectError::System(format!("{error}; {ON_OTHER_EXECUTORS}")))?;
        let network = self.network();
        let spawn = Arc::new(move |task| drop(runtime.spawn(task)));
        Ok(DialSettings { network, protection, options, attempts: Arc::default(), clock, spawn })
    }

    async fn connect(self) -> Result<Client, ConnectError> {
        let protection = self.protection()?;
        let options = self.options.clone().map_or_else(ConnectOptions::new, Ok)?;
        let Servers { mut addresses, root } = self.servers.parse()?;
        addresses.sort_unstable();
        addresses.dedup();
        // A server buffers at most `WAITING_KIB` of requests per client. With a larger send window, heartbeats would
        // wait in the network behind writes that the server is not reading yet.
        let window_len = options.client.window_len.min(WAITING_KIB << 10);
        let (sender, learned) = watch::channel(Vec::new());
        let settings = self.dial_settings(protection, ClientOptions { window_len, ..options.client })?;
        let mut list = ServerList { given: addresses, learned, settings, runtime: Handle::current() };
        let (client, session) = loop {
            let (client, session) = list.start_client(root.clone())?;
            let connected = tokio::select! {
                biased;
                connected = client.connected() => connected,
                error = list.settings.attempts.all_failed(list.given.len()) => return Err(error),
            };
            match connected {
                Ok(_) => break (client, session),
                // The process was paused. Nobody has used the session, so another one does as well.
                Err(ClientError::SessionExpired) => {}
                Err(error) => return Err(error.into()),
            }
        };
        if options.learn_servers {
            list.runtime.spawn(select(session, Box::pin(list.clone().learn(sender))).map(drop));
            // Wait until the member list has been read once. The wait is limited, because the servers may refuse a
            // second session.
            if timeout(list.settings.options.session_timeout, list.learned.changed()).await.is_err() {
                tracing::warn!(
                    "the client has not yet discovered the other servers of the ensemble; still trying in the background"
                );
            }
        }
        Ok(client)
    }
}

impl IntoFuture for ClientBuilder {
    type Output = Result<Client, ConnectError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.connect().boxed()
    }
}

/// Hides the secret.
impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").field("servers", &self.servers).finish_non_exhaustive()
    }
}
