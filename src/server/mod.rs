//! [`Server`], the way to embed a server in your own process. Requires the feature `tokio`.

mod builder;
mod certificates;
mod closing;
mod dropped;
mod error;
mod monitors;
mod replicas;
mod session_files;
mod shared_session;
mod start;
#[cfg(test)]
mod tests;
mod visitors;

use std::fmt;
use std::future::{pending, ready};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::closing::Closing;
use self::replicas::Replica;
use self::shared_session::SharedSession;
use crate::client::{Client, ClientDriver, ClientError, ClientOptions};
use crate::node::Node;
use crate::platform::{Platform, QuorumThread, run_on};
use crate::recipes::until_result;
use crate::remote::{ClientTlsConfig, TlsError};
use crate::transport::links::{Task, TlsConfig, TransportError};
use crate::types::Time;

pub use self::builder::ServerBuilder;
pub(crate) use self::certificates::Certificates;
pub use self::error::{ReplicaError, StartError, StopReason};
pub(crate) use self::replicas::Departure;

/// The most voters. Each write waits for half of them, so more than seven are rarely useful.
const MAX_VOTERS: usize = 31;

/// How long each of the two steps of a stop may outlast `stop_timeout`.
const OVERTIME: Duration = Duration::from_secs(1);

/// A running server of the ensemble, inside your own process.
///
/// Each replica of your service starts one, with the same call at every start. Only the address differs.
///
/// ```no_run
/// use quorate::Server;
///
/// # async fn example(secret: String) -> Result<(), Box<dyn std::error::Error>> {
/// let builder = Server::builder("data").address("app-0.app:7100").seeds(["app:7100"]);
/// let server = builder.voters(3).secret(secret).start().await?;
/// server.shared_client().await?.put("/hello", "world").await?;
/// # Ok(())
/// # }
/// ```
///
/// Dropping it stops the server, unless you keep a clone of its [`Node`].
///
/// It runs on [a dedicated thread](ServerBuilder::own_thread), but its clients need a tokio runtime. On a different executor, start it
/// inside [`with_tokio`](crate::with_tokio).
pub struct Server {
    node: Node,
    certificates: Arc<Certificates>,
    /// `None` with a fixed list of members.
    replica: Option<Replica>,
    /// Accepts remote clients, and visitors.
    accepting: Option<Task>,
    client_options: ClientOptions,
    shared_session: SharedSession,
    /// Set once the server has released its directory and its port.
    ended: watch::Receiver<Option<StopReason>>,
    /// Cancelled after that. It wakes its tasks in a repeatable order, and the channel in a random one.
    has_ended: CancellationToken,
    dir: PathBuf,
    closing: Closing,
    platform: Arc<dyn Platform>,
    thread: Option<QuorumThread>,
    /// The runtime in which it was started.
    host: Option<Handle>,
    stop_timeout: Duration,
    /// When `stop_timeout` is over, once the stop has begun.
    stop_deadline: OnceLock<Time>,
}

impl Server {
    /// Begins the settings of a server that keeps its data in `dir`. The directory is created if it does not exist.
    pub fn builder(dir: impl Into<PathBuf>) -> ServerBuilder {
        ServerBuilder::new(dir.into())
    }

    /// Returns a client with a live session, for plain reads and writes. Call this for each request, and do not keep the result.
    ///
    /// All callers share one session, which is replaced once it has ended. While the session is live, this only clones a handle.
    /// Without a quorum it waits, so put a deadline around the whole request. Cancel-safe.
    ///
    /// Callers may be on different tokio runtimes. The session lives while any of those runs.
    ///
    /// No write is repeated in a new session. A call that is under way at the expiry fails with
    /// [`SessionExpired`](ClientError::SessionExpired), and may have been executed. Locks, watches, ephemeral nodes and
    /// credentials end with their session, so use [`coordinate`](Self::coordinate) for those. Do not give this client to a
    /// [`Registration`](crate::recipes::Registration) or to [`across_sessions`](crate::recipes::across_sessions), which close its session.
    ///
    /// # Errors
    ///
    /// Returns an error if the server has stopped, and the errors of [`client`](Self::client).
    pub async fn shared_client(&self) -> Result<Client, ClientError> {
        loop {
            let open = || new_client(&self.node, self.client_options.clone());
            let client = self.shared_session.client(self.runtime(), open)?;
            match confirm_session(&client).await {
                Ok(()) => return Ok(client),
                Err(ClientError::SessionExpired | ClientError::Closed) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Starts a client of this server, with a session of its own. Its calls wait while the server has no quorum. Once the session
    /// has expired, they all fail; [`shared_client`](Self::shared_client) and [`coordinate`](Self::coordinate) continue then.
    ///
    /// # Errors
    ///
    /// Returns an error if the [session timeout](ServerBuilder::session_timeout) is zero, or if neither this call nor the start was
    /// within a tokio runtime.
    pub fn client(&self) -> Result<Client, ClientError> {
        self.client_with(self.client_options.clone())
    }

    /// Like [`client`](Self::client), with other options.
    ///
    /// # Errors
    ///
    /// Returns an error if an option is invalid, or there is no tokio runtime.
    pub fn client_with(&self, options: ClientOptions) -> Result<Client, ClientError> {
        let (client, driver) = new_client(&self.node, options)?;
        self.runtime()?.spawn(driver);
        Ok(client)
    }

    /// Like [`client`](Self::client). With `end_previous_session`, the session gets a file.
    fn coordinating_client(&self) -> Result<Client, ClientError> {
        let Some(files) = &self.closing.session_files else { return self.client() };
        let (client, driver) = new_client(&self.node, self.client_options.clone())?;
        self.runtime()?.spawn(files.clone().drive(driver));
        Ok(client)
    }

    /// Returns the caller's runtime, or else that of the start.
    fn runtime(&self) -> Result<Handle, ClientError> {
        Handle::try_current().ok().or_else(|| self.host.clone()).ok_or(ClientError::NoRuntime)
    }

    /// Runs `work` with a new client, and again with another one each time the session expires; see
    /// [`across_sessions`](crate::recipes::across_sessions). Returns the result of `work` once its session is closed. Without a
    /// quorum, it waits for that only 1.5 seconds, and the next start on this directory finishes the close.
    ///
    /// Only an expiry restarts `work`. If it returns because a guard was [lost](crate::recipes::Guard::lost), or after a clone of the
    /// client was [closed](Client::close), this returns too. So acquire a lost lock again in a loop, and do not close the client.
    ///
    /// # Errors
    ///
    /// If the server stops first, drops `work` and returns the reason.
    pub async fn coordinate<T, E: From<ClientError>, Work: Future<Output = Result<T, E>>>(
        &self,
        work: impl FnMut(Client) -> Work,
    ) -> Result<Result<T, E>, StopReason> {
        let sessions = async {
            let (client, result) = until_result(|| ready(self.coordinating_client()), work).await?;
            let is_suspect = result.is_err() || client.state().is_final();
            self.closing.close(client).await;
            // The calls of a stopped server fail, and its streams end, before the reason is known.
            if is_suspect && self.node.status().await.is_err() {
                pending::<()>().await;
            }
            Ok::<_, ClientError>(result)
        };
        tokio::select! {
            biased;
            reason = self.stopped() => Err(reason),
            result = sessions => Ok(result.unwrap_or_else(|error| Err(error.into()))),
        }
    }

    /// Waits until the server has stopped, and returns why. Then its directory can be opened again.
    pub async fn stopped(&self) -> StopReason {
        self.has_ended.cancelled().await;
        dropped::reason(self.ended.clone()).await
    }

    /// Stops the server, and waits until its directory can be opened again. Call this at every SIGTERM, whether or not the
    /// process will return. Sessions continue at the other servers.
    ///
    /// A replica with seeds first hands its vote to an observer, if there is one. It stays a member for
    /// [`replace_after`](ServerBuilder::replace_after). If the quorum ends with this replica, it also stays while other
    /// replicas drain their [services](crate::service::ServiceHandle), so that those can save their work.
    ///
    /// Both waits together take at most five seconds, also without a quorum. They take longer only while the quorum would end
    /// without this replica, and a slow observer could still take the vote. The server then waits for its disk, and for a machine
    /// that is being cloned or encoded.
    ///
    /// After [`stop_timeout`](ServerBuilder::stop_timeout), this logs an error and returns all the same.
    pub async fn stop(self) {
        self.boxed_stop().await;
    }

    /// Begins the stop, unless it has begun. The server continues to serve.
    pub(crate) fn announce(&self, departure: Departure) {
        self.stop_deadline();
        self.replica.iter().for_each(|replica| replica.announce(departure));
    }

    fn stop_deadline(&self) -> Time {
        *self.stop_deadline.get_or_init(|| self.node.clock().now().time + self.stop_timeout)
    }

    fn boxed_stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async {
            self.announce(Departure::Stop);
            if let Some(replica) = &self.replica {
                // This fails only if the server has stopped already.
                let _stopped = self.in_time(self.unless_stopped(replica.depart(Departure::Stop))).await;
            }
            self.shut_down().await;
        })
    }

    async fn shut_down(mut self) {
        let accepting = self.accepting.take();
        let end = async {
            if let Some(mut accepting) = accepting {
                accepting.0.abort();
                // Wait for the task to end, so that the port is free. The error only reports that the task was aborted.
                drop((&mut accepting.0).await);
            }
            self.node.shutdown();
            self.stopped().await
        };
        if self.in_time(end).await.is_none() {
            self.node.shutdown();
            tracing::error!(
                "the server has not stopped within `stop_timeout`, because its disk or a machine hangs. No acknowledged write is \
                 lost, but the directory stays locked until that call or the process ends"
            );
        }
    }

    /// Runs a step of the stop. Returns `None` if it takes too long, because the server's thread or disk hangs.
    async fn in_time<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        let clock = self.node.clock();
        tokio::select! {
            biased;
            result = step => Some(result),
            () = clock.sleep_until(self.stop_deadline().max(clock.now().time) + OVERTIME) => None,
        }
    }

    /// Like [`stop`](Self::stop), but the replica is removed from the members at once. If this replica votes, an observer takes its place; without one, the ensemble has
    /// one voter fewer until a replica joins. If the replica is started again, it joins again.
    ///
    /// This waits while the other voters have no quorum. Dropping the future stops the server.
    ///
    /// # Errors
    ///
    /// Returns an error if the server was started without seeds, or is the only member. It stops all the same.
    pub async fn leave(self) -> Result<(), ReplicaError> {
        let left = match &self.replica {
            Some(replica) => self.unless_stopped(replica.depart(Departure::Leave)).await,
            None => Err(ReplicaError::NoSeeds),
        };
        self.shut_down().await;
        left
    }

    /// Sets how many replicas vote, for the whole ensemble and across restarts. Returns once the number is stored. Observers
    /// become voters, or voters observers, as soon as that is possible. The number holds until the next call, or until all
    /// replicas are started with a changed [setting](ServerBuilder::voters).
    ///
    /// # Errors
    ///
    /// Returns an error if the server was started without seeds, or the number is not from 1 to 31.
    pub async fn set_voters(&self, voters: usize) -> Result<(), ReplicaError> {
        self.replica.as_ref().ok_or(ReplicaError::NoSeeds)?;
        let node = self.node.clone();
        let set =
            run_on(self.thread.as_ref(), Box::pin(async move { replicas::set_voters(&node, voters).await }));
        self.unless_stopped(async { set.await.ok_or(ReplicaError::Stopped)? }).await
    }

    async fn unless_stopped(
        &self,
        work: impl Future<Output = Result<(), ReplicaError>>,
    ) -> Result<(), ReplicaError> {
        tokio::select! {
            biased;
            result = work => result,
            _ = self.stopped() => Err(ReplicaError::Stopped),
        }
    }

    /// Replaces the certificates that this server uses for connections to other servers, without a restart. Use this to
    /// renew a certificate before it expires; see [`TcpTransport::replace_certificates`]. Does nothing if the server
    /// has stopped, or has a transport of the host.
    ///
    /// Like a start, this checks neither the dates nor the issuer. An expired certificate is a [problem](Node::problems).
    ///
    /// [`TcpTransport::replace_certificates`]: crate::transport::tcp::TcpTransport::replace_certificates
    ///
    /// # Errors
    ///
    /// Returns an error if the certificates cannot be used, or the server was started without any. Then nothing changes.
    pub fn replace_certificates(&self, certificates: &TlsConfig) -> Result<(), TransportError> {
        self.certificates.replace_for_servers(certificates)
    }

    /// Replaces the certificates for remote clients. New connections use them; existing ones are not affected.
    ///
    /// # Errors
    ///
    /// Returns an error if the certificates cannot be used, or the server was started without any. Then nothing changes.
    pub fn replace_client_certificates(&self, certificates: &ClientTlsConfig) -> Result<(), TlsError> {
        self.certificates.replace_for_clients(certificates)
    }

    pub(crate) fn certificates(&self) -> Weak<Certificates> {
        Arc::downgrade(&self.certificates)
    }

    /// Returns the handle to the server. It gives access to the server's status and events, and opens connections for
    /// your own protocols.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let accepting = self.accepting.as_ref().map(|task| task.0.abort_handle());
        let runtime = self.host.as_ref().map(Handle::id);
        dropped::record(&self.platform, runtime, &self.dir, self.ended.clone(), accepting);
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("dir", &self.dir).field("node", &self.node).finish_non_exhaustive()
    }
}

/// Starts a client that does not keep `node` running.
fn start_client(node: &Node, options: ClientOptions) -> Result<Client, ClientError> {
    let (client, driver) = new_client(node, options)?;
    Handle::try_current().map_err(|_| ClientError::NoRuntime)?.spawn(driver);
    Ok(client)
}

/// Like [`start_client`], but leaves it to the caller to run the driver.
fn new_client(node: &Node, options: ClientOptions) -> Result<(Client, ClientDriver), ClientError> {
    let (client, driver) = Client::new([node], node.clock(), options)?;
    client.report_to(node.host_state());
    Ok((client, driver))
}

/// Waits until the client's session is known to be live.
async fn confirm_session(client: &Client) -> Result<(), ClientError> {
    client.connected().await?;
    // After a pause of the process, the caller may run before the driver has noticed the end of the lease.
    if !client.has_lease() {
        client.sync().await?;
    }
    Ok(())
}

/// Returns the default options of a client in this process.
fn local_options() -> ClientOptions {
    // A fixed seed is enough. It is only used for retry jitter, which does not matter within a process.
    ClientOptions::new([0; 32])
}
