//! Compares the digests of the servers' states; see [`digests`](super::super::replica::digests).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::types::{ServerId, Time, Zxid};

use super::super::PeerEvent;
use super::super::core::Core;
use super::super::leader_messages::{FIELDS_LEVEL, LeaderReply, PROGRAMS_LEVEL};
use super::super::replica::Summary;
use super::Leader;

/// How long the servers may take to hash their machines. Also the pause before they do so again, if no quorum has agreed, or if
/// only replies differ.
const FULL_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Comparison {
    latest: Round,
    /// Set while no quorum agrees, until one does in a comparison that includes as much.
    disagreement: Option<Disagreement>,
    /// When the machines are compared although no snapshot is due, and the earliest time for which a server can request that.
    full_at: Option<Time>,
    next_request: Time,
    /// The earliest time for a snapshot after a quorum has hashed its machines without a result.
    next_snapshot: Time,
    /// The servers whose machines are compared at once, until a quorum has answered in a full comparison with them.
    unverified: BTreeSet<ServerId>,
}

/// One comparison that the leader has started.
#[derive(Debug, Default)]
struct Round {
    zxid: Zxid,
    /// Whether the digests include the whole state of each machine.
    is_full: bool,
    began: Time,
    asked: BTreeSet<ServerId>,
    summaries: BTreeMap<ServerId, Summary>,
    verified: bool,
}

#[derive(Clone, Copy, Debug)]
struct Disagreement {
    /// Where it was first found.
    zxid: Zxid,
    is_full: bool,
    /// When it was first found, or last by full digests.
    at: Time,
}

impl Comparison {
    /// Compares the machines soon, but at most once in a minute for this reason.
    pub(super) fn request_full(&mut self, now: Time) {
        self.full_at = self.full_at.or(Some(now.max(self.next_request)));
    }

    /// Compares the machines at once, because this server may have replayed the log with another result.
    pub(super) fn request_at_once(&mut self, server: ServerId) {
        self.unverified.insert(server);
    }

    /// Compares the machines at once if a learner that has joined runs another program, or may decide a disagreement.
    pub(super) fn meet_learner(&mut self, learner: ServerId, has_other_program: bool) {
        if has_other_program || self.disagreement.is_some() {
            self.request_at_once(learner);
        }
    }
}

impl Round {
    fn is_complete(&self) -> bool {
        self.summaries.len() == self.asked.len()
    }

    fn has_differences(&self) -> bool {
        self.summaries.values().any(|one| self.summaries.values().any(|other| one.differs_from(other)))
    }

    fn is_quorum(&self, core: &Core, counts: impl Fn(&Summary) -> bool) -> bool {
        core.protocol.zab.quorum().is_reached(|voter| self.summaries.get(&voter).is_some_and(&counts))
    }

    /// Returns a summary whose state a quorum has. As long as servers may still answer, a quorum must have its replies too.
    fn agreed(&self, core: &Core) -> Option<&Summary> {
        let find = |with_replies: bool| {
            let agree = |one: &Summary, other: &Summary| {
                one.has_state_of(other) && (!with_replies || one.other_replies(other).next().is_none())
            };
            let agreed =
                self.summaries.values().filter(|one| self.is_quorum(core, |other| agree(one, other)));
            let in_order = |one: &Summary| {
                self.summaries.values().filter(|it| one.other_orders(it).next().is_none()).count()
            };
            agreed.max_by_key(|one| (one.has_parts(), one.has_fields(), in_order(one)))
        };
        let may_answer = |server: &ServerId| !self.summaries.contains_key(server) && core.is_synced(*server);
        find(true).or_else(|| if self.asked.iter().any(may_answer) { None } else { find(false) })
    }
}

impl Leader {
    /// Starts the next comparison, unless one is running, or the last one covered as much: the same zxid, all synced servers, and
    /// the whole machines if that is due. A running comparison is abandoned after its timeout. `can_hash` is whether there are
    /// machines, and no task runs.
    pub(in crate::peer) fn compare_states(&mut self, core: &Core, can_hash: bool, wants_snapshot: bool) {
        self.send_verdict(core);
        let (now, zxid) = (core.now.time, core.protocol.zab.tip());
        let synced =
            core.protocol.zab.learners().filter(|learner| learner.synced).map(|learner| learner.server);
        let servers: BTreeSet<ServerId> = synced.chain([core.config.server]).collect();
        let Comparison { latest: last, disagreement, full_at, next_request, next_snapshot, unverified } =
            &mut self.comparison;
        unverified.retain(|server| servers.contains(server) && !core.state.machines.is_empty());
        let may_answer = |server| last.asked.contains(&server) && servers.contains(&server);
        let is_settled = last.verified || last.is_complete();
        if last.is_full && (last.verified || is_settled && last.is_quorum(core, |_| true)) {
            unverified.retain(|server| !last.asked.contains(server));
        }
        let is_urgent = can_hash && !unverified.is_empty();
        let is_requested = full_at.is_some_and(|at| at <= now);
        let is_full = is_urgent
            || can_hash
                && (wants_snapshot && *next_snapshot <= now || is_requested)
                && disagreement.is_none_or(|last| now >= last.at + FULL_TIMEOUT);
        // A server that waits learns from the next request that a full comparison has ended without a result.
        let is_open = last.is_full && !last.verified;
        let is_known = last.zxid == zxid && servers.is_subset(&last.asked) && !is_full && !is_open;
        let is_stuck =
            last.asked.iter().all(|server| last.summaries.contains_key(server) || !may_answer(*server));
        let timeout = match last.is_full && core.protocol.zab.quorum().is_reached(may_answer) {
            _ if is_urgent && (is_stuck || !last.is_full) => Duration::ZERO,
            true => FULL_TIMEOUT,
            false => core.config.timing.sync_timeout(),
        };
        if if is_settled { is_known } else { now < last.began + timeout } {
            return;
        }
        if is_full && full_at.take().is_some() {
            *next_request = now + FULL_TIMEOUT;
        }
        *last = Round { zxid, is_full, began: now, asked: servers.clone(), ..Round::default() };
        let request =
            if is_full { LeaderReply::SendFullDigest { zxid } } else { LeaderReply::SendDigest { zxid } };
        // The leader asks itself last, because it can answer at once. If the leader alone is a quorum, its answer
        // completes the comparison, and `QuorumDigest` is sent to the other servers. They must have received
        // `SendDigest` before that.
        let (own, others): (Vec<_>, Vec<_>) =
            servers.into_iter().partition(|server| *server == core.config.server);
        for server in others.into_iter().chain(own) {
            // `SendDigest` arrives in order with the commits, and nothing after `zxid` is committed yet. So no server
            // is past `zxid` when it handles that message.
            self.reply(server, Zxid::ZERO, request.clone());
        }
    }

    /// Stops waiting for the full digest of a learner that is synchronised again. It has forgotten the request.
    pub(super) fn forget_comparison(&mut self, learner: ServerId) {
        let round = &mut self.comparison.latest;
        if round.is_full {
            round.asked.remove(&learner);
            round.summaries.remove(&learner);
        }
    }

    /// Returns the first zxid at which no quorum had the same state, unless one has had since.
    pub(in crate::peer) fn disagreement(&self) -> Option<Zxid> {
        self.comparison.disagreement.map(|disagreement| disagreement.zxid)
    }

    /// Records the summary of a server's state.
    pub(super) fn record_summary(&mut self, core: &mut Core, server: ServerId, zxid: Zxid, summary: Summary) {
        let (round, is_full) = (&mut self.comparison.latest, summary.digest.is_full());
        if (round.zxid, round.is_full) != (zxid, is_full)
            || round.verified
            || is_full && !round.asked.contains(&server)
        {
            return;
        }
        round.summaries.insert(server, summary);
        self.send_verdict(core);
        let Comparison { latest: round, disagreement, next_snapshot, .. } = &mut self.comparison;
        if is_full && !round.verified && round.is_complete() && round.is_quorum(core, |_| true) {
            *next_snapshot = core.now.time + FULL_TIMEOUT;
        }
        if !round.verified && round.is_complete() && round.has_differences() {
            let at = disagreement.filter(|_| !is_full).map_or(core.now.time, |last| last.at);
            let is_full = is_full || disagreement.is_some_and(|last| last.is_full);
            let first = disagreement.map_or(zxid, |last| last.zxid);
            if disagreement.replace(Disagreement { zxid: first, is_full, at }).is_none() {
                let digests = round.summaries.iter().map(|(server, it)| (*server, it.digest.sum())).collect();
                core.event(PeerEvent::StatesDiffer { zxid, digests });
            }
        }
    }

    /// Sends what a quorum has to the servers that were asked, once that is known.
    fn send_verdict(&mut self, core: &Core) {
        let Comparison { latest: round, disagreement, .. } = &mut self.comparison;
        let Some(summary) = (!round.verified).then(|| round.agreed(core)).flatten().cloned() else { return };
        round.verified = true;
        disagreement.take_if(|last| round.is_full || !last.is_full);
        let (zxid, digest) = (round.zxid, summary.digest);
        // An older server stops if its digest differs, so it gets only one that a quorum has.
        let is_whole = round.is_quorum(core, |other| other.digest == digest);
        for server in round.asked.clone() {
            if summary.has_fields() && core.level_shared_with(server) >= FIELDS_LEVEL {
                let (fields, summary) = (summary.fields(), summary.clone());
                self.reply(
                    server,
                    Zxid::ZERO,
                    LeaderReply::QuorumSummaryWithFields { zxid, summary, fields },
                );
            } else if summary.has_parts() && core.level_shared_with(server) >= PROGRAMS_LEVEL {
                self.reply(server, Zxid::ZERO, LeaderReply::QuorumSummary { zxid, summary: summary.clone() });
            } else if is_whole {
                self.reply(server, Zxid::ZERO, LeaderReply::QuorumDigest { zxid, digest });
            }
        }
    }
}
