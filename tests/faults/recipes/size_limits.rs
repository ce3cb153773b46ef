//! A request beyond a limit is refused with its size and that limit.

use futures::TryStreamExt as _;

use quorate::client::ClientError;
use quorate::peer::Limits;
use quorate::recipes::Queue;
use quorate::types::{Acl, AclEntry, Identity, Permissions, Read};
use quorate::{ErrorCode, ExpectedVersion};
use quorate_sim::{World, WorldConfig};

use super::support::check_with;

#[track_caller]
fn assert_names<T: std::fmt::Debug>(result: Result<T, ClientError>, code: ErrorCode, words: &[&str]) {
    let error = result.unwrap_err();
    assert!(error.is(code) && words.iter().all(|word| error.to_string().contains(word)), "{error:?}");
}

#[test]
fn refusal_names_the_size_and_the_limit() {
    let limits = Limits { data_len: 50_000, ..Limits::default() };
    check_with(0..1, &WorldConfig { voters: 1, limits, ..WorldConfig::default() }, async |world: World| {
        let (client, code) = (world.client(), ErrorCode::BadArguments);
        assert_names(client.put("/a", [7; 50_001]).await, code, &["50001", "50000"]);
        assert_names(
            client.multi().put("/a", [7; 30_000]).put("/b", [7; 30_000]).await,
            code,
            &["60000", "50000"],
        );
        assert_names(client.create("/a/b", [7; 50_001]).with_parents().await, code, &["50001", "50000"]);
        let checks = (0..65_537).fold(client.multi(), |multi, _| multi.check("/", ExpectedVersion::Any));
        assert_names(checks.await, code, &["65537", "65536"]);
        assert_names(client.add_auth("digest", &"x:".repeat(2_500)).await, code, &["5000", "4096"]);
        let get = Read::Get { path: "/a".into() };
        assert_names(client.read(Read::Multi(vec![get.clone(); 16_385])).await, code, &["16385", "16384"]);
        client.put("/a", [7; 50_000]).await.unwrap();
        assert_names(client.read(Read::Multi(vec![get; 100])).await, code, &["4194304"]);
        let entry = |number: u32| AclEntry {
            permissions: Permissions::ALL,
            identity: Identity::new("digest", &format!("{number}:x")),
        };
        assert_names(
            client.set_acl("/a", Acl::new(Vec::from_iter((0..1_025).map(entry)))).await,
            ErrorCode::InvalidAcl,
            &["1025", "1024"],
        );
        client.put("/a/b", "").await.unwrap();
        assert_names(client.delete_tree("/a").limit(1).await, code, &["limit of 1 nodes"]);
        assert_eq!(client.put("no-slash", "").await, Err(code.into()));
    });
}

/// Follows the documentation of `DeleteTree::limit`.
#[test]
fn queue_that_is_too_long_for_delete_tree_is_deleted_in_pages() {
    let limits = Limits { request_work: 10_000, ..Limits::default() };
    check_with(0..1, &WorldConfig { voters: 1, limits, ..WorldConfig::default() }, async |world: World| {
        let client = world.client();
        let queue = Queue::new(&client, "/orders").unwrap();
        for _ in 0..5 {
            (0..500).fold(client.multi(), |multi, _| multi.enqueue(&queue, "")).await.unwrap();
        }
        assert!(client.delete_tree("/orders").await.unwrap_err().is(ErrorCode::TooExpensive));
        let deletes = client
            .child_pages("/orders/entries", 1_000)
            .map_ok(|name| client.delete_tree(format!("/orders/entries/{name}")).into_future());
        deletes.try_buffer_unordered(256).try_for_each(async |_| Ok(())).await.unwrap();
        assert_eq!(client.delete_tree("/orders").await, Ok(2));
    });
}
