//! Keeps the clients connected during the short time between two leaders, unless the configuration turns that off.
//!
//! # The rules
//!
//! 1. A server that loses its leader keeps its attached clients. Reads and watches continue, because the state only gains committed
//!    transactions. Writes, syncs and heartbeats wait. New connections are refused until the server serves again.
//! 2. While the server catches up, it answers the writes that have survived, and fires watches, as it always does. Each transaction
//!    names the connection and the request that caused it, so clients need not number their writes.
//! 3. Once the server is synced with a *different* leader, it repeats the writes that have no answer, in order and only once.
//! 4. A leader gives a session without an owner to the first connection that writes.
//! 5. A leader [logs each resumption](super::super::resumption) of a session, and grants it only after that entry is committed. A kept
//!    connection that such an entry has superseded forwards nothing, and is closed.
//! 6. A kept client is closed after one tick, before read-only mode begins, or two thirds of its timeout after its last confirmed
//!    heartbeat, whichever comes first. So it has time to find another server.
//!
//! # Why they are safe
//!
//! **Locks.** A server without a leader confirms no heartbeat, so waiting lengthens no lease. Read-only mode does answer heartbeats,
//! which is why the wait ends before that mode begins.
//!
//! **Each write at most once.** A synced server has received every entry of earlier epochs that will ever be committed. It has also
//! applied them and matched them to their requests, because it takes nothing more from ZAB while a transaction is held. So a write
//! without an answer is lost, unless the leader is the *same* server, which may still have the write in a queue. Then its client is
//! closed. So is a client whose later write was committed, and one that waits for a membership change, which takes several transactions.
//!
//! **Abandoned connections.** Suppose that a client has sent a write to server 1, has given up on that connection, and has continued at
//! server 2. Server 1 has not noticed, and must not run the old write after the newer ones. If the client moves under the new leader,
//! its new connection owns the session, and rule 4 does not apply. If it has moved earlier, server 1 applies the entry of rule 5 before
//! it forwards anything. That needs a complete record: both leaders must have announced that they log resumptions, and no epoch may lie
//! between them. Otherwise all kept clients are closed.
//!
//! **No gaps.** A snapshot shows neither the events nor the answers that it skips, so it closes all clients. So do a stop, a halt and a
//! hung disk.

use std::cmp::Reverse;

use crate::types::{ClientId, Epoch, ServerId, Time};

use super::super::Peer;

/// The leader and the epoch in which a server serves.
#[derive(Clone, Copy, Debug)]
pub(in crate::peer) struct LeaderEpoch {
    leader: ServerId,
    epoch: Epoch,
    /// Whether the leader logs resumptions. `None` until it has announced that.
    logs_resumptions: Option<bool>,
}

/// The clients that wait for the next leader.
#[derive(Debug)]
pub(in crate::peer) struct KeptClients {
    previous: LeaderEpoch,
    /// Each client with the time at which it is closed, the earliest last. Some may have disconnected.
    deadlines: Vec<(Time, ClientId)>,
}

impl LeaderEpoch {
    /// Returns whether the log has all resumptions from the beginning of this epoch to the present one.
    fn is_recorded_until(self, present: Self) -> bool {
        let is_adjacent = present.epoch == self.epoch || Some(present.epoch) == self.epoch.next();
        is_adjacent && present.logs_resumptions == Some(true)
    }
}

impl KeptClients {
    pub(in crate::peer) fn next_deadline(&self) -> Option<Time> {
        self.deadlines.last().map(|(deadline, _)| *deadline)
    }
}

impl Peer {
    /// Records that this server serves in `epoch`. A leader that begins its next epoch has already made its announcement.
    pub(super) fn record_epoch(&mut self, epoch: Epoch) {
        let own = self.serving.leader.is_some().then_some(self.core.config.keeps_clients);
        let logs_resumptions = own.or(self.serving.epoch.and_then(|earlier| earlier.logs_resumptions));
        self.serving.epoch =
            self.core.protocol.zab().leader().map(|leader| LeaderEpoch { leader, epoch, logs_resumptions });
    }

    pub(super) fn handle_announcement(&mut self, logs_resumptions: bool) {
        if let Some(epoch) = &mut self.serving.epoch {
            epoch.logs_resumptions = Some(logs_resumptions);
        }
    }

    /// Stops serving, and keeps the clients if that is safe. If the leader is lost before its announcement, the kept clients retain
    /// their deadlines, so a failed attempt to join does not extend their time.
    pub(super) fn lose_leader(&mut self) {
        let announced = self.serving.epoch.filter(|epoch| epoch.logs_resumptions.is_some());
        if let Some(previous) = announced {
            // The clients that still wait have not been checked against this leader.
            self.close_kept_clients();
            if self.core.config.keeps_clients && previous.logs_resumptions == Some(true) {
                self.kept_clients = Some(self.keep_clients(previous));
            }
        }
        if self.kept_clients.is_none() {
            return self.stop_serving();
        }
        self.forget_leader();
        self.clients.forget_leader(&mut self.core);
        self.close_overdue_clients();
    }

    fn keep_clients(&mut self, previous: LeaderEpoch) -> KeptClients {
        let timing = &self.core.config.timing;
        let end =
            self.core.now.time + timing.read_only_after.map_or(timing.tick, |delay| delay.min(timing.tick));
        let mut deadlines: Vec<_> =
            self.clients.keep_all(&self.core).map(|(deadline, client)| (deadline.min(end), client)).collect();
        deadlines.sort_unstable_by_key(|client| Reverse(*client));
        KeptClients { previous, deadlines }
    }

    /// Returns whether ZAB has lost the leader, and the clients may be kept once it has reported that.
    pub(super) fn is_losing_leader(&self) -> bool {
        self.core.config.keeps_clients
            && self.is_serving()
            && self.serving.leader.is_none()
            && !self.core.protocol.zab().is_synced()
    }

    /// Returns whether ZAB's next output has to wait until the kept clients let this server apply what it has received. A new role
    /// needs the whole state, and so does rule 3.
    pub(super) fn must_apply_first(&self) -> bool {
        self.kept_clients.is_some() && !self.is_serving() && self.has_unfinished()
    }

    /// Lets kept clients continue under the new leader, as far as the step and the leader have capacity. Returns whether it has
    /// handled any.
    pub(super) fn release_kept_clients(&mut self) -> bool {
        let Some(previous) = self.kept_clients.as_ref().map(|kept| kept.previous) else {
            return false;
        };
        let Some(present) = self.serving.epoch.filter(|epoch| epoch.logs_resumptions.is_some()) else {
            return false;
        };
        if !previous.is_recorded_until(present) || !self.accepts_clients() {
            self.close_kept_clients();
            return true;
        }
        let are_lost = present.leader != previous.leader;
        let mut any = false;
        while self.has_capacity_for_writes() && !self.keeper.apply_queue.is_step_full(&self.core) {
            let Some((_, client)) = self.kept_clients.as_mut().and_then(|kept| kept.deadlines.pop()) else {
                self.kept_clients = None;
                self.report_heartbeats();
                return true;
            };
            match self.clients.release_kept(client, are_lost) {
                Some(requests) => {
                    for request in requests {
                        self.forward(client, request);
                    }
                }
                None => self.clients.close_kept(&mut self.core, client),
            }
            self.release_requests(client);
            self.core.count_work(1);
            any = true;
        }
        any
    }

    /// Closes the kept clients whose time is over.
    #[inline]
    pub(in crate::peer) fn close_overdue_clients(&mut self) {
        let (Some(kept), now) = (&mut self.kept_clients, self.core.now.time) else { return };
        while let Some((_, client)) = kept.deadlines.pop_if(|(deadline, _)| *deadline <= now) {
            self.clients.close_kept(&mut self.core, client);
        }
        if kept.deadlines.is_empty() {
            self.close_kept_clients();
        }
    }

    /// Closes all kept clients.
    pub(super) fn close_kept_clients(&mut self) {
        let Some(kept) = self.kept_clients.take() else { return };
        if !self.is_serving() {
            return self.close_clients();
        }
        for (_, client) in kept.deadlines {
            self.clients.close_kept(&mut self.core, client);
        }
    }
}
