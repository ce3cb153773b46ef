//! Lists the known configuration keys, explains why some have no effect, and suggests corrections for misspelt keys.

use strsim::levenshtein;

use super::properties::parse_flag;

/// The keys that the parser reads, each with an example value. A name that ends with a dot is a prefix: `server.`
/// covers `server.1`.
const IMPLEMENTED: &[(&str, &str)] = &[
    ("DigestAuthenticationProvider.superDigest", "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="),
    ("X509AuthenticationProvider.superUser", "CN=admin,O=example"),
    ("4lw.commands.whitelist", "srvr, ruok, mntr"),
    ("admin.commandURL", "/commands"),
    ("admin.enableServer", "true"),
    ("admin.serverAddress", "127.0.0.1"),
    ("admin.serverPort", "8080"),
    ("autopurge.purgeInterval", "1"),
    ("autopurge.snapRetainCount", "3"),
    ("backup.dir", "/var/backups/quorate"),
    ("backup.interval", "24"),
    ("backup.retainCount", "7"),
    ("clientPort", "2181"),
    ("clientPortAddress", "127.0.0.1"),
    ("clientPortListenBacklog", "4096"),
    ("clusterId", "1"),
    ("commitLogCount", "10000"),
    ("dataDir", "/var/lib/quorate"),
    ("dataLogDir", "/var/lib/quorate-log"),
    ("db.autocreate", "true"),
    ("dynamicConfigFile", "/etc/quorate/zoo.cfg.dynamic"),
    ("electionAlg", "3"),
    ("extendedTypesEnabled", "true"),
    ("group.", "1:2:3"),
    ("initLimit", "10"),
    ("jute.maxbuffer", "1048575"),
    ("maxClientCnxns", "60"),
    ("maxClientIdentities", "64"),
    ("maxClientWatches", "1000000"),
    ("maxCnxns", "10000"),
    ("maxRequestWork", "1048576"),
    ("maxSessionTimeout", "40000"),
    ("maxWatchEvents", "60000"),
    ("maxWatchedPathsInKb", "262144"),
    ("metricsProvider.className", "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"),
    ("metricsProvider.exportJvmInfo", "false"),
    ("metricsProvider.httpHost", "127.0.0.1"),
    ("metricsProvider.httpPort", "7000"),
    ("minSessionTimeout", "4000"),
    ("peerType", "observer"),
    ("preAllocSize", "4096"),
    ("quorumInsecureTrustedNetwork", "true"),
    ("quorumListenOnAllIPs", "false"),
    ("readonlymode.enabled", "false"),
    ("reconfigEnabled", "false"),
    ("secureClientPort", "2281"),
    ("secureClientPortAddress", "127.0.0.1"),
    ("server.", "host:2888:3888"),
    ("snapCount", "100000"),
    ("snapSizeLimitInKb", "262144"),
    ("ssl.clientAuth", "need"),
    ("ssl.keyStore.location", "/etc/quorate/server.pem"),
    ("ssl.keyStore.type", "PEM"),
    ("ssl.quorum.clientAuth", "need"),
    ("ssl.quorum.keyStore.location", "/etc/quorate/peer.pem"),
    ("ssl.quorum.keyStore.type", "PEM"),
    ("ssl.quorum.trustStore.location", "/etc/quorate/peers-ca.pem"),
    ("ssl.quorum.trustStore.type", "PEM"),
    ("ssl.trustStore.location", "/etc/quorate/clients-ca.pem"),
    ("ssl.trustStore.type", "PEM"),
    ("sslQuorum", "true"),
    ("standaloneEnabled", "true"),
    ("syncLimit", "5"),
    ("tickTime", "2000"),
    ("weight.", "1"),
    ("znode.container.checkIntervalMs", "60000"),
];

/// Keys that enable a security feature which quorate does not have. Such a key is refused unless it is set to false: the
/// operator must decide to run without the feature.
const UNSUPPORTED_PROTECTION: &[&str] = &[
    "audit.enable",
    "enforce.auth.enabled",
    "fips-mode",
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
    "sessionRequireClientSASLAuth",
    "ssl.crl",
    "ssl.ocsp",
    "ssl.quorum.crl",
    "ssl.quorum.ocsp",
];

/// Keys that are accepted but have no effect, each with the reason. A name that ends with `.` or `_` is matched as a prefix,
/// and so is `largeRequest`.
const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("admin.idleTimeout", "the admin server has a fixed timeout for idle connections"),
    ("authProvider.", "the schemes are world, auth, digest, ip and, over TLS, x509; others cannot be added"),
    ("clientTcpKeepAlive", "the heartbeats of a session show whether its client is alive"),
    ("closeSessionTxn.enabled", "every server knows the ephemeral nodes of each session"),
    ("cnxTimeout", "a server keeps trying to connect until its peers answer"),
    ("commitProcessor.", "quorate does not have these threads"),
    ("connectToLearnerMasterLimit", "`initLimit` is used"),
    ("connection_throttle_", "connections are limited by maxClientCnxns and maxCnxns"),
    ("digest.enabled", "the digest is always kept and compared"),
    ("electionPortBindRetry", "quorate opens no election port, because elections use the quorum port"),
    ("flushDelay", "writes are batched automatically while the disk is busy"),
    ("forceSync", "writes are always on the disk before they are acknowledged"),
    ("enforceQuota", "hard quotas are always enforced"),
    ("fsync.warningthresholdms", "the metric `fsynctime` shows how long syncs take"),
    (
        "globalOutstandingLimit",
        "requests are limited for each connection, and at the leader by number and size",
    ),
    ("jvm.", "quorate does not use a Java virtual machine"),
    ("largeRequest", "requests are limited by jute.maxbuffer"),
    ("leaderServes", "a leader always serves clients"),
    ("learner.", "quorate has no such settings for learners"),
    ("localSessionsEnabled", "all sessions are global"),
    ("localSessionsUpgradingEnabled", "all sessions are global"),
    ("maxBatchSize", "writes are batched automatically while the disk is busy"),
    ("maxGetChildrenResponseCacheSize", "there is no cache of responses"),
    ("maxResponseCacheSize", "there is no cache of responses"),
    ("maxWriteQueuePollTime", "writes are batched automatically while the disk is busy"),
    ("multiAddress.", "the first address of each server is used"),
    ("netty.", "quorate does not use Netty"),
    ("nio.", "quorate does not have these threads"),
    ("observer.", "quorate has no such settings for observers"),
    ("observerMasterPort", "observers connect to the leader"),
    ("portUnification", "TLS has its own port, secureClientPort"),
    ("quorumCnxnTimeoutMs", "the timeout for peers is syncLimit ticks"),
    ("request_throttle_", "requests are limited for each connection, and at the leader by number and size"),
    ("serverCnxnFactory", "there is only one kind of listener"),
    ("skipACL", "ACLs are always checked"),
    ("snapshot.", "there is only one snapshot format"),
    ("snapshotSizeFactor", "a learner gets the missing part of the log as long as the leader still has it"),
    ("ssl.ciphersuites", "the cipher suites of rustls are used"),
    ("ssl.enabledProtocols", "TLS 1.2 and 1.3 are used"),
    ("ssl.handshakeDetectionTimeoutMillis", "the handshake has a fixed timeout"),
    ("ssl.hostnameVerification", "host names in client certificates are never checked"),
    ("ssl.protocol", "TLS 1.2 and 1.3 are used"),
    ("ssl.quorum.ciphersuites", "the cipher suites of rustls are used"),
    ("ssl.quorum.enabledProtocols", "TLS 1.3 is used"),
    (
        "ssl.quorum.hostnameVerification",
        "a peer's certificate is checked for server-<id>.<cluster>.quorate, not for its host name",
    ),
    ("ssl.quorum.protocol", "TLS 1.3 is used"),
    ("sslQuorumReloadCertFiles", "to reload the certificates, send SIGHUP to the server"),
    ("syncEnabled", "observers keep a log like all servers"),
    ("tcpKeepAlive", "servers send each other heartbeats"),
    ("throttledOpWaitTime", "requests are limited for each connection, and at the leader by number and size"),
    ("txnLogSizeLimitInKb", "the size of a log segment is fixed at 64 MiB"),
    ("watchManagerName", "there is only one kind of watch manager"),
    ("znode.container.", "an empty container is removed after znode.container.checkIntervalMs"),
];

/// The result of [`check_unused`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum KeyCheck {
    /// The key is accepted with this warning.
    Warn(String),
    /// The key is refused.
    Refuse {
        /// What is wrong.
        error: String,
        /// What to write instead.
        fix: String,
    },
}

/// Returns an example value for the key.
pub(super) fn example(key: &str) -> Option<&'static str> {
    IMPLEMENTED.iter().find(|(name, _)| *name == key).map(|(_, example)| *example)
}

/// Classifies a key that the parser did not read: it has no effect, is unknown, or enables a security feature which
/// quorate does not have.
pub(super) fn check_unused(key: &str, value: &str) -> KeyCheck {
    if UNSUPPORTED_PROTECTION.contains(&key) {
        return match parse_flag(value) {
            Some(false) => KeyCheck::Warn(format!("`{key}` is off; quorate does not support it anyway")),
            _ => KeyCheck::Refuse {
                error: "quorate does not support this, and ignoring it would weaken your security".to_owned(),
                fix: format!("if you do not need it, remove the line or write {key}=false"),
            },
        };
    }
    if is_encrypted_key(key) {
        return KeyCheck::Refuse {
            error: "private keys with a password are not supported".to_owned(),
            fix: "decrypt the PEM file (openssl pkey -in … -out …), protect it with file permissions, and remove the \
                  line"
                .to_owned(),
        };
    }
    let matches = |name: &str| {
        name == key || (name.ends_with(['.', '_']) || name == "largeRequest") && key.starts_with(name)
    };
    if let Some((_, why)) = WITHOUT_EFFECT.iter().find(|(name, _)| matches(name)) {
        return KeyCheck::Warn(format!("`{key}` has no effect: {why}"));
    }
    if let Some(name) = key.strip_prefix("zookeeper.") {
        return KeyCheck::Warn(format!(
            "`{key}` has no effect: keys in this file have no `zookeeper.` prefix; write `{name}`"
        ));
    }
    KeyCheck::Warn(match nearest(key) {
        Some(similar) => format!("`{key}` is unknown and has no effect; did you mean `{similar}`?"),
        None => format!("`{key}` is unknown and has no effect"),
    })
}

fn is_encrypted_key(key: &str) -> bool {
    key.starts_with("ssl.") && (key.ends_with("keyStore.password") || key.ends_with("keyStore.passwordPath"))
}

/// Returns the most similar known key, if the edit distance is at most a quarter of the known key's length.
fn nearest(key: &str) -> Option<&'static str> {
    let known = IMPLEMENTED.iter().map(|(name, _)| *name).chain(WITHOUT_EFFECT.iter().map(|(name, _)| *name));
    known
        .chain(UNSUPPORTED_PROTECTION.iter().copied())
        .filter(|name| !name.ends_with(['.', '_']))
        .map(|name| (levenshtein(&key.to_lowercase(), &name.to_lowercase()), name))
        .filter(|(distance, name)| *distance <= (name.len() / 4).max(1))
        .min()
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_keys_get_a_suggestion() {
        for (key, suggestion) in [
            ("ticktime", Some("tickTime")),
            ("clientport", Some("clientPort")),
            ("dataDirectory", None),
            ("datadir", Some("dataDir")),
            ("maxClientCnxn", Some("maxClientCnxns")),
            ("synclimit", Some("syncLimit")),
            ("skipAcl", Some("skipACL")),
            ("foo", None),
        ] {
            assert_eq!(nearest(key), suggestion, "{key}");
        }
    }

    #[test]
    fn unsupported_protection_is_refused_unless_it_is_off() {
        for key in UNSUPPORTED_PROTECTION {
            assert!(matches!(check_unused(key, "true"), KeyCheck::Refuse { .. }), "{key}");
            assert!(matches!(check_unused(key, "false"), KeyCheck::Warn(_)), "{key}");
        }
        assert!(matches!(check_unused("ssl.keyStore.password", "x"), KeyCheck::Refuse { .. }));
        assert!(matches!(check_unused("ssl.quorum.keyStore.passwordPath", "x"), KeyCheck::Refuse { .. }));
    }

    #[test]
    fn java_property_with_prefix_has_no_effect_as_in_zookeeper() {
        let KeyCheck::Warn(text) = check_unused("zookeeper.snapCount", "10") else {
            panic!("expected a warning, but the key was refused")
        };
        assert!(text.contains("write `snapCount`"), "{text}");
    }

    #[test]
    fn tables_have_no_key_in_common() {
        for (name, _) in IMPLEMENTED {
            assert!(!WITHOUT_EFFECT.iter().any(|(other, _)| other == name), "{name}");
            assert!(!UNSUPPORTED_PROTECTION.contains(name), "{name}");
        }
    }
}
