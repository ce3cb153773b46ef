//! Processes the clients' requests round-robin. Holds back expensive reads, and writes for which the peer has no
//! capacity.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Context;
use std::time::Duration;

use crate::load::Budget;
use crate::load::limits::{MAX_INPUTS, SLOW_REQUEST, TIME_SLICE, WORK_SLICE};
use crate::machine::QueryTime;
use crate::node::{Delivery, ServerEnd, Undeliverable};
use crate::peer::{ClientRequest, CloseReason, DeliveryBatch, Input, Output, Reply, Request, SessionRequest};
use crate::types::{ClientId, ErrorCode, Now, Refusal, WatchEvent};

use super::Driver;

/// How often the driver passes `Input::KeepAlive` to the peer on behalf of clients with held requests. This keeps their
/// sessions from expiring.
const HELD_REPORT_INTERVAL: Duration = Duration::from_millis(100);

impl Driver {
    /// Processes waiting requests until the turn's time or work limit is reached. The first request is always
    /// processed. Returns whether there were any requests.
    pub(super) fn process_requests(&mut self, context: &mut Context<'_>, now: Now) -> bool {
        let started = self.clock.now().time;
        let mut budget = Budget::new(WORK_SLICE);
        let mut previous = started;
        for count in 0..MAX_INPUTS {
            // End the turn after `WORK_SLICE`, so that the answers reach the clients' queues. Backpressure depends on
            // this: a client's requests are paused only once its queue is too long.
            budget.spend_up_to(self.peer.work_done());
            let is_slice_used = budget.is_spent();
            let time = if count > 0 { self.clock.now().time } else { started };
            if is_slice_used || time.since(std::mem::replace(&mut previous, time)) >= SLOW_REQUEST {
                self.requests.end_run();
            }
            self.slice_over = is_slice_used || time.since(started) >= TIME_SLICE;
            if self.slice_over {
                return true;
            }
            match self.requests.next(context) {
                None => return count > 0,
                Some((client, None)) => {
                    self.shared.open_connections.fetch_sub(1, Ordering::AcqRel);
                    // Drop the client's held request. Otherwise clients that repeatedly write and disconnect would fill
                    // the memory.
                    self.held.remove_client(client);
                    if self.clients.remove(&client).is_some() {
                        self.feed(now, Input::Disconnect(client));
                    }
                }
                // The server has disconnected this client, which may not have noticed yet.
                Some((client, Some(_))) if !self.clients.contains_key(&client) => {}
                // Backpressure: when there are too many requests, clients are slowed down instead of refused.
                Some((client, Some((tag, request)))) if self.held.must_hold(&self.peer, client, &request) => {
                    if let Some(outbound) = self.clients.get(&client) {
                        outbound.hold_requests(true);
                        self.held.push((client, tag, request));
                    }
                }
                Some((client, Some((tag, request)))) => {
                    self.feed(now, Input::Request(ClientRequest { client, tag, request }));
                }
            }
        }
        true
    }

    /// Processes requests that were held back: one read, and the writes for which the peer has capacity now. Returns whether there were
    /// any.
    pub(super) fn process_held(&mut self, now: Now) -> bool {
        let mut any = false;
        let mut read = self.held.pop_read(now.time);
        for _ in 0..MAX_INPUTS {
            let Some((client, tag, request)) = read.take().or_else(|| self.held.pop_write(&self.peer)) else {
                break;
            };
            any = true;
            // Requests of disconnected clients are dropped.
            if let Some(outbound) = self.clients.get(&client) {
                outbound.hold_requests(false);
                self.feed(now, Input::Request(ClientRequest { client, tag, request }));
            }
        }
        if now.time.since(self.held_reported_at) >= HELD_REPORT_INTERVAL {
            self.held_reported_at = now.time;
            let waiting = self
                .held
                .clients()
                .filter(|client| self.clients.get(client).is_some_and(|end| !end.is_gone()));
            for client in waiting.collect::<Vec<_>>() {
                self.feed(now, Input::KeepAlive(client));
            }
        }
        any
    }

    /// Answers a read between two turns, if its client has handled all `events` that it was sent.
    pub(in crate::node) fn read_directly(
        &self,
        client: ClientId,
        events: u64,
        request: &Request,
    ) -> Option<(Reply, u64, Option<QueryTime>)> {
        if self.shutdown.has_begun() || self.clients.get(&client)?.events() != events {
            return None;
        }
        let (reply, work, query) = self.peer.read_directly(client, request)?;
        if let Some(monitor) = &self.monitor {
            let _alone = self.showing_read.lock();
            let now = self.clock.now();
            let tag = reply.tag;
            monitor.input(now, &Input::Request(ClientRequest { client, tag, request: request.clone() }));
            monitor.output(
                now,
                &Output::Deliver(reply.client, DeliveryBatch::One(Delivery::Reply(reply.clone()))),
            );
        }
        Some((reply, work, query))
    }

    /// Adds the connection of a client, and passes its request for a session to the peer.
    pub(super) fn open(&mut self, now: Now, request: SessionRequest, end: ServerEnd) {
        let client = end.inbound.client();
        self.clients.insert(client, end.outbound);
        self.requests.push(end.inbound);
        self.feed(now, Input::Connect(client, request));
    }

    /// Sends a delivery to a client. Disconnects the client if its queue is full.
    pub(super) fn deliver(&mut self, now: Now, client: ClientId, delivery: Delivery) {
        let Some(outbound) = self.clients.get_mut(&client) else { return };
        if let Delivery::Reply(Reply { result: Err(Refusal { code, .. }), .. }) = &delivery
            && matches!(
                code,
                ErrorCode::TooExpensive | ErrorCode::TooManyWatches | ErrorCode::TooManyIdentities
            )
        {
            // Log the reason, because ZooKeeper's clients receive only an error code, which does not name the limit.
            tracing::warn!(server = %self.server, ?client, "rejected a client request: {code}");
        }
        let delivered = outbound.deliver(delivery);
        self.check_delivered(now, client, delivered);
    }

    /// Sends events to a client. Disconnects the client if its queue is full.
    pub(super) fn deliver_events(&mut self, now: Now, client: ClientId, events: Arc<[WatchEvent]>) {
        let Some(outbound) = self.clients.get_mut(&client) else { return };
        let delivered = self.wakes.deliver(client, outbound, events);
        self.check_delivered(now, client, delivered);
    }

    /// Disconnects the client if a delivery failed. Otherwise enforces the limit on the unsent bytes of all clients.
    fn check_delivered(&mut self, now: Now, client: ClientId, delivered: Result<(), Undeliverable>) {
        let Err(error) = delivered else { return self.free_memory(now) };
        if let (Some(outbound), Undeliverable::Full) = (self.clients.remove(&client), error) {
            tracing::info!(server = %self.server, ?client, "a client was disconnected: it reads its replies and events too slowly");
            outbound.close(CloseReason::Overloaded);
        }
        self.feed(now, Input::Disconnect(client));
    }
}
