//! Keeps out the servers that are configured with a different cluster id.
//!
//! A learner states its id in its `Join`, and a leader with a different id answers with its own. So the two never share a link, and
//! without a link there is no promise, no acknowledgement and no data. A `Join` without an id is accepted, because 0.2.0 states none.
//!
//! Votes carry no id. After a refusal, both servers therefore ignore each other's votes, or they would elect the same leader again. They
//! do so only for an init timeout, because the other one may return with a corrected configuration, and be needed for a quorum.

use std::collections::BTreeMap;

use crate::types::{ClusterId, ServerId, Time};
use crate::zab::{Body, JoinRefusal, ZabMessage};

use super::super::{Message, Output, Peer, logging};
use super::not_serving::Reason;

/// The members that have stated a different cluster id, each with that id and the time until which its votes are ignored.
#[derive(Debug, Default)]
pub(in crate::peer) struct OtherClusters(BTreeMap<ServerId, (ClusterId, Time)>);

impl Peer {
    /// Returns whether the message must be dropped, because its sender belongs to a different cluster.
    #[inline]
    pub(super) fn refuse_other_cluster(&mut self, from: ServerId, message: &Message) -> bool {
        let own = self.core.config.cluster;
        match message {
            Message::Election { .. } | Message::Members { .. } => {
                self.other_clusters.0.get(&from).is_some_and(|(_, until)| self.core.now.time < *until)
            }
            Message::Zab(ZabMessage { link, body: Body::Join(join), .. }) => {
                let Some(other) = join.cluster().filter(|other| *other != own) else { return false };
                let message = Message::Zab(ZabMessage::refusal(*link, JoinRefusal::Cluster(own)));
                self.core.emit(Output::Send { to: from, lane: message.lane(), message });
                self.record_other_cluster(from, other);
                true
            }
            Message::Zab(ZabMessage { body: Body::Refused(JoinRefusal::Cluster(other)), .. }) => {
                if *other != own {
                    self.record_other_cluster(from, *other);
                }
                // ZAB needs the refusal to end its role.
                false
            }
            Message::Zab(_) => false,
        }
    }

    /// Returns the latest refusal, if it is recent. While the ids differ, it is repeated soon after the votes count again.
    pub(super) fn recent_other_cluster(&self, now: Time) -> Option<Reason> {
        let (&peer, &(other, until)) = self.other_clusters.0.iter().max_by_key(|(_, (_, until))| *until)?;
        let own = self.core.config.cluster;
        (now < until + self.core.config.timing.init_timeout()).then_some(Reason::OtherCluster {
            peer,
            other,
            own,
        })
    }

    fn record_other_cluster(&mut self, peer: ServerId, other: ClusterId) {
        let core = &mut self.core;
        let is_member = core.members.known.member(peer).is_some();
        if is_member {
            self.other_clusters.0.insert(peer, (other, core.now.time + core.config.timing.init_timeout()));
            core.protocol.forget_vote(core.now.time, peer);
        }
        // All outsiders share one interval, under this server's own id.
        if core.is_report_due(if is_member { peer } else { core.config.server }) {
            logging::other_cluster(&core.config, peer, other);
        }
    }
}
