//! The JSON forms of common values.

use std::collections::BTreeMap;

use quorate::recipes::Contender;
use quorate::{Acl, SessionId, Stat, ZnodePath};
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

/// The children of a semaphore's node: the parent of its holders, and the parent of its waiters.
pub const SEMAPHORE_LISTS: [&str; 2] = ["leases", "locks"];

/// Returns the node that would be a semaphore's, if `path` is part of one.
pub fn semaphore_around(path: &ZnodePath, has_contenders: bool) -> Option<ZnodePath> {
    if SEMAPHORE_LISTS.contains(&path.name()) {
        path.parent()
    } else if has_contenders {
        None
    } else {
        Some(path.clone())
    }
}

/// Returns whether a contender's node is the lease for a permit of a semaphore.
pub fn is_lease(node: &ZnodePath) -> bool {
    has_marker(node, "-lease-")
}

/// Returns how many of the first contenders are holders: all leases, all readers before the first writer, or else one.
pub fn holder_count<'a>(nodes: impl Iterator<Item = &'a ZnodePath>) -> usize {
    // The last marker is kazoo's.
    let is_shared =
        |node: &&ZnodePath| is_lease(node) || has_marker(node, "__READ__") || has_marker(node, "__rlock__");
    nodes.take_while(is_shared).count().max(1)
}

/// Returns the position of the lease whose client may still be waiting. A semaphore's first waiter has a lease too, and the servers do not
/// know the number of permits.
pub fn doubtful_lease<'a>(nodes: impl Iterator<Item = &'a ZnodePath>) -> Option<usize> {
    nodes.take_while(|node| is_lease(node)).count().checked_sub(1).filter(|last| *last > 0)
}

fn has_marker(node: &ZnodePath, marker: &str) -> bool {
    node.name().trim_end_matches(|last: char| last.is_ascii_digit()).ends_with(marker)
}

/// Formats contenders in order: the first holder, those that share the lock or the semaphore with it, and the waiting clients.
/// `replicas` has the addresses of the replicas, by their sessions.
pub fn contenders(contenders: &[Contender], replicas: &BTreeMap<SessionId, String>) -> Value {
    let doubtful = doubtful_lease(contenders.iter().map(|contender| &contender.path));
    let one = |(index, contender): (usize, &Contender)| {
        json!({
            "name": contender.name,
            "node": contender.path.as_str(),
            "session": hex(contender.session.as_u64()),
            "token": hex(contender.joined.as_u64()),
            "token_text": contender.joined.to_string(),
            "replica": replicas.get(&contender.session),
            "joined": contender.joined_millis,
            "may_wait": doubtful == Some(index),
        })
    };
    let mut all = contenders.iter().enumerate().map(one);
    let holder = all.next();
    let holders = holder_count(contenders.iter().map(|contender| &contender.path));
    let sharing: Vec<_> = all.by_ref().take(holders - 1).collect();
    json!({"holder": holder, "sharing": sharing, "waiting": all.collect::<Vec<_>>()})
}
