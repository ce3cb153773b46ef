use std::time::Duration;

use quorate::client::Client;
use quorate::recipes::{Loss, RecipeError, RwLock, contenders};
use quorate_sim::World;

use super::support::{
    Busy as _, Referee, SEEDS, assert_nothing_left, check, dropped_after, is_lost_within, take_turns,
};

const SECOND: Duration = Duration::from_secs(1);

fn lock(client: &Client) -> RwLock {
    RwLock::new(client, "/locks/rw").unwrap()
}

#[test]
fn readers_share_the_lock_and_exclude_writers() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let first = lock(&client).named("ann").read().await.unwrap();
        let second = lock(&other).named("bob").try_read().await.unwrap();
        assert!(lock(&other).try_write().await.is_busy());
        let holders = contenders(&client, "/locks/rw").await.unwrap();
        assert_eq!(holders.iter().map(|holder| &*holder.name).collect::<Vec<_>>(), ["ann", "bob"]);
        first.release().await.unwrap();
        assert!(lock(&client).write_within(SECOND).await.is_busy());
        second.release().await.unwrap();
        let writer = lock(&client).try_write().await.unwrap();
        assert!(lock(&other).try_read().await.is_busy());
        writer.release().await.unwrap();
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn rcp_32_reader_waits_only_for_writers_that_came_before_it() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let writer = lock(&client).write().await.unwrap();
        let reader = lock(&other);
        let reader = world.spawn(async move { reader.read().await.unwrap() });
        world.sleep(SECOND).await;
        let later = lock(&other);
        let later = world.spawn(async move { later.write().await.unwrap() });
        world.sleep(SECOND).await;
        writer.release().await.unwrap();
        let reader = world.timeout(SECOND, reader).await.expect("a later writer blocked the reader").unwrap();
        assert!(lock(&client).try_read().await.is_busy(), "a new reader overtook a waiting writer");
        reader.release().await.unwrap();
        later.await.unwrap().release().await.unwrap();
    });
}

#[test]
fn rcp_33_client_that_holds_the_lock_waits_for_itself() {
    check(SEEDS, async |world: World| {
        let lock = lock(&world.client());
        let writer = lock.write().await.unwrap();
        assert!(lock.try_write().await.is_busy() && lock.try_read().await.is_busy());
        drop(writer);
        let reader = lock.read().await.unwrap();
        assert!(lock.write_within(SECOND).await.is_busy());
        drop(reader);
    });
}

#[test]
fn rcp_34_downgrade_lets_no_waiting_writer_in() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let writer = lock(&client).named("ann").write().await.unwrap();
        let token = writer.token();
        let next = lock(&other);
        let next = world.spawn(async move { next.write().await.unwrap() });
        world.sleep(SECOND).await;
        let reader = writer.downgrade().await.unwrap();
        assert_eq!(reader.token(), token, "a downgrade must keep the token");
        world.sleep(SECOND).await;
        let order = contenders(&client, "/locks/rw").await.unwrap();
        assert!(order[0].path == *reader.path() && order[0].name == "ann" && order.len() == 2);
        reader.write(|multi| multi).await.unwrap();
        assert!(world.timeout(SECOND, reader.lost()).await.is_none());
        let mut next = next;
        assert!(world.timeout(SECOND, &mut next).await.is_none(), "the writer must wait for the reader");
        reader.release().await.unwrap();
        let next = next.await.unwrap();
        assert!(next.token() > token && *next.path() == order[1].path);
    });
}

#[test]
fn downgrade_lets_waiting_readers_in() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let writer = lock(&client).write().await.unwrap();
        let waiting = lock(&other);
        let waiting = world.spawn(async move { waiting.read().await.unwrap() });
        world.sleep(SECOND).await;
        let reader = writer.downgrade().await.unwrap();
        drop(waiting.await.unwrap());
        drop(reader);
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn downgrade_that_fails_or_is_dropped_at_any_await_releases_the_lock() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        for polls in 0..5 {
            let writer = lock(&client).write().await.unwrap();
            drop(dropped_after(&world, polls, writer.downgrade()).await);
            assert_nothing_left(&world, &client).await;
        }
        let writer = lock(&client).write().await.unwrap();
        let node = writer.path().clone();
        client.delete(&node).await.unwrap();
        assert_eq!(writer.lost().await, Loss::Removed);
        assert_eq!(writer.downgrade().await.unwrap_err(), RecipeError::Removed(node));
        assert_nothing_left(&world, &client).await;
    });
}

/// Simulates Curator and kazoo clients by creating lock nodes with the names that these libraries use.
#[test]
fn locks_of_curator_and_kazoo_are_respected() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        client.create("/locks/rw", "").with_parents().await.unwrap();
        for (name, excludes_readers) in [
            ("_c_6f-__READ__", false),
            ("6f__rlock__", false),
            ("_c_6f-__WRIT__", true),
            ("6f__lock__", true),
        ] {
            let path = format!("/locks/rw/{name}");
            let foreign = other.create(&*path, "").ephemeral().sequential().await.unwrap();
            assert!(lock(&client).try_write().await.is_busy(), "{name}");
            assert_eq!(lock(&client).try_read().await.is_busy(), excludes_readers, "{name}");
            other.delete(&foreign.path).await.unwrap();
        }
        assert!(lock(&client).try_write().await.is_ok());
    });
}

#[test]
fn no_client_believes_that_it_can_write_while_others_hold_the_lock() {
    check(SEEDS, async |world: World| {
        let referee = Referee::default();
        let turn = move |number, client: Client, duration: Duration| {
            let referee = referee.clone();
            async move {
                let reader = if number < 2 {
                    let writer = lock(&client).write().await?;
                    referee.enter(number);
                    let is_lost = is_lost_within(&client, duration / 2, writer.lost()).await;
                    referee.leave(number);
                    if is_lost {
                        return Ok(());
                    }
                    writer.downgrade().await?
                } else {
                    lock(&client).read().await?
                };
                referee.enter_shared(number, usize::MAX);
                let is_lost = is_lost_within(&client, duration / 2, reader.lost()).await;
                referee.leave(number);
                if is_lost { Ok(()) } else { reader.release().await }
            }
        };
        take_turns(&world, turn).await;
    });
}
