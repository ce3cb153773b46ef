//! Common patterns, each in a file that you can copy alone. This program uses each once, and `tests.rs` tests them under faults.
//!
//! Run it with `cargo run --features tokio --example patterns`.

mod batch;
mod broadcast;
mod daily;
mod feed;
mod rate_limit;
mod unique;

use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::try_join_all;
use quorate::machine::Machines;
use quorate::recipes::{Queue, RecipeError};
use quorate::service::BoxError;
use quorate::{Client, LocalEnsemble};

use batch::{Batched, Batcher};
use broadcast::{Event, publish, subscribe};
use daily::{DAY, daily_at};
use feed::{Feed, next_page};
use rate_limit::{Acquire, RateLimit};
use unique::{add_once, begin};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let machines = Machines::new().with::<Feed>("feed").with::<Batched<RateLimit>>("limits");
    let ensemble = LocalEnsemble::start_with(3, &machines)?;
    let (ann, bob) = (ensemble.client()?, ensemble.client()?);

    let mut news = subscribe(&bob, "/news");
    assert_eq!(news.try_next().await?, Some(Event::Subscribed));
    publish(&ann, "/news", b"hello").await?;
    println!("broadcast: {:?}", news.try_next().await?);

    let first = ann.machine::<Feed>("feed").send("one".into()).await?;
    ann.machine::<Feed>("feed").send("two".into()).await?;
    let page = next_page(&bob.machine("feed"), first).await?;
    println!("feed: resumed with {:?}; missed any: {}", page.messages, page.missed);

    let limits = Batcher::<RateLimit>::spawn(ann.machine("limits"));
    let requests = (0..100).map(|_| limits.send(Acquire { key: "ann".into(), per_minute: 10 }));
    let allowed = try_join_all(requests).await?.into_iter().filter(|is_allowed| *is_allowed).count();
    println!("rate limit, in batches: {allowed} of 100 requests were allowed");

    let pages = Queue::new(&ann, "/reindex")?;
    try_join_all((0..3).map(|_| add_once(&ann, &pages, "page-7"))).await?;
    println!("unique items: three additions left {} item", pages.len().await?);
    let item = pages.consumer().take().await?;
    println!("unique items: working on {}", begin(&item).await?);
    item.done().await?;

    run_daily(&ann).await
}

/// Schedules a daily job for the time of day that it will be in two seconds, and waits for its first run.
async fn run_daily(client: &Client) -> Result<(), BoxError> {
    let soon = u64::try_from(client.clock().now().wall.as_millis())? / 1_000 + 2;
    let job = daily_at(client, "/jobs/report", Duration::from_secs(soon % DAY.as_secs())).await?;
    let (ran, mut runs) = tokio::sync::mpsc::unbounded_channel();
    let report = |run: quorate::recipes::Run| {
        _ = ran.send(run.due());
        async { Ok::<_, RecipeError>(()) }
    };
    tokio::select! {
        failed = job.lead(|term| term.every(DAY, report)) => failed??,
        Some(due) = runs.recv() => println!("daily job: ran for the due time {}", due.as_millis()),
    }
    Ok(())
}
