//! A node is deleted, and another one takes its path. Recipes must not mistake the new node for the old one.

use std::assert_matches;
use std::time::Duration;

use futures::FutureExt as _;

use quorate::recipes::{Queue, RecipeError, SharedValue};
use quorate::{CreateMode, ErrorCode, ExpectedVersion};
use quorate_sim::World;

use super::support::{SEEDS, check, check_with, short_lived_containers};

#[test]
fn finishing_a_cancelled_item_leaves_the_later_item_with_its_name() {
    check_with(SEEDS, &short_lived_containers(), async |world: World| {
        let client = world.client();
        let queue = Queue::new(&client, "/jobs").unwrap();
        queue.put("cancelled").await.unwrap();
        let cancelled = Queue::new(&world.client(), "/jobs").unwrap().consumer().take().await.unwrap();
        let names = client.children("/jobs/entries").await.unwrap().names;
        client.delete(format!("/jobs/entries/{}", names[0])).await.unwrap();
        client.delete("/jobs/entries").await.unwrap();
        queue.put("later").await.unwrap();
        assert_eq!(client.children("/jobs/entries").await.unwrap().names, names);
        let done = cancelled.done().await;
        assert_matches!(&done, Err(RecipeError::Client(error)) if error.is(ErrorCode::NoNode));
        assert_eq!(queue.consumer().take().await.unwrap().data(), "later");
    });
}

#[test]
fn consumer_that_lost_its_claim_neither_uses_nor_releases_the_claim_of_another() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let queue = Queue::new(&client, "/jobs").unwrap();
        queue.put("1").await.unwrap();
        let first = queue.consumer().take().await.unwrap();
        let claim = first.guard().path().clone();
        other.delete(&claim).await.unwrap();
        let second = Queue::new(&other, "/jobs").unwrap().consumer().take().await.unwrap();
        assert_eq!(first.done().await, Err(RecipeError::Removed(claim)));
        // The first claim is released in the background.
        world.sleep(Duration::from_millis(100)).await;
        second.done().await.unwrap();
    });
}

#[test]
fn update_of_a_deleted_value_does_not_overwrite_the_new_one() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        client.create("/value", "old").await.unwrap();
        let replace = client.multi().delete("/value", ExpectedVersion::Any);
        let mut replace = replace.create("/value", "new", CreateMode::PERSISTENT).into_future();
        let value = SharedValue::new(&client, "/value").unwrap();
        let written = value.update(|old| {
            // Polling issues the call, so the node is replaced between the first read and the first write.
            let _answer = (&mut replace).now_or_never();
            Some([old.unwrap(), b"!"].concat())
        });
        assert_eq!(written.await.unwrap().unwrap(), b"new!");
    });
}
