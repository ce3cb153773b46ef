use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::types::{
    ClusterId, EnsembleId, Epoch, LeadershipId, Lineage, LogOp, Membership, PersistId, Recovered, SeededRng,
    ServerId, SnapshotChunk, Time, Zxid,
};

use super::config::{Patience, ZabConfig};
use super::conflict::{CONFLICT_HELP, Conflict};
use super::history::{History, entry_size};
use super::link::Undelivered;
use super::message::{LinkId, Timeouts, ZabMessage};
use super::output::{Confirmation, StepDownReason, ZabEvent, ZabOutput};
use super::pending::{IncomingSnapshot, LogReads, Writes};
use super::stable::{Acknowledged, Stable};

/// The state of a server that does not depend on its role.
#[derive(Clone, Hash, Debug)]
pub(super) struct Core {
    pub(super) config: ZabConfig,
    /// The cluster id that this server states when it joins a leader.
    pub(super) cluster: Option<ClusterId>,
    pub(super) stable: Stable,
    pub(super) history: History,
    pub(super) acknowledged: Acknowledged,
    /// An epoch that a voter may have reached without elections.
    pub(super) plausible_epoch: Epoch,
    writes: Writes,
    pub(super) reads: LogReads,
    pub(super) incoming: IncomingSnapshot,
    pub(super) now: Time,
    pub(super) rng: SeededRng,
    pub(super) outputs: VecDeque<ZabOutput>,
    /// The feature level that learners have to support.
    pub(super) feature_level: u16,
    /// Whether an input arrived since the outputs were last computed.
    pub(super) dirty: bool,
    /// The successor that the last leader named when it handed over. Cleared when this server starts its next role.
    pub(super) successor: Option<ServerId>,
    /// The last leadership confirmation that was requested.
    pub(super) confirmation: Confirmation,
    pub(super) patience: Patience,
    /// Requests that were in flight when a link to a leader was reset.
    pub(super) lost: Option<Undelivered>,
    /// The conflict that ended this server's role. `SteppedDown` reports it once the write with this ticket is durable.
    pending_conflict: Option<(PersistId, Conflict)>,
    /// A delivered entry that the stored commit point must cover as soon as that entry is durable.
    owed_commit_point: Option<Zxid>,
    last_link: LinkId,
    /// How many bytes may still be delivered in this step.
    delivery_budget: usize,
}

/// How many bytes of entries are delivered per step. A step consists of all calls with the same time `now`. Delivering
/// this much takes a few milliseconds. Heartbeats are sent and received between steps.
pub(super) const DELIVERY_BUDGET: usize = 256 << 10;

/// The delay until the next step if work is left over. It is just long enough for the clock to advance.
pub(super) const STEP_GAP: Duration = Duration::from_micros(1);

impl Core {
    pub(super) fn new(config: ZabConfig, recovered: Recovered, lineage: Lineage, mut rng: SeededRng) -> Self {
        let incarnation = rng.next_u64();
        let mut stable = Stable::new(&recovered, &config.voters, &mut rng);
        let tip = recovered.tip();
        let history = History::new(recovered, lineage, config.window);
        // `History::new` drops the entries that do not continue the lineage.
        if history.tip() != tip {
            stable.suspect_loss();
        }
        Self {
            stable,
            history,
            feature_level: config.levels.lowest,
            config,
            cluster: None,
            now: Time::ZERO,
            rng,
            outputs: VecDeque::new(),
            dirty: false,
            acknowledged: Acknowledged::default(),
            plausible_epoch: Epoch::ZERO,
            writes: Writes::default(),
            reads: LogReads::default(),
            incoming: IncomingSnapshot::default(),
            successor: None,
            confirmation: Confirmation::default(),
            patience: Patience::default(),
            lost: None,
            pending_conflict: None,
            owed_commit_point: None,
            last_link: LinkId { incarnation, number: 0 },
            delivery_budget: DELIVERY_BUDGET,
        }
    }

    /// Sets the clock, which never runs backwards. A later time starts a new step, with a new delivery budget.
    pub(super) fn advance(&mut self, now: Time) {
        if now > self.now {
            self.now = now;
            self.delivery_budget = DELIVERY_BUDGET;
        }
        self.dirty = true;
    }

    /// Sets the clock to `to` and returns the old time. For model checking.
    pub(super) fn shift_clock(&mut self, to: Time) -> Time {
        self.writes.forget_times(to);
        self.lost = None;
        std::mem::replace(&mut self.now, to)
    }

    /// Requests a durable write. Before each append, the commit point is written too, so that a restart can recover the commit point.
    pub(super) fn persist(&mut self, op: LogOp) -> PersistId {
        if matches!(op, LogOp::Append(_)) {
            self.persist_committed();
        }
        self.issue(op)
    }

    /// Requests a durable write of the commit point, unless it was written already.
    ///
    /// The stored commit point names only an entry that is already durable. A power cut can tear a batch, and a commit point
    /// beyond the end of the log would cover whatever is appended next, even the proposal of a deposed leader.
    pub(super) fn persist_committed(&mut self) {
        let committed = self.history.committed().min(self.history.durable());
        if committed > self.writes.last_commit_point() {
            self.issue(LogOp::Committed(committed));
        }
    }

    /// Requests a durable write of a commit point that covers all delivered entries: now, or else once they are durable.
    pub(super) fn persist_delivered(&mut self) {
        self.persist_committed();
        self.owed_commit_point = Some(self.history.delivered()).filter(|zxid| *zxid > self.history.durable());
    }

    fn issue(&mut self, op: LogOp) -> PersistId {
        let ticket = self.writes.issue(self.now, &op);
        self.outputs.push_back(ZabOutput::Persist { id: ticket, op });
        ticket
    }

    /// Adopts `membership` durably: the ensemble, and the voters that form quorums from now on.
    pub(super) fn set_membership(&mut self, membership: Membership) {
        if *self.stable.membership() != membership {
            let op = self.stable.set_membership(membership, &self.config.voters);
            self.acknowledged.retain_voters(self.stable.quorum());
            self.persist(op);
        }
    }

    /// Promises durably to follow no leader of an older epoch. `to` is the bid that gets the promise, unless it is this server's own.
    pub(super) fn promise(&mut self, epoch: Epoch, to: Option<(ServerId, LeadershipId)>) -> PersistId {
        for op in self.stable.promise(epoch, to) {
            self.persist(op);
        }
        self.last_ticket()
    }

    /// Records durably that the history is complete for `epoch`. Once this write is durable, the data counts as intact,
    /// as it would after a restart. This holds even if the link to the leader has ended meanwhile.
    pub(super) fn enter_epoch(&mut self, epoch: Epoch) -> PersistId {
        let op = self.stable.enter_epoch(epoch);
        let ticket = self.persist(op);
        self.stable.restore_with(ticket);
        ticket
    }

    /// Returns whether acknowledged data may be lost.
    pub(super) fn may_have_lost_data(&self) -> bool {
        self.stable.may_have_lost_data(self.config.server, self.history.tip())
    }

    /// Returns the epoch of this server's history.
    pub(super) fn history_epoch(&self) -> Epoch {
        self.stable.current().max(self.history.tip().epoch())
    }

    /// Records that `server` has acknowledged all entries up to `zxid`, if it votes. Returns whether the record has changed.
    pub(super) fn record_acknowledged(&mut self, server: ServerId, zxid: Zxid) -> bool {
        if !self.stable.quorum().is_voter(server) {
            return false;
        }
        self.acknowledged.record(server, zxid, &self.history)
    }

    /// Returns whether this server votes.
    pub(super) fn is_voter(&self) -> bool {
        self.stable.quorum().is_voter(self.config.server)
    }

    /// Completes a change of the voters: a quorum of the previous voters is no longer needed.
    pub(super) fn complete_voter_change(&mut self) {
        self.set_membership(Membership { previous: None, ..self.stable.membership().clone() });
    }

    /// Returns the ensemble that this server's history belongs to, or `None` if it may join any.
    pub(super) fn ensemble(&self) -> Option<EnsembleId> {
        self.stable.membership().ensemble_at(self.history.tip())
    }

    /// Returns whether `other` is an ensemble that this server must not work with.
    pub(super) fn is_foreign(&self, other: Option<EnsembleId>) -> bool {
        self.ensemble().zip(other).is_some_and(|(own, other)| own.is_foreign_to(other))
    }

    /// Records that all writes up to `ticket` are durable.
    pub(super) fn mark_durable(&mut self, ticket: PersistId) {
        self.writes.mark_durable(self.now, ticket, &mut self.history);
        let durable = self.writes.last_durable();
        self.stable.mark_durable(durable);
        if self.owed_commit_point.take_if(|zxid| *zxid <= self.history.durable()).is_some() {
            self.persist_committed();
        }
        if let Some((_, conflict)) = self.pending_conflict.take_if(|(write, _)| *write <= durable) {
            self.outputs.push_back(ZabOutput::SteppedDown { reason: StepDownReason::Conflict(conflict) });
        }
    }

    /// Makes `conflict` durable, and then reports it with `SteppedDown`. The role has already ended. An operator must
    /// choose between the two histories.
    pub(super) fn persist_conflict(&mut self, conflict: Conflict) {
        self.pending_conflict =
            Some((self.persist(LogOp::Conflict(format!("{conflict}. {CONFLICT_HELP}"))), conflict));
    }

    /// Describes the conflict with `peer`, whose history has the epoch `peer_epoch`.
    pub(super) fn conflict(&self, peer: ServerId, peer_epoch: Epoch, common: Option<Zxid>) -> Conflict {
        Conflict {
            peer,
            peer_epoch,
            epoch: self.stable.current(),
            committed: self.history.committed(),
            common,
        }
    }

    /// Requests the write of entries that are only in memory.
    pub(super) fn persist_appended(&mut self) {
        if self.history.has_unsubmitted() {
            let entries = self.history.take_unsubmitted();
            self.persist(LogOp::Append(entries));
        }
    }

    /// Restarts the history from the snapshot at `zxid`, which is durable and restored.
    pub(super) fn install_snapshot(&mut self, zxid: Zxid) {
        self.history.reset_to(zxid, self.incoming.take_lineage());
        self.persist(LogOp::ResetTo(zxid));
    }

    pub(super) fn save_chunk(&mut self, link: LinkId, chunk: SnapshotChunk) {
        self.incoming.begin_chunk(link, &chunk);
        self.outputs.push_back(ZabOutput::SaveChunk(chunk));
    }

    #[inline]
    pub(super) fn send(&mut self, to: ServerId, message: ZabMessage) {
        let lane = message.lane();
        self.outputs.push_back(ZabOutput::Send { to, lane, message });
    }

    pub(super) fn event(&mut self, event: ZabEvent) {
        self.outputs.push_back(ZabOutput::Event(event));
    }

    pub(super) fn misbehaved(&mut self, peer: ServerId, what: impl Into<String>) {
        self.event(ZabEvent::Misbehaved { peer, what: what.into() });
    }

    /// Returns the next entry to deliver, if there is one and the budget of this step allows it.
    #[inline]
    pub(super) fn next_delivery(&mut self) -> Option<ZabOutput> {
        let entry = if self.delivery_budget > 0 { self.history.deliver()? } else { return None };
        self.delivery_budget = self.delivery_budget.saturating_sub(entry_size(&entry));
        Some(ZabOutput::Deliver { zxid: entry.zxid, payload: entry.payload })
    }

    /// Returns when to continue delivering, if entries are left.
    pub(super) fn delivery_due(&self) -> Option<Time> {
        self.history.has_deliverable().then(|| self.now + STEP_GAP)
    }

    /// Groups `payloads` for messages of about `chunk` bytes each.
    pub(super) fn group_payloads(&self, payloads: Vec<Bytes>) -> Vec<Vec<Bytes>> {
        let mut groups: Vec<Vec<Bytes>> = Vec::new();
        let mut space = 0;
        for payload in payloads {
            let size = payload.len() + 32;
            match groups.last_mut() {
                Some(group) if size <= space => {
                    space -= size;
                    group.push(payload);
                }
                _ => {
                    space = self.config.chunk.saturating_sub(size);
                    groups.push(vec![payload]);
                }
            }
        }
        groups
    }

    /// Returns the id for a new link.
    pub(super) const fn next_link(&mut self) -> LinkId {
        self.last_link.number += 1;
        self.last_link
    }

    /// Returns the ticket of the last requested write.
    pub(super) const fn last_ticket(&self) -> PersistId {
        self.writes.last_issued()
    }

    pub(super) fn is_durable(&self, ticket: PersistId) -> bool {
        ticket <= self.writes.last_durable()
    }

    /// Returns how long this server waits for other servers. Discovery and synchronisation need several writes in a row,
    /// so a slow disk makes their timeout longer.
    pub(super) fn timeouts(&self) -> Timeouts {
        let config = &self.config;
        Timeouts {
            sync: config.sync_timeout,
            init: config.init_timeout.max(self.writes.disk().recent().saturating_mul(4)),
        }
    }

    /// Returns how long recent writes took.
    pub(super) const fn write_time(&self) -> Duration {
        self.writes.disk().recent()
    }

    /// Returns when this server must give up its role because its disk hangs while a quorum continues without it. `None`
    /// if all committed entries are durable on this server.
    pub(super) fn disk_deadline(&self) -> Option<Time> {
        let is_behind = self.history.committed() > self.history.durable();
        if is_behind { self.writes.disk().deadline(self.config.sync_timeout) } else { None }
    }

    /// Returns whether the write in progress has taken longer than `least`, and much longer than recent ones.
    pub(super) fn is_disk_hung_for(&self, least: Duration) -> bool {
        self.writes.disk().deadline(least).is_some_and(|deadline| deadline <= self.now)
    }

    /// Returns whether no write in progress can still change the durable state.
    pub(super) fn is_settled(&self) -> bool {
        self.is_durable(self.last_ticket()) && !self.incoming.is_saving() && !self.history.has_unsubmitted()
    }
}
