use std::assert_matches;

use crate::types::{AclEntry, ChangeKind, ChildCursor, Permissions};

use super::super::node::Revision;
use super::*;

#[test]
fn stat_after_create_and_set_is_the_same_as_in_zookeeper() {
    let mut leader = TestLeader::new();
    let Ok(WriteResult::Created { path, stat }) = leader.write(&create_with("/zkPro", "myData")) else {
        panic!()
    };
    let created = leader.zxid;
    let born = leader.time;
    let expected = Stat {
        czxid: created,
        mzxid: created,
        pzxid: created,
        ctime: born,
        mtime: born,
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner: SessionId::NONE,
        data_length: 6,
        num_children: 0,
    };
    assert_eq!((path.as_str(), stat), ("/zkPro", expected));
    let after = leader.write(&set("/zkPro", "myData123"));
    assert_eq!(leader.zxid, created.next().unwrap());
    let expected = Stat { mzxid: leader.zxid, mtime: leader.time, version: 1, data_length: 9, ..expected };
    assert_eq!(after, Ok(WriteResult::DataSet(expected)));
    let found = leader.read(&Read::Get { path: "/zkPro".into() });
    assert_eq!(found, Ok(ReadResult::Data { data: Some(Bytes::from_static(b"myData123")), stat: expected }));
}

#[test]
fn a_fresh_tree_has_the_reserved_nodes_only() {
    let leader = TestLeader::new();
    assert_eq!(leader.tree.len(), 4);
    // As in ZooKeeper, cversion is twice the number of created children minus the number of current children. Reserved
    // nodes do not count as created, so their parents have a negative cversion.
    assert_eq!((leader.stat("/").cversion, leader.stat("/").num_children), (-1, 1));
    assert_eq!((leader.stat("/zookeeper").cversion, leader.stat("/zookeeper").num_children), (-2, 2));
    assert_eq!(leader.tree.lookup("/zookeeper/config").unwrap().1, Acl::read_only());
    assert_eq!(leader.tree.digest(), TestLeader::new().tree.digest());
}

#[test]
fn reserved_nodes_are_never_deleted() {
    let mut leader = TestLeader::new();
    for path in ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"] {
        assert_eq!(leader.refused(&delete(path)), ErrorCode::BadArguments, "{path}");
        assert_eq!(leader.refused(&delete_tree(path, 100)), ErrorCode::BadArguments, "{path}");
        for txn in [Txn::Delete { path: super::path(path) }, Txn::DeleteTree { path: super::path(path) }] {
            assert!(leader.apply(session(7), &txn).is_err());
            assert!(leader.apply(session(7), &Txn::Multi(vec![Txn::Check, txn])).is_err());
        }
    }
    assert_eq!(leader.tree.digest(), TestLeader::new().tree.digest());
}

#[test]
fn stat_counts_children_but_not_grandchildren() {
    let mut leader = TestLeader::new();
    let born = leader.create("/a");
    leader.create("/a/b");
    let created = leader.zxid;
    leader.create("/a/b/c");
    let stat = leader.stat("/a");
    assert_eq!((stat.cversion, stat.num_children, stat.pzxid), (1, 1, created));
    assert_eq!((stat.mzxid, stat.mtime, stat.version), (born.mzxid, born.mtime, 0));
    leader.write(&delete("/a/b/c")).unwrap();
    leader.write(&delete("/a/b")).unwrap();
    let stat = leader.stat("/a");
    assert_eq!((stat.cversion, stat.num_children, stat.pzxid), (2, 0, leader.zxid));
}

#[test]
fn sequence_numbers_count_all_creates_of_the_parent_and_no_deletes() {
    let mut leader = TestLeader::new();
    leader.create("/q");
    let sequential = |leader: &mut TestLeader, prefix: &str| match leader
        .write(&create(prefix, CreateMode::PERSISTENT_SEQUENTIAL))
    {
        Ok(WriteResult::Created { path, .. }) => path.as_str().to_owned(),
        other => panic!("{other:?}"),
    };
    assert_eq!(sequential(&mut leader, "/q/n-"), "/q/n-0000000000");
    leader.create("/q/plain");
    assert_eq!(sequential(&mut leader, "/q/n-"), "/q/n-0000000002");
    leader.write(&delete("/q/n-0000000002")).unwrap();
    assert_eq!(sequential(&mut leader, "/q/"), "/q/0000000003");
    assert_eq!(sequential(&mut leader, "/"), "/0000000001");
}

#[test]
fn sequence_counter_does_not_wrap_at_32_bits() {
    let mut leader = TestLeader::new();
    leader.create("/q");
    let id = leader.tree.find("/q").unwrap();
    for (created, name) in [
        ((1_u64 << 31) - 1, "/q/n2147483647"),
        (1 << 31, "/q/n2147483648"),
        (1 << 32, "/q/n4294967296"),
        (10_000_000_000, "/q/n10000000000"),
    ] {
        leader.tree.slab.get_mut(id).extra_mut().created = created;
        let written = leader.write(&create("/q/n", CreateMode::PERSISTENT_SEQUENTIAL));
        assert_matches!(&written, Ok(WriteResult::Created { path, .. }) if path.as_str() == name);
    }
}

#[test]
fn versions_skip_minus_one() {
    let mut leader = TestLeader::new();
    leader.create("/a");
    let id = leader.tree.find("/a").unwrap();
    let node = leader.tree.slab.get_mut(id);
    node.set_data(None, Revision { version: -2, ..node.revision() });
    node.extra_mut().aversion = -2;
    leader.write(&set("/a", "x")).unwrap();
    leader.write(&set_acl("/a", Acl::open())).unwrap();
    let stat = leader.stat("/a");
    assert_eq!((stat.version, stat.aversion), (0, 0));
}

#[test]
fn create_reports_errors_in_zookeepers_order() {
    let mut leader = TestLeader::new();
    leader.create("/open");
    leader.write(&create("/open/e", CreateMode::EPHEMERAL)).unwrap();
    leader.create("/closed");
    leader.write(&set_acl("/closed", Acl::read_only())).unwrap();
    let bad_acl = |path: &str| Write::Create {
        path: path.into(),
        data: None,
        acl: Acl::new([]),
        mode: CreateMode::PERSISTENT,
    };
    let plain = |path: &str| create(path, CreateMode::PERSISTENT);
    for (write, expected) in [
        (bad_acl("no-slash"), ErrorCode::BadArguments),
        (bad_acl("/a\0b"), ErrorCode::BadArguments),
        (bad_acl("/missing/x"), ErrorCode::InvalidAcl),
        (plain("/missing/."), ErrorCode::NoNode),
        (plain("/closed/."), ErrorCode::NoAuth),
        (plain("/open/."), ErrorCode::BadArguments),
        (plain("/open/e"), ErrorCode::NodeExists),
        (plain("/open/e/x"), ErrorCode::NoChildrenForEphemerals),
        (plain("/open/e/\u{1}"), ErrorCode::BadArguments),
        (plain("/"), ErrorCode::NodeExists),
        (plain(""), ErrorCode::BadArguments),
        (plain("//x"), ErrorCode::BadArguments),
        (plain("/open/"), ErrorCode::BadArguments),
        (plain("x/y"), ErrorCode::NoNode),
    ] {
        assert_eq!(leader.refused(&write), expected, "{write:?}");
    }
    assert!(leader.outstanding.is_empty());
}

#[test]
fn invalid_path_is_bad_arguments_for_writes_and_no_node_for_reads() {
    let mut leader = TestLeader::new();
    leader.create("/a");
    for bad in [
        "",
        "a",
        "/a/",
        "//",
        "/a//b",
        "/./a",
        "/../a",
        "/a/.",
        "/a\u{1}",
        "/a\u{7f}",
        "/\u{e000}",
        "/\u{fffd}",
        "/😀",
    ] {
        for write in [
            delete(bad),
            delete_tree(bad, 9),
            set(bad, ""),
            set_acl(bad, Acl::open()),
            check(bad, ExpectedVersion::Any),
        ] {
            assert_eq!(leader.refused(&write), ErrorCode::BadArguments, "{write:?}");
        }
        for read in [
            Read::Get { path: bad.into() },
            Read::Exists { path: bad.into() },
            Read::Children { path: bad.into() },
        ] {
            assert_eq!(leader.read(&read), Err(ErrorCode::NoNode), "{read:?}");
        }
    }
    assert_eq!(leader.read(&Read::Exists { path: "/a\0".into() }), Err(ErrorCode::BadArguments));
    leader.create("/a..b");
    leader.create("/...");
}

#[test]
fn delete_reports_errors_in_zookeepers_order() {
    let mut leader = TestLeader::new();
    for path in ["/p", "/p/x", "/p/x/y", "/closed", "/closed/x"] {
        leader.create(path);
    }
    leader.write(&set_acl("/closed", Acl::read_only())).unwrap();
    let at = |path: &str, version| Write::Delete {
        path: path.into(),
        expected: ExpectedVersion::Exactly(version),
    };
    assert_eq!(leader.refused(&delete("/missing/x")), ErrorCode::NoNode);
    assert_eq!(leader.refused(&delete("/closed/missing")), ErrorCode::NoAuth);
    assert_eq!(leader.refused(&delete("/p/missing")), ErrorCode::NoNode);
    assert_eq!(leader.refused(&at("/p/x", 1)), ErrorCode::BadVersion);
    assert_eq!(leader.refused(&at("/p/x", 0)), ErrorCode::NotEmpty);
    assert_eq!(leader.write(&at("/p/x/y", 0)), Ok(WriteResult::Deleted));
}

#[test]
fn other_writes_report_errors_in_zookeepers_order() {
    let mut leader = TestLeader::new();
    leader.create("/a");
    leader.create("/closed");
    leader
        .write(&set_acl(
            "/closed",
            Acl::new([AclEntry { permissions: Permissions::CREATE, identity: Identity::anyone() }]),
        ))
        .unwrap();
    let set_at = |path: &str, version| Write::SetData {
        path: path.into(),
        data: None,
        expected: ExpectedVersion::Exactly(version),
    };
    let acl_at = |path: &str, acl, version| Write::SetAcl {
        path: path.into(),
        acl,
        expected: ExpectedVersion::Exactly(version),
    };
    for (write, expected) in [
        (set_at("/missing", 5), ErrorCode::NoNode),
        (set_at("/closed", 5), ErrorCode::NoAuth),
        (set_at("/a", 5), ErrorCode::BadVersion),
        (acl_at("/missing", Acl::new([]), 5), ErrorCode::InvalidAcl),
        (acl_at("/missing", Acl::open(), 5), ErrorCode::NoNode),
        (acl_at("/closed", Acl::open(), 5), ErrorCode::NoAuth),
        (acl_at("/a", Acl::open(), 5), ErrorCode::BadVersion),
        (check("/missing", ExpectedVersion::Exactly(5)), ErrorCode::NoNode),
        (check("/closed", ExpectedVersion::Exactly(5)), ErrorCode::NoAuth),
        (check("/a", ExpectedVersion::Exactly(5)), ErrorCode::BadVersion),
    ] {
        assert_eq!(leader.refused(&write), expected, "{write:?}");
    }
    assert_matches!(leader.write(&acl_at("/a", Acl::read_only(), 0)), Ok(WriteResult::AclSet(stat)) if stat.aversion == 1 && stat.version == 0);
}

#[test]
fn multi_sees_its_own_effects_and_is_atomic() {
    let mut leader = TestLeader::new();
    let all = Write::Multi(vec![
        create("/m", CreateMode::PERSISTENT),
        create("/m/s-", CreateMode::PERSISTENT_SEQUENTIAL),
        create("/m/s-", CreateMode::PERSISTENT_SEQUENTIAL),
        set("/m", "x"),
        check("/m", ExpectedVersion::Exactly(1)),
        delete("/m/s-0000000000"),
    ]);
    let Ok(WriteResult::Multi(results)) = leader.write(&all) else { panic!() };
    assert_eq!(results.len(), 6);
    assert_matches!(&results[2], WriteResult::Created { path, .. } if path.as_str() == "/m/s-0000000001");
    let stat = leader.stat("/m");
    assert_eq!([stat.czxid, stat.mzxid, stat.pzxid], [leader.zxid; 3]);
    assert_eq!((stat.version, stat.cversion, stat.num_children), (1, 3, 1));
    let digest = leader.tree.digest();
    let failing = Write::Multi(vec![
        create("/n", CreateMode::EPHEMERAL),
        delete("/m/s-0000000001"),
        delete("/missing"),
        set("/m", ""),
    ]);
    assert_eq!(leader.write(&failing), Err(Refusal { code: ErrorCode::NoNode, operation: Some(2) }));
    assert_eq!(leader.tree.digest(), digest);
    assert!(leader.outstanding.is_empty() && leader.close(session(7)).is_empty());
    let nested = Write::Multi(vec![Write::Multi(Vec::new())]);
    assert_eq!(leader.write(&nested), Err(Refusal { code: ErrorCode::MarshallingError, operation: Some(0) }));
    assert_eq!(leader.write(&Write::Multi(Vec::new())), Ok(WriteResult::Multi(Vec::new())));
}

#[test]
fn delete_tree_removes_children_first_in_one_transaction() {
    let mut leader = TestLeader::new();
    for path in ["/t", "/t/a", "/t/b", "/t/a/x", "/t/a/y", "/other"] {
        leader.create(path);
    }
    assert_eq!(leader.refused(&delete_tree("/t", 4)), ErrorCode::BadArguments);
    leader.changes.clear();
    assert_eq!(leader.write(&delete_tree("/t", 5)), Ok(WriteResult::TreeDeleted { count: 5 }));
    let gone: Vec<&str> = leader.changes.iter().map(|change| change.path.as_str()).collect();
    assert_eq!(gone, ["/t/a/x", "/t/a/y", "/t/a", "/t/b", "/t"]);
    assert!(
        leader
            .changes
            .iter()
            .all(|change| matches!(change.kind, ChangeKind::Deleted { .. }) && change.zxid == leader.zxid)
    );
    assert_eq!(leader.stat("/").pzxid, leader.zxid);
    assert!(leader.has("/other") && !leader.has("/t"));
}

#[test]
fn closing_a_session_deletes_its_ephemerals_including_outstanding_ones() {
    let mut leader = TestLeader::new();
    leader.create("/p");
    for name in ["/p/b", "/p/a", "/p/gone"] {
        leader.write(&create(name, CreateMode::EPHEMERAL)).unwrap();
    }
    leader.write_as(&digest_caller(8, "x:y"), &create("/p/other", CreateMode::EPHEMERAL)).unwrap();
    // Two outstanding transactions: one creates an ephemeral, the other deletes one.
    leader.advance();
    let first = leader.zxid;
    let made = leader
        .tree
        .prepare(
            &mut leader.outstanding,
            &anyone(),
            first,
            leader.time,
            &create("/late", CreateMode::EPHEMERAL),
        )
        .unwrap();
    leader.advance();
    let gone = leader
        .tree
        .prepare(&mut leader.outstanding, &anyone(), leader.zxid, leader.time, &delete("/p/gone"))
        .unwrap();
    let mut changes = Vec::new();
    let second = leader.zxid;
    leader.advance();
    let listed = leader.tree.prepare_close(&mut leader.outstanding, leader.zxid, session(7));
    assert_eq!(listed.iter().map(ZnodePath::as_str).collect::<Vec<_>>(), ["/late", "/p/a", "/p/b"]);
    assert!(leader.tree.prepare_close(&mut leader.outstanding, leader.zxid, session(7)).is_empty());
    leader.tree.apply(first, session(7), leader.time, &made, &mut changes).unwrap();
    leader.tree.apply(second, session(7), leader.time, &gone, &mut changes).unwrap();
    leader.apply(session(7), &Txn::CloseSession { ephemerals: listed.len() as u64 }).unwrap();
    assert_eq!(leader.tree.ephemeral_owners().len(), 1, "only session 8 should still own ephemerals");
    assert_eq!(leader.tree.ephemeral_owners().collect::<Vec<_>>(), [(session(8), 1)]);
    assert_eq!(leader.tree.ephemeral_count(), 1);
    assert_eq!(leader.stat("/p").pzxid, leader.zxid);
    assert!(leader.tree.ephemerals_of(session(7)).is_empty());
}

#[test]
fn transaction_that_does_not_fit_the_tree_changes_nothing() {
    let mut leader = TestLeader::new();
    leader.create("/a");
    leader.create("/a/b");
    leader.write(&create("/e", CreateMode::EPHEMERAL)).unwrap();
    let digest = leader.tree.digest();
    let changes = leader.changes.len();
    let made = |path: &str| Txn::Create {
        path: super::path(path),
        data: None,
        acl: Acl::open(),
        lifetime: crate::types::Lifetime::Persistent,
    };
    for txn in [
        made("/"),
        made("/a"),
        made("/x/y"),
        made("/e/x"),
        Txn::Delete { path: path("/a") },
        Txn::Delete { path: path("/x") },
        Txn::DeleteTree { path: path("/x") },
        Txn::SetData { path: path("/x"), data: None, version: 3 },
        Txn::SetAcl { path: path("/x"), acl: Acl::open(), version: 3 },
        Txn::DeleteEphemerals { paths: vec![path("/e"), path("/a")] },
        Txn::DeleteEphemerals { paths: vec![path("/e"), path("/e")] },
        Txn::Refused(Refusal { code: ErrorCode::NoAuth, operation: Some(3) }),
    ] {
        for txn in [txn.clone(), Txn::Multi(vec![made("/first"), txn.clone()]), Txn::Multi(vec![txn])] {
            assert!(leader.apply(session(7), &txn).is_err(), "{txn:?}");
            assert_eq!((leader.tree.digest(), leader.changes.len()), (digest, changes), "{txn:?}");
        }
    }
    assert!(!leader.has("/first"));
    for txn in [Txn::Check, Txn::Repeated] {
        assert_eq!(leader.apply(session(7), &txn), Ok(WriteResult::Checked));
    }
    assert_eq!(leader.tree.digest(), digest);
}

#[test]
fn child_pages_continue_where_the_previous_one_ended() {
    let mut leader = TestLeader::new();
    leader.create("/p");
    let names: Vec<String> = (0..25).map(|n| format!("{}", (n * 7) % 25)).collect();
    for name in &names {
        leader.create(&format!("/p/{name}"));
    }
    let page = |leader: &TestLeader, after| match leader.read(&Read::ChildrenPage {
        path: "/p".into(),
        after,
        limit: 10,
    }) {
        Ok(ReadResult::ChildrenPage { names, next, stat }) => {
            assert_eq!(stat, leader.stat("/p"));
            (names, next)
        }
        other => panic!("{other:?}"),
    };
    let mut seen = Vec::new();
    let (first, next) = page(&leader, None);
    seen.extend(first);
    // The next page is correct although two children of the first page are deleted, including its last child.
    leader.write(&delete(&format!("/p/{}", names[3]))).unwrap();
    leader.write(&delete(&format!("/p/{}", names[9]))).unwrap();
    leader.create("/p/new");
    let (second, next) = page(&leader, next);
    seen.extend(second);
    let (third, next) = page(&leader, next);
    seen.extend(third);
    assert_eq!(next, None);
    let mut expected = names;
    expected.push("new".into());
    assert_eq!(seen.iter().map(|name| name.to_string()).collect::<Vec<_>>(), expected);
    assert_eq!(page(&leader, Some(ChildCursor::new(u64::MAX))), (Vec::new(), None));
    let none = Read::ChildrenPage { path: "/p".into(), after: None, limit: 0 };
    assert_eq!(leader.read(&none), Err(ErrorCode::BadArguments));
}

#[test]
fn missing_data_differs_from_empty_data() {
    let mut leader = TestLeader::new();
    let data = |leader: &TestLeader| match leader.read(&Read::Get { path: "/a".into() }) {
        Ok(ReadResult::Data { data, .. }) => data,
        other => panic!("{other:?}"),
    };
    leader.create("/a");
    assert_eq!(data(&leader), Some(Bytes::new()));
    let digest = leader.tree.digest();
    let zxid = leader.zxid;
    let time = leader.time;
    let txn = Txn::SetData { path: path("/a"), data: None, version: 0 };
    leader.tree.apply(zxid, session(7), time, &txn, &mut leader.changes).unwrap();
    assert_eq!(data(&leader), None);
    assert_ne!(leader.tree.digest(), digest, "missing data and empty data must have different digests");
}

#[test]
fn data_size_counts_names_and_data() {
    let mut leader = TestLeader::new();
    let empty = leader.tree.approximate_data_size();
    leader.write(&create_with("/four", "12345")).unwrap();
    assert_eq!(leader.tree.approximate_data_size(), empty + 9);
    leader.write(&set("/four", "1")).unwrap();
    assert_eq!(leader.tree.approximate_data_size(), empty + 5);
    leader.write(&delete("/four")).unwrap();
    assert_eq!(leader.tree.approximate_data_size(), empty);
}
