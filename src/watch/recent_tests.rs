use proptest::prelude::*;

use crate::types::{AclEntry, Identity, Permissions};
use crate::watch::Watches;
use crate::watch::tests::{ANN, created, data_set, deleted, fire, lines, path, permits, zxid};

use super::*;

fn replay(recent: &RecentChanges, path: &str, mode: WatchMode, since: u64) -> Result<Vec<String>, Compacted> {
    let events = recent.replay(path, mode, zxid(since), &mut permits)?;
    Ok(lines(&events.into_iter().map(|event| (ANN, event)).collect::<Vec<_>>()))
}

fn filled(capacity: usize) -> RecentChanges {
    let mut recent = RecentChanges::new(capacity);
    recent.record(&mut vec![created(1, "/a")]);
    recent.record(&mut vec![created(2, "/a/x"), data_set(2, "/a")]);
    recent.record(&mut vec![]);
    recent.record(&mut vec![data_set(4, "/a/x")]);
    recent.record(&mut vec![deleted(5, "/a/x")]);
    recent
}

#[test]
fn resumed_watch_receives_the_events_that_it_missed() {
    let recent = filled(100);
    assert_eq!(
        replay(&recent, "/a", WatchMode::Persistent, 1).unwrap(),
        ["ann ChildrenChanged /a @2", "ann DataChanged /a @2", "ann ChildrenChanged /a @5"]
    );
    assert_eq!(
        replay(&recent, "/a", WatchMode::PersistentRecursive, 1).unwrap(),
        ["ann Created /a/x @2", "ann DataChanged /a @2", "ann DataChanged /a/x @4", "ann Deleted /a/x @5"]
    );
    assert!(replay(&recent, "/a", WatchMode::Persistent, 5).unwrap().is_empty());
    assert!(replay(&recent, "/a", WatchMode::Persistent, 99).unwrap().is_empty());
}

#[test]
fn transaction_is_stored_completely_or_not_at_all() {
    let recent = filled(3);
    assert_eq!(
        recent.compacted_through(),
        zxid(2),
        "only one of the two changes of transaction 2 would fit, so both are evicted"
    );
    assert_eq!(replay(&recent, "/a", WatchMode::Persistent, 1), Err(Compacted { through: zxid(2) }));
    assert_eq!(
        replay(&recent, "/a", WatchMode::PersistentRecursive, 2).unwrap(),
        ["ann DataChanged /a/x @4", "ann Deleted /a/x @5"]
    );
}

#[test]
fn transaction_larger_than_the_capacity_is_forgotten() {
    let mut recent = RecentChanges::new(2);
    recent.record(&mut vec![created(1, "/a")]);
    recent.record(&mut vec![created(2, "/b"), created(2, "/c"), created(2, "/d")]);
    assert_eq!(replay(&recent, "/", WatchMode::Persistent, 1), Err(Compacted { through: zxid(2) }));
    assert!(replay(&recent, "/", WatchMode::Persistent, 2).unwrap().is_empty());
}

#[test]
fn long_acls_shorten_the_history_and_usual_ones_do_not() {
    let stored_with = |entries: usize, id_len: usize| {
        let identity = Identity::new("x509", &"x".repeat(id_len));
        let acl = Acl::new(vec![AclEntry { permissions: Permissions::ALL, identity }; entries]);
        let mut recent = RecentChanges::new(100_000);
        for number in 1..=20_000 {
            recent.record(&mut vec![Change { acl: acl.clone(), ..deleted(number, "/a") }]);
        }
        recent.count_after(Zxid::ZERO)
    };
    assert_eq!(stored_with(5, 50), 20_000);
    assert_eq!(stored_with(1, 1 << 20), 8);
    assert_eq!(stored_with(1_024, 6), 75);
}

#[test]
fn changes_before_a_snapshot_are_forgotten() {
    let mut recent = filled(100);
    recent.reset(zxid(50));
    assert_eq!(replay(&recent, "/a", WatchMode::Persistent, 49), Err(Compacted { through: zxid(50) }));
    recent.record(&mut vec![data_set(51, "/a")]);
    assert_eq!(replay(&recent, "/a", WatchMode::Persistent, 50).unwrap(), ["ann DataChanged /a @51"]);
}

#[test]
fn changes_without_read_permission_are_not_replayed() {
    let mut recent = RecentChanges::new(10);
    recent.record(&mut vec![created(1, "/a/secret")]);
    recent.record(&mut vec![created(2, "/a/secret/x")]);
    assert_eq!(
        replay(&recent, "/a", WatchMode::PersistentRecursive, 0).unwrap(),
        ["ann Created /a/secret/x @2"]
    );
    assert_eq!(replay(&recent, "/a", WatchMode::Persistent, 0).unwrap(), ["ann ChildrenChanged /a @1"]);
    assert!(replay(&recent, "/a/secret", WatchMode::Persistent, 0).unwrap().is_empty());
}

proptest! {
    /// A resumed watch receives the same events as one that was never interrupted.
    #[test]
    fn replay_returns_the_events_of_a_live_watch(
        transactions in prop::collection::vec(
            prop::collection::vec(
                (0u8..3, prop::sample::select(vec!["/", "/a", "/ab", "/a/b", "/a/secret", "/a/b/c"])), 0..4),
            0..20),
        recursive in any::<bool>(),
        at in prop::sample::select(vec!["/", "/a", "/a/b"]),
        since in 0u64..20,
        capacity in 0usize..40,
    ) {
        let mode = if recursive { WatchMode::PersistentRecursive } else { WatchMode::Persistent };
        let mut recent = RecentChanges::new(capacity);
        let mut watches = Watches::new();
        watches.watch_persistently(ANN, &path(at), mode);
        let mut live = Vec::new();
        let mut changes_after = 0;
        for (number, transaction) in (1u64..).zip(transactions) {
            let mut changes: Vec<_> = transaction
                .into_iter()
                .map(|(kind, path)| match kind {
                    0 => created(number, path),
                    1 => deleted(number, path),
                    _ => data_set(number, path),
                })
                .collect();
            let events = fire(&mut watches, &changes);
            if number > since {
                live.extend(events);
                changes_after += changes.len();
            }
            recent.record(&mut changes);
        }
        match replay(&recent, at, mode, since) {
            Ok(replayed) => prop_assert_eq!(replayed, lines(&live)),
            Err(compacted) => prop_assert!(compacted.through > zxid(since)),
        }
        // As many changes are stored as fit, and no more.
        prop_assert_eq!(replay(&recent, at, mode, since).is_ok(), changes_after <= capacity);
    }
}
