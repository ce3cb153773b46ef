//! Items that are added in a transaction.

use std::assert_matches;
use std::time::Duration;

use futures::future::try_join_all;
use quorate::client::{Client, ClientError};
use quorate::recipes::{Lock, Queue, RecipeError};
use quorate::types::WriteResult;
use quorate::{Acl, CreateMode, ErrorCode, ExpectedVersion, Refusal};
use quorate_sim::World;

use super::support::{
    FEW_SEEDS, TIMEOUT, check, check_with, delete_queue, short_lived_containers, writes_of,
};

fn queue(client: &Client) -> Queue {
    Queue::new(client, "/app/jobs").unwrap()
}

fn refused(code: ErrorCode, operation: u32) -> ClientError {
    Refusal { code, operation: Some(operation) }.into()
}

#[test]
fn item_is_added_with_the_other_writes_whether_or_not_the_queue_has_its_nodes() {
    check_with(FEW_SEEDS, &short_lived_containers(), async |world: World| {
        let client = world.client();
        let (queue, mut consumer) = (queue(&client), queue(&client).consumer());
        for _ in 0..2 {
            assert_eq!(client.exists("/app").await, Ok(None));
            for data in ["without parents", "with parents"] {
                let multi = client.multi().check_absent("/none").enqueue(&queue, data).put("/order", data);
                let results = multi.await.unwrap();
                let [_, WriteResult::Created { stat, .. }, _] = &results[..] else { panic!("{results:?}") };
                assert_eq!(client.get("/order").await.unwrap().stat.mzxid, stat.czxid);
            }
            for data in ["without parents", "with parents"] {
                let item = consumer.take().await.unwrap();
                assert_eq!(item.data(), data);
                item.done().await.unwrap();
            }
            world.sleep(Duration::from_secs(10)).await;
            delete_queue(&client, "/app/jobs").await;
            world.sleep(Duration::from_secs(10)).await;
        }
    });
}

#[test]
fn failed_transaction_adds_neither_an_item_nor_a_parent_and_names_the_callers_operation() {
    check(0..1, async |world: World| {
        let client = world.client();
        let queue = queue(&client);
        let failing = client.multi().enqueue(&queue, "").check("/missing", ExpectedVersion::Any);
        assert_eq!(failing.await, Err(refused(ErrorCode::NoNode, 1)));
        let bounded = client.multi().put("/order", "").enqueue(&queue.with_bound(0), "");
        assert_eq!(bounded.await, Err(refused(ErrorCode::NotEmpty, 1)));
        let guard = Lock::new(&client, "/lock").unwrap().acquire().await.unwrap();
        let bounded = guard.write(|multi| multi.enqueue(&queue.with_bound(0), "")).await;
        assert_eq!(bounded, Err(refused(ErrorCode::NotEmpty, 0).into()));
        client.delete(guard.path()).await.unwrap();
        assert_matches!(guard.write(|multi| multi.enqueue(&queue, "")).await, Err(RecipeError::Removed(_)));
        for path in ["/app", "/order"] {
            assert_eq!(client.exists(path).await, Ok(None));
        }

        let owner = world.client();
        owner.add_auth("digest", "ann:secret").await.unwrap();
        owner.create("/app", "").acl(Acl::creator_only()).await.unwrap();
        let forbidden = client.multi().put("/order", "").enqueue(&queue, "");
        assert_eq!(forbidden.await, Err(refused(ErrorCode::NoAuth, 1)));
    });
}

#[test]
fn fenced_writes_add_items_to_several_new_queues_with_shared_ancestors() {
    check(FEW_SEEDS, async |world: World| {
        let client = world.client();
        let [first, second, third] =
            ["/app/a", "/app/b", "/next/c"].map(|path| Queue::new(&client, path).unwrap());
        let guard = Lock::new(&client, "/lock").unwrap().acquire().await.unwrap();
        let add = guard.write(|multi| {
            let multi = multi.create("/app", "", CreateMode::PERSISTENT);
            multi.enqueue(&first, "1").enqueue(&second, "2").enqueue(&first, "3")
        });
        assert_eq!(add.await.unwrap().len(), 4);
        let item = first.consumer().take().await.unwrap();
        item.done_with(|multi| multi.enqueue(&third, "4")).await.unwrap();
        for (queue, data) in [(first, "3"), (second, "2"), (third, "4")] {
            assert_eq!(queue.len().await, Ok(1));
            assert_eq!(queue.consumer().take().await.unwrap().data(), data);
        }
    });
}

#[test]
fn clients_that_create_the_queue_at_once_each_add_one_item_and_then_need_one_write() {
    check(FEW_SEEDS, async |world: World| {
        let clients = [(); 8].map(|()| world.client());
        let add = async |client: &Client| client.multi().enqueue(&queue(client), "").await;
        try_join_all(clients.iter().map(add)).await.unwrap();
        clients[0].sync().await.unwrap();
        assert_eq!(queue(&clients[0]).len().await, Ok(8));
        assert_eq!(writes_of(&world, add(&clients[0])).await, 1);
    });
}

#[test]
fn item_has_the_priority_delay_and_acl_of_its_handle() {
    check(0..1, async |world: World| {
        let (client, stranger) = (world.client(), world.client());
        client.add_auth("digest", "ann:secret").await.unwrap();
        let queue = queue(&client.with_default_acl(Acl::creator_only()));
        let multi = client.multi().enqueue(&queue.with_priority(0).with_delay(TIMEOUT), "delayed");
        multi.enqueue(&queue, "usual").enqueue(&queue.with_priority(1), "urgent").await.unwrap();
        let mut consumer = queue.consumer();
        for expected in ["urgent", "usual", "delayed"] {
            let item = consumer.take().await.unwrap();
            assert_eq!(item.data(), expected);
            for path in ["/app".to_owned(), item.guard().path().as_str().replace("taken", "entries")] {
                assert!(stranger.get(path).linearizable().await.unwrap_err().is(ErrorCode::NoAuth));
            }
            item.done().await.unwrap();
        }
    });
}
