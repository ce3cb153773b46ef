use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use crate::quorum::Quorum;
use crate::types::{
    DiskId, EnsembleId, Epoch, LeadershipId, Lineage, LogOp, Membership, Recovered, SeededRng, ServerId,
    SnapshotChunk, Time, Zxid, pop_front_if,
};

use super::config::{Patience, ZabConfig};
use super::conflict::{CONFLICT_HELP, Conflict};
use super::disk_watch::DiskWatch;
use super::history::{History, entry_size};
use super::link::Undelivered;
use super::message::{LinkId, Timeouts, ZabMessage};
use super::output::{Confirmation, StepDownReason, Ticket, ZabEvent, ZabOutput};

/// The state of a server that does not depend on its role.
#[derive(Clone, Hash, Debug)]
pub(super) struct Core {
    pub(super) config: ZabConfig,
    pub(super) history: History,
    pub(super) now: Time,
    pub(super) rng: SeededRng,
    pub(super) outputs: VecDeque<ZabOutput>,
    /// The feature level that learners have to support.
    pub(super) feature_level: u16,
    /// Whether an input arrived since the outputs were last computed.
    pub(super) dirty: bool,
    /// The largest epoch that this server has promised: it follows no leader of an older epoch. The promise is durable
    /// once all writes in progress have completed.
    pub(super) accepted: Epoch,
    /// The newest epoch whose initial history this server has in full. It is durable once all writes in progress have
    /// completed.
    pub(super) current: Epoch,
    /// The ensemble and its voters. They are durable once all writes in progress have completed.
    pub(super) membership: Membership,
    /// The id of this server's data. It is stored with the membership.
    pub(super) disk_id: DiskId,
    is_disk_id_stored: bool,
    /// The quorum rule in effect. It comes from `membership`, or from the configuration until this server joins an ensemble.
    pub(super) quorum: Quorum,
    /// For each voter, the last committed entry that it is known to have acknowledged.
    pub(super) acknowledged: BTreeMap<ServerId, Zxid>,
    /// The leader that `accepted` was promised to, if the promise was made since the process started.
    pub(super) promised: Option<(ServerId, LeadershipId)>,
    /// The successor that the last leader named when it handed over. Cleared when this server starts its next role.
    pub(super) successor: Option<ServerId>,
    /// The last commit point that was sent to the storage.
    pub(super) persisted_commit: Zxid,
    /// Whether the recovery has shown that acknowledged data may be lost.
    pub(super) is_loss_reported: bool,
    /// Once this write is durable, `is_loss_reported` is cleared.
    intact_after: Option<Ticket>,
    /// The snapshot chunk that is being saved. The save continues even if this server's role ends.
    pub(super) saving: Option<PendingChunk>,
    /// The lineage of the received snapshot that is about to replace the history.
    pub(super) received_lineage: Option<Lineage>,
    /// The unanswered reads of the log, oldest first. Each has the `generation` in which it was requested, and the zxid
    /// after which it starts.
    pub(super) reads: VecDeque<(u64, Zxid)>,
    /// Incremented with each new role, so that the results of an earlier role's log reads can be ignored.
    pub(super) generation: u64,
    /// The last leadership confirmation that was requested.
    pub(super) confirmation: Confirmation,
    pub(super) patience: Patience,
    /// Requests that were in flight when a link to a leader was reset.
    pub(super) lost: Option<Undelivered>,
    /// The conflict that ended this server's role. `SteppedDown` reports it once the write with this ticket is durable.
    pending_conflict: Option<(Ticket, Conflict)>,
    incarnation: u64,
    link_count: u64,
    last_issued: Ticket,
    last_durable: Ticket,
    /// The pending writes that change the log, each with the zxid at which the log will end after that write.
    log_writes: VecDeque<(Ticket, Zxid)>,
    disk: DiskWatch,
    /// How many bytes may still be delivered in this step.
    delivery_budget: usize,
}

/// How many bytes of entries are delivered per step. A step consists of all calls with the same time `now`. Delivering
/// this much takes a few milliseconds. Heartbeats are sent and received between steps.
pub(super) const DELIVERY_BUDGET: usize = 256 << 10;

/// The delay until the next step if work is left over. It is just long enough for the clock to advance.
pub(super) const STEP_GAP: Duration = Duration::from_micros(1);

impl Core {
    /// Sets the clock to `to` and returns the old time. For model checking.
    pub(super) fn shift_clock(&mut self, to: Time) -> Time {
        self.disk.forget_times(to);
        self.lost = None;
        std::mem::replace(&mut self.now, to)
    }
}

/// A snapshot chunk that is being saved.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct PendingChunk {
    pub(super) link: LinkId,
    pub(super) zxid: Zxid,
    pub(super) offset: u64,
    pub(super) through: u64,
    pub(super) last: bool,
}

impl Core {
    pub(super) fn new(config: ZabConfig, recovered: Recovered, lineage: Lineage, mut rng: SeededRng) -> Self {
        let incarnation = rng.next_u64();
        let (accepted, current, tip) = (recovered.accepted_epoch, recovered.current_epoch, recovered.tip());
        let mut membership = recovered.membership.clone();
        let is_disk_id_stored = membership.own_disk.is_some();
        let disk_id = membership.own_disk.take().unwrap_or_else(|| DiskId::new(rng.next_u64()));
        let may_have_lost_data = recovered.possible_loss().is_some();
        let history = History::new(recovered, lineage, config.window);
        Self {
            accepted,
            current,
            quorum: quorum(&config, &membership),
            membership,
            disk_id,
            is_disk_id_stored,
            // `History::new` drops the entries that do not continue the lineage.
            is_loss_reported: may_have_lost_data || history.tip() != tip,
            intact_after: None,
            history,
            feature_level: config.levels.lowest,
            config,
            now: Time::ZERO,
            rng,
            outputs: VecDeque::new(),
            dirty: false,
            acknowledged: BTreeMap::new(),
            promised: None,
            successor: None,
            persisted_commit: Zxid::ZERO,
            saving: None,
            received_lineage: None,
            reads: VecDeque::new(),
            generation: 0,
            confirmation: Confirmation::default(),
            patience: Patience::default(),
            lost: None,
            pending_conflict: None,
            incarnation,
            link_count: 0,
            last_issued: Ticket::default(),
            last_durable: Ticket::default(),
            log_writes: VecDeque::new(),
            disk: DiskWatch::default(),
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

    /// Requests a durable write. Before each append, the commit point is written too, so that a restart can recover the commit point.
    pub(super) fn persist(&mut self, op: LogOp) -> Ticket {
        if matches!(op, LogOp::Append(_)) {
            self.persist_committed();
        }
        self.issue(op)
    }

    /// Requests a durable write of the commit point, unless it was written already.
    pub(super) fn persist_committed(&mut self) {
        let committed = self.history.committed();
        if committed > self.persisted_commit {
            self.persisted_commit = committed;
            self.issue(LogOp::Committed(committed));
        }
    }

    fn issue(&mut self, op: LogOp) -> Ticket {
        self.last_issued = Ticket(self.last_issued.0 + 1);
        let tip = match &op {
            LogOp::Append(entries) => entries.last().map(|entry| entry.zxid),
            LogOp::TruncateAfter(to) => {
                for (_, tip) in &mut self.log_writes {
                    *tip = (*tip).min(*to);
                }
                Some(*to)
            }
            LogOp::ResetTo(zxid) => {
                // The entries of earlier writes are no longer part of the history.
                self.log_writes.clear();
                Some(*zxid)
            }
            LogOp::AcceptedEpoch(_)
            | LogOp::CurrentEpoch(_)
            | LogOp::Membership(_)
            | LogOp::Committed(_)
            | LogOp::BackUpAfter(_)
            | LogOp::PurgeUpTo(_)
            | LogOp::Conflict(_) => None,
        };
        if let Some(tip) = tip {
            self.log_writes.push_back((self.last_issued, tip));
        }
        self.disk.begin(self.now);
        self.outputs.push_back(ZabOutput::Persist { ticket: self.last_issued, op });
        self.last_issued
    }

    /// Adopts `membership` durably: the ensemble, and the voters that form quorums from now on.
    pub(super) fn set_membership(&mut self, membership: Membership) {
        if self.membership != membership {
            self.quorum = quorum(&self.config, &membership);
            self.acknowledged.retain(|server, _| self.quorum.is_voter(*server));
            self.membership = membership;
            self.persist_membership();
        }
    }

    fn persist_membership(&mut self) {
        self.is_disk_id_stored = true;
        let membership = Membership { own_disk: Some(self.disk_id), ..self.membership.clone() };
        self.persist(LogOp::Membership(membership));
    }

    /// Promises to follow no leader of an older epoch. `disk_id` is stored first, because a leader that counts the
    /// promise towards its quorum records that id.
    pub(super) fn promise(&mut self, epoch: Epoch) -> Ticket {
        if !self.is_disk_id_stored {
            self.persist_membership();
        }
        self.accepted = epoch;
        self.persist(LogOp::AcceptedEpoch(epoch))
    }

    /// Records durably that the history is complete for `epoch`. Once this write is durable, the data counts as intact,
    /// as it would after a restart. This holds even if the link to the leader has ended meanwhile.
    pub(super) fn enter_epoch(&mut self, epoch: Epoch) {
        self.current = epoch;
        let ticket = self.persist(LogOp::CurrentEpoch(epoch));
        if self.is_loss_reported {
            self.intact_after.get_or_insert(ticket);
        }
    }

    /// Returns whether acknowledged data may be lost.
    ///
    /// A voter that was emptied and started as a new server learns that from the leader's record of its earlier data. The others
    /// can tell only while its log is empty: with some entries, it looks as if a leader had synchronised it.
    pub(super) fn may_have_lost_data(&self) -> bool {
        let is_partly_filled = self.current == Epoch::ZERO && self.history.tip() > Zxid::ZERO;
        let known = || self.membership.disks.get(&self.config.server);
        self.is_loss_reported || is_partly_filled && known().is_some_and(|known| known.disk != self.disk_id)
    }

    /// Returns the epoch of this server's history.
    pub(super) fn history_epoch(&self) -> Epoch {
        self.current.max(self.history.tip().epoch())
    }

    /// Returns whether `server` runs on outdated data, given the disk id and the history epoch that it reports. The data
    /// is outdated if a later epoch has recorded another disk id for `server`. Outdated data may lack entries that the
    /// server has acknowledged.
    pub(super) fn is_replaced(&self, server: ServerId, disk: DiskId, history_epoch: Epoch) -> bool {
        let known = self.membership.disks.get(&server);
        known.is_some_and(|known| known.disk != disk && known.since > history_epoch)
    }

    /// Records that a voter has acknowledged all entries up to `zxid`, and returns whether the record has changed. Only
    /// committed entries are recorded, because a later leader may remove uncommitted entries.
    pub(super) fn record_acknowledged(&mut self, server: ServerId, zxid: Zxid) -> bool {
        let zxid = zxid.min(self.history.committed());
        let known = self.acknowledged.get(&server).copied().unwrap_or(Zxid::ZERO);
        // An entry beyond the history of an established epoch is lost for good, and the start has reported that.
        let is_new = (zxid > known || known > self.history.tip()) && self.quorum.is_voter(server);
        if is_new {
            self.acknowledged.insert(server, zxid);
        }
        is_new
    }

    /// Returns whether this server votes.
    pub(super) fn is_voter(&self) -> bool {
        self.quorum.is_voter(self.config.server)
    }

    /// Completes a change of the voters: a quorum of the previous voters is no longer needed.
    pub(super) fn complete_voter_change(&mut self) {
        self.set_membership(Membership { previous: None, ..self.membership.clone() });
    }

    /// Returns the ensemble that this server's history belongs to, or `None` if it may join any.
    pub(super) fn ensemble(&self) -> Option<EnsembleId> {
        self.membership.ensemble_at(self.history.tip())
    }

    /// Returns whether `other` is an ensemble that this server must not work with.
    pub(super) fn is_foreign(&self, other: Option<EnsembleId>) -> bool {
        self.ensemble().zip(other).is_some_and(|(own, other)| own.is_foreign_to(other))
    }

    /// Records that all writes up to `ticket` are durable.
    pub(super) fn mark_durable(&mut self, ticket: Ticket) {
        self.last_durable = self.last_durable.max(ticket.min(self.last_issued));
        self.disk.finish(self.now, self.last_durable < self.last_issued);
        while let Some((_, tip)) =
            pop_front_if(&mut self.log_writes, |(write, _)| *write <= self.last_durable)
        {
            self.history.set_durable(tip);
        }
        if self.intact_after.take_if(|write| *write <= self.last_durable).is_some() {
            self.is_loss_reported = false;
        }
        if let Some((_, conflict)) = self.pending_conflict.take_if(|(write, _)| *write <= self.last_durable) {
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
        Conflict { peer, peer_epoch, epoch: self.current, committed: self.history.committed(), common }
    }

    /// Requests the write of entries that are only in memory.
    pub(super) fn persist_appended(&mut self) {
        if self.history.has_unsubmitted() {
            let entries = self.history.take_unsubmitted();
            self.persist(LogOp::Append(entries));
        }
    }

    /// Restarts the history from the snapshot at `zxid`, which is durable and restored.
    pub(super) fn install_snapshot(&mut self, zxid: Zxid, lineage: Lineage) {
        self.history.reset_to(zxid, lineage);
        self.persist(LogOp::ResetTo(zxid));
    }

    pub(super) fn save_chunk(&mut self, link: LinkId, chunk: SnapshotChunk) {
        self.saving = Some(PendingChunk {
            link,
            zxid: chunk.zxid,
            offset: chunk.offset,
            through: chunk.offset.saturating_add(chunk.bytes.len() as u64),
            last: chunk.last,
        });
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
        self.link_count += 1;
        LinkId { incarnation: self.incarnation, number: self.link_count }
    }

    /// Returns the ticket of the last requested write.
    pub(super) const fn last_ticket(&self) -> Ticket {
        self.last_issued
    }

    pub(super) fn is_durable(&self, ticket: Ticket) -> bool {
        ticket <= self.last_durable
    }

    /// Returns how long this server waits for other servers. Discovery and synchronisation need several writes in a row,
    /// so a slow disk makes their timeout longer.
    pub(super) fn timeouts(&self) -> Timeouts {
        let config = &self.config;
        Timeouts {
            sync: config.sync_timeout,
            init: config.init_timeout.max(self.disk.recent().saturating_mul(4)),
        }
    }

    /// Returns how long recent writes took.
    pub(super) const fn write_time(&self) -> Duration {
        self.disk.recent()
    }

    /// Returns when this server must give up its role because its disk hangs while a quorum continues without it. `None`
    /// if all committed entries are durable on this server.
    pub(super) fn disk_deadline(&self) -> Option<Time> {
        let is_behind = self.history.committed() > self.history.durable();
        if is_behind { self.disk.deadline(self.config.sync_timeout) } else { None }
    }

    /// Returns whether the write in progress has taken longer than `least`, and much longer than recent ones.
    pub(super) fn is_disk_hung_for(&self, least: Duration) -> bool {
        self.disk.deadline(least).is_some_and(|deadline| deadline <= self.now)
    }

    /// Returns whether no write in progress can still change the durable state.
    pub(super) fn is_settled(&self) -> bool {
        self.last_durable == self.last_issued && self.saving.is_none() && !self.history.has_unsubmitted()
    }
}

fn quorum(config: &ZabConfig, membership: &Membership) -> Quorum {
    if membership.voters.is_empty() { Quorum::from(&config.voters) } else { Quorum::of(membership) }
}
