//! The leader's proposals that are not applied yet, and how much of its capacity they use.

use crate::load::limits::{MAX_COUNTED_OPERATIONS, MIN_OPEN_LIMIT, SHARE};
use crate::load::{Load, Window};
use crate::types::{EntryKind, ServerId, Transaction, Txn, Zxid};

use super::super::{Limits, resumption};

/// Outstanding proposals. They are kept so that the leader need not decode its own transactions when they are committed.
#[derive(Debug)]
pub(super) struct Proposals {
    leader: ServerId,
    /// The proposals in zxid order. Their load is in writes and encoded bytes.
    queue: Window<(Zxid, EntryKind, Transaction)>,
    /// The load of the other servers.
    forwarded: Load,
    /// How many proposals open, resume or close a session. They have a separate limit, so that session changes and writes
    /// cannot starve each other.
    session_changes: usize,
}

impl Proposals {
    pub(super) fn new(leader: ServerId) -> Self {
        Self { leader, queue: Window::default(), forwarded: Load::default(), session_changes: 0 }
    }

    pub(super) fn push(&mut self, zxid: Zxid, kind: EntryKind, transaction: Transaction, len: usize) {
        // It precedes a write for which there was room, and must not take that room.
        if matches!(transaction.txn, Txn::FeatureLevel(_)) {
            return;
        }
        let load = Load::new(writes_in(&transaction), len);
        if self.is_forwarded(&transaction) {
            self.forwarded += load;
        }
        self.session_changes += usize::from(is_session_change(&transaction));
        self.queue.push((zxid, kind, transaction), load);
    }

    /// Removes and returns the first proposal if it has this zxid.
    pub(super) fn take(&mut self, zxid: Zxid) -> Option<(EntryKind, Transaction)> {
        let ((_, kind, transaction), load) = self.queue.pop_if(|(first, ..)| *first == zxid)?;
        if self.is_forwarded(&transaction) {
            self.forwarded -= load;
        }
        self.session_changes -= usize::from(is_session_change(&transaction));
        Some((kind, transaction))
    }

    /// Returns the load of all proposals.
    pub(super) const fn load(&self) -> Load {
        self.queue.load()
    }

    /// Like [`load`](Self::load), for the leader and its clients (`own`), or for the other servers.
    pub(super) fn load_of(&self, own: bool) -> Load {
        let mut rest = self.load();
        rest -= self.forwarded;
        if own { rest } else { self.forwarded }
    }

    /// Returns whether further writes must be refused.
    pub(super) fn is_full(&self, limits: &Limits) -> bool {
        Load { count: self.queue.len() - self.session_changes, ..self.load() }
            .reaches(limits.outstanding_load())
    }

    /// Returns whether another session may be opened.
    pub(super) fn has_room_to_open(&self, limits: &Limits) -> bool {
        self.session_changes < open_limit(limits)
    }

    /// Returns whether another resumption may be logged. The limit is higher than for opening, so that a flood of new sessions
    /// cannot keep existing ones away.
    pub(super) fn has_room_to_resume(&self, limits: &Limits) -> bool {
        self.session_changes < open_limit(limits) * 3 / 2
    }

    /// Returns whether another session may be closed. This limit is the highest, so that a flood of connections cannot block
    /// session expiry.
    pub(super) fn has_room_to_close(&self, limits: &Limits) -> bool {
        self.session_changes < 2 * open_limit(limits)
    }

    fn is_forwarded(&self, transaction: &Transaction) -> bool {
        transaction.origin.is_some_and(|origin| origin.server != self.leader)
    }
}

fn open_limit(limits: &Limits) -> usize {
    (limits.outstanding / SHARE).max(MIN_OPEN_LIMIT)
}

fn writes_in(transaction: &Transaction) -> usize {
    match &transaction.txn {
        Txn::Multi(operations) => operations.len().clamp(1, MAX_COUNTED_OPERATIONS),
        _ => usize::from(!is_session_change(transaction)),
    }
}

fn is_session_change(transaction: &Transaction) -> bool {
    matches!(transaction.txn, Txn::CreateSession { .. } | Txn::CloseSession { .. })
        || resumption::is_entry(transaction)
}
