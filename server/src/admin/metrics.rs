use std::fmt::Write as _;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use quorate::peer::EnsembleProblem;
use serde_json::{Map, Value, json};

use super::facts::Facts;
use super::{Admin, disk};
use crate::observe::{Summary, Totals};

/// A metric, with ZooKeeper's name for it if ZooKeeper has this metric too.
pub(super) struct Metric {
    name: &'static str,
    help: &'static str,
    value: Measure,
}

enum Measure {
    Gauge(f64),
    Counter(u64),
    Summary(Summary),
}

/// Handles `GET /metrics`.
pub(super) async fn show(State(admin): State<Arc<Admin>>) -> Response {
    match Facts::collect(&admin).await {
        Ok(facts) => {
            let kind = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
            (kind, text(&collect(&facts))).into_response()
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response(),
    }
}

/// Returns all current metrics of a server.
pub(super) fn collect(facts: &Facts) -> Vec<Metric> {
    let mut metrics = gauges(facts);
    metrics.extend(leader_metrics(facts));
    metrics.extend(total_metrics(&facts.totals));
    metrics
}

fn gauge(name: &'static str, help: &'static str, value: f64) -> Metric {
    Metric { name, help, value: Measure::Gauge(value) }
}

fn counter(name: &'static str, help: &'static str, value: u64) -> Metric {
    Metric { name, help, value: Measure::Counter(value) }
}

fn gauges(facts: &Facts) -> Vec<Metric> {
    let (status, report) = (&facts.status, &facts.report);
    let latency = &report.activity.latency;
    let millis = |duration: std::time::Duration| duration.as_secs_f64() * 1_000.0;
    let voters = status.members.members().filter(|(_, member)| member.voting).count();
    let foreign = facts.problems.iter().map(|problem| match problem {
        EnsembleProblem::OtherEnsemble { servers, .. } => servers.len(),
        _ => 0,
    });
    let mut metrics = vec![
        gauge("avg_latency", "Mean milliseconds from a request to its reply", latency.average_millis()),
        gauge("min_latency", "Minimum milliseconds from a request to its reply", millis(latency.min)),
        gauge("max_latency", "Maximum milliseconds from a request to its reply", millis(latency.max)),
        counter("packets_received", "Requests from clients", report.activity.received),
        counter("packets_sent", "Replies and events to clients", report.activity.sent),
        gauge("num_alive_connections", "Connections from clients", report.connection_count as f64),
        counter("connection_rejected", "Connections rejected because of a connection limit", report.rejected),
        counter("auth_failed_count", "Failed authentications", report.activity.auth_failed),
        gauge("ephemerals_count", "Ephemeral nodes", report.inspection.ephemerals as f64),
        gauge(
            "approximate_data_size",
            "Total size of names and data in bytes",
            report.inspection.data_size as f64,
        ),
        gauge("local_sessions", "Local sessions; always 0", 0.0),
        gauge("uptime", "Milliseconds since the server started", facts.up.as_millis() as f64),
        gauge("znode_count", "Nodes in the tree", status.znodes as f64),
        gauge("watch_count", "Watches of this server's clients", status.watches as f64),
        gauge("global_sessions", "Sessions in the ensemble", status.sessions as f64),
        gauge("outstanding_requests", "Requests without a reply", report.outstanding as f64),
        gauge(
            "serving",
            "1 while this server serves clients, otherwise 0",
            f64::from(u8::from(status.serving)),
        ),
        gauge("epoch", "Last epoch in which this server was fully synced", f64::from(status.epoch.number())),
        gauge(
            "problems",
            "Conditions that only an operator can end; the log says what to do",
            facts.problems.len() as f64,
        ),
        gauge(
            "other_ensemble_servers",
            "Listed servers with the data of another ensemble",
            foreign.sum::<usize>() as f64,
        ),
        gauge("quorum_size", "Voters of the ensemble, connected or not", voters as f64),
        gauge(
            "configured_members_differ",
            "1 while the list that this server was started with differs from the members, otherwise 0",
            f64::from(u8::from(facts.members_differ)),
        ),
        gauge(
            "feature_level",
            "Version of messages and transactions that all servers support",
            f64::from(status.feature_level),
        ),
    ];
    metrics.extend(file_metrics());
    metrics
}

fn file_metrics() -> Vec<Metric> {
    let mut metrics = Vec::new();
    if let Some(open) = disk::open_files() {
        metrics.push(gauge("open_file_descriptor_count", "Open files and sockets", open as f64));
    }
    if let Some(max) = disk::max_open_files() {
        metrics.push(gauge("max_file_descriptor_count", "Limit for open files and sockets", max as f64));
    }
    metrics
}

fn leader_metrics(facts: &Facts) -> Vec<Metric> {
    let Some(since) = facts.totals.leading_since else { return Vec::new() };
    let learners = &facts.status.learners;
    let synced =
        |voting| learners.iter().filter(|learner| learner.synced && learner.voting == voting).count();
    let behind = learners.iter().filter(|learner| !learner.synced).count() as f64;
    vec![
        gauge(
            "leader_uptime",
            "Milliseconds since this server became the leader",
            facts.now.time.since(since).as_millis() as f64,
        ),
        gauge("learners", "Connected learners", learners.len() as f64),
        gauge("synced_followers", "Synced followers", synced(true) as f64),
        gauge("synced_observers", "Synced observers", synced(false) as f64),
        gauge("synced_non_voting_followers", "Synced non-voting followers; always 0", 0.0),
        gauge("pending_syncs", "Learners that are being synchronised", behind),
    ]
}

/// Returns the metrics that this program adds to the four-letter word `mntr`: the file descriptor counts and `totals`.
pub(crate) fn own_metrics(totals: &Totals) -> Map<String, Value> {
    let mut metrics = file_metrics();
    metrics.extend(total_metrics(totals));
    json(&metrics)
}

fn total_metrics(totals: &Totals) -> Vec<Metric> {
    let summary =
        |name, help, summary: &Summary| Metric { name, help, value: Measure::Summary(summary.clone()) };
    vec![
        summary("readlatency", "Milliseconds from the arrival of a read to its reply", &totals.reads),
        summary("updatelatency", "Milliseconds from the arrival of a write to its reply", &totals.updates),
        summary("fsynctime", "Milliseconds to sync a batch of the log to disk", &totals.fsync),
        summary("sync_processor_batch_size", "Transactions per batch of the log", &totals.batch),
        summary("snapshottime", "Milliseconds to save a snapshot", &totals.snapshot),
        summary("election_time", "Milliseconds until an election is decided", &totals.election),
        summary(
            "unavailable_time",
            "Milliseconds during which the server did not serve clients",
            &totals.unavailable,
        ),
        counter("snapshot_error_count", "Snapshots that could not be saved", totals.snapshot_errors),
        counter("looking_count", "Elections started", totals.looking),
        counter("proposal_count", "Transactions proposed as leader", totals.proposals),
        counter("commit_count", "Committed transactions", totals.commits),
        counter("diff_count", "Learners synchronised with a part of the log", totals.diffs),
        counter("snap_count", "Learners synchronised with a snapshot", totals.snaps),
        counter("connection_request_count", "Requests for a session", totals.connects),
        counter(
            "stale_sessions_expired",
            "Sessions that this server expired while it was the leader",
            totals.expired,
        ),
        counter("node_created_watch_count", "Watch events for created nodes", totals.created_events),
        counter("node_deleted_watch_count", "Watch events for deleted nodes", totals.deleted_events),
        counter("node_changed_watch_count", "Watch events for changed data", totals.changed_events),
        counter("node_children_watch_count", "Watch events for changed children", totals.children_events),
    ]
}

/// Returns the metrics in the text format of Prometheus.
pub(super) fn text(metrics: &[Metric]) -> String {
    let mut text = String::new();
    for Metric { name, help, value } in metrics {
        let kind = match value {
            Measure::Gauge(_) => "gauge",
            Measure::Counter(_) => "counter",
            Measure::Summary(_) => "summary",
        };
        // Writing to a string does not fail.
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        let _ = match value {
            Measure::Gauge(value) => writeln!(text, "{name} {value}"),
            Measure::Counter(value) => writeln!(text, "{name} {value}"),
            Measure::Summary(summary) => {
                for (quantile, value) in quantiles(summary) {
                    let _ = writeln!(text, "{name}{{quantile=\"{quantile}\"}} {value}");
                }
                writeln!(text, "{name}_count {}\n{name}_sum {}", summary.count(), summary.sum())
            }
        };
    }
    text
}

/// Returns the metrics as the command `monitor` shows them.
pub(super) fn json(metrics: &[Metric]) -> Map<String, Value> {
    let mut map = Map::new();
    for Metric { name, value, .. } in metrics {
        match value {
            Measure::Gauge(value) => drop(map.insert((*name).to_owned(), json_number(*value))),
            Measure::Counter(value) => drop(map.insert((*name).to_owned(), json!(value))),
            Measure::Summary(summary) => {
                map.insert(format!("avg_{name}"), json!(summary.mean()));
                map.insert(format!("max_{name}"), json!(summary.max()));
                map.insert(format!("cnt_{name}"), json!(summary.count()));
                map.insert(format!("sum_{name}"), json!(summary.sum()));
                for (quantile, value) in quantiles(summary) {
                    let percent = quantile.trim_start_matches("0.");
                    let percent = if percent == "5" { "50" } else { percent };
                    map.insert(format!("p{percent}_{name}"), json!(value));
                }
            }
        }
    }
    map
}

/// Returns the value as a JSON number. Whole numbers have no decimal point.
fn json_number(value: f64) -> Value {
    if value.fract() == 0.0 && value.abs() < 9e15 { json!(value as i64) } else { json!(value) }
}

fn quantiles(summary: &Summary) -> Vec<(&'static str, f64)> {
    let names = ["0.5", "0.95", "0.99", "0.999"];
    let values = summary.quantiles([0.5, 0.95, 0.99, 0.999]);
    values.map_or_else(Vec::new, |values| names.into_iter().zip(values).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_is_written_in_the_format_of_prometheus() {
        let mut durations = Summary::default();
        (1..=100).for_each(|value| durations.add(f64::from(value)));
        let metrics = [
            Metric { name: "fsynctime", help: "How long", value: Measure::Summary(durations) },
            gauge("uptime", "Since", 7.0),
        ];
        assert_eq!(
            text(&metrics),
            "# HELP fsynctime How long\n# TYPE fsynctime summary\nfsynctime{quantile=\"0.5\"} 51\n\
             fsynctime{quantile=\"0.95\"} 95\nfsynctime{quantile=\"0.99\"} 99\nfsynctime{quantile=\"0.999\"} 100\n\
             fsynctime_count 100\nfsynctime_sum 5050\n# HELP uptime Since\n# TYPE uptime gauge\nuptime 7\n"
        );
        let map = json(&metrics);
        assert_eq!((&map["avg_fsynctime"], &map["uptime"]), (&json!(50.5), &json!(7)));
        for name in ["p50_fsynctime", "p95_fsynctime", "p99_fsynctime", "p999_fsynctime", "max_fsynctime"] {
            assert!(map.contains_key(name), "{name}");
        }
    }
}
