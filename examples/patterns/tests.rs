//! The patterns in the simulator, with three servers whose leader is killed. `QUORATE_SEEDS=100` runs more worlds.

mod batch;
mod broadcast;
mod daily;
mod feed;
mod rate_limit;
mod unique;

use std::future::pending;
use std::time::Duration;

use futures::future::{try_join, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate::machine::{Context, Machine as _};
use quorate::peer::Limits;
use quorate::recipes::{Queue, RecipeError, Run};
use quorate::service::BoxError;
use quorate::{Client, Server, SessionId, WallTime, Zxid};
use quorate_sim::{World, WorldConfig, simulate_with};
use tokio::time::sleep;

use batch::{Batched, Batcher};
use broadcast::{Event, publish, subscribe};
use daily::{DAY, daily_at};
use feed::{Feed, KEPT, next_page};
use rate_limit::{Acquire, RateLimit};
use unique::{add_once, begin};

const SECRET: [u8; 32] = [7; 32];
const REMEMBERED_CHANGES: usize = 200;
/// How long after the start of a test the leader is killed.
const KILL_AFTER: Duration = Duration::from_millis(500);

async fn serve(address: String) -> Result<(), BoxError> {
    let builder = Server::builder("data").address(address).seeds(["app:7100"]).secret(SECRET);
    let builder = builder.limits(Limits { remembered_changes: REMEMBERED_CHANGES, ..Limits::default() });
    let builder = builder.machine::<Feed>("feed").machine::<Batched<Feed>>("batched");
    let _server = builder.machine::<RateLimit>("limit").start().await?;
    pending().await
}

async fn connect() -> Result<Client, BoxError> {
    Ok(Client::builder("app:7100").secret(SECRET).await?)
}

/// Runs `test` on a separate host, and kills and restarts the leader meanwhile.
fn with_failover<F: Future<Output = Result<(), BoxError>> + Send + 'static>(test: fn() -> F) {
    simulate_with(0..2, &WorldConfig::without_servers(), move |world: World| async move {
        for name in ["app-0.app", "app-1.app", "app-2.app"] {
            world.host(name, |ip| serve(format!("{ip}:7100")));
        }
        world.sleep(Duration::from_secs(5)).await;
        let tester = world.host("tester", move |_| test());
        world.sleep(KILL_AFTER).await;
        assert!(tester.is_running(), "the test ended before the failover");
        world.leading_host().await.restart();
        tester.exited().await;
    });
}

#[test]
fn subscriber_receives_each_message_in_order() {
    with_failover(|| async {
        let (publisher, mut events) = (connect().await?, subscribe(&connect().await?, "/news"));
        assert_eq!(events.try_next().await?, Some(Event::Subscribed));
        let publishing = async {
            for number in 0..100 {
                publish(&publisher, "/news", &[number]).await?;
                sleep(Duration::from_millis(20)).await;
            }
            Ok(())
        };
        let ((), received) = try_join(publishing, events.take(100).try_collect::<Vec<_>>()).await?;
        assert_eq!(received, Vec::from_iter((0..100).map(|number| Event::Message(vec![number].into()))));
        Ok(())
    });
}

#[test]
fn slow_subscriber_keeps_no_backlog_and_learns_of_its_gap() {
    with_failover(|| async {
        sleep(10 * KILL_AFTER).await;
        let client = connect().await?;
        let mut events = subscribe(&client, "/news");
        assert_eq!(events.try_next().await?, Some(Event::Subscribed));
        try_join_all((0..10 * REMEMBERED_CHANGES).map(|_| publish(&client, "/news", b"missed"))).await?;

        assert_eq!(events.try_next().await?, Some(Event::Gap));
        assert_eq!(events.try_next().await?, Some(Event::Subscribed));
        publish(&client, "/news", b"fresh").await?;
        assert_eq!(events.try_next().await?, Some(Event::Message("fresh".into())));
        Ok(())
    });
}

#[test]
fn subscriber_of_a_feed_resumes_in_a_new_session_without_a_loss() {
    with_failover(|| async {
        let publishing = async {
            let feed = connect().await?.machine::<Feed>("feed");
            for number in 1..=100 {
                feed.send(number.to_string()).await?;
                sleep(Duration::from_millis(20)).await;
            }
            Ok::<_, BoxError>(())
        };
        let subscribing = async {
            let (mut received, mut after) = (Vec::new(), 0);
            while received.len() < 100 {
                let page = next_page(&connect().await?.machine("feed"), after).await?;
                assert!(!page.missed);
                after = page.end;
                received.extend(page.messages.into_iter().map(|(_, message)| message));
                sleep(Duration::from_millis(200)).await;
            }
            Ok(received)
        };
        let ((), received) = try_join(publishing, subscribing).await?;
        assert_eq!(received, Vec::from_iter((1..=100).map(|number| number.to_string())));
        Ok(())
    });
}

#[test]
fn slow_subscriber_of_a_feed_learns_that_it_missed_messages() {
    with_failover(|| async {
        sleep(KILL_AFTER).await;
        let feed = connect().await?.machine::<Feed>("feed");
        let numbers = try_join_all((0..KEPT + 30).map(|_| feed.send("news".into()).into_future())).await?;
        for (index, missed) in [(10, true), (28, true), (29, false)] {
            let page = next_page(&feed, numbers[index]).await?;
            assert_eq!((page.missed, page.messages[0].0), (missed, numbers[30]));
        }
        Ok(())
    });
}

#[test]
fn subscriber_of_a_feed_learns_that_a_restore_has_undone_its_last_messages() {
    let publish = |feed: &mut Feed, epoch: u64, counters: std::ops::Range<u64>| {
        let at = |counter| {
            Context::new(
                Zxid::from_u64(epoch << 32 | counter),
                SessionId::from_u64(1),
                WallTime::from_millis(0),
            )
        };
        counters.map(|counter| feed.apply(format!("epoch {epoch}"), &at(counter))).max().unwrap()
    };
    let mut original = Feed::default();
    let saved = publish(&mut original, 1, 1..5);
    let mut restored = original.clone();
    let lost = publish(&mut original, 1, 5..9);
    assert!(restored.query(lost).missed);

    publish(&mut restored, 2, 1..20);
    for (after, missed) in [(lost, true), (saved, false)] {
        let page = restored.query(after);
        assert_eq!((page.missed, page.messages.len()), (missed, 19));
    }
}

#[test]
fn subscription_ends_when_its_client_is_partitioned() {
    simulate_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        for name in ["app-0.app", "app-1.app", "app-2.app"] {
            world.host(name, |ip| serve(format!("{ip}:7100")));
        }
        world.sleep(Duration::from_secs(5)).await;
        let subscriber = world.host("subscriber", |_| async {
            let mut events = subscribe(&connect().await?, "/news");
            assert_eq!(events.try_next().await?, Some(Event::Subscribed));
            assert!(tokio::time::timeout(Duration::from_secs(10), events.try_next()).await?.is_err());
            Ok::<_, BoxError>(())
        });
        world.sleep(Duration::from_secs(1)).await;
        subscriber.isolate();
        subscriber.exited().await;
    });
}

#[test]
fn additions_share_an_item_only_until_its_work_begins() {
    with_failover(|| async {
        let client = connect().await?;
        let queue = Queue::new(&client, "/reindex")?;
        try_join_all((0..3).map(|_| add_once(&client, &queue, "7"))).await?;
        assert_eq!(queue.len().await?, 1);

        let item = queue.consumer().take().await?;
        assert_eq!([begin(&item).await?, begin(&item).await?], ["7", "7"]);
        sleep(KILL_AFTER).await;
        add_once(&client, &queue, "7").await?;
        item.done().await?;
        assert_eq!(queue.len().await?, 1, "the addition during the work is lost");
        Ok(())
    });
}

#[test]
fn clients_share_one_limit() {
    with_failover(|| async {
        let request = async |_| {
            let (limit, mut allowed) = (connect().await?.machine::<RateLimit>("limit"), 0);
            for _ in 0..20 {
                allowed += u32::from(limit.send(Acquire { key: "ann".into(), per_minute: 45 }).await?);
                sleep(Duration::from_millis(50)).await;
            }
            Ok::<_, BoxError>(allowed)
        };
        let minute = |client: &Client| client.clock().now().wall.as_millis() / 60_000;
        let client = connect().await?;
        let began = minute(&client);
        let allowed: u32 = try_join_all((0..3).map(request)).await?.into_iter().sum();
        assert_eq!((allowed, minute(&client)), (45, began));
        Ok(())
    });
}

#[test]
fn limit_is_per_key_and_is_renewed_only_by_a_later_minute() {
    let mut limit = RateLimit::default();
    let mut acquire = |key: &str, seconds: i64| {
        let at = Context::new(Zxid::ZERO, SessionId::from_u64(1), WallTime::from_millis(1_000 * seconds));
        limit.apply(Acquire { key: key.into(), per_minute: 1 }, &at)
    };
    let requests = [("ann", 60), ("bob", 61), ("ann", 119), ("ann", 120), ("ann", 119)];
    assert_eq!(requests.map(|(key, seconds)| acquire(key, seconds)), [true, true, false, true, false]);
    assert_eq!(limit.query(()), 1, "the idle key is still in memory");
}

#[test]
fn batched_commands_share_entries_and_are_applied_once() {
    const COMMANDS: u64 = 1_000;
    with_failover(|| async {
        let client = connect().await?;
        let (feed, batcher) =
            (client.machine::<Batched<Feed>>("batched"), Batcher::<Feed>::spawn(client.machine("batched")));
        let mut entries = client.watch(feed.node()).await?;
        // Fifty callers send a command every 50 ms.
        let send = async |index: u64| {
            sleep(Duration::from_millis(50)).await;
            batcher.send(index.to_string()).await.map(|number| (number, index.to_string()))
        };
        let mut replies: Vec<_> =
            stream::iter(0..COMMANDS).map(send).buffer_unordered(50).try_collect().await?;

        let mut applied = Vec::new();
        while let page @ [_, ..] =
            &feed.query(applied.last().map_or(0, |(number, _)| *number)).await?.messages[..]
        {
            applied.extend_from_slice(page);
        }
        replies.sort();
        assert_eq!(replies, applied);
        let count = std::iter::from_fn(|| futures::FutureExt::now_or_never(entries.next()).flatten()).count();
        assert!((1..200).contains(&count), "{COMMANDS} commands took {count} entries");
        Ok(())
    });
}

#[test]
fn every_caller_of_a_rejected_batch_receives_the_error() {
    with_failover(|| async {
        sleep(KILL_AFTER).await;
        let batcher = Batcher::<Feed>::spawn(connect().await?.machine("batched"));
        let (large, small) = tokio::join!(batcher.send("x".repeat(2 << 20)), batcher.send("small".into()));
        assert!(large.is_err() && small.is_err(), "{large:?} {small:?}");
        let number = batcher.send("next".into()).await?;
        let feed = connect().await?.machine::<Batched<Feed>>("batched");
        assert_eq!(feed.query(0).linearizable().await?.messages, [(number, "next".into())]);
        Ok(())
    });
}

#[test]
fn daily_job_runs_at_its_time_of_day_and_is_then_due_a_day_later() {
    with_failover(|| async {
        let client = connect().await?;
        let now = || client.clock().now().wall.as_millis();
        let day = DAY.as_millis() as i64;
        let time_of = |millis: i64| Duration::from_millis(millis.rem_euclid(day) as u64);
        let stored = async |path| Ok::<_, BoxError>(client.get(path).await?.text()?.to_owned());

        let (soon, past) = (now() + 20_000, now() - 20_000);
        daily_at(&client, "/past", time_of(past)).await?;
        assert_eq!(stored("/past/next-run").await?, format!(r#"{{"due":{}}}"#, past + day));

        daily_at(&client, "/report", time_of(soon)).await?;
        // A later call must keep the schedule.
        let job = daily_at(&client, "/report", time_of(past)).await?;
        let runs = std::sync::Mutex::new(Vec::new());
        let report = |run: Run| {
            runs.lock().unwrap().push((run.due().as_millis(), now() >= soon));
            async { Ok::<_, RecipeError>(()) }
        };
        let leading =
            tokio::time::timeout(Duration::from_secs(30), job.lead(|term| term.every(DAY, report))).await;
        assert!(leading.is_err(), "{leading:?}");
        assert_eq!(*runs.lock().unwrap(), [(soon, true)]);
        assert!(stored("/report/next-run").await?.contains(&(soon + day).to_string()));
        Ok(())
    });
}
