use crate::types::{AclEntry, ChangeKind, ChildCursor, Permissions, RequestPath};

use super::super::node::{Kind, NewNode, Revision};
use super::*;

#[test]
fn stat_after_create_and_set_is_the_same_as_in_zookeeper() {
    let mut leader = TestLeader::new();
    let Ok(WriteResult::Created { path, stat }) = leader.write(&create_with("/zkPro", "myData")) else {
        panic!()
    };
    let (created, born) = (leader.zxid, leader.time);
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
    // nodes do not count as created, so their parents have a negative cversion. ZooKeeper's clients know this.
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
        assert!(
            matches!(&written, Ok(WriteResult::Created { path, .. }) if path.as_str() == name),
            "{written:?}"
        );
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
    assert!(
        matches!(leader.write(&acl_at("/a", Acl::read_only(), 0)), Ok(WriteResult::AclSet(stat)) if stat.aversion == 1 && stat.version == 0)
    );
}

#[test]
fn the_superuser_may_do_everything() {
    let mut leader = TestLeader::new();
    let root = Caller { session: session(9), identities: vec![Identity::new("super", "")] };
    assert_eq!(leader.refused(&set("/zookeeper/config", "x")), ErrorCode::NoAuth);
    assert!(leader.write_as(&root, &set("/zookeeper/config", "x")).is_ok());
}

#[test]
fn readers_see_acls_without_password_hashes_and_others_see_none() {
    let mut leader = TestLeader::new();
    let ann = digest_caller(1, "ann:secret");
    let read = AclEntry { permissions: Permissions::READ, identity: Identity::anyone() };
    let own = AclEntry { permissions: Permissions::ALL, identity: Identity::new("auth", "") };
    leader.create("/a");
    leader.write_as(&ann, &set_acl("/a", Acl::new([own.clone(), read]))).unwrap();
    let acl = |leader: &TestLeader, caller: &Caller| match leader
        .tree
        .read(caller, &Read::Acl { path: "/a".into() })
    {
        Ok(ReadResult::Acl { acl, .. }) => Ok(acl.entries()[0].identity.to_string()),
        Err(code) => Err(code),
        other => panic!("{other:?}"),
    };
    assert_eq!(acl(&leader, &ann).unwrap(), "digest:ann:secret");
    assert_eq!(acl(&leader, &anyone()).unwrap(), "digest:ann:x");
    leader.write_as(&ann, &set_acl("/a", Acl::new([own]))).unwrap();
    assert_eq!(acl(&leader, &anyone()), Err(ErrorCode::NoAuth));
    for read in [
        Read::Get { path: "/a".into() },
        Read::Exists { path: "/a".into() },
        Read::Children { path: "/a".into() },
    ] {
        assert_eq!(leader.read(&read), Err(ErrorCode::NoAuth));
    }
}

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
    assert!(matches!(&results[2], WriteResult::Created { path, .. } if path.as_str() == "/m/s-0000000001"));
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
fn delete_tree_needs_permission_for_every_node() {
    let mut leader = TestLeader::new();
    for path in ["/t", "/t/a", "/t/a/x"] {
        leader.create(path);
    }
    leader.write(&set_acl("/t/a", Acl::read_only())).unwrap();
    assert_eq!(leader.refused(&delete_tree("/t", 9)), ErrorCode::NoAuth);
    // Deleting a node needs DELETE permission on its parent, not on the node itself.
    leader.write(&delete_tree("/t/a/x", 9)).unwrap_err();
    leader.write(&set_acl("/t", Acl::open())).unwrap();
    assert!(leader.has("/t/a/x"));
}

#[test]
fn changes_contain_the_acls_that_decide_who_sees_them() {
    let mut leader = TestLeader::new();
    leader.create("/p");
    leader.write(&create("/p/c", CreateMode::PERSISTENT)).unwrap();
    leader.write(&set_acl("/p/c", Acl::read_only())).unwrap();
    leader.changes.clear();
    leader.write(&delete("/p/c")).unwrap();
    let expected = Change {
        zxid: leader.zxid,
        path: path("/p/c"),
        kind: ChangeKind::Deleted { parent_acl: Acl::open() },
        acl: Acl::read_only(),
    };
    assert_eq!(leader.changes, [expected]);
    leader.changes.clear();
    leader.write(&set_acl("/p", Acl::open())).unwrap();
    leader.write(&check("/p", ExpectedVersion::Any)).unwrap();
    assert!(leader.changes.is_empty(), "nobody watches ACLs");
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
    assert_eq!(leader.tree.ephemeral_owners().len(), 1, "the number is known without iterating");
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
    let (digest, changes) = (leader.tree.digest(), leader.changes.len());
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
    let (path, child) = (RequestPath::from("/p"), RequestPath::from("/p/forty"));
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
        assert!(leader.read(&read).is_ok(), "{read:?} alone");
        leader.tree.limits.multi_read_bytes = 100;
    }
    // A failed read has an empty result. But if the limit is exceeded, the whole request is refused, including earlier
    // results.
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
    // Compare only the error: a failure message with the answer would be as large as the refused answer.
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
    assert_eq!(visited(&leader, &below), (1, true), "the count is stored");
    assert_eq!(visited(&leader, &Read::CountDescendants { path: "/".into() }), (1, true));
    assert_eq!(
        visited(&leader, &Read::Ephemerals { prefix: "/none".into() }),
        (401, true),
        "none has the prefix"
    );
    assert_eq!(
        visited(&leader, &Read::Multi(vec![children.clone(), below, Read::Multi(vec![])])),
        (103, true)
    );

    leader.tree.limits.multi_read_bytes = 4_000;
    assert_eq!(
        visited(&leader, &Read::Multi(vec![children; 4])),
        (203, false),
        "the third one exceeds the limit"
    );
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
    let (zxid, time) = (leader.zxid, leader.time);
    let txn = Txn::SetData { path: path("/a"), data: None, version: 0 };
    leader.tree.apply(zxid, session(7), time, &txn, &mut leader.changes).unwrap();
    assert_eq!(data(&leader), None);
    assert_ne!(leader.tree.digest(), digest, "the digest distinguishes them");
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
    assert_eq!(leader.refused(&delete(&name.repeat(3_000))), ErrorCode::TooExpensive);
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
    assert!(path.name().len() < 5_000, "longer names are refused");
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
    let mut list_after_creating = |numbers: std::ops::Range<u32>| {
        for number in numbers {
            leader.write(&create(&format!("{parent}/{number}"), CreateMode::EPHEMERAL)).unwrap();
        }
        leader.read(&Read::Ephemerals { prefix: "/other".into() })
    };
    assert_eq!(list_after_creating(0..8), Ok(ReadResult::Ephemerals(Vec::new())));
    assert_eq!(list_after_creating(8..9), Err(ErrorCode::TooExpensive));
}

#[test]
fn deep_tree_is_read_saved_and_dropped_without_recursion() {
    let mut leader = TestLeader::new();
    let mut at = leader.tree.root;
    for _ in 0..50_000 {
        let new = NewNode { name: "d", data: None, kind: Kind::Persistent, zxid: zxid(1), time: leader.time };
        at = leader.tree.insert(at, new, &Acl::open()).unwrap();
    }
    // Adding each new node to the usage of all its ancestors would take long. A restore computes the usage of all nodes
    // in one pass.
    let digest = leader.tree.digest();
    leader.tree = restore(&snapshot(&mut leader.tree, 1 << 16));
    assert_eq!(leader.read(&Read::CountDescendants { path: "/d".into() }), Ok(ReadResult::Count(49_999)));
    assert_eq!(leader.tree.digest(), digest);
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
