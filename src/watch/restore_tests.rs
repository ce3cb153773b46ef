use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::types::{SessionId, WallTime, WatchTarget};
use crate::watch::tests::{
    ANN, Watch, acl_of, created, data_set, deleted, fire, lines, path, permits, register, zxid,
};

use super::*;

const NOTHING: [&str; 0] = [];

/// The nodes of a small tree: path to (mzxid, pzxid).
type Nodes = BTreeMap<&'static str, (u64, u64)>;

fn stat(mzxid: u64, pzxid: u64) -> Stat {
    Stat {
        czxid: zxid(1),
        mzxid: zxid(mzxid),
        pzxid: zxid(pzxid),
        ctime: WallTime::default(),
        mtime: WallTime::default(),
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner: SessionId::NONE,
        data_length: 0,
        num_children: 0,
    }
}

fn to_restore(since: u64) -> WatchesToRestore {
    WatchesToRestore { since: zxid(since), ..WatchesToRestore::default() }
}

fn restore(watches: &mut Watches, to_restore: &WatchesToRestore, nodes: &Nodes) -> Vec<String> {
    let lookup = |text: &str| nodes.get(text).map(|(mzxid, pzxid)| (stat(*mzxid, *pzxid), acl_of(text)));
    let mut events = Vec::new();
    watches.restore(ANN, to_restore, &lookup, &mut |_, acl| permits(acl), &mut events);
    lines(&events)
}

#[test]
fn scn_55_lost_data_watch_fires_or_is_registered_again() {
    let nodes = Nodes::from([("/same", (5, 9)), ("/newer", (6, 1))]);
    let mut watches = Watches::new();
    let to_restore =
        WatchesToRestore { data: vec![path("/same"), path("/newer"), path("/gone")], ..to_restore(5) };
    assert_eq!(
        restore(&mut watches, &to_restore, &nodes),
        ["ann DataChanged /newer @0", "ann Deleted /gone @0"]
    );
    assert_eq!(watches.count(), 1);
    assert!(watches.has(ANN, "/same", WatchTarget::Data));
}

#[test]
fn scn_55_lost_existence_watch_fires_or_is_registered_again() {
    let nodes = Nodes::from([("/there", (1, 1))]);
    let mut watches = Watches::new();
    let to_restore = WatchesToRestore { exist: vec![path("/there"), path("/absent")], ..to_restore(5) };
    assert_eq!(restore(&mut watches, &to_restore, &nodes), ["ann Created /there @0"]);
    assert_eq!(watches.count(), 1);
    assert_eq!(lines(&fire(&mut watches, &[created(7, "/absent")])), ["ann Created /absent @7"]);
}

#[test]
fn scn_55_lost_child_watch_fires_or_is_registered_again() {
    let nodes = Nodes::from([("/same", (9, 5)), ("/newer", (1, 6))]);
    let mut watches = Watches::new();
    let to_restore =
        WatchesToRestore { child: vec![path("/same"), path("/newer"), path("/gone")], ..to_restore(5) };
    assert_eq!(
        restore(&mut watches, &to_restore, &nodes),
        ["ann ChildrenChanged /newer @0", "ann Deleted /gone @0"]
    );
    assert_eq!(watches.count(), 1);
    assert!(watches.has(ANN, "/same", WatchTarget::Children));
}

#[test]
fn scn_55_persistent_watches_are_registered_again_without_an_event() {
    let nodes = Nodes::from([("/a", (9, 9))]);
    let mut watches = Watches::new();
    let to_restore = WatchesToRestore {
        persistent: vec![path("/a"), path("/gone")],
        recursive: vec![path("/a"), path("/gone")],
        ..to_restore(5)
    };
    assert_eq!(restore(&mut watches, &to_restore, &nodes), NOTHING);
    assert_eq!(watches.count(), 4);
    assert_eq!(lines(&fire(&mut watches, &[data_set(10, "/a")])), ["ann DataChanged /a @10"]);
}

#[test]
fn guessed_paths_reveal_nothing_without_read_permission() {
    let nodes = Nodes::from([("/secret", (9, 9))]);
    let mut watches = Watches::new();
    let all = || vec![path("/secret")];
    let to_restore = WatchesToRestore { data: all(), exist: all(), child: all(), ..to_restore(0) };
    assert_eq!(restore(&mut watches, &to_restore, &nodes), NOTHING);
    assert_eq!(watches.count(), 0, "the watches are used up, although the client receives no event");
}

#[test]
fn path_that_is_listed_twice_is_one_watch() {
    let mut watches = Watches::new();
    let to_restore = WatchesToRestore { data: vec![path("/gone"); 3], ..to_restore(5) };
    assert_eq!(restore(&mut watches, &to_restore, &Nodes::new()), ["ann Deleted /gone @0"]);
}

#[test]
fn restored_watch_that_is_already_registered_is_one_watch() {
    let nodes = Nodes::from([("/a", (1, 1))]);
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/a", Watch::Data);
    restore(&mut watches, &WatchesToRestore { data: vec![path("/a")], ..to_restore(5) }, &nodes);
    assert_eq!(watches.count(), 1);
    assert_eq!(lines(&fire(&mut watches, &[deleted(6, "/a")])), ["ann Deleted /a @6"]);
}

proptest! {
    /// Invariants 33 and 34: after a lost connection, each one-shot watch either fires for a change that happened
    /// meanwhile, or is registered again. Exactly one of the two happens.
    #[test]
    fn inv_33_lost_watch_fires_or_is_registered_again(
        nodes in proptest::collection::btree_map(
            prop::sample::select(vec!["/a", "/a/b", "/c"]), (1u64..10, 1u64..10), 0..4),
        since in 0u64..10,
    ) {
        let paths = ["/a", "/a/b", "/c"];
        for kind in 0..3 {
            let mut watches = Watches::new();
            let all: Vec<_> = paths.into_iter().map(path).collect();
            let to_restore = match kind {
                0 => WatchesToRestore { data: all, ..to_restore(since) },
                1 => WatchesToRestore { exist: all, ..to_restore(since) },
                _ => WatchesToRestore { child: all, ..to_restore(since) },
            };
            let events = restore(&mut watches, &to_restore, &nodes);
            for text in paths {
                let changed = match (kind, nodes.get(text)) {
                    (0, Some((mzxid, _))) => *mzxid > since,
                    (2, Some((_, pzxid))) => *pzxid > since,
                    (1, node) => node.is_some(),
                    (_, None) => true,
                    _ => unreachable!(),
                };
                let fired = events.iter().filter(|line| line.contains(&format!(" {text} "))).count();
                prop_assert_eq!(fired, usize::from(changed));
                prop_assert_eq!(watches.has(ANN, text, WatchTarget::Any), !changed);
            }
        }
    }
}
