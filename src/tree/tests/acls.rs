//! The permissions that ACLs grant.

use crate::types::{AclEntry, ChangeKind, Permissions};

use super::*;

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
    assert!(leader.changes.is_empty(), "setting an ACL or checking a version must not report a change");
}
