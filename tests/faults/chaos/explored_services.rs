//! `explore` reaches a wait of a few milliseconds in each kind of task, and names it in the report and on the page.

use std::future::pending;
use std::time::Duration;

use quorate::recipes::{Leadership, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{Client, Server, ServerBuilder};
use quorate_sim::{KeptEvents, Page, World, WorldConfig, check};
use tokio::time::{Instant, sleep};

use super::child::report_of;

const DURATION: Duration = Duration::from_secs(10);

/// Assumes that its second wait, which takes less than a hundredth of its time, is never slow.
async fn fragile(client: Client) -> Result<(), BoxError> {
    loop {
        if client.exists("/orders").await.is_ok() {
            sleep(Duration::from_millis(2)).await;
            let began = Instant::now();
            sleep(Duration::from_millis(3)).await;
            assert!(began.elapsed() < Duration::from_millis(100), "the wait was slow");
        }
        sleep(Duration::from_millis(700)).await;
    }
}

/// Asserts that twenty seeds find the fragile wait, and that the page of the failure has `fault`.
fn assert_reached(fault: &str, start: impl Fn(&World)) {
    let is_reached = (0..20).any(|seed| {
        let world =
            World::with(seed, WorldConfig { keep: KeptEvents::All, ..WorldConfig::without_servers() });
        start(&world);
        let failure = world.run(world.explore(DURATION)).err();
        let page = failure.map(|failure| Page::of(&world, Some(&failure)).to_string());
        world.end();
        page.is_some_and(|page| page.contains("the wait was slow") && page.contains(fault))
    });
    assert!(is_reached, "no seed fails with a fault `{fault}`");
}

fn builder() -> ServerBuilder {
    Server::builder("data").members(1, [(1, "app:7100")]).secret([7; 32])
}

fn assert_reached_in_service<F>(fault: &str, set_up: fn(SessionScope) -> F)
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    assert_reached(fault, |world| {
        world.host(
            "app",
            move |_| async move { ServiceHandle::new().run(builder(), pending(), set_up).await },
        );
    });
}

#[test]
fn wait_of_a_job_is_reached() {
    assert_reached_in_service("in the second wait of its job after `exists /orders`", |session| async move {
        let client = session.client().clone();
        session.lead(Leadership::new(&client, "/job")?, move |_| fragile(client.clone()));
        Ok(())
    });
}

#[test]
fn wait_of_a_shard_is_reached() {
    assert_reached_in_service("in the second wait of a shard", |session| async move {
        let client = session.client().clone();
        session
            .serve_shards(Shards::new(&client, "/shards", 1)?, "app", move |_| fragile(client.clone()))
            .await?;
        Ok(())
    });
}

#[test]
fn wait_of_a_session_task_is_reached() {
    assert_reached_in_service("in the second wait of a task of its session", |session| async move {
        session.spawn(fragile(session.client().clone()));
        Ok(())
    });
}

#[test]
fn wait_of_a_tokio_task_is_reached_by_its_time() {
    assert_reached_in_service("ms after `exists /orders` has returned", |session| async move {
        tokio::spawn(fragile(session.client().clone()));
        Ok(())
    });
}

#[test]
fn wait_of_main_is_reached() {
    assert_reached("in the second wait of its main task", |world| {
        world.host("app", async |_| {
            let server = builder().start().await?;
            fragile(server.client()?).await
        });
    });
}

#[test]
fn report_is_shrunk_to_the_fault_in_the_wait_of_a_worker() {
    let test = async |world: World| {
        world.worker("shop", fragile);
        world.explore(DURATION).await;
    };
    let Some(report) = report_of("fragile", || check(3..23, test)) else { return };
    assert!(
        report.contains("FAULT: is paused in the second wait of its work after `exists /orders`"),
        "{report}"
    );
    assert!(report.contains(" 1 after shrinking") && !report.contains("not replay"), "{report}");
}
