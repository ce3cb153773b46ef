//! The admin server: an HTTP interface for operators, scripts and Prometheus, with a web page that shows the server's status.
//!
//! | path | content |
//! |---|---|
//! | `/` | the page: ensemble, charts, tree, sessions, watches |
//! | `/commands`, `/commands/NAME` | ZooKeeper's commands, as JSON |
//! | `/metrics` | ZooKeeper's metrics, in the format of Prometheus |
//! | `/health/live`, `/health/ready` | 200 or 503: whether the server runs; whether it serves clients |
//! | `/api/…` | the data for the page |
//! | `/members` | the members of the ensemble; `quorate join`, `remove` and `replace` post their changes here |
//! | `/backup` | a backup of the ensemble, only for `quorate backup` |
//!
//! Subcommands such as `quorate backup` send the `Key`, which proves that they run as the server's own user. Requests without
//! the key cannot change anything. Unless `admin.users` or a client certificate is required, there is no other
//! authentication, so:
//!
//! * It listens on the loopback address unless another address is configured.
//! * It shows only nodes that everyone may read, and none if its callers could not connect as clients.
//! * On a loopback address it refuses requests whose `Host` is not a loopback host. Otherwise any web page could query
//!   the admin server through the browser of a user on this machine.
//!
//! The admin port and the optional port for metrics each accept 64 connections at a time, and close those that are idle
//! for 30 seconds.

mod api;
mod backup;
pub(crate) mod command;
mod commands;
mod facts;
mod guard;
mod key;
mod listener;
mod members;
mod metrics;
mod other_servers;
pub(crate) mod settings;
pub(crate) mod sizes;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use quorate::Identity;
use quorate::client::{Client, ClientError, ClientOptions};
use quorate::hooks::leading_host;
use quorate::node::{Clock, Node, entropy};
use quorate::peer::{Ensemble, MemberChange};
use quorate_zookeeper::{ClientTls, Service};
use tokio::net::TcpListener;
use tokio::time::sleep;

use self::key::Key;
use self::listener::Listener;
use self::other_servers::OtherServers;
use crate::config::{ServerPlan, ServerSettings};
use crate::observe::{Counters, History};
use crate::setup::Setup;

/// The admin server of one server: its sources of data and its routes.
pub struct Admin {
    node: Node,
    service: Option<Service>,
    clock: Arc<dyn Clock>,
    /// The routes that an embedded server has too. [`guard::check`] decides who may call them.
    common: quorate_admin::AdminService,
    other_servers: OtherServers,
    settings: ServerSettings,
    plan: ServerPlan,
    directories: [PathBuf; 2],
    /// `None` if the key file could not be written.
    key: Option<Key>,
    tls: Option<Arc<ClientTls>>,
}

impl Admin {
    /// Creates the admin server. It accepts no connections until [`serve`](Self::serve) is called.
    pub(crate) fn of(
        node: Node,
        service: Option<Service>,
        clock: Arc<dyn Clock>,
        counters: Arc<Counters>,
        Setup { settings, plan, .. }: Setup,
        tls: Option<Arc<ClientTls>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            common: quorate_admin::AdminService::of(&node, counters).showing_nodes(),
            other_servers: OtherServers::new(
                plan.server(),
                settings.clients.plain.as_ref().map(|listen| listen.port),
            ),
            directories: plan.directories.both(),
            key: key(&plan.directories.data),
            node,
            service,
            clock,
            settings,
            plan,
            tls,
        })
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns the metric samples of the last ten minutes.
    #[must_use]
    pub fn history(&self) -> &History {
        self.common.history()
    }

    /// Returns whether the request has the `Key`, which proves that its sender runs as the same user as the server.
    fn has_valid_key(&self, headers: &HeaderMap) -> bool {
        let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        self.key.as_ref().is_some_and(|key| key.matches_header(authorization.unwrap_or_default()))
    }

    /// Opens a session that passes every ACL.
    fn superuser(&self) -> Result<Client, ClientError> {
        let seed = entropy().map_err(|_| ClientError::Stopped)?;
        let options =
            ClientOptions { identities: vec![Identity::new("super", "")], ..ClientOptions::new(seed) };
        let (client, driver) = Client::new([&self.node], Arc::clone(&self.clock), options)?;
        tokio::spawn(driver);
        Ok(client)
    }

    /// Changes the members as the superuser. Times out if that takes long.
    pub(crate) async fn change_members(&self, change: MemberChange) -> Result<Ensemble, ClientError> {
        self.superuser()?.with_timeout(members::ANSWER_TIMEOUT).change_members(change).await
    }

    /// Returns all routes.
    pub fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .merge(api::router())
            .merge(commands::router())
            .route("/api/sizes", get(sizes::show))
            .route("/backup", get(backup::send))
            .route("/members", get(members::show).post(members::change))
            .route("/metrics", get(metrics::show))
            .fallback_service(self.common.clone())
            .with_state(Arc::clone(self))
    }

    /// Adds a sample to the history every second. Returns when the node has stopped.
    pub async fn record_history(self: Arc<Self>) {
        while let Ok(status) = self.node.status().await {
            self.common.sample(self.clock.now(), &status);
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Serves all routes at this listener until the future is dropped.
    ///
    /// # Errors
    ///
    /// Returns an error if the listener fails permanently.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) -> std::io::Result<()> {
        let is_loopback = listener.local_addr()?.ip().to_canonical().is_loopback();
        let router = self.router().layer(from_fn_with_state(Arc::clone(&self), guard::check));
        let router =
            if is_loopback { router.layer(from_fn_with_state((), require_loopback_host)) } else { router };
        Listener::new(self.tls.clone(), router).serve(listener).await
    }

    /// Serves only the metrics and the health checks at this listener, without a log-in.
    ///
    /// # Errors
    ///
    /// Returns an error if the listener fails permanently.
    pub async fn serve_metrics(self: Arc<Self>, listener: TcpListener) -> std::io::Result<()> {
        let router = Router::new()
            .route("/metrics", get(metrics::show))
            .route_service("/health/{check}", self.common.clone());
        Listener::new(None, router.with_state(self)).serve(listener).await
    }
}

pub(crate) use members::PENDING;
pub(crate) use metrics::own_metrics;

fn key(data_dir: &Path) -> Option<Key> {
    let key = Key::create(data_dir);
    if let Err(error) = &key {
        tracing::warn!(
            "the admin key could not be written to {}: {error}; `quorate backup`, `join` and other commands that need it will fail \
             until you fix this and restart the server",
            data_dir.display()
        );
    }
    key.ok()
}

/// Refuses requests whose `Host` header names anything but a loopback host. This prevents DNS rebinding: another web site can
/// point its own name at a loopback address, and make the browser send requests there. Such requests have the site's name in
/// their `Host` header.
async fn require_loopback_host(State(()): State<()>, request: Request, next: Next) -> Response {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    if host.is_none_or(is_loopback_host) {
        return next.run(request).await;
    }
    let text = "this admin server listens on a loopback address and answers only requests to such an address; to open it to \
                the network, set admin.serverAddress\n";
    (StatusCode::FORBIDDEN, text).into_response()
}

fn is_loopback_host(host: &str) -> bool {
    let name = leading_host(host);
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}
