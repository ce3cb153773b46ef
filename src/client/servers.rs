//! The two ways in which a client reaches its servers.

#![cfg_attr(not(feature = "tokio-no-provider"), allow(dead_code, reason = "only remote clients dial"))]

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::node::{Connection, Connector};
use crate::peer::SessionRequest;
use crate::types::Time;

/// The servers of a client.
pub(crate) enum Servers {
    /// Each connector is one server. The driver tries them in turn.
    Connectors(Vec<Arc<dyn Connector>>),
    /// The servers are on a network, where one address may stand for several of them. The dialler finds one that responds.
    Remote(Box<dyn Dialler>),
}

impl Servers {
    /// Returns the number of connectors, or of addresses in the server list.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Connectors(connectors) => connectors.len(),
            Self::Remote(dialler) => dialler.len(),
        }
    }

    /// Returns the time between two heartbeats. ZooKeeper's client uses a third of the session timeout. A remote client sends
    /// them more often, so that more of its lease is left when its server fails: it may have to dial several dead servers.
    pub(super) fn heartbeat_interval(&self, session_timeout: Duration) -> Duration {
        match self {
            Self::Connectors(_) => session_timeout / 3,
            Self::Remote(_) => session_timeout / 5,
        }
    }
}

/// The source of a remote client's connections. It may dial several servers concurrently, because a dial has no effect on
/// the session. The driver requests the session on one connection at a time, because two requests would move the session
/// back and forth.
#[expect(clippy::len_without_is_empty, reason = "a client has at least one server")]
pub trait Dialler: Send {
    /// Returns the number of addresses in the server list.
    fn len(&self) -> usize;

    /// Returns whether the list has several entries, or one name that resolves to several addresses.
    fn has_several_addresses(&self) -> bool;

    /// Replaces the server list.
    fn set_servers(&mut self, addresses: Vec<String>);

    /// Dials until a dial succeeds or fails. The other dials continue, and a later call returns their outcomes.
    fn poll_dial(&mut self, context: &mut Context<'_>, demand: Demand) -> Poll<Dialled>;

    /// Cancels the remaining dials, because a server has accepted the session.
    fn handle_connected(&mut self);

    /// Prepares for new dials, because the session has lost its connection.
    fn handle_disconnected(&mut self);
}

impl dyn Dialler {
    /// Requests a session without a client, on the first connection that is greeted. Returns `None` if a dial fails first.
    pub async fn open(&mut self, request: SessionRequest, dial_timeout: Duration) -> Option<Connection> {
        let demand = Demand { not_before: Time::ZERO, session_timeout: dial_timeout, resumes: false };
        let Dialled::Greeted { open, .. } = poll_fn(|context| self.poll_dial(context, demand)).await else {
            return None;
        };
        Some(open(request))
    }
}

/// What the driver needs a connection for, and when.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The end of the driver's backoff. No dial starts earlier.
    pub(crate) not_before: Time,
    pub(crate) session_timeout: Duration,
    /// Whether the client has a session to resume.
    pub(crate) resumes: bool,
}

/// The outcome of one dial.
#[non_exhaustive]
pub enum Dialled {
    /// A server is ready for the session request.
    Greeted {
        /// Identifies the address in the server list, also after the list has changed.
        server: usize,
        /// Sends the session request.
        open: Box<dyn FnOnce(SessionRequest) -> Connection>,
    },
    /// The server was not reached, or did not answer the greeting.
    Failed,
}
