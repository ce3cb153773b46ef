use proptest::prelude::*;

use crate::watch::tests::{
    ANN, BOB, Model, Watch, created, data_set, deleted, fire, fire_for, lines, path, register,
};

use super::*;

const NOTHING: [&str; 0] = [];

#[test]
fn data_watch_fires_once_for_a_creation_a_change_or_a_deletion() {
    for (change, expected) in [
        (created(3, "/a"), "ann Created /a @3"),
        (data_set(3, "/a"), "ann DataChanged /a @3"),
        (deleted(3, "/a"), "ann Deleted /a @3"),
    ] {
        let mut watches = Watches::new();
        register(&mut watches, ANN, "/a", Watch::Data);
        register(&mut watches, ANN, "/a", Watch::Data);
        assert_eq!(watches.count(), 1);
        assert_eq!(lines(&fire(&mut watches, &[change.clone(), change])), [expected]);
        assert_eq!((watches.count(), watches.count_of(ANN)), (0, 0));
    }
}

#[test]
fn child_watch_fires_for_children_and_deletion_but_not_for_data() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/a", Watch::Child);
    assert_eq!(
        lines(&fire(&mut watches, &[data_set(1, "/a"), created(2, "/a"), created(3, "/a/x/y")])),
        NOTHING
    );
    assert_eq!(lines(&fire(&mut watches, &[created(4, "/a/x")])), ["ann ChildrenChanged /a @4"]);
    register(&mut watches, ANN, "/a", Watch::Child);
    assert_eq!(lines(&fire(&mut watches, &[deleted(5, "/a/x")])), ["ann ChildrenChanged /a @5"]);
    register(&mut watches, ANN, "/a", Watch::Child);
    assert_eq!(lines(&fire(&mut watches, &[deleted(6, "/a")])), ["ann Deleted /a @6"]);
    assert_eq!(watches.count(), 0);
}

#[test]
fn client_with_several_watches_receives_a_deletion_once() {
    let mut watches = Watches::new();
    for watch in [Watch::Data, Watch::Child, Watch::Persistent, Watch::Recursive] {
        register(&mut watches, ANN, "/a", watch);
    }
    register(&mut watches, BOB, "/a", Watch::Child);
    assert_eq!(lines(&fire(&mut watches, &[deleted(3, "/a")])), ["ann Deleted /a @3", "bob Deleted /a @3"]);
    assert_eq!((watches.count_of(ANN), watches.count_of(BOB)), (2, 0), "the one-shot watches are used up");
}

#[test]
fn recursive_and_child_watch_report_a_deletion_once() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/", Watch::Recursive);
    register(&mut watches, ANN, "/a", Watch::Child);
    assert_eq!(lines(&fire(&mut watches, &[deleted(3, "/a")])), ["ann Deleted /a @3"]);
    assert!(!watches.has(ANN, "/a", WatchTarget::Any));
}

#[test]
fn event_of_a_node_comes_before_the_event_of_its_parent() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/", Watch::Child);
    register(&mut watches, BOB, "/a", Watch::Data);
    register(&mut watches, ANN, "/a", Watch::Data);
    assert_eq!(
        lines(&fire(&mut watches, &[created(3, "/a")])),
        ["ann Created /a @3", "bob Created /a @3", "ann ChildrenChanged / @3"]
    );
}

#[test]
fn persistent_watch_fires_again_and_again() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/a", Watch::Persistent);
    let changes = [
        created(1, "/a"),
        created(2, "/a/x"),
        data_set(3, "/a"),
        data_set(4, "/a/x"),
        created(5, "/a/x/y"),
        deleted(6, "/a/x/y"),
        deleted(7, "/a/x"),
        deleted(8, "/a"),
    ];
    let expected = [
        "ann Created /a @1",
        "ann ChildrenChanged /a @2",
        "ann DataChanged /a @3",
        "ann ChildrenChanged /a @7",
        "ann Deleted /a @8",
    ];
    assert_eq!(lines(&fire(&mut watches, &changes)), expected);
    assert_eq!(lines(&fire(&mut watches, &changes)), expected);
}

#[test]
fn scn_56_recursive_watch_never_reports_lists_of_children() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/a", Watch::Recursive);
    let changes = [
        created(1, "/a"),
        created(2, "/a/x"),
        created(3, "/a/x/y"),
        data_set(4, "/a/x/y"),
        deleted(5, "/a/x/y"),
        created(6, "/ab"),
        data_set(7, "/"),
    ];
    assert_eq!(
        lines(&fire(&mut watches, &changes)),
        [
            "ann Created /a @1",
            "ann Created /a/x @2",
            "ann Created /a/x/y @3",
            "ann DataChanged /a/x/y @4",
            "ann Deleted /a/x/y @5",
        ]
    );
}

#[test]
fn scn_56_client_can_have_every_kind_of_watch_at_one_path() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/a", Watch::Persistent);
    register(&mut watches, ANN, "/a", Watch::Recursive);
    register(&mut watches, ANN, "/a", Watch::Data);
    register(&mut watches, ANN, "/a", Watch::Child);
    assert_eq!(watches.count_of(ANN), 4);
    assert_eq!(lines(&fire(&mut watches, &[data_set(1, "/a")])), ["ann DataChanged /a @1"]);
    assert!(!watches.has(ANN, "/a", WatchTarget::Data));
    assert_eq!(
        lines(&fire(&mut watches, &[created(2, "/a/x")])),
        ["ann Created /a/x @2", "ann ChildrenChanged /a @2"]
    );
    assert!(!watches.has(ANN, "/a", WatchTarget::Children));
    assert!(watches.remove(ANN, "/a", WatchTarget::Persistent));
    assert_eq!(lines(&fire(&mut watches, &[created(3, "/a/y")])), ["ann Created /a/y @3"]);
    assert!(watches.has(ANN, "/a", WatchTarget::PersistentRecursive));
}

#[test]
fn client_with_several_recursive_watches_receives_one_event() {
    let mut watches = Watches::new();
    for ancestor in ["/", "/a", "/a/x"] {
        register(&mut watches, ANN, ancestor, Watch::Recursive);
    }
    assert_eq!(lines(&fire(&mut watches, &[data_set(1, "/a/x")])), ["ann DataChanged /a/x @1"]);
}

#[test]
fn each_change_of_a_multi_fires_with_the_same_zxid() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/a", Watch::Persistent);
    register(&mut watches, BOB, "/a", Watch::Data);
    let multi = [created(7, "/a"), data_set(7, "/a"), deleted(7, "/a")];
    assert_eq!(
        lines(&fire(&mut watches, &multi)),
        ["ann Created /a @7", "bob Created /a @7", "ann DataChanged /a @7", "ann Deleted /a @7"]
    );
}

#[test]
fn inv_36_no_event_without_read_permission_but_the_watch_is_removed() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/secret", Watch::Data);
    register(&mut watches, ANN, "/secret", Watch::Child);
    register(&mut watches, BOB, "/", Watch::Recursive);
    register(&mut watches, BOB, "/", Watch::Child);
    assert_eq!(
        lines(&fire(&mut watches, &[created(1, "/secret")])),
        ["bob ChildrenChanged / @1"],
        "the root's ACL decides who may see its list of children"
    );
    assert_eq!(lines(&fire(&mut watches, &[created(2, "/secret/x")])), ["bob Created /secret/x @2"]);
    assert_eq!(watches.count_of(ANN), 0);
    assert_eq!(lines(&fire(&mut watches, &[deleted(3, "/secret")])), NOTHING);
}

#[test]
fn permission_is_checked_for_each_client() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/a", Watch::Data);
    register(&mut watches, BOB, "/a", Watch::Data);
    let events = fire_for(&mut watches, &[data_set(1, "/a")], |client, _| client == BOB);
    assert_eq!(lines(&events), ["bob DataChanged /a @1"]);
}

#[test]
fn acl_is_checked_again_only_for_other_watchers() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/", Watch::Recursive);
    register(&mut watches, BOB, "/b", Watch::Persistent);
    let acl = Acl::open();
    let changes = ["/a", "/a", "/b"].map(|text| Change { acl: acl.clone(), ..data_set(1, text) });
    let mut checked = Vec::new();
    let events = fire_for(&mut watches, &changes, |client, _| {
        checked.push(client);
        client == BOB
    });
    assert_eq!(lines(&events), ["bob DataChanged /b @1"]);
    assert_eq!(checked, [ANN, ANN, BOB]);
}

#[test]
fn remove_affects_only_the_selected_watches() {
    use WatchTarget::{Any, Children, Data, Persistent, PersistentRecursive};
    let kinds = [
        (Watch::Data, Data),
        (Watch::Child, Children),
        (Watch::Persistent, Persistent),
        (Watch::Recursive, PersistentRecursive),
    ];
    for (watch, target) in kinds {
        for (_, other) in kinds.into_iter().filter(|(_, other)| *other != target) {
            let mut watches = Watches::new();
            register(&mut watches, ANN, "/a", watch);
            assert!(!watches.remove(ANN, "/a", other) && !watches.has(ANN, "/a", other));
            assert!(!watches.remove(BOB, "/a", target) && !watches.remove(ANN, "/b", target));
            assert!(watches.has(ANN, "/a", target) && watches.has(ANN, "/a", Any));
            assert!(watches.remove(ANN, "/a", target) && !watches.remove(ANN, "/a", target));
            assert_eq!(watches.count(), 0);
        }
    }
    let mut watches = Watches::new();
    for (watch, _) in kinds.iter() {
        register(&mut watches, ANN, "/a", *watch);
    }
    assert!(watches.remove(ANN, "/a", Any));
    assert_eq!(watches.count(), 0);
    assert_eq!(lines(&fire(&mut watches, &[deleted(1, "/a")])), NOTHING);
}

#[test]
fn forget_client_removes_only_the_watches_of_this_client() {
    let mut watches = Watches::new();
    for watch in [Watch::Data, Watch::Child, Watch::Persistent, Watch::Recursive] {
        register(&mut watches, ANN, "/a", watch);
    }
    register(&mut watches, BOB, "/a", Watch::Data);
    watches.forget_client(ANN);
    watches.forget_client(ANN);
    assert_eq!((watches.count(), watches.count_of(ANN)), (1, 0));
    assert_eq!(lines(&fire(&mut watches, &[deleted(1, "/a")])), ["bob Deleted /a @1"]);
}

#[test]
fn listings_are_in_order() {
    let mut watches = Watches::new();
    register(&mut watches, BOB, "/b", Watch::Data);
    register(&mut watches, BOB, "/a", Watch::Child);
    register(&mut watches, ANN, "/b", Watch::Recursive);
    register(&mut watches, ANN, "/b", Watch::Data);
    let by_client: Vec<_> = watches
        .by_client()
        .map(|(client, paths)| (client, paths.map(ToString::to_string).collect::<Vec<_>>()))
        .collect();
    assert_eq!(by_client, [(ANN, vec!["/b".to_owned()]), (BOB, vec!["/a".to_owned(), "/b".to_owned()])]);
    let by_path: Vec<_> = watches.by_path().collect();
    assert_eq!(by_path, [(&path("/a"), [BOB].into()), (&path("/b"), [ANN, BOB].into())]);
}

#[test]
fn clients_that_watch_one_path_share_one_copy_of_it() {
    let mut watches = Watches::new();
    register(&mut watches, ANN, "/servers", Watch::Child);
    register(&mut watches, BOB, "/servers", Watch::Child);
    let texts: Vec<_> =
        watches.by_client().flat_map(|(_, paths)| paths).map(|path| path.as_str().as_ptr()).collect();
    assert_eq!(texts.len(), 2);
    assert_eq!(texts[0], texts[1]);
}

#[derive(Clone, Debug)]
enum Step {
    Register(u64, &'static str, Watch),
    Remove(u64, &'static str, WatchTarget),
    Forget(u64),
    Fire(Vec<(u8, &'static str)>),
}

fn any_path() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["/", "/a", "/ab", "/a/b", "/a/secret", "/a/secret/c", "/a/b/c", "/d"])
}

fn step() -> impl Strategy<Value = Step> {
    let watch = prop::sample::select(vec![Watch::Data, Watch::Child, Watch::Persistent, Watch::Recursive]);
    let target = prop::sample::select(vec![
        WatchTarget::Data,
        WatchTarget::Children,
        WatchTarget::Any,
        WatchTarget::Persistent,
        WatchTarget::PersistentRecursive,
    ]);
    prop_oneof![
        6 => (1u64..5, any_path(), watch).prop_map(|(client, path, watch)| Step::Register(client, path, watch)),
        1 => (1u64..5, any_path(), target).prop_map(|(client, path, target)| Step::Remove(client, path, target)),
        1 => (1u64..5).prop_map(Step::Forget),
        4 => prop::collection::vec((0u8..3, any_path()), 1..4).prop_map(Step::Fire),
    ]
}

proptest! {
    #[test]
    fn watches_agree_with_the_model(steps in prop::collection::vec(step(), 0..80)) {
        let mut watches = Watches::new();
        let mut model = Model::default();
        for (at, step) in steps.into_iter().enumerate() {
            let at = at as u64;
            match step {
                Step::Register(client, path, watch) => {
                    register(&mut watches, ClientId::new(client), path, watch);
                    model.0.insert((ClientId::new(client), path.to_owned(), watch));
                }
                Step::Remove(client, path, target) => {
                    let client = ClientId::new(client);
                    let matching = model.matching(client, path, target);
                    prop_assert_eq!(watches.has(client, path, target), !matching.is_empty());
                    prop_assert_eq!(watches.remove(client, path, target), !matching.is_empty());
                    model.0.retain(|(who, there, watch)| {
                        *who != client || there != path || !matching.contains(watch)
                    });
                }
                Step::Forget(client) => {
                    watches.forget_client(ClientId::new(client));
                    model.0.retain(|(who, ..)| *who != ClientId::new(client));
                }
                Step::Fire(changes) => {
                    let changes: Vec<_> = changes
                        .into_iter()
                        .map(|(kind, path)| match kind {
                            0 => created(at, path),
                            1 => deleted(at, path),
                            _ => data_set(at, path),
                        })
                        .collect();
                    prop_assert_eq!(lines(&fire(&mut watches, &changes)), lines(&model.fire(&changes)));
                }
            }
            prop_assert_eq!(watches.count(), model.0.len());
            for client in (1..5).map(ClientId::new) {
                let expected = model.0.iter().filter(|(who, ..)| *who == client).count();
                prop_assert_eq!(watches.count_of(client), expected);
            }
            let listed: std::collections::BTreeSet<_> = watches
                .by_client()
                .flat_map(|(client, paths)| paths.map(move |path| (client, path.to_string())))
                .collect();
            let expected = model.0.iter().map(|(client, path, _)| (*client, path.clone())).collect();
            prop_assert_eq!(listed, expected);
            prop_assert!(watches.by_client().all(|(_, mut paths)| paths.next().is_some()));
        }
    }
}
