//! A service whose host fails, hangs, is busy or runs out of disk. None of that may end the quorum.

use std::assert_matches;
use std::collections::BTreeSet;
use std::future::pending;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::hooks::{WorkEvent, work_events};
use quorate::peer::EnsembleProblem;
use quorate::recipes::{Config, Leadership, Route, Router, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{Client, ErrorCode, Server};
use quorate_sim::{Host, World, WorldConfig, check_with};
use tokio::sync::{Notify, watch};

use super::support::{check, seconds};

const MOMENT: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq)]
enum Release {
    Good,
    JobPanics,
    SetUpHangs,
    SetUpPanics,
    /// Its set-up needs a shard for six seconds at a stretch.
    SetUpWarmsAShard,
    /// Its set-up waits until it has owned each shard.
    SetUpVisitsAllShards,
}

struct App {
    host: Host,
    service: ServiceHandle<Router>,
    sigterm: Arc<Notify>,
    error: Arc<Mutex<String>>,
}

async fn set_up(session: SessionScope, address: &str, release: Release) -> Result<Router, BoxError> {
    session.lead(Leadership::new(session.client(), "/job")?, move |_| async move {
        // Unlike `panic!`, this does not fail the world.
        if release == Release::JobPanics { resume_unwind(Box::new("in the job")) } else { Ok(()) }
    });
    let warm = Arc::new(Notify::new());
    let warms = Arc::clone(&warm);
    let (visits, mut visited) = watch::channel(BTreeSet::new());
    let work = move |shard: Shard| {
        visits.send_if_modified(|visited| visited.insert(shard.number()));
        let warms = Arc::clone(&warms);
        async move {
            tokio::time::sleep(seconds(6)).await;
            warms.notify_one();
            Ok(())
        }
    };
    let router = session.serve_shards(Shards::new(session.client(), "/shards", 6)?, address, work).await?;
    match release {
        Release::SetUpHangs => pending().await,
        Release::SetUpPanics => resume_unwind(Box::new("in the set-up")),
        Release::SetUpWarmsAShard => warm.notified().await,
        Release::SetUpVisitsAllShards => drop(visited.wait_for(|visited| visited.len() == 6).await?),
        Release::Good | Release::JobPanics => {}
    }
    Ok(router)
}

impl App {
    fn start(world: &World, number: u32, release: Release) -> Self {
        let shared: (ServiceHandle<_>, Arc<Notify>, Arc<Mutex<_>>) = Default::default();
        let (service, sigterm, error) = shared.clone();
        let host = world.host(&format!("app-{number}.app"), move |_| {
            let ((service, sigterm, error), address) = (shared.clone(), format!("app-{number}.app:7100"));
            async move {
                let builder = Server::builder("data").address(&address).seeds(["app:7100"]);
                let builder = builder.security(quorate::transport::tcp::Security::InsecureTrustedNetwork);
                let ended = service
                    .run(builder, sigterm.notified(), |session| set_up(session, &address, release))
                    .await;
                *error.lock() = format!("{ended:?}");
                Ok::<_, BoxError>(())
            }
        });
        Self { host, service, sigterm, error }
    }

    fn client(&self) -> Client {
        self.service.client().unwrap()
    }

    async fn problems(&self) -> Vec<EnsembleProblem> {
        self.service.node().unwrap().problems().await.unwrap()
    }

    fn leave_room(&self, bytes: usize) {
        let disk = self.host.disk("data");
        let used: usize = disk.files().iter().map(|name| disk.contents(name).unwrap().len()).sum();
        disk.limit(Some((used + bytes) as u64));
    }
}

async fn start(world: &World, numbers: Range<u32>, release: Release) -> Vec<App> {
    let apps = numbers.map(|number| App::start(world, number, release)).collect();
    world.sleep(seconds(3)).await;
    apps
}

fn serve_all_keys(apps: &[App]) -> bool {
    let routers: Vec<_> = apps.iter().filter_map(|app| app.service.current().ok()).collect();
    (0..50).all(|key| routers.iter().any(|router| matches!(router.route([key]), Route::Mine(_))))
}

#[test]
fn job_that_panics_goes_round_the_replicas_and_ends_none() {
    check(0..1, async |world: World| {
        let apps = start(&world, 0..3, Release::JobPanics).await;
        world.sleep(seconds(10)).await;
        for app in &apps {
            let failures = work_events(&app.service.node().unwrap(), WorkEvent::JobFailed);
            assert!((5..=6).contains(&failures), "{failures}");
        }
    });
}

#[test]
fn set_up_that_hangs_keeps_no_shards_and_one_that_panics_is_an_error() {
    check(0..1, async |world: World| {
        let apps = start(&world, 0..3, Release::Good).await;
        let [_, panics] =
            [App::start(&world, 3, Release::SetUpHangs), App::start(&world, 4, Release::SetUpPanics)];
        world.sleep(seconds(10)).await;
        assert!(serve_all_keys(&apps));
        assert!(panics.error.lock().contains("in the set-up"));
    });
}

#[test]
fn set_ups_that_wait_for_their_shards_are_not_interrupted_while_none_is_ready() {
    check(0..2, async |world: World| {
        let apps = start(&world, 0..3, Release::SetUpWarmsAShard).await;
        world.sleep(seconds(8)).await;
        assert!(apps.iter().all(|app| app.service.current().is_ok()) && serve_all_keys(&apps));
        // Now they are ready, and take the shards of a set-up that hangs.
        App::start(&world, 3, Release::SetUpHangs);
        world.sleep(seconds(10)).await;
        assert!(serve_all_keys(&apps));
    });
}

#[test]
fn set_up_may_wait_for_its_own_shard_beside_ready_replicas() {
    check(0..1, async |world: World| {
        start(&world, 0..3, Release::Good).await;
        let late = App::start(&world, 3, Release::SetUpWarmsAShard);
        world.sleep(seconds(32)).await;
        assert!(late.service.current().is_ok());
    });
}

#[test]
fn set_ups_that_hang_give_their_shards_to_one_that_waits_for_them() {
    check(0..1, async |world: World| {
        start(&world, 0..3, Release::SetUpHangs).await;
        world.sleep(seconds(5)).await;
        let standby = App::start(&world, 3, Release::SetUpVisitsAllShards);
        world.sleep(seconds(65)).await;
        assert!(standby.service.current().is_ok());
    });
}

/// Returns the whole seconds that a shutdown takes while the host keeps a client and the routes of all keys.
async fn shutdown_with_kept_results(world: &World, app: &App) -> u64 {
    let _client = app.client();
    let _routes: Vec<_> = (0..50).map(|key| app.service.current().unwrap().route([key])).collect();
    let signal = world.now();
    app.sigterm.notify_one();
    app.host.exited().await;
    world.now().since(signal).as_secs()
}

#[test]
fn handlers_have_the_whole_limit_after_a_slow_hand_over() {
    check(0..1, async |world: World| {
        let apps = start(&world, 0..3, Release::Good).await;
        assert_eq!(shutdown_with_kept_results(&world, &apps[0]).await, 11);
    });
}

#[test]
fn service_sets_up_again_after_a_handler_has_closed_its_client() {
    check(0..1, async |world: World| {
        let apps = start(&world, 0..3, Release::Good).await;
        apps[0].client().close().await.unwrap();
        world.sleep(seconds(1)).await;
        assert!(apps[0].service.current().is_ok() && serve_all_keys(&apps));
    });
}

#[test]
fn shutdown_serves_for_its_pause_and_waits_for_requests_up_to_its_limit() {
    check(0..1, async |world: World| {
        let apps = start(&world, 0..3, Release::Good).await;
        let service = apps[0].service.clone().with_drain(seconds(2), seconds(8));
        apps[0].sigterm.notify_one();
        world.sleep(seconds(1)).await;
        let own = |key| {
            if let Route::Mine(shard) = service.current().unwrap().route([key]) {
                Some((key, shard))
            } else {
                None
            }
        };
        let ((key, shard), client) = ((0..50).find_map(own).unwrap(), apps[0].client());
        world.sleep(seconds(3)).await;
        shard.write(|multi| multi.put("/a", "")).await.unwrap();
        drop(shard);
        assert_matches!(service.current().unwrap().route_within([key], seconds(1)).await, Route::There(_));
        world.sleep(seconds(7)).await;
        client.put("/a", "").await.unwrap();
        world.sleep(seconds(3)).await;
        assert!(!apps[0].host.is_running());
    });
}

#[test]
fn shards_are_served_at_once_after_a_clean_stop_of_all() {
    check(0..2, async |world: World| {
        let apps = start(&world, 0..3, Release::Good).await;
        for app in &apps {
            app.sigterm.notify_one();
            app.host.exited().await;
        }
        for app in apps.iter() {
            app.host.restart();
        }
        world.sleep(seconds(3)).await;
        assert!(serve_all_keys(&apps));
        assert!(!apps[2].host.disk("data").files().iter().any(|name| name.starts_with("closing")));
    });
}

#[test]
fn voters_wait_for_busy_observers_until_the_stop_timeout() {
    for (busy, survives) in [(15, true), (26, false)] {
        check(0..1, async |world: World| {
            let (old, new) =
                (start(&world, 0..3, Release::Good).await, start(&world, 3..6, Release::Good).await);
            for app in new.iter() {
                app.host.pause();
            }
            for app in old.iter() {
                app.sigterm.notify_one();
            }
            world.sleep(seconds(busy)).await;
            assert_eq!(old.iter().any(|app| app.host.is_running()), survives);
            for app in new.iter() {
                app.host.resume();
            }
            world.sleep(seconds(8)).await;
            assert_eq!(serve_all_keys(&new), survives);
        });
    }
}

#[test]
fn log_that_fills_the_disks_is_purged_although_it_is_one_segment() {
    let mut config = WorldConfig::without_servers();
    config.files.segment_len = 64 << 20;
    check_with(0..1, &config, async |world: World| {
        let apps = start(&world, 0..3, Release::Good).await;
        for app in apps.iter() {
            app.leave_room(100_000);
        }
        for _ in 0..150 {
            while apps[0].client().put("/cursor", [7; 2_000]).await.is_err() {
                assert!(world.now() < quorate::Time::ZERO + seconds(60), "the disks stay full");
                world.sleep(MOMENT).await;
            }
            // A snapshot waits for the next comparison of the states. These tiny disks must last that long.
            world.sleep(std::time::Duration::from_millis(50)).await;
        }
    });
}

#[test]
fn full_disks_are_a_problem_and_the_shards_wait_for_space() {
    check(0..1, async |world: World| {
        let apps = start(&world, 0..3, Release::Good).await;
        for app in apps.iter() {
            app.leave_room(0);
        }
        while !apps[0]
            .client()
            .create("/n-", [7; 500])
            .sequential()
            .await
            .is_err_and(|error| error.is(ErrorCode::DiskFull))
        {}
        apps[0].sigterm.notify_one();
        world.sleep(seconds(12)).await;
        assert!(!apps[0].host.is_running());
        assert_matches!(apps[1].problems().await[..], [EnsembleProblem::DiskFull { .. }]);
        for app in apps.iter() {
            app.host.disk("data").limit(None);
        }
        world.sleep(seconds(12)).await;
        assert!(serve_all_keys(&apps) && apps[1].problems().await.is_empty());
    });
}

#[test]
fn typo_in_a_live_configuration_is_a_problem_until_it_is_corrected() {
    check(0..1, async |world: World| {
        let app = &start(&world, 0..3, Release::Good).await[0];
        let _limit = Config::follow(&app.client(), "/limit", 1).await.unwrap();
        for (text, problems) in [("1O", 1), ("10", 0)] {
            app.client().put("/limit", text).await.unwrap();
            world.sleep(MOMENT).await;
            assert_eq!(app.problems().await.len(), problems);
        }
    });
}
