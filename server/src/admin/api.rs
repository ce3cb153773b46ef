use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use quorate::peer::{Role, SessionReport};
use quorate::{ServerId, SessionId, ZnodePath};
use quorate_zookeeper::words::ConnectionReport;
use serde_json::{Value, json};

use super::Admin;
use super::browser::BrowseError;
use super::commands::by_path;
use super::facts::Facts;
use crate::json::hex;
use crate::observe::Sample;

pub(super) fn router() -> Router<Arc<Admin>> {
    Router::new()
        .route("/api/overview", get(overview))
        .route("/api/facts", get(facts))
        .route("/api/tree", get(tree))
        .route("/api/contenders", get(contenders))
}

async fn overview(State(admin): State<Arc<Admin>>) -> Response {
    let facts = match Facts::collect(&admin).await {
        Ok(facts) => facts,
        Err(error) => return failure(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    };
    let status = &facts.status;
    let samples = admin.history.samples();
    let series = |value: fn(&Sample) -> f64| {
        samples.iter().map(|sample| (value(sample) * 100.0).round() / 100.0).collect::<Vec<_>>()
    };
    Json(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "server": status.server.number(),
        "mode": facts.mode(),
        "serving": status.serving,
        "missing": status.missing.as_ref().map(ToString::to_string),
        "leader": status.leader.map(ServerId::number),
        "epoch": status.epoch.number(),
        "logged": hex(status.logged.as_u64()),
        "committed": hex(status.committed.as_u64()),
        "applied": hex(status.applied.as_u64()),
        "digest": format!("{:016x}", status.digest),
        "feature_level": status.feature_level,
        "znodes": status.znodes,
        "sessions": status.sessions,
        "clients": status.clients,
        "watches": status.watches,
        "up_ms": facts.up.as_millis() as u64,
        "ensemble": ensemble(&admin, &facts).await,
        "history": {
            "at": samples.iter().map(|sample| sample.at).collect::<Vec<_>>(),
            "reads": series(|s| s.reads),
            "writes": series(|s| s.writes),
            "events": series(|s| s.events),
            "read_ms": series(|s| s.read_ms),
            "write_ms": series(|s| s.write_ms),
            "fsync_ms": series(|s| s.fsync_ms),
            "sessions": series(|s| s.sessions as f64),
            "clients": series(|s| s.clients as f64),
            "watches": series(|s| s.watches as f64),
        },
    }))
    .into_response()
}

/// Returns the known status of each server. The sources are this server's status, its learners if it is the leader, and
/// the replies of the other servers to `srvr`.
async fn ensemble(admin: &Admin, facts: &Facts) -> Vec<Value> {
    let status = &facts.status;
    let members = &status.members;
    let replies = admin.other_servers.replies(facts.now.time, members).await;
    let rows = members.members().map(|(id, member)| {
        let address = members.address(id).map(|line| line.quorum.to_string());
        let learner = status.learners.iter().find(|learner| learner.server == id);
        let result = replies.get(&id);
        let reply = result.and_then(Option::as_ref);
        let role = if id == status.server {
            facts.mode()
        } else if let Some(reply) = reply {
            reply.mode.clone()
        } else if matches!(result, Some(None)) && learner.is_none() {
            "away".to_owned()
        } else if status.leader == Some(id) {
            Role::Leading.to_string()
        } else if learner.is_some() {
            (if member.voting { Role::Following } else { Role::Observing }).to_string()
        } else {
            "unknown".to_owned()
        };
        let behind = learner.and_then(|learner| {
            let (acknowledged, logged) = (learner.acknowledged, status.logged);
            (acknowledged.epoch() == logged.epoch())
                .then(|| logged.counter().saturating_sub(acknowledged.counter()))
        });
        json!({
            "id": id.number(),
            "me": id == status.server,
            "voting": member.voting,
            "weight": member.weight,
            "address": address,
            "role": role,
            "zxid": if id == status.server { Some(hex(status.applied.as_u64())) } else { reply.map(|reply| reply.zxid.clone()) },
            "connections": reply.map(|reply| reply.connections).or((id == status.server).then_some(status.clients)),
            "latency": reply.map(|reply| reply.latency.clone()),
            "synced": learner.map(|learner| learner.synced),
            "behind": behind,
            "silent_ms": learner.map(|learner| learner.silent_for.as_millis() as u64),
        })
    });
    rows.collect()
}

/// The maximum number of rows of each list.
const MAX_ROWS: usize = 200;

/// Responds with the lists of sessions, connections and watches.
async fn facts(State(admin): State<Arc<Admin>>) -> Response {
    let facts = match Facts::collect_with_lists(&admin).await {
        Ok(facts) => facts,
        Err(error) => return failure(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    };
    let inspection = &facts.report.inspection;
    let sessions: Vec<_> = inspection.sessions.iter().take(MAX_ROWS).map(session).collect();
    let connections: Vec<_> = facts.report.connections.iter().take(MAX_ROWS).map(connection).collect();
    let by_path = by_path(&inspection.watches);
    let watches: Vec<_> = by_path
        .iter()
        .take(MAX_ROWS)
        .map(|(path, sessions)| json!({"path": path, "sessions": sessions}))
        .collect();
    Json(json!({
        "sessions_more": inspection.sessions.len() > MAX_ROWS,
        "connections_more": facts.report.connections.len() > MAX_ROWS,
        "watches_more": by_path.len() > MAX_ROWS,
        "sessions": sessions,
        "connections": connections,
        "watches": watches,
    }))
    .into_response()
}

fn session(session: &SessionReport) -> Value {
    json!({
        "id": hex(session.session.as_u64()),
        "timeout_ms": session.timeout_millis,
        "here": session.is_attached,
        "ephemerals": session.ephemerals.iter().take(MAX_ROWS).map(ZnodePath::as_str).collect::<Vec<_>>(),
    })
}

fn connection(connection: &ConnectionReport) -> Value {
    let latency = &connection.activity.latency;
    let session = Some(connection.session).filter(|session| *session != SessionId::NONE);
    let (min, mean, max) = (latency.min.as_millis(), latency.average_millis(), latency.max.as_millis());
    json!({
        "address": format!("{}{}", connection.address, if connection.is_secure { " (TLS)" } else { "" }),
        "session": session.map(|session| hex(session.as_u64())),
        "received": connection.activity.received,
        "sent": connection.activity.sent,
        "waiting": connection.outstanding,
        "latency": format!("{min} / {mean:.1} / {max}"),
    })
}

async fn tree(State(admin): State<Arc<Admin>>, Query(query): Query<BTreeMap<String, String>>) -> Response {
    browsed(admin.browser.node(path(&query)).await)
}

/// Returns the holder and the waiters of the lock or leader election at a path.
async fn contenders(
    State(admin): State<Arc<Admin>>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Response {
    browsed(admin.browser.contenders(path(&query)).await)
}

fn path(query: &BTreeMap<String, String>) -> &str {
    query.get("path").map_or("/", String::as_str)
}

fn browsed(result: Result<Value, BrowseError>) -> Response {
    match result {
        Ok(answer) => Json(answer).into_response(),
        Err(BrowseError::Refused(code)) => {
            let status = match code {
                quorate::ErrorCode::NoNode => StatusCode::NOT_FOUND,
                quorate::ErrorCode::NoAuth => StatusCode::FORBIDDEN,
                _ => StatusCode::BAD_REQUEST,
            };
            failure(status, code.to_string())
        }
        Err(BrowseError::Unavailable(error)) => failure(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

pub(super) fn failure(status: StatusCode, error: String) -> Response {
    (status, Json(json!({ "error": error }))).into_response()
}
