//! Compares the digests of the servers' states; see [`digests`](super::super::replica::digests).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::types::{ServerId, Time, Zxid};

use super::super::PeerEvent;
use super::super::core::Core;
use super::super::replica::Digest;
use super::Leader;
use super::messages::LeaderReply;

/// How long the servers may take to hash their machines. Also the pause before they do so again, if no quorum has agreed.
const FULL_TIMEOUT: Duration = Duration::from_secs(60);

/// The latest comparison that the leader started.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    zxid: Zxid,
    /// Whether the digests include the whole state of each machine.
    is_full: bool,
    began: Time,
    asked: BTreeSet<ServerId>,
    digests: BTreeMap<ServerId, Digest>,
    verified: bool,
    /// Set while no quorum agrees, until one does in a comparison that includes as much.
    disagreement: Option<Disagreement>,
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
    fn is_complete(&self) -> bool {
        self.digests.len() == self.asked.len()
    }

    fn has_differences(&self) -> bool {
        self.digests.values().any(|one| self.digests.values().any(|other| one.differs_from(*other)))
    }
}

impl Leader {
    /// Starts the next comparison, unless one is running, or the last one covered as much: the same zxid, all synced servers, and
    /// the whole machines if `wants_full`. A running comparison is abandoned after its timeout.
    pub(in super::super) fn compare_states(&mut self, core: &Core, wants_full: bool) {
        let (now, zxid) = (core.now.time, core.protocol.zab.tip());
        let synced =
            core.protocol.zab.learners().filter(|learner| learner.synced).map(|learner| learner.server);
        let servers: BTreeSet<ServerId> = synced.chain([core.config.server]).collect();
        let last = &self.comparison;
        let disagreement = last.disagreement;
        let is_full = wants_full && disagreement.is_none_or(|last| now >= last.at + FULL_TIMEOUT);
        let is_settled = last.verified || last.is_complete();
        let is_known = last.zxid == zxid && servers.is_subset(&last.asked) && !is_full;
        let may_answer = |server| last.asked.contains(&server) && servers.contains(&server);
        let timeout = match last.is_full && core.protocol.zab.quorum().is_reached(may_answer) {
            true => FULL_TIMEOUT,
            false => core.config.timing.sync_timeout(),
        };
        if if is_settled { is_known } else { now < last.began + timeout } {
            return;
        }
        self.comparison = Comparison {
            zxid,
            is_full,
            began: now,
            asked: servers.clone(),
            disagreement,
            ..Comparison::default()
        };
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
    pub(in super::super) fn forget_comparison(&mut self, learner: ServerId) {
        if self.comparison.is_full {
            self.comparison.asked.remove(&learner);
            self.comparison.digests.remove(&learner);
        }
    }

    /// Returns the first zxid at which no quorum had the same state, unless one has had since.
    pub(in super::super) fn disagreement(&self) -> Option<Zxid> {
        self.comparison.disagreement.map(|disagreement| disagreement.zxid)
    }

    /// Records the digest of a server.
    pub(super) fn record_digest(&mut self, core: &mut Core, server: ServerId, zxid: Zxid, digest: Digest) {
        let comparison = &mut self.comparison;
        if (comparison.zxid, comparison.is_full) != (zxid, digest.is_full())
            || comparison.verified
            || comparison.is_full && !comparison.asked.contains(&server)
        {
            return;
        }
        comparison.digests.insert(server, digest);
        let digests = &comparison.digests;
        if core.protocol.zab.quorum().is_reached(|voter| digests.get(&voter) == Some(&digest)) {
            comparison.verified = true;
            comparison.disagreement.take_if(|last| digest.is_full() || !last.is_full);
            for server in comparison.asked.clone() {
                self.reply(server, Zxid::ZERO, LeaderReply::QuorumDigest { zxid, digest });
            }
        } else if comparison.is_complete() && comparison.has_differences() {
            let is_full = digest.is_full() || comparison.disagreement.is_some_and(|last| last.is_full);
            let at =
                comparison.disagreement.filter(|_| !digest.is_full()).map_or(core.now.time, |last| last.at);
            let first = comparison.disagreement.map_or(zxid, |last| last.zxid);
            if comparison.disagreement.replace(Disagreement { zxid: first, is_full, at }).is_some() {
                return;
            }
            let digests = digests.iter().map(|(server, digest)| (*server, digest.sum())).collect();
            core.event(PeerEvent::StatesDiffer { zxid, digests });
        }
    }
}
