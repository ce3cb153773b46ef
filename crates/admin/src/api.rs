//! The status of the server and its ensemble, for the page.

use std::collections::BTreeMap;

use quorate::ServerId;
use serde_json::{Value, json};

use crate::facts::Facts;
use crate::json::hex;
use crate::members::{Condition, Verdict};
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
}

/// The other servers that have answered `srvr`.
type Replies = BTreeMap<ServerId, OtherServer>;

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
        "why_not_serving": (!status.serving).then(|| why_not_serving(facts)),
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

/// Returns the known status of each server. The `replies` only add to what the members report to each other, because a healthy
/// server may not answer `srvr`.
fn ensemble(facts: &Facts, mode: &str, replies: &Replies) -> Vec<Value> {
    let status = &facts.status;
    let members = &status.members;
    let rows = members.members().map(|(id, member)| {
        let address = members.address(id).map(|line| line.quorum.to_string());
        let learner = status.learners.iter().find(|learner| learner.server == id);
        let reply = replies.get(&id);
        let (health, role, reason) = match (facts.members.get(&id), reply) {
            (None, _) if status.serving => ("healthy", Some(mode.to_owned()), "it is serving"),
            (None, _) => ("not serving", Some(mode.to_owned()), why_not_serving(facts)),
            (Some(Verdict { condition: Condition::Unknown, .. }), Some(reply)) if is_member(reply) => {
                ("healthy", Some(reply.mode.clone()), "it responds at its client port")
            }
            (Some(Verdict { condition, reason }), _) => match condition {
                Condition::Healthy(role) => ("healthy", Some(role.to_string()), reason.as_str()),
                Condition::NotServing => ("not serving", None, reason.as_str()),
                Condition::Away => ("away", None, reason.as_str()),
                Condition::Unknown => ("unknown", None, reason.as_str()),
            },
        };
        let behind = learner.and_then(|learner| {
            let acknowledged = learner.acknowledged;
let logged = status.logged;
            (acknowledged.epoch() == logged.epoch())
                .then(|| logged.counter().saturating_sub(acknowledged.counter()))
        });
        json!({
            "id": id.number(),
            "me": id == status.server,
            "voting": member.voting,
            "weight": member.weight,
            "address": address,
            "health": health,
            "reason": reason,
            "role": role,
            "zxid": if id == status.server { Some(hex(status.applied.as_u64())) } else { reply.map(|reply| reply.zxid.clone()) },
            "connections": reply.map(|reply| reply.connections).or((id == status.server).then_some(status.clients)),
            "synced": learner.map(|learner| learner.synced),
            "behind": behind,
            "silent_ms": learner.map(|learner| learner.silent_for.as_millis() as u64),
        })
    });
    rows.collect()
}

fn why_not_serving(facts: &Facts) -> &str {
    facts.not_serving.as_ref().map_or("it has no connection to a quorum", |(_, reason)| reason)
}

/// Returns whether a server runs in an ensemble. A listed member may wrongly run alone.
fn is_member(reply: &OtherServer) -> bool {
    ["leader", "follower", "observer"].contains(&reply.mode.as_str())
}
