//! The data for the page.

use std::collections::BTreeMap;

use quorate::peer::{Inspection, Role, SessionReport, WatchReport};
use quorate::{ServerId, ZnodePath};
use serde_json::{Value, json};

use crate::facts::Facts;
use crate::json::hex;
use crate::observe::Sample;

/// What another server has said about itself.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct OtherServer {
    /// Its role, as ZooKeeper names it.
    pub mode: String,
    /// Its last zxid.
    pub zxid: String,
    /// The number of its clients.
    pub connections: u64,
    /// The minimum, mean and maximum latency.
    pub latency: String,
}

/// The other servers that were asked. `None` stands for one that did not answer.
type Replies = BTreeMap<ServerId, Option<OtherServer>>;

/// Returns the status of the server and its ensemble, and the history.
#[must_use]
pub fn overview(facts: &Facts, samples: &[Sample], mode: &str, replies: &Replies) -> Value {
    let status = &facts.status;
    let series = |value: fn(&Sample) -> f64| {
        samples.iter().map(|sample| (value(sample) * 100.0).round() / 100.0).collect::<Vec<_>>()
    };
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "server": status.server.number(),
        "mode": mode,
        "serving": status.serving,
        "missing": status.missing.as_ref().map(ToString::to_string),
        "problems": facts.public_problems,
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
        "ensemble": ensemble(facts, mode, replies),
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
    })
}

/// Returns the known status of each server. The sources are this server's status, its learners if it is the leader, and
/// the `replies`.
fn ensemble(facts: &Facts, mode: &str, replies: &Replies) -> Vec<Value> {
    let status = &facts.status;
    let members = &status.members;
    let rows = members.members().map(|(id, member)| {
        let address = members.address(id).map(|line| line.quorum.to_string());
        let learner = status.learners.iter().find(|learner| learner.server == id);
        let result = replies.get(&id);
        let reply = result.and_then(Option::as_ref);
        let role = if id == status.server {
            mode.to_owned()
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
pub const MAX_ROWS: usize = 200;

/// Returns the lists of sessions and watches.
#[must_use]
pub fn lists(inspection: &Inspection) -> Value {
    let sessions: Vec<_> = inspection.sessions.iter().take(MAX_ROWS).map(session).collect();
    let by_path = by_path(&inspection.watches);
    let watches: Vec<_> = by_path
        .iter()
        .take(MAX_ROWS)
        .map(|(path, sessions)| json!({"path": path, "sessions": sessions}))
        .collect();
    json!({
        "sessions_more": inspection.sessions.len() > MAX_ROWS,
        "watches_more": by_path.len() > MAX_ROWS,
        "sessions": sessions,
        "watches": watches,
    })
}

/// Returns the sessions that watch each path.
#[must_use]
pub fn by_path(watches: &[WatchReport]) -> BTreeMap<&str, Vec<String>> {
    let mut by_path: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for report in watches {
        for path in &report.paths {
            by_path.entry(path.as_str()).or_default().push(hex(report.session.as_u64()));
        }
    }
    by_path
}

fn session(session: &SessionReport) -> Value {
    json!({
        "id": hex(session.session.as_u64()),
        "timeout_ms": session.timeout_millis,
        "here": session.is_attached,
        "ephemerals": session.ephemerals.iter().take(MAX_ROWS).map(ZnodePath::as_str).collect::<Vec<_>>(),
    })
}
