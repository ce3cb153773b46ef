//! Which members the ensemble should have. A pure function of what the leader knows.

use std::collections::{BTreeMap, BTreeSet};

use super::report::{Entry, List};
use crate::types::ServerId;

/// What the leader knows.
#[derive(Clone, Debug)]
pub(super) struct Situation {
    pub(super) members: List,
    /// How many members should vote.
    pub(super) voters: usize,
    pub(super) leader: ServerId,
    /// The servers that have the leader's data, and the leader itself.
    pub(super) synced: BTreeSet<ServerId>,
    /// The members that have been absent for too long.
    pub(super) overdue: BTreeSet<ServerId>,
    /// The running servers that are members or may become ones, with the addresses that they report.
    pub(super) staying: BTreeMap<ServerId, String>,
    pub(super) leaving: BTreeSet<ServerId>,
}

/// Returns the list that the members should change to. The next plan continues from there.
pub(super) fn plan(situation: &Situation) -> List {
    let next = plan_without(situation, &situation.leaving);
    let (synced, absent): (Vec<_>, Vec<_>) = next
        .iter()
        .filter(|(_, entry)| entry.votes)
        .partition(|(server, _)| situation.synced.contains(server));
    // Such a change would be refused. The leaving voters stay until others are ready to take over.
    if synced.len() > absent.len() { next } else { plan_without(situation, &BTreeSet::new()) }
}

fn plan_without(situation: &Situation, gone: &BTreeSet<ServerId>) -> List {
    let Situation { members, voters, leader, synced, overdue, staying, leaving } = situation;
    let mut next = members.clone();
    let is_dead = |server: &ServerId| overdue.contains(server) && !staying.contains_key(server);
    let is_claimed = |entry: &Entry| staying.values().any(|address| *address == entry.address);
    next.retain(|server, entry| {
        !(gone.contains(server) || is_dead(server) && (!entry.votes || is_claimed(entry)))
    });
    for (server, address) in staying {
        if let Some(entry) = next.get_mut(server) {
            entry.address.clone_from(address);
        }
    }
    // A member that has moved to the address of another one waits for that one's report. Meanwhile it is reached all the same.
    while let Some((server, listed)) = next.iter().find_map(|(server, entry)| {
        let is_shared = next.iter().any(|(other, its)| other != server && its.address == entry.address);
        Some((
            *server,
            members.get(server).filter(|listed| is_shared && listed.address != entry.address)?.clone(),
        ))
    }) {
        next.insert(server, listed);
    }
    // A newcomer at the address of an absent member has taken its place, as after the loss of a disk.
    for (server, address) in staying.iter().filter(|(server, _)| !members.contains_key(server)) {
        next.retain(|other, entry| {
            entry.address != *address || synced.contains(other) || staying.contains_key(other)
        });
        if next.values().all(|entry| entry.address != *address) {
            next.insert(*server, Entry { address: address.clone(), votes: false });
        }
    }

    let count = |list: &List| list.values().filter(|entry| entry.votes).count();
    let is_ready = |server: &ServerId| {
        members.get(server).is_some_and(|entry| !entry.votes)
            && synced.contains(server)
            && !leaving.contains(server)
    };
    for observer in next.keys().copied().filter(is_ready).collect::<Vec<_>>() {
        if count(&next) >= *voters {
            let Some(dead) = next.keys().copied().find(is_dead) else { break };
            next.remove(&dead);
        }
        next.entry(observer).and_modify(|entry| entry.votes = true);
    }
    let surplus = count(&next).saturating_sub(*voters);
    let mut voting: Vec<_> =
        next.iter_mut().rev().filter(|(server, entry)| entry.votes && *server != leader).collect();
    voting.sort_by_key(|(server, _)| synced.contains(server));
    voting.into_iter().take(surplus).for_each(|(_, entry)| entry.votes = false);

    // If all voters leave at once, the leader stays until another member can take over.
    if let Some(entry) = members.get(leader).filter(|_| count(&next) == 0) {
        next.insert(*leader, entry.clone());
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<ServerId> {
        ids.iter().copied().map(ServerId::new).collect()
    }

    /// Parses members such as `1A 2B 3c`: an id, and a letter for the address that is a capital for a voter.
    fn list(text: &str) -> List {
        let entry = |word: &str| {
            let (id, address) = word.split_at(1);
            (
                ServerId::new(id.parse().unwrap()),
                Entry { address: address.to_lowercase(), votes: address < "a" },
            )
        };
        text.split_whitespace().map(entry).collect()
    }

    /// Server 1 leads, and three should vote. `staying` has the notation of [`list`].
    fn situation(members: &str, synced: &[u64], staying: &str) -> Situation {
        let staying = list(staying).into_iter().map(|(server, entry)| (server, entry.address)).collect();
        let (leader, none) = (ServerId::new(1), BTreeSet::new());
        Situation {
            members: list(members),
            voters: 3,
            leader,
            synced: ids(synced),
            overdue: none.clone(),
            staying,
            leaving: none,
        }
    }

    #[test]
    fn newcomer_observes_and_votes_only_once_it_is_synced_and_needed() {
        assert_eq!(plan(&situation("1A 2B 3C", &[1, 2, 3, 4], "4d")), list("1A 2B 3C 4d"));
        assert_eq!(plan(&situation("1A 2B 4d", &[1, 2], "")), list("1A 2B 4d"));
        assert_eq!(plan(&situation("1A 2B 4d", &[1, 2, 4], "")), list("1A 2B 4D"));
    }

    #[test]
    fn overdue_voter_goes_only_if_an_observer_takes_its_place() {
        let overdue =
            |members, synced| plan(&Situation { overdue: ids(&[3, 5]), ..situation(members, synced, "") });
        assert_eq!(overdue("1A 2B 3C 4d 5e", &[1, 2]), list("1A 2B 3C 4d"));
        assert_eq!(overdue("1A 2B 3C 4d", &[1, 2, 4]), list("1A 2B 4D"));
    }

    #[test]
    fn newcomer_displaces_only_an_absent_member_from_its_address() {
        assert_eq!(plan(&situation("1A 2B 3C", &[1, 2], "4c")), list("1A 2B 4c"));
        assert_eq!(plan(&situation("1A 2B 3C", &[1, 2, 3], "4c")), list("1A 2B 3C"));
    }

    #[test]
    fn members_swap_addresses_once_both_have_reported() {
        assert_eq!(plan(&situation("1A 2B 3C", &[1, 2], "1b 2c")), list("1A 2B 3C"));
        assert_eq!(plan(&situation("1A 2B 3C", &[1, 2], "1b 2c 3a")), list("1B 2C 3A"));
    }

    #[test]
    fn leaving_voters_hand_over_and_the_last_one_stays() {
        let leaving = |members, leaving| {
            plan(&Situation { leaving: ids(leaving), ..situation(members, &[1, 2, 3, 4], "") })
        };
        assert_eq!(leaving("1A 2B 3C 4d", &[1]), list("2B 3C 4D"));
        assert_eq!(leaving("1A 2B 3C", &[1, 2, 3]), list("1A"));
    }

    #[test]
    fn voter_that_is_needed_for_a_quorum_leaves_once_its_successor_is_ready() {
        let leaving = |members, staying| {
            plan(&Situation { leaving: ids(&[2]), ..situation(members, &[1, 2, 4], staying) })
        };
        assert_eq!(leaving("1A 2B 3C", "4d"), list("1A 2B 3C 4d"));
        assert_eq!(leaving("1A 2B 3C 4d", ""), list("1A 3C 4D"));
    }

    #[test]
    fn overdue_voter_gives_up_the_address_that_another_member_has_now() {
        let reused = Situation { overdue: ids(&[3]), ..situation("1A 2B 3C", &[1, 2, 4], "2c 4b") };
        assert_eq!(plan(&reused), list("1A 2C 4b"));
    }

    #[test]
    fn absent_voter_is_the_first_to_become_an_observer() {
        assert_eq!(plan(&situation("1A 2B 3C 4D 5E", &[1, 3, 4, 5], "")), list("1A 2b 3C 4D 5e"));
    }
}
