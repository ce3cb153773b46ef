use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use quorate::peer::{Ensemble, Role};
use quorate::{SessionId, ZnodePath};
use quorate_admin::parts::Audience::{self, Anyone, Operators};
use quorate_admin::parts::by_path;
use quorate_zookeeper::words::{ConnectionReport, VERSION, peer_state, version_line};
use serde_json::{Map, Value, json};

use super::facts::Facts;
use super::{Admin, metrics, settings};
use crate::disk;

/// All commands: the name, the aliases, who may call it, and a description.
const COMMANDS: &[(&str, &[&str], Audience, &str)] = &[
    ("configuration", &["conf", "config"], Anyone, "the settings of this server"),
    ("connections", &["cons"], Anyone, "the connections of clients"),
    ("dirs", &[], Anyone, "the sizes of the directories, in bytes"),
    ("dump", &[], Operators, "the sessions and their ephemeral nodes"),
    ("environment", &["env", "envi"], Anyone, "the program, the operating system and the machine"),
    ("get_trace_mask", &["gtmk"], Anyone, "always 0, because RUST_LOG decides what is logged"),
    ("hash", &[], Anyone, "the digest of the state, which is the same on all servers at the same zxid"),
    (
        "initial_configuration",
        &["icfg"],
        Anyone,
        "the settings that the server was started with, without their secrets",
    ),
    ("is_read_only", &["isro"], Anyone, "whether the server has no quorum and only serves reads"),
    ("last_snapshot", &["lsnp"], Anyone, "the newest snapshot on the disk"),
    ("leader", &["lead"], Anyone, "the leader"),
    ("monitor", &["mntr"], Anyone, "all metrics"),
    ("observers", &["obsr"], Anyone, "the observers of this leader"),
    ("ruok", &[], Anyone, "an empty reply, which shows that the server serves clients"),
    ("server_stats", &["srvr"], Anyone, "the statistics of this server"),
    ("stats", &["stat"], Anyone, "the statistics of this server and its connections"),
    (
        "system_properties",
        &["sysp"],
        Anyone,
        "the environment, and the settings as Java properties, without their secrets",
    ),
    ("voting_view", &[], Anyone, "the servers that vote"),
    ("watches", &["wchc"], Operators, "the watched paths of each session"),
    ("watches_by_path", &["wchp"], Operators, "the sessions that watch each path"),
    ("watch_summary", &["wchs"], Anyone, "the number of watches"),
    ("zabstate", &[], Anyone, "which phase of the protocol the server is in"),
];

pub(super) fn router() -> Router<Arc<Admin>> {
    Router::new()
        .route("/commands", get(list))
        .route("/commands/", get(list))
        .route("/commands/{name}", get(run))
}

/// Returns whether `requested` is a command that shows no path and no data of a node.
pub(super) fn is_public(requested: &str) -> bool {
    find(requested).is_some_and(|(_, audience)| audience == Anyone)
}

/// Returns the name and the audience of the command with this name or alias.
fn find(requested: &str) -> Option<(&'static str, Audience)> {
    let command =
        COMMANDS.iter().find(|(name, aliases, ..)| *name == requested || aliases.contains(&requested));
    command.map(|(name, _, audience, _)| (*name, *audience))
}

async fn list() -> Response {
    let links = COMMANDS.iter().map(|(name, aliases, _, description)| {
        let aliases = if aliases.is_empty() { String::new() } else { format!(" ({})", aliases.join(", ")) };
        format!("<li><a href=\"/commands/{name}\">{name}</a>{aliases}: {description}</li>\n")
    });
    let text =
        format!("<!doctype html><title>quorate commands</title><ul>\n{}</ul>\n", links.collect::<String>());
    ([(header::CONTENT_SECURITY_POLICY, "default-src 'none'")], Html(text)).into_response()
}

async fn run(State(admin): State<Arc<Admin>>, Path(requested): Path<String>) -> Response {
    let Some((name, _)) = find(&requested) else {
        return response(&requested, StatusCode::NOT_FOUND, Err(format!("Unknown command: {requested}")));
    };
    let needs_lists =
        ["connections", "dump", "stats", "watches", "watches_by_path", "watch_summary"].contains(&name);
    let facts =
        if needs_lists { Facts::collect_with_lists(&admin).await } else { Facts::collect(&admin).await };
    let facts = match facts {
        Ok(facts) => facts,
        Err(error) => return response(name, StatusCode::SERVICE_UNAVAILABLE, Err(error.to_string())),
    };
    // These commands also work on a server without a quorum.
    let always_available = [
        "configuration",
        "environment",
        "get_trace_mask",
        "initial_configuration",
        "is_read_only",
        "last_snapshot",
        "system_properties",
        "zabstate",
        "dirs",
    ];
    if !facts.status.serving && !facts.status.read_only && !always_available.contains(&name) {
        let error = "This ZooKeeper instance is not currently serving requests".to_owned();
        // As in ZooKeeper, `ruok` has the error only in its body. Liveness probes use its status, and readiness probes its body.
        let status = if name == "ruok" { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        return response(name, status, Err(error));
    }
    response(name, StatusCode::OK, Ok(fields(&admin, &facts, name)))
}

/// Returns a response in the format of ZooKeeper's admin server: the command, an error or `null`, and the fields of the result.
fn response(name: &str, status: StatusCode, result: Result<Map<String, Value>, String>) -> Response {
    let (mut fields, error) = match result {
        Ok(fields) => (fields, Value::Null),
        Err(error) => (Map::new(), Value::String(error)),
    };
    fields.insert("command".to_owned(), json!(name));
    fields.insert("error".to_owned(), error);
    (status, Json(Value::Object(fields))).into_response()
}

/// Runs a command. Returns the fields of its result.
fn fields(admin: &Admin, facts: &Facts, name: &str) -> Map<String, Value> {
    let status = &facts.status;
    let result = match name {
        "configuration" => Value::Object(settings::json(&admin.settings, &admin.plan)),
        "connections" => connections(&facts.report.connections),
        "dirs" => {
            let [snapshots, log] = &admin.directories;
            json!({"datadir_size": disk::size(snapshots), "logdir_size": disk::size(log)})
        }
        "dump" => dump(facts),
        "environment" => Value::Object(environment()),
        "get_trace_mask" => json!({"tracemask": 0}),
        "hash" => json!({"digests": [{
            "zxid": status.applied.as_u64(), "digest": status.digest, "digestVersion": 1,
        }]}),
        "initial_configuration" => json!({"initial_configuration": admin.settings.text}),
        "is_read_only" => json!({"read_only": status.read_only}),
        "last_snapshot" => match disk::last_snapshot(&admin.directories[0]) {
            Some((zxid, at)) => json!({"zxid": format!("{zxid:x}"), "timestamp": at}),
            None => json!({"zxid": "0", "timestamp": 0}),
        },
        "leader" => leader(facts),
        "monitor" => {
            let mut fields = quorate_admin::parts::metrics::json(&metrics::collect(facts));
            fields.insert("version".to_owned(), json!(version_line()));
            fields.insert("server_state".to_owned(), json!(facts.mode()));
            fields.insert("peer_state".to_owned(), json!(peer_state(status.role)));
            Value::Object(fields)
        }
        "observers" => {
            let observers: Vec<_> = status.learners.iter().filter(|learner| !learner.voting).collect();
            json!({
                "synced_observers": observers.iter().filter(|learner| learner.synced).count(),
                "observers": observers.iter().map(|learner| learner.server.number()).collect::<Vec<_>>(),
            })
        }
        "server_stats" => server_stats(admin, facts),
        "stats" => {
            let mut stats = server_stats(admin, facts);
            if let (Some(stats), Value::Object(lists)) =
                (stats.as_object_mut(), connections(&facts.report.connections))
            {
                stats.extend(lists);
            }
            stats
        }
        "system_properties" => {
            let settings = admin.settings.text.lines().filter_map(|line| line.split_once('='));
            let property = |(key, value)| (format!("zookeeper.{key}"), json!(value));
            Value::Object(settings.map(property).chain(environment()).collect())
        }
        "voting_view" => voting_view(&status.members),
        "watches" => {
            let watches = facts.inspection.watches.iter();
            let by_session: Map<_, _> = watches
                .map(|report| (session(report.session).to_string(), json!(strings(&report.paths))))
                .collect();
            json!({ "session_id_to_watched_paths": by_session })
        }
        "watches_by_path" => {
            let mut by_path: BTreeMap<&str, Vec<i64>> = BTreeMap::new();
            for report in &facts.inspection.watches {
                for path in report.paths.iter() {
                    by_path.entry(path.as_str()).or_default().push(session(report.session));
                }
            }
            json!({ "path_to_session_ids": by_path })
        }
        "watch_summary" => {
            let watches = &facts.inspection.watches;
            json!({
                "num_connections": watches.len(),
                "num_paths": by_path(watches).len(),
                "num_total_watches": status.watches,
            })
        }
        "zabstate" => {
            let member = status.members.member(status.server);
            let phase = if status.role == Role::Looking {
                "election"
            } else if status.serving {
                "broadcast"
            } else {
                "synchronization"
            };
            json!({
                "zabstate": phase,
                "voting": member.is_some_and(|member| member.voting),
                "myid": status.server.number(),
                "is_leader": status.role == Role::Leading,
                "quorum_size": status.members.members().filter(|(_, member)| member.voting).count(),
                "last_zxid": format!("{:#x}", status.logged.as_u64()),
                "zab_epoch": status.logged.epoch().number(),
                "zab_counter": status.logged.counter(),
            })
        }
        _ => json!({}),
    };
    match result {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// Returns a session id as ZooKeeper's JSON has it.
fn session(id: SessionId) -> i64 {
    id.as_u64().cast_signed()
}

fn strings(paths: &[ZnodePath]) -> Vec<&str> {
    paths.iter().map(ZnodePath::as_str).collect()
}

fn connections(connections: &[ConnectionReport]) -> Value {
    let list = |secure: bool| {
        let matching = connections.iter().filter(|connection| connection.is_secure == secure);
        matching.map(connection).collect::<Vec<_>>()
    };
    json!({"connections": list(false), "secure_connections": list(true)})
}

fn connection(connection: &ConnectionReport) -> Value {
    let activity = &connection.activity;
    json!({
        "remote_socket_address": connection.address.to_string(),
        "session_id": session(connection.session),
        "session_timeout": connection.timeout_millis,
        "outstanding_requests": connection.outstanding,
        "packets_received": activity.received,
        "packets_sent": activity.sent,
        "established": connection.established_millis,
        "last_operation": activity.last.and_then(|last| last.op.name()).unwrap_or("NA"),
        "last_cxid": activity.last.map_or(-1, |last| last.xid),
        "last_zxid": activity.last.map_or(-1, |last| last.zxid.as_u64().cast_signed()),
        "last_response_time": connection.answered_millis,
        "last_latency": activity.latency.last.as_millis() as u64,
        "min_latency": activity.latency.min.as_millis() as u64,
        "avg_latency": activity.latency.average_millis(),
        "max_latency": activity.latency.max.as_millis() as u64,
    })
}

/// Returns sessions and ephemerals. ZooKeeper groups sessions by the time of their expiry, which only a leader knows; here they are
/// grouped by their timeout.
fn dump(facts: &Facts) -> Value {
    let sessions = &facts.inspection.sessions;
    let mut by_timeout: BTreeMap<String, Vec<i64>> = BTreeMap::new();
    for report in sessions {
        by_timeout.entry(report.timeout_millis.to_string()).or_default().push(session(report.session));
    }
    let ephemerals = sessions.iter().filter(|report| !report.ephemerals.is_empty());
    let ephemerals: Map<_, _> = ephemerals
        .map(|report| (session(report.session).to_string(), json!(strings(&report.ephemerals))))
        .collect();
    json!({"timeout_to_session_ids": by_timeout, "session_id_to_ephemeral_paths": ephemerals})
}

fn environment() -> Map<String, Value> {
    let mut fields = Map::new();
    for (name, value) in [
        ("quorate.version", VERSION.to_owned()),
        ("zookeeper.version", version_line()),
        ("os.name", std::env::consts::OS.to_owned()),
        ("os.arch", std::env::consts::ARCH.to_owned()),
    ] {
        fields.insert(name.to_owned(), json!(value));
    }
    fields.extend(
        crate::environment::environment().into_iter().map(|(name, value)| (name.to_owned(), json!(value))),
    );
    fields
}

fn leader(facts: &Facts) -> Value {
    let leader = facts.status.leader;
    let line = leader.and_then(|leader| facts.status.members.address(leader));
    json!({
        "is_leader": facts.status.role == Role::Leading,
        "leader_id": leader.map(quorate::ServerId::number),
        "leader_ip": line.map(|line| line.quorum.host.clone()),
    })
}

fn server_stats(admin: &Admin, facts: &Facts) -> Value {
    let [snapshots, log] = &admin.directories;
    let activity = &facts.report.activity;
    json!({
        "version": version_line(),
        "read_only": facts.status.read_only,
        "server_stats": {
            "server_state": facts.mode(),
            "last_processed_zxid": facts.status.applied.as_u64(),
            "outstanding_requests": facts.report.outstanding,
            "packets_received": activity.received,
            "packets_sent": activity.sent,
            "auth_failed_count": activity.auth_failed,
            "num_alive_client_connections": facts.report.connection_count,
            "min_latency": activity.latency.min.as_millis() as u64,
            "avg_latency": activity.latency.average_millis(),
            "max_latency": activity.latency.max.as_millis() as u64,
            "uptime": facts.up.as_millis() as u64,
            "data_dir_size": disk::size(snapshots),
            "log_dir_size": disk::size(log),
        },
        "node_count": facts.status.znodes,
    })
}

fn voting_view(members: &Ensemble) -> Value {
    let voters = members.members().filter(|(_, member)| member.voting);
    let view: Map<_, _> = voters
        .map(|(server, _)| {
            let line = members.address(server);
            let client = line.and_then(|line| line.client.as_ref());
            let client = client
                .map(|client| format!("{}:{}", client.host.as_deref().unwrap_or("0.0.0.0"), client.port));
            let view = json!({
                "server_addresses": line.map(|line| line.quorum.to_string()).into_iter().collect::<Vec<_>>(),
                "client_address": client,
                "learner_type": "participant",
            });
            (server.to_string(), view)
        })
        .collect();
    json!({ "current_config": view })
}
