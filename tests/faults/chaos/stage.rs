//! Runs two instances of an application under faults, and then its last check.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use quorate::service::BoxError;
use quorate::{Client, SeededRng, Server, Zxid};
use quorate_sim::{World, WorldConfig, check_with};

use super::child::report_of;

const CHAOS: Duration = Duration::from_secs(10);

/// The initial value of `/a`. Those of `/b` and `/n` are 0.
pub(super) const TOTAL: u64 = 100_000;

pub(super) type Outcome = Result<(), BoxError>;

#[derive(Clone, Copy)]
pub(super) struct App {
    pub(super) faults: fn(&World, Duration) -> BoxFuture<'_, ()>,
    pub(super) work: fn(Stage, usize, Client) -> BoxFuture<'static, Outcome>,
    pub(super) check: fn(Stage, Client) -> BoxFuture<'static, Outcome>,
}

/// Where the instances run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Home {
    Processes,
    Hosts,
    /// Hosts with their own servers.
    Replicas,
}

#[derive(Clone)]
pub(super) struct Stage {
    pub(super) has_bug: bool,
    world: World,
    home: Home,
    outside: Arc<Mutex<Outside>>,
    rng: Arc<Mutex<SeededRng>>,
}

/// What survives the processes, like a database.
#[derive(Default)]
pub(super) struct Outside {
    pub(super) numbers: [u64; 3],
    pub(super) seen: BTreeSet<u64>,
    pub(super) newest: Zxid,
    pub(super) is_over: bool,
}

impl Stage {
    pub(super) fn outside(&self) -> MutexGuard<'_, Outside> {
        self.outside.lock()
    }

    pub(super) async fn sleep(&self, millis: u64) {
        match self.home {
            Home::Processes => self.world.sleep(Duration::from_millis(millis)).await,
            Home::Hosts | Home::Replicas => tokio::time::sleep(Duration::from_millis(millis)).await,
        }
    }

    pub(super) async fn sleep_up_to(&self, millis: u64) {
        let millis = self.rng.lock().below(millis);
        self.sleep(millis).await;
    }

    /// Waits for the next piece of work, which comes ten times a second. Returns `false` after the chaos.
    pub(super) async fn has_work(&self) -> bool {
        self.sleep_up_to(200).await;
        !self.outside().is_over
    }

    /// Runs `job` with a client of its own.
    async fn once(&self, job: fn(Self, Client) -> BoxFuture<'static, Outcome>) {
        let (stage, run) = (self.clone(), async move |stage, client: Client| {
            client.sync().await?;
            job(stage, client.clone()).await?;
            Outcome::Ok(client.close().await?)
        });
        if self.home != Home::Replicas {
            return run(stage, self.world.client()).await.unwrap();
        }
        let main =
            move |stage| async move { run(stage, Client::builder("app:7100").secret([7; 32]).await?).await };
        self.world.host("test", move |_| main(stage.clone())).exited().await;
    }
}

async fn set_up(_: Stage, client: Client) -> Outcome {
    for (path, value) in [("/jobs", 0), ("/a", TOTAL), ("/b", 0), ("/n", 0)] {
        client.create(path, value.to_string()).await?;
    }
    Ok(())
}

/// The third replica only votes.
async fn replica(stage: Stage, app: App, index: usize, address: String) -> Outcome {
    let server = Server::builder("data").address(address).seeds(["app:7100"]).secret([7; 32]).start().await?;
    let work = |client: Client| async {
        while client.exists("/n").await?.is_none() {
            stage.sleep(100).await;
        }
        if index < 2 { (app.work)(stage.clone(), index, client).await } else { Ok(()) }
    };
    server.coordinate(work).await??;
    std::future::pending().await
}

pub(super) fn check(seeds: u64, app: App, home: Home, has_bug: bool) {
    check_range(0..seeds, app, home, has_bug);
}

fn check_range(seeds: Range<u64>, app: App, home: Home, has_bug: bool) {
    let config = if home == Home::Replicas { WorldConfig::without_servers() } else { WorldConfig::default() };
    check_with(seeds, &config, async |world: World| {
        let rng = Arc::new(Mutex::new(SeededRng::seed_from_u64(!world.seed())));
        let stage = Stage { has_bug, world: world.clone(), home, outside: Arc::default(), rng };
        for index in (0..3).filter(|_| home == Home::Replicas) {
            let stage = stage.clone();
            world.host(&format!("app-{index}.app"), move |ip| {
                replica(stage.clone(), app, index, format!("{ip}:7100"))
            });
        }
        if home == Home::Replicas {
            world.leading_host().await;
        }
        stage.once(|stage, client| Box::pin(set_up(stage, client))).await;
        for (index, name) in ["one", "two"].into_iter().enumerate() {
            let stage = stage.clone();
            let work = move |client| (app.work)(stage.clone(), index, client);
            match home {
                Home::Processes => world.process().spawn_worker(work),
                Home::Hosts => drop(world.worker(name, work)),
                Home::Replicas => {}
            }
        }
        (app.faults)(&world, CHAOS).await;
        stage.outside().is_over = true;
        world.sleep(Duration::from_millis(500)).await;
        stage.once(app.check).await;
    });
}

/// Asserts that one of the first `seeds` seeds finds the bug of `app` and shrinks to at most three faults. Prints the reports.
///
/// A seed that fails by a coincidence of timing does not shrink, so the search continues after such a seed.
pub(super) fn assert_found(seeds: u64, app: App, home: Home) {
    let mut first = 0;
    while first <= seeds {
        let Some(report) = report_of(&first.to_string(), || check_range(first..seeds, app, home, true))
        else {
            // This is the child process, which looks for its variant.
            first += 1;
            continue;
        };
        println!("{report}");
        let headline = report.lines().find(|line| line.starts_with("seed ")).unwrap();
        assert!(headline.contains("apps.rs"), "{headline}");
        if report.matches("FAULT").count() <= 3 {
            return;
        }
        first = headline.split(' ').nth(1).unwrap().parse::<u64>().unwrap() + 1;
    }
}
