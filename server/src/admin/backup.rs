use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use quorate::client::ClientError;

use super::Admin;

/// How long the server may take to catch up with its leader.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

/// Sends a backup that contains everything acknowledged before the request.
pub(super) async fn send(State(admin): State<Arc<Admin>>, headers: HeaderMap) -> Response {
    if !admin.has_valid_key(&headers) {
        let text = "the key is missing or belongs to another server: run `quorate backup` as the user who runs this server, with this server's zoo.cfg\n";
        return (StatusCode::UNAUTHORIZED, text).into_response();
    }
    let unavailable = |reason: String| (StatusCode::SERVICE_UNAVAILABLE, reason).into_response();
    match async { admin.superuser()?.with_timeout(SYNC_TIMEOUT).sync().await }.await {
        Ok(_) => {}
        Err(ClientError::TimedOut) => {
            return unavailable("the server did not answer in time; does it have a quorum?".to_owned());
        }
        Err(error) => return unavailable(format!("cannot catch up with the leader: {error}")),
    }
    match admin.node.backup().await {
        Ok(backup) => {
            ([(header::CONTENT_TYPE, "application/octet-stream")], Body::from_stream(backup)).into_response()
        }
        Err(error) => unavailable(error.to_string()),
    }
}
