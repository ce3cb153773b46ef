//! Adds the metrics of the program's connections and of its process to those of every server.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use quorate_admin::parts::metrics::{self, Metric, counter, gauge, total_metrics};
use quorate_admin::parts::metrics_response;
use serde_json::{Map, Value};

use super::Admin;
use super::facts::Facts;
use crate::disk;
use crate::log_writer::lost_lines;
use crate::observe::Totals;

/// Handles `GET /metrics`.
pub(super) async fn show(State(admin): State<Arc<Admin>>) -> Response<String> {
    metrics_response(Facts::collect(&admin).await.map(|facts| metrics::text(&collect(&facts))))
}

/// Returns all current metrics of a server.
pub(super) fn collect(facts: &Facts) -> Vec<Metric> {
    let report = &facts.report;
    let latency = &report.activity.latency;
    let millis = |duration: std::time::Duration| duration.as_secs_f64() * 1_000.0;
    let mut all = vec![
        gauge("avg_latency", "Mean milliseconds from a request to its reply", latency.average_millis()),
        gauge("min_latency", "Minimum milliseconds from a request to its reply", millis(latency.min)),
        gauge("max_latency", "Maximum milliseconds from a request to its reply", millis(latency.max)),
        counter("packets_received", "Requests from clients", report.activity.received),
        counter("packets_sent", "Replies and events to clients", report.activity.sent),
        gauge("num_alive_connections", "Connections from clients", report.connection_count as f64),
        counter("connection_rejected", "Connections rejected because of a connection limit", report.rejected),
        counter("auth_failed_count", "Failed authentications", report.activity.auth_failed),
        gauge("outstanding_requests", "Requests without a reply", report.outstanding as f64),
        gauge(
            "configured_members_differ",
            "1 while the list that this server was started with differs from the members, otherwise 0",
            f64::from(u8::from(facts.members_differ)),
        ),
        gauge(
            "free_disk_bytes",
            "Free bytes on the disk of the data or of the log, whichever has fewer",
            facts.free_disk as f64,
        ),
        gauge(
            "total_disk_bytes",
            "Size in bytes of the disk of the data or of the log, whichever is larger",
            facts.disk_size as f64,
        ),
        counter("lost_log_lines", "Lines of the log that could not be written", lost_lines()),
    ];
    all.extend(file_metrics());
    all.extend(metrics::collect(facts));
    all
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

/// Returns the metrics that this program adds to the four-letter word `mntr`: the file descriptor counts and `totals`.
pub(crate) fn own_metrics(totals: &Totals) -> Map<String, Value> {
    let mut own = file_metrics();
    own.extend(total_metrics(totals));
    metrics::json(&own)
}
