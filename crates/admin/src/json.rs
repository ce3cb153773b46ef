//! The JSON forms of common values.

use std::collections::BTreeMap;

use quorate::recipes::Contender;
use quorate::{Acl, SessionId, Stat};
use serde_json::{Value, json};

/// Formats a zxid or a session id as a hexadecimal string, because some JSON parsers round 64-bit numbers.
pub fn hex(number: u64) -> String {
    format!("0x{number:x}")
}

/// Formats a `Stat`, with ZooKeeper's names.
pub fn stat(stat: &Stat) -> Value {
    json!({
        "czxid": hex(stat.czxid.as_u64()),
        "mzxid": hex(stat.mzxid.as_u64()),
        "pzxid": hex(stat.pzxid.as_u64()),
        "ctime": stat.ctime.as_millis(),
        "mtime": stat.mtime.as_millis(),
        "version": stat.version,
        "cversion": stat.cversion,
        "aversion": stat.aversion,
        "ephemeralOwner": hex(stat.ephemeral_owner.as_u64()),
        "dataLength": stat.data_length,
        "numChildren": stat.num_children,
    })
}

/// Formats an ACL as a list of entries.
pub fn acl(acl: &Acl) -> Value {
    let entries = acl.entries().iter().map(|entry| {
        let letters = [(1, 'r'), (2, 'w'), (4, 'c'), (8, 'd'), (16, 'a')];
        let bits = entry.permissions.bits();
        let permissions: String =
            letters.iter().filter(|(bit, _)| bits & bit != 0).map(|(_, letter)| letter).collect();
        json!({"scheme": &*entry.identity.scheme, "id": &*entry.identity.id, "permissions": permissions})
    });
    entries.collect()
}

/// Returns how many of the first contenders hold a lock: all readers before the first writer, or else one.
pub fn holder_count(contenders: &[Contender]) -> usize {
    // The second marker is kazoo's.
    let is_reader =
        |it: &&Contender| ["__READ__", "__rlock__"].iter().any(|marker| it.path.name().contains(marker));
    contenders.iter().take_while(is_reader).count().max(1)
}

/// Formats the contenders of a lock or leader election in order: the first holder, the readers that share the lock with it, and
/// the waiting clients.
pub fn contenders(contenders: &[Contender]) -> Value {
    contenders_in(contenders, &BTreeMap::new())
}

/// Like [`contenders`], with the addresses of the replicas that have these sessions.
pub fn contenders_in(contenders: &[Contender], replicas: &BTreeMap<SessionId, String>) -> Value {
    let one = |contender: &Contender| {
        json!({
            "name": contender.name,
            "node": contender.path.as_str(),
            "session": hex(contender.session.as_u64()),
            "token": hex(contender.joined.as_u64()),
            "token_text": contender.joined.to_string(),
            "replica": replicas.get(&contender.session),
            "joined": contender.joined_millis,
        })
    };
    let mut all = contenders.iter().map(one);
    let holder = all.next();
    let sharing: Vec<_> = all.by_ref().take(holder_count(contenders) - 1).collect();
    json!({"holder": holder, "sharing": sharing, "waiting": all.collect::<Vec<_>>()})
}
