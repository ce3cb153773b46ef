//! Which members the ensemble should have. A function of what the leader knows.

use std::collections::{BTreeMap, BTreeSet};

use super::report::{Entry, List, voters, votes};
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
    /// The servers that name no zone count as one zone.
    pub(super) zones: BTreeMap<ServerId, String>,
    /// The running servers that are members or may become ones, with the addresses that they report.
    pub(super) staying: BTreeMap<ServerId, String>,
    pub(super) stopping: BTreeSet<ServerId>,
    pub(super) leaving: BTreeSet<ServerId>,
    /// The servers that stop, or have stopped, because their service has failed.
    pub(super) failed: BTreeSet<ServerId>,
    /// The members that should not vote if an observer can: they are absent, or about to be.
    pub(super) yielding: BTreeSet<ServerId>,
    /// The members that have been absent for so long that they should be removed.
    pub(super) overdue: BTreeSet<ServerId>,
    /// Those of them whose process has certainly ended. The others may only be frozen or partitioned.
    pub(super) exited: BTreeSet<ServerId>,
    /// The servers that stay, and have been synced for a while.
    pub(super) stable: BTreeSet<ServerId>,
}

/// Returns the list that the members should change to. The next plan continues from there.
pub(super) fn plan(situation: &Situation) -> List {
    let next = situation.plan_without(&situation.leaving);
    let (synced, absent): (Vec<_>, Vec<_>) =
        voters(&next).partition(|server| situation.synced.contains(server));
    if synced.len() <= absent.len() {
        // Such a change would be refused. The leaving voters stay until others are ready to take over.
        situation.plan_without(&BTreeSet::new())
    } else if next == situation.members && voters(&next).all(|server| situation.stable.contains(&server)) {
        situation.with_votes_at_home(next)
    } else if situation.synced.is_subset(&situation.stopping) {
        situation.with_votes_returned(next)
    } else {
        next
    }
}

impl Situation {
    fn plan_without(&self, gone: &BTreeSet<ServerId>) -> List {
        let mut next = self.members.clone();
        next.retain(|server, entry| !gone.contains(server) && !self.is_dispensable(*server, entry));
        self.update_addresses(&mut next);
        self.add_newcomers(&mut next);
        self.demote_surplus(&mut next);
        self.promote_observers(&mut next);
        self.promote_failed(&mut next);
        self.break_tie(&mut next);
        // If all voters leave at once, the leader stays until another member can take over.
        if let Some(entry) = self.members.get(&self.leader)
            && voters(&next).next().is_none()
        {
            next.insert(self.leader, entry.clone());
        }
        next
    }

    /// Returns whether an absent member is removed although no observer takes its place.
    fn is_dispensable(&self, server: ServerId, entry: &Entry) -> bool {
        let is_claimed =
            self.staying.iter().any(|(other, address)| *other != server && *address == entry.address);
        let is_away = self.yielding.contains(&server) && !self.staying.contains_key(&server);
        // A newcomer may be waiting for the address that the claimant has left.
        let has_newcomer = self.staying.keys().any(|other| !self.members.contains_key(other));
        if entry.votes {
            is_claimed && (self.is_dead(server) || is_away && has_newcomer)
        } else if is_claimed {
            self.is_dead(server) || is_away
        } else {
            // The stopping voters wait for an observer only while it is a member.
            self.is_dead(server) && (self.exited.contains(&server) || !self.is_quorum_stopping())
        }
    }

    /// Returns whether the voters that are not stopping are too few for a quorum.
    fn is_quorum_stopping(&self) -> bool {
        let stopping = voters(&self.members).filter(|server| self.stopping.contains(server)).count();
        2 * stopping >= voters(&self.members).count()
    }

    fn is_dead(&self, server: ServerId) -> bool {
        self.overdue.contains(&server) && !self.staying.contains_key(&server)
    }

    fn update_addresses(&self, next: &mut List) {
        for (server, address) in &self.staying {
            if let Some(entry) = next.get_mut(server) {
                entry.address.clone_from(address);
            }
        }
        // A member that has moved to the address of another one waits for that one's report. Meanwhile it is reached all the same.
        while let Some((server, listed)) = next.iter().find_map(|(server, entry)| {
            let is_shared = next.iter().any(|(other, its)| other != server && its.address == entry.address);
            let listed =
                self.members.get(server).filter(|listed| is_shared && listed.address != entry.address)?;
            Some((*server, listed.clone()))
        }) {
            next.insert(server, listed);
        }
    }

    /// Adds observers. A newcomer at the address of an absent member has taken its place, as after the loss of a disk.
    fn add_newcomers(&self, next: &mut List) {
        for (server, address) in self.staying.iter().filter(|(server, _)| !self.members.contains_key(server))
        {
            next.retain(|other, entry| {
                entry.address != *address || self.synced.contains(other) || self.staying.contains_key(other)
            });
            if next.values().all(|entry| entry.address != *address) {
                next.insert(*server, Entry { address: address.clone(), votes: false });
            }
        }
    }

    /// Takes the votes that are too many: first from absent members, and then from the newest.
    fn demote_surplus(&self, next: &mut List) {
        let surplus = voters(next).count().saturating_sub(self.voters);
        let mut voting: Vec<_> =
            next.iter_mut().rev().filter(|(it, entry)| entry.votes && **it != self.leader).collect();
        voting.sort_by_key(|(server, _)| self.can_vote(**server));
        for (_, entry) in voting.into_iter().take(surplus) {
            entry.votes = false;
        }
    }

    /// Gives the observers the votes that are missing, and then those of the members that yield.
    fn promote_observers(&self, next: &mut List) {
        let is_observer =
            |server: &ServerId| self.members.contains_key(server) && !votes(&self.members, *server);
        let mut takers: BTreeSet<_> =
            next.keys().copied().filter(is_observer).filter(|it| self.can_vote(*it)).collect();
        let yields = |server: &ServerId| self.yielding.contains(server) || self.is_dead(*server);
        loop {
            let kept: Vec<_> = voters(next).filter(|server| !yields(server)).collect();
            let Some(taker) = self.best_of(&takers, &kept) else { return };
            if voters(next).count() >= self.voters {
                let Some(giver) = voters(next).filter(yields).min_by_key(|it| self.synced.contains(it))
                else {
                    return;
                };
                set_vote(next, giver, false);
                next.retain(|server, _| *server != giver || !self.is_dead(giver));
            }
            takers.remove(&taker);
            set_vote(next, taker, true);
        }
    }

    /// Gives the remaining votes of stopping members to observers that have failed. Only those will probably start again.
    fn promote_failed(&self, next: &mut List) {
        let gives = |it: &ServerId| {
            self.stopping.contains(it) && self.yielding.contains(it) && !self.failed.contains(it)
        };
        let takers = self
            .failed
            .intersection(&self.synced)
            .copied()
            .filter(|it| next.get(it).is_some_and(|it| !it.votes));
        let swaps = takers.zip(voters(next).filter(gives)).collect();
        move_votes(next, swaps);
    }

    /// Takes the vote of a stopping voter although no observer gets it, if the others are a quorum only then.
    fn break_tie(&self, next: &mut List) {
        let stops = |server: &ServerId| self.stopping.contains(server) && self.yielding.contains(server);
        let giver = voters(next).find(stops);
        if let Some(giver) = giver
            && self.is_tied(next)
        {
            set_vote(next, giver, false);
        }
    }

    /// Returns whether exactly half of the voters stay.
    pub(super) fn is_tied(&self, list: &List) -> bool {
        2 * voters(list).filter(|server| self.can_vote(*server)).count() == voters(list).count()
    }

    fn with_votes_at_home(&self, mut next: List) -> List {
        let home = self.home(next.keys().copied().filter(|server| self.can_vote(*server)).collect());
        if home.iter().all(|server| self.stable.contains(server)) {
            for (server, entry) in next.iter_mut() {
                entry.votes = home.contains(server);
            }
        }
        next
    }

    /// Returns the votes to those at home that still run. This is for the moment when all replicas stop: their signals come a little
    /// apart, so the first have handed their votes to the last. But the oldest are the ones that will start again.
    fn with_votes_returned(&self, mut next: List) -> List {
        let home = self.home(next.keys().copied().collect());
        let takers =
            home.iter().copied().filter(|server| self.synced.contains(server) && !votes(&next, *server));
        let givers = voters(&next).filter(|server| !home.contains(server) && !self.failed.contains(server));
        let swaps = takers.zip(givers).collect();
        move_votes(&mut next, swaps);
        next
    }

    /// Returns the candidates that should vote: evenly from all zones, and the oldest within a zone.
    fn home(&self, mut candidates: BTreeSet<ServerId>) -> Vec<ServerId> {
        let mut chosen = Vec::new();
        while let Some(best) = self.best_of(&candidates, &chosen)
            && chosen.len() < self.voters
        {
            candidates.remove(&best);
            chosen.push(best);
        }
        chosen
    }

    /// Returns the oldest candidate in the zones that have the fewest of these voters.
    fn best_of(&self, candidates: &BTreeSet<ServerId>, voters: &[ServerId]) -> Option<ServerId> {
        let in_zone_of =
            |server| voters.iter().filter(|it| self.zones.get(it) == self.zones.get(&server)).count();
        candidates.iter().copied().min_by_key(|server| (in_zone_of(*server), *server))
    }

    fn can_vote(&self, server: ServerId) -> bool {
        self.synced.contains(&server) && !self.stopping.contains(&server) && !self.leaving.contains(&server)
    }
}

/// Moves a vote for each pair of a taker and a giver.
fn move_votes(list: &mut List, swaps: Vec<(ServerId, ServerId)>) {
    for (taker, giver) in swaps {
        set_vote(list, taker, true);
        set_vote(list, giver, false);
    }
}

fn set_vote(list: &mut List, server: ServerId, votes: bool) {
    list.entry(server).and_modify(|entry| entry.votes = votes);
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
        let leader = ServerId::new(1);
        let none = BTreeSet::new();
        Situation {
            members: list(members),
            voters: 3,
            leader,
            synced: ids(synced),
            zones: BTreeMap::new(),
            staying,
            stopping: none.clone(),
            leaving: none.clone(),
            yielding: none.clone(),
            failed: none.clone(),
            overdue: none.clone(),
            exited: none.clone(),
            stable: none,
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
    fn overdue_observer_remains_while_the_quorum_needs_a_successor() {
        let stopping = |members, synced, stopping| {
            plan(&Situation { overdue: ids(&[4]), stopping: ids(stopping), ..situation(members, synced, "") })
        };
        assert_eq!(stopping("1A 4d", &[1], &[1]), list("1A 4d"));
        assert_eq!(stopping("1A 2B 3C 4d", &[1, 2, 3], &[1, 2]), list("1A 2B 3C 4d"));
        assert_eq!(stopping("1A 2B 3C 4d", &[1, 2, 3], &[1]), list("1A 2B 3C"));
    }

    #[test]
    fn overdue_observer_that_has_exited_goes_although_the_quorum_needs_a_successor() {
        let situation = Situation {
            overdue: ids(&[4]),
            exited: ids(&[4]),
            stopping: ids(&[1]),
            ..situation("1A 4d", &[1], "")
        };
        assert_eq!(plan(&situation), list("1A"));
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
    fn absent_voter_gives_up_its_address_early_if_that_admits_a_newcomer() {
        let absent =
            |staying| plan(&Situation { yielding: ids(&[3]), ..situation("1A 2B 3C", &[1, 2, 4], staying) });
        assert_eq!(absent("2c"), list("1A 2B 3C"));
        assert_eq!(absent("2c 4b"), list("1A 2C 4b"));
    }

    #[test]
    fn stopping_voter_gives_up_its_vote_if_the_others_are_a_quorum_only_then() {
        let stopping = |members, stopping| {
            let all = situation(members, &[1, 2, 3], "");
            plan(&Situation { stopping: ids(stopping), yielding: ids(stopping), ..all })
        };
        assert_eq!(stopping("1A 2B", &[1]), list("1a 2B"));
        assert_eq!(stopping("1A 2B", &[1, 2]), list("1A 2B"));
        assert_eq!(stopping("1A 2B 3C", &[1]), list("1A 2B 3C"));
        assert_eq!(stopping("1A 2B 3C", &[1, 2]), list("1A 2B 3C"));
    }

    #[test]
    fn absent_voter_is_the_first_to_become_an_observer() {
        assert_eq!(plan(&situation("1A 2B 3C 4D 5E", &[1, 3, 4, 5], "")), list("1A 2b 3C 4D 5e"));
    }

    /// Returns the zones of the servers from 1, one letter each.
    fn zones(letters: &str) -> BTreeMap<ServerId, String> {
        (1..).map(ServerId::new).zip(letters.chars().map(String::from)).collect()
    }

    #[test]
    fn yielding_voter_stays_a_member_and_keeps_its_vote_without_a_taker() {
        let absent =
            |synced| plan(&Situation { yielding: ids(&[3]), ..situation("1A 2B 3C 4d", synced, "") });
        assert_eq!(absent(&[1, 2, 4]), list("1A 2B 3c 4D"));
        assert_eq!(absent(&[1, 2]), list("1A 2B 3C 4d"));
    }

    #[test]
    fn votes_of_stopping_members_go_only_to_those_that_stay() {
        let all = situation("1A 2B 3C 4d 5e 6f 7g", &[1, 2, 3, 4, 5, 6, 7], "");
        let stopping = Situation { stopping: ids(&[1, 2, 3, 5]), yielding: ids(&[1, 2, 3, 5]), ..all };
        assert_eq!(plan(&stopping), list("1a 2b 3c 4D 5e 6F 7G"));
    }

    #[test]
    fn votes_return_to_the_oldest_that_still_run_once_all_stop() {
        let stopping = |synced, stopping| {
            plan(&Situation { stopping: ids(stopping), ..situation("1A 2b 3c 4D 5E", synced, "") })
        };
        assert_eq!(stopping(&[1, 2, 3, 4, 5], &[1, 2, 3, 4]), list("1A 2b 3c 4D 5E"));
        assert_eq!(stopping(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]), list("1A 2B 3C 4d 5e"));
        assert_eq!(stopping(&[1, 3, 4, 5], &[1, 3, 4, 5]), list("1A 2b 3C 4d 5E"));
    }

    #[test]
    fn votes_go_from_members_that_stop_to_those_that_have_failed_and_never_back() {
        let all = [1, 2, 3, 4, 5];
        let stopping = |members| {
            plan(&Situation {
                stopping: ids(&all),
                yielding: ids(&all),
                failed: ids(&[4, 5]),
                ..situation(members, &all, "")
            })
        };
        assert_eq!(stopping("1A 2B 3C 4d 5e"), list("1a 2b 3C 4D 5E"));
        assert_eq!(stopping("1a 2b 3C 4D 5E"), list("1a 2b 3C 4D 5E"));
    }

    #[test]
    fn vote_goes_to_the_zone_with_the_fewest() {
        let absent = Situation { yielding: ids(&[3]), ..situation("1A 2B 3C 4d 5e", &[1, 2, 4, 5], "") };
        assert_eq!(plan(&Situation { zones: zones("xyzxz"), ..absent }), list("1A 2B 3c 4d 5E"));
    }

    #[test]
    fn calm_brings_the_votes_to_the_oldest_members_of_each_zone() {
        let moved = situation("1A 2b 3c 4D 5E 6f", &[1, 2, 3, 4, 5, 6], "");
        assert_eq!(plan(&moved), moved.members);
        assert_eq!(plan(&Situation { stable: ids(&[1, 2, 4, 5, 6]), ..moved.clone() }), moved.members);
        assert_eq!(
            plan(&Situation { stable: ids(&[1, 2, 3, 4, 5]), ..moved.clone() }),
            list("1A 2B 3C 4d 5e 6f")
        );
        let calm = Situation { stable: moved.synced.clone(), ..moved };
        assert_eq!(plan(&calm), list("1A 2B 3C 4d 5e 6f"));
        assert_eq!(plan(&Situation { zones: zones("xxxyyz"), ..calm }), list("1A 2b 3c 4D 5e 6F"));
    }
}
