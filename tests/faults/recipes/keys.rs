//! What a store of keys and values needs from the client.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::client::{Client, ClientError, ClientOptions, Subtree, SubtreeItem};
use quorate::peer::Limits;
use quorate::{Acl, CreateMode, ErrorCode, ExpectedVersion, Refusal, SeededRng, ZnodePath};
use quorate_sim::{Latency, World, WorldConfig};

use super::support::{FEW_SEEDS, SEEDS, check, check_with};

fn refusal(code: ErrorCode, operation: u32) -> ClientError {
    Refusal { code, operation: Some(operation) }.into()
}

/// Returns a client that alone may use the nodes that it creates.
async fn private_client(world: &World) -> Client {
    let client = world.client().with_default_acl(Acl::creator_only());
    client.add_auth("digest", "owner:secret").await.unwrap();
    client
}

#[test]
fn put_creates_or_replaces_and_respects_the_acl() {
    check(FEW_SEEDS, async |world: World| {
        let (owner, other) = (private_client(&world).await, world.client());
        let created = owner.put("/a", "1").await.unwrap();
        let replaced = owner.put("/a", "2").await.unwrap();
        assert_eq!((replaced.czxid, replaced.version), (created.czxid, 1));
        assert_eq!(other.put("/a", "3").await.unwrap_err().code(), Some(ErrorCode::NoAuth));
        assert_eq!(other.put("/missing/a", "").await.unwrap_err().code(), Some(ErrorCode::NoNode));
        owner.multi().put("/b", "1").put("/b", "2").put("/a", "4").await.unwrap();
        assert_eq!(owner.get("/a").await.unwrap().bytes(), "4");
        assert_eq!(owner.get("/b").await.unwrap().bytes(), "2");
    });
}

#[test]
fn check_for_absence_sees_the_earlier_operations() {
    check(FEW_SEEDS, async |world: World| {
        let client = world.client();
        client.multi().check_absent("/a").put("/a", "").await.unwrap();
        let again = client.multi().check_absent("/a").put("/b", "").await;
        assert_eq!(again, Err(refusal(ErrorCode::NodeExists, 0)));
        let late = client.multi().put("/b", "").check_absent("/b").await;
        assert_eq!(late, Err(refusal(ErrorCode::NodeExists, 1)));
        client
            .multi()
            .delete("/a", ExpectedVersion::Any)
            .check_absent("/a")
            .check_absent("/b")
            .await
            .unwrap();
    });
}

#[test]
fn condition_on_the_zxid_detects_a_node_that_was_created_again() {
    check(FEW_SEEDS, async |world: World| {
        let client = world.client();
        let old = client.put("/a", "1").await.unwrap().mzxid;
        client.delete("/a").if_modified_at(old).await.unwrap();
        let new = client.put("/a", "2").await.unwrap().mzxid;
        assert_eq!(client.set("/a", "3").if_modified_at(old).await, Err(ErrorCode::BadVersion.into()));
        assert_eq!(client.delete("/a").if_modified_at(old).await, Err(ErrorCode::BadVersion.into()));
        let twice = client.multi().put("/a", "4").check("/a", ExpectedVersion::Any).if_modified_at(new).await;
        assert_eq!(twice, Err(refusal(ErrorCode::BadVersion, 1)));
        client.set("/a", "5").if_modified_at(new).await.unwrap();
        // The oracle would take the server's refusal for the result of this session's last transaction.
        world.client().put("/b", "").await.unwrap();
        client.sync().await.unwrap();
        let misplaced = client.multi().if_modified_at(old).put("/a", "6").await;
        assert_eq!(misplaced, Err(ErrorCode::BadArguments.into()));
    });
}

#[test]
fn pages_have_the_readable_children_in_the_order_of_their_names() {
    check(0..1, async |world: World| {
        let (owner, client) = (private_client(&world).await, world.client());
        let name = |number: u32| format!("k{}", number * 7_919 % 5_000);
        client.put("/keys", "").await.unwrap();
        let create = |multi: quorate::client::Multi, number| {
            multi.create(format!("/keys/{}", name(number)), name(number), CreateMode::PERSISTENT)
        };
        (0..5_000).fold(client.multi(), create).await.unwrap();
        owner.put("/keys/k1-hidden", "").await.unwrap();

        let first = client.entries("/keys").limit(3).linearizable().await.unwrap();
        assert!(first.entries.iter().map(|entry| &*entry.name).eq(["k0", "k1", "k10"]));
        client.multi().delete("/keys/k999", ExpectedVersion::Any).put("/keys/l", "l").await.unwrap();
        let (mut found, mut after) = (first.entries, first.next);
        while let Some(name) = after {
            let page = client.entries("/keys").after(name).await.unwrap();
            assert!(page.entries.len() <= 1_000);
            found.extend(page.entries);
            after = page.next;
        }
        let mut expected: Vec<_> =
            (0..5_000).map(name).filter(|name| name != "k999").chain(["l".into()]).collect();
        expected.sort();
        assert!(found.iter().map(|entry| &*entry.name).eq(&expected));
        assert!(found.iter().all(|entry| entry.data == *entry.name));
        assert_eq!(client.entries("/keys").limit(0).await, Err(ErrorCode::BadArguments.into()));
        assert_eq!(client.entries("/keys/k1-hidden").await, Err(ErrorCode::NoAuth.into()));
    });
}

#[test]
fn page_of_large_children_ends_early() {
    check(0..1, async |world: World| {
        let client = world.client();
        for path in ["/large", "/large/a", "/large/b", "/large/c"] {
            client.put(path, vec![0; 600 << 10]).await.unwrap();
        }
        let page = client.entries("/large").await.unwrap();
        assert_eq!((page.entries.len(), page.next.as_deref()), (2, Some("b")));
    });
}

/// Returns the next change as its path and its text.
async fn next_change(subtree: &mut Subtree) -> (String, Option<String>) {
    match subtree.next().await.unwrap().unwrap() {
        SubtreeItem::Changed(change) => {
            (change.path.to_string(), change.data.map(|data| String::from_utf8(data.into()).unwrap()))
        }
        other => panic!("{other:?}"),
    }
}

async fn next_paths(subtree: &mut Subtree) -> Vec<String> {
    match subtree.next().await.unwrap().unwrap() {
        SubtreeItem::Nodes(nodes) => nodes.keys().map(ZnodePath::to_string).collect(),
        other => panic!("{other:?}"),
    }
}

fn remembering(changes: usize) -> WorldConfig {
    WorldConfig {
        limits: Limits { remembered_changes: changes, ..Limits::default() },
        ..WorldConfig::default()
    }
}

#[test]
fn subtree_reports_every_value_but_none_that_is_hidden() {
    check(FEW_SEEDS, async |world: World| {
        let (owner, reader) = (private_client(&world).await, world.client());
        reader.multi().put("/app", "").put("/app/a", "").put("/app/a/b", "").put("/apple", "").await.unwrap();
        let mut subtree = reader.subtree("/app");
        assert_eq!(next_paths(&mut subtree).await, ["/app", "/app/a", "/app/a/b"]);
        let writes = owner.multi().put("/app/a", "1").put("/apple", "x").put("/app/a", "2");
        let writes = writes.delete("/app/a/b", ExpectedVersion::Any).put("/app/a/b", "hidden");
        writes.put("/app", "3").await.unwrap();
        for (path, data) in
            [("/app/a", Some("1")), ("/app/a", Some("2")), ("/app/a/b", None), ("/app", Some("3"))]
        {
            assert_eq!(next_change(&mut subtree).await, (path.to_owned(), data.map(str::to_owned)));
        }

        owner.set_acl("/app/a/b", Acl::open()).await.unwrap();
        assert_eq!(subtree.next().await, Some(Ok(SubtreeItem::Gap)));
        assert_eq!(next_paths(&mut subtree).await, ["/app", "/app/a", "/app/a/b"]);
        owner.put("/app/c", "").await.unwrap();
        reader.add_auth("digest", "owner:secret").await.unwrap();
        assert_eq!(subtree.next().await, Some(Ok(SubtreeItem::Gap)));
        assert_eq!(next_paths(&mut subtree).await.len(), 4);
    });
}

#[test]
fn subtree_has_a_gap_only_if_its_own_changes_are_forgotten() {
    check_with(FEW_SEEDS, &remembering(10), async |world: World| {
        let client = world.client();
        let mut subtree = client.subtree("/app");
        assert!(next_paths(&mut subtree).await.is_empty());
        for (path, is_gap) in [("/other", false), ("/app", true)] {
            for _ in 0..20 {
                client.put(path, "").await.unwrap();
            }
            client.put("/app", "last").await.unwrap();
            if is_gap {
                assert_eq!(subtree.next().await, Some(Ok(SubtreeItem::Gap)));
            } else {
                assert_eq!(next_change(&mut subtree).await.1.as_deref(), Some("last"));
            }
        }
        assert_eq!(next_paths(&mut subtree).await, ["/app"]);
        client.close().await.unwrap();
        assert_eq!(subtree.next().await, Some(Err(ClientError::Closed)));
    });
}

/// Each transaction writes its number to two nodes in different pages, so a state of one moment has equal values.
#[test]
fn subtree_shows_one_moment_and_misses_no_change_under_faults() {
    check_with(SEEDS, &remembering(200), async |world: World| {
        let (writer, process) = (world.client(), world.process());
        let first = writer.multi().put("/app", "").put("/app/a", "0").put("/app/deep", "");
        first.put("/app/deep/b", "0").await.unwrap();
        let reader = process.client_with(ClientOptions { watch_buffer: 4, ..ClientOptions::new([1; 32]) });
        reader.sync().await.unwrap();
        world.spawn(async move {
            for number in (1..=400).map(|number| number.to_string()) {
                writer.multi().put("/app/a", &number).put("/app/deep/b", &number).await.unwrap();
            }
        });
        let (mut subtree, mut values) = (reader.subtree("/app"), BTreeMap::new());
        let mut rng = SeededRng::seed_from_u64(world.seed());
        let number = |data: &[u8]| str::from_utf8(data).unwrap().parse::<u32>().unwrap_or(0);
        while values.get("/app/deep/b") != Some(&400) {
            match subtree.next().await.unwrap().unwrap() {
                SubtreeItem::Nodes(nodes) => {
                    values =
                        nodes.iter().map(|(path, value)| (path.to_string(), number(&value.data))).collect();
                    assert_eq!(values["/app/a"], values["/app/deep/b"]);
                }
                SubtreeItem::Changed(change) => {
                    let new = number(&change.data.unwrap());
                    assert_eq!(values.insert(change.path.to_string(), new), Some(new - 1));
                }
                _ => values.clear(),
            }
            match rng.below(100) {
                0 => process.disconnect(),
                1 => world.sleep(Duration::from_millis(rng.below(300))).await,
                2 if rng.below(3) == 0 => world.leader().await.bounce(),
                _ => {}
            }
        }
    });
}

#[test]
fn subtree_starts_in_few_round_trips() {
    let one_way = Duration::from_millis(100);
    let config = WorldConfig { client_latency: Latency::fixed(one_way), ..WorldConfig::default() };
    quorate_sim::check_with(0..1, &config, async |world: World| {
        let client = world.client();
        let assert_start = async |nodes: usize, round_trips: u32| {
            let limit = one_way * (2 * round_trips + 1);
            let paths = world.timeout(limit, next_paths(&mut client.subtree("/users"))).await;
            assert_eq!(paths.map(|paths| paths.len()), Some(nodes));
        };
        client.create("/users/0", "").with_parents().await.unwrap();
        assert_start(2, 3).await;
        let mut users = client.multi();
        for user in 0..300 {
            users = users.put(format!("/users/{user}"), "").put(format!("/users/{user}/mail"), "");
        }
        users.await.unwrap();
        assert_start(601, 7).await;
    });
}

#[test]
fn put_with_a_condition_acts_as_a_set() {
    check(0..1, async |world: World| {
        let client = world.client();
        let first = client.put("/a", "1").await.unwrap().mzxid;
        let put = |path, data| client.multi().put("/other", "").put(path, data);
        put("/a", "2").if_modified_at(first).await.unwrap();
        put("/a", "3").if_created_at(first).await.unwrap();
        assert_eq!(put("/a", "4").if_modified_at(first).await, Err(refusal(ErrorCode::BadVersion, 1)));
        assert_eq!(put("/b", "4").if_modified_at(first).await, Err(refusal(ErrorCode::NoNode, 1)));
        assert_eq!(client.get("/a").await.unwrap().bytes(), "3");
    });
}
