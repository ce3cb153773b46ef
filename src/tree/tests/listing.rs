//! Tests of nodes with very many children.

use std::assert_matches;

use super::*;

fn names(tree: &Tree, read: &Read) -> (Vec<Box<str>>, u64) {
    let mut visited = 0;
    let names = match tree.read_counting(&anyone(), read, &mut visited) {
        Ok(ReadResult::Children { names, .. }) => names.into(),
        Ok(ReadResult::ChildrenPage { names, .. }) => names,
        other => panic!("{other:?}"),
    };
    (names, visited)
}

#[test]
fn few_very_long_names_are_cheap_to_list_and_end_a_page_early() {
    let mut leader = TestLeader::new();
    leader.create("/p");
    for number in 0..12 {
        leader.create(&format!("/p/{}{number}", "n".repeat(500_000)));
    }
    leader.write(&delete(&format!("/p/{}3", "n".repeat(500_000)))).unwrap();
    let (all, visited) = names(&leader.tree, &Read::Children { path: "/p".into() });
    assert!(all.len() == 11 && visited < 100, "{} names, {visited} visits", all.len());
    let page = leader.read(&Read::ChildrenPage { path: "/p".into(), after: None, limit: u32::MAX });
    assert_matches!(page, Ok(ReadResult::ChildrenPage { names, next: Some(_), .. }) if names == all[..9]);
}

#[test]
fn long_child_list_is_cheap_to_read_and_complete() {
    let mut leader = TestLeader::new();
    let all = Read::Children { path: "/p".into() };
    let one_by_one = Read::ChildrenPage { path: "/p".into(), after: None, limit: u32::MAX };
    leader.create("/p");
    for number in 0..3_000 {
        leader.create(&format!("/p/{number}"));
    }
    // Shrink to a short list, then grow again.
    for (rest, added) in [(1_500, 0), (300, 1_000), (700, 10)] {
        let (found, visited) = names(&leader.tree, &all);
        assert_eq!(found, names(&leader.tree, &one_by_one).0);
        assert!(visited < 100, "{visited}");
        let gone = found.iter().enumerate().filter(|(at, _)| at * rest % found.len() >= rest);
        for (_, name) in gone {
            leader.write(&delete(&format!("/p/{name}"))).unwrap();
        }
        for number in 0..added {
            leader.create(&format!("/p/{rest}-{number}"));
        }
        let left = names(&leader.tree, &one_by_one).0;
        assert_eq!(left.len(), rest + added);
        assert_eq!(names(&leader.tree, &all).0, left);
    }
    let copy = restore(&snapshot(&mut leader.tree, 1_000));
    assert_eq!(contents(&copy), contents(&leader.tree));
}
