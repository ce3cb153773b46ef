//! Admits guests, and keeps the replicated [`Notes`] up to date.

use crate::types::{Acl, CreateMode, ExpectedVersion, ServerId, Write};

use super::super::core::Core;
use super::super::leader::Leader;
use super::super::members::NOTES;
use super::super::members::notes::Notes;
use super::MemberChanges;

/// How many guests the ensemble remembers.
const MAX_GUESTS: usize = 32;

impl MemberChanges {
    /// Records a server without data as a guest, unless it is a member. If there are too many guests, forgets the
    /// earliest one that is not connected. If that is not possible now, the server's next request for votes tries again.
    pub(super) fn admit_guest(&mut self, leader: &mut Leader, core: &mut Core, server: ServerId) {
        let members = &core.members;
        let is_member = members.in_effect().member(server).is_some()
            || members.next.as_ref().is_some_and(|next| next.member(server).is_some());
        // A change that is not applied yet may make the server a member.
        if is_member
            || members.notes.guests.contains(&server)
            || core.config.standalone
            || !self.is_idle(leader, core)
        {
            return;
        }
        let mut notes = members.notes.clone();
        if notes.guests.len() >= MAX_GUESTS {
            let is_absent =
                |guest: &ServerId| core.protocol.zab().learners().all(|learner| learner.server != *guest);
            let Some(absent) = notes.guests.iter().position(is_absent) else { return };
            notes.guests.remove(absent);
        }
        notes.guests.push(server);
        self.propose_notes(leader, core, notes);
    }

    /// Returns the notes as they will be once all proposals are applied.
    pub(super) fn latest_notes<'a>(&'a self, core: &'a Core) -> &'a Notes {
        let proposed = self.notes.as_ref().filter(|(zxid, _)| *zxid > core.state.applied);
        proposed.map_or(&core.members.notes, |(_, notes)| notes)
    }

    /// Returns the write that stores `notes`, or `None` if they are unchanged.
    pub(super) fn write_notes(&self, core: &Core, notes: &Notes) -> Option<Write> {
        if notes == self.latest_notes(core) {
            return None;
        }
        let exists = match &self.notes {
            Some((zxid, proposed)) if *zxid > core.state.applied => *proposed != Notes::default(),
            _ => core.state.tree.lookup(NOTES).is_some(),
        };
        let path = NOTES.into();
        let data = Some(notes.to_string().into());
        let expected = ExpectedVersion::Any;
        Some(if *notes == Notes::default() {
            Write::Delete { path, expected }
        } else if exists {
            Write::SetData { path, data, expected }
        } else {
            Write::Create { path, data, acl: Acl::read_only(), mode: CreateMode::PERSISTENT }
        })
    }

    /// Returns whether all proposals about members and notes are applied, and another one can be made.
    pub(super) fn is_idle(&self, leader: &Leader, core: &Core) -> bool {
        let noted = self.notes.as_ref().map(|(zxid, _)| *zxid).unwrap_or_default();
        self.proposed.max(noted) <= core.state.applied && leader.epoch_accepts_proposals(core)
    }

    pub(super) fn propose_notes(&mut self, leader: &mut Leader, core: &mut Core, notes: Notes) {
        if let Some(write) = self.write_notes(core, &notes)
            && let Ok(zxid) = leader.propose_own(core, &write)
        {
            self.notes = Some((zxid, notes));
        }
    }
}
