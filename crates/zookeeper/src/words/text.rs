//! The responses to four-letter words, in the formats that scripts parse.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use quorate::election::MissingVoters;
use quorate::peer::{Role, Status};
use quorate::types::{SessionId, ZnodePath, Zxid};

use super::{ConnectionReport, HostFacts, ServerReport, VERSION, Word};

/// The response to most words while the server serves no clients, not even read-only ones.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// Returns the response to `word`, in ZooKeeper's format. It changes nothing: for `crst` and `srst`, the caller resets the counters.
#[must_use]
pub fn response(word: Word, report: &ServerReport, host: &dyn HostFacts) -> String {
    match word {
        Word::Ruok => return "imok".to_owned(),
        Word::Envi => return environment(host),
        Word::Gtmk | Word::Stmk => return "0".to_owned(),
        _ => {}
    }
    let Some(status) = report.status.as_ref().filter(|status| status.serving || status.read_only) else {
        return match (word, report.status.as_ref().and_then(awaited_data)) {
            (Word::Isro, _) => "null".to_owned(),
            (Word::Srvr, Some(missing)) => format!("{NOT_SERVING}{missing}\n"),
            _ => NOT_SERVING.to_owned(),
        };
    };
    match word {
        Word::Isro => if status.read_only { "ro" } else { "rw" }.to_owned(),
        Word::Srvr => server_summary(report, status, None),
        Word::Stat => server_summary(report, status, Some(&report.connections)),
        Word::Mntr => metrics(report, status, host),
        Word::Conf if report.is_standalone => lines(host.configuration(), "="),
        Word::Conf => format!("{}membership: \n{}\n", lines(host.configuration(), "="), status.members),
        Word::Cons => {
            let mut text = String::new();
            for connection in &report.connections {
                put_connection(&mut text, connection, true);
            }
            text + "\n"
        }
        Word::Crst => "Connection stats reset.\n".to_owned(),
        Word::Srst => "Server stats reset.\n".to_owned(),
        Word::Dirs => {
            let (data, log) = host.directory_sizes();
            format!("datadir_size: {data}\nlogdir_size: {log}\n")
        }
        Word::Dump => dump(report),
        Word::Hash => format!("{:#x}\t{:016x}\n", status.applied.as_u64(), status.digest),
        Word::Wchc => watches_by_session(report),
        Word::Wchp => watches_by_path(report),
        Word::Wchs => watch_summary(report, status),
        Word::Ruok | Word::Envi | Word::Gtmk | Word::Stmk => String::new(),
    }
}

/// Returns the voters that a server without data is waiting for. ZooKeeper would bootstrap an ensemble instead, so `srvr` explains that.
fn awaited_data(status: &Status) -> Option<&MissingVoters> {
    status.missing.as_ref().filter(|missing| status.logged == Zxid::ZERO && !missing.without_data.is_empty())
}

fn mode(report: &ServerReport, status: &Status) -> String {
    if status.read_only {
        "read-only".to_owned()
    } else if report.is_standalone && status.role == Role::Leading {
        "standalone".to_owned()
    } else {
        status.role.to_string()
    }
}

/// Returns the version as ZooKeeper reports it. Monitors parse its date, but builds record none, so that they can be reproduced.
#[must_use]
pub fn version_line() -> String {
    format!("{VERSION}, built on 1970-01-01 00:00 UTC")
}

fn server_summary(
    report: &ServerReport,
    status: &Status,
    connections: Option<&[ConnectionReport]>,
) -> String {
    let mut text = format!("Zookeeper version: {}\n", version_line());
    if let Some(connections) = connections {
        text.push_str("Clients:\n");
        for connection in connections {
            put_connection(&mut text, connection, false);
        }
        text.push('\n');
    }
    let latency = &report.activity.latency;
    let _ = write!(
        text,
        "Latency min/avg/max: {}/{}/{}\nReceived: {}\nSent: {}\nConnections: {}\nOutstanding: {}\nZxid: {:#x}\n\
         Mode: {}\nNode count: {}\n",
        latency.min.as_millis(),
        decimal(latency.average_millis()),
        latency.max.as_millis(),
        report.activity.received,
        report.activity.sent,
        report.connection_count,
        report.outstanding,
        status.applied.as_u64(),
        mode(report, status),
        status.znodes,
    );
    text
}

fn put_connection(text: &mut String, connection: &ConnectionReport, full: bool) {
    let ConnectionReport { address, session, outstanding, activity, .. } = connection;
    let _ = write!(
        text,
        " /{address}[{}](queued={outstanding},recved={},sent={}",
        u8::from(*session != SessionId::NONE),
        activity.received,
        activity.sent
    );
    if full && *session != SessionId::NONE {
        let last = activity.last;
        let _ = write!(
            text,
            ",sid={session},lop={},est={},to={}",
            last.and_then(|last| last.op.name()).unwrap_or("NA"),
            connection.established_millis,
            connection.timeout_millis
        );
        if let Some(last) = last {
            let _ = write!(text, ",lcxid={:#x},lzxid={:#x}", last.xid, last.zxid.as_u64());
        }
        let latency = &activity.latency;
        let _ = write!(
            text,
            ",lresp={},llat={},minlat={},avglat={},maxlat={}",
            connection.answered_millis,
            latency.last.as_millis(),
            latency.min.as_millis(),
            latency.average_millis() as u64,
            latency.max.as_millis()
        );
    }
    text.push_str(")\n");
}

fn metrics(report: &ServerReport, status: &Status, host: &dyn HostFacts) -> String {
    let latency = &report.activity.latency;
    let mut pairs: Vec<(String, String)> = Vec::new();
    let mut put = |key: &str, value: String| pairs.push((format!("zk_{key}"), value));
    put("version", version_line());
    put("server_state", mode(report, status));
    put("avg_latency", decimal(latency.average_millis()));
    put("min_latency", latency.min.as_millis().to_string());
    put("max_latency", latency.max.as_millis().to_string());
    put("packets_received", report.activity.received.to_string());
    put("packets_sent", report.activity.sent.to_string());
    put("num_alive_connections", report.connection_count.to_string());
    put("outstanding_requests", report.outstanding.to_string());
    put("znode_count", status.znodes.to_string());
    put("watch_count", status.watches.to_string());
    put("ephemerals_count", report.inspection.ephemerals.to_string());
    put("approximate_data_size", report.inspection.data_size.to_string());
    put("global_sessions", status.sessions.to_string());
    put("local_sessions", "0".to_owned());
    put("connection_rejected", report.rejected.to_string());
    put("auth_failed_count", report.activity.auth_failed.to_string());
    put("uptime", report.uptime.as_millis().to_string());
    if !report.is_standalone {
        put("quorum_size", report.voters.to_string());
        put("peer_state", peer_state(status.role).to_owned());
    }
    if status.role == Role::Leading && !report.is_standalone {
        let synced = |voting| status.learners.iter().filter(|l| l.synced && l.voting == voting).count();
        put("learners", status.learners.len().to_string());
        put("synced_followers", synced(true).to_string());
        put("synced_observers", synced(false).to_string());
        put("synced_non_voting_followers", "0".to_owned());
        put("pending_syncs", status.learners.iter().filter(|learner| !learner.synced).count().to_string());
    }
    for (key, value) in host.metrics() {
        put(&key, value);
    }
    lines(pairs, "\t")
}

/// Returns the role and phase of a server, as ZooKeeper shows them in `mntr`.
#[must_use]
pub fn peer_state(role: Role) -> &'static str {
    match role {
        Role::Leading => "leading - broadcast",
        Role::Following => "following - broadcast",
        Role::Observing => "observing - broadcast",
        Role::Looking => "looking",
    }
}

fn environment(host: &dyn HostFacts) -> String {
    let mut pairs = vec![
        ("zookeeper.version".to_owned(), version_line()),
        ("os.name".to_owned(), std::env::consts::OS.to_owned()),
        ("os.arch".to_owned(), std::env::consts::ARCH.to_owned()),
    ];
    pairs.extend(host.environment());
    format!("Environment:\n{}", lines(pairs, "="))
}

fn dump(report: &ServerReport) -> String {
    let inspection = &report.inspection;
    let mut text = format!("SessionTracker dump:\nGlobal Sessions({}):\n", inspection.sessions.len());
    for known in &inspection.sessions {
        let _ = writeln!(text, "{}\t{}ms", known.session, known.timeout_millis);
    }
    let _ =
        write!(text, "ephemeral nodes dump:\nSessions with Ephemerals ({}):\n", inspection.ephemeral_owners);
    for known in inspection.sessions.iter().filter(|known| !known.ephemerals.is_empty()) {
        let _ = writeln!(text, "{}:", known.session);
        for path in &known.ephemerals {
            let _ = writeln!(text, "\t{path}");
        }
    }
    text
}

fn watches_by_session(report: &ServerReport) -> String {
    let mut text = String::new();
    for watched in &report.inspection.watches {
        let _ = writeln!(text, "{}", watched.session);
        for path in &watched.paths {
            let _ = writeln!(text, "\t{path}");
        }
    }
    text + "\n"
}

fn watches_by_path(report: &ServerReport) -> String {
    let mut paths: BTreeMap<&ZnodePath, Vec<SessionId>> = BTreeMap::new();
    for watched in &report.inspection.watches {
        for path in &watched.paths {
            paths.entry(path).or_default().push(watched.session);
        }
    }
    let mut text = String::new();
    for (path, sessions) in paths {
        let _ = writeln!(text, "{path}");
        for session in sessions {
            let _ = writeln!(text, "\t{session}");
        }
    }
    text + "\n"
}

fn watch_summary(report: &ServerReport, status: &Status) -> String {
    let watches = &report.inspection.watches;
    let paths: BTreeSet<&ZnodePath> = watches.iter().flat_map(|watched| &watched.paths).collect();
    format!(
        "{} connections watching {} paths\nTotal watches:{}\n",
        watches.len(),
        paths.len(),
        status.watches
    )
}

fn lines(pairs: Vec<(String, String)>, separator: &str) -> String {
    pairs.into_iter().fold(String::new(), |mut text, (key, value)| {
        let _ = writeln!(text, "{key}{separator}{value}");
        text
    })
}

/// Formats a number with one to four decimal places, as Java prints it.
fn decimal(number: f64) -> String {
    format!("{:?}", (number * 10_000.0).round() / 10_000.0)
}
