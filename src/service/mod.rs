//! Runs a whole service around its server: the start, one session after the other, and the shutdown. Requires the feature `tokio`.
//!
//! ```no_run
//! use quorate::Server;
//! use quorate::recipes::Config;
//! use quorate::service::ServiceHandle;
//!
//! # async fn example(sigterm: impl Future<Output = ()>) -> Result<(), Box<dyn std::error::Error>> {
//! let service = ServiceHandle::<Config<u32>>::new();
//! let handler = service.clone();
//! tokio::spawn(async move { println!("the limit is {:?}", handler.current().map(|limit| limit.get())) });
//!
//! let builder = Server::builder("data").address("127.0.0.1:7100").seeds(["127.0.0.1:7100"]);
//! service.run(builder, sigterm, |session| async move { Ok(Config::follow(session.client(), "/limit", 10).await?) }).await?;
//! # Ok(())
//! # }
//! ```

mod error;
mod session;

use std::fmt;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use parking_lot::RwLock;

use self::session::{Stopping, Tasks};
use crate::client::Client;
use crate::node::{Node, NodeConnector};
use crate::server::{Server, ServerBuilder, StartError};

pub use self::error::{BoxError, ServiceError, Unavailable};
pub use self::session::SessionScope;

/// A handle to a service, for its request handlers. It outlives sessions, and is cheap to clone.
///
/// `T` has the objects that belong to one session, such as a [`Router`](crate::recipes::Router) and a
/// [`Config`](crate::recipes::Config).
pub struct ServiceHandle<T>(Arc<RwLock<State<T>>>);

struct State<T> {
    node: Option<NodeConnector>,
    session: Option<(Client, Arc<T>)>,
    is_stopping: bool,
}

/// Withdraws the objects of a session when it is dropped.
struct Published<'a, T>(&'a ServiceHandle<T>);

impl<T> ServiceHandle<T> {
    /// Creates the handle. The service is unavailable until it [runs](Self::run).
    #[must_use]
    pub fn new() -> Self {
        Self(Arc::new(RwLock::new(State { node: None, session: None, is_stopping: false })))
    }

    /// Returns the objects of the current session. Call this for each request, and do not keep the result.
    ///
    /// # Errors
    ///
    /// Returns an error if there is no session, or its [lease](Client::valid_until) has run out. A change of the leader is shorter.
    pub fn current(&self) -> Result<Arc<T>, Unavailable> {
        self.session().map(|(_, objects)| objects)
    }

    /// Returns the client of the current session.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`current`](Self::current).
    pub fn client(&self) -> Result<Client, Unavailable> {
        self.session().map(|(client, _)| client)
    }

    /// Returns the server, for its status or a backup.
    ///
    /// # Errors
    ///
    /// Returns an error unless the server runs.
    pub fn node(&self) -> Result<Node, Unavailable> {
        self.0.read().node.as_ref().and_then(NodeConnector::upgrade).ok_or(Unavailable)
    }

    fn session(&self) -> Result<(Client, Arc<T>), Unavailable> {
        self.0.read().session.clone().filter(|(client, _)| client.has_lease()).ok_or(Unavailable)
    }
}

impl<T: Send + Sync + 'static> ServiceHandle<T> {
    /// Starts the server, and runs the service until `shutdown` completes.
    ///
    /// `set_up` is called for each session: at the start, and after a session has expired. It starts the work of the session, and
    /// returns the objects for the handlers. The server [is ready](Node::is_ready) only while these are [available](Self::current).
    ///
    /// `shutdown` ends the readiness at once. Then the shards are handed over, the other tasks are aborted, the session is closed,
    /// the vote is handed over, and the server stops. It also ends a start that still waits. Without a quorum, all that takes at
    /// most nine seconds, plus the [grace](crate::recipes::Shards::grace) of the shards.
    ///
    /// # Errors
    ///
    /// Returns an error if the server cannot start or has stopped, or if `set_up` or a task of the session has failed. The server
    /// has then stopped too.
    pub async fn run<F: Future<Output = Result<T, BoxError>>>(
        &self,
        mut builder: ServerBuilder,
        shutdown: impl Future<Output = ()>,
        mut set_up: impl FnMut(SessionScope) -> F,
    ) -> Result<(), ServiceError> {
        let (stop, stopping) = oneshot::channel();
        let (stopping, state) = (stopping.shared(), Arc::downgrade(&self.0));
        self.0.write().is_stopping = false;
        builder.readiness =
            Some(Arc::new(move || state.upgrade().map_or(Some(STOPS), |it| Self(it).why_unready())));
        let life = async {
            let Some(server) = start_unless(builder, stopping.clone()).await? else { return Ok(()) };
            self.0.write().node = Some(server.node().connector());
            let live = |client| {
                let (session, tasks) = SessionScope::new(client, stopping.clone());
                self.live(session.client().clone(), set_up(session), tasks, stopping.clone())
            };
            let ended = server.coordinate(live).await;
            server.stop().await;
            self.0.write().node = None;
            ended?.map_err(ServiceError::Failed)
        };
        let signal = async {
            shutdown.await;
            self.0.write().is_stopping = true;
            drop(stop);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            ended = signal => ended,
            ended = life => ended,
        }
    }

    /// Runs one session, until the service is stopping or a task fails.
    async fn live(
        &self,
        client: Client,
        setting_up: impl Future<Output = Result<T, BoxError>>,
        mut tasks: Tasks,
        stopping: Stopping,
    ) -> Result<(), BoxError> {
        let _published = Published(self);
        let serving = async {
            let objects = Arc::new(setting_up.await?);
            client.connected().await?;
            self.0.write().session = Some((client, objects));
            std::future::pending().await
        };
        tokio::select! {
            biased;
            ended = tasks.run_until(stopping) => ended?,
            failed = serving => return failed,
        }
        tasks.finish().await;
        Ok(())
    }

    fn why_unready(&self) -> Option<&'static str> {
        let is_stopping = self.0.read().is_stopping;
        is_stopping
            .then_some(STOPS)
            .or_else(|| self.session().is_err().then_some("the service has no session"))
    }
}

/// Starts the server. Returns `None` if the shutdown begins first.
fn start_unless(
    builder: ServerBuilder,
    stopping: Stopping,
) -> BoxFuture<'static, Result<Option<Server>, StartError>> {
    Box::pin(async {
        tokio::select! {
            biased;
            _ = stopping => Ok(None),
            started = builder.start() => started.map(Some),
        }
    })
}

/// Why a service is not ready after its shutdown has begun.
const STOPS: &str = "the service stops";

impl<T> Drop for Published<'_, T> {
    fn drop(&mut self) {
        // The host's destructors must run outside the lock.
        let ended = self.0.0.write().session.take();
        drop(ended);
    }
}

impl<T> Default for ServiceHandle<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Clone for ServiceHandle<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for ServiceHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceHandle").field("is_available", &self.session().is_ok()).finish_non_exhaustive()
    }
}
