//! Lists the known configuration keys, explains why some have no effect, and suggests corrections for misspelt keys.

use strsim::levenshtein;

use super::properties::{parse_flag, printable};

/// The keys that the parser reads, each with an example value. A name that ends with a dot is a prefix: `server.`
/// covers `server.1`.
const IMPLEMENTED: &[(&str, &str)] = &[
    ("4lw.commands.whitelist", "srvr, ruok, mntr"),
    ("admin.commandURL", "/commands"),
    ("admin.enableServer", "true"),
    ("admin.forceHttps", "true"),
    ("admin.needClientAuth", "true"),
    ("admin.portUnification", "true"),
    ("admin.serverAddress", "127.0.0.1"),
    ("admin.serverPort", "8080"),
    ("admin.users", "ann:xQJmxLMiHGwaqBvst5y6rkB6HQs="),
    ("allowSaslFailedClients", "true"),
    ("answerBeforeLocalSync", "true"),
    ("audit.enable", "true"),
    ("authProvider.", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
    ("autopurge.purgeInterval", "1"),
    ("autopurge.snapRetainCount", "3"),
    ("backup.dir", "/var/backups/quorate"),
    ("backup.interval", "24"),
    ("backup.retainCount", "7"),
    ("client.portUnification", "true"),
    ("clientPort", "2181"),
    ("clientPortAddress", "127.0.0.1"),
    ("clientPortListenBacklog", "4096"),
    ("clusterId", "1"),
    ("commitLogCount", "10000"),
    ("dataDir", "/var/lib/quorate"),
    ("dataLogDir", "/var/lib/quorate-log"),
    ("db.autocreate", "true"),
    ("DigestAuthenticationProvider.digestAlg", "SHA-256"),
    ("DigestAuthenticationProvider.superDigest", "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="),
    ("dynamicConfigFile", "/etc/quorate/zoo.cfg.dynamic"),
    ("electionAlg", "3"),
    ("enforce.auth.enabled", "true"),
    ("enforce.auth.schemes", "sasl"),
    ("enforceQuota", "false"),
    ("ensembleAuthName", "production"),
    ("extendedTypesEnabled", "true"),
    ("group.", "1:2:3"),
    ("initLimit", "10"),
    ("java.security.auth.login.config", "/etc/quorate/jaas.conf"),
    ("jute.maxbuffer", "1048575"),
    ("keepClientsDuringElection", "false"),
    ("kerberos.removeHostFromPrincipal", "true"),
    ("kerberos.removeRealmFromPrincipal", "true"),
    ("leaderGivesWay", "false"),
    ("maxClientCnxns", "60"),
    ("maxClientIdentities", "64"),
    ("maxClientWatches", "1000000"),
    ("maxCnxns", "10000"),
    ("maxRequestWork", "1048576"),
    ("maxSessionTimeout", "40000"),
    ("maxWatchedPathsInKb", "262144"),
    ("maxWatchEvents", "60000"),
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
    ("sasl.serverconfig", "Server"),
    ("SASLAuthenticationProvider.superPassword", "secret"),
    ("secureClientPort", "2281"),
    ("secureClientPortAddress", "127.0.0.1"),
    ("security.auth_to_local", "DEFAULT"),
    ("server.", "host:2888:3888"),
    ("sessionRequireClientSASLAuth", "true"),
    ("skipACL", "yes"),
    ("snapCount", "100000"),
    ("snapSizeLimitInKb", "262144"),
    ("ssl.ciphersuites", "TLS_AES_256_GCM_SHA384"),
    ("ssl.clientAuth", "need"),
    ("ssl.enabledProtocols", "TLSv1.3"),
    ("ssl.keyStore.keyLocation", "/etc/quorate/server.key"),
    ("ssl.keyStore.location", "/etc/quorate/server.pem"),
    ("ssl.keyStore.password", "secret"),
    ("ssl.keyStore.passwordPath", "/etc/quorate/password"),
    ("ssl.keyStore.type", "PEM"),
    ("ssl.quorum.clientAuth", "need"),
    ("ssl.quorum.keyStore.keyLocation", "/etc/quorate/server.key"),
    ("ssl.quorum.keyStore.location", "/etc/quorate/peer.pem"),
    ("ssl.quorum.keyStore.password", "secret"),
    ("ssl.quorum.keyStore.passwordPath", "/etc/quorate/password"),
    ("ssl.quorum.keyStore.type", "PEM"),
    ("ssl.quorum.trustStore.location", "/etc/quorate/peers-ca.pem"),
    ("ssl.quorum.trustStore.password", "secret"),
    ("ssl.quorum.trustStore.passwordPath", "/etc/quorate/password"),
    ("ssl.quorum.trustStore.type", "PEM"),
    ("ssl.trustStore.location", "/etc/quorate/clients-ca.pem"),
    ("ssl.trustStore.password", "secret"),
    ("ssl.trustStore.passwordPath", "/etc/quorate/password"),
    ("ssl.trustStore.type", "PEM"),
    ("sslQuorum", "true"),
    ("standaloneEnabled", "true"),
    ("superUser", "admin"),
    ("superUser.", "admin"),
    ("syncLimit", "5"),
    ("tickTime", "2000"),
    ("weight.", "1"),
    ("X509AuthenticationProvider.superUser", "CN=admin,O=example"),
    ("znode.container.checkIntervalMs", "60000"),
];

/// Keys that enable a security feature which quorate does not have. Such a key is refused unless it is set to false: the
/// operator must decide to run without the feature.
const UNSUPPORTED_PROTECTION: &[&str] = &[
    "fips-mode",
    "metricsProvider.httpsPort",
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
    "ssl.clientHostnameVerification",
    "ssl.context.supplier.class",
    "ssl.crl",
    "ssl.ocsp",
    "ssl.quorum.context.supplier.class",
    "ssl.quorum.crl",
    "ssl.quorum.ocsp",
];

/// Keys whose other values would ask for a protection that quorate does not have.
const FIXED: &[(&str, &str)] =
    &[("DigestAuthenticationProvider.enabled", "true"), ("ssl.authProvider", "x509")];

/// Keys that are accepted but have no effect, each with the reason. A name may end with `*`.
const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("admin.idleTimeout", "the admin server has a fixed timeout for idle connections"),
    ("admin.rateLimiterIntervalInMS", "the admin server has no commands that change something"),
    ("admin.restore.enabled", "only `quorate restore` restores data"),
    ("admin.snapshot.enabled", "only `quorate backup` reads a backup"),
    (
        "advancedFlowControlEnabled",
        "requests are limited for each connection, and at the leader by number and size",
    ),
    ("audit.impl.class", "the audit log is part of the server's log"),
    ("bitHashCacheSize", "there is only one kind of watch manager"),
    ("client.certReload", "changed certificates are always read again"),
    ("clientTcpKeepAlive", "the heartbeats of a session show whether its client is alive"),
    ("closeSessionTxn.enabled", "every server knows the ephemeral nodes of each session"),
    ("cnxTimeout", "a server keeps trying to connect until its peers answer"),
    ("commitProcessor.*", "quorate does not have these threads"),
    ("connection*", "connections are limited by maxClientCnxns and maxCnxns"),
    ("connectToLearnerMasterLimit", "`initLimit` is used"),
    ("datadir.autocreate", "db.autocreate decides whether a server without data may vote"),
    ("digest.enabled", "the digest is always kept and compared"),
    ("electionPortBindRetry", "quorate opens no election port, because elections use the quorum port"),
    ("emulate353TTLNodes", "an import recognises those nodes by itself"),
    ("enableEagerACLCheck", "the leader checks every write before it is logged"),
    ("fastleader.*", "the election has fixed intervals"),
    ("flushDelay", "writes are batched automatically while the disk is busy"),
    ("follower.*", "quorate has no such settings for learners"),
    ("forceSync", "writes are always on the disk before they are acknowledged"),
    ("forward_learner_requests_to_commit_processor_disabled", "quorate does not have these threads"),
    ("fsync.warningthresholdms", "the metric `fsynctime` shows how long syncs take"),
    (
        "globalOutstandingLimit",
        "requests are limited for each connection, and at the leader by number and size",
    ),
    ("IPAuthenticationProvider.usexforwardedfor", "only a connection's source address is used"),
    ("jaasLoginRenew", "a server needs no ticket of its own"),
    ("jute.maxbuffer.extrasize", "the log needs no extra room"),
    ("jvm.*", "quorate does not use a Java virtual machine"),
    ("kerberos.canonicalizeHostNames", "servers do not use Kerberos with each other"),
    ("largeRequest*", "requests are limited by jute.maxbuffer"),
    ("leader.*", "quorate has no such settings for the leader"),
    ("leaderServes", "a leader always serves clients"),
    ("learner.*", "quorate has no such settings for learners"),
    ("localSessionsEnabled", "all sessions are global"),
    ("localSessionsUpgradingEnabled", "all sessions are global"),
    ("maxBatchSize", "writes are batched automatically while the disk is busy"),
    ("maxConcurrent*", "all learners are synchronised at once, in small steps"),
    ("maxGetChildrenResponseCacheSize", "there is no cache of responses"),
    ("maxInProcessingDeadWatchers", "there is only one kind of watch manager"),
    ("maxResponseCacheSize", "there is no cache of responses"),
    ("maxTimeToWaitForEpoch", "`initLimit` is used"),
    ("maxWriteQueuePollTime", "writes are batched automatically while the disk is busy"),
    ("messageTracker.*", "RUST_LOG=debug logs the messages"),
    ("metricsProvider.maxQueueSize", "quorate does not have these threads"),
    ("metricsProvider.numWorkerThreads", "quorate does not have these threads"),
    ("metricsProvider.workerShutdownTimeoutMs", "quorate does not have these threads"),
    ("multiAddress.*", "the first address of each server is used"),
    ("netty.*", "quorate does not use Netty"),
    ("nio.*", "quorate does not have these threads"),
    ("observer.*", "quorate has no such settings for observers"),
    ("observerMasterPort", "observers connect to the leader"),
    ("outstandingHandshake.limit", "TLS handshakes have threads of their own"),
    ("portUnification", "the servers either all use TLS with each other, or none does"),
    ("quorum.auth.*", "servers authenticate each other by TLS"),
    ("quorum.cnxn.threads.size", "quorate does not have these threads"),
    ("quorumCnxnTimeoutMs", "the timeout for peers is syncLimit ticks"),
    ("request*", "requests are limited for each connection, and at the leader by number and size"),
    ("requireClientAuthScheme", "ZooKeeper ignores it too; write sessionRequireClientSASLAuth=true"),
    ("serializeLastProcessedZxid.enabled", "every snapshot has its zxid"),
    ("serverCnxnFactory", "there is only one kind of listener"),
    ("snapshot.*", "there is only one snapshot format"),
    ("snapshotSizeFactor", "a learner gets the missing part of the log as long as the leader still has it"),
    ("ssl.allowReverseDnsLookup", "addresses are never looked up"),
    ("ssl.handshakeDetectionTimeoutMillis", "the handshake has a fixed timeout"),
    (
        "ssl.hostnameVerification",
        "as in ZooKeeper by default, host names in client certificates are not checked",
    ),
    ("ssl.protocol", "clients may use both TLS 1.2 and TLS 1.3 unless you set ssl.enabledProtocols"),
    ("ssl.quorum.allowReverseDnsLookup", "addresses are never looked up"),
    ("ssl.quorum.ciphersuites", "TLS 1.3 is used, with all of its cipher suites"),
    ("ssl.quorum.clientHostnameVerification", "a peer's certificate must always be for that server"),
    ("ssl.quorum.enabledProtocols", "TLS 1.3 is used"),
    ("ssl.quorum.handshakeDetectionTimeoutMillis", "the handshake has a fixed timeout"),
    ("ssl.quorum.hostnameVerification", "a peer's certificate must always be for that server"),
    ("ssl.quorum.protocol", "TLS 1.3 is used"),
    ("ssl.sslProvider", "TLS is that of rustls"),
    ("sslQuorumReloadCertFiles", "changed certificates are always read again"),
    ("syncEnabled", "observers keep a log like all servers"),
    ("tcpKeepAlive", "servers send each other heartbeats"),
    (
        "throttled_op_wait_time",
        "requests are limited for each connection, and at the leader by number and size",
    ),
    ("throttledOpWaitTime", "requests are limited for each connection, and at the leader by number and size"),
    ("txnLogSizeLimitInKb", "the size of a log segment is fixed at 64 MiB"),
    ("watcherClean*", "there is only one kind of watch manager"),
    ("watchManagerName", "there is only one kind of watch manager"),
    ("znode.container.maxNeverUsedIntervalMs", "a container that has never had a child is not deleted"),
    ("znode.container.*", "an empty container is removed after znode.container.checkIntervalMs"),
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

/// The beginnings of the keys that ZooKeeper reads only from its file.
const FILE_ONLY: [&str; 16] = [
    "autopurge.",
    "clientPort",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "group.",
    "initLimit",
    "maxClientCnxns",
    "maxSessionTimeout",
    "minSessionTimeout",
    "secureClientPort",
    "server.",
    "standaloneEnabled",
    "syncLimit",
    "tickTime",
    "weight.",
];

/// Returns whether the key can also be a Java property.
pub(super) fn is_property(key: &str) -> bool {
    key == "clientPortListenBacklog" || !FILE_ONLY.iter().any(|beginning| key.starts_with(beginning))
}

/// Returns an example value for the key.
pub(super) fn example(key: &str) -> Option<&'static str> {
    IMPLEMENTED.iter().find(|(name, _)| *name == key).map(|(_, example)| *example)
}

/// Returns whether the parser reads the key.
pub(super) fn is_read(key: &str) -> bool {
    IMPLEMENTED.iter().any(|(name, _)| covers(name, key))
}

/// Returns whether the key is read, or is known to have no effect.
pub(super) fn is_known(key: &str) -> bool {
    IMPLEMENTED.iter().chain(WITHOUT_EFFECT).any(|(name, _)| covers(name, key))
}

fn covers(name: &str, key: &str) -> bool {
    name == key || name.ends_with(['.', '*']) && key.starts_with(name.trim_end_matches('*'))
}

/// Classifies a key that the parser did not read: it has no effect, is unknown, or enables a security feature which
/// quorate does not have.
pub(super) fn check_unused(key: &str, value: &str) -> KeyCheck {
    let key = &*printable(key);
    if let Some((_, default)) = FIXED.iter().find(|(name, _)| *name == key) {
        // For ZooKeeper, an empty switch is off.
        return if value.is_empty() && *default != "true" || value.eq_ignore_ascii_case(default) {
            KeyCheck::Warn(format!("`{key}` has no effect: it is always {default}"))
        } else {
            KeyCheck::Refuse {
                error: format!("quorate supports only {default}"),
                fix: "remove the line".to_owned(),
            }
        };
    }
    if UNSUPPORTED_PROTECTION.contains(&key) {
        // ZooKeeper does not start if one of the switches for SASL is empty.
        let is_unset = value.is_empty() && !key.starts_with("quorum.auth.");
        return match parse_flag(value).or(is_unset.then_some(false)) {
            Some(false) => KeyCheck::Warn(format!("`{key}` is off; quorate does not support it anyway")),
            _ => KeyCheck::Refuse {
                error: "quorate does not support this, and ignoring it would weaken your security".to_owned(),
                fix: "if you do not need it, remove the line".to_owned(),
            },
        };
    }
    if let Some((_, why)) = WITHOUT_EFFECT.iter().find(|(name, _)| covers(name, key)) {
        return KeyCheck::Warn(format!("`{key}` has no effect: {why}"));
    }
    if let Some((_, id)) = key.rsplit_once('.').filter(|(_, id)| id.parse::<u64>().is_ok())
        && value.parse::<quorate::types::ServerLine>().is_ok()
    {
        return KeyCheck::Refuse {
            error: "this looks like a server, but would be left out of the ensemble".to_owned(),
            fix: format!("write server.{id}, or remove the line"),
        };
    }
    if let Some(name) = key.strip_prefix("zookeeper.") {
        let fix = if UNSUPPORTED_PROTECTION.contains(&name) {
            "remove it".to_owned()
        } else {
            format!("write `{name}`")
        };
        return KeyCheck::Warn(format!(
            "`{key}` has no effect: keys in this file have no `zookeeper.` prefix; {fix}"
        ));
    }
    KeyCheck::Warn(match nearest(key) {
        Some(similar) => format!("`{key}` is unknown and has no effect; did you mean `{similar}`?"),
        // This may be a part of a password.
        None if value.is_empty() => "this line has no value, and no effect".to_owned(),
        None => format!("`{key}` is unknown and has no effect"),
    })
}

/// Returns the most similar known key, if the edit distance is at most a quarter of the known key's length.
fn nearest(key: &str) -> Option<&'static str> {
    let known = IMPLEMENTED.iter().map(|(name, _)| *name).chain(WITHOUT_EFFECT.iter().map(|(name, _)| *name));
    known
        .chain(UNSUPPORTED_PROTECTION.iter().copied())
        .filter(|name| {
            !name.ends_with(['.', '*']) && name.len().abs_diff(key.len()) <= (name.len() / 4).max(1)
        })
        .map(|name| (levenshtein(&key.to_lowercase(), &name.to_lowercase()), name))
        .filter(|(distance, name)| *distance <= (name.len() / 4).max(1))
        .min()
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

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
            assert_matches!(check_unused(key, "true"), KeyCheck::Refuse { .. }, "{key}");
            assert_matches!(check_unused(key, "false"), KeyCheck::Warn(_), "{key}");
        }
        assert_matches!(check_unused("ssl.authProvider", "mine"), KeyCheck::Refuse { .. });
        assert_matches!(check_unused("ssl.authProvider", "x509"), KeyCheck::Warn(_));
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
