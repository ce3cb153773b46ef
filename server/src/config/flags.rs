//! Turns Java properties into settings. An uncertain one may add a protection, but never removes one.

use std::collections::BTreeMap;

use super::java::{Flag, JavaFlags};
use super::keys::{KeyCheck, check_unused, example, is_property, is_read};
use super::login::JAAS;
use super::properties::{parse_flag, printable};
use super::settings::{MAX_SETTINGS, Settings};
use super::{Entry, Problem};

/// The settings that have no `zookeeper.` in front. Like the following lists, it has beginnings of names.
const UNPREFIXED: [&str; 4] = [JAAS, "jute.maxbuffer", "readonlymode.enabled", "znode.container."];

/// The properties that only ZooKeeper's scripts, its logging and its clients read.
const FOREIGN: [&str; 9] = [
    "client.secure",
    "clientCnxnSocket",
    "console.",
    "id.str",
    "jmx.",
    "log.",
    "log4j",
    "root.logger",
    "sasl.client",
];

/// The settings that ZooKeeper reads only from its file, and that open something. A flag for them is reported.
const OPENING_IN_THE_FILE: [&str; 2] = ["quorumListenOnAllIPs", "reconfigEnabled"];

/// The settings that ZooKeeper reads only from its file, but for which quorate accepts a flag. They open a port.
const ALSO_AS_FLAGS: [&str; 1] = ["metricsProvider.className"];

/// The settings that can remove a protection, unless their value is false.
const RELAXING: [&str; 13] = [
    "4lw.",
    "admin.serverAddress",
    "allowSaslFailedClients",
    "db.autocreate",
    "DigestAuthenticationProvider.superDigest",
    "kerberos.remove",
    "quorumInsecureTrustedNetwork",
    "SASLAuthenticationProvider.",
    "security.auth_to_local",
    "skipACL",
    "ssl.clientAuth",
    "superUser",
    "X509AuthenticationProvider.",
];

/// The other settings that concern a protection.
const PROTECTING: [&str; 10] = [
    "admin.forceHttps",
    "admin.needClientAuth",
    "admin.users",
    "audit.",
    "enforce.auth.",
    "quorum.auth.",
    "sasl.",
    "sessionRequireClientSASLAuth",
    "ssl",
    JAAS,
];

/// Adds the properties whose keys the file does not have.
pub(super) fn add(settings: &mut Settings, java: &JavaFlags) {
    for problem in java.problems.iter() {
        settings.problem(problem.clone());
    }
    let file = settings.file().clone();
    let mut chosen = BTreeMap::<&str, Entry>::new();
    for flag in java.flags.iter().rev() {
        if let Some(text) = surprise(settings, flag) {
            settings.warn_at(&flag.place, text);
        }
        let Some(key) = key(&flag.name).filter(|key| !settings.has(key)) else { continue };
        let entry = Entry { key: key.to_owned(), value: flag.value.0.clone(), place: flag.place.clone() };
        settings.check_encoding(&entry);
        let relaxes = has(&RELAXING, key) && parse_flag(&entry.value) != Some(false) && entry.value != "need";
        let is_protection = has(&RELAXING, key) || has(&PROTECTING, key);
        let error = match chosen.get(key) {
            _ if OPENING_IN_THE_FILE.contains(&key) => {
                settings.warn(&entry, format!("as in ZooKeeper, `{key}` has an effect only in {file}"));
                continue;
            }
            Some(other) if flag.is_certain || !is_protection || other.value == entry.value => continue,
            Some(other) => {
                Some(format!("{} sets a different value, and quorate cannot tell which one applies without running the script", other.place))
            }
            None if chosen.len() == MAX_SETTINGS => {
                let error = format!("there are more than the limit of {MAX_SETTINGS} Java properties");
                return settings.problem(Problem::at(&entry, error, "is it the right file?"));
            }
            // The key is refused with any value.
            None if matches!(check_unused(key, &entry.value), KeyCheck::Refuse { .. }) => None,
            None if flag.is_computed => Some("quorate cannot determine this value without running the script".to_owned()),
            None if flag.is_certain => None,
            None if relaxes => {
                Some("this flag weakens security, and quorate cannot tell whether the script really passes it to ZooKeeper".to_owned())
            }
            None => {
                settings
                    .warn(&entry, format!(
                        "`{key}` is applied, although quorate cannot tell whether the script really passes it to ZooKeeper"));
                None
            }
        };
        if let Some(error) = error {
            let fix = format!("write {key}=VALUE into {file}, or remove the flag");
            settings.problem(Problem::at(&entry, error, fix));
        }
        chosen.entry(key).or_insert(entry);
    }
    for entry in chosen.into_values() {
        settings.add(entry);
    }
}

/// Returns a warning if a flag has no effect although its author probably expects one, or has an effect that it lacks in ZooKeeper.
/// The warning omits the value, which may be a password.
fn surprise(settings: &Settings, flag: &Flag) -> Option<String> {
    let name = printable(&flag.name);
    let file = settings.file();
    if name == "java.security.manager" && !["allow", "disallow"].contains(&&*flag.value.0) {
        return Some(format!(
            "-D{name} has no effect, so quorate accepts connections that the security policy forbids"
        ));
    }
    if let Some(key) = key(&name) {
        let is_ignored_by_zookeeper = key != name && has(&UNPREFIXED, key) || ALSO_AS_FLAGS.contains(&key);
        return (is_ignored_by_zookeeper && !settings.has(key)).then(|| {
            format!(
                "-D{name} is applied, although ZooKeeper ignores it; to confirm it, move `{key}` into {file}"
            )
        });
    }
    let after_prefix = name.split_once('.').map(|(_, rest)| rest);
    let meant =
        [Some(&*name), after_prefix].into_iter().flatten().find(|key| is_property(key) && is_read(key));
    if let Some(key) = meant.filter(|key| !settings.has(key)) {
        let prefix = if has(&UNPREFIXED, key) { "" } else { "zookeeper." };
        let fix = if OPENING_IN_THE_FILE.contains(&key) {
            format!("write `{key}` into {file}")
        } else {
            format!("write -D{prefix}{key}, or write `{key}` into {file}")
        };
        return Some(format!("-D{name} has no effect, because it does not have the right prefix; {fix}"));
    }
    // Not a family such as `server.`, because `-Dserver.port` and `-Dzookeeper.server.principal` are for other programs.
    let key = name.trim_prefix("zookeeper.");
    (example(key).is_some() && !settings.has(key))
        .then(|| format!("as in ZooKeeper, `{key}` has an effect only in {file}, and not as a flag"))
}

fn has(beginnings: &[&str], key: &str) -> bool {
    beginnings.iter().any(|beginning| key.starts_with(beginning))
}

/// Returns the name that a property has in `zoo.cfg`, if it is a setting of a server.
fn key(property: &str) -> Option<&str> {
    let is_setting = |key: &&str| !has(&FOREIGN, key) && is_property(key);
    property
        .strip_prefix("zookeeper.")
        .filter(is_setting)
        .or(Some(property).filter(|key| has(&UNPREFIXED, key)))
}
