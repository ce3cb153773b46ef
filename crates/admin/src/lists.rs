//! The lists of sessions, ephemeral nodes and watches, one page at a time.

use std::collections::BTreeMap;

use quorate::ZnodePath;
use quorate::peer::{SessionReport, WatchReport};
use serde_json::{Value, json};

use crate::facts::Facts;
use crate::json::hex;
use crate::query::Parameters;
use crate::tree::BrowseError;

/// How many ephemeral nodes the row of a session has. The list of ephemeral nodes has them all.
const EPHEMERALS_PER_SESSION: usize = 20;

/// Returns the pages of the three lists that `query` selects, or why the server cannot know them.
#[must_use]
pub fn lists(facts: &Facts, query: Parameters<'_>) -> Value {
    if !facts.status.serving {
        return json!({"unavailable": BrowseError::NotServing.to_string()});
    }
    let inspection = &facts.inspection;
    let mut sessions = query.selection("sessions");
    let mut ephemerals = query.selection("ephemerals");
    for report in &inspection.sessions {
        let is_match = sessions.matches(&hex(report.session.as_u64()));
        sessions.offer(report, is_match);
        let is_owner_match = ephemerals.matches(&hex(report.session.as_u64()));
        for path in &report.ephemerals {
            let is_match = is_owner_match || ephemerals.matches(path.as_str());
            ephemerals.offer((path, report.session), is_match);
        }
    }
    let mut watches = query.selection("watches");
    for (path, watchers) in by_path(&inspection.watches) {
        let is_match = watches.matches(path) || watchers.iter().any(|session| watches.matches(session));
        watches.offer((path, watchers), is_match);
    }
    let (sessions, of_sessions) = sessions.page(session);
    let (ephemerals, of_ephemerals) =
        ephemerals.page(|(path, owner)| json!({"path": path, "session": hex(owner.as_u64())}));
    let (watches, of_watches) = watches.page(|(path, watchers)| json!({"path": path, "sessions": watchers}));
    json!({
        "sessions": sessions,
        "ephemerals": ephemerals,
        "watches": watches,
        "pages": {"sessions": of_sessions, "ephemerals": of_ephemerals, "watches": of_watches},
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
    let first = session.ephemerals.iter().take(EPHEMERALS_PER_SESSION).map(ZnodePath::as_str);
    json!({
        "id": hex(session.session.as_u64()),
        "timeout_ms": session.timeout_millis,
        "here": session.is_attached,
        "ephemerals": Value::from_iter(first),
        "ephemeral_count": session.ephemerals.len(),
    })
}
