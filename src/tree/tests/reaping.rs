use std::time::Duration;

use crate::types::{Lifetime, Ttl};

use super::*;

fn ttl(millis: u64) -> CreateMode {
    CreateMode {
        lifetime: Lifetime::Ttl(Ttl::new(Duration::from_millis(millis)).unwrap()),
        sequential: false,
    }
}

fn nodes_to_reap(leader: &TestLeader, millis: i64) -> Vec<String> {
    leader
        .tree
        .nodes_to_reap(WallTime::from_millis(millis), 100)
        .iter()
        .map(|path| path.as_str().to_owned())
        .collect()
}

#[test]
fn container_is_removed_after_its_last_child_but_not_before_its_first() {
    let container_grace = Duration::from_millis(500);
    let mut leader = TestLeader::with_limits(TreeLimits { container_grace, ..TreeLimits::default() });
    leader.write(&create("/c", CreateMode::CONTAINER)).unwrap();
    assert_eq!(leader.stat("/c").ephemeral_owner, SessionId::NONE);
    assert_eq!(leader.tree.next_reap_time(), None);
    leader.create("/c/x");
    assert_eq!(leader.tree.next_reap_time(), None);
    leader.write(&delete("/c/x")).unwrap();
    let emptied = leader.time.as_millis();
    assert_eq!(leader.tree.next_reap_time(), Some(WallTime::from_millis(emptied + 500)));
    assert!(nodes_to_reap(&leader, emptied + 499).is_empty());
    assert_eq!(nodes_to_reap(&leader, emptied + 500), ["/c"]);
    leader.create("/c/y");
    assert!(nodes_to_reap(&leader, emptied + 500).is_empty());
    leader.write(&delete("/c/y")).unwrap();
    leader.time = WallTime::from_millis(leader.time.as_millis() + 500);
    let copy = restore(&snapshot(&mut leader.tree, 50));
    assert_eq!(copy.digest(), leader.tree.digest());
    leader.advance();
    let txn =
        leader.tree.prepare_reap(&mut leader.outstanding, leader.zxid, leader.time, &path("/c")).unwrap();
    assert_eq!(
        leader.tree.prepare_reap(&mut leader.outstanding, leader.zxid, leader.time, &path("/c")),
        None
    );
    leader.apply(SessionId::NONE, &txn).unwrap();
    assert!(!leader.has("/c"));
    assert_eq!(leader.tree.next_reap_time(), None);
}

#[test]
fn ttl_node_is_removed_when_its_data_is_older_than_the_ttl() {
    let mut leader = TestLeader::new();
    let stat = match leader.write(&create("/t", ttl(100))).unwrap() {
        WriteResult::Created { stat, .. } => stat,
        other => panic!("{other:?}"),
    };
    assert_eq!(stat.ephemeral_owner, SessionId::NONE);
    let born = leader.time.as_millis();
    assert!(nodes_to_reap(&leader, born + 100).is_empty());
    assert_eq!(nodes_to_reap(&leader, born + 101), ["/t"]);
    leader.write(&set("/t", "")).unwrap();
    assert!(nodes_to_reap(&leader, born + 101).is_empty());
    assert_eq!(leader.tree.next_reap_time(), Some(WallTime::from_millis(leader.time.as_millis() + 101)));
    leader.create("/t/child");
    assert_eq!(leader.tree.next_reap_time(), None);
    leader.write(&delete("/t/child")).unwrap();
    assert_eq!(
        leader.tree.next_reap_time(),
        Some(WallTime::from_millis(born + 10 + 101)),
        "creating and deleting a child must not restart the TTL"
    );
}

#[test]
fn outstanding_writes_keep_a_node_from_being_reaped() {
    let mut leader = TestLeader::new();
    leader.write(&create("/t", ttl(5))).unwrap();
    let late = WallTime::from_millis(leader.time.as_millis() + 1_000);
    assert_eq!(nodes_to_reap(&leader, late.as_millis()), ["/t"]);
    leader.advance();
    leader.tree.prepare(&mut leader.outstanding, &anyone(), leader.zxid, late, &set("/t", "x")).unwrap();
    assert_eq!(leader.tree.prepare_reap(&mut leader.outstanding, leader.zxid, late, &path("/t")), None);
    let later = WallTime::from_millis(late.as_millis() + 6);
    leader
        .tree
        .prepare(
            &mut leader.outstanding,
            &anyone(),
            leader.zxid,
            late,
            &create("/t/x", CreateMode::PERSISTENT),
        )
        .unwrap();
    assert_eq!(leader.tree.prepare_reap(&mut leader.outstanding, leader.zxid, later, &path("/t")), None);
    for never in ["/", "/missing", "/zookeeper"] {
        assert_eq!(leader.tree.prepare_reap(&mut leader.outstanding, leader.zxid, later, &path(never)), None);
    }
}

#[test]
fn due_nodes_are_listed_by_time_up_to_the_limit() {
    let mut leader = TestLeader::new();
    for (name, millis) in [("/late", 300), ("/soon", 100), ("/middle", 200)] {
        leader.write(&create(name, ttl(millis))).unwrap();
    }
    assert_eq!(nodes_to_reap(&leader, i64::MAX), ["/soon", "/middle", "/late"]);
    assert_eq!(leader.tree.nodes_to_reap(WallTime::from_millis(i64::MAX), 2).len(), 2);
    let copy = restore(&snapshot(&mut leader.tree, 50));
    assert_eq!(
        copy.nodes_to_reap(WallTime::from_millis(i64::MAX), 9),
        leader.tree.nodes_to_reap(WallTime::from_millis(i64::MAX), 9)
    );
}
