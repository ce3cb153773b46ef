use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::types::{DiskState, EntryId, Epoch, LeadershipId, LogEntry, Recovered};

/// Histories as ZAB makes them. Each epoch starts with all entries that the previous epoch started with, followed by a
/// prefix of the previous epoch's proposals.
#[derive(Clone, Debug)]
struct Past {
    /// For each epoch: its number, how many entries it starts with, and how many its leader proposed.
    epochs: Vec<(u32, usize, usize)>,
}

impl Past {
    /// Returns the initial history of the epoch at index `which`, followed by `count` of that epoch's proposals.
    fn history(&self, which: usize, count: usize) -> Vec<Zxid> {
        let (epoch, initial, proposed) = self.epochs[which];
        let mut history = match which.checked_sub(1) {
            Some(before) => self.history(before, usize::MAX),
            None => Vec::new(),
        };
        history.truncate(initial);
        history.extend((1..=proposed.min(count)).map(|c| Zxid::new(Epoch::new(epoch), c as u32)));
        history
    }
}

fn past() -> impl Strategy<Value = Past> {
    prop::collection::vec((1..3_u32, 0..6_usize, 0..6_usize), 1..6).prop_map(|raw| {
        let mut past = Past { epochs: Vec::new() };
        let mut number = 0;
        for (step, kept, proposed) in raw {
            number += step;
            let initial = match past.epochs.last() {
                // The previous epoch's initial history, plus some of its proposals.
                Some((_, initial, proposed)) => initial + kept.min(*proposed),
                None => 0,
            };
            past.epochs.push((number, initial, proposed));
        }
        past
    })
}

/// Returns a leader's history. The first `snapshot` entries are in a snapshot, and the first `purged` of those are no
/// longer in the log.
fn leader(history: &[Zxid], snapshot: usize, purged: usize) -> History {
    let entry =
        |zxid: &Zxid| LogEntry { zxid: *zxid, leadership: LeadershipId::new(1), payload: Bytes::new() };
    let at = |count: usize| count.checked_sub(1).map_or(Zxid::ZERO, |last| history[last]);
    let recovered = Recovered {
        accepted_epoch: Epoch::ZERO,
        current_epoch: Epoch::ZERO,
        membership: Default::default(),
        committed: Zxid::ZERO,
        epoch_ends: Vec::new(),
        snapshot: (snapshot > 0).then(|| at(snapshot)),
        log_start: at(purged),
        log: history[snapshot..].iter().map(entry).collect(),
        disk_state: DiskState::Intact,
    };
    History::new(recovered, lineage(&history[..snapshot]), 4)
}

fn lineage(history: &[Zxid]) -> Lineage {
    let mut lineage = Lineage::default();
    for zxid in history.iter() {
        lineage.push(EntryId { zxid: *zxid, leadership: LeadershipId::new(1) });
    }
    lineage
}

fn common(left: &[Zxid], right: &[Zxid]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

proptest! {
    #[test]
    fn learner_keeps_exactly_the_common_prefix(
        past in past(),
        follower in (any::<prop::sample::Index>(), 0..7_usize),
        count in 0..7_usize,
        cuts in (any::<prop::sample::Index>(), any::<prop::sample::Index>()),
    ) {
        let ours = past.history(past.epochs.len() - 1, count);
        let theirs = past.history(follower.0.index(past.epochs.len()), follower.1);
        let snapshot = cuts.0.index(ours.len() + 1);
        let purged = cuts.1.index(snapshot + 1);
        let history = leader(&ours, snapshot, purged);
        let tip = theirs.last().copied().unwrap_or(Zxid::ZERO);
        let common = common(&ours, &theirs);
        let last_common = common.checked_sub(1).map_or(Zxid::ZERO, |last| ours[last]);
        match decide(&history, &lineage(&theirs), false) {
            Decision::Sync(SyncMode::Diff(after)) => {
                prop_assert_eq!((after, common), (tip, theirs.len()));
                prop_assert!(common >= purged);
            }
            Decision::Sync(SyncMode::Truncate(to)) => {
                prop_assert_eq!(to, last_common);
                prop_assert!(common < theirs.len() && common >= purged);
            }
            Decision::Sync(SyncMode::Snapshot(zxid)) => {
                prop_assert_eq!(Some(zxid), (snapshot > 0).then(|| ours[snapshot - 1]));
                // A snapshot is sent only if the log does not reach back to the common part, or its entries before the
                // snapshot are unknown.
                prop_assert!(common < snapshot);
                prop_assert!(zxid >= last_common);
            }
            Decision::Wait(at_least) => prop_assert!(false, "needless wait for a snapshot at {at_least}"),
        }
        if snapshot == 0 {
            prop_assert!(!matches!(decide(&history, &lineage(&theirs), false), Decision::Sync(SyncMode::Snapshot(_))));
        }
    }

    #[test]
    fn requested_snapshot_covers_the_common_prefix(
        past in past(),
        follower in (any::<prop::sample::Index>(), 0..7_usize),
        cut in any::<prop::sample::Index>(),
    ) {
        let ours = past.history(past.epochs.len() - 1, 3);
        let theirs = past.history(follower.0.index(past.epochs.len()), follower.1);
        let snapshot = cut.index(ours.len() + 1);
        let history = leader(&ours, snapshot, 0);
        let common = common(&ours, &theirs);
        match decide(&history, &lineage(&theirs), true) {
            Decision::Sync(SyncMode::Snapshot(_)) => prop_assert!(common <= snapshot),
            Decision::Wait(at_least) => {
                prop_assert!(at_least == Zxid::ZERO || ours.contains(&at_least));
                prop_assert!(snapshot == 0 || common > snapshot);
            }
            other => prop_assert!(false, "{other:?}"),
        }
    }
}
