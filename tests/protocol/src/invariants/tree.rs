//! A sequential model of a few ephemeral znodes. It executes the clients' writes in the committed order, and remembers every state.

use std::collections::BTreeMap;

use quorate::types::{ErrorCode, RequestId, SessionId, Transaction, Txn, WatchEventKind, Write, Zxid};

use super::{Verdict, ensure};

/// The only paths that clients use. With so few, their writes often conflict.
pub const PATHS: [&str; 3] = ["/a", "/b", "/c"];

#[derive(Default)]
pub struct Tree {
    /// For each path, the node after each change.
    changes: BTreeMap<String, BTreeMap<Zxid, Option<Node>>>,
    /// The zxid of each executed write with a request number, and its error if it failed.
    results: BTreeMap<(SessionId, RequestId), (Zxid, Option<ErrorCode>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Node {
    pub modified: Zxid,
    pub owner: SessionId,
}

impl Tree {
    /// Returns a node as it was after the transaction `at`.
    pub fn node(&self, path: &str, at: Zxid) -> Option<Node> {
        *self.changes.get(path)?.range(..=at).next_back()?.1
    }

    /// Returns the first change of a node after the transaction `after`.
    pub fn next_change(&self, path: &str, after: Zxid) -> Option<(Zxid, WatchEventKind)> {
        let (zxid, node) = self.changes.get(path)?.range(after..).find(|(zxid, _)| **zxid > after)?;
        let kind = match (self.node(path, after), node) {
            (None, _) => WatchEventKind::Created,
            (_, None) => WatchEventKind::Deleted,
            _ => WatchEventKind::DataChanged,
        };
        Some((*zxid, kind))
    }

    pub fn result(&self, session: SessionId, id: RequestId) -> Option<(Zxid, Option<ErrorCode>)> {
        self.results.get(&(session, id)).copied()
    }

    /// Returns what `write` makes of its node if it is executed at `zxid`.
    pub fn predict(&self, zxid: Zxid, session: SessionId, write: &Write) -> Result<Option<Node>, ErrorCode> {
        let before =
            self.changes.get(path_of(write)).and_then(|changes| *changes.range(..zxid).next_back()?.1);
        match (write, before) {
            (Write::Create { .. }, Some(_)) => Err(ErrorCode::NodeExists),
            (Write::Create { .. }, None) => Ok(Some(Node { modified: zxid, owner: session })),
            (_, None) => Err(ErrorCode::NoNode),
            (Write::SetData { .. }, Some(old)) => Ok(Some(Node { modified: zxid, ..old })),
            (_, Some(_)) => Ok(None),
        }
    }

    /// Records a committed transaction. `write` is the client's write that it executes, if any.
    pub fn record_commit(&mut self, zxid: Zxid, transaction: &Transaction, write: Option<Write>) -> Verdict {
        let Transaction { session, request, txn, .. } = transaction;
        if let Some(write) = write {
            let outcome = self.predict(zxid, *session, &write);
            let found = if let Txn::Refused(refusal) = txn { Some(refusal.code) } else { None };
            ensure!(found == outcome.err(), TreeModel, "{write:?} becomes {txn:?} at {zxid}");
            if let Ok(node) = outcome {
                self.changes.entry(path_of(&write).into()).or_default().insert(zxid, node);
            }
            self.results.extend(request.map(|request| ((*session, request.id), (zxid, found))));
        }
        for path in PATHS {
            let is_owned = self.node(path, zxid).is_some_and(|node| node.owner == *session);
            if is_owned && matches!(txn, Txn::CloseSession { .. }) {
                self.changes.entry(path.into()).or_default().insert(zxid, None);
            }
        }
        Ok(())
    }
}

fn path_of(write: &Write) -> &str {
    let (Write::Create { path, .. } | Write::SetData { path, .. } | Write::Delete { path, .. }) = write
    else {
        unreachable!("clients send no other writes");
    };
    path.as_str()
}
