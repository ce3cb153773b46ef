//! Every switch of a protection, as ZooKeeper 3.9.3 reads it and as quorate does.

use super::java::JavaFlags;
use super::{Parsed, PeerSecurity, Properties};

use Outcome::{Open, Protected, Refused};

const VALUES: [&str; 5] = ["true", "True", "yes", "1", ""];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Protected,
    Open,
    /// The server does not start.
    Refused,
}

/// Returns whether ZooKeeper takes a value for on, or `None` if it does not start.
type Reader = fn(&str) -> Option<bool>;

/// `Boolean.parseBoolean` and `Boolean.getBoolean`.
const BOOLEAN: Reader = |value| Some(value.eq_ignore_ascii_case("true"));
/// `QuorumPeerConfig.parseBoolean`.
const STRICT: Reader = |value| value.to_ascii_lowercase().parse().ok();
const ONLY_YES: Reader = |value| Some(value == "yes");
const ONLY_TRUE: Reader = |value| Some(value == "true");
const UNLESS_FALSE: Reader = |value| Some(value != "false");

/// The key, the class of ZooKeeper that reads it and how, and whether quorate's settings have it on.
type Switch = (&'static str, &'static str, Reader, fn(&Parsed) -> bool);

const ADDING: [Switch; 19] = [
    ("admin.forceHttps", "JettyAdminServer", BOOLEAN, |read| read.settings.admin.forces_https),
    ("admin.needClientAuth", "JettyAdminServer", BOOLEAN, |read| {
        read.settings.admin.tls.as_ref().is_some_and(|tls| tls.client_auth == super::ClientAuth::Need)
    }),
    ("admin.portUnification", "JettyAdminServer", BOOLEAN, |read| read.settings.admin.tls.is_some()),
    ("audit.enable", "ZKAuditProvider", BOOLEAN, |read| read.settings.features.audits),
    ("client.portUnification", "NettyServerCnxnFactory", BOOLEAN, |read| read.settings.tls.has_unified_port),
    ("enforce.auth.enabled", "AuthenticationHelper", BOOLEAN, requires_login),
    ("enforceQuota", "ZooKeeperServer", BOOLEAN, |read| !read.settings.features.ignores_quotas),
    ("sessionRequireClientSASLAuth", "AuthenticationHelper", BOOLEAN, requires_login),
    ("sslQuorum", "QuorumPeerConfig", STRICT, |read| {
        matches!(read.settings.ensemble.security, PeerSecurity::Tls(_))
    }),
    // These are always on.
    ("ssl.quorum.hostnameVerification", "X509Util", BOOLEAN, |_| true),
    // These are never on.
    ("fips-mode", "X509Util", BOOLEAN, |_| false),
    ("quorum.auth.enableSasl", "QuorumPeerConfig", STRICT, |_| false),
    ("quorum.auth.learnerRequireSasl", "QuorumPeerConfig", STRICT, |_| false),
    ("quorum.auth.serverRequireSasl", "QuorumPeerConfig", STRICT, |_| false),
    ("ssl.clientHostnameVerification", "X509Util", BOOLEAN, |_| false),
    ("ssl.crl", "X509Util", BOOLEAN, |_| false),
    ("ssl.ocsp", "X509Util", BOOLEAN, |_| false),
    ("ssl.quorum.crl", "X509Util", BOOLEAN, |_| false),
    ("ssl.quorum.ocsp", "X509Util", BOOLEAN, |_| false),
];

const REMOVING: [Switch; 11] = [
    ("admin.enableServer", "AdminServerFactory", UNLESS_FALSE, |read| read.settings.admin.address.is_some()),
    ("allowSaslFailedClients", "ZooKeeperServer", BOOLEAN, |read| read.settings.login.keeps_failed_clients),
    ("db.autocreate", "FileTxnSnapLog", BOOLEAN, |read| read.settings.storage.autocreate != Some(false)),
    ("DigestAuthenticationProvider.enabled", "DigestAuthenticationProvider", BOOLEAN, |_| true),
    ("IPAuthenticationProvider.usexforwardedfor", "IPAuthenticationProvider", BOOLEAN, |_| false),
    ("kerberos.removeHostFromPrincipal", "SaslServerCallbackHandler", ONLY_TRUE, |read| {
        read.settings.login.removes_host
    }),
    ("kerberos.removeRealmFromPrincipal", "SaslServerCallbackHandler", ONLY_TRUE, |read| {
        read.settings.login.removes_realm
    }),
    ("portUnification", "QuorumPeerConfig", STRICT, |_| false),
    ("quorumListenOnAllIPs", "QuorumPeerConfig", STRICT, |read| read.settings.ensemble.listen_on_all),
    ("reconfigEnabled", "QuorumPeerConfig", STRICT, |read| read.settings.ensemble.reconfig == Some(true)),
    ("skipACL", "ZooKeeperServer", ONLY_YES, |read| read.settings.login.skips_acls),
];

fn requires_login(read: &Parsed) -> bool {
    !read.settings.login.required_schemes.is_empty()
}

fn parse(key: &str, value: &str) -> Parsed {
    let https = if key == "admin.needClientAuth" { "admin.forceHttps=true\n" } else { "" };
    let text = format!(
        "dataDir=/data\nclientPort=2181\nenforce.auth.schemes=sasl\njava.security.auth.login.config=/jaas\n\
         ssl.keyStore.location=/own\nssl.trustStore.location=/ca\nssl.quorum.keyStore.location=/own\n\
         ssl.quorum.trustStore.location=/ca\n{https}{key}={value}\n"
    );
    Parsed::new("zoo.cfg", &Properties::parse("zoo.cfg", &text), None, &JavaFlags::default())
}

#[test]
fn no_switch_is_read_more_loosely_than_zookeeper_reads_it() {
    let switches =
        ADDING.iter().map(|switch| (switch, true)).chain(REMOVING.iter().map(|switch| (switch, false)));
    for ((key, class, reader, is_on), protects) in switches {
        let outcome =
            |on: Option<bool>| on.map_or(Refused, |on| if on == protects { Protected } else { Open });
        for value in VALUES {
            let parsed = parse(key, value);
            let theirs = outcome(reader(value));
            let ours = outcome(parsed.problems.is_empty().then(|| is_on(&parsed)));
            // No ZooKeeper runs with this value, and its meaning is plain.
            let is_plain = (theirs, value) == (Refused, "yes") && !protects;
            assert!(
                ours != Open || theirs == Open || is_plain,
                "{key}={value} is {theirs:?} in {class}, but open here"
            );
        }
    }
}

#[test]
fn supported_switch_has_the_meaning_of_zookeeper_with_its_usual_values() {
    for (key, class, reader, is_on) in ADDING.iter().take(9).chain(&REMOVING) {
        let is_ignored = ["IPAuthenticationProvider.usexforwardedfor", "portUnification"].contains(key);
        if !is_ignored {
            for value in ["true", "True"] {
                let parsed = parse(key, value);
                assert_eq!(
                    (Some(is_on(&parsed)), &*parsed.problems),
                    (reader(value), &[][..]),
                    "{key}={value}, {class}"
                );
            }
        }
    }
}

#[test]
fn value_that_looks_like_on_but_is_off_causes_a_warning() {
    let warnings = parse("skipACL", "true").warnings;
    assert!(warnings.iter().any(|warning| warning.text.contains("write skipACL=yes")), "{warnings:?}");
}

#[test]
fn four_letter_words_are_case_sensitive_as_in_zookeeper() {
    let allows = |list| {
        parse("4lw.commands.whitelist", list)
            .settings
            .features
            .words
            .allows(quorate_zookeeper::words::Word::Dump)
    };
    assert!(allows("dump") && !allows("DUMP"));
}
