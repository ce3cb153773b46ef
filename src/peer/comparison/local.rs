//! The rounds that this server takes part in, and what their verdicts mean for it. The leader has this part too.

use std::collections::VecDeque;
use std::time::Duration;

use crate::consensus::EnsembleProblem;
use crate::machine::{EncodedStates, MachineError};
use crate::types::{Time, Zxid};

use super::super::Halt;
use super::super::core::Core;
use super::super::machines::Startup;
use super::summary::{Finding, Scope, Summary};
use super::wire;

/// How many rounds a slow server may have open. At this limit, it ignores further requests.
const MAX_OPEN: usize = 64;

/// For how long differing replies are a health problem after they were last found.
const REPLIES_MEMORY: Duration = Duration::from_secs(60);

/// The likely cause of a list in another order.
const ORDER: &str = "a conversion or `Default` fills the list from a HashMap or HashSet, or `apply` has changed without a branch on \
                     the version. Sort first, or use a BTreeSet";

/// This server's side of the comparison.
#[derive(Debug, Default)]
pub(in crate::peer) struct LocalComparison {
    pub(in crate::peer) startup: Startup,
    open: VecDeque<OpenRound>,
    /// The last zxid at which the verdict had this server's state.
    verified: Option<Zxid>,
    /// The machines whose replies last differed from the verdict, and when.
    other_replies: Option<(Vec<String>, Time)>,
    /// The zxid after which different replies are a health problem, or `None` while a different build could explain them.
    ///
    /// A build may change its replies. The hashes then differ during its rollout, and also afterwards on each server that replays a log
    /// which the previous build applied. So replies are judged only once a full round has aligned the hashes among servers of one build.
    replies_aligned_at: Option<Zxid>,
    /// The zxid from which the machines differ without proof, and the widest scope that has shown that.
    suspect: Option<(Zxid, Scope)>,
    /// The machines that had a list in another order in the last full round.
    other_orders: Vec<String>,
    /// Whether the last full round was split.
    was_split: bool,
}

/// A round for which this server lacks its own summary, the verdict, or both.
#[derive(Debug)]
struct OpenRound {
    zxid: Zxid,
    scope: Scope,
    own: OwnSummary,
    verdict: Option<Summary>,
}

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

/// The result of a round whose verdict lets this server continue.
pub(super) struct Checked {
    pub(super) zxid: Zxid,
    pub(super) scope: Scope,
    pub(super) finding: Finding,
    pub(super) has_other_replies: bool,
}

impl OpenRound {
    const fn is_answered(&self) -> bool {
        matches!(self.own, OwnSummary::Known { .. })
    }
}

/// # Answering
impl LocalComparison {
    pub(in crate::peer) fn new(has_machines: bool) -> Self {
        Self { startup: Startup::new(has_machines), ..Self::default() }
    }

    /// Handles the leader's request for a summary at `zxid`. Returns whether this server takes part in the round.
    pub(super) fn handle_request(&mut self, applied: Zxid, zxid: Zxid, scope: Scope) -> bool {
        let lacks_verdict =
            |open: &OpenRound| open.scope == Scope::Full && open.is_answered() && open.verdict.is_none();
        if wire::implies_split(scope) && self.open.iter().any(lacks_verdict) {
            self.startup.handle_split();
            self.was_split = true;
        }
        // The leader has abandoned the earlier rounds that have no verdict yet.
        self.open.retain(|open| open.verdict.is_some());
        let takes_part = zxid >= applied && self.open.len() < MAX_OPEN;
        if takes_part {
            self.open.push_back(OpenRound { zxid, scope, own: OwnSummary::Awaited, verdict: None });
        }
        takes_part
    }

    /// Returns the scope of the next round that is due at `zxid`. The caller must [answer](Self::answer) or [skip](Self::skip) it.
    #[inline]
    pub(super) fn next_due(&self, zxid: Zxid) -> Option<Scope> {
        Some(self.open.get(self.position_of_due(zxid)?)?.scope)
    }

    /// Records this server's summary for the next round that is due. A full round then still lacks the hashes of the machines.
    pub(super) fn answer(&mut self, zxid: Zxid, summary: Summary) {
        let Some(open) = self.position_of_due(zxid).and_then(|at| self.open.get_mut(at)) else { return };
        open.own = match open.scope {
            Scope::Routine => OwnSummary::Known { summary, knows_lists: false },
            Scope::Full => OwnSummary::Hashing(summary),
        };
    }

    /// Leaves the next round that is due.
    pub(super) fn skip(&mut self, zxid: Zxid) {
        if let Some(at) = self.position_of_due(zxid) {
            self.open.remove(at);
        }
    }

    /// Handles the hashes of the machines at `zxid`. Returns the full summary to send, if a round is still waiting for it.
    pub(super) fn handle_hashed(&mut self, zxid: Zxid, states: &EncodedStates) -> Option<Summary> {
        let mut answer = None;
        for open in self.open.iter_mut().filter(|open| open.zxid == zxid) {
            if let OwnSummary::Hashing(partial) = &open.own {
                let summary = partial.clone().with_states(states);
                answer = Some(summary.clone());
                open.own = OwnSummary::Known { summary, knows_lists: states.section.is_some() };
            }
        }
        // Servers whose states are in doubt for the same reason must not confirm each other, or outvote one that is right.
        if self.startup.unconfirmed_error().is_some() { answer.map(Summary::without_states) } else { answer }
    }

    /// Drops all rounds, because this server's state was replaced.
    pub(in crate::peer) fn drop_rounds(&mut self) {
        self.open.clear();
        self.replies_aligned_at = None;
    }

    pub(in crate::peer) fn handle_leader_lost(&mut self) {
        self.drop_rounds();
        self.startup.handle_leader_lost();
    }

    #[inline]
    fn position_of_due(&self, zxid: Zxid) -> Option<usize> {
        self.open.iter().position(|open| open.zxid == zxid && matches!(open.own, OwnSummary::Awaited))
    }
}

/// # Verdicts
impl LocalComparison {
    pub(super) fn record_verdict(&mut self, zxid: Zxid, verdict: Summary) {
        if let Some(open) =
            self.open.iter_mut().find(|open| (open.zxid, open.scope) == (zxid, verdict.scope()))
        {
            open.verdict = Some(verdict);
        }
    }

    /// Closes the next round for which both the own summary and the verdict are known, and compares the two.
    ///
    /// # Errors
    ///
    /// Returns why the server must halt.
    pub(super) fn check_next(&mut self, core: &mut Core) -> Result<Option<Checked>, Halt> {
        let complete = self.open.iter().position(|open| open.is_answered() && open.verdict.is_some());
        let Some(OpenRound {
            zxid,
            scope,
            own: OwnSummary::Known { summary: own, knows_lists },
            verdict: Some(verdict),
        }) = complete.and_then(|at| self.open.remove(at))
        else {
            return Ok(None);
        };
        if scope == Scope::Full {
            self.was_split = false;
            self.startup.handle_verdict(zxid, own.is_confirmed_by(&verdict))?;
        }
        if knows_lists || core.state.machines.is_empty() {
            self.other_orders = own.other_orders(&verdict).map(str::to_owned).collect();
        }
        if core.config.machines.is_simulated
            && let Some(name) = self.other_orders.first().cloned()
        {
            let input = "the order of a list in its state".to_owned();
            return Err(MachineError::NotDeterministic { name, zxid, input, cause: ORDER }.into());
        }
        let names: Vec<_> = own.other_replies(&verdict).map(str::to_owned).collect();
        let has_other_replies = !names.is_empty();
        self.replies_aligned_at.take_if(|_| core.has_other_builds());
        if has_other_replies && self.replies_aligned_at.is_some_and(|aligned| zxid > aligned) {
            self.other_replies = Some((names, core.now.time));
        }
        let finding = own.compare(&verdict);
        match finding {
            Finding::Same => self.record_verified(core, zxid, scope, &verdict),
            Finding::Incomparable => {}
            Finding::Suspect => {
                let (_, widest) = self.suspect.get_or_insert((zxid, scope));
                *widest = scope.max(*widest);
            }
            Finding::Diverged => return Err(Halt::Diverged { zxid }),
            Finding::MachinesDiverged(names) => return Err(MachineError::Diverged { names, zxid }.into()),
        }
        Ok(Some(Checked { zxid, scope, finding, has_other_replies }))
    }

    fn record_verified(&mut self, core: &mut Core, zxid: Zxid, scope: Scope, verdict: &Summary) {
        self.verified = Some(zxid);
        self.suspect.take_if(|(_, widest)| scope >= *widest || core.state.machines.is_empty());
        if scope == Scope::Full {
            // The states agree, so different replies were harmless.
            for machine in verdict.machines() {
                core.state.machines.adopt_replies(&machine.name, zxid, machine.replies);
            }
            // A round that this server has answered meanwhile still has the earlier hash.
            if !core.has_other_builds() {
                self.replies_aligned_at.get_or_insert(core.state.applied);
            }
        }
    }
}

/// # State
impl LocalComparison {
    /// Returns whether a quorum is known to have had this server's state at `zxid`.
    pub(in crate::peer) fn is_verified(&self, zxid: Zxid) -> bool {
        self.verified == Some(zxid)
    }

    /// Returns whether the round at `zxid` is waiting only for this server's own summary.
    pub(in crate::peer) fn has_verdict(&self, zxid: Zxid) -> bool {
        self.open.iter().any(|open| open.zxid == zxid && open.verdict.is_some())
    }

    pub(in crate::peer) fn is_in_full_round(&self) -> bool {
        self.open.iter().any(|open| open.scope == Scope::Full)
    }

    /// Returns whether a round is waiting for this server to hash its machines.
    pub(in crate::peer) fn is_hashing(&self) -> bool {
        self.open.iter().any(|open| matches!(open.own, OwnSummary::Hashing(_)))
    }

    pub(in crate::peer) const fn is_suspect(&self) -> bool {
        self.suspect.is_some()
    }

    pub(in crate::peer) const fn was_split(&self) -> bool {
        self.was_split
    }

    pub(in crate::peer) fn problems(&self, now: Time) -> impl Iterator<Item = EnsembleProblem> {
        let recent = self.other_replies.iter().filter(move |(_, at)| now < *at + REPLIES_MEMORY);
        let replies = recent.map(|(names, _)| EnsembleProblem::RepliesDiffer { names: names.clone() });
        let names = Some(self.other_orders.clone()).filter(|names| !names.is_empty());
        replies
            .chain(self.suspect.map(|(zxid, _)| EnsembleProblem::MachinesDiffer { zxid }))
            .chain(names.map(|names| EnsembleProblem::OrderDiffers { names }))
    }
}
