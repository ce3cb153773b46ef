//! Replays the committed transactions in a simple reference implementation. Every reply and every watch event is compared
//! with that implementation. Checks the invariants of the committed history itself, too.

mod alternatives;
mod entries;
mod outcome;
mod permission;
mod read;
mod tree;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use quorate::codec;
use quorate::types::{
    Acl, Caller, Change, ClientId, EntryKind, ErrorCode, Lifetime, Origin, Read, ReadResult, Refusal,
    RequestId, ServerId, SessionId, Stat, Transaction, Txn, WriteResult, ZnodePath, Zxid,
};

use crate::checks::cluster::Ghost;
use crate::checks::{Coverage, CoveragePoint};
use tree::{ReferenceTree, TxnHeader, Violation};

/// The committed transactions, decoded, and the resulting tree.
pub(crate) struct ReferenceHistory {
    entries: Vec<Entry>,
    tree: ReferenceTree,
    sessions: BTreeMap<SessionId, Session>,
    /// The requests that have created a session: server, connection and `Origin::number`.
    opened: BTreeSet<(ServerId, ClientId, u64)>,
    /// The number of sessions, excluding sessions that have ended or are being closed.
    live_sessions: u64,
    /// The node of each machine, with its version and the open sessions that have sent it a command.
    machines: BTreeMap<ZnodePath, (i32, BTreeSet<SessionId>)>,
    coverage: Coverage,
}

/// A committed transaction and its result.
pub(crate) struct Entry {
    pub(crate) zxid: Zxid,
    pub(crate) session: SessionId,
    /// The connection through which the request came.
    pub(crate) origin: Option<Origin>,
    /// The transaction that the leader made from the request.
    txn: Txn,
    pub(crate) changes: Vec<Change>,
    /// The result. `None` if the transaction repeats an answer that the session no longer stores.
    pub(crate) outcome: Option<Result<WriteResult, Refusal>>,
    /// Whether the transaction only repeats an earlier answer.
    repeated: bool,
    /// The number of nodes and the number of sessions after the transaction.
    counts: (u64, u64),
}

#[derive(Default)]
struct Session {
    /// If ending the session takes several transactions, the zxid of the first one.
    ending: Option<Zxid>,
    ended: Option<Zxid>,
    last: Option<RequestId>,
    answers: BTreeMap<RequestId, Result<WriteResult, Refusal>>,
}

impl Entry {
    /// Returns whether the transaction ends its session.
    pub(crate) fn ends_session(&self) -> bool {
        matches!(self.txn, Txn::CloseSession { .. })
    }

    /// Returns the new data of `node`, if the transaction does nothing but set it.
    pub(crate) fn data_set_at(&self, node: &str) -> Option<&[u8]> {
        match &self.txn {
            Txn::SetData { path, data, .. } if path.as_str() == node => data.as_deref(),
            _ => None,
        }
    }

    /// Returns whether the transaction has the form in which a leader logs the resumption of a session.
    pub(crate) fn is_resumption(&self) -> bool {
        self.txn == Txn::Refused(ErrorCode::SessionMoved.into())
            && self.origin.is_some_and(|origin| origin.number == 0)
    }

    /// Returns whether the transaction is a write that the leader proposes in the same step in which it checks the session's
    /// owner. Closing a session needs no owner, and a membership change completes long after it was accepted.
    pub(crate) fn needs_owner(&self) -> bool {
        !matches!(self.txn, Txn::CloseSession { .. } | Txn::DeleteEphemerals { .. })
            && !changes_members(&self.txn)
    }
}

impl ReferenceHistory {
    pub(crate) fn new(coverage: Coverage) -> Self {
        Self {
            entries: Vec::new(),
            tree: ReferenceTree::new(),
            sessions: BTreeMap::new(),
            opened: BTreeSet::new(),
            live_sessions: 0,
            machines: BTreeMap::new(),
            coverage,
        }
    }

    /// Replays the transactions that were committed since the last call.
    ///
    /// # Errors
    ///
    /// Returns the name of the rule that a transaction violates, and a description of the violation.
    pub(crate) fn replay(&mut self, ghost: &Ghost) -> Result<(), Violation> {
        for (zxid, payload) in ghost.after_first(self.entries.len()) {
            let (kind, transaction) = codec::decode(payload).map_err(|error| {
                ("Decodable", format!("the transaction at {zxid} cannot be decoded: {error}"))
            })?;
            self.add_entry(*zxid, kind, transaction)?;
        }
        Ok(())
    }

    /// Returns the transactions after `after` and up to `upto`.
    pub(crate) fn between(&self, after: Zxid, upto: Zxid) -> &[Entry] {
        let from = self.entries.partition_point(|entry| entry.zxid <= after);
        let to = self.entries.partition_point(|entry| entry.zxid <= upto);
        self.entries.get(from..to).unwrap_or_default()
    }

    /// Returns the transactions after the first `count`.
    pub(crate) fn after_first(&self, count: usize) -> &[Entry] {
        self.entries.get(count..).unwrap_or_default()
    }

    /// Returns the zxid of the last transaction up to `zxid`.
    pub(crate) fn last_up_to(&self, zxid: Zxid) -> Zxid {
        let end = self.entries.partition_point(|entry| entry.zxid <= zxid);
        end.checked_sub(1).and_then(|index| self.entries.get(index)).map_or(Zxid::ZERO, |entry| entry.zxid)
    }

    /// Returns the transaction at `zxid`.
    pub(crate) fn at(&self, zxid: Zxid) -> Option<&Entry> {
        let index = self.entries.binary_search_by_key(&zxid, |entry| entry.zxid).ok()?;
        self.entries.get(index)
    }

    /// Checks the number of nodes and sessions of a server that has applied everything up to `zxid`.
    pub(crate) fn check_counts(&self, zxid: Zxid, znodes: u64, sessions: u64) -> Result<(), Violation> {
        let Some(Entry { counts, .. }) = self.at(zxid) else { return Ok(()) };
        if *counts == (znodes, sessions) {
            return Ok(());
        }
        let what = format!(
            "at {zxid} the server has {znodes} nodes and {sessions} sessions, but should have {} and {}",
            counts.0, counts.1
        );
        Err(("ReplicaEquality", what))
    }

    /// Returns the expected result of a read by `caller` in the state at `zxid`, or `None` if it is unknown.
    pub(crate) fn read(
        &self,
        caller: &Caller,
        zxid: Zxid,
        read: &Read,
    ) -> Option<Result<ReadResult, ErrorCode>> {
        self.tree.read(caller, zxid, read)
    }

    /// Returns the stat and the ACL of a node in the state at `zxid`.
    pub(crate) fn lookup(&self, path: &str, zxid: Zxid) -> Option<(Stat, &Acl)> {
        self.tree.at(path, zxid).map(|node| (node.stat, &node.acl))
    }

    /// Returns the data and the `mzxid` of a node in the state at `zxid`. A node without data has empty data.
    pub(crate) fn data(&self, path: &str, zxid: Zxid) -> Option<(Bytes, Zxid)> {
        self.tree.at(path, zxid).map(|node| (node.data.clone().unwrap_or_default(), node.stat.mzxid))
    }

    /// Returns how many children were ever created below a node, in the state at `zxid`.
    pub(crate) fn created_below(&self, path: &str, zxid: Zxid) -> Option<u64> {
        self.tree.at(path, zxid).map(|node| node.created)
    }

    /// Adds a transaction, with its effect on the node of a machine.
    fn add_entry(
        &mut self,
        zxid: Zxid,
        kind: EntryKind,
        mut transaction: Transaction,
    ) -> Result<(), Violation> {
        match (kind, &mut transaction.txn) {
            (EntryKind::Command, Txn::SetData { path, data, version }) => {
                let unknown =
                    || ("LeaderWrites", format!("{zxid} is a command for {path}, which is no machine"));
                let (installed, sessions) = self.machines.get_mut(path).ok_or_else(unknown)?;
                sessions.insert(transaction.session);
                *data = None;
                *version = *installed;
            }
            (EntryKind::Install | EntryKind::Continue, Txn::Multi(txns)) => {
                if let Some(Txn::SetData { path, version, .. }) = txns.last() {
                    self.machines.entry(path.clone()).or_default().0 = *version;
                }
            }
            (EntryKind::Remove, Txn::Multi(txns)) => {
                if let Some(Txn::DeleteTree { path }) = txns.last() {
                    self.machines.remove(path);
                }
            }
            _ => {}
        }
        self.add(zxid, &transaction)
    }

    fn add(&mut self, zxid: Zxid, transaction: &Transaction) -> Result<(), Violation> {
        let Transaction { session, time, origin, request, txn, .. } = transaction;
        self.check_session(zxid, transaction)?;
        if *session == SessionId::NONE {
            self.check_cleanup(zxid, transaction)?;
        }
        let header = TxnHeader { zxid, session: *session, time: *time };
        let mut changes = Vec::new();
        for (path, (version, sessions)) in &mut self.machines {
            if matches!(txn, Txn::CloseSession { .. }) && sessions.remove(session) {
                self.tree.apply(
                    &header,
                    &Txn::SetData { path: path.clone(), data: None, version: *version },
                    &mut changes,
                )?;
            }
        }
        let outcome = match txn {
            Txn::Refused(refusal) => Some(Err(*refusal)),
            Txn::Repeated => {
                let known = self.sessions.get(session);
                request.and_then(|request| known?.answers.get(&request.id).cloned())
            }
            txn => Some(Ok(self.tree.apply(&header, txn, &mut changes)?)),
        };
        let known = self.sessions.entry(*session).or_default();
        if let (Some(request), Some(outcome)) = (request, &outcome)
            && !matches!(txn, Txn::Repeated)
        {
            known.answers.retain(|id, _| *id >= request.acknowledged_below);
            known.answers.insert(request.id, outcome.clone());
        }
        if matches!(txn, Txn::CloseSession { .. }) {
            known.ended = Some(zxid);
            known.answers.clear();
        }
        let ends = known.ending.or(known.ended) == Some(zxid);
        self.live_sessions -= u64::from(ends);
        self.live_sessions += u64::from(matches!(txn, Txn::CreateSession { .. }));
        if let Some(point) = coverage_point(*session, txn, &changes) {
            self.coverage.sometimes(point);
        }
        let counts = (self.tree.node_count() as u64, self.live_sessions);
        let repeated = matches!(txn, Txn::Repeated);
        self.entries.push(Entry {
            zxid,
            session: *session,
            origin: *origin,
            txn: txn.clone(),
            changes,
            outcome,
            repeated,
            counts,
        });
        Ok(())
    }

    /// Checks that a session is created once, has no transactions before its creation or after its end, and has its
    /// requests executed in order. (SCN-54, ZOOKEEPER-1208; ZooKeeper's guarantees: updates of a client are applied in
    /// the order in which it sent them.)
    fn check_session(&mut self, zxid: Zxid, transaction: &Transaction) -> Result<(), Violation> {
        let Transaction { session, request, txn, origin, .. } = transaction;
        if matches!(txn, Txn::CreateSession { .. }) {
            if let Some(origin) = origin
                && !self.opened.insert((origin.server, origin.client, origin.number))
            {
                return Err(("SessionUnique", format!("{zxid} creates another session for {origin:?}")));
            }
            let known = self.sessions.insert(*session, Session::default());
            if session.as_u64() != zxid.as_u64() || known.is_some() {
                return Err((
                    "SessionUnique",
                    format!("{zxid} creates session {session}, but its id must be new and equal to the zxid"),
                ));
            }
            return Ok(());
        }
        if *session == SessionId::NONE {
            return Ok(());
        }
        let Some(known) = self.sessions.get_mut(session) else {
            return Err((
                "SessionIsOpen",
                format!("{zxid} belongs to session {session}, which was never created"),
            ));
        };
        if let Some(ended) = known.ended {
            return Err((
                "SessionIsOpen",
                format!("{zxid} belongs to session {session}, which ended at {ended}"),
            ));
        }
        if let Some(ending) = known.ending
            && !matches!(txn, Txn::DeleteEphemerals { .. } | Txn::CloseSession { .. })
        {
            return Err((
                "SessionIsOpen",
                format!("{zxid} belongs to session {session}, which began to end at {ending}"),
            ));
        }
        if matches!(txn, Txn::DeleteEphemerals { .. }) {
            known.ending.get_or_insert(zxid);
        }
        let Some(request) = request else { return Ok(()) };
        let repeated = known.last.is_some_and(|last| request.id <= last);
        if repeated != matches!(txn, Txn::Repeated) {
            let what = format!(
                "{zxid} has request id {:?}, and the highest earlier id of session {session} is {:?}; \
                 a higher id must not be `Repeated`, and any other id must be `Repeated`",
                request.id, known.last
            );
            return Err(("SessionOrder", what));
        }
        known.last = known.last.max(Some(request.id));
        Ok(())
    }

    /// Checks a transaction without a session. The leader creates such transactions only to change the membership, install, hold or remove a machine,
    /// raise the feature level, or delete emptied containers and expired TTL nodes. (ZooKeeper: `ContainerManager`.)
    fn check_cleanup(&self, zxid: Zxid, transaction: &Transaction) -> Result<(), Violation> {
        if changes_members(&transaction.txn) || installs_machine(&transaction.txn) {
            return Ok(());
        }
        let path = match &transaction.txn {
            Txn::Delete { path } => path,
            Txn::FeatureLevel(_) => return Ok(()),
            txn => return Err(("LeaderWrites", format!("{txn:?} at {zxid} needs a session, but has none"))),
        };
        let Some(node) = self.tree.latest(path.as_str()) else { return Ok(()) };
        let due = match node.lifetime {
            Lifetime::Container => node.created > 0,
            Lifetime::Ttl(ttl) => {
                let age = transaction.time.as_millis().saturating_sub(node.stat.mtime.as_millis());
                u64::try_from(age).is_ok_and(|age| age > ttl.as_millis())
            }
            Lifetime::Persistent | Lifetime::Ephemeral => false,
        };
        self.coverage.sometimes(match node.lifetime {
            Lifetime::Container => CoveragePoint::ContainerReaped,
            _ => CoveragePoint::TtlReaped,
        });
        if due {
            Ok(())
        } else {
            Err(("LeaderWrites", format!("{path} is deleted at {zxid} before it is due")))
        }
    }
}

fn installs_machine(txn: &Txn) -> bool {
    let is_of_machines = |txn: &Txn| matches!(txn, Txn::Create { path, .. } | Txn::SetData { path, .. } | Txn::DeleteTree { path } if path.as_str().starts_with("/zookeeper/machines"));
    let marks_hold = matches!(txn, Txn::Create { path, .. } if path.name().starts_with("held-at-"));
    marks_hold && is_of_machines(txn) || matches!(txn, Txn::Multi(txns) if txns.iter().all(is_of_machines))
}

/// Returns whether a transaction changes only the znodes that list the members of the ensemble.
fn changes_members(txn: &Txn) -> bool {
    let txns = if let Txn::Multi(txns) = txn { &txns[..] } else { std::slice::from_ref(txn) };
    txns.iter().all(|txn| match txn {
        Txn::SetData { path, .. } => matches!(path.as_str(), "/zookeeper/config" | "/zookeeper/config/notes"),
        Txn::Create { path, .. } | Txn::Delete { path } => {
            matches!(path.as_str(), "/zookeeper/config/next" | "/zookeeper/config/notes")
        }
        _ => false,
    })
}

/// Returns `zxid` minus one. A lookup at that zxid gives the state right before the transaction at `zxid`.
pub(crate) const fn just_before(zxid: Zxid) -> Zxid {
    Zxid::from_u64(zxid.as_u64().saturating_sub(1))
}

#[cfg(test)]
impl Entry {
    /// Creates an entry that changes nothing.
    pub(crate) const fn empty(zxid: Zxid, session: SessionId, origin: Option<Origin>) -> Self {
        let changes = Vec::new();
        Self {
            zxid,
            session,
            origin,
            txn: Txn::Check,
            changes,
            outcome: None,
            repeated: false,
            counts: (0, 0),
        }
    }

    /// Creates an entry with this transaction, but without its effects.
    pub(crate) fn of(zxid: Zxid, session: SessionId, origin: Option<Origin>, txn: Txn) -> Self {
        Self { txn, ..Self::empty(zxid, session, origin) }
    }
}

fn coverage_point(session: SessionId, txn: &Txn, changes: &[Change]) -> Option<CoveragePoint> {
    Some(match txn {
        Txn::Repeated => CoveragePoint::RepeatedWrite,
        Txn::Refused(refusal) if refusal.code == ErrorCode::SessionMoved => CoveragePoint::ResumptionLogged,
        Txn::CloseSession { .. } if !changes.is_empty() => CoveragePoint::EphemeralsEnd,
        Txn::DeleteEphemerals { .. } if !changes.is_empty() => CoveragePoint::EphemeralsEndInParts,
        Txn::SetDataAndRetain { .. } | Txn::SetAclAndRetain { .. } => CoveragePoint::ContainerRetained,
        Txn::DeleteTree { .. } if changes.len() > 1 => CoveragePoint::TreeDeleted,
        Txn::Multi(txns) if txns.len() > 1 && session != SessionId::NONE => CoveragePoint::MultiExecuted,
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
