//! What items that keep failing cost the other items and the log, and the guide's patterns for them.

use std::time::Duration;

use futures::future::join_all;
use quorate::recipes::{Counter, Item, Queue};
use quorate::service::{BoxError, SessionScope};
use quorate::{Client, CreateMode, ErrorCode, ExpectedVersion};
use quorate_sim::World;
use tokio::time::sleep;
use tracing::Level;

use super::support::{App, Log, check, seconds, start, until};

async fn deliver(item: Item) -> Result<(), BoxError> {
    let text = String::from_utf8(item.data().to_vec())?;
    tracing::info!("begins {text}");
    sleep(if text == "timeout" { seconds(5) } else { Duration::from_millis(10) }).await;
    if text == "good" { Ok(()) } else { Err(text.into()) }
}

async fn set_up(session: SessionScope) -> Result<(), BoxError> {
    session.consume(Queue::new(session.client(), "/q")?, deliver);
    Ok(())
}

async fn add(queue: &Queue, count: usize, text: &str) {
    assert!(join_all((0..count).map(|_| queue.put(text))).await.iter().all(Result::is_ok));
}

fn queue(app: &App) -> Queue {
    Queue::new(&app.client(), "/q").unwrap()
}

#[test]
fn outage_delays_no_first_attempt_and_does_not_flood_the_log() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let [app] = start(&world, set_up).await;
        add(&queue(&app), 200, "refused").await;
        add(&queue(&app), 1, "good").await;
        world.sleep(seconds(9)).await;
        log.assert_count(&["begins good"], 1);
        log.assert_count(&["item failed"], 50);

        let before = log.count(&["begins refused"]);
        world.sleep(seconds(20)).await;
        assert!((15..=20).contains(&(log.count(&["begins refused"]) - before)));
        log.assert_count(&["item failed", "omitted=1"], 1);
        // These become due behind 200 retries.
        add(&queue(&app).with_delay(seconds(1)), 20, "good").await;
        world.sleep(seconds(3)).await;
        log.assert_count(&["begins good"], 21);
    });
}

#[test]
fn retries_that_time_out_leave_half_of_the_time_to_first_attempts() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let [app] = start(&world, set_up).await;
        add(&queue(&app), 5, "timeout").await;
        until(&world, || log.count(&["begins timeout"]) == 6).await;
        add(&queue(&app), 100, "good").await;
        world.sleep(seconds(10)).await;
        log.assert_count(&["begins good"], 100);
    });
}

#[test]
fn failing_first_attempts_do_not_hold_back_a_retry() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let [app] = start(&world, set_up).await;
        add(&queue(&app).with_priority(1), 1, "urgent").await;
        add(&queue(&app), 300, "refused").await;
        until(&world, || log.count(&["begins urgent"]) == 2).await;
        assert!(log.count(&["begins refused"]) < 150);
    });
}

#[test]
fn first_retry_of_a_delayed_item_comes_after_a_second() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let [app] = start(&world, set_up).await;
        add(&queue(&app).with_delay(seconds(20)), 1, "refused").await;
        world.sleep(seconds(24)).await;
        for delay in ["delay=1s", "delay=2s", "delay=4s"] {
            log.assert_count(&["item failed", delay], 1);
        }
    });
}

/// The guide's pattern, around work that ends the process for the item `fatal` and fails for the item `bad`.
async fn give_up_after_three(client: Client, item: Item) -> Result<(), BoxError> {
    let id = std::str::from_utf8(item.data())?.to_owned();
    let (marker, attempts) = (format!("/unique/{id}"), format!("/attempts/{id}"));
    let gives_up = Counter::new(&client, &attempts)?.add(1).await? > 3;
    if !gives_up {
        tracing::info!("begins {id}");
        match id.as_str() {
            "fatal" => std::future::pending().await,
            "bad" => return Err("bad".into()),
            _ => {}
        }
    }
    let failed = Queue::new(&client, "/failed")?;
    let done = item.done_with(|multi| {
        let multi = multi.delete(attempts, ExpectedVersion::Any).delete(marker, ExpectedVersion::Any);
        if gives_up { multi.enqueue(&failed, id) } else { multi }
    });
    Ok(done.await?)
}

#[test]
fn unique_items_are_given_up_after_three_attempts_even_if_they_kill_their_process() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let set_up = async |session: SessionScope| {
            let client = session.client().clone();
            client.create("/unique", "").if_absent().await?;
            session
                .consume(Queue::new(&client, "/q")?, move |item| give_up_after_three(client.clone(), item));
            Ok(())
        };
        let [app] = start(&world, set_up).await;
        let add_once = async |id: &str| {
            let marker = app.client().multi().create(format!("/unique/{id}"), "", CreateMode::PERSISTENT);
            marker.enqueue(&queue(&app), id).await.map(drop).map_err(|error| error.code())
        };
        for id in ["fatal", "bad", "good"] {
            assert_eq!(add_once(id).await, Ok(()));
            assert_eq!(add_once(id).await, Err(Some(ErrorCode::NodeExists)));
        }
        for attempts in 1..=3 {
            until(&world, || log.count(&["begins fatal"]) == attempts).await;
            app.host.crash();
            app.host.restart();
        }
        world.sleep(seconds(30)).await;
        for (id, attempts) in [("begins fatal", 3), ("begins bad", 3), ("begins good", 1)] {
            log.assert_count(&[id], attempts);
        }
        assert_eq!(queue(&app).len().await, Ok(0));
        assert_eq!(Queue::new(&app.client(), "/failed").unwrap().len().await, Ok(2));
        assert_eq!(app.client().children("/attempts").await.map_or_default(|list| list.names.len()), 0);
        assert_eq!(add_once("good").await, Ok(()));
    });
}
