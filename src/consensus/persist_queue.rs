use std::collections::VecDeque;

use crate::types::{LogOp, PersistId, WriteBatch};

/// Collects log operations into batches (group commit). One batch is in flight at a time. Operations that arrive
/// meanwhile become the next batch.
#[derive(Debug)]
pub(super) struct PersistQueue {
    queue: VecDeque<(PersistId, LogOp)>,
    in_flight: Option<(PersistId, PersistId)>,
    next: PersistId,
}

impl PersistQueue {
    /// `first` differs for each start, so that a late answer to an earlier start makes no batch of this one count as durable.
    pub(super) fn new(first: PersistId) -> Self {
        Self { queue: VecDeque::new(), in_flight: None, next: first }
    }

    pub(super) fn push(&mut self, ticket: PersistId, op: LogOp) {
        self.queue.push_back((ticket, op));
    }

    /// Returns the next batch, unless one is in flight or there is nothing to write.
    pub(super) fn next_batch(&mut self) -> Option<(PersistId, WriteBatch)> {
        if self.in_flight.is_some() {
            return None;
        }
        let (last, _) = self.queue.back()?;
        let id = self.next;
        self.in_flight = Some((id, *last));
        self.next = id.next();
        let mut ops: Vec<LogOp> = Vec::with_capacity(self.queue.len());
        for (_, op) in self.queue.drain(..) {
            match (ops.as_mut_slice(), op) {
                ([.., LogOp::Append(entries)], LogOp::Append(more)) => entries.extend(more),
                // Merge the new `Committed` into the one before the `Append`. The `Append` then stays last, so later
                // entries can join it. This is valid because a `Committed` names only entries of earlier batches.
                ([.., LogOp::Committed(zxid), LogOp::Append(_)], LogOp::Committed(later)) => {
                    *zxid = later.max(*zxid);
                }
                (_, op) => ops.push(op),
            }
        }
        Some((id, WriteBatch { ops }))
    }

    /// Records that batch `id` is durable. Returns the ticket of its last operation, or `None` if that batch is not in flight.
    pub(super) fn persisted(&mut self, id: PersistId) -> Option<PersistId> {
        let (_, ticket) = self.in_flight.take_if(|(in_flight, _)| *in_flight == id)?;
        Some(ticket)
    }
}
