//! The admin page with all nodes, behind a password. Replace the check with your own authentication, if you have one.

use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse as _;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_admin::AdminService;
use subtle::ConstantTimeEq as _;

/// Returns the routes below `/operators/`, for the user `operator`. Without TLS, the network can read the password.
pub fn routes(admin: &AdminService, password: &str) -> axum::Router {
    let expected = format!("Basic {}", STANDARD.encode(format!("operator:{password}")));
    let authenticate = move |request: Request, next: Next| {
        let given = request.headers().get(header::AUTHORIZATION);
        let is_operator = given.is_some_and(|given| given.as_bytes().ct_eq(expected.as_bytes()).into());
        async move {
            if is_operator {
                next.run(request).await
            } else {
                let challenge = [(header::WWW_AUTHENTICATE, r#"Basic realm="scheduler", charset="UTF-8""#)];
                (StatusCode::UNAUTHORIZED, challenge).into_response()
            }
        }
    };
    axum::Router::new().nest_service("/operators/", admin.showing_nodes()).route_layer(from_fn(authenticate))
}
