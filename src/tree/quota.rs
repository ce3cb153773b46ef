use std::collections::BTreeMap;

use bytes::Bytes;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::types::ErrorCode;
use crate::types::hash::xxh3_seeded;

/// The subtree that contains the quotas.
pub(super) const ROOT: &str = "/zookeeper/quota";
/// The name of the node that contains a quota's limits.
pub(super) const LIMITS: &str = "zookeeper_limits";
/// The name of the node that shows how much of a quota is used.
pub(super) const STATS: &str = "zookeeper_stats";

/// The limits of one quota. ZooKeeper stores them as text: `count=5,bytes=-1=;byteHardLimit=-1;countHardLimit=9`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct QuotaLimits {
    count: Option<i64>,
    bytes: Option<i64>,
    hard_count: Option<i64>,
    hard_bytes: Option<i64>,
}

impl QuotaLimits {
    /// Parses the text. A limit that is missing, negative or invalid means unlimited.
    pub(super) fn parse(data: Option<&Bytes>) -> Self {
        let mut limits = Self::default();
        let text = data.and_then(|data| std::str::from_utf8(data).ok()).unwrap_or_default();
        for part in text.split([',', ';']) {
            let Some((key, value)) = part.split_once('=') else { continue };
            // ZooKeeper writes an extra `=` after the soft limits, for its older parsers.
            let value = value.trim_end_matches('=').parse().ok().filter(|value| *value >= 0);
            match key {
                "count" => limits.count = value,
                "bytes" => limits.bytes = value,
                "countHardLimit" => limits.hard_count = value,
                "byteHardLimit" => limits.hard_bytes = value,
                _ => {}
            }
        }
        limits
    }
}

/// The number of nodes in a subtree, including its top node, and the size of their data in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Usage {
    pub(super) count: i64,
    pub(super) bytes: i64,
}

impl Usage {
    /// Returns the usage of one node with this much data.
    pub(super) fn of_node(data_len: usize) -> Self {
        Self { count: 1, bytes: i64::try_from(data_len).unwrap_or(i64::MAX) }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self { count: self.count.saturating_add(other.count), bytes: self.bytes.saturating_add(other.bytes) }
    }

    pub(super) fn minus(self, other: Self) -> Self {
        Self { count: self.count.saturating_sub(other.count), bytes: self.bytes.saturating_sub(other.bytes) }
    }

    /// Returns the text of a stats node.
    pub(super) fn text(self) -> String {
        format!("count={},bytes={}", self.count, self.bytes)
    }
}

/// The result of checking a change against a quota.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum QuotaVerdict {
    Within,
    OverSoft,
    OverHard,
}

impl QuotaLimits {
    /// Checks `usage` plus `growth` against the limits. The node count and the byte count are each checked only if they
    /// grow, so a subtree that is over its quota can still shrink.
    pub(super) fn check(&self, usage: Usage, growth: Usage) -> QuotaVerdict {
        let after = usage.plus(growth);
        let over = |count: Option<i64>, bytes: Option<i64>| {
            (growth.count > 0 && count.is_some_and(|limit| after.count > limit))
                || (growth.bytes > 0 && bytes.is_some_and(|limit| after.bytes > limit))
        };
        if over(self.hard_count, self.hard_bytes) {
            QuotaVerdict::OverHard
        } else if over(self.count, self.bytes) {
            QuotaVerdict::OverSoft
        } else {
            QuotaVerdict::Within
        }
    }
}

impl QuotaVerdict {
    /// Returns an error if a hard limit is exceeded and `enforce` is set.
    pub(super) fn refusal(self, enforce: bool) -> Result<(), ErrorCode> {
        if self == Self::OverHard && enforce { Err(ErrorCode::QuotaExceeded) } else { Ok(()) }
    }
}

/// The limits of all quotas, by the [key](quota_keys) of the path that the quota applies to.
pub(super) type QuotaTable = BTreeMap<u64, QuotaLimits>;

/// If `path` is a quota's [`LIMITS`] node, returns the path that the quota applies to.
pub(super) fn limits_target(path: &str) -> Option<&str> {
    target(path.strip_suffix(LIMITS)?.strip_suffix('/')?)
}

/// Returns one item for each path from the root down to `path`: the last element of that path, and its key. A node at
/// `path` counts toward the quotas of all these paths. Returns nothing for `/zookeeper` and the nodes below it, which
/// count toward no quota.
///
/// A key is a hash of a whole path, computed from the key of the parent path. So computing all keys takes one pass over
/// the text. If `seed` is secret, nobody can construct two paths with the same key.
pub(super) fn quota_keys(seed: u64, path: &str) -> impl Iterator<Item = (&str, u64)> {
    let is_zookeeper =
        path.strip_prefix("/zookeeper").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let root = if is_zookeeper { None } else { Some(("", seed)) };
    let mut key = seed;
    let elements = path.split('/').filter(move |element| !is_zookeeper && !element.is_empty());
    root.into_iter().chain(elements.map(move |element| {
        key = xxh3_seeded(key, element.as_bytes());
        (element, key)
    }))
}

/// Returns the key of `path`, or `None` for `/zookeeper` and the nodes below it.
pub(super) fn key_of(seed: u64, path: &str) -> Option<u64> {
    quota_keys(seed, path).last().map(|(_, key)| key)
}

/// By how much outstanding transactions will change the usage of each subtree.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// The `lookup_seed` of the tree.
    seed: u64,
    by_key: HashTable<(u64, Usage)>,
}

impl Growth {
    /// Sets the seed, which must be the tree's `lookup_seed`.
    pub(super) fn seeded(&mut self, seed: u64) -> &mut Self {
        self.seed = seed;
        self
    }

    /// Adds `change` to the usage at `path` and at all paths above it.
    pub(super) fn add(&mut self, path: &str, change: Usage) {
        for (_, key) in quota_keys(self.seed, path) {
            match self.by_key.entry(key, |(known, _)| *known == key, |(key, _)| *key) {
                Entry::Occupied(mut known) => {
                    let sum = known.get().1.plus(change);
                    if sum == Usage::default() {
                        known.remove();
                    } else {
                        known.get_mut().1 = sum;
                    }
                }
                Entry::Vacant(vacant) => {
                    vacant.insert((key, change));
                }
            }
        }
    }

    /// Returns the pending usage change for the subtree whose path has this key.
    pub(super) fn at(&self, key: u64) -> Usage {
        self.by_key.find(key, |(known, _)| *known == key).map_or(Usage::default(), |(_, change)| *change)
    }
}

/// Converts a path below [`ROOT`] to the path that its quota applies to.
pub(super) fn target(path: &str) -> Option<&str> {
    match path.strip_prefix(ROOT)? {
        "" => Some("/"),
        target if target.starts_with('/') => Some(target),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zookeepers_quota_text_is_parsed() {
        let parse = |text: &'static str| QuotaLimits::parse(Some(&Bytes::from_static(text.as_bytes())));
        let limits = parse("count=5,bytes=-1=;byteHardLimit=7;countHardLimit=9");
        let expected = QuotaLimits { count: Some(5), bytes: None, hard_count: Some(9), hard_bytes: Some(7) };
        assert_eq!(limits, expected);
        assert_eq!(parse("bytes=3").bytes, Some(3));
        assert_eq!(parse("nonsense"), QuotaLimits::default());
        assert_eq!(QuotaLimits::parse(None), QuotaLimits::default());
    }

    #[test]
    fn path_of_quota_limits_yields_the_limited_path() {
        assert_eq!(limits_target("/zookeeper/quota/a/b/zookeeper_limits"), Some("/a/b"));
        assert_eq!(limits_target("/zookeeper/quota/zookeeper_limits"), Some("/"));
        assert_eq!(limits_target("/zookeeper/quotas/zookeeper_limits"), None);
        assert_eq!(limits_target("/zookeeper/quota/azookeeper_limits"), None);
        assert_eq!(target("/zookeeper/quota/a/b"), Some("/a/b"));
        assert_eq!(target("/zookeeper/quota"), Some("/"));
        assert_eq!(target("/zookeeper"), None);
    }

    #[test]
    fn node_counts_toward_its_own_quota_and_those_above() {
        let all = |path| quota_keys(7, path).collect::<Vec<_>>();
        let names = |path| all(path).into_iter().map(|(name, _)| name).collect::<Vec<_>>();
        assert_eq!(names("/a/b"), ["", "a", "b"]);
        assert_eq!(names("/"), [""]);
        assert_eq!(names("/zookeepers"), ["", "zookeepers"]);
        assert!(all("/zookeeper/quota").is_empty() && all("/zookeeper").is_empty());
        assert_eq!(all("/a/b")[..2], all("/a")[..]);
        assert_eq!(key_of(7, "/a/b"), all("/a/b").last().map(|(_, key)| *key));
        assert_ne!(key_of(7, "/a/b"), key_of(7, "/b/a"));
    }
}
