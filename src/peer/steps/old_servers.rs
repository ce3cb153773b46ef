//! Keeps out the servers that are too old to understand this server's messages.
//!
//! The feature level of the ensemble cannot do that, because it rises only at the first write. Votes carry no level, so an old server
//! is recognised by its `Join`, or by its `Supports` if it leads. Its votes are then ignored, or it would be elected again.

use std::collections::BTreeSet;

use crate::types::{ServerId, UPGRADE_ADVICE};
use crate::zab::{Body, JoinRefusal, ZabMessage};

use super::super::levels::required_level;
use super::super::{Message, Output, Peer, PeerEvent};

/// The servers that were recognised as too old, until they restart.
#[derive(Debug, Default)]
pub(in crate::peer) struct OldServers(BTreeSet<ServerId>);

impl OldServers {
    /// Records that the process of `server` has ended, or has sent a message that no old server sends.
    pub(in crate::peer) fn forget(&mut self, server: ServerId) {
        self.0.remove(&server);
    }
}

impl Peer {
    /// Returns whether the message must be dropped, because its sender is too old.
    #[inline]
    pub(super) fn refuse_old_server(&mut self, from: ServerId, message: &Message) -> bool {
        match message {
            Message::Zab(ZabMessage { link, body: Body::Join(join), .. })
                if self.is_too_old(join.levels.highest) =>
            {
                // The refusal stops that server. A prospective leader sends none, because the old servers may be the only quorum.
                if self.serving.leader.is_some() {
                    let level = required_level(&self.core.config);
                    let refusal = ZabMessage::refusal(*link, JoinRefusal::FeatureLevel(level));
                    self.core.emit(Output::Send {
                        to: from,
                        lane: refusal.lane(),
                        message: Message::Zab(refusal),
                    });
                }
            }
            // While this server has a leader, it answers, so that the old one tries to join and learns why it cannot.
            Message::Election { .. } if self.old_servers.0.contains(&from) && !self.is_serving() => {}
            _ => return false,
        }
        self.record_old_server(from);
        true
    }

    /// Leaves the leader if it is too old. `level` is the highest feature level that it supports. Returns whether it was left.
    pub(super) fn leave_old_leader(&mut self, level: u16) -> bool {
        if !self.is_too_old(level) {
            return false;
        }
        let Some(leader) = self.core.protocol.leader() else { return false };
        self.record_old_server(leader);
        self.core.protocol.leave_leader(self.core.now.time);
        true
    }

    fn is_too_old(&self, level: u16) -> bool {
        level < required_level(&self.core.config)
    }

    fn record_old_server(&mut self, server: ServerId) {
        self.old_servers.0.insert(server);
        self.core.protocol.forget_vote(self.core.now.time, server);
        if self.core.is_report_due(server) {
            let what = format!("it was refused, because its release is too old; {UPGRADE_ADVICE}");
            self.core.event(PeerEvent::PeerMisbehaved { peer: server, what });
        }
    }
}
