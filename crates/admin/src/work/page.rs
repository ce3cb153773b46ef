//! The work of all replicas, as JSON for the page. Times are in milliseconds since 1970.

use std::collections::{BTreeMap, BTreeSet};

use quorate::ZnodePath;
use quorate::client::NodeData;
use quorate::hooks::{Failures, JobStatus, QueueStatus, ShardsStatus, TermStatus, WorkReport};
use quorate::node::{Node, NodeStopped};
use serde_json::{Value, json};

use super::nodes::{Access, Nodes, read};
use super::replicas::{Answers, Replicas};
use super::waiting::oldest_due;
use crate::query::MAX_ROWS;
use crate::tree::BrowseError;
use crate::values::excerpt;

/// How many shards of one path are shown with their owners.
const MAX_SHARDS: u32 = 1_024;

/// What the replicas report about one path, each with its name.
type Statuses<'a, T> = Vec<(&'a str, &'a T)>;

/// The name of each replica, by the sessions in its process.
type Sessions<'a> = BTreeMap<String, &'a str>;

pub(crate) async fn collect(node: &Node, answers: &Answers) -> Result<Value, BrowseError> {
    let status = node.status().await?;
    if !status.serving {
        return Err(BrowseError::NotServing);
    }
    let replicas = answers.collect(node, &status.members).await;
    let mut sessions = Sessions::new();
    for (name, report) in &replicas.reports {
        sessions.extend(report.sessions.iter().map(|session| (session.to_string(), name.as_str())));
    }
    let mut jobs = Vec::new();
    let mut shards = Vec::new();
    let mut queues = Vec::new();
    for (path, statuses) in by_path(&replicas, |report| &report.jobs) {
        jobs.push(job(node, path, &statuses, &sessions).await?);
    }
    for (path, statuses) in by_path(&replicas, |report| &report.shards) {
        shards.push(shard_set(node, path, &statuses).await?);
    }
    for (path, statuses) in by_path(&replicas, |report| &report.queues) {
        queues.push(queue(node, path, &statuses, &sessions).await?);
    }
    let protected = jobs.iter().chain(&shards).chain(&queues).filter(|work| work.is_none()).count();
    let public = |all: Vec<Option<Value>>| Value::from_iter(all.into_iter().flatten());
    let troubled = replicas.reports.iter().filter(|(_, report)| report.problems > 0);
    Ok(json!({
        "now": node.clock().now().wall,
        "jobs": public(jobs),
        "shards": public(shards),
        "queues": public(queues),
        "protected": protected,
        "incomplete": {
            "jobs": is_incomplete(&replicas, |report| &report.jobs, |report| report.omitted.jobs),
            "shards": is_incomplete(&replicas, |report| &report.shards, |report| report.omitted.shards),
            "queues": is_incomplete(&replicas, |report| &report.queues, |report| report.omitted.queues),
        },
        "sessions": sessions,
        "unresponsive": replicas.unresponsive,
        "others_with_problems": troubled.map(|(name, _)| name).collect::<Vec<_>>(),
    }))
}

fn by_path<T>(
    replicas: &Replicas,
    table: fn(&WorkReport) -> &BTreeMap<ZnodePath, T>,
) -> Vec<(&ZnodePath, Statuses<'_, T>)> {
    let mut paths = BTreeMap::<_, Vec<_>>::new();
    for (name, report) in &replicas.reports {
        for (path, status) in table(report) {
            paths.entry(path).or_default().push((name.as_str(), status));
        }
    }
    paths.into_iter().take(MAX_ROWS).collect()
}

/// Returns whether a replica has omitted work of one kind, or all replicas together have more than the page shows.
fn is_incomplete<T>(
    replicas: &Replicas,
    table: fn(&WorkReport) -> &BTreeMap<ZnodePath, T>,
    has_omitted: fn(&WorkReport) -> bool,
) -> bool {
    let reports = || replicas.reports.iter().map(|(_, report)| report);
    let paths: BTreeSet<_> = reports().flat_map(|report| table(report).keys()).collect();
    paths.len() > MAX_ROWS || reports().any(has_omitted)
}

async fn job(
    node: &Node,
    path: &ZnodePath,
    statuses: &Statuses<'_, JobStatus>,
    sessions: &Sessions<'_>,
) -> Result<Option<Value>, NodeStopped> {
    let Some(job) = read(node, path, Access::Anyone, |nodes| nodes.job()).await? else { return Ok(None) };
    // A report can be older than the tree, so only the term of the actual holder is shown.
    let token = job.holder.as_ref().map(|holder| holder.stat.czxid);
    let term =
        statuses.iter().filter_map(|(_, status)| status.term.as_ref()).find(|term| Some(term.token) == token);
    let holder = job.holder.as_ref().map(|holder| {
        let session = holder.stat.ephemeral_owner.to_string();
        json!({
            "replica": sessions.get(&session),
            "session": session,
            "name": excerpt(holder),
            "token": holder.stat.czxid.to_string(),
            "since": term.map(|term| term.began),
            "state": term.map(|term| term.state),
        })
    });
    let is_history_known = term.is_some() || holder.is_none();
    Ok(Some(json!({
        "path": path,
        "holder": holder,
        "previous_term": is_history_known.then(|| previous_term(term, statuses)),
        "schedule": job.schedule,
        "overdue": job.is_overdue(node.clock().now().wall),
        "failures": total(statuses, |status| status.failures),
    })))
}

/// Returns how the term before the `current` one ended. An older term must not stand in for one whose holder has lost its memory.
fn previous_term(current: Option<&TermStatus>, statuses: &Statuses<'_, JobStatus>) -> Option<Value> {
    let previous = current.and_then(|term| term.previous);
    let ends = statuses.iter().filter_map(|(name, status)| Some((name, status.ended.as_ref()?)));
    let matching = ends.filter(|(_, ended)| previous.is_none_or(|session| session == ended.session));
    Some(match matching.max_by_key(|(_, ended)| ended.at) {
        Some((name, ended)) => {
            json!({"replica": name, "session": ended.session.to_string(), "ended": ended.at, "reason": ended.reason})
        }
        None => json!({
            "session": previous?.to_string(),
            "reason": "that process has exited or is not reporting; search the logs for its session",
        }),
    })
}

async fn shard_set(
    node: &Node,
    path: &ZnodePath,
    statuses: &Statuses<'_, ShardsStatus>,
) -> Result<Option<Value>, NodeStopped> {
    let read_owners = |nodes: &Nodes<'_>| {
        let count = nodes.shard_count()?;
        let mut owners = BTreeMap::<_, Vec<_>>::new();
        for shard in 0..count.min(MAX_SHARDS) {
            owners.entry(nodes.owner(shard)?).or_default().push(shard);
        }
        Ok((count, nodes.unowned_shards()?, owners))
    };
    let Some((count, unowned, owners)) = read(node, path, Access::Anyone, read_owners).await? else {
        return Ok(None);
    };
    let owners: Vec<_> =
        owners.iter().map(|(owner, shards)| json!({"owner": owner, "shards": shards})).collect();
    let mut failed = Vec::new();
    for (name, status) in statuses {
        for (shard, Failures { count, last, .. }) in &status.failed {
            failed.push(json!({"shard": shard, "replica": name, "count": count, "last": last}));
        }
    }
    Ok(Some(json!({"path": path, "count": count, "unowned": unowned, "owners": owners, "failed": failed})))
}

async fn queue(
    node: &Node,
    path: &ZnodePath,
    statuses: &Statuses<'_, QueueStatus>,
    sessions: &Sessions<'_>,
) -> Result<Option<Value>, NodeStopped> {
    let mut replicas = BTreeMap::new();
    for (replica, status) in statuses {
        replicas.extend(status.failed.iter().map(|name| (name.clone(), (*replica).to_owned())));
    }
    let oldest = oldest_due(node, path, node.clock().now().wall).await?;
    let read_items = move |nodes: &Nodes<'_>| {
        // Most names are outdated, because their items have succeeded or failed again since.
        let failed = replicas.iter().filter_map(|(name, replica)| {
            Some(json!({"name": name, "data": nodes.item(name)?, "replica": replica}))
        });
        let failed = Value::from_iter(failed);
        let oldest = oldest.map(|item| json!({"name": item.name, "since": item.since}));
        Ok((nodes.queue_depth()?, nodes.claimed_items()?, failed, oldest, nodes.oldest_claim()))
    };
    let Some((depth, claimed, failed, oldest, claim)) = read(node, path, Access::Anyone, read_items).await?
    else {
        return Ok(None);
    };
    let claim = claim.map(|(name, NodeData { stat, .. })| {
        let session = stat.ephemeral_owner.to_string();
        json!({"name": name, "since": stat.ctime, "replica": sessions.get(&session), "session": session})
    });
    Ok(Some(json!({
        "path": path,
        "depth": depth,
        "oldest_due": oldest,
        "in_progress": claimed,
        "oldest_claim": claim,
        "failures": total(statuses, |status| status.failures),
        "failed": failed,
    })))
}

/// Returns the number of failures on all replicas, with the time and the replica of the last one.
fn total<T>(statuses: &Statuses<'_, T>, failures: fn(&T) -> Failures) -> Value {
    let count: u64 = statuses.iter().map(|(_, status)| failures(status).count).sum();
    let (last, replica) =
        statuses.iter().filter_map(|(name, status)| Some((failures(status).last?, name))).max().unzip();
    json!({"count": count, "last": last, "replica": replica})
}
