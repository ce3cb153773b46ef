use std::assert_matches;
use std::cell::RefCell;

use futures::FutureExt as _;
use serde::Deserialize;

use quorate::client::Client;
use quorate::recipes::{Config, RecipeError, across_sessions};
use quorate_sim::World;

use super::support::{SEEDS, TIMEOUT, assert_nothing_left, check, open};

#[derive(PartialEq, Debug, Deserialize)]
struct Limits {
    connections: u32,
}

#[test]
fn last_good_configuration_stays_while_the_new_one_cannot_be_decoded() {
    check(SEEDS, async |world: World| {
        let (client, writer) = (world.client(), world.client());
        let initial = Limits { connections: 1 };
        let (limits, mut changes) = Config::open(&client, "/limits", initial).await.unwrap();
        assert_eq!(limits.get().connections, 1);

        writer.create("/limits", r#"{"connections": 2}"#).await.unwrap();
        assert_eq!(changes.next().await.unwrap().unwrap().connections, 2);

        writer.set("/limits", r#"{"connections": "three"}"#).await.unwrap();
        let error = changes.next().await.unwrap().unwrap_err();
        assert_matches!(&error, RecipeError::Undecodable { path, .. } if path.as_str() == "/limits");
        assert!(error.to_string().contains("expected u32"), "{error}");
        assert_eq!(limits.get().connections, 2);
        let refused = Config::open(&client, "/limits", Limits { connections: 1 }).await;
        assert_eq!(refused.map(drop), Err(error), "`open` must fail if the data cannot be decoded");

        writer.set("/limits", r#"{"connections": 4}"#).await.unwrap();
        assert_eq!(changes.next().await.unwrap().unwrap().connections, 4);
        writer.delete("/limits").await.unwrap();
        client.sync().await.unwrap();
        assert!(changes.next().now_or_never().is_none());
        assert_eq!(limits.get().connections, 4);
    });
}

#[test]
fn follow_waits_until_undecodable_data_is_corrected_or_deleted() {
    check(SEEDS, async |world: World| {
        let (client, operator) = (world.client(), world.client());
        client.create("/limit", "").await.unwrap();
        assert_eq!(
            *Config::follow(&client, "/limit", 5).await.unwrap().get(),
            5,
            "no setting was ever stored"
        );
        for (correction, expected) in [(Some("10"), 10), (None, 5)] {
            operator.put("/limit", "1O").await.unwrap();
            client.sync().await.unwrap();
            let mut following = std::pin::pin!(Config::follow(&client, "/limit", 5));
            for _ in 0..2 {
                assert!(world.timeout(TIMEOUT, &mut following).await.is_none());
                operator.put("/limit", "ten").await.unwrap();
            }
            match correction {
                Some(data) => drop(operator.put("/limit", data).await.unwrap()),
                None => operator.delete("/limit").await.unwrap(),
            }
            assert_eq!(*following.await.unwrap().get(), expected);
        }
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn undecodable_data_at_the_start_leaves_the_initial_value() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        client.put("/limit", "1O").await.unwrap();
        assert_matches!(Config::open(&client, "/limit", 5).await, Err(RecipeError::Undecodable { .. }));
        let (config, mut changes) = Config::open_or_initial(&client, "/limit", 5).await.unwrap();
        assert_matches!(changes.next().await, Some(Err(RecipeError::Undecodable { .. })));
        assert_eq!(*config.get(), 5);
        client.put("/limit", "10").await.unwrap();
        world.sleep(TIMEOUT).await;
        assert_eq!(*config.get(), 10);
        drop((config, changes));
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn value_is_current_without_a_poll_and_its_stream_keeps_the_last_value_and_the_last_mistake() {
    check(0..2, async |world: World| {
        let client = world.client();
        let (polled_late, mut changes) = Config::open(&client, "/n", 0).await.unwrap();
        let (without_stream, _) = Config::open(&client, "/n", 0).await.unwrap();
        for data in ["1", "one", "2", "3", "three"] {
            client.put("/n", data).await.unwrap();
            world.sleep(std::time::Duration::from_secs(1)).await;
        }
        assert_eq!((*polled_late.get(), *without_stream.get(), without_stream.is_synced()), (3, 3, true));
        client.close().await.unwrap();
        assert_eq!(changes.next().await, Some(Ok(3.into())));
        assert_matches!(changes.next().await, Some(Err(RecipeError::Undecodable { .. })));
        assert_matches!(changes.next().await, Some(Err(RecipeError::Client(_))));
        assert!(changes.next().await.is_none() && !without_stream.is_synced());
    });
}

#[test]
fn panic_in_decoding_is_a_mistake_of_the_data() {
    #[derive(serde::Deserialize)]
    #[serde(from = "u32")]
    struct Positive;

    impl From<u32> for Positive {
        fn from(number: u32) -> Self {
            if number == 0 { std::panic::resume_unwind(Box::new("zero")) } else { Self }
        }
    }
    check(0..1, async |world: World| {
        let client = world.client();
        let (_, mut changes) = Config::open(&client, "/n", Positive).await.unwrap();
        client.put("/n", "0").await.unwrap();
        assert!(matches!(changes.next().await, Some(Err(RecipeError::Undecodable { .. }))));
        client.put("/n", "1").await.unwrap();
        assert!(matches!(changes.next().await, Some(Ok(_))));
    });
}

#[test]
fn last_good_value_reaches_the_next_session_of_a_client_without_a_server() {
    check(0..2, async |world: World| {
        let (process, writer, seen) = (world.process(), world.client(), RefCell::new(Vec::new()));
        writer.put("/n", "7").await.unwrap();
        let work = async |client: Client| {
            let config = Config::follow(&client, "/n", 0).await?;
            seen.borrow_mut().push(*config.get());
            if seen.borrow().len() == 1 {
                std::future::pending::<()>().await;
            }
            Ok::<_, RecipeError>(())
        };
        let spoil_and_expire = async {
            while seen.borrow().is_empty() {
                world.sleep(TIMEOUT / 10).await;
            }
            writer.set("/n", "seven").await.unwrap();
            process.expire_session().await;
            process.reconnect();
        };
        futures::future::join(across_sessions(open(&process), &work), spoil_and_expire)
            .await
            .0
            .unwrap()
            .unwrap();
        assert_eq!(*seen.borrow(), [7, 7]);
    });
}
