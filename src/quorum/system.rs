use std::collections::BTreeMap;

use crate::types::ServerId;

/// The rule that decides which sets of voters are quorums.
///
/// Invariant: lists of voters are sorted and have no duplicates.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum QuorumSystem {
    /// More than half of these voters.
    Majority(Vec<ServerId>),
    /// More than half of the groups that have weight. A group counts if more than half of its weight agrees.
    Groups(Vec<Group>),
    /// A joint quorum: it needs a quorum of both systems.
    Both(Box<(QuorumSystem, QuorumSystem)>),
}

/// A group of voters. More than half of its weight decides for the group.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Group {
    /// Sorted by server, without duplicates.
    members: Vec<(ServerId, u64)>,
    /// The sum of the members' weights. A group without weight is ignored.
    weight: u64,
}

impl QuorumSystem {
    pub(super) fn majority(voters: impl IntoIterator<Item = ServerId>) -> Self {
        let mut voters: Vec<_> = voters.into_iter().collect();
        voters.sort_unstable();
        voters.dedup();
        Self::Majority(voters)
    }

    pub(super) fn hierarchical(members: impl IntoIterator<Item = (ServerId, u32, u32)>) -> Self {
        let members: BTreeMap<_, _> =
            members.into_iter().map(|(server, weight, group)| (server, (weight, group))).collect();
        let mut groups: BTreeMap<u32, Vec<(ServerId, u64)>> = BTreeMap::new();
        for (server, (weight, group)) in &members {
            groups.entry(*group).or_default().push((*server, u64::from(*weight)));
        }
        if groups.len() <= 1 && members.values().all(|(weight, _)| *weight == 1) {
            return Self::Majority(members.into_keys().collect());
        }
        Self::Groups(groups.into_values().map(Group::new).collect())
    }

    pub(super) fn collect_voters(&self, into: &mut Vec<ServerId>) {
        match self {
            Self::Majority(voters) => into.extend(voters),
            Self::Groups(groups) => {
                into.extend(groups.iter().flat_map(|group| &group.members).map(|(server, _)| *server));
            }
            Self::Both(both) => {
                both.0.collect_voters(into);
                both.1.collect_voters(into);
            }
        }
    }

    pub(super) fn weight(&self, server: ServerId) -> u64 {
        match self {
            Self::Majority(voters) => voters.binary_search(&server).is_ok().into(),
            Self::Groups(groups) => {
                groups.iter().map(|group| group.weight_of(server)).max().unwrap_or_default()
            }
            Self::Both(both) => both.0.weight(server).max(both.1.weight(server)),
        }
    }

    pub(super) fn is_reached(&self, has: &impl Fn(ServerId) -> bool) -> bool {
        match self {
            Self::Majority(voters) => voters.iter().filter(|server| has(**server)).count() > voters.len() / 2,
            Self::Groups(groups) => {
                let won = groups.iter().filter(|group| group.is_won(has)).count();
                won > groups_with_weight(groups).count() / 2
            }
            Self::Both(both) => both.0.is_reached(has) && both.1.is_reached(has),
        }
    }

    pub(super) fn largest_reached<T: Ord + Copy>(
        &self,
        value_of: &impl Fn(ServerId) -> Option<T>,
    ) -> Option<T> {
        match self {
            Self::Majority(voters) => {
                let values = voters.iter().map(|server| value_of(*server));
                with_descending(voters.len(), None, values, |values| reached_by_majority(values))
            }
            Self::Groups(groups) => {
                let count = groups_with_weight(groups).count();
                let values = groups_with_weight(groups).map(|group| group.largest_reached(value_of));
                with_descending(count, None, values, |values| reached_by_majority(values))
            }
            // A value counts only if both quorums have reached it, so take the smaller result. `None` is less than
            // every value.
            Self::Both(both) => both.0.largest_reached(value_of).min(both.1.largest_reached(value_of)),
        }
    }
}

impl Group {
    fn new(members: Vec<(ServerId, u64)>) -> Self {
        let weight = members.iter().map(|(_, weight)| weight).sum();
        Self { members, weight }
    }

    fn weight_of(&self, server: ServerId) -> u64 {
        let found = self.members.binary_search_by_key(&server, |(member, _)| *member).ok();
        found.and_then(|at| self.members.get(at)).map_or_default(|(_, weight)| *weight)
    }

    fn is_won(&self, has: &impl Fn(ServerId) -> bool) -> bool {
        let won: u64 = self.members.iter().filter(|(server, _)| has(*server)).map(|(_, weight)| weight).sum();
        won > self.weight / 2
    }

    fn largest_reached<T: Ord + Copy>(&self, value_of: &impl Fn(ServerId) -> Option<T>) -> Option<T> {
        let values = self.members.iter().map(|(server, weight)| (value_of(*server), *weight));
        with_descending(self.members.len(), (None, 0), values, |values| {
            let mut won = 0;
            let enough = values.iter().find(|(_, weight)| {
                won += *weight;
                won > self.weight / 2
            });
            enough.and_then(|(value, _)| *value)
        })
    }
}

fn groups_with_weight(groups: &[Group]) -> impl Iterator<Item = &Group> {
    groups.iter().filter(|group| group.weight > 0)
}

/// Returns the largest `v` such that more than half of the values are at least `v`. The slice is in descending order.
fn reached_by_majority<T: Copy>(descending: &[Option<T>]) -> Option<T> {
    descending.get(descending.len() / 2).copied().flatten()
}

/// Calls `select` with the `len` items in descending order. Up to 16 items are sorted in an array on the stack.
/// `filler` only initialises that array, and can be any value.
fn with_descending<T: Ord + Copy, R>(
    len: usize,
    filler: T,
    items: impl Iterator<Item = T>,
    select: impl FnOnce(&[T]) -> R,
) -> R {
    const FEW: usize = 16;
    let mut few = [filler; FEW];
    let mut many = Vec::new();
    let sorted = if let Some(slots) = few.get_mut(..len) {
        for (slot, item) in slots.iter_mut().zip(items) {
            *slot = item;
        }
        slots
    } else {
        many.extend(items);
        many.as_mut_slice()
    };
    sorted.sort_unstable_by(|left, right| right.cmp(left));
    select(sorted)
}
