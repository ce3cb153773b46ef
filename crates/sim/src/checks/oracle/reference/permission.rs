//! Checks that an executed write was permitted by the versions, ACLs and hard quotas in force just before the write.

use quorate::types::{ExpectedVersion, Identity, Permissions, Write, Zxid};

use super::tree::{ReferenceNode, Violation};
use super::{ReferenceHistory, just_before};

impl ReferenceHistory {
    /// Checks that a write was permitted. It was acknowledged at `zxid`, and its client currently has `identities`.
    /// Only the first operation of a multi is checked, because each later operation depends on the effects of the
    /// earlier operations. Quotas are not checked for a multi.
    ///
    /// (ZooKeeper, programmer's guide: ACLs, versions; quota guide.)
    pub(in crate::checks) fn check_permission(
        &self,
        identities: &[Identity],
        write: &Write,
        zxid: Zxid,
    ) -> Result<(), Violation> {
        // Skip a resent write: its transaction executes nothing, and only repeats the first answer.
        if self.at(zxid).is_none_or(|entry| entry.repeated) {
            return Ok(());
        }
        let before = just_before(zxid);
        match write {
            Write::Multi(writes) => match writes.first() {
                Some(first) => self.check_access(identities, first, before),
                None => Ok(()),
            },
            write => {
                self.check_access(identities, write, before)?;
                self.check_quotas(write, before, zxid)
            }
        }
    }

    fn check_access(&self, identities: &[Identity], write: &Write, before: Zxid) -> Result<(), Violation> {
        self.check_quota_access(identities, write, before)?;
        let node = |path: &str| self.tree.at(path, before);
        let (node_with_acl, wanted, version) = match write {
            Write::Create { path, .. } => (node(parent_of(path.as_str())), Permissions::CREATE, None),
            Write::Delete { path, expected } => {
                let version = node(path.as_str()).map(|node| (node.stat.version, *expected));
                (node(parent_of(path.as_str())), Permissions::DELETE, version)
            }
            Write::DeleteTree { path, .. } => (node(parent_of(path.as_str())), Permissions::DELETE, None),
            Write::SetData { path, expected, .. } => {
                let node = node(path.as_str());
                (node, Permissions::WRITE, node.map(|node| (node.stat.version, *expected)))
            }
            Write::SetAcl { path, expected, .. } => {
                let node = node(path.as_str());
                (node, Permissions::ADMIN, node.map(|node| (node.stat.aversion, *expected)))
            }
            Write::Check { path, expected } => {
                let node = node(path.as_str());
                (node, Permissions::READ, node.map(|node| (node.stat.version, *expected)))
            }
            Write::Multi(_) => return Ok(()),
        };
        let Some(node_with_acl) = node_with_acl.map(|node| ReferenceNode::clone(node)) else { return Ok(()) };
        if !node_with_acl.acl.permits(wanted, identities) {
            let what = format!(
                "{write:?} was executed after {before} for {identities:?}, but the ACL is {:?}",
                node_with_acl.acl
            );
            return Err(("AclHolds", what));
        }
        match version {
            Some((found, ExpectedVersion::Exactly(wanted))) if found != wanted => Err((
                "VersionHolds",
                format!("{write:?} was executed after {before}, but the version was {found}"),
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a quota is changed only with ADMIN on its subtree's top, or on the nearest ancestor if the top is missing.
    fn check_quota_access(
        &self,
        identities: &[Identity],
        write: &Write,
        before: Zxid,
    ) -> Result<(), Violation> {
        let (Write::Create { path, .. }
        | Write::Delete { path, .. }
        | Write::DeleteTree { path, .. }
        | Write::SetData { path, .. }
        | Write::SetAcl { path, .. }) = write
        else {
            return Ok(());
        };
        let below_quotas = path.as_str().strip_prefix("/zookeeper/quota");
        let Some(limits) =
            below_quotas.filter(|rest| rest.starts_with('/') && rest.ends_with("/zookeeper_limits"))
        else {
            return Ok(());
        };
        let mut top = parent_of(limits);
        while top != "/" && self.tree.at(top, before).is_none() {
            top = parent_of(top);
        }
        if self.tree.at(top, before).is_some_and(|node| !node.acl.permits(Permissions::ADMIN, identities)) {
            let what =
                format!("{write:?} was executed after {before} for {identities:?}, without ADMIN on {top}");
            return Err(("AclHolds", what));
        }
        Ok(())
    }

    /// Checks that a write which adds a node or data stays within the hard limits of all quotas that apply to it.
    fn check_quotas(&self, write: &Write, before: Zxid, zxid: Zxid) -> Result<(), Violation> {
        let (path, creates, is_whole) = match write {
            Write::Create { path, mode, .. } => (path, true, !mode.sequential),
            Write::SetData { path, .. } => (path, false, true),
            _ => return Ok(()),
        };
        let above = path.as_str().match_indices('/').skip(1).map(|(at, _)| at);
        let ends = above.chain(is_whole.then_some(path.as_str().len()));
        for target in ends.filter_map(|end| path.as_str().get(..end)) {
            let limits = self.tree.at(&format!("/zookeeper/quota{target}/zookeeper_limits"), before);
            let limits = limits.and_then(|node| node.data.clone()).unwrap_or_default();
            let limits = String::from_utf8_lossy(&limits).into_owned();
            let limit = |name: &str| {
                let mut parts = limits.split([',', ';']).filter_map(|part| part.split_once('='));
                let value = parts.find(|(key, _)| *key == name)?.1.parse::<i64>().ok();
                value.filter(|value| *value >= 0)
            };
            if creates && let Some(max) = limit("countHardLimit") {
                let count = self.tree.count_below(target, zxid) + 1;
                if i64::try_from(count).is_ok_and(|count| count > max) {
                    return Err((
                        "QuotaHolds",
                        format!("{write:?} at {zxid} raises usage to {count} nodes, but the limit is {max}"),
                    ));
                }
            }
            if let Some(max) = limit("byteHardLimit") {
                let was = self.tree.bytes_within(target, before);
                let is = self.tree.bytes_within(target, zxid);
                if is > was && is > max {
                    return Err((
                        "QuotaHolds",
                        format!("{write:?} at {zxid} raises usage to {is} bytes, but the limit is {max}"),
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Returns the path of the parent.
pub(super) fn parent_of(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) | None => "/",
        Some(slash) => path.get(..slash).unwrap_or("/"),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use quorate::types::{Acl, CreateMode, Lifetime, Txn, ZnodePath};

    use super::super::tests::{history, zxid};
    use super::*;

    fn create(path: &str, acl: Acl, data: &'static str) -> Txn {
        let path = path.parse::<ZnodePath>().unwrap();
        Txn::Create {
            path,
            data: Some(Bytes::from_static(data.as_bytes())),
            acl,
            lifetime: Lifetime::Persistent,
        }
    }

    fn set(path: &str) -> Txn {
        Txn::SetData { path: path.parse().unwrap(), data: None, version: 1 }
    }

    fn sets(expected: ExpectedVersion) -> Write {
        Write::SetData { path: "/a".into(), data: None, expected }
    }

    fn creates(path: &str) -> Write {
        Write::Create { path: path.into(), data: None, acl: Acl::open(), mode: CreateMode::PERSISTENT }
    }

    #[track_caller]
    fn violation(reference: &ReferenceHistory, write: &Write, counter: u32) -> Option<&'static str> {
        reference.check_permission(&[], write, zxid(counter)).err().map(|(invariant, _)| invariant)
    }

    #[test]
    fn a_write_that_the_acl_forbids_is_found() {
        let reference =
            history(vec![create("/a", Acl::read_only(), ""), set("/a"), create("/a/b", Acl::open(), "")]);
        assert_eq!(violation(&reference, &creates("/a"), 2), None);
        assert_eq!(violation(&reference, &sets(ExpectedVersion::Any), 3), Some("AclHolds"));
        assert_eq!(violation(&reference, &creates("/a/b"), 4), Some("AclHolds"));
        let multi = Write::Multi(vec![sets(ExpectedVersion::Any)]);
        assert_eq!(violation(&reference, &multi, 3), Some("AclHolds"));
    }

    #[test]
    fn quota_without_the_admin_permission_is_found() {
        let limits = "/zookeeper/quota/a/zookeeper_limits";
        for (acl, expected) in [(Acl::open(), None), (Acl::read_only(), Some("AclHolds"))] {
            let quota = ["/zookeeper/quota/a", limits].map(|path| create(path, Acl::open(), ""));
            let reference = history([create("/a", acl, "")].into_iter().chain(quota).collect());
            assert_eq!(violation(&reference, &creates(limits), 4), expected);
        }
    }

    #[test]
    fn write_at_an_unexpected_version_is_found() {
        let reference = history(vec![create("/a", Acl::open(), ""), set("/a")]);
        assert_eq!(violation(&reference, &sets(ExpectedVersion::Exactly(0)), 3), None);
        assert_eq!(violation(&reference, &sets(ExpectedVersion::Exactly(1)), 3), Some("VersionHolds"));
    }

    #[test]
    fn growth_beyond_a_hard_quota_is_found() {
        let open = Acl::open;
        let reference = history(vec![
            create("/a", open(), ""),
            create("/zookeeper/quota/a", open(), ""),
            create("/zookeeper/quota/a/zookeeper_limits", open(), "countHardLimit=2,byteHardLimit=3"),
            create("/a/b", open(), ""),
            create("/a/c", open(), ""),
        ]);
        assert_eq!(violation(&reference, &creates("/a/b"), 5), None);
        assert_eq!(violation(&reference, &creates("/a/c"), 6), Some("QuotaHolds"));
    }
}
