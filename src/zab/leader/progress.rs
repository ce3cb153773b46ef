//! When a leader steps down. Heartbeats are small and have their own lane, so an answer to one shows little. A voter counts only
//! while the leader's other messages reach it too.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{ServerId, Time};

use super::super::core::Core;
use super::super::output::StepDownReason;
use super::learner_link::LearnerLink;
use super::sync_state::SyncPhase;
use super::trust::Tally;
use super::{Leader, LeaderStage};

/// The evidence that a leader still gets something done.
#[derive(Clone, Hash, Debug)]
pub(super) struct Progress {
    /// An entry for each member that has joined. It stays after the member's link is dropped.
    attendance: BTreeMap<ServerId, Attendance>,
    /// Whether no quorum has made progress between the last two heartbeats.
    misses_quorum: bool,
    /// When the bid last made progress: it entered a stage, or the synchronisation of a learner advanced.
    advanced: Time,
    /// Since when too few learners have been connected for a quorum. A slow disk or link extends a bid's timeout, but
    /// without a quorum the bid still ends after `init_timeout`. `None` if a quorum is connected, or if the timeout is
    /// not extended.
    lacks_quorum_since: Option<Time>,
}

impl Progress {
    pub(super) const fn new(now: Time) -> Self {
        Self { attendance: BTreeMap::new(), misses_quorum: false, advanced: now, lacks_quorum_since: None }
    }

    /// Records that the bid has made progress.
    pub(super) const fn advance(&mut self, now: Time) {
        self.advanced = now;
    }

    pub(super) fn record_alive(&mut self, core: &Core, server: ServerId, learner: &LearnerLink) {
        self.attendance.entry(server).or_default().record(core, learner);
    }

    pub(super) fn record_synchronised(&mut self, server: ServerId) {
        self.attendance.entry(server).or_default().starts_over = false;
    }

    /// Forgets all servers but those to `keep`.
    pub(super) fn retain(&mut self, keep: impl Fn(ServerId) -> bool) {
        self.attendance.retain(|server, _| keep(*server));
    }

    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.advanced);
        if let Some(time) = &mut self.lacks_quorum_since {
            change(time);
        }
        for Attendance { heard, followed, .. } in self.attendance.values_mut() {
            for time in heard.iter_mut().chain(followed) {
                change(time);
            }
        }
    }

    pub(super) const fn advanced(&self) -> Time {
        self.advanced
    }

    pub(super) fn starts_over(&self, server: ServerId) -> bool {
        self.attendance.get(&server).is_some_and(|it| it.starts_over)
    }
}

/// What a leader knows about a server beyond its current link.
#[derive(Clone, Copy, Hash, Debug, Default)]
struct Attendance {
    /// When it last sent a message, except during an ordinary synchronisation.
    heard: Option<Time>,
    /// When it last followed this leader, with no message to it overdue.
    followed: Option<Time>,
    /// Whether its last synchronisation or repair broke off with frames in flight, and no synchronisation has completed since.
    starts_over: bool,
    /// The size of the frames to it, until the host takes it to probe the link.
    undelivered: Option<usize>,
}

impl Attendance {
    /// Records that a learner is alive.
    fn record(&mut self, core: &Core, learner: &LearnerLink) {
        if learner.counts_in(Tally::Follows) || self.starts_over {
            self.heard = Some(core.now);
        }
        if learner.counts_in(Tally::Follows) {
            let late = learner.link.next_due().filter(|due| *due + core.config.heartbeat < core.now);
            let followed = late.map_or(core.now, |due| core.now.min(due + core.answer_time()));
            self.followed = self.followed.max(Some(followed));
        }
    }
}

impl Leader {
    /// Steps down unless a quorum makes progress.
    pub(super) fn check_quorum(&mut self, core: &Core) -> Result<(), StepDownReason> {
        if !self.is_established() {
            self.check_bid(core)?;
            if !self.serves {
                return Ok(());
            }
        }
        if self.blocks_commits(core) {
            return Err(StepDownReason::DiskHangs);
        }
        let heard = self.last_quorum(core, |voter| voter.heard);
        let followed = self.last_quorum(core, |voter| voter.followed).unwrap_or(Time::ZERO);
        let heartbeat = core.config.heartbeat;
        // A leader that is late itself has sent nothing to answer.
        self.progress.misses_quorum = followed + heartbeat.saturating_mul(3) / 2 < self.next_tick;
        if followed + core.config.sync_timeout > core.now {
            Ok(())
        } else if heard > Some(followed + core.config.sync_timeout / 4) {
            Err(StepDownReason::NoProgress)
        } else {
            Err(StepDownReason::QuorumLost)
        }
    }

    pub(in crate::zab) const fn misses_quorum(&self) -> bool {
        self.progress.misses_quorum
    }

    /// Gives a bid more time because messages have reached `learner`, unless that learner keeps starting over.
    pub(super) fn record_bid_progress(&mut self, core: &Core, learner: ServerId) {
        if !self.is_established() && !self.progress.starts_over(learner) {
            self.progress.advance(core.now);
        }
    }

    /// Forgets the link to a learner, and records what its synchronisation or its repetitions have left undelivered.
    pub(super) fn remove_learner(&mut self, server: ServerId) -> Option<LearnerLink> {
        let learner = self.learners.remove(&server)?;
        if learner.sync.was_sent_voters()
            && (!learner.sync.has_acked_new_leader() || learner.link.has_lost_a_repetition())
            && let Some(frames) = learner.link.undelivered()
        {
            let attendance = self.progress.attendance.entry(server).or_default();
            attendance.starts_over = true;
            attendance.undelivered = Some(frames.len);
        }
        // The answer to the epoch lists the learner's history, so it can be too large for the link.
        let lacks_answer =
            matches!(learner.sync.phase(), SyncPhase::Informed) && !learner.link.has_in_flight();
        if lacks_answer && !self.is_established() {
            self.progress.attendance.entry(server).or_default().starts_over = true;
        }
        Some(learner)
    }

    pub(in crate::zab) fn take_undelivered(&mut self) -> BTreeMap<ServerId, usize> {
        self.progress
            .attendance
            .iter_mut()
            .filter_map(|(server, it)| Some((*server, it.undelivered.take()?)))
            .collect()
    }

    /// Returns how many bytes are on their way to a learner. Those that it misses on a second link have had their time.
    pub(in crate::zab) fn backlog(&self, server: ServerId) -> usize {
        let Some(LearnerLink { link, .. }) = self.learners.get(&server) else { return 0 };
        if link.is_repairing() && self.progress.starts_over(server) { 0 } else { link.in_flight_bytes() }
    }

    /// Returns the latest `time` that a quorum has reached.
    fn last_quorum(&self, core: &Core, time: impl Fn(&Attendance) -> Option<Time>) -> Option<Time> {
        self.voters.quorum().largest_reached(|server| {
            if server == core.config.server {
                Some(core.now)
            } else {
                time(self.progress.attendance.get(&server)?)
            }
        })
    }

    /// Returns whether the other voters could form a quorum without this server.
    pub(super) fn is_replaceable(&self, core: &Core) -> bool {
        self.voters.quorum().is_reached(|server| server != core.config.server)
    }

    /// Returns whether this server's disk has been hung for the init timeout, while a follower has acknowledged entries
    /// that are not durable here. Returns `false` if the other voters could never form a quorum without this server.
    ///
    /// If the leader and its followers form a quorum with no server to spare, nothing is committed without this disk. If
    /// the leader steps down, the followers may form a quorum with voters that the leader cannot reach. But that is not
    /// certain, so the leader waits for the init timeout instead of the shorter sync timeout.
    fn blocks_commits(&self, core: &Core) -> bool {
        let is_ahead = |learner: &LearnerLink| {
            !learner.trust.is_observer() && learner.window.acked() > core.history.durable()
        };
        core.is_disk_hung_for(core.timeouts().init)
            && self.learners.values().any(is_ahead)
            && self.is_replaceable(core)
    }

    /// Gives up a leadership bid that makes no progress. Slow disks and links get more time, but only while a quorum is
    /// connected.
    fn check_bid(&mut self, core: &Core) -> Result<(), StepDownReason> {
        let timeout = |learner: &LearnerLink| {
            let reported = core.timeouts().max(learner.joined().timeouts).init;
            // Twice the wait in `has_quorum`, so that the leader abandons a membership change before it would step down.
            reported.max(learner.promise_time().saturating_mul(8)) + learner.link.transfer_time()
        };
        let longest = self.learners.values().map(timeout).fold(core.timeouts().init, Duration::max);
        let usual = core.config.init_timeout;
        let lacks_quorum = longest > usual && !self.is_quorum(core, Tally::Joined);
        self.progress.lacks_quorum_since =
            lacks_quorum.then(|| self.progress.lacks_quorum_since.unwrap_or(core.now));
        let is_over = self.progress.advanced() + longest <= core.now
            || self
                .progress
                .lacks_quorum_since
                .is_some_and(|since| since.max(self.progress.advanced()) + usual <= core.now);
        if !is_over {
            Ok(())
        } else if self.progress.attendance.values().any(|it| it.starts_over) {
            Err(StepDownReason::NoProgress)
        } else {
            Err(StepDownReason::NoQuorum)
        }
    }

    /// Returns when a healthy new leader would have brought its epoch to a quorum, unless this one has done so.
    pub(super) fn answer_deadline(&self, core: &Core) -> Option<Time> {
        if self.serves {
            return None;
        }
        let is_informed = |learner: &LearnerLink| match *learner.sync.phase() {
            SyncPhase::Unconfirmed { .. } => false,
            _ => learner.sync.has_reported() || !learner.link.has_in_flight(),
        };
        let has_answered = match self.stage {
            LeaderStage::Discovering | LeaderStage::Promising { .. } => false,
            LeaderStage::Gathering { .. } => {
                self.voters.quorum().is_reached(|server| self.satisfies(core, true, server, is_informed))
            }
            LeaderStage::Synchronising { .. } | LeaderStage::Established { .. } => true,
        };
        let time = core.answer_time();
        let is_hurried = time < core.timeouts().init && self.is_replaceable(core);
        (!has_answered && is_hurried).then(|| self.progress.advanced() + time)
    }
}
