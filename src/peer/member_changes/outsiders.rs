//! Servers that are not members: new ones, and removed ones.
//!
//! Every server answers their requests for votes, so that they learn that the ensemble exists. Their own votes never
//! reach the election.
//!
//! A server that asks the leader while it has no data becomes a *guest*. A guest is synchronised and serves clients
//! like an observer. The leader first records the guest in the replicated [notes](super::super::members::notes). So a guest can return
//! with its data, under any leader. The record is deleted when the guest becomes a member. A removed server therefore
//! has data but no record, and is not admitted.

use crate::types::ServerId;

use super::super::core::Core;
use super::super::leader::Leader;
use super::super::{Message, PeerEvent};
use super::MemberChanges;

/// Handles what concerns the members in a message. Returns whether the election or ZAB should get the message. `leading` is
/// present if this server leads.
pub(in crate::peer) fn screen_message(
    core: &mut Core,
    leading: Option<(&mut MemberChanges, &mut Leader)>,
    from: ServerId,
    message: &Message,
) -> bool {
    if from == core.config.server {
        report_outsider(core, from);
        return false;
    }
    let is_known = core.members.known.member(from).is_some();
    let is_guest = core.members.notes.guests.contains(&from);
    match message {
        Message::Election { ensemble, members, notification } if notification.wants_answer => {
            // Never send the members to a server of another ensemble: it would adopt them.
            let is_foreign = core.protocol.is_foreign(*ensemble);
            if *members < core.members.version && !is_foreign {
                core.send_members(from);
            }
            if let (Some((changes, leader)), None) = (leading, ensemble) {
                changes.admit_guest(leader, core, from);
            }
            if !is_known {
                let is_admitted = is_guest && !is_foreign;
                let (own, vote) = core.protocol.answer_for_outsider(is_admitted);
                core.send_vote(from, own, vote);
                if !is_admitted && ensemble.is_some() {
                    report_outsider(core, from);
                }
            }
            is_known
        }
        Message::Election { .. } | Message::Members { .. } => is_known,
        Message::Zab(_) if is_known || is_guest || core.members.leaving.contains_key(&from) => true,
        Message::Zab(_) => {
            // The sender was removed from the ensemble just after it found this leader. Without the new member
            // list, it would wait for an answer until its link is closed.
            core.send_members(from);
            report_outsider(core, from);
            false
        }
    }
}

fn report_outsider(core: &mut Core, server: ServerId) {
    // Among replicas with seeds, an outsider joins again or stops by itself. All other outsiders share one interval, under this
    // server's own id, which no peer has.
    if !core.config.has_seeds && core.is_report_due(core.config.server) {
        let what =
            "it is not a member of the ensemble; stop it if it was removed, or add it again".to_owned();
        core.event(PeerEvent::PeerMisbehaved { peer: server, what });
    }
}
