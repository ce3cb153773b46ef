//! The leader's proposals that are not applied yet, and how much of its capacity they use.

use std::collections::VecDeque;

use crate::types::{ServerId, Transaction, Txn, Zxid, pop_front_if};

use super::super::Limits;

/// Each operation of a multi counts as one write, up to this many per multi. Larger multis are expensive, and have a
/// queue of their own.
const MAX_COUNTED_OPERATIONS: usize = 40;

/// The limit on outstanding session creations is never lower than this.
const MIN_OPEN_LIMIT: usize = 64;

/// Outstanding proposals. They are kept so that the leader need not decode its own transactions when they are committed.
#[derive(Debug)]
pub(super) struct Proposals {
    leader: ServerId,
    /// The proposals in zxid order, with their encoded sizes.
    queue: VecDeque<(Zxid, Transaction, usize)>,
    /// The load of the leader and its clients.
    own: Load,
    /// The load of the other servers.
    forwarded: Load,
    /// How many proposals open or close a session. They have a separate limit, so that session changes and writes
    /// cannot starve each other.
    session_changes: usize,
}

/// A count of writes, and their total size.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) writes: usize,
    pub(super) bytes: usize,
}

impl Proposals {
    pub(super) fn new(leader: ServerId) -> Self {
        Self {
            leader,
            queue: VecDeque::new(),
            own: Load::default(),
            forwarded: Load::default(),
            session_changes: 0,
        }
    }

    pub(super) fn push(&mut self, zxid: Zxid, transaction: Transaction, len: usize) {
        let side = self.side_mut(&transaction);
        side.writes += writes_in(&transaction);
        side.bytes += len;
        self.session_changes += usize::from(is_session_change(&transaction));
        self.queue.push_back((zxid, transaction, len));
    }

    /// Removes and returns the first proposal if it has this zxid.
    pub(super) fn take(&mut self, zxid: Zxid) -> Option<Transaction> {
        let (_, transaction, len) = pop_front_if(&mut self.queue, |(first, ..)| *first == zxid)?;
        let side = self.side_mut(&transaction);
        side.writes -= writes_in(&transaction);
        side.bytes -= len;
        self.session_changes -= usize::from(is_session_change(&transaction));
        Some(transaction)
    }

    /// Returns the load of all proposals.
    pub(super) const fn load(&self) -> Load {
        Load { writes: self.own.writes + self.forwarded.writes, bytes: self.own.bytes + self.forwarded.bytes }
    }

    /// Like [`load`](Self::load), for the leader and its clients (`own`), or for the other servers.
    pub(super) const fn load_of(&self, own: bool) -> Load {
        if own { self.own } else { self.forwarded }
    }

    /// Returns whether further writes must be refused.
    pub(super) fn is_full(&self, limits: &Limits) -> bool {
        self.queue.len() - self.session_changes >= limits.outstanding
            || self.load().bytes >= limits.outstanding_len
    }

    /// Returns whether another session may be opened.
    pub(super) fn has_room_to_open(&self, limits: &Limits) -> bool {
        self.session_changes < open_limit(limits)
    }

    /// Returns whether another session may be closed. The limit is higher than for opening, so that a flood of new
    /// sessions cannot block session expiry.
    pub(super) fn has_room_to_close(&self, limits: &Limits) -> bool {
        self.session_changes < 2 * open_limit(limits)
    }

    fn side_mut(&mut self, transaction: &Transaction) -> &mut Load {
        let is_forwarded = transaction.origin.is_some_and(|origin| origin.server != self.leader);
        if is_forwarded { &mut self.forwarded } else { &mut self.own }
    }
}

fn open_limit(limits: &Limits) -> usize {
    (limits.outstanding / 8).max(MIN_OPEN_LIMIT)
}

fn writes_in(transaction: &Transaction) -> usize {
    match &transaction.txn {
        Txn::Multi(operations) => operations.len().clamp(1, MAX_COUNTED_OPERATIONS),
        _ => usize::from(!is_session_change(transaction)),
    }
}

fn is_session_change(transaction: &Transaction) -> bool {
    matches!(transaction.txn, Txn::CreateSession { .. } | Txn::CloseSession { .. })
}
