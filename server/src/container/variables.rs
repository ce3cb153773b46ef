//! Finds the variables that are meant for a different image of ZooKeeper. Without its `ZOOKEEPER_SERVERS`, a member would serve alone.

use std::path::Path;

use crate::config::{InvalidConfig, Problem, image};

/// The words in the names of the variables that must not be ignored, each with what replaces such a variable. The first match counts.
const REPLACEMENTS: [(&[&str], &str); 8] = [
    (&["SERVERS"], "write the members into ZOO_SERVERS, as in server.1=zk1:2888:3888;2181"),
    (&["ID", "MYID"], "write the id into ZOO_MY_ID"),
    (
        &["PEER_TYPE", "GROUPS", "WEIGHTS"],
        "write the roles into ZOO_SERVERS, and any group.N and weight.N into ZOO_CFG_EXTRA",
    ),
    (&["TLS_QUORUM", "SSL_QUORUM"], "write sslQuorum=true and the ssl.quorum.* settings into ZOO_CFG_EXTRA"),
    (
        &["TLS", "SSL", "SECURE"],
        "write secureClientPort, clientPort=0 and the ssl.* settings into ZOO_CFG_EXTRA",
    ),
    (
        &["QUORUM_AUTH", "QUORUM_LEARNER", "QUORUM_SERVER"],
        "write sslQuorum=true and the ssl.quorum.* settings into ZOO_CFG_EXTRA, so that the servers authenticate with certificates",
    ),
    (
        &["AUTH", "SASL", "KERBEROS", "JAAS", "CLIENT_USER", "USERS", "PASSWORD", "PASSWORDS"],
        "write java.security.auth.login.config and sessionRequireClientSASLAuth=true into ZOO_CFG_EXTRA",
    ),
    (&["CLIENT_PORT_ADDRESS"], "write clientPortAddress into ZOO_CFG_EXTRA"),
];

/// Refuses the unread variables that name members or turn on a protection, and warns of the others. No message has a value, because
/// that may be a password.
pub(super) fn check(file: &Path, is_mounted: bool) -> Result<(), InvalidConfig> {
    // A mounted configuration is used as it is.
    let place = if is_mounted {
        format!(". With the mounted {}, write those lines into that file instead", file.display())
    } else {
        String::new()
    };
    let mut problems = Vec::new();
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        match judge(&name, &value.to_string_lossy()) {
            Verdict::Accept => {}
            Verdict::Warn => {
tracing::warn!("the variable {name:?} has no effect; write that setting into ZOO_CFG_EXTRA{place}");
}
            Verdict::Refuse(replacement) => problems.push(Problem::missing(
                &name.escape_debug().to_string().into(),
                "this image does not read this variable, so the server would run with different members or without that protection",
                format!("remove it, and {replacement}{place}"),
            )),
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(InvalidConfig(problems)) }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Accept,
    Warn,
    Refuse(&'static str),
}

fn judge(name: &str, value: &str) -> Verdict {
    let Some(setting) = name.strip_prefix("ZOO_").or_else(|| name.strip_prefix("ZOOKEEPER_")) else {
        return Verdict::Accept;
    };
    let value = value.trim();
    if value.is_empty() || image::is_read(name) || is_service_link(name, value) {
        return Verdict::Accept;
    }
    let is_off = ["false", "no", "off", "none"].iter().any(|off| value.eq_ignore_ascii_case(off));
    let setting = format!("_{setting}_");
    let is_named = |words: &[&str]| words.iter().any(|word| setting.contains(&format!("_{word}_")));
    match REPLACEMENTS.iter().find(|(words, _)| is_named(words)) {
        Some((_, replacement)) if !is_off => Verdict::Refuse(replacement),
        _ => Verdict::Warn,
    }
}

/// Returns whether Kubernetes or Docker sets such a variable for a service or a linked container, such as one named `zookeeper-tls`.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_address = name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT");
    let is_url = name.ends_with("_PORT") && value.contains("://");
    let is_of_one_port = name
        .rsplit_once("_PORT_")
        .is_some_and(|(_, rest)| rest.starts_with(|first: char| first.is_ascii_digit()));
    let is_of_container = name.contains("_ENV_") || name.ends_with("_NAME") && value.starts_with('/');
    is_address || is_url || is_of_one_port || is_of_container
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn members_and_protections_are_refused_with_their_replacement() {
        for (name, value, replacement) in [
            ("ZOOKEEPER_SERVERS", "zk1:2888:3888", "ZOO_SERVERS"),
            ("ZOOKEEPER_SERVER_ID", "0", "ZOO_MY_ID"),
            ("ZOO_SERVER_ID", "2", "ZOO_MY_ID"),
            ("ZOO_PEER_TYPE", "observer", "ZOO_SERVERS"),
            ("ZOO_TLS_CLIENT_ENABLE", "true", "secureClientPort"),
            ("ZOOKEEPER_SECURE_CLIENT_PORT", "2281", "secureClientPort"),
            ("ZOO_TLS_QUORUM_ENABLE", "yes", "sslQuorum"),
            ("ZOOKEEPER_SSL_QUORUM", "true", "sslQuorum"),
            ("ZOO_ENABLE_QUORUM_AUTH", "yes", "sslQuorum"),
            ("ZOO_ENABLE_AUTH", "yes", "sessionRequireClientSASLAuth"),
            ("ZOO_SERVER_PASSWORDS", "secret", "login.config"),
            ("ZOOKEEPER_AUTH_PROVIDER_SASL", "Provider", "login.config"),
            ("ZOOKEEPER_CLIENT_PORT_ADDRESS", "127.0.0.1", "clientPortAddress"),
        ] {
            let verdict = judge(name, value);
            assert_matches!(verdict, Verdict::Refuse(text) if text.contains(replacement),
                "{name}: {verdict:?}");
        }
    }

    #[test]
    fn other_settings_and_those_that_are_off_get_a_warning() {
        for (name, value) in [
            ("ZOO_PORT", "2182"),
            ("ZOO_PORT_NUMBER", "2182"),
            ("ZOOKEEPER_CLIENT_PORT", "2182"),
            ("ZOO_PID_FILE", "/run/zk"),
            ("ZOO_USER", "zookeeper"),
            ("ZOO_ENABLE_AUTH", "no"),
            ("ZOO_TLS_CLIENT_ENABLE", " False"),
            ("ZOO_TLS_CLIENT_AUTH", "none"),
        ] {
            assert_eq!(judge(name, value), Verdict::Warn, "{name}={value}");
        }
    }

    #[test]
    fn own_variables_and_those_for_a_service_of_any_name_are_accepted() {
        for (name, value) in [
            ("ZOOKEEPER_SERVERS", ""),
            ("ZOO_MY_ID", "1"),
            ("ZOO_TICK_TIME", "500"),
            ("ZOOM_AUTH", "2"),
            ("ZOO_PORT", "tcp://10.0.0.1:2181"),
            ("ZOOKEEPER_SECURE_CLIENT_PORT", "tcp://10.0.0.1:2281"),
            ("ZOOKEEPER_SERVERS_SERVICE_HOST", "10.0.0.1"),
            ("ZOOKEEPER_SERVICE_PORT_TLS", "2281"),
            ("ZOOKEEPER_TLS_PORT_2281_TCP_PORT", "2281"),
            ("ZOO_AUTH_PORT_2181_TCP_PROTO", "tcp"),
            ("ZOOKEEPER_TLS_NAME", "/app/zookeeper-tls"),
            ("ZOO_2_ENV_ZOO_SERVERS", "server.1=a:1:2"),
        ] {
            assert_eq!(judge(name, value), Verdict::Accept, "{name}={value}");
        }
    }
}
