//! The addresses that a leader stores.
//!
//! A stored list never loses an address. It has either none, or all that the leader knows, so that clients can read a whole list from
//! it. The addresses that a list lacks are kept in the notes instead.

use crate::types::{HostPort, ServerId, ServerLine};

use super::super::core::Core;
use super::super::members::Ensemble;
use super::super::members::notes::Notes;
use super::MemberChanges;

impl MemberChanges {
    /// Returns `list`, with the address of `server` taken from another server's list if one has it. In its own list, a
    /// server may have the address `0.0.0.0`.
    pub(super) fn with_reachable_address(&self, server: ServerId, list: Ensemble) -> Ensemble {
        let others = self.lists.iter().filter(|(other, _)| **other != server);
        match others.filter_map(|(_, (list, _))| list.address(server)).next() {
            Some(line) => list.with_address(server, line.clone()),
            None => list,
        }
    }

    /// Returns the configured `list` of `server` as the ensemble would store it.
    pub(super) fn as_stored(&self, core: &Core, server: ServerId, list: &Ensemble) -> Ensemble {
        let mut list = list.clone();
        if list.address(server).is_some() {
            list = self.with_reachable_address(server, list);
        }
        list = list.with_overridable(|_| true);
        if let Some(current) = &core.members.current {
            list = list.with_missing_addresses(&current.members);
        }
        self.with_all_addresses(core, list)
    }

    /// Returns `list` with the addresses that it lacks, unless it has none.
    fn with_all_addresses(&self, core: &Core, list: Ensemble) -> Ensemble {
        if !list.has_addresses() {
            return list;
        }
        let known = self.known_addresses(core, &list);
        list.with_missing_addresses(&known)
    }

    /// Returns the `members` that a client requests, with all addresses. An address is not overridable if the client replaces one:
    /// that which the member has so far, or for a new member, that in the list of a current member.
    pub(super) fn with_commanded_addresses(
        &self,
        core: &Core,
        current: &Ensemble,
        members: Ensemble,
    ) -> Ensemble {
        let requested = self.with_all_addresses(core, members);
        requested.clone().with_overridable(|server| {
            let is_kept_in = |list: &Ensemble| !is_moved(server, list, &requested);
            if current.address(server).is_some() {
                return current.is_overridable(server) && is_kept_in(current);
            }
            let given = core.config.addresses.get(&server).zip(requested.address(server));
            given.is_none_or(|(given, line)| *given == line.quorum.to_string())
                && self
                    .lists
                    .iter()
                    .all(|(owner, (list, _))| current.member(*owner).is_none() || is_kept_in(list))
        })
    }

    /// Returns whether `members` gives a server a new address at which a connected guest listens.
    pub(super) fn gives_address_of_another(
        &self,
        core: &Core,
        current: &Ensemble,
        members: &Ensemble,
    ) -> bool {
        let guests = core
            .members
            .notes
            .guests
            .iter()
            .filter(|guest| members.member(**guest).is_none() && core.is_synced(**guest));
        let taken: Vec<_> =
            guests.filter_map(|guest| Some(&self.lists.get(guest)?.0.address(*guest)?.quorum)).collect();
        members.members().any(|(server, _)| {
            let is_new = current.address(server).is_none() || is_moved(server, current, members);
            is_new && members.address(server).is_some_and(|line| taken.contains(&&line.quorum))
        })
    }

    /// Returns the servers of `list` with the addresses that the configurations and the notes have for them, all overridable.
    pub(super) fn known_addresses(&self, core: &Core, list: &Ensemble) -> Ensemble {
        let parse = |address: Option<&String>| Some(ServerLine::at(HostPort::parse(address?)?));
        let find = |server| {
            let listed = self.lists.values().filter_map(|(list, _)| list.address(server).cloned());
            let given = core.config.addresses.get(&server);
            let noted = core.members.notes.addresses.get(&server);
            parse(given).into_iter().chain(listed).chain(parse(noted)).find(|line| !line.quorum.is_wildcard())
        };
        // The first list of a replica is soon outdated.
        if core.config.has_seeds {
            return Ensemble::default();
        }
        let found = list.members().filter_map(|(server, _)| Some((server, find(server)?)));
        let known = found.fold(Ensemble::default(), |known, (server, line)| known.with_address(server, line));
        known.with_overridable(|_| true)
    }
}

/// Notes the addresses that this leader was given for the members that have none in the stored list. A server whose own list no
/// longer has such a member still has to reach it, until the ensemble has adopted that list.
pub(super) fn note_addresses(core: &Core, notes: &mut Notes) {
    let members = core.members.in_effect();
    let is_stored =
        |server| core.members.current.as_ref().is_some_and(|it| it.members.address(server).is_some());
    // Any other text may have credentials, and all clients can read the notes.
    let is_usable = |address: &str| HostPort::parse(address).is_some_and(|parsed| !parsed.is_wildcard());
    let given = core.config.addresses.iter().filter(|(_, address)| is_usable(address));
    notes.addresses.extend(given.map(|(server, address)| (*server, address.clone())));
    // A single server needs no address.
    let has_others = members.members().count() > 1;
    notes
        .addresses
        .retain(|server, _| has_others && members.member(*server).is_some() && !is_stored(*server));
}

/// Returns whether both lists have an address at which the other servers reach `server`, and these differ.
fn is_moved(server: ServerId, from: &Ensemble, to: &Ensemble) -> bool {
    from.address(server).zip(to.address(server)).is_some_and(|(from, to)| from.quorum != to.quorum)
}
