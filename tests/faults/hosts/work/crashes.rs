//! Items and runs that kill their processes are delayed. Those that only meet a crash, or are released, are not.

use std::future::{pending, ready};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate::recipes::{Leadership, Queue};
use quorate::service::{BoxError, SessionScope};
use quorate::{Client, CreateMode, SessionId};
use quorate_sim::{World, WorldConfig, check_with};
use tokio::time::sleep;

use super::support::{App, check, seconds, start, until};

/// The session of each attempt.
type Attempts = Arc<Mutex<Vec<Option<SessionId>>>>;

fn attempt(attempts: &Attempts, client: &Client) -> impl Future<Output = Result<(), BoxError>> + use<> {
    attempts.lock().push(client.session_id());
    pending()
}

/// Kills the replica of each attempt for ten minutes, and restarts it after `downtime` seconds. Returns the number of attempts.
async fn kill_each_attempt(world: &World, apps: &[App], attempts: &Attempts, downtime: u64) -> usize {
    let (end, mut killed) = (world.now() + seconds(600), 0);
    while world.now() < end {
        world.sleep(seconds(1)).await;
        let Some(session) = attempts.lock().get(killed).copied() else { continue };
        let app = apps.iter().find(|app| app.service.client().is_ok_and(|it| it.session_id() == session));
        let app = app.expect("the attempt's replica runs");
        app.host.crash();
        world.sleep(seconds(downtime)).await;
        app.host.restart();
        killed += 1;
    }
    killed
}

fn long_world<F: Future<Output = ()>>(test: impl Fn(World) -> F) {
    check_with(0..1, &WorldConfig { time_limit: seconds(1_000), ..WorldConfig::without_servers() }, test);
}

async fn item_is_paced<const N: usize>(world: World, downtime: u64) {
    let attempts = Attempts::default();
    let shared = Arc::clone(&attempts);
    let set_up = move |session: SessionScope| {
        let (attempts, client) = (Arc::clone(&shared), session.client().clone());
        async move {
            // The last claim may be gone before this consumer lists the queue.
            sleep(seconds(downtime - 1)).await;
            session.consume(Queue::new(&client, "/q")?, move |_| attempt(&attempts, &client));
            Ok(())
        }
    };
    let apps: [App; N] = start(&world, set_up).await;
    Queue::new(&apps[0].client(), "/q").unwrap().put("huge").await.unwrap();
    let killed = kill_each_attempt(&world, &apps, &attempts, downtime).await;
    assert!((8..=13).contains(&killed), "{killed}");
}

#[test]
fn item_that_kills_its_process_gets_growing_delays() {
    long_world(|world| item_is_paced::<3>(world, 1));
    long_world(|world| item_is_paced::<1>(world, 15));
}

#[test]
fn run_that_kills_its_process_gets_growing_delays() {
    long_world(async |world: World| {
        let attempts = Attempts::default();
        let shared = Arc::clone(&attempts);
        let set_up = move |session: SessionScope| {
            let (attempts, client) = (Arc::clone(&shared), session.client().clone());
            let leadership = Leadership::new(&client, "/job").unwrap();
            let work = move |_| attempt(&attempts, &client);
            session.lead(leadership, move |term| term.every(seconds(3_600), work.clone()));
            ready(Ok(()))
        };
        let apps: [App; 3] = start(&world, set_up).await;
        let killed = kill_each_attempt(&world, &apps, &attempts, 1).await;
        assert!((8..=13).contains(&killed), "{killed}");
    });
}

#[test]
fn runs_that_are_cancelled_are_not_counted() {
    quorate_sim::check(0..2, async |world: World| {
        let (attempts, client) = (Attempts::default(), world.client());
        let leadership = Leadership::new(&client, "/job").unwrap();
        for round in 1..=6 {
            let leading = leadership.lead(|term| term.every(seconds(60), |_| attempt(&attempts, &client)));
            assert!(world.timeout(seconds(1), leading).await.is_none());
            assert_eq!(attempts.lock().len(), round);
        }
    });
}

#[test]
fn item_keeps_its_place_through_releases_foreign_claims_and_single_crashes() {
    quorate_sim::check(0..2, async |world: World| {
        let client = world.client();
        let queue = Queue::new(&client, "/q").unwrap();
        for data in ["first", "second"] {
            queue.put(data).await.unwrap();
        }
        let mut consumer = queue.consumer();
        for _ in 0..4 {
            for _ in 0..3 {
                assert_eq!(consumer.take().await.unwrap().data(), "first");
                world.sleep(seconds(1)).await;
            }
            // kazoo only creates the claim.
            for _ in 0..3 {
                let process = world.process();
                let claim = process.client().multi().create(
                    "/q/taken/entry-100-0000000000",
                    "",
                    CreateMode::EPHEMERAL,
                );
                claim.await.unwrap();
                process.expire_session().await;
            }
            let process = world.process();
            let item = Queue::new(&process.client(), "/q").unwrap().consumer().take().await.unwrap();
            assert_eq!(item.data(), "first");
            process.expire_session().await;
            world.sleep(seconds(1)).await;
        }
        consumer.take().await.unwrap().done().await.unwrap();
        world.sleep(seconds(1)).await;
        assert_eq!(client.children("/q").await.unwrap().names.len(), 2);
    });
}

#[test]
fn item_keeps_its_name_through_drains_that_cut_it() {
    check(0..1, async |world: World| {
        let attempts = Attempts::default();
        let shared = Arc::clone(&attempts);
        let set_up = move |session: SessionScope| {
            let (attempts, client) = (Arc::clone(&shared), session.client().clone());
            session.consume(Queue::new(&client, "/q").unwrap(), move |_| attempt(&attempts, &client));
            ready(Ok(()))
        };
        let [app] = start(&world, set_up).await;
        Queue::new(&app.client(), "/q").unwrap().put("long").await.unwrap();
        for round in 1..=5 {
            until(&world, || attempts.lock().len() == round).await;
            app.shut_down().await;
            app.host.restart();
        }
        until(&world, || attempts.lock().len() == 6 && app.service.client().is_ok()).await;
        assert_eq!(app.client().children("/q/entries").await.unwrap().names, ["entry-100-0000000000".into()]);
    });
}

#[test]
fn item_that_kills_the_consumer_of_a_job_waits_in_its_place() {
    long_world(async |world: World| {
        let attempts = Attempts::default();
        let shared = Arc::clone(&attempts);
        let set_up = move |session: SessionScope| {
            let (attempts, inside) = (Arc::clone(&shared), session.clone());
            session.lead(Leadership::new(session.client(), "/job").unwrap(), move |_| {
                let (attempts, client) = (Arc::clone(&attempts), inside.client().clone());
                inside.consume(Queue::new(&client, "/q").unwrap(), move |_| attempt(&attempts, &client));
                ready(Ok(()))
            });
            ready(Ok(()))
        };
        let apps: [App; 3] = start(&world, set_up).await;
        Queue::new(&apps[0].client(), "/q").unwrap().put("huge").await.unwrap();
        let killed = kill_each_attempt(&world, &apps, &attempts, 1).await;
        assert!((8..=13).contains(&killed), "{killed}");
        until(&world, || apps[0].service.client().is_ok()).await;
        assert_eq!(
            apps[0].client().children("/q/entries").await.unwrap().names,
            ["entry-100-0000000000".into()]
        );
    });
}
