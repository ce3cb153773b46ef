//! The sizes of subtrees for `quorate top`. Its key lets it read every node.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures::{StreamExt as _, stream};
use quorate::client::{Client, ClientError};
use quorate::{ErrorCode, Stat};
use quorate_admin::parts::{failure, json_response};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::Admin;
use crate::embedded::has_machines;

/// How long the nodes are counted at most.
const PATIENCE: Duration = Duration::from_secs(30);
const PAGE: u32 = 1_000;
const PARALLEL: usize = 64;
/// How many of the largest subtrees are shown.
const SHOWN: usize = 10;

#[derive(Deserialize)]
pub(super) struct Parameters {
    path: String,
}

struct Subtree {
    path: String,
    nodes: u64,
    bytes: u64,
}

/// Handles `GET /api/sizes`.
pub(super) async fn show(
    State(admin): State<Arc<Admin>>,
    headers: HeaderMap,
    Query(Parameters { path }): Query<Parameters>,
) -> Response<String> {
    if !admin.has_valid_key(&headers) {
        return failure(StatusCode::UNAUTHORIZED, "run `quorate top` as the server's user");
    }
    match admin.superuser() {
        Ok(client) => measure(&client, &path)
            .await
            .map_or_else(|(code, why)| failure(code, &why), |it| json_response(Ok(it))),
        Err(error) => failure(StatusCode::BAD_REQUEST, &error.to_string()),
    }
}

/// Returns the largest subtrees below `path`.
pub(crate) async fn measure(client: &Client, path: &str) -> Result<Value, (StatusCode, String)> {
    let mut subtrees = Vec::new();
    let note = match timeout(PATIENCE, count(client, path, &mut subtrees)).await {
        Ok(Ok(())) if has_machines(client).await => {
            "The sizes do not include the replicated state machines.".to_owned()
        }
        Ok(Ok(())) => String::new(),
        Ok(Err(error)) => return Err((StatusCode::BAD_REQUEST, error.to_string())),
        Err(_) if subtrees.is_empty() => {
            let late = "the server did not answer in time; does it have a quorum?";
            return Err((StatusCode::SERVICE_UNAVAILABLE, late.to_owned()));
        }
        Err(_) => format!(
            "The scan stopped after {} s, so the sizes are incomplete; specify a deeper path.",
            PATIENCE.as_secs()
        ),
    };
    let mut largest = |size: fn(&Subtree) -> u64| -> Vec<Value> {
        subtrees.sort_by_key(|subtree| Reverse(size(subtree)));
        let row =
            |Subtree { path, nodes, bytes }: &Subtree| json!({"path": path, "nodes": nodes, "bytes": bytes});
        subtrees.iter().take(SHOWN).map(row).collect()
    };
    Ok(json!({
        "subtrees": largest(|subtree| subtree.nodes),
        "by_bytes": largest(|subtree| subtree.bytes),
        "note": note,
    }))
}

/// Adds the children of `top` to `subtrees`, and counts what is below them, level by level.
async fn count(client: &Client, top: &str, subtrees: &mut Vec<Subtree>) -> Result<(), ClientError> {
    let mut parents = VecDeque::from([(top.to_owned(), None)]);
    while let Some((parent, index)) = parents.pop_front() {
        let names = stream::unfold(client.child_pages(parent.as_str(), PAGE), async |mut pages| {
            Some((pages.next().await?, pages))
        });
        let prefix = parent.trim_end_matches('/');
        let stats = names.map(async |name| {
            let path = format!("{prefix}/{}", name?);
            Ok::<(Option<Stat>, String), ClientError>((client.exists(path.as_str()).await?, path))
        });
        let mut stats = pin!(stats.buffered(PARALLEL));
        while let Some(found) = stats.next().await {
            let (stat, path) = match found {
                Ok((Some(stat), path)) => (stat, path),
                // Another client has deleted the node in the meantime.
                Ok((None, _)) => continue,
                Err(error) if error.is(ErrorCode::NoNode) && index.is_some() => break,
                Err(error) => return Err(error),
            };
            let index = index.unwrap_or_else(|| {
                subtrees.push(Subtree { path: path.clone(), nodes: 0, bytes: 0 });
                subtrees.len() - 1
            });
            if let Some(subtree) = subtrees.get_mut(index) {
                subtree.nodes += 1;
                subtree.bytes += u64::try_from(stat.data_length).unwrap_or(0);
            }
            parents.extend((stat.num_children > 0).then_some((path, Some(index))));
        }
    }
    Ok(())
}
