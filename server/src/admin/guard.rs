//! Decides who may use the admin server.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::serve::{IncomingStream, Listener};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate::hooks::Stream;
use quorate_admin::parts::{Audience, failure, routes};
use quorate_zookeeper::ClientTls;
use subtle::ConstantTimeEq as _;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Admin;
use super::listener::{BoundedListener, BoundedStream};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// The routes of the binary alone that show no path and no data of a node.
const PUBLIC_ROUTES: [&str; 3] = ["/members", "/commands", "/commands/"];

/// Accepts connections with TLS and without. The program's own commands use none, and have the key instead.
pub(super) struct AdminListener {
    listener: BoundedListener,
    tls: Option<Arc<ClientTls>>,
    handshakes: JoinSet<Option<(Connection, Caller)>>,
}

type Connection = BoundedStream<Box<dyn Stream>>;

impl AdminListener {
    pub(super) fn new(listener: TcpListener, tls: Option<Arc<ClientTls>>) -> Self {
        Self { listener: BoundedListener::new(listener), tls, handshakes: JoinSet::new() }
    }
}

/// The other side of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    address: SocketAddr,
    has_tls: bool,
}

impl Listener for AdminListener {
    type Io = Connection;
    type Addr = Caller;

    async fn accept(&mut self) -> (Self::Io, Caller) {
        loop {
            tokio::select! {
                Some(done) = self.handshakes.join_next() => if let Ok(Some(accepted)) = done {
                    return accepted;
                },
                (stream, address) = self.listener.accept() => drop(self.handshakes.spawn(open(stream, address, self.tls.clone()))),
            }
        }
    }

    fn local_addr(&self) -> io::Result<Caller> {
        Ok(Caller { address: self.listener.local_addr()?, has_tls: self.tls.is_some() })
    }
}

async fn open(
    bounded: BoundedStream,
    address: SocketAddr,
    tls: Option<Arc<ClientTls>>,
) -> Option<(Connection, Caller)> {
    let (stream, bounds) = bounded.split();
    let opening = async {
        let mut first = [0];
        match tls {
            Some(tls) if stream.peek(&mut first).await.is_ok() && first == [TLS_HANDSHAKE] => {
                tls.accept(stream).await.map(|(stream, _)| (Box::new(stream) as Box<dyn Stream>, true))
            }
            _ => Ok((Box::new(stream) as _, false)),
        }
    };
    let opened = timeout(HANDSHAKE_TIMEOUT, opening).await.ok()?;
    let log = |error: &_| tracing::info!(%address, "a TLS handshake at the admin port failed: {error}");
    let (stream, has_tls) = opened.inspect_err(log).ok()?;
    Some((bounds.around(stream), Caller { address, has_tls }))
}

impl Connected<IncomingStream<'_, AdminListener>> for Caller {
    fn connect_info(stream: IncomingStream<'_, AdminListener>) -> Self {
        *stream.remote_addr()
    }
}

/// Refuses a request that lacks TLS or a log-in. Nodes are shown only to callers who could also read them as clients.
pub(super) async fn check(
    State(admin): State<Arc<Admin>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let (settings, login) = (&admin.settings.admin, &admin.settings.login);
    if admin.has_valid_key(request.headers()) {
        return next.run(request).await;
    }
    if settings.forces_https && !caller.has_tls {
        return (StatusCode::FORBIDDEN, "this admin server answers only over HTTPS\n").into_response();
    }
    if settings.users.is_empty() {
        if !admin.settings.admin_shows_nodes(&admin.plan.clients) && !is_public(request.uri().path()) {
            return failure(
                StatusCode::FORBIDDEN,
                "this admin server has no log-in, and admits callers who cannot connect as clients, so it shows no nodes, sessions or \
                 watches. To see them, set admin.users",
            )
            .into_response();
        }
        return next.run(request).await;
    }
    let basic = request
        .headers()
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok()?.strip_prefix("Basic "));
    if let Some(credentials) = basic.and_then(|text| STANDARD.decode(text).ok()) {
        let digest = login.digest_algorithm.identity(&String::from_utf8_lossy(&credentials)).id;
        if settings.users.iter().any(|user| user.0.as_bytes().ct_eq(digest.as_bytes()).into()) {
            return next.run(request).await;
        }
        tracing::warn!(address = %caller.address, "a log-in at the admin server has failed: the user name or password is wrong");
    }
    let challenge = [(header::WWW_AUTHENTICATE, r#"Basic realm="quorate", charset="UTF-8""#)];
    (StatusCode::UNAUTHORIZED, challenge, "log in as one of admin.users\n").into_response()
}

/// Returns whether a route shows no path and no data of a node. An unknown route is not public.
fn is_public(path: &str) -> bool {
    routes().any(|route| route == (path, Audience::Anyone))
        || PUBLIC_ROUTES.contains(&path)
        || path.strip_prefix("/commands/").is_some_and(super::commands::is_public)
}
