//! Compares the digests of the servers' states; see [`digests`](super::super::replica::digests).

use std::collections::{BTreeMap, BTreeSet};

use crate::types::{ServerId, Time, Zxid};

use super::super::PeerEvent;
use super::super::core::Core;
use super::super::replica::Digest;
use super::Leader;
use super::messages::LeaderReply;

/// The latest comparison that the leader started.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    zxid: Zxid,
    began: Time,
    asked: BTreeSet<ServerId>,
    digests: BTreeMap<ServerId, Digest>,
    verified: bool,
    /// Whether `StatesDiffer` was reported. Reset once a quorum agrees.
    reported: bool,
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
    /// Starts the next comparison, unless one is running, or the last one covered the same zxid and all synced servers.
    /// A running comparison is abandoned after the sync timeout.
    pub(in super::super) fn compare_states(&mut self, core: &Core) {
        let (now, zxid) = (core.now.time, core.protocol.zab.tip());
        let synced =
            core.protocol.zab.learners().filter(|learner| learner.synced).map(|learner| learner.server);
        let servers: BTreeSet<ServerId> = synced.chain([core.config.server]).collect();
        let last = &self.comparison;
        let is_settled = last.verified || last.is_complete();
        let is_known = last.zxid == zxid && servers.is_subset(&last.asked);
        if if is_settled { is_known } else { now < last.began + core.config.timing.sync_timeout() } {
            return;
        }
        let reported = last.reported;
        self.comparison =
            Comparison { zxid, began: now, asked: servers.clone(), reported, ..Comparison::default() };
        // The leader asks itself last, because it can answer at once. If the leader alone is a quorum, its answer
        // completes the comparison, and `QuorumDigest` is sent to the other servers. They must have received
        // `SendDigest` before that.
        let (own, others): (Vec<_>, Vec<_>) =
            servers.into_iter().partition(|server| *server == core.config.server);
        for server in others.into_iter().chain(own) {
            // `SendDigest` arrives in order with the commits, and nothing after `zxid` is committed yet. So no server
            // is past `zxid` when it handles that message.
            self.reply(server, Zxid::ZERO, LeaderReply::SendDigest { zxid });
        }
    }

    /// Records the digest of a server.
    pub(super) fn record_digest(&mut self, core: &mut Core, server: ServerId, zxid: Zxid, digest: Digest) {
        let comparison = &mut self.comparison;
        if comparison.zxid != zxid || comparison.verified {
            return;
        }
        comparison.digests.insert(server, digest);
        let digests = &comparison.digests;
        if core.protocol.zab.quorum().is_reached(|voter| digests.get(&voter) == Some(&digest)) {
            (comparison.verified, comparison.reported) = (true, false);
            for server in comparison.asked.clone() {
                self.reply(server, Zxid::ZERO, LeaderReply::QuorumDigest { zxid, digest });
            }
        } else if comparison.is_complete() && comparison.has_differences() && !comparison.reported {
            comparison.reported = true;
            let digests = digests.iter().map(|(server, digest)| (*server, digest.sum())).collect();
            core.event(PeerEvent::StatesDiffer { zxid, digests });
        }
    }
}
