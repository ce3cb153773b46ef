use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use quorate_admin::parts::BrowseError;

use super::Admin;

/// Sends a backup that contains everything acknowledged before the request.
pub(super) async fn send(State(admin): State<Arc<Admin>>, headers: HeaderMap) -> Response {
    if !admin.has_valid_key(&headers) {
        let text = "the key is missing or belongs to another server: run `quorate backup` as the user who runs this server, with this server's zoo.cfg\n";
        return (StatusCode::UNAUTHORIZED, text).into_response();
    }
    let unavailable = |reason: String| (StatusCode::SERVICE_UNAVAILABLE, reason).into_response();
    match admin.common.sync().await {
        Ok(()) => {}
        Err(BrowseError::Unavailable(reason)) => return unavailable(reason),
        Err(refusal) => return unavailable(format!("cannot catch up with the leader: {refusal}")),
    }
    match admin.node.backup().await {
        Ok(backup) => {
            ([(header::CONTENT_TYPE, "application/octet-stream")], Body::from_stream(backup)).into_response()
        }
        Err(error) => unavailable(error.to_string()),
    }
}
