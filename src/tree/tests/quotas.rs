use proptest::collection::vec;
use proptest::prelude::*;

use super::super::quota::Usage;
use super::*;

fn with_quota(limits: &'static str) -> TestLeader {
    let mut leader = TestLeader::new();
    leader.create("/app");
    leader.create("/zookeeper/quota/app");
    leader.write(&create_with("/zookeeper/quota/app/zookeeper_limits", limits)).unwrap();
    leader.create("/zookeeper/quota/app/zookeeper_stats");
    leader
}

fn shown(leader: &TestLeader) -> String {
    match leader.read(&Read::Get { path: "/zookeeper/quota/app/zookeeper_stats".into() }) {
        Ok(ReadResult::Data { data: Some(data), .. }) => String::from_utf8(data.to_vec()).unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_hard_count_is_never_exceeded() {
    let mut leader = with_quota("count=1,bytes=-1=;byteHardLimit=-1;countHardLimit=3");
    leader.create("/app/a");
    leader.create("/app/a/b");
    assert_eq!(leader.refused(&create("/app/c", CreateMode::PERSISTENT)), ErrorCode::QuotaExceeded);
    leader.create("/elsewhere");
    leader.write(&delete("/app/a/b")).unwrap();
    leader.create("/app/c");
    assert_eq!(leader.outstanding.soft_quota_exceeded(), 3, "each create went over the soft limit");
    assert_eq!(shown(&leader), "count=3,bytes=0");
}

#[test]
fn hard_bytes_count_all_data_below_and_shrinking_is_always_allowed() {
    let mut leader = with_quota("byteHardLimit=10");
    leader.write(&create_with("/app/a", "12345678")).unwrap();
    assert_eq!(leader.refused(&create_with("/app/b", "123")), ErrorCode::QuotaExceeded);
    leader.write(&create_with("/app/b", "12")).unwrap();
    assert_eq!(leader.refused(&set("/app/b", "123")), ErrorCode::QuotaExceeded);
    leader.write(&set("/zookeeper/quota/app/zookeeper_limits", "byteHardLimit=3")).unwrap();
    leader.write(&set("/app/a", "1234567")).unwrap();
    assert_eq!(leader.refused(&set("/app/a", "12345678")), ErrorCode::QuotaExceeded);
    assert_eq!(shown(&leader), "count=3,bytes=9");
    // The quota is checked before the version.
    let stale = Write::SetData {
        path: "/app/a".into(),
        data: Some(Bytes::from_static(b"123456789")),
        expected: ExpectedVersion::Exactly(77),
    };
    assert_eq!(leader.refused(&stale), ErrorCode::QuotaExceeded);
    leader.write(&delete("/zookeeper/quota/app/zookeeper_limits")).unwrap();
    leader.write(&set("/app/a", "1234567890")).unwrap();
}

#[test]
fn outstanding_writes_count_toward_quotas() {
    let mut leader = with_quota("countHardLimit=2");
    let mut prepare = |counter, write: &Write| {
        leader
            .tree
            .prepare(&mut leader.outstanding, &anyone(), zxid(counter), leader.time, write)
            .map_err(|refusal| refusal.code)
    };
    assert!(prepare(20, &create("/app/a", CreateMode::PERSISTENT)).is_ok());
    assert_eq!(prepare(21, &create("/app/b", CreateMode::PERSISTENT)), Err(ErrorCode::QuotaExceeded));
    let exchange = [
        delete("/app/a"),
        create("/app/b", CreateMode::PERSISTENT),
        create("/app/c", CreateMode::PERSISTENT),
    ];
    assert_eq!(prepare(22, &Write::Multi(exchange.to_vec())), Err(ErrorCode::QuotaExceeded));
    assert!(prepare(23, &Write::Multi(exchange[..2].to_vec())).is_ok());
    // A change of the limit may itself be outstanding.
    assert!(prepare(24, &set("/zookeeper/quota/app/zookeeper_limits", "countHardLimit=3")).is_ok());
    assert!(prepare(25, &create("/app/c", CreateMode::PERSISTENT)).is_ok());
    assert_eq!(prepare(26, &create("/app/d", CreateMode::PERSISTENT)), Err(ErrorCode::QuotaExceeded));
    assert!(prepare(27, &delete_tree("/zookeeper/quota/app", 9)).is_ok());
    assert!(prepare(28, &create("/app/d", CreateMode::PERSISTENT)).is_ok());
}

#[test]
fn unenforced_hard_quotas_only_count_violations() {
    let mut leader = TestLeader::with_limits(TreeLimits { enforce_quota: false, ..TreeLimits::default() });
    leader.create("/zookeeper/quota/app");
    leader.write(&create_with("/zookeeper/quota/app/zookeeper_limits", "countHardLimit=0")).unwrap();
    leader.create("/app");
    assert_eq!(leader.outstanding.soft_quota_exceeded(), 1);
}

#[test]
fn refused_multi_does_not_count_as_an_exceeded_quota() {
    let mut leader = TestLeader::new();
    leader.create("/zookeeper/quota/app");
    leader.write(&create_with("/zookeeper/quota/app/zookeeper_limits", "count=1")).unwrap();
    leader.create("/app");
    let twice = Write::Multi(vec![create("/app/a", CreateMode::PERSISTENT); 2]);
    assert_eq!(leader.refused(&twice), ErrorCode::NodeExists);
    assert_eq!(leader.outstanding.soft_quota_exceeded(), 0);
    leader.create("/app/a");
    assert_eq!(leader.outstanding.soft_quota_exceeded(), 1);
}

#[test]
fn quota_on_the_root_excludes_the_zookeeper_subtree() {
    let mut leader = TestLeader::new();
    leader.create("/a");
    leader.write(&create_with("/zookeeper/quota/zookeeper_limits", "countHardLimit=3")).unwrap();
    leader.create("/a/b");
    leader.create("/zookeeper/more");
    assert_eq!(leader.refused(&create("/c", CreateMode::PERSISTENT)), ErrorCode::QuotaExceeded);
}

#[test]
fn nodes_below_the_quota_node_are_not_in_the_digest() {
    let mut leader = TestLeader::new();
    leader.create("/zookeeper/quota/app");
    let digest = leader.tree.digest();
    leader.create("/zookeeper/quota/app/zookeeper_stats");
    assert_eq!(leader.tree.digest(), digest);
    leader.create("/app");
    assert_ne!(leader.tree.digest(), digest);
}

#[test]
fn quotas_survive_a_snapshot() {
    let mut leader = with_quota("countHardLimit=3");
    leader.write(&create_with("/app/a", "123")).unwrap();
    let bytes = snapshot(&mut leader.tree, 100);
    leader.tree = restore(&bytes);
    assert_eq!(shown(&leader), "count=2,bytes=3");
    leader.create("/app/b");
    assert_eq!(leader.refused(&create("/app/c", CreateMode::PERSISTENT)), ErrorCode::QuotaExceeded);
    assert_eq!(shown(&leader), "count=3,bytes=3");
}

fn some_write() -> impl Strategy<Value = Write> {
    let target = prop_oneof![Just("/a"), Just("/a/b"), Just("/a/b/c"), Just("/d")];
    let quota = prop_oneof![
        Just("/zookeeper/quota/a"),
        Just("/zookeeper/quota/a/b"),
        Just("/zookeeper/quota/a/zookeeper_limits"),
        Just("/zookeeper/quota/a/b/zookeeper_limits"),
        Just("/zookeeper/quota/zookeeper_limits"),
        Just("/zookeeper/quota/a/zookeeper_stats"),
    ];
    let data = prop_oneof![Just(""), Just("1"), Just("12345")];
    let limits = prop_oneof![
        Just("countHardLimit=2"),
        Just("byteHardLimit=4"),
        Just("count=1"),
        Just("countHardLimit=3;byteHardLimit=6")
    ];
    let op = |path: &'static str, data: &'static str, kind: u8| match kind {
        0..=3 => create_with(path, data),
        4..=5 => set(path, data),
        6 => delete(path),
        _ => delete_tree(path, 9),
    };
    prop_oneof![
        2 => (target, data, 0..8_u8).prop_map(move |(path, data, kind)| op(path, data, kind)),
        1 => (quota, limits, 0..8_u8).prop_map(move |(path, data, kind)| op(path, data, kind)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn usage_is_exact_and_outstanding_writes_count_as_applied(
        writes in vec(prop_oneof![4 => some_write(), 1 => vec(some_write(), 1..5).prop_map(Write::Multi)], 1..60),
        depth in 0..10_usize,
    ) {
        let mut leader = TestLeader::new();
        let mut tree = Tree::new(TreeLimits::default());
        let mut outstanding = OutstandingChanges::new();
        let mut pending = std::collections::VecDeque::new();
        for write in &writes {
            let at_once = leader.write(write);
            match tree.prepare(&mut outstanding, &anyone(), leader.zxid, leader.time, write) {
                Ok(txn) => pending.push_back((leader.zxid, leader.time, txn, at_once)),
                Err(refusal) => prop_assert_eq!(at_once, Err(refusal)),
            }
            while pending.len() > depth {
                let (zxid, time, txn, expected) = pending.pop_front().unwrap();
                prop_assert_eq!(tree.apply(zxid, session(7), time, &txn, &mut Vec::new()), expected);
                outstanding.retire(zxid);
            }
            let nodes = contents(&leader.tree);
            for (target, ..) in nodes.iter().filter(|(path, ..)| !path.is_within("/zookeeper")) {
                let within = nodes.iter().filter(|(path, ..)| path.is_within(target.as_str()));
                let counted = within.filter(|(path, ..)| !path.is_within("/zookeeper"));
                let usage = counted.map(|(_, data, ..)| Usage::of_node(data.as_ref().map_or_default(Bytes::len)));
                let usage = usage.fold(Usage::default(), Usage::plus);
                prop_assert_eq!(leader.outstanding.usage(&leader.tree, target.as_str()), usage, "{}", target);
                prop_assert_eq!(outstanding.usage(&tree, target.as_str()), usage, "{}", target);
            }
        }
        for (zxid, time, txn, expected) in pending {
            prop_assert_eq!(tree.apply(zxid, session(7), time, &txn, &mut Vec::new()), expected);
            outstanding.retire(zxid);
        }
        prop_assert_eq!(contents(&tree), contents(&leader.tree));
        prop_assert_eq!(&tree.quotas, &leader.tree.quotas);
        let bytes = snapshot(&mut tree, 100);
        prop_assert_eq!(&restore(&bytes).quotas, &tree.quotas);
        prop_assert_eq!(contents(&restore(&bytes)), contents(&tree));
    }
}

/// Creates `/app`, which only the returned caller may use, and the open node for its quota.
fn with_protected_app() -> (TestLeader, Caller) {
    let mut leader = TestLeader::new();
    let ann = digest_caller(8, "ann:hash");
    leader.create("/app");
    leader.write_as(&ann, &set_acl("/app", Acl::creator_only())).unwrap();
    leader.create("/zookeeper/quota/app");
    (leader, ann)
}

#[test]
fn quota_needs_the_admin_permission_of_its_subtree() {
    let limits = "/zookeeper/quota/app/zookeeper_limits";
    let (mut leader, ann) = with_protected_app();
    let create = create_with(limits, "countHardLimit=1");
    for write in [
        create.clone(),
        set(limits, "countHardLimit=2"),
        set_acl(limits, Acl::open()),
        delete(limits),
        create.clone(),
        delete_tree(limits, 1),
        create,
        delete_tree("/zookeeper/quota/app", 2),
    ] {
        assert_eq!(leader.refused(&write), ErrorCode::NoAuth, "{write:?}");
        let multi = Write::Multi(vec![set("/", ""), write.clone()]);
        assert_eq!(leader.write(&multi), Err(Refusal { code: ErrorCode::NoAuth, operation: Some(1) }));
        leader.write_as(&ann, &write).unwrap();
    }
}

#[test]
fn quota_of_a_missing_node_needs_the_admin_permission_of_the_nearest_ancestor() {
    let (mut leader, ann) = with_protected_app();
    leader.create("/zookeeper/quota/app/later");
    let write = create_with("/zookeeper/quota/app/later/zookeeper_limits", "countHardLimit=0");
    assert_eq!(leader.refused(&write), ErrorCode::NoAuth);
    leader.write_as(&ann, &write).unwrap();
}

#[test]
fn quota_of_an_open_node_needs_the_admin_permission_of_all_its_descendants() {
    // With many nodes, the ACLs are checked before any node is visited.
    for (top, others) in [("", 0), ("/open", 0), ("/open", 50)] {
        let mut leader = TestLeader::new();
        let ann = digest_caller(8, "ann:hash");
        for path in ["/open", "/open/a", "/open/a/protected", "/zookeeper/quota/open"] {
            leader.create(path);
        }
        for number in 0..others {
            leader.create(&format!("/open/{number}"));
        }
        let limits = format!("/zookeeper/quota{top}/zookeeper_limits");
        leader.write(&create_with(&limits, "count=1")).unwrap();
        leader.write_as(&ann, &set_acl("/open/a/protected", Acl::creator_only())).unwrap();
        assert_eq!(leader.refused(&set(&limits, "countHardLimit=0")), ErrorCode::NoAuth);
        leader.write(&delete(&limits)).unwrap();
        let create = create_with(&limits, "countHardLimit=0");
        assert_eq!(leader.refused(&create), ErrorCode::NoAuth);
        leader.write_as(&ann, &create).unwrap();
    }
}

#[test]
fn quota_is_checked_against_the_acl_that_an_outstanding_write_sets() {
    let mut leader = with_quota("count=1");
    let mut prepare = |counter, write: &Write| {
        leader.tree.prepare(&mut leader.outstanding, &anyone(), zxid(counter), leader.time, write).err()
    };
    assert_eq!(prepare(20, &set_acl("/app", Acl::read_only())), None);
    assert_eq!(prepare(21, &delete("/zookeeper/quota/app/zookeeper_limits")), Some(ErrorCode::NoAuth.into()));
}
