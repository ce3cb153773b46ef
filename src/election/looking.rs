use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{Epoch, ServerId, Time};

use super::{ElectionConfig, Notification, Pause, ServerState, Vote};

/// How many consecutive requests (notifications with `wants_answer`) a peer may leave unanswered before its last
/// notification is forgotten.
const MAX_UNANSWERED: u32 = 3;

/// The state of a server while it looks for a leader. None of this state carries over to the next election.
#[derive(Clone, Hash, Debug)]
pub(super) struct Looking {
    /// The server itself as a candidate, or `None` if it votes for nobody.
    pub(super) candidate: Option<Vote>,
    /// Whether this server may be elected. A server that only votes may not.
    may_lead: bool,
    /// This server's epoch and last zxid, as a vote for itself. Unlike `candidate`, it is set on non-voters too. `None`
    /// if the server may have lost data.
    history: Option<Vote>,
    /// When this server entered its current round.
    pub(super) since: Time,
    /// Whether this server has links in both directions to a quorum of looking voters that could vote for it.
    pub(super) reaches_quorum: bool,
    reports: BTreeMap<ServerId, PeerReport>,
    /// How long to wait after the next resend of the notification, before jitter is added.
    pub(super) interval: Duration,
    /// When to send the notification again.
    pub(super) resend_at: Time,
    /// When to lead, if a quorum still votes for this server.
    pub(super) lead_at: Option<Time>,
    /// A leader that is not yet confirmed by a quorum, and the time at which this server joins it anyway.
    pub(super) join_at: Option<(Vote, Time)>,
    /// When the next grace period of a candidate ends.
    pub(super) grace_ends_at: Option<Time>,
    /// Set while this server sits out.
    pause: Option<Pause>,
    /// When it stops sitting out, unless the others show by then that they are a quorum.
    needed_at: Option<Time>,
}

/// The last notification of a peer.
#[derive(Clone, Hash, Debug)]
struct PeerReport {
    notification: Notification,
    /// When the peer began to report this state and round.
    since: Time,
    /// How many requests the peer has left unanswered since this notification.
    unanswered: u32,
}

/// A leader that this server could join.
pub(super) struct JoinableLeader {
    pub(super) vote: Vote,
    pub(super) round: u64,
    /// Whether a quorum follows this leader, or this server voted for it in the round that elected it.
    pub(super) confirmed: bool,
}

impl Looking {
    pub(super) fn new(
        now: Time,
        history: Option<Vote>,
        may_lead: bool,
        interval: Duration,
        pause: Option<Pause>,
    ) -> Self {
        Self {
            candidate: if may_lead && pause.is_none() { history } else { None },
            may_lead,
            history,
            since: now,
            reaches_quorum: false,
            reports: BTreeMap::new(),
            interval,
            resend_at: now,
            lead_at: None,
            join_at: None,
            grace_ends_at: None,
            pause,
            needed_at: None,
        }
    }

    /// Checks what the fields imply, in builds with debug assertions.
    pub(super) fn assert_consistent(&self) {
        debug_assert!(self.candidate.is_none() || self.candidate == self.history && !self.sits_out());
        debug_assert!(!self.reaches_quorum || self.candidate.is_some() && self.may_lead);
        debug_assert!(self.needed_at.is_none() || self.sits_out());
    }

    pub(super) const fn sits_out(&self) -> bool {
        self.pause.is_some()
    }

    /// Returns when this server stops sitting out, unless a notification changes that.
    pub(super) fn returns_at(&self) -> Option<Time> {
        let pause = self.pause?;
        // A better vote would overturn an election that the others have just begun, so they get the time for it.
        let electing = self.reports.values().filter(|report| report.notification.reaches_quorum);
        let decided_at = electing.map(|report| report.since.min(pause.until) + pause.wait).max();
        Time::earliest([decided_at.max(Some(pause.until)), self.needed_at])
    }

    /// Lets a server that sits out take part again, if its pause is over or the others need it. Returns whether it does so now.
    pub(super) fn end_pause(&mut self, now: Time) -> bool {
        let Some(pause) = self.pause else { return false };
        let others = || self.reports.values().map(|report| &report.notification);
        let have_lost_data = others().any(|other| {
            other.reaches_quorum && other.candidate.is_some_and(|vote| vote.zxid < pause.committed)
        });
        let may_succeed = others().any(|other| match other.state {
            ServerState::Looking => other.reaches_quorum,
            ServerState::Leading | ServerState::Following => true,
            ServerState::Observing => false,
        });
        self.needed_at = (!may_succeed).then(|| self.needed_at.unwrap_or(now + pause.wait));
        let returns = have_lost_data || self.returns_at().is_some_and(|at| at <= now);
        if returns {
            self.pause = None;
            self.needed_at = None;
            self.since = now;
            self.candidate = if self.may_lead { self.history } else { None };
        }
        returns
    }

    /// Stores the notification of a peer. Returns whether it is the first one from this peer.
    pub(super) fn record(&mut self, now: Time, from: ServerId, notification: Notification) -> bool {
        let before = self.reports.get(&from);
        let unchanged = before.filter(|report| {
            (report.notification.state, report.notification.round) == (notification.state, notification.round)
        });
        let since = unchanged.map_or(now, |report| report.since);
        let is_first = before.is_none();
        self.reports.insert(from, PeerReport { notification, since, unanswered: 0 });
        is_first
    }

    /// Handles a candidate's request for a vote. This server starts to vote if it may have gained a vote without knowing: an
    /// observer may have become a voter, and a voter of weight 0 may have gained a weight.
    ///
    /// This server may have missed a change of voters if the candidate has a later epoch. Equal epochs do not rule out such
    /// a change, because the candidate may have stored the new voters but not yet the new epoch. In that case this server
    /// starts to vote only if the candidate still reaches no quorum after the grace period.
    pub(super) fn accept_vote_request(&mut self, config: &ElectionConfig, now: Time, request: &Notification) {
        if !request.wants_answer {
            return;
        }
        let Some((candidate, own)) = request.candidate.zip(self.history) else { return };
        let is_stuck = !request.reaches_quorum && self.since + config.grace() <= now;
        // Only a server that has had a leader can have missed a change of voters.
        let may_be_new = own.epoch > Epoch::ZERO && candidate.freshness() >= own.freshness();
        if (candidate.epoch > own.epoch || (is_stuck && may_be_new)) && !self.sits_out() {
            self.candidate = self.history;
        }
    }

    /// Counts a request to `server`. If `server` has left too many requests unanswered, forgets its last notification.
    pub(super) fn count_request(&mut self, server: ServerId) {
        if let Some(report) = self.reports.get_mut(&server) {
            report.unanswered += 1;
            if report.unanswered > MAX_UNANSWERED {
                self.reports.remove(&server);
            }
        }
    }

    /// Forgets the last notification of `server`.
    pub(super) fn forget(&mut self, server: ServerId) {
        self.reports.remove(&server);
    }

    pub(super) fn hears(&self, server: ServerId) -> bool {
        self.reports.contains_key(&server)
    }

    /// Returns whether `server` has a leader, or has shown in `round` or later that it hears this server. If it is a better
    /// candidate, this server then votes for it.
    pub(super) fn has_answered(&self, server: ServerId, round: u64) -> bool {
        self.last_notification(server).is_some_and(|notification| {
            notification.state != ServerState::Looking
                || notification.hears_you && notification.round >= round
        })
    }

    /// Returns whether `server` has last reported that it leads or follows.
    pub(super) fn is_settled(&self, server: ServerId) -> bool {
        self.last_notification(server).is_some_and(|notification| {
            matches!(notification.state, ServerState::Leading | ServerState::Following)
        })
    }

    /// Returns whether `server` has last reported that it reaches a quorum.
    pub(super) fn claims_quorum(&self, server: ServerId) -> bool {
        self.last_notification(server).is_some_and(|notification| notification.reaches_quorum)
    }

    /// Returns whether `server` can be elected or has a leader, or `None` if there is no recent notification from it.
    pub(super) fn has_data(&self, server: ServerId) -> Option<bool> {
        self.last_notification(server).map(|notification| {
            notification.state != ServerState::Looking || notification.candidate.is_some()
        })
    }

    /// Returns the servers that this server hears: those from which it has a recent notification.
    pub(super) fn heard(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.reports.keys().copied()
    }

    /// Returns the servers that others vote for or follow. A server may occur several times.
    pub(super) fn voted_for(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.reports.values().filter_map(|report| Some(report.notification.vote?.sid))
    }

    /// Returns whether this server has links in both directions to a quorum of looking servers that could vote for it. This
    /// server counts towards that quorum.
    ///
    /// Servers with a newer history do not count, because they never vote for this server. If they counted, a candidate
    /// that cannot win could block one that can. (SCN-28)
    pub(super) fn can_reach_quorum(&self, config: &ElectionConfig) -> bool {
        if !self.may_lead {
            return false;
        }
        let Some(own) = self.candidate else { return false };
        config.quorum.is_reached(|server| {
            if server == config.server {
                return true;
            }
            self.last_notification(server).is_some_and(|notification| {
                let could_back =
                    notification.candidate.is_some_and(|vote| vote.freshness() <= own.freshness());
                notification.state == ServerState::Looking && notification.hears_you && could_back
            })
        })
    }

    /// Returns the candidate to vote for at `now`: the candidate with the largest `Vote`. This server is itself a
    /// candidate if it may lead. A peer is considered if it has links to this server in both directions, and
    /// its history is at least as new as this server's. Returns `None` if this server votes for nobody.
    ///
    /// A candidate is passed over if it still reaches no quorum after its grace period, provided that another candidate
    /// does reach a quorum.
    pub(super) fn best_candidate(&self, config: &ElectionConfig, round: u64, now: Time) -> Option<Vote> {
        let own = self.candidate?;
        let others = self.candidates(round).filter(|(_, _, vote)| vote.freshness() >= own.freshness());
        let myself = self.may_lead.then_some((self.reaches_quorum, self.since, own));
        let candidates: Vec<(bool, Time, Vote)> = others.chain(myself).collect();
        // If no candidate reaches a quorum, none is passed over: changing the vote back and forth would not help.
        let none_reaches_quorum = !candidates.iter().any(|(reaches_quorum, ..)| *reaches_quorum);
        let best = candidates
            .into_iter()
            .map(|(reaches_quorum, since, vote)| {
                (none_reaches_quorum || reaches_quorum || now < since + config.grace(), vote)
            })
            .max();
        best.map(|(_, vote)| vote)
    }

    /// Returns the next time at which a grace period ends for a candidate that seems to reach no quorum.
    pub(super) fn next_grace_end(&self, config: &ElectionConfig, round: u64, now: Time) -> Option<Time> {
        let myself = self.candidate.map(|own| (self.reaches_quorum, self.since, own));
        let doubtful = self.candidates(round).chain(myself).filter(|(reaches_quorum, ..)| !reaches_quorum);
        doubtful.map(|(_, since, _)| since + config.grace()).filter(|end| *end > now).min()
    }

    /// Returns the other candidates of `round` that hear this server. For each, returns whether it reaches a quorum,
    /// when it became a candidate, and its vote.
    ///
    /// This includes servers that are no longer voters as far as this server knows. Such servers have not learned yet that the
    /// change of voters is complete, and the election may still need them.
    fn candidates(&self, round: u64) -> impl Iterator<Item = (bool, Time, Vote)> + '_ {
        self.reports.values().filter_map(move |report| {
            let notification = &report.notification;
            let is_candidate = notification.state == ServerState::Looking
                && notification.round == round
                && notification.hears_you;
            if !is_candidate {
                return None;
            }
            notification.candidate.map(|vote| (notification.reaches_quorum, report.since, vote))
        })
    }

    /// Returns whether `voter` is looking and votes for this server in `round`. `vote` is the vote for this server.
    pub(super) fn has_vote_of(
        &self,
        config: &ElectionConfig,
        round: u64,
        vote: Vote,
        voter: ServerId,
    ) -> bool {
        if voter == config.server {
            return true;
        }
        self.last_notification(voter).is_some_and(|notification| {
            notification.state == ServerState::Looking
                && notification.round == round
                && notification.candidate.is_some()
                && notification.vote == Some(vote)
        })
    }

    /// Returns the leader to join at `now`, if any. That leader must report that it leads and that it hears this
    /// server.
    ///
    /// If a leader's epoch is older than this server's, that leader has been replaced or is about to start a new epoch.
    /// So this server does not join it at first. If a quorum still follows it after the grace period, that quorum's
    /// history conflicts with this server's. In that case this server joins after all, so that the leader detects the conflict.
    ///
    /// A server that sits out joins no bid with an older history than its own, because the bidder would have to step down.
    pub(super) fn joinable_leader(
        &self,
        config: &ElectionConfig,
        round: u64,
        vote: Option<Vote>,
        now: Time,
    ) -> Option<JoinableLeader> {
        let withheld = if self.sits_out() { self.history } else { None };
        let epoch = self.history.map(|own| own.epoch);
        let would_depose = |leader: &Vote| {
            !leader.is_for_leader() && withheld.is_some_and(|own| own.freshness() > leader.freshness())
        };
        let is_followed = |leader, leader_round| {
            config.quorum.is_reached(|server| {
                self.last_notification(server)
                    .is_some_and(|notification| notification.follows(leader, leader_round))
            })
        };
        let leaders = self.reports.values().filter_map(|report| {
            let notification = &report.notification;
            let leads = notification.state == ServerState::Leading && notification.hears_you;
            let vote = notification.vote.filter(|vote| leads && !would_depose(vote))?;
            let is_lasting = || report.since + config.grace() <= now && is_followed(vote, notification.round);
            (Some(vote.epoch) >= epoch || is_lasting()).then_some((vote, notification.round))
        });
        let (leader, leader_round) = leaders.max()?;
        let voted_for_it = round == leader_round && vote == Some(leader);
        let confirmed = voted_for_it || is_followed(leader, leader_round);
        Some(JoinableLeader { vote: leader, round: leader_round, confirmed })
    }

    fn last_notification(&self, server: ServerId) -> Option<&Notification> {
        self.reports.get(&server).map(|report| &report.notification)
    }
}

impl Looking {
    /// Applies `change` to every deadline.
    pub(super) fn change_deadlines(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.resend_at);
        for time in self.pause.iter_mut().map(|pause| &mut pause.until).chain(&mut self.needed_at) {
            change(time);
        }
        let join_at = self.join_at.as_mut().map(|(_, at)| at);
        for time in [self.lead_at.as_mut(), join_at, self.grace_ends_at.as_mut()].into_iter().flatten() {
            change(time);
        }
    }

    /// Applies `change` to every start time.
    pub(super) fn change_start_times(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.since);
        for report in self.reports.values_mut() {
            change(&mut report.since);
        }
    }
}

impl Notification {
    /// Returns whether the sender supports `leader`: the sender voted for `leader` in `round`, or the sender is settled
    /// (following or leading) and reports the same leader and epoch.
    ///
    /// For settled servers, rounds and zxids are not compared, because they differ between servers that joined at
    /// different times.
    fn follows(&self, leader: Vote, round: u64) -> bool {
        self.vote.is_some_and(|vote| match self.state {
            ServerState::Looking => vote == leader && self.round == round && self.candidate.is_some(),
            ServerState::Following | ServerState::Leading => {
                (vote.sid, vote.epoch) == (leader.sid, leader.epoch)
            }
            ServerState::Observing => false,
        })
    }
}
