use std::panic::resume_unwind;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate::recipes::{Item, Queue};
use quorate::service::{BoxError, SessionScope};
use quorate::{Acl, AclEntry, Identity, Permissions};
use quorate_sim::World;
use tokio::time::sleep;
use tracing::Level;

use super::support::{App, Log, check, seconds, start, until};

/// An item names a mistake, or the seconds that its work takes.
async fn handle(item: Item) -> Result<(), BoxError> {
    let text = String::from_utf8(item.data().to_vec())?;
    tracing::info!("begins {text}");
    match text.as_str() {
        "error" => return Err("two\nlines".into()),
        // Unlike `panic!`, this does not fail the world.
        "panic" => resume_unwind(Box::new("in the handler")),
        "ignored" => drop(item.done_with(|multi| multi.put("/missing/result", "")).await),
        "detached" => drop(tokio::spawn(async move {
            sleep(seconds(1)).await;
            item.done().await
        })),
        duration => sleep(seconds(duration.parse()?)).await,
    }
    tracing::info!("finishes {text}");
    Ok(())
}

async fn set_up(session: SessionScope) -> Result<(), BoxError> {
    session.consume(Queue::new(session.client(), "/q")?, handle);
    Ok(())
}

fn queue(app: &App) -> Queue {
    Queue::new(&app.client(), "/q").unwrap()
}

#[test]
fn bad_items_are_kept_and_retried_less_and_less_while_good_ones_continue() {
    check(0..2, async |world: World| {
        let log = Log::start(Level::INFO);
        let apps: [App; 3] = start(&world, set_up).await;
        for text in ["error", "panic", "ignored", "detached", "0"] {
            queue(&apps[0]).put(text).await.unwrap();
        }
        world.sleep(seconds(25)).await;
        log.assert_count(&["item{path=\"/q/entries/entry-100-", "finishes 0"], 1);
        // After about 0, 1, 3, 7 and 15 seconds.
        for error in [r"two\nlines", "in the handler", "final transaction failed", "a different task"] {
            log.assert_count(&["WARN", "item=\"/q/entries/entry-100-", error], 5);
        }
        for app in &apps {
            assert_eq!(queue(app).len().await, Ok(4));
            assert_eq!(app.service.node().unwrap().problems().await.unwrap(), []);
        }
    });
}

#[test]
fn retries_back_off_while_every_item_fails() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let [app] = start(&world, set_up).await;
        for _ in 0..30 {
            queue(&app).put("error").await.unwrap();
        }
        world.sleep(seconds(10)).await;
        // Each item's first attempt, and the retries of nine seconds.
        log.assert_count(&["begins"], 30 + 12);
    });
}

#[test]
fn delay_doubles_although_the_clock_of_the_consumer_is_behind() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let scopes = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&scopes);
        let keep = move |session: SessionScope| {
            shared.lock().push(session);
            async { Ok(()) }
        };
        let apps: [App; 3] = start(&world, keep).await;
        let leader = world.leading_host().await;
        let app = apps.iter().find(|app| app.host.name() != leader.name()).unwrap();
        app.host.clock().jump_wall(-5_000);
        scopes.lock().retain(|scope| scope.client().session_id() == app.client().session_id());
        let scope = scopes.lock().pop().unwrap();
        set_up(scope).await.unwrap();
        queue(app).put("error").await.unwrap();
        world.sleep(seconds(12)).await;
        log.assert_count(&["begins"], 4);
    });
}

#[test]
fn new_item_does_not_wait_behind_many_failing_retries() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let [app] = start(&world, set_up).await;
        for _ in 0..30 {
            queue(&app).with_delay(seconds(1)).put("error").await.unwrap();
        }
        world.sleep(seconds(3)).await;
        queue(&app).put("0").await.unwrap();
        world.sleep(seconds(2)).await;
        log.assert_count(&["finishes 0"], 1);
    });
}

#[test]
fn items_that_cannot_be_put_back_do_not_block_the_others() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let [app] = start(&world, set_up).await;
        for text in ["1"].into_iter().chain(["error"; 40]).chain(["0"]) {
            queue(&app).put(text).await.unwrap();
        }
        let entry = AclEntry {
            permissions: Permissions::READ | Permissions::DELETE,
            identity: Identity::new("world", "anyone"),
        };
        app.client().set_acl("/q/entries", Acl::new([entry])).await.unwrap();
        world.sleep(seconds(50)).await;
        log.assert_count(&["finishes 0"], 1);
        log.assert_count(&["cannot be put back", "entry-100-0000000001"], 2);
    });
}

#[test]
fn deleted_claim_cancels_the_handler_and_a_deleted_item_is_no_failure() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let [app] = start(&world, set_up).await;
        queue(&app).put("3").await.unwrap();
        for parent in ["/q/taken", "/q/entries"] {
            world.sleep(seconds(1)).await;
            app.client().delete_tree(parent).await.unwrap();
        }
        queue(&app).put("0").await.unwrap();
        until(&world, || log.count(&["finishes 0"]) == 1).await;
        log.assert_count(&["begins 3"], 2);
        log.assert_count(&["finishes 3"], 1);
        log.assert_count(&["item failed"], 0);
    });
}

#[test]
fn shutdown_takes_no_new_item_and_lets_the_current_one_finish_within_the_limit() {
    for (work, took, left) in [("3", 3, 1), ("60", 5, 2)] {
        check(0..1, async |world: World| {
            let [app] = start(&world, set_up).await;
            queue(&app).put(work).await.unwrap();
            queue(&app).put("20").await.unwrap();
            let began = world.now();
            world.sleep(seconds(1) / 10).await;
            app.shut_down().await;
            assert_eq!(world.now().since(began).as_secs_f64().round(), f64::from(took));
            app.host.restart();
            until(&world, || app.service.current().is_ok()).await;
            assert_eq!(queue(&app).len().await, Ok(left));
        });
    }
}
