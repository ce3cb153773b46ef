//! The limits on the size and the cost of requests.

use crate::types::RequestPath;

use super::super::node::{Kind, NewNode};
use super::*;

#[test]
fn data_limit_applies_to_one_write_and_to_a_whole_multi() {
    let mut leader = TestLeader::with_limits(TreeLimits { data_len: 4, ..TreeLimits::default() });
    assert_eq!(leader.refused(&create_with("/a", "12345")), ErrorCode::BadArguments);
    leader.write(&create_with("/a", "1234")).unwrap();
    assert_eq!(leader.refused(&set("/a", "12345")), ErrorCode::BadArguments);
    let both = Write::Multi(vec![create_with("/b", "123"), create_with("/c", "12")]);
    assert_eq!(leader.write(&both), Err(Refusal { code: ErrorCode::BadArguments, operation: Some(1) }));
    assert!(!leader.has("/b") && leader.outstanding.is_empty());
}

#[test]
fn small_data_limit_spares_only_the_nodes_with_the_members() {
    let limits = TreeLimits { data_len: 4, ..TreeLimits::default() };
    assert!(limits.allows_data("/zookeeper/replicas", 64 << 10));
    assert!(!limits.allows_data("/zookeeper/replicas", (64 << 10) + 1));

    let mut leader = TestLeader::with_limits(limits);
    leader.write(&create_with("/zookeeper/replicas", "12345")).unwrap();
    assert_eq!(leader.refused(&create_with("/zookeeper/other", "12345")), ErrorCode::BadArguments);
    let both = Write::Multi(vec![set("/zookeeper/replicas", "12345"), create_with("/a", "1")]);
    assert_eq!(leader.write(&both), Err(Refusal { code: ErrorCode::BadArguments, operation: Some(1) }));
}

#[test]
fn read_multi_answers_each_read_and_limits_their_number() {
    let mut leader = TestLeader::with_limits(TreeLimits { multi_reads: 3, ..TreeLimits::default() });
    leader.create("/a");
    let get = |path: &str| Read::Exists { path: path.into() };
    let multi = Read::Multi(vec![get("/a"), get("/b"), Read::Multi(Vec::new())]);
    let expected =
        vec![Ok(ReadResult::Stat(leader.stat("/a"))), Err(ErrorCode::NoNode), Err(ErrorCode::BadArguments)];
    assert_eq!(leader.read(&multi), Ok(ReadResult::Multi(expected)));
    assert_eq!(leader.read(&Read::Multi(vec![get("/a"); 4])), Err(ErrorCode::BadArguments));
}

#[test]
fn read_multi_limits_the_size_of_all_results_but_single_reads_are_unlimited() {
    let mut leader = TestLeader::with_limits(TreeLimits { multi_read_bytes: 100, ..TreeLimits::default() });
    leader.create("/p");
    leader.write(&create_with("/p/forty", "a text of forty bytes, no more, no less.")).unwrap();
    leader.write(&create("/p/ephemeral", CreateMode::EPHEMERAL)).unwrap();
    let path = RequestPath::from("/p");
    let child = RequestPath::from("/p/forty");
    // Sizes: "forty" and "ephemeral" have 14 letters together, "world:anyone" 11, "/p/ephemeral" 12.
    for (read, bytes) in [
        (Read::Get { path: child }, 40),
        (Read::Children { path: path.clone() }, 14 + 2 * 16),
        (Read::ChildrenPage { path: path.clone(), after: None, limit: 1 }, 5 + 16),
        (Read::Acl { path: path.clone() }, 11 + 16),
        (Read::Ephemerals { prefix: path }, 12 + 16),
    ] {
        let fit = 100 / bytes;
        let most = leader.read(&Read::Multi(vec![read.clone(); fit]));
        assert_eq!(most, Ok(ReadResult::Multi(vec![leader.read(&read); fit])), "{fit} of {read:?}");
        let refused = leader.read(&Read::Multi(vec![read.clone(); fit + 1]));
        assert_eq!(refused, Err(ErrorCode::BadArguments), "{} of {read:?}", fit + 1);
        leader.tree.limits.multi_read_bytes = 1;
        assert!(leader.read(&read).is_ok(), "{read:?} should succeed outside a multi");
        leader.tree.limits.multi_read_bytes = 100;
    }
    // A failed read adds no bytes to the total. But if the limit is exceeded, the whole request is refused, including
    // earlier results.
    let nothing = Read::Get { path: "/none".into() };
    assert!(leader.read(&Read::Multi(vec![nothing.clone(); 1_000])).is_ok());
    let mut reads = vec![nothing];
    reads.extend(vec![Read::Get { path: "/p/forty".into() }; 3]);
    assert_eq!(leader.read(&Read::Multi(reads)), Err(ErrorCode::BadArguments));
}

#[test]
fn read_multi_returns_the_largest_data_once_but_not_many_times() {
    let mut leader = TestLeader::new();
    let data = Some(Bytes::from(vec![7; 1 << 20]));
    let write = Write::Create { path: "/a".into(), data, acl: Acl::open(), mode: CreateMode::PERSISTENT };
    leader.write(&write).unwrap();
    let get = Read::Get { path: "/a".into() };
    assert!(leader.read(&Read::Multi(vec![get.clone()])).is_ok());
    // Compare only the error, so that a failing assertion does not print the huge answer.
    assert_eq!(leader.read(&Read::Multi(vec![get; 16_384])).err(), Some(ErrorCode::BadArguments));
}

#[test]
fn visited_nodes_are_counted_even_if_the_read_fails() {
    let mut leader = TestLeader::new();
    leader.create("/a");
    for number in 0..100 {
        leader.write(&create(&format!("/a/{number}"), CreateMode::EPHEMERAL)).unwrap();
    }
    let visited = |leader: &TestLeader, read: &Read| {
        let mut visited = 0;
        let result = leader.tree.read_counting(&anyone(), read, &mut visited);
        assert_eq!(result, leader.read(read));
        (visited, result.is_ok())
    };
    let children = Read::Children { path: "/a".into() };
    let below = Read::CountDescendants { path: "/a".into() };
    assert_eq!(visited(&leader, &Read::Get { path: "/a".into() }), (1, true));
    assert_eq!(visited(&leader, &Read::Get { path: "/none".into() }), (1, false));
    assert_eq!(visited(&leader, &children), (101, true));
    assert_eq!(visited(&leader, &Read::ChildrenPage { path: "/a".into(), after: None, limit: 7 }), (8, true));
    assert_eq!(visited(&leader, &below), (1, true), "counting descendants must not visit them");
    assert_eq!(visited(&leader, &Read::CountDescendants { path: "/".into() }), (1, true));
    assert_eq!(
        visited(&leader, &Read::Ephemerals { prefix: "/none".into() }),
        (401, true),
        "all ephemerals are visited, even if no path has the prefix"
    );
    assert_eq!(
        visited(&leader, &Read::Multi(vec![children.clone(), below, Read::Multi(vec![])])),
        (103, true)
    );

    leader.tree.limits.multi_read_bytes = 4_000;
    assert_eq!(
        visited(&leader, &Read::Multi(vec![children; 4])),
        (203, false),
        "the multi should stop at its third read, which exceeds `multi_read_bytes`"
    );
}

#[test]
fn path_of_half_a_million_elements_is_refused() {
    let mut leader = TestLeader::new();
    let long = "/a".repeat(500_000);
    assert_eq!(leader.refused(&create(&long, CreateMode::PERSISTENT)), ErrorCode::TooExpensive);
    assert_eq!(leader.refused(&delete(&long)), ErrorCode::TooExpensive);
    assert_eq!(leader.read(&Read::Get { path: long.as_str().into() }), Err(ErrorCode::NoNode));
    assert!(leader.tree.lookup(&long).is_none());
}

#[test]
fn path_that_is_both_long_and_deep_is_refused() {
    let mut leader = TestLeader::new();
    let name = format!("/{}", "n".repeat(55));
    assert_eq!(leader.refused(&delete(&name.repeat(500))), ErrorCode::NoNode);
    assert_eq!(leader.refused(&delete(&name.repeat(7_000))), ErrorCode::TooExpensive);
}

#[test]
fn longest_sequential_node_that_can_be_created_can_be_deleted() {
    let mut leader = TestLeader::with_limits(TreeLimits { request_work: 3_000, ..TreeLimits::default() });
    for depth in 1..=600 {
        leader.create(&"/d".repeat(depth));
    }
    let mode = CreateMode { sequential: true, ..CreateMode::PERSISTENT };
    let longest = (1..=5_000).rev().find_map(|len| {
        leader.write(&create(&format!("{}/{}", "/d".repeat(600), "n".repeat(len)), mode)).ok()
    });
    let Some(WriteResult::Created { path, .. }) = longest else { panic!("{longest:?}") };
    assert!(path.name().len() < 5_000, "the longest names tried should have been refused");
    leader.write(&delete(path.as_str())).unwrap();
}

#[test]
fn many_outstanding_changes_limit_a_multi_of_recursive_deletes_but_not_a_single_one() {
    let mut leader = TestLeader::with_limits(TreeLimits { request_work: 100, ..TreeLimits::default() });
    let mut prepare = |write: &Write| {
        leader.advance();
        let prepared =
            leader.tree.prepare(&mut leader.outstanding, &anyone(), leader.zxid, leader.time, write);
        prepared.err().map(|refusal| refusal.code)
    };
    for number in 0..2_000 {
        assert_eq!(prepare(&create(&format!("/{number}"), CreateMode::PERSISTENT)), None);
    }
    let [first, second] = ["/0", "/1"].map(|path| Write::DeleteTree { path: path.into(), limit: 1 });
    assert_eq!(prepare(&Write::Multi(vec![first.clone(), second])), Some(ErrorCode::TooExpensive));
    assert_eq!(prepare(&first), None);
}

#[test]
fn ephemerals_with_very_long_paths_are_not_listed() {
    let mut leader = TestLeader::new();
    let parent = format!("/{}", "p".repeat(900_000));
    leader.create(&parent);
    for number in 0..19 {
        leader.write(&create(&format!("{parent}/{number}"), CreateMode::EPHEMERAL)).unwrap();
    }
    let list = |leader: &TestLeader, prefix: &str| leader.read(&Read::Ephemerals { prefix: prefix.into() });
    assert_eq!(list(&leader, "/").err(), Some(ErrorCode::BadArguments));
    assert_eq!(list(&leader, "/other"), Ok(ReadResult::Ephemerals(Vec::new())));
    leader.tree.limits.request_work = 30_000;
    assert_eq!(list(&leader, "/other"), Err(ErrorCode::TooExpensive));
}

#[test]
fn every_multi_of_ordinary_paths_that_fits_a_request_of_zookeeper_is_accepted() {
    // Short names and operations without data give the most work for each byte.
    for depth in [1, 8, 50] {
        let mut leader = TestLeader::new();
        for depth in 1..=depth {
            leader.create(&"/d".repeat(depth));
        }
        let node = "/d".repeat(depth);
        // `other_bytes` is the size of an operation in ZooKeeper's protocol, without its path.
        let mut fill = |other_bytes: usize, write: &dyn Fn(usize) -> Write| {
            let writes = (0..(1 << 20) / (other_bytes + node.len())).map(write).collect();
            assert_eq!(leader.write(&Write::Multi(writes)).err(), None, "depth {depth}");
        };
        fill(17, &|_| check(&node, ExpectedVersion::Any));
        fill(21, &|_| set(&node, ""));
        // Deletes and creates take turns, so they have the mean of their sizes.
        fill(32, &|n| if n % 2 == 0 { delete(&node) } else { create(&node, CreateMode::PERSISTENT) });
    }
}

#[test]
fn subtree_that_is_too_large_to_delete_is_not_visited() {
    let mut leader = TestLeader::with_limits(TreeLimits { request_work: 1_000, ..TreeLimits::default() });
    leader.create("/a");
    for number in 0..200 {
        leader.create(&format!("/a/{number}"));
    }
    let before = leader.tree.visits();
    assert_eq!(leader.refused(&delete_tree("/a", u32::MAX)), ErrorCode::TooExpensive);
    assert!(leader.tree.visits() - before < 20, "{}", leader.tree.visits() - before);
}

#[test]
fn deep_tree_is_read_saved_and_dropped_without_recursion() {
    let mut leader = TestLeader::new();
    let mut at = leader.tree.root;
    for _ in 0..50_000 {
        let new = NewNode { name: "d", data: None, kind: Kind::Persistent, zxid: zxid(1), time: leader.time };
        at = leader.tree.insert(at, new, &Acl::open()).unwrap();
    }
    // The loop above does not update the ancestors' quota usage, which would be slow. Restoring a snapshot computes the usage
    // of all nodes in one pass.
    let digest = leader.tree.digest();
    leader.tree = restore(&snapshot(&mut leader.tree, 1 << 16));
    assert_eq!(leader.read(&Read::CountDescendants { path: "/d".into() }), Ok(ReadResult::Count(49_999)));
    assert_eq!(leader.tree.digest(), digest);
}
