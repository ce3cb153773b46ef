//! Finds ZooKeeper's settings among the flags of a JVM: in `JVMFLAGS`, or in a script such as `java.env`. The script is never run.

use std::sync::Arc;

use super::{Entry, Place};

/// The settings that have no `zookeeper.` in front. A name that ends with a dot is a prefix.
const UNPREFIXED: [&str; 4] =
    [super::additions::JAAS, "jute.maxbuffer", "readonlymode.enabled", "znode.container."];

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

/// The settings that ZooKeeper reads only from its file.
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

/// Returns the settings in `text`, under their names in `zoo.cfg`. `source` names the file or variable.
pub(crate) fn settings(source: &str, text: &str) -> Vec<Entry> {
    let file: Arc<str> = source.into();
    let (mut entries, mut is_for_clients) = (Vec::new(), false);
    for (line, text) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
        let words = text.split_whitespace().take_while(|word| !word.starts_with('#'));
        entries.extend(words.filter_map(|word| {
            let word = word.replace(['"', '\''], "");
            if let Some((variable, _)) =
                word.split_once('=').filter(|_| word.starts_with(char::is_alphabetic))
            {
                is_for_clients = variable.contains("CLIENT_JVMFLAGS");
            }
            let flag = word.strip_prefix("-D").or_else(|| word.split_once("=-D").map(|(_, flag)| flag))?;
            let (name, value) = flag.trim_end_matches(['\\', ';']).split_once('=')?;
            let place = Place { file: Arc::clone(&file), line };
            let key = key(name).filter(|_| !is_for_clients)?;
            Some(Entry { key: key.to_owned(), value: value.to_owned(), place })
        }));
    }
    entries
}

fn key(property: &str) -> Option<&str> {
    let has = |names: &[&str], key: &str| names.iter().any(|name| key.starts_with(name));
    let is_setting =
        |key: &&str| *key == "clientPortListenBacklog" || !has(&FOREIGN, key) && !has(&FILE_ONLY, key);
    property
        .strip_prefix("zookeeper.")
        .filter(is_setting)
        .or(Some(property).filter(|key| has(&UNPREFIXED, key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_settings_of_a_server_are_found() {
        let script = "\u{feff}#!/bin/sh\r\n# -Dzookeeper.skipACL=yes\r\nexport SERVER_JVMFLAGS=\"-Djute.maxbuffer=0x200000 -Xmx1g \\\r\n  \
                      -Dzookeeper.4lw.commands.whitelist='*' -Dzookeeper.log.dir=$LOGS -Dzookeeper.tickTime=1 -Dfile.encoding=UTF-8 \
                      -Dzookeeper.superUser=CN=a\" # -Dzookeeper.audit.enable=true\r\n\
                      CLIENT_JVMFLAGS=\"$CLIENT_JVMFLAGS \\\n -Dzookeeper.ssl.keyStore.location=/client.jks\"\n";
        let found: Vec<_> = settings("java.env", script)
            .iter()
            .map(|e| format!("{} {}={}", e.place, e.key, e.value))
            .collect();
        let expected = [
            "java.env:3 jute.maxbuffer=0x200000",
            "java.env:4 4lw.commands.whitelist=*",
            "java.env:4 superUser=CN=a",
        ];
        assert_eq!(found, expected);
    }
}
