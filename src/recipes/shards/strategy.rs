use std::cmp::Reverse;

use crate::types::hash::xxh3_seeded;

/// A [strategy](super::Shards::strategy) for shards. The members' counts differ by at most one, and no assignment
/// with that property moves fewer shards.
#[must_use]
pub fn balance(members: &[String], owners: &[Option<usize>]) -> Vec<usize> {
    balance_by(members, owners, |_| 0)
}

/// Like [`balance`], but a hash of `seed` and the address breaks ties. So sets of shards with different seeds prefer different members.
pub(super) fn balance_with_seed(seed: u64, members: &[String], owners: &[Option<usize>]) -> Vec<usize> {
    balance_by(members, owners, |address| xxh3_seeded(seed, address.as_bytes()))
}

/// Balances the shards. Among members with equal counts, prefers that with the smallest `rank`.
fn balance_by(members: &[String], owners: &[Option<usize>], rank: impl Fn(&String) -> u64) -> Vec<usize> {
    let Some(share) = owners.len().checked_div(members.len()) else { return Vec::new() };
    let mut counts = vec![0_usize; members.len()];
    for owner in owners.iter().flatten() {
        if let Some(count) = counts.get_mut(*owner) {
            *count += 1;
        }
    }
    // The remainder goes to those that have the most already.
    let mut ranking: Vec<_> = (0..members.len()).collect();
    ranking.sort_by_key(|member| (Reverse(counts.get(*member)), members.get(*member).map(&rank)));
    let mut room = vec![share; members.len()];
    for member in ranking.into_iter().take(owners.len() % members.len()) {
        if let Some(room) = room.get_mut(member) {
            *room += 1;
        }
    }
    let mut keep = |owner: usize| {
        let room = room.get_mut(owner)?;
        *room = room.checked_sub(1)?;
        Some(owner)
    };
    let kept: Vec<_> = owners.iter().map(|owner| keep((*owner)?)).collect();
    let mut free = room.into_iter().enumerate().flat_map(|(member, room)| std::iter::repeat_n(member, room));
    kept.into_iter().filter_map(|owner| owner.or_else(|| free.next())).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn counts(members: usize, owners: impl Iterator<Item = usize>) -> Vec<usize> {
        let mut counts = vec![0; members];
        for owner in owners {
            counts[owner] += 1;
        }
        counts
    }

    proptest! {
        #[test]
        fn counts_are_even_and_no_shard_moves_without_need(
            members in 1_usize..8,
            owners in prop::collection::vec(0_usize..10, 1..60),
        ) {
            let addresses = vec![String::new(); members];
            let before: Vec<_> = owners.into_iter().map(|owner| (owner < members).then_some(owner)).collect();
            let after = balance(&addresses, &before);
            prop_assert_eq!(after.len(), before.len());
            let new = counts(members, after.iter().copied());
            prop_assert!(new.iter().max().unwrap() - new.iter().min().unwrap() <= 1);

            let (share, rest) = (before.len() / members, before.len() % members);
            let old = counts(members, before.iter().flatten().copied());
            let above = old.iter().filter(|count| **count > share).count();
            let most_kept = old.iter().map(|count| share.min(*count)).sum::<usize>() + above.min(rest);
            prop_assert_eq!(before.iter().zip(&after).filter(|(old, new)| **old == Some(**new)).count(), most_kept);

            let settled: Vec<_> = after.iter().copied().map(Some).collect();
            prop_assert_eq!(balance(&addresses, &settled), after);
        }
    }
}
