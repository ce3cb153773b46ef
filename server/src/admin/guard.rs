//! Decides who may use the admin server.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_admin::parts::{Audience, failure, routes};
use subtle::ConstantTimeEq as _;

use super::Admin;
use super::listener::Caller;

/// The routes of the binary alone that show no path and no data of a node.
const PUBLIC_ROUTES: [&str; 3] = ["/members", "/commands", "/commands/"];

/// Refuses a request that lacks TLS or a log-in. Nodes are shown only to callers who could also read them as clients.
pub(super) async fn check(
    State(admin): State<Arc<Admin>>,
    Extension(caller): Extension<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let settings = &admin.settings.admin;
    let login = &admin.settings.login;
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
