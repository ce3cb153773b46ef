use super::*;

fn small() -> TestLeader {
    let mut leader = TestLeader::new();
    for path in ["/a", "/a/x", "/a/y", "/ü", "/a/y/z"] {
        leader.create(path);
    }
    leader.write(&create("/e-", CreateMode::EPHEMERAL_SEQUENTIAL)).unwrap();
    leader.write(&set_acl("/a/x", Acl::read_only())).unwrap();
    leader.write(&delete("/a/y/z")).unwrap();
    leader
}

#[test]
fn snapshot_restores_the_same_tree_for_any_step_size() {
    let mut leader = small();
    let records = snapshot(&mut leader.tree, 1 << 20);
    for len in [1, 2, 3, 7, 64, 1_000] {
        assert_eq!(snapshot(&mut leader.tree, len), records);
    }
    let copy = restore(&records);
    assert_eq!(copy.digest(), leader.tree.digest());
    assert_eq!(contents(&copy), contents(&leader.tree));
    assert_eq!(copy.ephemerals_of(session(7)), leader.tree.ephemerals_of(session(7)));
    assert_eq!(copy.approximate_data_size(), leader.tree.approximate_data_size());
    assert_eq!(copy.ephemeral_count(), 1);
}

#[test]
fn new_snapshot_replaces_the_running_one_and_ending_it_stops_it() {
    let mut leader = small();
    leader.tree.begin_snapshot();
    assert!(!leader.tree.write_snapshot(&mut BytesMut::new(), 20));
    leader.create("/b");
    leader.tree.begin_snapshot();
    let mut records = BytesMut::new();
    assert!(!leader.tree.write_snapshot(&mut records, 20));
    leader.create("/c");
    let copy = restore(&finish_snapshot(&mut leader.tree, records, 20));
    assert!(copy.lookup("/b").is_some() && copy.lookup("/c").is_none());
    leader.tree.begin_snapshot();
    leader.tree.end_snapshot();
    let mut records = BytesMut::new();
    assert!(leader.tree.write_snapshot(&mut records, 20) && records.is_empty());
}

/// Returns an ACL that no built-in node has.
fn unique_acl() -> Acl {
    Acl::new([Acl::open().entries(), Acl::read_only().entries()].concat())
}

#[test]
fn running_snapshot_keeps_acls_that_no_node_has_any_more() {
    let mut leader = small();
    let root = Caller { session: session(9), identities: vec![Identity::new("super", "")] };
    leader.write_as(&root, &set_acl("/a/x", unique_acl())).unwrap();
    leader.tree.begin_snapshot();
    leader.write_as(&root, &set_acl("/a/x", Acl::open())).unwrap();
    // No node has the unique ACL any more. If the running snapshot did not keep it, this new ACL would take its id.
    leader.write_as(&digest_caller(7, "ann:h"), &set_acl("/a/y", Acl::creator_only())).unwrap();
    let copy = restore(&finish_snapshot(&mut leader.tree, BytesMut::new(), 1_000));
    assert_eq!(copy.lookup("/a/x").unwrap().1, unique_acl());
    assert_eq!(copy.lookup("/a/y").unwrap().1, Acl::open());
}

#[test]
fn scn_42_restored_tree_counts_the_nodes_of_each_acl() {
    let mut leader = TestLeader::new();
    for name in ["/a", "/b", "/c"] {
        leader.create(name);
        leader.write(&set_acl(name, unique_acl())).unwrap();
    }
    let mut restored = TestLeader { tree: restore(&snapshot(&mut leader.tree, 100)), ..leader };
    // The ACL is removed when the last node that uses it is deleted. Only then may another ACL take its id.
    let root = Caller { session: session(9), identities: vec![Identity::new("super", "")] };
    for name in ["/a", "/b"] {
        restored.write_as(&root, &delete(name)).unwrap();
        assert_eq!(restored.tree.lookup("/c").unwrap().1, unique_acl(), "after {name}");
    }
    restored.write_as(&root, &delete("/c")).unwrap();
    restored.write_as(&digest_caller(7, "ann:h"), &create("/d", CreateMode::PERSISTENT)).unwrap();
    restored.write_as(&digest_caller(7, "ann:h"), &set_acl("/d", Acl::creator_only())).unwrap();
    let again = restore(&snapshot(&mut restored.tree, 100));
    assert_eq!(again.digest(), restored.tree.digest());
    assert_eq!(again.lookup("/d").unwrap().1, restored.tree.lookup("/d").unwrap().1);
}

#[test]
fn snapshot_of_a_mostly_vacant_tree_takes_several_short_steps() {
    let mut leader = TestLeader::with_limits(TreeLimits { request_work: u64::MAX, ..TreeLimits::default() });
    leader.create("/many");
    for number in 0..40_000 {
        leader.create(&format!("/many/{number}"));
    }
    leader.write(&delete_tree("/many", 200_000)).unwrap();
    leader.tree.begin_snapshot();
    let mut records = BytesMut::new();
    let mut steps = 1;
    while !leader.tree.write_snapshot(&mut records, 1 << 20) {
        steps += 1;
    }
    assert!(records.len() < 1_000);
    assert_eq!(steps, 3, "each step should scan about 16,384 of the 40,000 slots");
    assert_eq!(restore(&records).digest(), leader.tree.digest());
}

#[test]
fn children_that_come_before_their_parents_are_restored() {
    let mut leader = TestLeader::new();
    let fillers = ["/1", "/2", "/3", "/4"];
    for path in fillers {
        leader.create(path);
    }
    for path in fillers {
        leader.write(&delete(path)).unwrap();
    }
    // The new nodes reuse the vacant slots, starting with the slot that was freed last.
    leader.write(&create("/a", CreateMode::CONTAINER)).unwrap();
    for path in ["/a/b", "/a/b/c", "/a/b/d"] {
        leader.create(path);
    }
    let copy = restore(&snapshot(&mut leader.tree, 100));
    assert_eq!((copy.digest(), contents(&copy)), (leader.tree.digest(), contents(&leader.tree)));
    assert_eq!(copy.slab.get(copy.root).usage(), leader.tree.slab.get(leader.tree.root).usage());
    assert_eq!(copy.next_reap_time(), None, "a container with children must not be due for removal");
}

#[test]
fn data_of_any_length_replaces_any_other_while_a_snapshot_keeps_the_old() {
    let values = [None, Some(0), Some(20), Some(40), Some(1_024), Some(1_025)];
    let data = |len: Option<usize>, byte| len.map(|len| Bytes::from(vec![byte; len]));
    let path = ZnodePath::parse("/node").unwrap();
    for (first, second) in values.iter().flat_map(|first| values.map(|second| (*first, second))) {
        let mut tree = Tree::new(TreeLimits::default());
        let apply = |tree: &mut Tree, txn| {
            tree.apply(zxid(1), session(1), WallTime::default(), &txn, &mut Vec::new())
        };
        let acl = Acl::open();
        let lifetime = crate::types::Lifetime::Persistent;
        apply(&mut tree, Txn::Create { path: path.clone(), data: data(first, 0), acl, lifetime }).unwrap();
        for (version, len) in [(1, second), (2, first)] {
            let old = contents(&tree);
            let new = data(len, version as u8);
            tree.begin_snapshot();
            apply(&mut tree, Txn::SetData { path: path.clone(), data: new.clone(), version }).unwrap();
            assert_eq!((tree.data("/node"), tree.lookup("/node").unwrap().0.version), (new, version));
            assert_eq!(contents(&restore(&finish_snapshot(&mut tree, BytesMut::new(), 100))), old);
            assert!(tree.is_intact());
        }
    }
}

#[test]
fn snapshot_detects_a_corrupted_name() {
    use super::super::node::{NewNode, Node};

    for (path, name) in [("/a", "a"), ("/a", "c"), ("/zookeeper/quota/a", "a"), ("/zookeeper/quota/a", "c")] {
        let mut leader = TestLeader::new();
        leader.create(path);
        let id = leader.tree.find(path).unwrap();
        let old = leader.tree.slab.get_mut(id);
        let new = NewNode { name, data: old.data(), kind: old.kind(), zxid: old.czxid(), time: old.ctime() };
        let mut renamed = Node::new(new, old.parent, old.ordinal(), old.acl);
        renamed.below_quota = old.below_quota;
        *old = renamed;
        snapshot(&mut leader.tree, 100);
        assert_eq!(leader.tree.is_intact(), name == "a", "{path}");
    }
}

/// Tests with invalid snapshot records, which only a faulty or malicious server would send.
mod forged {
    use super::super::super::acls::AclId;
    use super::super::super::node::{Kind, NewNode, Node, NodeId};
    use super::super::super::record;
    use super::*;

    fn node(parent: u32, name: &str, ordinal: u64) -> Node {
        let new =
            NewNode { name, data: None, kind: Kind::Persistent, zxid: zxid(1), time: WallTime::default() };
        let mut node = Node::new(new, NodeId(parent), ordinal, AclId(0));
        node.extra_mut().created = 5;
        node
    }

    /// Tries to restore a tree from `nodes`, and returns the error. The first node's record defines an open ACL with the id 0.
    fn why(nodes: Vec<(u32, Node)>) -> &'static str {
        let mut restore = TreeRestore::new(TreeLimits::default());
        let acls = std::iter::once(Some(Acl::open())).chain(std::iter::repeat(None));
        let added = nodes.iter().zip(acls).try_for_each(|((id, node), acl)| {
            let mut record = BytesMut::new();
            record::put_node(&mut record, NodeId(*id), node, acl.as_ref());
            restore.add(crate::tree::DecodedNode::decode(&record)?)
        });
        added.and_then(|()| restore.finish().map(drop)).unwrap_err()
    }

    #[test]
    fn scn_42_snapshot_with_an_unknown_acl_is_refused() {
        let root = || (0, node(u32::MAX, "", 0));
        let mut unknown = node(0, "a", 2);
        unknown.acl = AclId(1);
        assert!(why(vec![root(), (1, unknown)]).contains("unknown ACL"));
    }

    #[test]
    fn nodes_that_do_not_form_a_tree_are_refused() {
        let root = || (0, node(u32::MAX, "", 0));
        let mut ephemeral = node(0, "a", 2);
        let mut foreign = node(0, "a", 2);
        ephemeral.extra_mut().kind = Kind::Ephemeral(session(1));
        foreign.acl = AclId(4);
        assert!(why(vec![]).contains("no root"));
        assert!(why(vec![root(), (1, node(9, "a", 2))]).contains("parent is missing"));
        assert!(why(vec![root(), (1, node(0, "a", 2)), (2, node(0, "a", 3))]).contains("same name"));
        assert!(why(vec![root(), (1, node(0, "a", 2)), (2, node(0, "b", 2))]).contains("same ordinal"));
        assert!(why(vec![root(), (1, node(0, "a", 2)), (1, node(0, "b", 3))]).contains("same id"));
        assert!(why(vec![root(), (1, node(2, "a", 2)), (2, node(1, "b", 2))]).contains("cycle"));
        assert!(why(vec![root(), (1, node(1, "a", 2))]).contains("cycle"));
        assert!(why(vec![root(), (1, ephemeral), (2, node(1, "b", 2))]).contains("ephemeral"));
        assert!(why(vec![root(), (1, node(0, "a", 7))]).contains("fewer children"));
        assert!(why(vec![root(), (1, foreign)]).contains("unknown ACL"));
        assert!(why(vec![root(), (1, node(u32::MAX, "", 0))]).contains("two roots"));
        for name in ["", ".", "..", "a/b", "\u{1}", "/", "\u{fffd}"] {
            assert!(why(vec![root(), (1, node(0, name, 2))]).contains("invalid name"), "{name:?}");
        }
        assert!(why(vec![root()]).contains("reserved node is missing"));
    }
}
