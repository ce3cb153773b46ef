//! Adds what only the program knows to the data for the page: the replies of the other servers, and the connections.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use axum::routing::get;
use quorate::SessionId;
use quorate_admin::parts::{self, Parameters, json_response};
use quorate_zookeeper::words::ConnectionReport;
use serde_json::{Value, json};

use super::Admin;
use super::facts::Facts;
use crate::json::hex;

pub(super) fn router() -> Router<Arc<Admin>> {
    Router::new().route("/api/overview", get(overview)).route("/api/facts", get(lists))
}

async fn overview(State(admin): State<Arc<Admin>>) -> Response<String> {
    let overview = async {
        let facts = Facts::collect(&admin).await?;
        let replies = admin.other_servers.replies(facts.now.time, &facts.status.members).await;
        let overview = parts::overview(&facts, &admin.history().samples(), &facts.mode(), &replies);
        Ok(with(overview, "has_commands", json!(true)))
    };
    json_response(overview.await)
}

async fn lists(State(admin): State<Arc<Admin>>, uri: Uri) -> Response<String> {
    json_response(Facts::collect_with_lists(&admin).await.map(|facts| {
        let query = Parameters::of(&uri);
        let mut busiest: Vec<_> = facts.report.connections.iter().collect();
        busiest.sort_by_key(|connection| std::cmp::Reverse(connection.activity.received));
        let mut connections = query.selection("connections");
        for one in busiest {
            let is_match = connections.matches(&one.address.to_string())
                || connections.matches(&hex(one.session.as_u64()));
            connections.offer(one, is_match);
        }
        let (rows, position) = connections.page(connection);
        let mut lists = with(parts::lists(&facts, query), "connections", rows);
        if let Some(pages) = lists.get_mut("pages") {
            *pages = with(pages.take(), "connections", position);
        }
        lists
    }))
}

fn with(mut object: Value, name: &str, value: Value) -> Value {
    if let Some(object) = object.as_object_mut() {
        object.insert(name.to_owned(), value);
    }
    object
}

fn connection(connection: &ConnectionReport) -> Value {
    let latency = &connection.activity.latency;
    let session = Some(connection.session).filter(|session| *session != SessionId::NONE);
    let min = latency.min.as_millis();
    let mean = latency.average_millis();
    let max = latency.max.as_millis();
    json!({
        "address": format!("{}{}", connection.address, if connection.is_secure { " (TLS)" } else { "" }),
        "session": session.map(|session| hex(session.as_u64())),
        "received": connection.activity.received,
        "sent": connection.activity.sent,
        "waiting": connection.outstanding,
        "latency": format!("{min} / {mean:.1} / {max}"),
    })
}
