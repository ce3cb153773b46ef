//! The leader's queue of expensive writes.
//!
//! All servers execute all writes, one after the other, so a small write waits for an expensive one before it. Each
//! server limits the total cost of its expensive writes [in flight](super::super::clients::expensive_in_flight). The
//! leader receives the expensive writes of all servers, and limits the total cost of those that it has proposed but not
//! applied. Meanwhile, small writes of other clients overtake the expensive ones that wait.

use std::collections::btree_map::{BTreeMap, Entry};

use crate::load::limits::{MIN_EXPENSIVE, QUICK_COMMIT};
use crate::load::{Load, Window};
use crate::types::{ClientId, ServerId, Time, Write, Zxid};

use super::super::Limits;
use super::super::cost::cost_in_flight;
use super::messages::{ForwardedWrite, LeaderRequest};

#[derive(Debug, Default)]
pub(super) struct ExpensiveQueue {
    /// Expensive writes that are proposed but not applied, with the times of their proposals.
    proposed: Window<(Zxid, Time)>,
    /// Whether the last expensive write was applied within [`QUICK_COMMIT`], and no multi was proposed since.
    is_quick: bool,
    /// The expensive writes waiting to be proposed, and any later requests from the same clients.
    waiting: Window<WaitingRequest>,
    /// How many waiting requests each client has.
    clients: BTreeMap<(ServerId, ClientId), usize>,
}

#[derive(Debug)]
struct WaitingRequest {
    from: ServerId,
    client: ClientId,
    request: LeaderRequest,
    is_expensive: bool,
}

impl ExpensiveQueue {
    fn has_capacity(&self, limits: &Limits) -> bool {
        let factor = if self.is_quick { 2 } else { 1 };
        self.proposed.load().size < cost_in_flight(limits).saturating_mul(factor)
    }

    /// Returns the request if it can be handled now. Otherwise queues it. A request is queued if an earlier request of
    /// its client is still waiting. An expensive write is also queued if the queue is not empty, or the in-flight limit
    /// is reached.
    pub(super) fn admit(
        &mut self,
        limits: &Limits,
        from: ServerId,
        request: LeaderRequest,
    ) -> Option<LeaderRequest> {
        let (client, cost) = match &request {
            LeaderRequest::Write(ForwardedWrite { client, cost, .. })
            | LeaderRequest::ConditionalWrite(ForwardedWrite { client, cost, .. }, _) => {
                (*client, Some(*cost))
            }
            LeaderRequest::Close { client, .. } => (*client, None),
            _ => return Some(request),
        };
        let is_expensive = cost.is_some_and(|cost| cost.if_expensive().is_some());
        let must_wait = is_expensive && !(self.waiting.is_empty() && self.has_capacity(limits));
        if !must_wait && !self.clients.contains_key(&(from, client)) {
            return Some(request);
        }
        let len = cost.and_then(|cost| cost.len.ok()).unwrap_or(0);
        *self.clients.entry((from, client)).or_default() += 1;
        self.waiting.push(WaitingRequest { from, client, request, is_expensive }, Load::one(len));
        None
    }

    /// Removes and returns the next request that can be handled.
    pub(super) fn next(&mut self, limits: &Limits) -> Option<(ServerId, LeaderRequest)> {
        let has_capacity = self.has_capacity(limits);
        let (next, _) = self.waiting.pop_if(|next| has_capacity || !next.is_expensive)?;
        let WaitingRequest { from, client, request, .. } = next;
        if let Entry::Occupied(mut count) = self.clients.entry((from, client)) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        Some((from, request))
    }

    /// Records a proposed write with its cost.
    pub(super) fn proposed(&mut self, now: Time, zxid: Zxid, write: &Write, cost: u64) {
        if cost < MIN_EXPENSIVE {
            return;
        }
        self.proposed.push((zxid, now), Load::work(cost));
        self.is_quick &= !matches!(write, Write::Multi(_));
    }

    /// Removes the writes up to `applied`. Each of them is applied, or is committed and held until this server has
    /// answered a client's earlier requests.
    pub(super) fn applied(&mut self, now: Time, applied: Zxid) {
        while let Some(((_, since), _)) = self.proposed.pop_if(|(zxid, _)| *zxid <= applied) {
            self.is_quick = now < since + QUICK_COMMIT;
        }
    }

    /// Returns the load of the waiting requests.
    pub(super) fn waiting(&self) -> Load {
        self.waiting.load()
    }
}
