//! Accepts ZooKeeper clients for a node, on the tokio runtime.

mod accept;
mod connection;
mod long_requests;
mod options;
mod protocol;
mod registry;
#[cfg(test)]
mod tests;

use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::net::TcpListener;

use quorate::node::Node;
use quorate::remote::RemoteClients;

use super::words::{self, Needs, ServerReport, Word};
use super::{Access, ConnectionOptions};

pub use options::ServeOptions;
pub use registry::ConnectionRegistry;

use accept::Acceptor;

/// Accepts ZooKeeper clients at `listener` and connects them to `node`. Clients that use
/// [`Client::connect`](quorate::Client::connect) are accepted at the same port.
///
/// The returned future does the work: spawn it on tokio. It ends after [`Service::stop`], or when the last [`Service`]
/// is dropped. While the node has no quorum, or has stopped, clients are disconnected without a reply, so that they try
/// another server. The exception is a node in read-only mode, which serves the clients that accept this mode. There is
/// no global state: a process may serve several nodes, each at several listeners (one plain, one with TLS) that share
/// [`ServeOptions::registry`].
///
/// An idle connection costs a socket and a task of about a kilobyte, but no buffers. The memory that a client can occupy is
/// bounded by [`ConnectionOptions`](super::ConnectionOptions) and by the limits of the node.
///
/// # Errors
///
/// Returns an error if the listener has no local address. In that case, nothing is started.
pub fn serve(
    node: &Node,
    listener: TcpListener,
    options: ServeOptions,
) -> io::Result<(Service, ServiceDriver)> {
    serve_with(node, listener, options, Arc::default())
}

/// Like [`serve`], with SASL or other rules for the clients.
///
/// # Errors
///
/// Returns an error if the listener has no local address.
pub fn serve_with(
    node: &Node,
    listener: TcpListener,
    options: ServeOptions,
    access: Arc<Access>,
) -> io::Result<(Service, ServiceDriver)> {
    let address = listener.local_addr()?;
    let mut options = options;
    // The node disconnects a client that exceeds `requests_per_client`, so throttle each client just below that limit.
    let max_outstanding = node.limits().requests_per_client.saturating_sub(1).max(1);
    if options.connection.outstanding > max_outstanding {
        let connection = ConnectionOptions { outstanding: max_outstanding, ..(*options.connection).clone() };
        options.connection = Arc::new(connection);
    }
    let server = Arc::new(Server { node: node.clone(), remote: RemoteClients::new(node), options, access });
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let acceptor = Acceptor::new(Arc::clone(&server), listener, stopped);
    let service = Service { address, server, stop: Arc::new(stop) };
    Ok((service, ServiceDriver(Box::pin(acceptor.run()))))
}

/// A handle to a running listener. Cheap to clone.
#[derive(Clone)]
pub struct Service {
    address: SocketAddr,
    server: Arc<Server>,
    stop: Arc<tokio::sync::watch::Sender<bool>>,
}

impl Service {
    /// Returns the address at which the listener accepts clients.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Returns the registry of connections and their counters. Several listeners may share it.
    #[must_use]
    pub fn registry(&self) -> &Arc<ConnectionRegistry> {
        &self.server.options.registry
    }

    /// Stops accepting clients. ZooKeeper clients have `ServeOptions::close_timeout` to receive their remaining output.
    /// quorate's own clients are disconnected at once. All sessions stay alive. Calling this again does nothing.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Collects the data for the response to a four-letter word, without formatting it. The report includes the list of
    /// connections and the result of `Node::inspect` only if the response to `word` shows them.
    pub async fn report(&self, word: Word) -> ServerReport {
        self.server.report(word).await
    }

    /// Executes a four-letter word, even if it is not on the whitelist, and returns the response.
    pub async fn word(&self, word: Word) -> String {
        self.server.word(word).await
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Service({})", self.address)
    }
}

/// The work of a listener, as a future to spawn on tokio. Resolves when the listener has stopped.
#[must_use = "a listener does nothing unless its driver is spawned"]
pub struct ServiceDriver(Pin<Box<dyn Future<Output = ()> + Send>>);

impl Future for ServiceDriver {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(context)
    }
}

impl fmt::Debug for ServiceDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServiceDriver")
    }
}

/// The node and the options that all connections of a listener share.
struct Server {
    node: Node,
    remote: RemoteClients,
    options: ServeOptions,
    access: Arc<Access>,
}

impl Server {
    async fn word(&self, word: Word) -> String {
        match word {
            Word::Crst => self.options.registry.reset_connections(),
            Word::Srst => self.options.registry.reset(),
            _ => {}
        }
        let report = match word.needs() {
            Needs::Nothing => ServerReport::stopped(),
            Needs::Status => {
                ServerReport { status: self.node.status().await.ok(), ..ServerReport::stopped() }
            }
            Needs::Connections | Needs::Inspection => self.report(word).await,
        };
        words::response(word, &report, self.options.host.as_ref())
    }

    async fn report(&self, word: Word) -> ServerReport {
        let mut report = ServerReport::stopped();
        let Ok(status) = self.node.status().await else { return report };
        if word.needs() >= Needs::Inspection {
            let Ok(inspection) = self.node.inspect(word.detail()).await else { return report };
            report.inspection = inspection;
        }
        report.servers = status.members.members().count();
        report.voters = status.members.members().filter(|(_, member)| member.voting).count();
        report.is_standalone = self.node.is_standalone();
        report.status = Some(status);
        self.options.registry.fill(&mut report, word.lists_connections());
        report
    }
}
