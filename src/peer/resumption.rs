//! The log entry that records which connection has resumed a session, for [kept clients](super::steps::kept_clients).
//!
//! It has the form of a refused write, so it changes no state, and every release can read it. No write is ever logged with this code.

use crate::types::{ClientId, ErrorCode, Origin, ServerId, Transaction, Txn};

/// Returns the origin and the content of the entry for a resumption by this connection.
pub(super) fn entry(server: ServerId, client: ClientId) -> (Origin, Txn) {
    (Origin { server, client, number: 0 }, Txn::Refused(ErrorCode::SessionMoved.into()))
}

/// Returns whether a transaction records a resumption.
#[inline]
pub(super) fn is_entry(transaction: &Transaction) -> bool {
    matches!(&transaction.txn, Txn::Refused(refusal) if refusal.code == ErrorCode::SessionMoved)
}
