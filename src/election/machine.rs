use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::quorum::Quorum;
use crate::types::{SeededRng, ServerId, Time};

use super::looking::Looking;
use super::missing::MissingVoters;
use super::{ElectionConfig, Notification, Pause, Restraint, ServerState, Vote};

/// The election state machine of one server.
///
/// After each input, call [`poll_output`](Self::poll_output) until it returns `None`, then set a timer for the time that
/// [`poll_timeout`](Self::poll_timeout) returns. The machine is idle until [`start`](Self::start) is called, and then looks
/// for a leader until it outputs [`ElectionOutput::Decided`]. From then on it is settled: it only answers looking servers,
/// until it is started again.
///
/// The machine keeps the last notification from each peer, and at most one unsent message to each peer.
#[derive(Clone, Hash, Debug)]
pub struct Election {
    config: ElectionConfig,
    rng: SeededRng,
    state: ServerState,
    round: u64,
    vote: Option<Vote>,
    /// Set while the server looks for a leader. The machine is idle if it is neither looking nor settled.
    looking: Option<Looking>,
    /// Peers whose processes are known to have ended. The election does not wait for their votes. A peer leaves this set
    /// when it sends a notification again.
    gone: BTreeSet<ServerId>,
    restraint: Restraint,
    /// The voters in a newer list than this server's own. They are asked too, but do not count.
    reported_voters: Vec<ServerId>,
    events: VecDeque<ElectionOutput>,
    /// The peers to notify, and whether to ask each for an answer. The notification is built only in `poll_output`, so
    /// it is never outdated.
    pending: BTreeMap<ServerId, bool>,
}

/// A request or a report from an [`Election`] to its host. The host must handle the outputs in order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[must_use]
pub enum ElectionOutput {
    /// Send this notification at once, on a best-effort basis. It must not wait behind bulk messages.
    Send {
        /// The receiver.
        to: ServerId,
        /// The notification.
        notification: Notification,
    },
    /// The election is over for this server. If `leader` is this server, it leads. Otherwise it follows the leader, or
    /// observes if it is not a voter. The leader is not established yet: that is the task of ZAB.
    Decided {
        /// The leader.
        leader: ServerId,
        /// The round in which it was elected.
        round: u64,
    },
    /// An election began.
    Started {
        /// The round of the election.
        round: u64,
    },
    /// The server changed its vote, or votes for the first time.
    VoteChanged {
        /// The new vote.
        vote: Vote,
        /// The server whose notification caused the change, or the candidate itself if no notification caused it.
        proposed_by: ServerId,
    },
}

/// # Configuration, start and stop
impl Election {
    /// Creates an idle machine in round 0. Rounds are not stored: a server that restarts adopts the round of the other servers.
    #[must_use]
    pub fn new(mut config: ElectionConfig, rng: SeededRng) -> Self {
        config.peers.retain(|peer| *peer != config.server);
        config.peers.sort_unstable();
        config.peers.dedup();
        Self {
            config,
            rng,
            state: ServerState::Looking,
            round: 0,
            vote: None,
            looking: None,
            gone: BTreeSet::new(),
            restraint: Restraint::default(),
            reported_voters: Vec::new(),
            events: VecDeque::new(),
            pending: BTreeMap::new(),
        }
    }

    /// Sets the voters and their quorums. Call this before [`start`](Self::start) and
    /// [`update_vote`](Self::update_vote) if the voters of the ensemble have changed.
    pub fn set_quorum(&mut self, quorum: Quorum) {
        self.config.quorum = quorum;
    }

    /// Sets the other members, including observers. If `members` includes this server, that entry is ignored.
    pub fn set_peers(&mut self, members: impl IntoIterator<Item = ServerId>) {
        self.config.peers = members.into_iter().filter(|peer| *peer != self.config.server).collect();
        self.config.peers.sort_unstable();
        self.pending.retain(|peer, _| self.config.peers.binary_search(peer).is_ok());
    }

    /// Sets further servers to ask for the leader. All voters that this server knows may have gone.
    pub(crate) fn set_reported_voters(&mut self, voters: Vec<ServerId>) {
        self.reported_voters = voters;
    }

    /// Sets what keeps this server from leading, from the next input on.
    pub(crate) fn restrain(&mut self, restraint: Restraint) {
        self.restraint = restraint;
    }

    /// Forgets the last notification of `peer`, so that this server no longer votes for it.
    pub(crate) fn forget(&mut self, now: Time, peer: ServerId) {
        if let Some(looking) = self.looking.as_mut().filter(|looking| looking.hears(peer)) {
            looking.forget(peer);
            self.update(now, None);
        }
    }

    /// Starts an election in the next round: at start-up, or when the server has lost its role.
    ///
    /// All earlier notifications are forgotten, so that a leader that has died is not elected again by old votes.
    ///
    /// `candidate` describes this server's durable history; its `sid` is always set to this server. Pass `None` if the
    /// server may have lost data. With `None`, the server looks for a leader, but votes for nobody and never counts towards
    /// a quorum. An observer or a voter of weight 0 does not vote either. However, such a server may have become a voter
    /// without knowing. It may therefore start to vote when another server asks for its vote, provided that `candidate` is
    /// `Some`.
    pub fn start(&mut self, now: Time, candidate: Option<Vote>) {
        self.start_after(now, candidate, None);
    }

    /// Like [`start`](Self::start). With a `pause`, the server sits out first.
    pub(crate) fn start_after(&mut self, now: Time, candidate: Option<Vote>, pause: Option<Pause>) {
        let may_lead =
            self.config.quorum.weight(self.config.server) > 0 || self.restraint.stands_without_vote;
        let history = candidate.map(|candidate| Vote { sid: self.config.server, ..candidate });
        self.state = ServerState::Looking;
        self.round = self.round.saturating_add(1);
        self.vote = None;
        self.looking = Some(Looking::new(now, history, may_lead, self.config.notification_min, pause));
        self.pending.clear();
        self.events.push_back(ElectionOutput::Started { round: self.round });
        self.ask_voters(now);
        self.update(now, None);
    }

    /// Ends the server's role without starting an election. Until the next start, the server does not report that it
    /// leads or follows.
    pub fn stop(&mut self) {
        self.state = ServerState::Looking;
        self.vote = None;
        self.looking = None;
        self.pending.clear();
    }

    /// Makes the server in `vote` the leader without an election, because the previous leader has named that server as
    /// its successor. If the successor cannot lead, [`start`](Self::start) an election.
    pub fn appoint(&mut self, vote: Vote) {
        self.round = self.round.saturating_add(1);
        self.pending.clear();
        self.looking = None;
        self.state = if vote.sid == self.config.server { ServerState::Leading } else { self.learner_state() };
        self.vote = Some(vote);
        self.events.push_back(ElectionOutput::Decided { leader: vote.sid, round: self.round });
    }
}

/// # Inputs and outputs
impl Election {
    /// Handles a notification from `from`. The transport guarantees that `from` is the sender.
    ///
    /// Drops the notification if it is inconsistent, or comes from an unknown server or from this server itself.
    pub fn handle_notification(&mut self, now: Time, from: ServerId, notification: Notification) {
        if self.config.peers.binary_search(&from).is_err() || !notification.is_valid(from) {
            return;
        }
        self.gone.remove(&from);
        let is_looking = notification.state == ServerState::Looking;
        let Some(looking) = &mut self.looking else {
            if is_looking && self.state != ServerState::Looking {
                self.pending.insert(from, false);
            }
            return;
        };
        looking.accept_vote_request(&self.config, now, &notification);
        let is_first = looking.record(now, from, notification);
        let is_behind = is_looking && notification.round < self.round;
        let is_ahead = is_looking
            && notification.round > self.round
            && (self.config.quorum.is_voter(from) || notification.candidate.is_some());
        // The voters may have changed while this server was down. The sender may therefore support a leader that is missing
        // from this server's list of voters.
        let unknown_leader = notification.vote.map(|vote| vote.sid).filter(|leader| {
            !looking.hears(*leader)
                && !self.config.quorum.is_voter(*leader)
                && self.config.peers.binary_search(leader).is_ok()
        });
        if is_ahead {
            self.round = notification.round;
            looking.since = now;
            looking.lead_at = None;
        }
        if is_first {
            // This server had no recent notification from the sender. Return to the shortest resend interval.
            self.reset_interval(now);
        }
        if is_ahead {
            self.notify_voters();
        }
        if notification.wants_answer || is_behind || (is_first && is_looking) {
            self.notify(from, false);
        }
        if let Some(leader) = unknown_leader {
            self.notify(leader, true);
        }
        self.update(now, Some(from));
    }

    /// Sends this server's vote to `peer`, whether or not `peer` has sent a notification.
    pub fn send_vote(&mut self, peer: ServerId) {
        if self.config.peers.binary_search(&peer).is_ok() {
            self.notify(peer, false);
        }
    }

    /// Handles the end of a peer's process. Its last notification is forgotten.
    ///
    /// This server no longer waits for the peer's vote: if all remaining voters vote for this server, it leads without the
    /// finalise wait. The same holds in later elections, until the peer sends a notification again.
    pub fn handle_peer_gone(&mut self, now: Time, peer: ServerId) {
        if self.config.peers.binary_search(&peer).is_err() {
            return;
        }
        self.gone.insert(peer);
        if let Some(looking) = &mut self.looking {
            looking.forget(peer);
            self.update(now, None);
        }
    }

    /// Returns whether an election is in progress.
    pub(crate) fn is_looking(&self) -> bool {
        self.looking.is_some()
    }

    /// Returns whether the process of `peer` is known to have ended.
    pub(crate) fn is_gone(&self, peer: ServerId) -> bool {
        self.gone.contains(&peer)
    }

    /// Returns whether too few voters are left for a quorum, because the processes of the others have ended.
    pub(crate) fn is_quorum_gone(&self) -> bool {
        !self.config.quorum.is_reached(|voter| !self.gone.contains(&voter))
    }

    /// Handles the deadlines that have passed at `now`. It does no harm to call this too early.
    pub fn handle_timeout(&mut self, now: Time) {
        let Some(looking) = &self.looking else { return };
        if looking.resend_at <= now {
            self.ask_voters(now);
        }
        self.update(now, None);
    }

    /// Sets the vote that this server reports from now on. The vote contains the new epoch and is the same on all
    /// members.
    ///
    /// Call this on the leader when its epoch is established, and on a learner after UPTODATE. A server that joins
    /// later then finds a quorum of equal votes (ZOOKEEPER-1732). Has no effect while looking.
    pub fn update_vote(&mut self, vote: Vote) {
        if self.looking.is_none() && self.state != ServerState::Looking {
            self.vote = Some(vote);
            if self.state != ServerState::Leading {
                self.state = self.learner_state();
            }
        }
    }

    /// Returns the next output, or `None` if there is none left.
    #[must_use]
    #[inline]
    pub fn poll_output(&mut self) -> Option<ElectionOutput> {
        if let Some(event) = self.events.pop_front() {
            return Some(event);
        }
        let (to, wants_answer) = self.pending.pop_first()?;
        Some(ElectionOutput::Send { to, notification: self.notification(to, wants_answer) })
    }

    /// Returns when to call [`handle_timeout`](Self::handle_timeout) next, or `None` if the machine is idle or settled.
    ///
    /// At that time the server asks the voters again, leads or joins a leader after the finalise wait, or stops
    /// preferring a candidate that reaches no quorum. After `handle_timeout(now)`, the returned time is later than `now`.
    /// Any call that modifies the machine can change the returned time.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Time> {
        self.assert_consistent();
        let looking = self.looking.as_ref()?;
        let join_at = looking.join_at.map(|(_, at)| at);
        Time::earliest([
            Some(looking.resend_at),
            looking.lead_at,
            join_at,
            looking.grace_ends_at,
            looking.returns_at(),
        ])
    }
}

/// # State
impl Election {
    /// Returns the state of the server. This is [`Looking`](ServerState::Looking) before the first start too.
    #[must_use]
    pub fn state(&self) -> ServerState {
        self.state
    }

    /// Returns the round of the current election, or of the one that elected the current leader.
    #[must_use]
    pub fn round(&self) -> u64 {
        self.round
    }

    /// Returns the candidate that the server votes for, or the leader that it follows.
    #[must_use]
    pub fn vote(&self) -> Option<Vote> {
        self.vote
    }

    /// Returns the leader, which may be this server, or `None` while the server is looking.
    #[must_use]
    pub fn leader(&self) -> Option<ServerId> {
        if self.state == ServerState::Looking { None } else { self.vote.map(|vote| vote.sid) }
    }

    /// Returns the voters that the election still lacks, or `None` if the server is not looking for a leader.
    #[must_use]
    pub fn missing_voters(&self) -> Option<MissingVoters> {
        let looking = self.looking.as_ref()?;
        let mut missing = MissingVoters::default();
        for voter in self.config.quorum.voters() {
            missing.voter_count += 1;
            let has_data = if voter == self.config.server {
                Some(looking.candidate.is_some() || looking.sits_out())
            } else {
                looking.has_data(voter)
            };
            match has_data {
                Some(true) => {}
                Some(false) => missing.without_data.push(voter),
                None => missing.silent.push(voter),
            }
        }
        Some(missing)
    }

    /// Updates the vote, and leads or joins a leader if the election is decided. `from` is the sender of the
    /// notification that caused this update.
    fn update(&mut self, now: Time, from: Option<ServerId>) {
        if self.looking.as_mut().is_some_and(|looking| looking.end_pause(now)) {
            self.ask_voters(now);
        }
        if self.try_join(now) {
            return;
        }
        let Some(looking) = &mut self.looking else { return };
        let reaches_quorum = looking.can_reach_quorum(&self.config);
        let mut has_changed = reaches_quorum != looking.reaches_quorum;
        looking.reaches_quorum = reaches_quorum;
        let vote = looking.best_candidate(&self.config, self.round, now);
        looking.grace_ends_at = looking.next_grace_end(&self.config, self.round, now);
        if vote != self.vote {
            has_changed = true;
            self.vote = vote;
            if let Some(vote) = vote {
                self.events
                    .push_back(ElectionOutput::VoteChanged { vote, proposed_by: from.unwrap_or(vote.sid) });
            }
            self.reset_interval(now);
        }
        if has_changed {
            self.notify_voters();
        }
        self.try_lead(now);
    }

    /// Joins a leader that has announced itself, and returns whether this server has joined. Joins at once if a quorum
    /// follows that leader or this server voted for it, and otherwise after the finalise wait.
    fn try_join(&mut self, now: Time) -> bool {
        let Some(looking) = &mut self.looking else { return false };
        let Some(found) = looking.joinable_leader(&self.config, self.round, self.vote, now) else {
            looking.join_at = None;
            return false;
        };
        let pending = looking.join_at.filter(|(vote, _)| *vote == found.vote);
        let (_, at) =
            *looking.join_at.insert(pending.unwrap_or((found.vote, now + self.config.finalize_wait)));
        let joins = found.confirmed || at <= now;
        if joins {
            self.decide(self.learner_state(), found.vote, found.round);
        }
        joins
    }

    /// Leads if a quorum has voted for this server for the whole finalise wait. Skips the wait if all voters vote for
    /// this server, except those that are gone or have weight 0. Waits longer while an awaited server has not answered.
    fn try_lead(&mut self, now: Time) {
        let Some(looking) = &mut self.looking else { return };
        let Some(vote) = self.vote.filter(|vote| vote.sid == self.config.server && !self.restraint.forbids)
        else {
            looking.lead_at = None;
            return;
        };
        let config = &self.config;
        let has_vote_of = |voter| looking.has_vote_of(config, self.round, vote, voter);
        if !config.quorum.is_reached(has_vote_of) {
            looking.lead_at = None;
            return;
        }
        let counts = |voter| config.quorum.weight(voter) > 0;
        let is_unanimous = config
            .quorum
            .voters()
            .all(|voter| !counts(voter) || has_vote_of(voter) || self.gone.contains(&voter));
        let Restraint { awaited, wait, wait_for_settled, .. } = &self.restraint;
        let all_answered = awaited
            .iter()
            .all(|server| looking.has_answered(*server, self.round) || self.gone.contains(server));
        let latest = now + if all_answered { config.finalize_wait } else { config.finalize_wait.max(*wait) };
        let any_settled = awaited.iter().any(|server| looking.is_settled(*server));
        let earliest = if any_settled { looking.since + *wait_for_settled } else { now };
        let at = *looking.lead_at.insert(looking.lead_at.map_or(latest, |at| at.min(latest)).max(earliest));
        if is_unanimous && all_answered && !any_settled || at <= now {
            self.decide(ServerState::Leading, vote, self.round);
        }
    }

    /// Checks what the state implies, in builds with debug assertions.
    fn assert_consistent(&self) {
        if let Some(looking) = &self.looking {
            looking.assert_consistent();
            debug_assert_eq!(self.state, ServerState::Looking);
            debug_assert!(self.vote.is_none() || looking.candidate.is_some());
        } else {
            debug_assert_eq!(self.vote.is_none(), self.state == ServerState::Looking);
        }
    }

    fn learner_state(&self) -> ServerState {
        if self.config.is_voter() { ServerState::Following } else { ServerState::Observing }
    }

    fn decide(&mut self, state: ServerState, vote: Vote, round: u64) {
        let Some(looking) = self.looking.take() else { return };
        self.state = state;
        self.vote = Some(vote);
        self.round = round;
        self.events.push_back(ElectionOutput::Decided { leader: vote.sid, round });
        // A settled server sends only to servers that it hears: see `Notification::hears_you`.
        self.pending.retain(|peer, _| looking.hears(*peer));
        if state == ServerState::Leading {
            self.pending.extend(looking.heard().map(|peer| (peer, false)));
        }
    }

    /// Asks all voters for an answer, forgets those that have left too many requests unanswered, and doubles the resend
    /// interval.
    fn ask_voters(&mut self, now: Time) {
        let Some(looking) = &mut self.looking else { return };
        // Also ask every server that this server or a peer votes for. There are two reasons. First, that server may be
        // a new voter that is unknown here. Second, a notification expires only after unanswered requests, so a server
        // that is never asked would never be forgotten.
        let voted_for = looking.voted_for().chain(self.vote.map(|vote| vote.sid));
        let others = self.restraint.awaited.iter().chain(&self.reported_voters).copied();
        let voters: BTreeSet<_> = self.config.quorum.voters().chain(voted_for).chain(others).collect();
        for voter in voters {
            looking.count_request(voter);
            if self.config.peers.binary_search(&voter).is_ok() {
                self.pending.insert(voter, true);
            }
        }
        // A candidate keeps this server's vote while it claims to reach a quorum. If it has failed meanwhile, the election waits
        // until it is forgotten. That takes several intervals, so they must stay short.
        if looking.sits_out() || self.vote.is_some_and(|vote| looking.claims_quorum(vote.sid)) {
            looking.interval = looking.interval.min(self.config.grace());
        }
        looking.resend_at = now + with_jitter(&mut self.rng, looking.interval);
        looking.interval = looking.interval.saturating_mul(2).min(self.config.notification_max);
    }

    /// Resets the interval between resends to the shortest one.
    fn reset_interval(&mut self, now: Time) {
        let Some(looking) = &mut self.looking else { return };
        looking.interval = self.config.notification_min;
        let soon = now + with_jitter(&mut self.rng, looking.interval);
        looking.resend_at = looking.resend_at.min(soon);
    }

    fn notify_voters(&mut self) {
        for peer in self.config.peers.iter().filter(|peer| self.config.quorum.is_voter(**peer)) {
            self.pending.entry(*peer).or_default();
        }
    }

    fn notify(&mut self, peer: ServerId, wants_answer: bool) {
        *self.pending.entry(peer).or_default() |= wants_answer;
    }

    fn notification(&self, to: ServerId, wants_answer: bool) -> Notification {
        let state = self.state;
        let round = self.round;
        let vote = self.vote;
        let Some(looking) = &self.looking else {
            return Notification {
                state,
                round,
                vote,
                candidate: None,
                hears_you: true,
                reaches_quorum: false,
                wants_answer: false,
            };
        };
        // A server that sits out hides its history, so it must not count as one that has answered.
        let hears_you = looking.hears(to) && !looking.sits_out();
        Notification {
            state,
            round,
            vote,
            candidate: looking.candidate,
            hears_you,
            reaches_quorum: looking.reaches_quorum,
            wants_answer,
        }
    }
}

/// Support for model checking: normalises timestamps, so that states that differ only by a clock offset become equal.
impl Election {
    /// Shifts all timestamps so that `now` becomes `to`. `to` must be a fixed instant, at least one grace period after
    /// `Time::ZERO`.
    ///
    /// Each deadline stays as far ahead as it was. The age of each start time is capped at the grace period. The cap does
    /// not affect behaviour, because ages are only compared with that period. The random number generator is reset, but it
    /// is only used for the jitter of intervals. So if the intervals are too short for jitter, the machine behaves exactly
    /// as before.
    pub(crate) fn shift_clock(&mut self, now: Time, to: Time) {
        let grace = self.config.grace();
        self.rng = SeededRng::seed_from_u64(0);
        let Some(looking) = &mut self.looking else { return };
        looking.change_deadlines(|time| *time = to + time.since(now));
        looking.change_start_times(|time| {
            let age = now.since(*time).min(grace);
            *time = Time::ZERO + to.since(Time::ZERO + age);
        });
    }
}

/// Returns `interval`, extended by a random time of up to half of it. This keeps servers that failed at the same time
/// from always sending at the same time.
fn with_jitter(rng: &mut SeededRng, interval: Duration) -> Duration {
    let half = u64::try_from(interval.as_micros() / 2).unwrap_or(u64::MAX);
    // The interval is at least a microsecond, so that a deadline is always later than now.
    interval.max(Duration::from_micros(1)) + Duration::from_micros(rng.below(half))
}
