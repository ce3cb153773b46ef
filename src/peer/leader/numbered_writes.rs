use std::collections::{BTreeMap, VecDeque};

use crate::session::{MAX_UNACKNOWLEDGED_ANSWERS, WriteStatus, answer_len};
use crate::types::{NumberedRequest, RequestId, SessionId, Transaction, Txn, pop_front_if};

use super::super::ReplicatedState;

/// The numbered writes (writes with a `RequestId`) that this leader has proposed, by session. Once a write is applied,
/// its answer is kept in the replicated table of sessions.
#[derive(Debug, Default)]
pub(super) struct NumberedWrites(BTreeMap<SessionId, ProposedWrites>);

/// The numbered writes of one session.
#[derive(Debug, Default)]
struct ProposedWrites {
    largest: RequestId,
    /// Writes that are not applied yet, and the approximate sizes of their answers in bytes.
    waiting: VecDeque<(RequestId, usize)>,
    /// The sum of the sizes in `waiting`.
    len: usize,
}

impl NumberedWrites {
    /// Returns whether a write with this request id, or a later one, was already executed or proposed.
    pub(super) fn is_repeated(&self, state: &ReplicatedState, session: SessionId, id: RequestId) -> bool {
        self.0.get(&session).is_some_and(|writes| id <= writes.largest)
            || !matches!(state.sessions.write_status(session, id), WriteStatus::New)
    }

    /// Returns whether the session has too many unacknowledged answers to accept another write.
    pub(super) fn has_too_many_answers(
        &self,
        state: &ReplicatedState,
        session: SessionId,
        request: NumberedRequest,
        limit: usize,
    ) -> bool {
        let NumberedRequest { id, acknowledged_below } = request;
        if id.number().saturating_sub(acknowledged_below.number()) >= MAX_UNACKNOWLEDGED_ANSWERS as u64 {
            return true;
        }
        let waiting = self.0.get(&session).map_or(0, |writes| writes.len);
        let known = state.sessions.get(session);
        // The first check is a cheap upper bound: it also counts the answers that this request acknowledges. The second
        // check is exact.
        known.is_some_and(|known| {
            waiting + known.unacknowledged_len(RequestId::default()) >= limit
                && waiting + known.unacknowledged_len(acknowledged_below) >= limit
        })
    }

    pub(super) fn proposed(&mut self, transaction: &Transaction) {
        if let Some(request) = transaction.request.filter(|_| transaction.txn != Txn::Repeated) {
            let writes = self.0.entry(transaction.session).or_default();
            let len = answer_len(&transaction.txn);
            writes.largest = writes.largest.max(request.id);
            writes.waiting.push_back((request.id, len));
            writes.len += len;
        }
    }

    pub(super) fn applied(&mut self, transaction: &Transaction) {
        if let Some(request) = transaction.request
            && let Some(writes) = self.0.get_mut(&transaction.session)
            && let Some((_, len)) = pop_front_if(&mut writes.waiting, |(id, _)| *id == request.id)
        {
            writes.len -= len;
        }
    }

    pub(super) fn session_closed(&mut self, session: SessionId) {
        self.0.remove(&session);
    }
}
