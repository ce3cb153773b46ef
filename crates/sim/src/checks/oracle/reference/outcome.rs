//! Checks that the leader executed a write as requested, or had a reason to refuse it.

use quorate::peer::{Answer, Reply};
use quorate::types::{
    Acl, AclEntry, Condition, Conditions, ErrorCode, ExpectedVersion, Identity, Lifetime, Permissions,
    Refusal, SessionId, Txn, Write, WriteResult, Zxid,
};

use super::permission::parent_of;
use super::tree::Violation;
use super::{ReferenceHistory, just_before};

impl ReferenceHistory {
    /// Checks the transaction at `zxid` for a write of `session`, whose client currently has `identities`. The transaction
    /// must execute the write as requested. If the write was refused, the preceding state must justify the refusal. The
    /// last `later` entries of `identities` were added after the write was sent, so the leader may not have used them.
    ///
    /// (ZooKeeper, programmer's guide; `PrepRequestProcessor` turns requests into transactions.)
    pub(in crate::checks) fn check_outcome(
        &self,
        session: SessionId,
        identities: &[Identity],
        later: usize,
        write: &Write,
        zxid: Zxid,
    ) -> Result<(), Violation> {
        // Skip a resent write: its transaction executes nothing, and only repeats the first answer.
        let Some(entry) = self.at(zxid).filter(|entry| entry.session == session && !entry.repeated) else {
            return Ok(());
        };
        match &entry.txn {
            Txn::Refused(refusal) => {
                let certain = identities.get(..identities.len().saturating_sub(later)).unwrap_or_default();
                self.check_refusal(certain, write, refusal, just_before(zxid))
            }
            txn if is_fulfilled_by(write, txn, identities) => Ok(()),
            txn => Err(("DoneAsAsked", format!("{write:?} of {identities:?} became {txn:?} at {zxid}"))),
        }
    }

    /// Checks the condition of the first operation of `write`, whose transaction is at `zxid`. Returns whether the write
    /// was refused because of it.
    pub(in crate::checks) fn check_condition(
        &self,
        write: &Write,
        conditions: &Conditions,
        zxid: Zxid,
    ) -> Result<bool, Violation> {
        let first = if let Write::Multi(writes) = write { writes.first() } else { Some(write) };
        let node = first.and_then(|first| self.tree.at(path_of(first), just_before(zxid)));
        let failure = match (node, conditions.of(0)) {
            (Some(node), Some(Condition::CreatedAt(czxid))) if node.stat.czxid != czxid => ErrorCode::NoNode,
            (Some(node), Some(Condition::ModifiedAt(mzxid))) if node.stat.mzxid != mzxid => {
                ErrorCode::BadVersion
            }
            (Some(node), Some(Condition::OrReplace))
                if matches!(node.lifetime, Lifetime::Ephemeral | Lifetime::Ttl(_)) =>
            {
                ErrorCode::BadArguments
            }
            (Some(node), Some(Condition::AtMostChildren(count)))
                if node.stat.num_children.unsigned_abs() > count =>
            {
                ErrorCode::NotEmpty
            }
            (Some(_), Some(Condition::Absent)) => ErrorCode::NodeExists,
            _ => return Ok(false),
        };
        match self.at(zxid).filter(|entry| !entry.repeated).map(|entry| &entry.txn) {
            Some(Txn::Refused(refusal)) => Ok(refusal.code == failure),
            Some(_) => Err((
                "VersionHolds",
                format!("{write:?} was executed at {zxid}, although {conditions:?} did not hold"),
            )),
            None => Ok(false),
        }
    }

    /// Returns `write` with a set in place of each put that found its node. For a refused multi, that is known only of the
    /// first operation.
    pub(in crate::checks) fn without_puts(
        &self,
        write: &Write,
        conditions: &Conditions,
        reply: &Reply,
    ) -> Write {
        let resolve = |index: usize, write: &Write| {
            let has_found = match &reply.result {
                Ok(Answer::Written(WriteResult::Multi(results))) => {
                    matches!(results.get(index), Some(WriteResult::DataSet(_)))
                }
                Ok(answer) => matches!(answer, Answer::Written(WriteResult::DataSet(_))),
                Err(_) => self.tree.at(path_of(write), just_before(reply.zxid)).is_some(),
            };
            match write {
                Write::Create { path, data, .. }
                    if has_found && conditions.of(index) == Some(Condition::OrReplace) =>
                {
                    Write::SetData { path: path.clone(), data: data.clone(), expected: ExpectedVersion::Any }
                }
                write => write.clone(),
            }
        };
        match write {
            Write::Multi(writes) => {
                Write::Multi(writes.iter().enumerate().map(|(index, write)| resolve(index, write)).collect())
            }
            write => resolve(0, write),
        }
    }

    /// Checks the reason of a refusal that comes from the tree. Only the first operation of a multi is checked, because
    /// each later operation depends on the effects of the earlier operations.
    fn check_refusal(
        &self,
        identities: &[Identity],
        write: &Write,
        refusal: &Refusal,
        before: Zxid,
    ) -> Result<(), Violation> {
        let write = match (write, refusal.operation) {
            (Write::Multi(writes), Some(0)) => writes.first(),
            (Write::Multi(_), _) => None,
            (write, _) => Some(write),
        };
        match write {
            Some(write) if !self.has_reason(identities, write, refusal.code, before) => {
                let what = format!(
                    "{write:?} of {identities:?} was refused after {before} with an error that does not apply: {}",
                    refusal.code
                );
                Err(("RefusedForReason", what))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn has_reason(
        &self,
        identities: &[Identity],
        write: &Write,
        code: ErrorCode,
        before: Zxid,
    ) -> bool {
        let at = |path: &str| self.tree.at(path, before);
        let path = path_of(write);
        let parent = parent_of(path_of(write));
        let node = at(path);
        let lacks = |path, wanted| at(path).is_some_and(|node| !node.acl.permits(wanted, identities));
        match code {
            ErrorCode::NoAuth | ErrorCode::BadArguments if is_protected(path) => true,
            ErrorCode::NoNode => match write {
                Write::Create { .. } => at(parent).is_none(),
                _ => node.is_none(),
            },
            ErrorCode::NodeExists => match write {
                // The name with the next sequence number may exist already.
                Write::Create { mode, .. } => mode.sequential || node.is_some(),
                _ => false,
            },
            ErrorCode::NoChildrenForEphemerals => {
                matches!(write, Write::Create { .. })
                    && at(parent).is_some_and(|node| node.stat.ephemeral_owner != SessionId::NONE)
            }
            ErrorCode::BadVersion => match write {
                Write::Delete { expected, .. }
                | Write::SetData { expected, .. }
                | Write::Check { expected, .. } => {
                    node.is_some_and(|node| !expected.matches(node.stat.version))
                }
                Write::SetAcl { expected, .. } => {
                    node.is_some_and(|node| !expected.matches(node.stat.aversion))
                }
                _ => false,
            },
            ErrorCode::NotEmpty => {
                matches!(write, Write::Delete { .. }) && node.is_some_and(|node| node.stat.num_children > 0)
            }
            // The ACL of any node that a quota limits may forbid its change, so accept the refusal unchecked.
            ErrorCode::NoAuth
                if path.starts_with("/zookeeper/quota/") && path.ends_with("/zookeeper_limits") =>
            {
                true
            }
            ErrorCode::NoAuth => match write {
                Write::Create { .. } => lacks(parent, Permissions::CREATE),
                Write::Delete { .. } => lacks(parent, Permissions::DELETE),
                Write::SetData { .. } => lacks(path, Permissions::WRITE),
                Write::SetAcl { .. } => lacks(path, Permissions::ADMIN),
                Write::Check { .. } => lacks(path, Permissions::READ),
                // The ACL of any descendant may forbid the deletion, so accept the refusal unchecked.
                Write::DeleteTree { .. } | Write::Multi(_) => true,
            },
            // All other refusals concern limits, quotas and malformed requests. They are not checked.
            _ => true,
        }
    }
}

/// Returns whether the servers protect a node from clients, whatever its ACL is.
fn is_protected(path: &str) -> bool {
    ["/zookeeper/config", "/zookeeper/replicas", "/zookeeper/machines"]
        .iter()
        .any(|own| path.starts_with(own))
}

/// Returns the path of a write. A multi has none.
pub(super) fn path_of(write: &Write) -> &str {
    match write {
        Write::Create { path, .. }
        | Write::Delete { path, .. }
        | Write::DeleteTree { path, .. }
        | Write::SetData { path, .. }
        | Write::SetAcl { path, .. }
        | Write::Check { path, .. } => path.as_str(),
        Write::Multi(_) => "",
    }
}

/// Returns whether `txn` does what `write` asks for, and nothing else.
fn is_fulfilled_by(write: &Write, txn: &Txn, identities: &[Identity]) -> bool {
    match (write, txn) {
        (
            Write::Create { path, data, acl, mode },
            Txn::Create { path: made, data: with, acl: under, lifetime },
        ) => {
            let named = match mode.sequential {
                true => made.as_str().starts_with(path.as_str()),
                false => made.as_str() == path.as_str(),
            };
            named && data == with && mode.lifetime == *lifetime && is_resolved_acl(acl, under, identities)
        }
        (Write::Delete { path, .. }, Txn::Delete { path: gone })
        | (Write::DeleteTree { path, .. }, Txn::DeleteTree { path: gone }) => path.as_str() == gone.as_str(),
        (
            Write::SetData { path, data, .. },
            Txn::SetData { path: changed, data: to, .. }
            | Txn::SetDataAndRetain { path: changed, data: to, .. },
        ) => path.as_str() == changed.as_str() && data == to,
        (
            Write::SetAcl { path, acl, .. },
            Txn::SetAcl { path: changed, acl: to, .. } | Txn::SetAclAndRetain { path: changed, acl: to, .. },
        ) => path.as_str() == changed.as_str() && is_resolved_acl(acl, to, identities),
        (Write::Check { .. }, Txn::Check) => true,
        (Write::Multi(writes), Txn::Multi(txns)) => {
            let mut pairs = writes.iter().zip(txns);
            writes.len() == txns.len() && pairs.all(|(write, txn)| is_fulfilled_by(write, txn, identities))
        }
        _ => false,
    }
}

/// Returns whether `made` has the entries of `requested`, with identities of the caller in place of `auth`. Ignores
/// order and duplicates.
fn is_resolved_acl(requested: &Acl, made: &Acl, identities: &[Identity]) -> bool {
    let is_auth = |entry: &AclEntry| &*entry.identity.scheme == "auth";
    let stands_for = |requested: &AclEntry, made: &AclEntry| {
        requested.permissions == made.permissions
            && if is_auth(requested) {
                identities.contains(&made.identity)
            } else {
                requested.identity == made.identity
            }
    };
    let requested = requested.entries();
    let made = made.entries();
    made.iter().all(|made| requested.iter().any(|requested| stands_for(requested, made)))
        && requested.iter().all(|requested| made.iter().any(|made| stands_for(requested, made)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use quorate::types::{CreateMode, ExpectedVersion};

    use super::super::tests::{history, session, zxid};
    use super::*;

    fn made(path: &str, acl: Acl, lifetime: Lifetime) -> Txn {
        Txn::Create { path: path.parse().unwrap(), data: Some(Bytes::from_static(b"x")), acl, lifetime }
    }

    fn creates(path: &str, acl: Acl, mode: CreateMode) -> Write {
        Write::Create { path: path.into(), data: Some(Bytes::from_static(b"x")), acl, mode }
    }

    fn refused(code: ErrorCode) -> Txn {
        Txn::Refused(code.into())
    }

    fn sam() -> Identity {
        Identity { scheme: "digest".into(), id: "sam:hash".into() }
    }

    #[track_caller]
    fn violation(txns: Vec<Txn>, write: &Write) -> Option<&'static str> {
        let last = u32::try_from(txns.len()).unwrap() + 1;
        let found = history(txns).check_outcome(session(1), &[sam()], 0, write, zxid(last));
        found.err().map(|(invariant, _)| invariant)
    }

    #[test]
    fn transaction_that_differs_from_its_write_is_found() {
        let wrong = Some("DoneAsAsked");
        let open = |path| made(path, Acl::open(), Lifetime::Persistent);
        let persistent = creates("/a", Acl::open(), CreateMode::PERSISTENT);
        assert_eq!(violation(vec![open("/a")], &persistent), None);
        assert_eq!(violation(vec![open("/b")], &persistent), wrong);
        assert_eq!(violation(vec![made("/a", Acl::read_only(), Lifetime::Persistent)], &persistent), wrong);
        let ephemeral = CreateMode { lifetime: Lifetime::Ephemeral, ..CreateMode::PERSISTENT };
        assert_eq!(violation(vec![open("/a")], &creates("/a", Acl::open(), ephemeral)), wrong);
        let numbered = CreateMode { sequential: true, ..CreateMode::PERSISTENT };
        assert_eq!(violation(vec![open("/a0000000000")], &creates("/a", Acl::open(), numbered)), None);
        let sets = |data| Write::SetData { path: "/a".into(), data, expected: ExpectedVersion::Any };
        let set = || vec![open("/a"), Txn::SetData { path: "/a".parse().unwrap(), data: None, version: 1 }];
        assert_eq!(violation(set(), &sets(None)), None);
        assert_eq!(violation(set(), &sets(Some(Bytes::new()))), wrong);
        assert_eq!(violation(set(), &persistent), wrong);
        assert_eq!(
            violation(vec![Txn::Multi(vec![open("/a")])], &Write::Multi(vec![persistent.clone()])),
            None
        );
        assert_eq!(violation(vec![Txn::Multi(vec![open("/a")])], &Write::Multi(Vec::new())), wrong);
    }

    #[test]
    fn creator_acl_names_the_identity_of_the_creator() {
        let made_for = |identity: Identity| {
            let entry = AclEntry { permissions: Permissions::ALL, identity };
            vec![made("/a", Acl::new([entry]), Lifetime::Persistent)]
        };
        let write = creates("/a", Acl::creator_only(), CreateMode::PERSISTENT);
        assert_eq!(violation(made_for(sam()), &write), None);
        let other = Identity { scheme: "digest".into(), id: "eve:hash".into() };
        assert_eq!(violation(made_for(other), &write), Some("DoneAsAsked"));
    }

    #[test]
    fn refusal_without_a_reason_is_found() {
        let wrong = Some("RefusedForReason");
        let open = |path| made(path, Acl::open(), Lifetime::Persistent);
        let create = |path| creates(path, Acl::open(), CreateMode::PERSISTENT);
        let delete = |path: &str, expected| Write::Delete { path: path.into(), expected };
        let any = ExpectedVersion::Any;
        for (before, write, code, found) in [
            (vec![], create("/a/b"), ErrorCode::NoNode, None),
            (vec![open("/a")], create("/a/b"), ErrorCode::NoNode, wrong),
            (vec![open("/a")], create("/a"), ErrorCode::NodeExists, None),
            (vec![], create("/a"), ErrorCode::NodeExists, wrong),
            (vec![], delete("/a", any), ErrorCode::NoNode, None),
            (vec![open("/a"), open("/a/b")], delete("/a", any), ErrorCode::NotEmpty, None),
            (vec![open("/a")], delete("/a", any), ErrorCode::NotEmpty, wrong),
            (vec![open("/a")], delete("/a", ExpectedVersion::Exactly(1)), ErrorCode::BadVersion, None),
            (vec![open("/a")], delete("/a", ExpectedVersion::Exactly(0)), ErrorCode::BadVersion, wrong),
            (vec![open("/a")], create("/a/b"), ErrorCode::NoAuth, wrong),
            (vec![open("/a")], create("/a/b"), ErrorCode::NoChildrenForEphemerals, wrong),
            (vec![open("/a")], Write::Multi(vec![create("/b")]), ErrorCode::NodeExists, None),
        ] {
            let txns = before.into_iter().chain([refused(code)]).collect();
            assert_eq!(violation(txns, &write), found, "{write:?} {code}");
        }
        let first = Txn::Refused(Refusal { code: ErrorCode::NodeExists, operation: Some(0) });
        assert_eq!(violation(vec![first], &Write::Multi(vec![create("/b")])), wrong);
    }
}
