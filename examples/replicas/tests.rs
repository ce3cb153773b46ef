//! Runs the example's `service.rs`, unchanged, in the simulator.
//!
//! The world itself checks that the replicas are one ensemble with one history. The ledger checks that no acknowledged count is
//! lost, and that no owner or scheduler works after a later one has begun.

mod counter;
mod service;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::join;
use quorate::recipes::{Config, Shard, Term};
use quorate::{Client, SeededRng, Zxid};
use quorate_admin::AdminService;
use quorate_sim::{Host, World, WorldConfig, check_determinism, simulate_with};
use tokio::time::sleep;

use counter::{Counter, read_count};
use service::{App, Replica, SHARDS, Stop};

/// What the replicas have done.
#[derive(Default)]
struct Ledger {
    /// The latest token of each shard, and of the scheduler (`None`).
    tokens: Mutex<BTreeMap<Option<u32>, Zxid>>,
    /// The acknowledged counts of each shard, each with the token of its writer.
    counts: Mutex<BTreeMap<u32, BTreeMap<u64, Zxid>>>,
}

impl Ledger {
    fn acknowledged(&self, shard: &Shard, count: u64) {
        let mut counts = self.counts.lock().unwrap();
        let counts = counts.entry(shard.number()).or_default();
        assert_eq!(
            counts.insert(count, shard.token()),
            None,
            "a write was lost: shard {} counts {count} twice",
            shard.number()
        );
        assert!(counts.values().is_sorted(), "an earlier owner of shard {} has written", shard.number());
    }

    fn highest(&self) -> Vec<u64> {
        let counts = self.counts.lock().unwrap();
        (0..SHARDS)
            .map(|shard| counts.get(&shard).and_then(|counts| counts.keys().last().copied()).unwrap_or(0))
            .collect()
    }

    /// Runs beside the work of a holder, for as long as that is not dropped.
    async fn hold(&self, what: Option<u32>, token: Zxid) {
        loop {
            let latest = self.tokens.lock().unwrap().insert(what, token);
            assert!(latest <= Some(token), "{what:?} has two holders: {token} and {latest:?}");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// The example's work, under the eyes of a ledger.
#[derive(Clone)]
struct Watched {
    ledger: Arc<Ledger>,
    /// The planted bug: the owner of a shard writes without its guard, from a task that outlives the ownership.
    has_bug: bool,
}

impl App for Watched {
    async fn work(&self, client: &Client, shard: Shard, pause: &Config<u64>) {
        let holding = self.ledger.hold(Some(shard.number()), shard.token());
        if !self.has_bug {
            let counter = Counter(|shard: &Shard, count| self.ledger.acknowledged(shard, count));
            join(holding, counter.work(client, shard, pause)).await;
            return;
        }
        let path = format!("/app/jobs-{}", shard.number());
        while let Ok(count) = read_count(client, &path).await {
            let (client, path, ledger, shard) =
                (client.clone(), path.clone(), self.ledger.clone(), shard.clone());
            let job = tokio::spawn(async move {
                sleep(Duration::from_millis(2)).await;
                client
                    .put(path, (count + 1).to_string())
                    .await
                    .map(|_| ledger.acknowledged(&shard, count + 1))
            });
            drop(job.await);
            sleep(Duration::from_millis(*pause.get())).await;
        }
    }

    async fn schedule(&self, term: Term, pause: &Config<u64>) {
        join(self.ledger.hold(None, term.token()), Counter(|_: &Shard, _| ()).schedule(term, pause)).await;
    }
}

struct Machine {
    host: Host,
    admin: AdminService,
    stop: Arc<Mutex<Option<oneshot::Sender<Stop>>>>,
}

impl Machine {
    /// With `uses_ip`, the replica has another address at each start.
    fn start(world: &World, number: usize, uses_ip: bool, app: &Watched) -> Self {
        let (name, admin, stop) =
            (format!("app-{number}.app"), AdminService::new(), Arc::<Mutex<_>>::default());
        let shared = (name.clone(), admin.clone(), Arc::clone(&stop), app.clone());
        let host = world.host(&name, move |ip| {
            let ((name, admin, stop, app), (sender, stopped)) = (shared.clone(), oneshot::channel());
            *stop.lock().unwrap() = Some(sender);
            let address = format!("{}:7100", if uses_ip { ip.to_string() } else { name });
            let (seeds, secret, clients) = (vec!["app:7100".into()], "s".repeat(32), "0.0.0.0:2181".into());
            let replica =
                Replica { dir: "data".into(), address, seeds, secret, clients, zone: None, backup: None };
            async move { service::run(&replica, &admin, &app, async { stopped.await.unwrap() }).await }
        });
        Self { host, admin, stop }
    }

    fn ask_to(&self, how: Stop) {
        if let Some(stop) = self.stop.lock().unwrap().take() {
            let _has_ended = stop.send(how);
        }
    }

    fn was_asked_to_stop(&self) -> bool {
        self.stop.lock().unwrap().is_none()
    }
}

/// Founds an ensemble under faults, and then goes through three more rounds of faults.
async fn run_with_faults(world: World, has_bug: bool) {
    let mut rng = SeededRng::seed_from_u64(world.seed());
    let (app, uses_ip) = (Watched { ledger: Arc::default(), has_bug }, rng.chance(1, 2));
    let mut machines: Vec<_> = (0..3).map(|number| Machine::start(&world, number, uses_ip, &app)).collect();
    for round in 0..4 {
        if round > 0 && machines.len() < 4 && rng.chance(1, 2) {
            machines.push(Machine::start(&world, 3, uses_ip, &app));
        }
        // No quorum survives the loss of most disks. So a round takes at most one voter away for good.
        let mut may_remove = true;
        for _ in 0..2 + rng.below(6) {
            // A founding takes a few milliseconds.
            let longest = 100 << rng.below(if round == 0 { 8 } else { 16 });
            world.sleep(Duration::from_micros(rng.below(longest))).await;
            let [one, other] = [(); 2].map(|()| &machines[rng.below(machines.len() as u64) as usize]);
            match rng.below(12) {
                0 => one.host.crash(),
                1 => one.host.power_loss(),
                2 => one.host.restart(),
                3 => one.host.pause(),
                4 => one.host.resume(),
                5 => one.host.isolate(),
                6 => one.host.partition(&other.host),
                7 => one.host.rejoin(),
                8 => one.ask_to(Stop::ForRestart),
                9 if round > 0 && std::mem::take(&mut may_remove) => one.ask_to(Stop::ForGood),
                10 | 11 if std::mem::take(&mut may_remove) => {
                    one.host.wipe_disk();
                    one.host.restart();
                }
                _ => {}
            }
        }
        world.sleep(Duration::from_millis(rng.below(4_000))).await;
        heal(&world, &machines, &app.ledger).await;
    }
    let highest = app.ledger.highest();
    let read = move |_| {
        let highest = highest.clone();
        async move {
            let client = Client::connect("app:2181").await?;
            client.sync().await?;
            for (shard, acknowledged) in highest.into_iter().enumerate() {
                assert!(
                    read_count(&client, &format!("/app/jobs-{shard}")).await? >= acknowledged,
                    "a write was lost"
                );
            }
            service::Result::Ok(())
        }
    };
    world.host("reader", read).exited().await;
}

/// Ends all faults. Waits until three replicas vote, the others observe, and the work for each shard continues.
async fn heal(world: &World, machines: &[Machine], ledger: &Ledger) {
    let (before, deadline) = (ledger.highest(), world.now() + Duration::from_secs(60));
    let wanted = [
        "quorum_size 3".to_owned(),
        "synced_followers 2".into(),
        format!("synced_observers {}", machines.len() - 3),
    ];
    for machine in machines {
        machine.host.resume();
        machine.host.rejoin();
    }
    // A leader needs a moment to notice what it has lost.
    let mut healthy_looks = 0;
    while healthy_looks < 15 {
        assert!(world.now() < deadline, "the replicas have not recovered");
        for machine in machines.iter().filter(|machine| !machine.host.is_running()) {
            machine.host.restart();
        }
        world.sleep(Duration::from_millis(100)).await;
        let mut has_leader = false;
        for machine in machines {
            let metrics = machine.admin.metrics().await.unwrap_or_default();
            has_leader |= wanted.iter().all(|wanted| metrics.lines().any(|line| line == wanted));
        }
        let is_working = ledger.highest().iter().zip(&before).all(|(now, before)| now > before);
        let is_healthy = has_leader && is_working && !machines.iter().any(Machine::was_asked_to_stop);
        healthy_looks = if is_healthy { healthy_looks + 1 } else { 0 };
    }
}

#[test]
fn replicas_stay_one_ensemble_with_one_owner_for_each_shard() {
    simulate_with(0..3, &WorldConfig::without_servers(), |world| run_with_faults(world, false));
}

#[test]
fn seed_replays_the_service() {
    check_determinism(1, &WorldConfig::without_servers(), |world| run_with_faults(world, false)).unwrap();
}

#[test]
fn write_without_its_guard_is_found_and_the_seed_replays() {
    let run = |seed| {
        let world = World::with(seed, WorldConfig::without_servers());
        let ran = world.run(run_with_faults(world.clone(), true));
        let hash = world.trace_hash();
        world.end();
        ran.err().map(|failure| (seed, failure.to_string(), hash))
    };
    let found = (0..50).find_map(run).expect("no seed finds the bug");
    assert!(found.1.contains("a write was lost"), "{found:?}");
    assert_eq!(run(found.0), Some(found));
}
