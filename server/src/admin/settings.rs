use serde_json::{Map, Value, json};

use crate::config::{ServerPlan, ServerSettings};
use crate::disk;

/// Returns the settings of a server, under the names that the admin command `configuration` uses.
pub(super) fn json(settings: &ServerSettings, plan: &ServerPlan) -> Map<String, Value> {
    let lines = lines(settings, plan).into_iter();
    // The admin command and the four-letter word `conf` use different names for these settings.
    let name = |name: String| match name.as_str() {
        "clientPort" => "client_port".to_owned(),
        "secureClientPort" => "secure_client_port".to_owned(),
        "dataDir" => "data_dir".to_owned(),
        "dataLogDir" => "data_log_dir".to_owned(),
        "tickTime" => "tick_time".to_owned(),
        "maxClientCnxns" => "max_client_cnxns".to_owned(),
        "minSessionTimeout" => "min_session_timeout".to_owned(),
        "maxSessionTimeout" => "max_session_timeout".to_owned(),
        "serverId" => "server_id".to_owned(),
        _ => name,
    };
    lines
        .map(|(key, value)| {
            let value = value.parse::<i64>().map_or_else(|_| json!(value), |number| json!(number));
            (name(key), value)
        })
        .collect()
}

/// Returns the settings of a server, under the names that the four-letter word `conf` uses. They contain no secrets.
pub(crate) fn lines(settings: &ServerSettings, plan: &ServerPlan) -> Vec<(String, String)> {
    let [snapshots, log] = plan.directories.both();
    let mut lines: Vec<(&str, String)> = Vec::new();
    if let Some(listen) = &plan.clients.plain {
        lines.push(("clientPort", listen.port.to_string()));
    }
    if let Some(secure) = &plan.clients.secure {
        lines.push(("secureClientPort", secure.port.to_string()));
    }
    lines.extend([
        ("dataDir", snapshots.display().to_string()),
        ("dataDirSize", disk::size(&snapshots).to_string()),
        ("dataLogDir", log.display().to_string()),
        ("dataLogSize", disk::size(&log).to_string()),
        ("tickTime", settings.timing.tick.as_millis().to_string()),
        ("maxClientCnxns", settings.clients.per_address.to_string()),
        ("minSessionTimeout", settings.timing.session_min.as_millis().to_string()),
        ("maxSessionTimeout", settings.timing.session_max.as_millis().to_string()),
        ("serverId", plan.server().to_string()),
    ]);
    if !settings.ensemble.standalone
        && let Some(own) = settings.ensemble.servers.get(&plan.server().number())
    {
        lines.extend([
            ("initLimit", settings.timing.init_limit.to_string()),
            ("syncLimit", settings.timing.sync_limit.to_string()),
            ("electionAlg", "3".to_owned()),
            ("quorumPort", own.line.quorum.port.to_string()),
            ("peerType", u8::from(own.line.observer).to_string()),
        ]);
    }
    lines.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}
