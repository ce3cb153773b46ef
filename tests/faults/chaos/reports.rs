//! The text and the page of a failure.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate::machine::{Context, Machine, Machines};
use quorate::recipes::{Lock, Queue};
use quorate::service::BoxError;
use quorate::{Client, Server};
use quorate_sim::{Actor, KeptEvents, Page, World, WorldConfig, check, check_with};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::child::report_of;

#[test]
fn report_of_a_hang_has_the_awaited_node_and_the_log_as_text() {
    async fn locks_twice(client: Client) -> Result<(), BoxError> {
        let lock = Lock::new(&client, "/orders")?;
        let _first = lock.acquire().await?;
        tracing::info!(order = 7, "books\n\x1b[2J");
        Ok(lock.acquire().await.map(drop)?)
    }
    let config = WorldConfig { time_limit: Duration::from_secs(5), ..WorldConfig::default() };
    let test =
        || check_with(0..1, &config, async |world: World| world.worker("shop", locks_twice).exited().await);
    let Some(report) = report_of("hang", test) else { return };
    assert!(report.contains("shop awaits a change of /orders/"), "{report}");
    assert!(report.contains(r"s  shop  INFO books\n\u{1b}[2J order=7"), "{report}");
    assert!(!report.contains("not replay"), "{report}");
}

#[test]
fn report_of_a_busy_queue_has_the_calls_at_the_fault_and_folds_the_routine() {
    async fn produce(client: Client) -> Result<(), BoxError> {
        let queue = Queue::new(&client, "/orders")?;
        for order in 0..100 {
            queue.put(order.to_string()).await?;
            tokio::time::sleep(Duration::from_millis(400)).await;
        }
        Ok(())
    }
    /// Bills an order again if it is interrupted before `done`.
    async fn consume(client: Client) -> Result<(), BoxError> {
        let mut consumer = Queue::new(&client, "/orders")?.consumer();
        loop {
            let order = consumer.take().await?;
            client.create(format!("/bill-{}", order.data().escape_ascii()), "").await?;
            tokio::time::sleep(Duration::from_millis(50)).await;
            order.done().await?;
        }
    }
    let test = async |world: World| {
        world.worker("shop", produce);
        let first = world.worker("till-1", consume);
        world.client().exists("/bill-5").watch().await.unwrap().watch.await.unwrap();
        first.pause();
        for name in ["till-2", "till-3", "till-4"] {
            world.worker(name, consume);
        }
        world.sleep(Duration::from_secs(20)).await;
    };
    let Some(report) = report_of("queue", || check(0..1, test)) else { return };
    println!("{report}");
    assert!(report.contains("till-1  create /bill-5 "));
    assert!(report.contains(r#"create /bill-5 "" -> NodeExists"#));
    assert!(report.matches("  shop  ").count() <= 5);
    assert!(!report.contains("create /zookeeper") && !report.contains("fires: Created /orders/entries/"));
}

/// Replies with its command. A query returns a map with this many numbers as keys.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Echo;

impl Machine for Echo {
    type Command = Value;
    type Reply = Value;
    type Query = u64;
    type Answer = BTreeMap<u64, Option<Option<bool>>>;

    fn apply(&mut self, command: Value, _: &Context) -> Value {
        command
    }

    fn query(&self, count: u64) -> Self::Answer {
        // The fourth value needs the extended encoding.
        (0..count).map(|key| (key, Some((key < 3).then_some(true)))).collect()
    }
}

#[test]
fn report_decodes_the_values_of_a_machine_whatever_their_length_and_form() {
    let test = async |world: World| {
        world.set_machines(&Machines::new().with::<Echo>("echo"));
        let echo = world.client().machine::<Echo>("echo");
        echo.send(json!(vec![json!({ "name": "bolt", "count": 1_u64 << 40 }); 500])).await.unwrap();
        echo.send((0..100).fold(json!(1), |inner, _| json!([inner]))).await.unwrap();
        echo.query(2).await.unwrap();
        echo.query(4).await.unwrap();
        panic!("it fails");
    };
    let Some(report) = report_of("values", || check(0..1, test)) else { return };
    for expected in [
        r#"echo [{"count":1099511627776,"name":"bolt"},{"count":"#,
        r#"… -> [{"count":1099511627776,"#,
        "echo (a deeply nested value of 101 bytes)",
        "echo 2 -> {0:true,1:true}",
        "echo 4 -> {0:true,1:true,2:true,3:",
    ] {
        assert!(report.contains(expected), "{expected}: {report}");
    }
    assert!(!report.contains(char::REPLACEMENT_CHARACTER), "{report}");
}

#[test]
fn report_folds_the_calls_of_recipes_before_the_commands_of_the_user() {
    let test = async |world: World| {
        world.set_machines(&Machines::new().with::<Echo>("echo"));
        let client = world.client();
        let (echo, lock) = (client.machine::<Echo>("echo"), Lock::new(&client, "/orders").unwrap());
        for order in 0..20 {
            echo.send(json!({ "order": order })).await.unwrap();
            for _ in 0..4 {
                lock.acquire().await.unwrap().release().await.unwrap();
            }
        }
        panic!("it fails");
    };
    let Some(report) = report_of("recipes", || check(0..1, test)) else { return };
    assert!((14..20).all(|order| report.contains(&format!(r#"echo {{"order":{order}}}"#))), "{report}");
    assert_eq!(report.matches("release: delete /orders/").count(), 1, "{report}");
}

#[test]
fn seed_that_fails_only_once_is_reported_with_its_first_run() {
    let has_run = Cell::new(false);
    let test = async |world: World| {
        world.client().create("/first", "").await.unwrap();
        assert!(has_run.replace(true));
    };
    let Some(report) = report_of("once", || check(0..1, test)) else { return };
    assert!(report.contains("does not replay") && report.contains("create /first"), "{report}");
}

#[test]
fn page_of_hosts_has_their_names_calls_messages_faults_and_notes() {
    let world = World::with(1, WorldConfig { keep: KeptEvents::All, ..WorldConfig::without_servers() });
    let main = async |ip| {
        let server = Server::builder("data")
            .address(format!("{ip}:7100"))
            .seeds(["app:7100"])
            .secret([7; 32])
            .start()
            .await?;
        server.client()?.put("/<b>", "</script>").await?;
        std::future::pending::<Result<(), BoxError>>().await
    };
    let hosts = ["a.app", "b.app", "c.app"].map(|name| world.host(name, main));
    world.run_for(Duration::from_secs(2)).unwrap();
    world.trace().note(world.now(), Actor::World, "note", &[], || "the test ends".to_owned());
    for host in hosts.iter() {
        host.crash();
    }
    let html = Page::of(&world, None).to_string();
    world.end();
    let json = html.split_once(r#"id="data">"#).unwrap().1.split_once("</script>").unwrap().0;
    let page: Value = serde_json::from_str(json).unwrap();
    for text in [" on a.app", "put /<b>", "b.app: crash", "the test ends"] {
        assert!(page.to_string().contains(text), "{text}");
    }
    assert!(page["replay"].as_str().unwrap().starts_with("QUORATE_SEED=1 cargo test"));
    let list = |name: &str| page[name].as_array().unwrap();
    assert!(list("messages").iter().any(|message| message[3].as_i64() > message[2].as_i64()));
    assert!(list("states").iter().rev().take(3).all(|state| state[2] == 4), "all three are down");
}
