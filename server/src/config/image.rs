//! Makes a configuration from the variables of ZooKeeper's official image.

use std::net::Ipv6Addr;

use super::{InvalidConfig, Problem, ServerSettings};

/// The first line of a written configuration. A file without it was mounted by the operator, and is used as it is.
pub(crate) const HEADING: &str = "# Written from the environment at each start.\n";

/// The variables that are one setting each, with the defaults of the official image. An empty one is left out.
const SETTINGS: [(&str, &str, &str); 11] = [
    ("ZOO_DATA_DIR", "dataDir", "/data"),
    ("ZOO_DATA_LOG_DIR", "dataLogDir", "/datalog"),
    ("ZOO_TICK_TIME", "tickTime", "2000"),
    ("ZOO_INIT_LIMIT", "initLimit", "5"),
    ("ZOO_SYNC_LIMIT", "syncLimit", "2"),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "autopurge.snapRetainCount", ""),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", "autopurge.purgeInterval", ""),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns", ""),
    ("ZOO_STANDALONE_ENABLED", "standaloneEnabled", ""),
    ("ZOO_ADMINSERVER_ENABLED", "admin.enableServer", ""),
    ("ZOO_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist", ""),
];

/// Returns whether the container reads this variable of the official image.
pub(crate) fn is_read(variable: &str) -> bool {
    matches!(variable, "ZOO_MY_ID" | "ZOO_SERVERS" | "ZOO_CFG_EXTRA" | "ZOO_CONF_DIR")
        || SETTINGS.iter().any(|(name, ..)| *name == variable)
}

/// Returns the text of `zoo.cfg`. `variable` returns the value of a variable, unless that is empty.
pub(crate) fn configuration(variable: impl Fn(&str) -> Option<String>) -> String {
    let servers = variable("ZOO_SERVERS").unwrap_or_default();
    let extra = variable("ZOO_CFG_EXTRA").unwrap_or_default();
    let is_extra = |key| extra.split_whitespace().any(|line| line.split('=').next() == Some(key));
    let mut text = HEADING.to_owned();
    for (name, key, default) in SETTINGS {
        let value = variable(name).unwrap_or_else(|| default.to_owned()).replace(['\r', '\n'], " ");
        text += &if value.is_empty() || is_extra(key) { String::new() } else { format!("{key}={value}\n") };
    }
    // Without ZOO_SERVERS, the official image always has this port. With them, it is added only if there would be no port at all.
    let has_port = is_extra("clientPort")
        || servers.contains(';')
        || !servers.is_empty() && is_extra("secureClientPort");
    if !has_port {
        text += "clientPort=2181\n";
    }
    // The chart passes the address that Kubernetes probes. An IPv4 pod keeps the default, which also serves `kubectl port-forward`.
    if let Some(Ok(ip)) = variable("QUORATE_POD_IP").map(|ip| ip.parse::<Ipv6Addr>())
        && !is_extra("metricsProvider.httpHost")
    {
        text += &format!("metricsProvider.httpHost={ip}\n");
    }
    servers.split_whitespace().chain(extra.split_whitespace()).fold(text, |text, line| text + line + "\n")
}

/// Returns the id of a server. `wanted` is `ZOO_MY_ID`, and `stored` is the text of `myid`.
pub(crate) fn server_id(
    settings: &ServerSettings,
    wanted: Option<String>,
    stored: Option<&str>,
    host: &str,
) -> Result<String, InvalidConfig> {
    let invalid = |error, fix| refusal("ZOO_MY_ID", error, fix);
    let wanted = match wanted.as_deref() {
        Some("hostname") => {
            let mut found = settings
                .ensemble
                .servers
                .iter()
                .filter(|(_, server)| is_host(&server.line.quorum.host, host));
            let error = || {
                invalid(
                    format!(
                        "cannot derive the server id, because no server or more than one has the host {host:?}"
                    ),
                    "correct ZOO_SERVERS, or write a number",
                )
            };
            let (Some((id, _)), None) = (found.next(), found.next()) else { return Err(error()) };
            Some(id.to_string())
        }
        _ => wanted,
    };
    match (stored.and_then(|text| text.split_whitespace().next()), wanted) {
        (Some(old), Some(wanted)) if old != wanted => Err(invalid(
            format!("the id is {wanted:?}, but the volume is that of server {old:?}"),
            "mount the right volume",
        )),
        (Some(old), _) => Ok(old.to_owned()),
        (None, wanted) => {
            let wanted = wanted.unwrap_or_else(|| "1".to_owned());
            match wanted.parse::<u64>() {
                Err(_) => {
                    Err(invalid(format!("{wanted:?} is not a server id"), "write a number, or `hostname`"))
                }
                Ok(id) if settings.ensemble.standalone || settings.ensemble.servers.contains_key(&id) => {
                    Ok(id.to_string())
                }
                Ok(id) => Err(invalid(format!("no server has the id {id}"), "correct it, or ZOO_SERVERS")),
            }
        }
    }
}

pub(crate) fn refusal(variable: &str, error: String, fix: &str) -> InvalidConfig {
    InvalidConfig(vec![Problem::missing(&variable.into(), error, fix)])
}

/// Returns whether two names have the same first label.
fn is_host(listed: &str, own: &str) -> bool {
    listed
        .split('.')
        .next()
        .zip(own.split('.').next())
        .is_some_and(|(listed, own)| listed.eq_ignore_ascii_case(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secure_port_removes_the_plain_one_only_where_the_official_image_has_none() {
        for (servers, extra, has_plain) in [
            ("", "secureClientPort=2281", true),
            ("", "secureClientPort=2281 clientPort=0", false),
            ("server.1=a:1:2", "secureClientPort=2281", false),
            ("server.1=a:1:2", "", true),
        ] {
            let given = [("ZOO_SERVERS", servers), ("ZOO_CFG_EXTRA", extra)];
            let text = configuration(|name| {
                given.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
            });
            assert_eq!(text.contains("\nclientPort=2181\n"), has_plain, "{text}");
        }
    }

    #[test]
    fn metrics_move_to_the_address_of_an_ipv6_pod_unless_their_host_is_set() {
        for (ip, extra, hosts) in [
            ("fd00::7", "", &["fd00::7"][..]),
            ("10.0.0.7", "", &[]),
            ("fd00::7", "metricsProvider.httpHost=::", &["::"]),
        ] {
            let text = configuration(|name| match name {
                "QUORATE_POD_IP" => Some(ip.to_owned()),
                "ZOO_CFG_EXTRA" => Some(extra.to_owned()),
                _ => None,
            });
            let found = text.lines().filter_map(|line| line.strip_prefix("metricsProvider.httpHost="));
            assert_eq!(Vec::from_iter(found), hosts);
        }
    }
}
