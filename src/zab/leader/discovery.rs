//! Discovery (ZAB paper, phase 1): a quorum joins, the leader chooses an epoch larger than any that the quorum has
//! promised, and a quorum promises to follow no leader of an older epoch.

use crate::quorum::Quorum;
use crate::types::{EnsembleId, Epoch, ServerId, Zxid};

use super::super::core::Core;
use super::super::link::LinkEnd;
use super::super::message::{AckEpoch, Body, Join, JoinRefusal, LinkId, ZabMessage};
use super::super::output::StepDownReason;
use super::disks::{Evidence, is_disk_known};
use super::learner_link::LearnerLink;
use super::sync_state::SyncPhase;
use super::trust::{Tally, Trust};
use super::{Leader, LeaderStage, Source};

/// How far the promised epoch of a learner may be ahead of the leader's. Each election raises the epoch only slightly,
/// so a larger jump is an error, and accepting it could exhaust the epochs.
const MAX_EPOCH_JUMP: u32 = 1 << 24;

impl Leader {
    pub(super) fn handle_join(
        &mut self,
        core: &mut Core,
        from: ServerId,
        id: LinkId,
        sequence: u64,
        mut join: Join,
    ) -> Result<(), StepDownReason> {
        // The learner may not know yet that it has a vote.
        join.observer &= !self.voters.may_vote(from);
        if let Some(old) = self.learners.get(&from) {
            // A delayed or duplicated Join: the learner has opened a newer link since.
            let old = old.link.id();
            if old.incarnation == id.incarnation && id.number <= old.number {
                return Ok(());
            }
        }
        if sequence != 1 {
            core.misbehaved(from, "its Join is not the first message of a link");
            return Ok(());
        }
        if let Some(refusal) = self.refuse(core, from, &join) {
            self.learners.remove(&from);
            core.misbehaved(from, format!("its request to join was refused: {refusal:?}"));
            core.send(from, ZabMessage::refusal(id, refusal));
            return Ok(());
        }
        if self.refuse_newer(core, from, id, &join) {
            return Ok(());
        }
        let is_cofounder = self.is_cofounder(&join);
        join.may_have_lost_data &= !is_cofounder;
        let evidence = Evidence {
            recorded: core.stable.membership().disks.get(&from),
            is_voter: self.voters.quorum().is_voter(from),
            is_cofounder,
            is_established: self.is_established(),
            is_nothing_committed: self.is_nothing_committed(core),
        };
        let trust = Trust::new(&join, is_disk_known(&join, &evidence), self.rounds.last());
        let is_new = self.opened_links.insert(from, id);
        let link = LinkEnd::joined(id, core.config.heartbeat, is_new);
        let mut learner = LearnerLink::new(link, core.now, join, trust);
        if !is_new {
            learner.sync.doubt_join(self.rounds.last());
        }
        self.remove_learner(from);
        self.learners.insert(from, learner);
        if !is_new {
            self.send_heartbeats(core);
        } else if let Some(epoch) = self.stage.epoch() {
            self.send_leader_info(core, from, epoch);
        }
        self.choose_epoch(core)
    }

    /// Handles a message on a link whose Join may be [a copy](super::opened_links). `since` is the last heartbeat round before
    /// that Join. Only an answer to a later round is certain to be no copy.
    pub(super) fn confirm_link(&mut self, core: &mut Core, from: ServerId, since: u64, body: &Body) {
        match *body {
            Body::Pong { round, received: 0 } if since < round && round <= self.rounds.last() => {
                if let Some(learner) = self.learners.get_mut(&from) {
                    learner.sync.confirm_join();
                    learner.record_heard(core.now);
                }
                if let Some(epoch) = self.stage.epoch() {
                    self.send_leader_info(core, from, epoch);
                }
            }
            Body::Pong { round, .. } if since < round => {
                self.drop_learner(core, from, "the learner's link has ended before");
            }
            Body::Reset => {
                self.remove_learner(from);
            }
            _ => {}
        }
    }

    /// Returns whether a learner helps to found an ensemble from this leader's copy. Such a learner has no data of an
    /// ensemble, so it cannot have lost anything that the new one has committed.
    fn is_cofounder(&self, join: &Join) -> bool {
        self.source == Source::Copy
            && !self.serves
            && join.membership.ensemble.is_none_or(EnsembleId::is_copy)
    }

    /// Returns whether every quorum includes this server, and its history is empty. Then no voter has had anything to lose.
    fn is_nothing_committed(&self, core: &Core) -> bool {
        core.history.tip() == Zxid::ZERO && !self.is_replaceable(core)
    }

    fn refuse(&self, core: &Core, from: ServerId, join: &Join) -> Option<JoinRefusal> {
        if !join.levels.contains(core.feature_level) {
            return Some(JoinRefusal::FeatureLevel(core.feature_level));
        }
        if core.is_foreign(join.membership.ensemble) {
            return Some(JoinRefusal::Ensemble);
        }
        if from == core.config.server || !core.config.members.contains(&from) {
            return Some(JoinRefusal::NotAMember);
        }
        // A founding skips many epochs, and the learner may have promised its epoch to an earlier attempt.
        let bound = core.stable.accepted().max(core.plausible_epoch).number().saturating_add(MAX_EPOCH_JUMP);
        if !join.observer && join.accepted.number() > bound && !self.is_cofounder(join) {
            return Some(JoinRefusal::Epoch);
        }
        None
    }

    /// Chooses the epoch once a quorum has joined, and makes this server's own promise durable before announcing it
    /// (ZOOKEEPER-1264).
    pub(super) fn choose_epoch(&mut self, core: &mut Core) -> Result<(), StepDownReason> {
        if self.stage != LeaderStage::Discovering || !core.is_settled() {
            return Ok(());
        }
        if !self.has_quorum(core, Tally::Joined) {
            return Ok(());
        }
        let promised = self
            .learners
            .values()
            .filter(|learner| learner.counts_in(Tally::Joined))
            .map(|learner| learner.joined().accepted);
        let largest = promised.max().unwrap_or(Epoch::ZERO).max(core.stable.accepted());
        let epoch = largest.next().ok_or(StepDownReason::EpochsExhausted)?.max(self.least_epoch);
        let ticket = core.promise(epoch, None);
        self.stage = LeaderStage::Promising { epoch, ticket };
        self.progress.advance(core.now);
        Ok(())
    }

    /// Announces the epoch to all learners that have joined. This server's own promise must already be durable.
    pub(super) fn announce_epoch(&mut self, core: &mut Core, epoch: Epoch) {
        self.stage = LeaderStage::Gathering { epoch };
        self.progress.advance(core.now);
        let joined =
            self.learners.iter().filter(|(_, learner)| matches!(learner.sync.phase(), SyncPhase::Joined));
        let servers: Vec<_> = joined.map(|(server, _)| *server).collect();
        for server in servers {
            self.send_leader_info(core, server, epoch);
        }
        self.count_promises(core, epoch);
    }

    pub(super) fn handle_ack_epoch(
        &mut self,
        core: &mut Core,
        from: ServerId,
        ack: AckEpoch,
    ) -> Result<(), StepDownReason> {
        let Some(learner) = self.learners.get_mut(&from) else { return Ok(()) };
        let expected =
            matches!(learner.sync.phase(), SyncPhase::Informed) && self.stage.epoch() == Some(ack.epoch);
        if !expected || ack.current > ack.epoch || ack.lineage.tip().epoch() > ack.epoch {
            self.expel(core, from, "its AckEpoch does not match this epoch".to_owned());
            return Ok(());
        }
        let tip = ack.lineage.tip();
        learner.check_for_older_image(core, from, tip, self.rounds.last());
        learner.trust.record_promise(ack.promise, self.rounds.last());
        learner.sync.record_history(ack.lineage);
        learner.record_epoch_answer(core);
        let counts = learner.counts_in(Tally::Joined);
        if let LeaderStage::Gathering { epoch } = self.stage {
            // This voter may have committed entries that this server lacks. A voter without weight is ignored like an
            // observer: no quorum depends on it, and it could never lead in this server's place.
            let votes = counts && self.voters.quorum().weight(from) > 0;
            if votes && (ack.current, tip) > (core.stable.current(), core.history.tip()) {
                return Err(StepDownReason::LessRecent(from));
            }
            self.count_promises(core, epoch);
        }
        Ok(())
    }

    /// Starts the synchronisation once a quorum has promised the epoch. This server's history then has every committed
    /// entry, so it becomes the epoch's initial history.
    pub(super) fn count_promises(&mut self, core: &mut Core, epoch: Epoch) {
        if self.has_quorum(core, Tally::Promised) && self.confirm_promises(core) {
            self.choose_voters(core, epoch);
            let ticket = core.enter_epoch(epoch);
            self.stage = LeaderStage::Synchronising { epoch, ticket };
            self.progress.advance(core.now);
        }
    }

    /// Returns whether the promises of a quorum were all in force at the same moment. If that is not known yet, sends a heartbeat.
    ///
    /// A learner can promise, lose its disk, and recover from an older leader, all before the next learner promises.
    /// The older leader would then still have a quorum. So each learner must answer a heartbeat that was sent after all
    /// promises arrived. An answer on the same link shows that the learner has not restarted. If a single learner
    /// completes the quorum, no heartbeat is needed, because this server promised first.
    fn confirm_promises(&mut self, core: &mut Core) -> bool {
        let change = self.voters.change().map(Quorum::from);
        let is_quorum = |has: &dyn Fn(ServerId) -> bool| {
            self.voters.quorum().is_reached(has)
                && change.as_ref().is_none_or(|change| change.is_reached(has))
        };
        let promises = || {
            self.learners
                .iter()
                .filter_map(|(server, learner)| Some((*server, learner.trust.promise_round()?)))
        };
        let own = core.config.server;
        let is_confirmed = is_quorum(&|server| server == own)
            || promises().any(|(single, _)| is_quorum(&|server| server == own || server == single))
            || promises().any(|(_, last)| {
                let held = |learner: &LearnerLink| learner.held_promise_after(last);
                is_quorum(&|server| self.satisfies(core, true, server, held))
            });
        if !is_confirmed && promises().any(|(_, round)| round == self.rounds.last()) {
            self.send_heartbeats(core);
        }
        is_confirmed
    }

    /// Gives up this leadership bid if a quorum has answered, but too few of the answers are promises. That happens if
    /// some servers had already promised the same epoch to another bid. The next bid uses a later epoch.
    pub(super) fn check_promises(&self, core: &Core) -> Result<(), StepDownReason> {
        let is_stuck = matches!(self.stage, LeaderStage::Gathering { .. })
            && self.voters.change().is_none()
            && self.is_quorum(core, Tally::Answered)
            && !self.is_quorum(core, Tally::Promised);
        if is_stuck { Err(StepDownReason::NoQuorum) } else { Ok(()) }
    }

    fn send_leader_info(&mut self, core: &mut Core, server: ServerId, epoch: Epoch) {
        if let Some(learner) = self.learners.get_mut(&server) {
            learner.sync.record_leader_info();
            learner.record_progress(core.now);
            learner.send(
                core,
                server,
                Body::LeaderInfo {
                    epoch,
                    leadership: self.leadership,
                    disk: core.stable.disk_id(),
                    history_epoch: core.history_epoch(),
                },
            );
        }
    }
}

impl LeaderStage {
    const fn epoch(self) -> Option<Epoch> {
        match self {
            Self::Gathering { epoch } | Self::Synchronising { epoch, .. } | Self::Established { epoch } => {
                Some(epoch)
            }
            Self::Discovering | Self::Promising { .. } => None,
        }
    }
}
