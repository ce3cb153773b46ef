//! Replicas that get their signals together, and need different times to save their shards.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::Shared;
use quorate::Server;
use quorate::recipes::{Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate_sim::{Host, World};

use super::support::{check, seconds};

struct App {
    host: Host,
    has_saved: Arc<AtomicBool>,
}

/// How a replica behaves after its signal.
#[derive(Clone, Copy)]
struct Drain {
    pause: Duration,
    work: Duration,
}

impl App {
    fn start(world: &World, number: usize, drain: Drain, signal: Shared<oneshot::Receiver<()>>) -> Self {
        let has_saved = Arc::<AtomicBool>::default();
        let flag = Arc::clone(&has_saved);
        let host = world.host(&format!("app-{number}.app"), move |ip| {
            let builder = Server::builder("data").address(format!("{ip}:7100")).seeds(["app:7100"]);
            let (flag, signal) = (Arc::clone(&flag), signal.clone().map(drop));
            let set_up = move |session: SessionScope| {
                let flag = Arc::clone(&flag);
                async move {
                    let shards = Shards::new(session.client(), format!("/of-{number}"), 1)?;
                    let work = move |shard| save(shard, drain.work, Arc::clone(&flag));
                    Ok(session.serve_shards(shards.grace(seconds(60)), ip.to_string(), work).await?)
                }
            };
            let service = ServiceHandle::new().with_drain(drain.pause, seconds(5));
            async move { service.run(builder.secret([7; 32]), signal, set_up).await }
        });
        Self { host, has_saved }
    }
}

async fn save(shard: Shard, work: Duration, has_saved: Arc<AtomicBool>) -> Result<(), BoxError> {
    shard.moving().await;
    tokio::time::sleep(work).await;
    shard.write(|multi| multi.put("/cursor", "")).await?;
    has_saved.store(true, Ordering::Relaxed);
    Ok(())
}

/// Starts a replica for each time of work, in milliseconds. The first three vote. Then sends all of them the signal.
async fn signal_all(world: &World, pause: Duration, work: &[u64]) -> Vec<App> {
    let (sender, signal) = oneshot::channel();
    let signal = signal.shared();
    let mut apps = Vec::new();
    for (number, millis) in work.iter().enumerate() {
        let drain = Drain { pause, work: Duration::from_millis(*millis) };
        apps.push(App::start(world, number, drain, signal.clone()));
        if apps.len() >= 3 {
            world.sleep(seconds(3)).await;
        }
    }
    sender.send(()).unwrap();
    apps
}

fn running(apps: &[App]) -> Vec<bool> {
    apps.iter().map(|app| app.host.is_running()).collect()
}

#[test]
fn slowest_replica_saves_its_shard_and_the_others_end_soon_after_it() {
    // The slowest is each voter in turn, and an observer.
    for work in [&[1_500, 0, 50][..], &[0, 1_500, 50], &[0, 50, 1_500], &[0, 0, 0, 1_500]] {
        check(0..2, async |world: World| {
            let apps = signal_all(&world, Duration::ZERO, work).await;
            // The slowest exits after 2.5 s. A voter that notices this only after its leader has gone searches for another second.
            world.sleep(Duration::from_millis(4_500)).await;
            assert!(apps.iter().all(|app| app.has_saved.load(Ordering::Relaxed)), "{work:?}");
            assert!(!running(&apps).contains(&true), "{work:?}");
        });
    }
}

#[test]
fn slowest_replica_is_still_heard_after_a_long_pause() {
    for work in [[2_000, 0, 0], [0, 2_000, 0], [0, 0, 2_000]] {
        check(0..1, async |world: World| {
            let apps = signal_all(&world, seconds(8), &work).await;
            world.sleep(seconds(12)).await;
            assert!(apps.iter().all(|app| app.has_saved.load(Ordering::Relaxed)), "{work:?}");
        });
    }
}

#[test]
fn replica_that_drains_for_long_or_is_cut_off_holds_the_others_for_at_most_five_seconds() {
    for is_cut_off in [false, true] {
        check(0..1, async |world: World| {
            let apps = signal_all(&world, Duration::ZERO, &[50_000, 0, 0]).await;
            world.sleep(seconds(1)).await;
            assert_eq!(running(&apps), [true; 3]);
            if is_cut_off {
                apps[0].host.isolate();
            }
            // The drains of the others have taken that first second.
            world.sleep(seconds(5)).await;
            assert_eq!(running(&apps), [true, false, false]);
        });
    }
}

#[test]
fn voters_wait_for_an_overdue_observer_only_if_it_may_still_run() {
    let faults: [(fn(&Host), _); 2] = [(Host::crash, 0..10), (Host::pause, 20..30)];
    for (fault, expected) in faults {
        check(0..1, async |world: World| {
            let voters = super::support::Replica::three(&world);
            voters[0].ready(&world).await;
            let observer = super::support::Replica::start(&world, 3);
            observer.ready(&world).await;
            world.sleep(seconds(2)).await;
            fault(&observer.host);
            // That is two seconds less than `replace_after`.
            world.sleep(seconds(8)).await;
            let signalled = world.now();
            let stop = async |server: Server| (None, server.stop().await);
            futures::future::join_all(voters.iter().map(|voter| voter.take(stop))).await;
            let took = world.now().since(signalled);
            assert!(expected.contains(&took.as_secs()), "{took:?}");
        });
    }
}
