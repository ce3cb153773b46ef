//! Compares the states of the servers, to find a server whose memory or software has failed.
//!
//! The leader names a zxid that no server has applied yet, or that was just applied. Every server sends the digest of
//! its state at that zxid. The leader sends back the digest that a quorum has. A server with a different digest halts,
//! even if it is the leader. Its disk is intact, so a restart repairs its state. If no quorum agrees, it is unknown
//! which servers are right, and all of them continue.
//!
//! Digests are not written to the log, where a wrong digest would outlive the state it was computed from. A server takes
//! its snapshots at the compared zxids, and writes each snapshot only once its digest is verified. So a wrong state
//! does not become durable either. The exception is a new leader that has not synchronised a quorum yet: it cannot
//! compare states, and writes its snapshot unverified.
//!
//! A digest includes only the replies of the host's machines, because hashing their states takes long. So when the leader's
//! snapshot is due, it asks for *full* digests. On each server, tasks then clone the machines, and hash and encode the clones.
//! With machines, the servers take their snapshots only at these zxids.
//!
//! A server that has started needs a full comparison too. That one usually leaves out the other observers. A server that takes
//! part, but needs no snapshot, only hashes a large state.
//!
//! A server whose replies differ does not halt. It reports a problem, and asks for full digests. If the states agree, it continues
//! with the quorum's hash of the replies. A list in another order is only a problem too.

use std::collections::VecDeque;
use std::time::Duration;

use crate::consensus::EnsembleProblem;
use crate::machine::{EncodedStates, MachineError};
use crate::types::{Time, Zxid};

use super::super::Halt;
use super::super::core::Core;
use super::super::leader_messages::LeaderRequest;
use super::summary::Verdict;
use super::{Replica, StartCheck, Summary};

/// How many comparisons a slow server may have open. At this limit, it ignores further requests for a digest.
const MAX_OPEN: usize = 64;

/// For how long differing replies are a problem after they were last found.
const REPLIES_MEMORY: Duration = Duration::from_secs(60);

/// The likely cause of a list in another order.
const ORDER: &str = "a conversion or `Default` fills the list from a HashMap or HashSet, or `apply` has changed without a branch on \
                     the version. Sort first, or use a BTreeSet";

/// The comparisons that this server takes part in. A *checkpoint* is a zxid at which the states are compared.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    open: VecDeque<PendingComparison>,
    /// The last zxid at which a quorum had the same state as this server.
    verified: Option<Zxid>,
    /// The machines whose replies last differed from the quorum's, and when.
    other_replies: Option<(Vec<String>, Time)>,
    /// The zxid from which the machines differ without proof, and whether full digests have shown that.
    suspect: Option<(Zxid, bool)>,
    /// The machines that had a list in another order at the last full comparison.
    other_orders: Vec<String>,
    /// Whether the last full comparison has ended without a result.
    is_undecided: bool,
    /// Whether this server has stopped waiting for its first full comparison, and none has had a result since.
    has_given_up: bool,
}

#[derive(Debug)]
struct PendingComparison {
    zxid: Zxid,
    is_full: bool,
    own: OwnSummary,
    /// The digest that a quorum has.
    quorum: Option<Summary>,
}

/// How far this server has come with its part of a comparison.
#[derive(Debug)]
enum OwnSummary {
    /// The zxid is not applied yet.
    Awaited,
    /// A task hashes the states of the machines. The summary has all the rest.
    Hashing(Summary),
    Known {
        summary: Summary,
        /// Whether the states were decoded again. Only then does the summary have the order of their lists.
        knows_lists: bool,
    },
}

impl PendingComparison {
    const fn is_answered(&self) -> bool {
        matches!(self.own, OwnSummary::Known { .. })
    }
}

impl Checkpoints {
    /// Returns whether a quorum is known to have had this server's state at `zxid`.
    pub(super) fn is_verified(&self, zxid: Zxid) -> bool {
        self.verified == Some(zxid)
    }

    /// Returns whether the comparison at `zxid` waits only for this server's own digest.
    pub(super) fn has_quorum_digest(&self, zxid: Zxid) -> bool {
        self.open.iter().any(|open| open.zxid == zxid && open.quorum.is_some())
    }

    pub(super) const fn is_suspect(&self) -> bool {
        self.suspect.is_some()
    }

    pub(super) fn problems(&self, now: Time) -> impl Iterator<Item = EnsembleProblem> {
        let recent = self.other_replies.iter().filter(move |(_, at)| now < *at + REPLIES_MEMORY);
        let replies = recent.map(|(names, _)| EnsembleProblem::RepliesDiffer { names: names.clone() });
        let names = Some(self.other_orders.clone()).filter(|names| !names.is_empty());
        replies
            .chain(self.suspect.map(|(zxid, _)| EnsembleProblem::MachinesDiffer { zxid }))
            .chain(names.map(|names| EnsembleProblem::OrderDiffers { names }))
    }

    /// Drops all comparisons, because the leader is lost.
    pub(super) fn clear(&mut self) {
        self.open.clear();
    }

    /// Removes and returns a comparison for which both digests are known.
    fn take_complete(&mut self) -> Option<PendingComparison> {
        let at = self.open.iter().position(|open| open.is_answered() && open.quorum.is_some())?;
        self.open.remove(at)
    }
}

impl Replica {
    /// Returns whether this server's last full comparison has ended without a result.
    pub(in crate::peer) const fn lacks_verdict(&self) -> bool {
        self.checkpoints.is_undecided
    }

    /// Ends the wait for the first full comparison. `is_needed` is whether the machines should have had one.
    pub(in crate::peer) fn end_start_check(&mut self, is_needed: bool) {
        self.checkpoints.has_given_up =
            self.start_check.take().is_some_and(|check| is_needed && !check.is_over());
    }

    pub(in crate::peer) const fn has_given_up(&self) -> bool {
        self.checkpoints.has_given_up
    }

    /// Handles the leader's request for the digest of the state at `zxid`. Returns whether to call
    /// [`reach_checkpoint`](Self::reach_checkpoint).
    pub(in crate::peer) fn open_checkpoint(&mut self, core: &Core, zxid: Zxid, is_full: bool) -> bool {
        let open = &mut self.checkpoints.open;
        if !is_full && open.iter().any(|open| open.is_full && open.is_answered() && open.quorum.is_none()) {
            self.start_check.iter_mut().for_each(StartCheck::handle_disagreement);
            self.checkpoints.is_undecided = true;
        }
        // A new request means that the leader has abandoned earlier comparisons that have no result yet.
        open.retain(|open| open.quorum.is_some());
        let is_accepted = zxid >= core.state.applied && open.len() < MAX_OPEN;
        if is_accepted {
            open.push_back(PendingComparison { zxid, is_full, own: OwnSummary::Awaited, quorum: None });
        }
        is_accepted
    }

    /// Returns whether this server takes part in a full comparison that has not ended.
    pub(in crate::peer) fn has_full_comparison(&self) -> bool {
        self.checkpoints.open.iter().any(|open| open.is_full)
    }

    /// Returns the digest of the current state if the leader asked for it, or starts the task for a full one.
    pub(in crate::peer) fn reach_checkpoint(&mut self, core: &mut Core) -> Option<LeaderRequest> {
        let zxid = core.state.applied;
        let is_due = |open: &PendingComparison| open.zxid == zxid && matches!(open.own, OwnSummary::Awaited);
        while let Some(at) = self.checkpoints.open.iter().position(is_due) {
            let can_answer_full = self.can_answer_full(core);
            let checkpoint = self.checkpoints.open.get_mut(at)?;
            if checkpoint.is_full && !can_answer_full {
                self.checkpoints.open.remove(at);
                continue;
            }
            let summary = Summary::new(&core.state);
            if checkpoint.is_full {
                checkpoint.own = OwnSummary::Hashing(summary);
                self.begin_machine_task(core);
                continue;
            }
            checkpoint.own = OwnSummary::Known { summary: summary.clone(), knows_lists: false };
            self.begin_snapshot(core);
            return Some(LeaderRequest::Summary { zxid, summary });
        }
        None
    }

    /// Handles the encoded states of the machines at `zxid`. Returns the full digest if the leader asked for it.
    pub(in crate::peer) fn handle_encoded(
        &mut self,
        core: &mut Core,
        zxid: Zxid,
        states: EncodedStates,
    ) -> Option<LeaderRequest> {
        // Servers that have passed over the same command must not confirm each other, or outvote one that has executed it.
        let (mut request, abstains) = (None, self.unconfirmed_error().is_some());
        for open in self.checkpoints.open.iter_mut().filter(|open| open.zxid == zxid) {
            if let OwnSummary::Hashing(partial) = &open.own {
                let summary = partial.clone().with_states(&states);
                open.own =
                    OwnSummary::Known { summary: summary.clone(), knows_lists: states.section.is_some() };
                let summary = if abstains { summary.without_states() } else { summary };
                request = Some(LeaderRequest::Summary { zxid, summary });
            }
        }
        self.snapshots.end_task(core, zxid, states.section);
        request
    }

    /// Records what a quorum has at `zxid`. Call [`check_state`](Self::check_state) afterwards.
    pub(in crate::peer) fn record_quorum_summary(&mut self, zxid: Zxid, summary: Summary) {
        let is_full = summary.digest.is_full();
        if let Some(open) =
            self.checkpoints.open.iter_mut().find(|open| (open.zxid, open.is_full) == (zxid, is_full))
        {
            open.quorum = Some(summary);
        }
    }

    /// Compares this server's digests with those of a quorum. Returns whether to ask for full ones, because replies differ.
    ///
    /// # Errors
    ///
    /// Returns an error if this server has a different state.
    pub(in crate::peer) fn check_state(&mut self, core: &mut Core) -> Result<bool, Halt> {
        let mut wants_full = false;
        while let Some(PendingComparison {
            zxid,
            is_full,
            own: OwnSummary::Known { summary: own, knows_lists },
            quorum: Some(quorum),
        }) = self.checkpoints.take_complete()
        {
            if is_full {
                self.checkpoints.is_undecided = false;
                self.checkpoints.has_given_up = false;
            }
            let Checkpoints { verified, other_replies, suspect, other_orders, .. } = &mut self.checkpoints;
            if is_full && let Some(check) = &mut self.start_check {
                check.handle_result(zxid, own.is_confirmed_by(&quorum))?;
            }
            if knows_lists || core.state.machines.is_empty() {
                *other_orders = own.other_orders(&quorum).map(str::to_owned).collect();
            }
            if let Some(name) = other_orders.first().filter(|_| core.config.machines.is_simulated).cloned() {
                let input = "the order of a list in its state".to_owned();
                return Err(MachineError::NotDeterministic { name, zxid, input, cause: ORDER }.into());
            }
            let names: Vec<_> = own.other_replies(&quorum).map(str::to_owned).collect();
            if !names.is_empty() {
                *other_replies = Some((names, core.now.time));
                wants_full = !is_full;
            }
            match own.compare(&quorum) {
                Verdict::Same => {
                    *verified = Some(zxid);
                    suspect.take_if(|(_, was_full)| is_full || !*was_full || core.state.machines.is_empty());
                    for machine in quorum.machines().iter().filter(|_| is_full) {
                        core.state.machines.adopt_replies(&machine.name, zxid, machine.replies);
                    }
                    self.confirm_snapshot(is_full.then_some(zxid));
                }
                Verdict::Incomparable => {}
                Verdict::Suspect => {
                    suspect.get_or_insert((zxid, is_full)).1 |= is_full;
                    if is_full {
                        self.snapshots.schedule.postpone(core.now.time);
                    }
                }
                Verdict::Diverged => return Err(Halt::Diverged { zxid }),
                Verdict::MachinesDiverged(names) => return Err(MachineError::Diverged { names, zxid }.into()),
            }
        }
        Ok(wants_full)
    }
}
