use std::assert_matches;
use std::future::ready;
use std::time::Duration;

use futures::FutureExt as _;

use quorate::client::{Client, ClientError, WatchItem};
use quorate::recipes::{RecipeError, Registration};
use quorate::{SeededRng, WatchEventKind};
use quorate_sim::{JoinHandle, Process, World};

use super::support::{
    SEEDS, TIMEOUT, assert_nothing_left, check, check_with, dropped_after, open, options,
    short_lived_containers,
};

const PATH: &str = "/servers/a";

fn register(process: &Process, data: &str) -> (Registration, JoinHandle<Result<(), RecipeError>>) {
    let (registration, driver) = Registration::new(open(process), PATH, data).unwrap();
    (registration, process.spawn(driver))
}

async fn text(client: &Client) -> String {
    client.get(PATH).linearizable().await.unwrap().text().unwrap().to_owned()
}

#[test]
fn registration_has_its_newest_data_after_its_session_was_lost() {
    check(SEEDS, async |world: World| {
        let (process, client) = (world.process(), world.client());
        let (registration, driver) = register(&process, "1");
        registration.set("2").await.unwrap();
        assert_eq!(text(&client).await, "2");
        process.expire_session().await;
        assert!(client.exists(PATH).linearizable().await.unwrap().is_none());
        process.reconnect();
        registration.registered().await.unwrap();
        assert_eq!(text(&client).await, "2");

        client.delete(PATH).await.unwrap();
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(text(&client).await, "2", "a node that another client has deleted is created again");
        registration.remove().await;
        assert_eq!(driver.await.unwrap(), Ok(()));
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn token_grows_with_each_new_session_and_each_successor_but_not_with_the_data() {
    check(SEEDS, async |world: World| {
        let (process, client) = (world.process(), world.client());
        let (old, old_driver) = register(&process, "1");
        let first = old.token().await.unwrap();
        old.set("2").await.unwrap();
        assert_eq!(old.token().await, Ok(first));
        process.expire_session().await;
        process.reconnect();
        let second = old.token().await.unwrap();

        let (new, _driver) = register(&world.process(), "3");
        let third = new.token().await.unwrap();
        assert!(first < second && second < third, "{first} {second} {third}");
        assert_eq!(client.get(PATH).linearizable().await.unwrap().stat.czxid, third);
        assert_matches!(old_driver.await.unwrap(), Err(RecipeError::Taken(_)));
        assert_eq!(old.token().await, Err(RecipeError::Ended));
    });
}

#[test]
fn registration_ends_with_the_reason_if_no_client_can_be_opened() {
    check(SEEDS, async |world: World| {
        let (process, client) = (world.process(), world.client());
        let mut first = Some(process.client_with(options()));
        let open = move || ready(first.take().ok_or(ClientError::NoServers));
        let (registration, driver) = Registration::new(open, PATH, "1").unwrap();
        let driver = world.process().spawn(driver);
        registration.registered().await.unwrap();
        process.expire_session().await;
        process.reconnect();
        let reason = ClientError::NoServers.to_string();
        assert_eq!(driver.await.unwrap(), Err(RecipeError::NoClient(reason)));
        assert!(client.exists(PATH).linearizable().await.unwrap().is_none());
    });
}

#[test]
fn rcp_07_restarted_process_replaces_its_old_registration_at_once_and_keeps_it() {
    check(SEEDS, async |world: World| {
        let (old, new, client) = (world.process(), world.process(), world.client());
        let mut rng = SeededRng::seed_from_u64(world.seed());
        let (old_registration, old_driver) = register(&old, "old");
        old_registration.registered().await.unwrap();
        old.cut_off();
        let started = world.now();
        let (registration, _driver) = register(&new, "new");
        registration.registered().await.unwrap();
        assert!(world.now().since(started) < TIMEOUT / 4, "must not wait for the old session to expire");
        // The old process returns before or after the end of its session.
        world.sleep(TIMEOUT.mul_f64(rng.below(30) as f64 / 10.0)).await;
        old.reconnect();
        assert_eq!(old_registration.set("late").await, Err(RecipeError::Ended));
        assert_eq!(old_driver.await.unwrap(), Err(RecipeError::Taken(PATH.parse().unwrap())));
        world.sleep(TIMEOUT * 2).await;
        assert_eq!(text(&client).await, "new");
    });
}

#[test]
fn update_of_a_replaced_registration_does_not_change_the_new_one() {
    check(0..5, async |world: World| {
        let (old, new, client) = (world.process(), world.process(), world.client());
        let (old_registration, _old_driver) = register(&old, "old");
        old_registration.registered().await.unwrap();
        let (registration, _driver) = register(&new, "new");
        let mut rng = SeededRng::seed_from_u64(world.seed());
        world.sleep(Duration::from_micros(rng.below(8_000))).await;
        let _may_be_late = old_registration.set("late").await;
        registration.registered().await.unwrap();
        assert_eq!(text(&client).await, "new");
    });
}

#[test]
fn node_of_another_kind_is_left_alone() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        client.create(PATH, "persistent").with_parents().await.unwrap();
        let (registration, driver) = register(&world.process(), "new");
        assert_eq!(registration.registered().await, Err(RecipeError::Ended));
        assert_eq!(driver.await.unwrap(), Err(RecipeError::Taken(PATH.parse().unwrap())));
        assert_eq!(text(&client).await, "persistent");
    });
}

#[test]
fn rcp_49_update_deletes_nothing_and_a_removed_registration_does_not_come_back() {
    check(SEEDS, async |world: World| {
        let (process, client) = (world.process(), world.client());
        let mut rng = SeededRng::seed_from_u64(world.seed());
        let mut events = client.watch(PATH).recursive().await.unwrap();
        let (registration, driver) = register(&process, "1");
        for data in ["2", "3"] {
            registration.set(data).await.unwrap();
        }
        // The registration is removed while no server can be reached. The session may or may not expire before the reconnect.
        process.cut_off();
        let removed = process.spawn(registration.remove());
        world.sleep(TIMEOUT.mul_f64(rng.below(20) as f64 / 10.0)).await;
        process.reconnect();
        removed.await.unwrap();
        assert_eq!(driver.await.unwrap(), Ok(()));
        world.sleep(TIMEOUT * 3).await;
        let mut kinds = Vec::new();
        while let Some(Some(WatchItem::Event(event))) = events.next().now_or_never() {
            kinds.push(event.kind);
        }
        use WatchEventKind::{Created, DataChanged, Deleted};
        assert_eq!(kinds, [Created, DataChanged, DataChanged, Deleted]);
    });
}

#[test]
fn rcp_50_driver_that_is_dropped_at_any_await_leaves_no_nodes_no_parents_and_no_watches() {
    check_with(SEEDS, &short_lived_containers(), async |world: World| {
        let (process, client) = (world.process(), world.client());
        for polls in 0..15 {
            let (_registration, driver) = Registration::new(open(&process), PATH, "1").unwrap();
            assert_eq!(dropped_after(&world, polls, driver).await, None);
        }
        assert_nothing_left(&world, &client).await;
        world.sleep(Duration::from_secs(3)).await;
        assert!(client.exists("/servers").linearizable().await.unwrap().is_none());
    });
}
