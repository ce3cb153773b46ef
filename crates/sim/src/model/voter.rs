use std::time::Duration;

use hashbrown::HashMap;

use quorate::election::{Election, ElectionConfig, ElectionOutput, Notification, ServerState, Vote};
use quorate::hooks;
use quorate::quorum::Quorum;
use quorate::types::{Epoch, SeededRng, ServerId, Time, Zxid};

use super::intern::Interner;
use super::search::Violation;

/// The time at which every step begins. After each step, the server's clock is shifted back to this time.
const NOW: Time = Time::from_millis(1_000);

/// The longest time for which a server sits out.
const PAUSE: Duration = Duration::from_micros(8);

/// The epoch of an established leader. It is larger than the epoch of any server's initial history.
const ESTABLISHED: Epoch = Epoch::new(1_000);

/// The servers of an election, and every per-server state that the search has reached.
///
/// Steps are memoised: the production `Election` runs only once for each pair of server state and input.
pub(super) struct Voters {
    votes: Vec<Vote>,
    flaw: Option<ElectionFlaw>,
    machines: Interner<Option<Voter>>,
    notifications: Interner<Notification>,
    steps: HashMap<(u32, Input), VoterStep>,
}

/// A running server.
#[derive(Clone, Hash)]
pub(super) struct Voter {
    server: u64,
    pub(super) machine: Election,
}

/// A bug that is deliberately injected into the servers. The model check must find it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ElectionFlaw {
    /// Server 1 reports a more recent history than it has.
    OverstatedHistory,
    /// Server 1 treats itself as a quorum.
    SingleQuorum,
}

/// An input of one server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Input {
    /// The process starts, and looks for a leader.
    Boot(u64),
    /// The process ends.
    Crash,
    /// The role of the server has ended: it looks for a leader again.
    Start,
    /// Like `Start`, but the server sits out first.
    SitOut,
    /// The server's leader, which may be the server itself, becomes established.
    Settle,
    /// A notification arrives.
    Receive { from: u64, notification: u32 },
    /// This many microseconds pass.
    Wait(u64),
}

/// The result of an input.
#[derive(Clone, Debug, Default)]
pub(super) struct VoterStep {
    /// The server's new state, as an interned id.
    pub(super) next: u32,
    pub(super) sends: Vec<(u64, u32)>,
    /// The elected leader and the election round, if the server reached a decision in this step.
    pub(super) decided: Option<(u64, u64)>,
    pub(super) violation: Option<Violation>,
}

impl Voters {
    /// Creates servers numbered from 1. `histories` gives the last zxid of each server as an epoch and a counter.
    pub(super) fn new(histories: &[(u32, u32)], flaw: Option<ElectionFlaw>) -> Self {
        let votes = (1..).zip(histories).map(|(sid, (epoch, counter))| Vote {
            epoch: Epoch::new(*epoch),
            zxid: Zxid::new(Epoch::new(*epoch), *counter),
            sid: ServerId::new(sid),
        });
        let votes = votes.collect();
        Self { votes, flaw, machines: Interner::new(), notifications: Interner::new(), steps: HashMap::new() }
    }

    pub(super) fn local_states(&self) -> usize {
        self.machines.len()
    }

    /// Returns the state of a server that is down.
    pub(super) fn down(&mut self) -> u32 {
        self.machines.intern(None)
    }

    /// Returns the role of a server and its leader, or `None` if the server is down.
    pub(super) fn role_and_leader(&self, state: u32) -> Option<(ServerState, Option<u64>)> {
        let voter = self.machines.get_arc(state);
        let machine = &voter.as_ref().as_ref()?.machine;
        Some((machine.state(), machine.leader().map(ServerId::number)))
    }

    pub(super) fn notification(&self, number: u32) -> Notification {
        *self.notifications.get_arc(number)
    }

    pub(super) fn quorum(&self) -> Quorum {
        Quorum::majority(self.votes.iter().map(|vote| vote.sid))
    }

    /// Returns the epoch and the last zxid of a server's history.
    pub(super) fn history(&self, server: u64) -> Option<(Epoch, Zxid)> {
        self.vote(server).map(|vote| (vote.epoch, vote.zxid))
    }

    /// Returns whether a server knows that its leader is established.
    pub(super) fn is_established(&self, state: u32) -> bool {
        let voter = self.machines.get_arc(state);
        let vote = voter.as_ref().as_ref().and_then(|voter| voter.machine.vote());
        vote.is_some_and(|vote| vote.epoch == ESTABLISHED)
    }

    /// Returns the microseconds until the next deadline, if there is one.
    pub(super) fn time_to_deadline(&self, state: u32) -> Option<u64> {
        let voter = self.machines.get_arc(state);
        let at = voter.as_ref().as_ref()?.machine.poll_timeout()?;
        u64::try_from(at.since(NOW).as_micros()).ok()
    }

    /// Applies an input to the production `Election`, and returns the result.
    pub(super) fn step(&mut self, state: u32, input: Input) -> VoterStep {
        if let Some(step) = self.steps.get(&(state, input)) {
            return step.clone();
        }
        let step = self.compute_step(state, input);
        self.steps.insert((state, input), step.clone());
        step
    }

    fn compute_step(&mut self, state: u32, input: Input) -> VoterStep {
        let mut step = VoterStep::default();
        let mut voter = self.machines.get_arc(state).as_ref().clone();
        let mut now = NOW;
        match (input, &mut voter) {
            (Input::Crash, _) => voter = None,
            (Input::Boot(server), _) => {
                let mut machine = Election::new(self.config(server), SeededRng::seed_from_u64(0));
                machine.start(NOW, self.vote(server));
                voter = Some(Voter { server, machine });
            }
            (Input::Start, Some(voter)) => voter.machine.start(NOW, self.vote(voter.server)),
            (Input::SitOut, Some(voter)) => {
                hooks::sit_out(&mut voter.machine, NOW, self.vote(voter.server), NOW + PAUSE)
            }
            (Input::Settle, Some(voter)) => {
                if let Some(vote) = voter.machine.vote() {
                    voter.machine.update_vote(Vote { epoch: ESTABLISHED, ..vote });
                }
            }
            (Input::Receive { from, notification }, Some(voter)) => {
                voter.machine.handle_notification(
                    NOW,
                    ServerId::new(from),
                    *self.notifications.get_arc(notification),
                );
            }
            (Input::Wait(micros), Some(voter)) => {
                now = NOW + Duration::from_micros(micros);
                voter.machine.handle_timeout(now);
            }
            (_, None) => {}
        }
        if let Some(voter) = &mut voter {
            while let Some(output) = voter.machine.poll_output() {
                match output {
                    ElectionOutput::Send { to, notification } => {
                        step.violation = step.violation.or_else(|| self.check_honesty(voter, &notification));
                        let notification = self.apply_flaw(voter, notification);
                        step.sends.push((to.number(), self.notifications.intern(notification)));
                    }
                    ElectionOutput::Decided { leader, round } => {
                        step.decided = Some((leader.number(), round))
                    }
                    ElectionOutput::Started { .. } | ElectionOutput::VoteChanged { .. } => {}
                }
            }
            if voter.machine.poll_timeout().is_some_and(|next| next <= now) {
                let what = format!("S{} has a deadline that has already passed", voter.server);
                step.violation = Some(Violation::new("DeadlinesAreInFuture", what));
            }
            hooks::shift_election_clock(&mut voter.machine, now, NOW);
        }
        step.next = self.machines.intern(voter);
        step
    }

    /// Checks that a notification gives the true history of both its sender and the server that the sender votes for.
    fn check_honesty(&self, voter: &Voter, notification: &Notification) -> Option<Violation> {
        let own = notification.candidate.is_none_or(|candidate| Some(candidate) == self.vote(voter.server));
        let is_established = notification.state != ServerState::Looking;
        let vote = notification.vote.is_none_or(|vote| {
            let known = self.vote(vote.sid.number());
            Some(vote) == known || (is_established && vote.epoch == ESTABLISHED)
        });
        let settled = notification.state == ServerState::Looking
            || notification.vote.map(|vote| vote.sid) == voter.machine.leader();
        let honest = own && vote && settled;
        (!honest)
            .then(|| Violation::new("VotesAreHonest", format!("S{} sends {notification:?}", voter.server)))
    }

    fn apply_flaw(&self, voter: &Voter, mut notification: Notification) -> Notification {
        if self.flaw == Some(ElectionFlaw::OverstatedHistory) && voter.server == 1 {
            let overstate = |vote: Vote| {
                if vote.sid.number() == 1 { Vote { epoch: Epoch::new(9), ..vote } } else { vote }
            };
            notification.candidate = notification.candidate.map(overstate);
            notification.vote = notification.vote.map(overstate);
        }
        notification
    }

    fn config(&self, server: u64) -> ElectionConfig {
        let is_single = self.flaw == Some(ElectionFlaw::SingleQuorum) && server == 1;
        ElectionConfig {
            server: ServerId::new(server),
            quorum: if is_single { Quorum::majority([ServerId::new(1)]) } else { self.quorum() },
            peers: self.votes.iter().map(|vote| vote.sid).collect(),
            // The intervals are deliberately so short that the random jitter is always zero.
            finalize_wait: Duration::from_micros(1),
            notification_min: Duration::from_micros(2),
            notification_max: Duration::from_micros(2),
        }
    }

    fn vote(&self, server: u64) -> Option<Vote> {
        self.votes.iter().copied().find(|vote| vote.sid.number() == server)
    }
}
