//! Connects the comparison to the rest of the peer: it sends the messages, begins the tasks, and releases the snapshots.

use crate::machine::{EncodedStates, Program};
use crate::types::Zxid;

use super::super::leader_messages::LeaderRequest;
use super::super::levels::{FIELDS_LEVEL, PROGRAMS_LEVEL};
use super::super::{Peer, PeerEvent};
use super::local::Checked;
use super::startup::Startup;
use super::summary::{Finding, Scope, Summary};
use super::wire;

/// # Rounds
impl Peer {
    /// Begins the next round if this server leads, and one is needed.
    pub(in crate::peer) fn compare_states(&mut self) {
        if let Some(leader) = &mut self.leader {
            let (core, replica) = (&self.core, &self.replica);
            leader.advance_rounds(core, replica.can_hash_machines(core), replica.wants_snapshot(core));
            self.send_replies();
        }
    }

    /// Asks for a full round, because this learner needs a snapshot or a verdict. Machines are saved only in such a round, and the
    /// leader asks everybody only for its own snapshots.
    pub(in crate::peer) fn request_full_round(&mut self) {
        if !self.core.state.machines.is_empty()
            && self.leader.is_none()
            && self.level_of_leader() >= PROGRAMS_LEVEL
        {
            let _lost_with_the_link = self.send_to_leader(LeaderRequest::CompareMachines);
        }
    }

    pub(in crate::peer) fn handle_summary_request(&mut self, zxid: Zxid, scope: Scope) {
        if self.replica.comparison.handle_request(self.core.state.applied, zxid, scope) {
            self.answer_due_rounds();
        }
        self.continue_startup();
    }

    /// Answers the rounds for the zxid that was applied last. A full round needs a task first.
    pub(in crate::peer) fn answer_due_rounds(&mut self) {
        while let Some(scope) = self.replica.comparison.next_due(self.core.state.applied) {
            let zxid = self.core.state.applied;
            match scope {
                Scope::Routine => {
                    let summary = self.core.state.summary();
                    self.replica.comparison.answer(zxid, summary.clone());
                    self.replica.begin_snapshot(&mut self.core);
                    self.send_summary(zxid, summary);
                }
                Scope::Full if self.replica.can_answer_full(&self.core) => {
                    self.replica.comparison.answer(zxid, self.core.state.summary());
                    self.replica.begin_machine_task(&mut self.core);
                }
                Scope::Full => self.replica.comparison.skip(zxid),
            }
        }
    }

    /// Handles the result of a task that has hashed or encoded the machines.
    pub(in crate::peer) fn handle_encoded(&mut self, zxid: Zxid, states: EncodedStates) {
        let summary = self.replica.comparison.handle_hashed(zxid, &states);
        self.replica.end_machine_task(&mut self.core, zxid, states.section);
        if let Some(summary) = summary {
            self.send_summary(zxid, summary);
        }
    }

    pub(in crate::peer) fn send_summary(&mut self, zxid: Zxid, summary: Summary) {
        let level = self.level_of_leader();
        if summary.scope() == Scope::Full && level == 0 {
            self.answers.summary = Some((zxid, summary));
        } else {
            // A lost link also ends this server's rounds.
            let _lost_with_the_link = self.send_to_leader(wire::summary(level, zxid, summary));
        }
        self.check_verdicts();
    }

    pub(in crate::peer) fn handle_verdict(&mut self, zxid: Zxid, verdict: Summary) {
        self.replica.comparison.record_verdict(zxid, verdict);
        self.check_verdicts();
    }

    /// Halts if this server's state differs from a verdict. Otherwise releases or postpones its snapshot.
    fn check_verdicts(&mut self) {
        let mut wants_full_round = false;
        loop {
            let Checked { zxid, scope, finding, has_other_replies } =
                match self.replica.comparison.check_next(&mut self.core) {
                    Ok(Some(checked)) => checked,
                    Ok(None) => break,
                    Err(why) => return self.halt(why),
                };
            match (finding, scope) {
                (Finding::Same, Scope::Routine) => self.replica.confirm_snapshot(None),
                (Finding::Same, Scope::Full) => self.replica.confirm_snapshot(Some(zxid)),
                (Finding::Suspect, Scope::Full) => self.replica.postpone_snapshot(self.core.now.time),
                _ => {}
            }
            // Only a full round shows whether different replies come from different states.
            if has_other_replies {
                wants_full_round = scope == Scope::Routine;
            }
        }
        if wants_full_round {
            let _lost_with_the_link = self.send_to_leader(LeaderRequest::CompareMachines);
        }
        self.continue_startup();
    }
}

/// # Startup
impl Peer {
    /// Begins to accept clients if the wait for the verdict is over.
    pub(in crate::peer) fn continue_startup(&mut self) {
        if !self.is_serving() {
            return;
        }
        let (level, comparison) = (self.level_of_leader(), &mut self.replica.comparison);
        let is_in_full_round = comparison.is_in_full_round();
        match comparison.startup.try_end(&self.core, level, is_in_full_round) {
            Ok(true) if self.leader.is_none() && self.serves_clients() => {
                self.core.event(PeerEvent::Serving { epoch: self.core.protocol.zab().current_epoch() });
            }
            Ok(_) => {}
            Err(error) => self.halt(error.into()),
        }
    }

    /// Asks for a full round if this server has had no verdict since its start. If the link is lost, it asks the next leader.
    pub(in crate::peer) fn request_verdict(&mut self) {
        let level = self.level_of_leader();
        let is_idle = !self.replica.comparison.is_in_full_round() && self.replica.can_answer_full(&self.core);
        if level >= FIELDS_LEVEL && self.replica.comparison.startup.poll_request(is_idle) {
            let _lost_with_the_link = self.send_to_leader(LeaderRequest::VerifyState);
        } else if level >= PROGRAMS_LEVEL && is_idle && self.serves_without_verdict() {
            let _lost_with_the_link = self.send_to_leader(LeaderRequest::CompareMachines);
        }
    }

    /// Returns a statement that makes a leader with feature level 5 begin a full round, if this server is waiting for one. Such a
    /// leader does that once for each build that it meets, so the identity is a new one. The true statement must follow.
    pub(in crate::peer) fn statement_for_startup(&mut self) -> Option<LeaderRequest> {
        (self.awaits_verdict() && self.core.leader_level == PROGRAMS_LEVEL).then(|| {
            let identity = Some(self.core.rng.next_u64());
            LeaderRequest::Program(Program { identity, ..self.core.config.machines.program.clone() })
        })
    }

    /// Returns whether this server accepts no clients, because it is waiting for its first verdict.
    pub(in crate::peer) const fn awaits_verdict(&self) -> bool {
        self.replica.comparison.startup.is_waiting()
    }

    pub(in crate::peer) const fn awaits_verdict_as_learner(&self) -> bool {
        self.awaits_verdict() && self.leader.is_none()
    }

    /// Returns whether this server has given up waiting for its first verdict, and has had none since.
    pub(crate) fn serves_without_verdict(&self) -> bool {
        matches!(self.replica.comparison.startup, Startup::GaveUp) && !self.core.state.machines.is_empty()
    }
}
