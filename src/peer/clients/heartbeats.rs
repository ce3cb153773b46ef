//! Client heartbeats, which are answered once the leader has acknowledged them.
//!
//! An answered heartbeat guarantees that the session lives for at least its timeout, counted from when the heartbeat was
//! sent. This holds whatever happens to servers and links, because the leader still had a quorum after it recorded the
//! heartbeat. Any later leader therefore starts after the heartbeat was sent, and gives each session its full timeout
//! again. As a result, two connected clients never both have good reason to believe that they hold the same lock.

use std::collections::BTreeSet;

use crate::types::{ClientId, SessionId, Time};

use super::super::core::Core;
use super::super::leader_messages::{HeartbeatAck, LeaderRequest};
use super::super::{Answer, Output, Reply};
use super::Clients;

/// The largest number of sessions in one message.
const MAX_SESSIONS: usize = 100_000;

/// The maximum number of messages with new heartbeats per tick. Heartbeats that arrive between two messages are sent
/// together.
const SENDS_PER_TICK: u32 = 10;

/// Heartbeats that wait for the leader.
#[derive(Debug)]
pub(super) struct Heartbeats {
    /// The clients that sent them. Some may have disconnected.
    clients: BTreeSet<ClientId>,
    /// Whether some heartbeats were not sent to the leader yet.
    has_new: bool,
    /// The earliest time for the next message to the leader.
    next_send: Time,
    /// The number of the last round. Each message to the leader starts a new round. It starts at a random number, because
    /// the leader can send this process an acknowledgement that was meant for the one before.
    round: u64,
}

/// A heartbeat that is not answered yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingHeartbeat {
    tag: u64,
    arrived: Time,
    /// The round in which it was first sent to the leader.
    round: Option<u64>,
}

impl Heartbeats {
    pub(super) const fn after_round(round: u64) -> Self {
        Self { clients: BTreeSet::new(), has_new: false, next_send: Time::ZERO, round }
    }

    /// Drops all heartbeats, because all clients were disconnected.
    pub(super) fn clear(&mut self) {
        self.clients.clear();
        self.has_new = false;
    }
}

impl Clients {
    pub(super) fn queue_heartbeat(&mut self, now: Time, id: ClientId, tag: u64) {
        if let Some(client) = self.table.get_mut(id) {
            client.heartbeats.push(PendingHeartbeat { tag, arrived: now, round: None });
            self.heartbeats.clients.insert(id);
            self.heartbeats.has_new = true;
        }
    }

    /// Returns when new heartbeats have to be sent to the leader, if there are any.
    pub(in crate::peer) fn heartbeats_due(&self) -> Option<Time> {
        self.heartbeats.has_new.then_some(self.heartbeats.next_send)
    }

    /// Returns the request that reports all unanswered heartbeats to the leader, if there are any. It includes
    /// heartbeats that were reported before, because earlier requests may have been lost.
    pub(in crate::peer) fn report_heartbeats(&mut self, core: &Core) -> Option<LeaderRequest> {
        let heartbeats = &mut self.heartbeats;
        heartbeats.has_new = false;
        let round = heartbeats.round + 1;
        let mut sessions: Vec<SessionId> = Vec::new();
        heartbeats.clients.retain(|id| {
            let Some(client) = self.table.get_mut(*id).filter(|client| !client.heartbeats.is_empty()) else {
                return false;
            };
            if sessions.len() < MAX_SESSIONS {
                sessions.push(client.caller.session);
                for one in client.heartbeats.iter_mut() {
                    one.round = one.round.or(Some(round));
                }
            }
            true
        });
        if sessions.is_empty() {
            return None;
        }
        heartbeats.round = round;
        heartbeats.next_send = core.now.time + core.config.timing.tick / SENDS_PER_TICK;
        Some(LeaderRequest::Heartbeats { sessions, round })
    }

    /// Answers the heartbeats of all rounds that the leader has acknowledged. Clients whose sessions have ended get no
    /// answer: they are disconnected once this server has applied the transaction that ends the session.
    pub(in crate::peer) fn answer_heartbeats(&mut self, core: &mut Core, ack: &HeartbeatAck) {
        if ack.round > self.heartbeats.round {
            return;
        }
        if let Some(pending) = &mut self.pending_events {
            // A reply contains the applied zxid, so it must not be sent before the pending watch events of that zxid.
            if pending.heartbeat_ack.as_ref().is_none_or(|known| known.round < ack.round) {
                pending.heartbeat_ack = Some(ack.clone());
            }
            return;
        }
        let ended: BTreeSet<SessionId> = ack.ended.iter().copied().collect();
        let clients = self.heartbeats.clients.clone();
        for id in clients {
            let Some(client) = self.table.get_mut(id) else { continue };
            if ended.contains(&client.caller.session) {
                continue;
            }
            let is_acknowledged = |one: &PendingHeartbeat| one.round.is_some_and(|round| round <= ack.round);
            let (answered, waiting) = client.heartbeats.iter().partition(|one| is_acknowledged(one));
            client.heartbeats = waiting;
            if client.heartbeats.is_empty() {
                self.heartbeats.clients.remove(&id);
            }
            let answered: Vec<PendingHeartbeat> = answered;
            for PendingHeartbeat { tag, arrived, .. } in answered {
                client.confirmed = arrived;
                core.emit(Output::reply(Reply {
                    client: id,
                    tag,
                    zxid: core.state.applied,
                    result: Ok(Answer::Done),
                }));
            }
        }
    }
}
