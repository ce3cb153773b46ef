//! Servers that are not members: new ones, and removed ones.
//!
//! Every server answers their requests for votes, so that they learn that the ensemble exists. Their own votes never
//! reach the election.
//!
//! A server that asks the leader while it has no data becomes a *guest*. A guest is synchronised and serves clients
//! like an observer. The leader first records the guest in the replicated [notes](super::notes). So a guest can return
//! with its data, under any leader. The record is deleted when the guest becomes a member. A removed server therefore
//! has data but no record, and is not admitted.

use crate::election::{Notification, ServerState, Vote};
use crate::types::ServerId;

use super::super::{Message, Peer, PeerEvent};

impl Peer {
    /// Handles what concerns the members in a message. Returns whether the election or ZAB should get the message.
    pub(in super::super) fn screen_message(&mut self, from: ServerId, message: &Message) -> bool {
        if from == self.core.config.server {
            self.report_outsider(from);
            return false;
        }
        let is_known = self.core.members.known.member(from).is_some();
        let is_guest = self.core.members.notes.guests.contains(&from);
        match message {
            Message::Election { ensemble, members, notification } if notification.wants_answer => {
                // Never send the members to a server of another ensemble: it would adopt them.
                let is_foreign = self.is_foreign(*ensemble);
                if *members < self.core.members.version && !is_foreign {
                    self.send_members(from);
                }
                if let (Some(leader), None) = (&mut self.leader, ensemble) {
                    leader.admit_guest(&mut self.core, from);
                }
                if !is_known {
                    let is_welcome = is_guest && !is_foreign;
                    self.answer_outsider(from, is_welcome);
                    if !is_welcome && ensemble.is_some() {
                        self.report_outsider(from);
                    }
                }
                is_known
            }
            Message::Election { .. } | Message::Members { .. } => is_known,
            Message::Zab(_) if is_known || is_guest => true,
            Message::Zab(_) => {
                // The sender was removed from the ensemble just after it found this leader. Without the new member
                // list, it would wait for an answer until its link is closed.
                self.send_members(from);
                self.report_outsider(from);
                false
            }
        }
    }

    /// Sends this server's vote to a server that takes no part in its elections.
    fn answer_outsider(&mut self, to: ServerId, is_welcome: bool) {
        let (state, vote, own) = (self.election.state(), self.election.vote(), self.core.config.server);
        let history = self.core.zab.candidate().filter(|_| state == ServerState::Looking && vote.is_some());
        let notification = Notification {
            state,
            round: self.election.round(),
            vote,
            candidate: history.map(|(epoch, zxid)| Vote { epoch, zxid, sid: own }),
            // A server votes for, and joins, only a server that hears it.
            hears_you: is_welcome && state == ServerState::Leading,
            reaches_quorum: false,
            wants_answer: false,
        };
        self.send_notification(to, notification);
    }

    fn report_outsider(&mut self, server: ServerId) {
        // All outsiders share one entry of `next_reports`, under this server's own id, which no peer has.
        if self.is_report_due(self.core.config.server) {
            let what =
                "it is not a member of the ensemble; stop it if it was removed, or add it again".to_owned();
            self.core.event(PeerEvent::PeerMisbehaved { peer: server, what });
        }
    }
}
