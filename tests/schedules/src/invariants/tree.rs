//! A sequential model of a few ephemeral znodes. It executes the clients' writes in the committed order, and remembers every state.

use std::collections::BTreeMap;

use quorate::types::{ErrorCode, RequestId, SessionId, Transaction, Txn, Write, Zxid};

use super::{Verdict, ensure};

/// The only paths that clients use. With so few, their writes often conflict.
pub const PATHS: [&str; 3] = ["/a", "/b", "/c"];

#[derive(Default)]
pub struct Tree {
    /// For each path, the node after each change.
    changes: BTreeMap<String, BTreeMap<Zxid, Option<Node>>>,
    /// The zxid of each executed write, and its error if it failed.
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

    pub fn result(&self, session: SessionId, id: RequestId) -> Option<(Zxid, Option<ErrorCode>)> {
        self.results.get(&(session, id)).copied()
    }

    /// Records a committed transaction. `write` is the client's write that it executes, if any.
    pub fn record_commit(&mut self, zxid: Zxid, transaction: &Transaction, write: Option<Write>) -> Verdict {
        let Transaction { session, request, txn, .. } = transaction;
        if let Some((write, request)) = write.zip(*request) {
            let expected = self.execute(zxid, *session, &write).err();
            let found = if let Txn::Refused(refusal) = txn { Some(refusal.code) } else { None };
            ensure!(found == expected, TreeModel, "{write:?} becomes {txn:?} at {zxid}");
            self.results.insert((*session, request.id), (zxid, expected));
        }
        for path in PATHS {
            let is_owned = self.node(path, zxid).is_some_and(|node| node.owner == *session);
            if is_owned && matches!(txn, Txn::CloseSession { .. }) {
                self.changes.entry(path.into()).or_default().insert(zxid, None);
            }
        }
        Ok(())
    }

    fn execute(&mut self, zxid: Zxid, session: SessionId, write: &Write) -> Result<(), ErrorCode> {
        let (Write::Create { path, .. } | Write::SetData { path, .. } | Write::Delete { path, .. }) = write
        else {
            unreachable!("clients send no other writes");
        };
        let node = match (write, self.node(path.as_str(), zxid)) {
            (Write::Create { .. }, Some(_)) => return Err(ErrorCode::NodeExists),
            (Write::Create { .. }, None) => Some(Node { modified: zxid, owner: session }),
            (_, None) => return Err(ErrorCode::NoNode),
            (Write::SetData { .. }, Some(old)) => Some(Node { modified: zxid, ..old }),
            (_, Some(_)) => None,
        };
        self.changes.entry(path.as_str().into()).or_default().insert(zxid, node);
        Ok(())
    }
}
