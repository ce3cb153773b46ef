//! Runs the example's `service.rs`, unchanged, in the simulator, with its HTTP on the world's network.
//!
//! A caller sends jobs to random replicas, under faults. Each job that was accepted must run. `QUORATE_SEEDS=1000` runs more worlds.

mod app;
mod service;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{Request, StatusCode};
use futures::channel::oneshot;
use quorate::SeededRng;
use quorate::service::BoxError;
use quorate_sim::{Host, World, WorldConfig, check_determinism, check_with, net};
use tokio::time::{sleep, timeout};

use app::{App, Connect, send};

const CONNECT: Connect = |address| Box::pin(async { Ok(Box::new(net::connect(address).await?) as _) });

#[derive(Default)]
struct Ledger {
    accepted: BTreeSet<String>,
    ran: BTreeSet<String>,
    is_closed: bool,
}

type Shared<T> = Arc<Mutex<T>>;

struct Replica {
    host: Host,
    sigterm: Shared<Option<oneshot::Sender<()>>>,
}

fn address_of(replica: u64) -> String {
    format!("app-{replica}.app:8080")
}

fn start_replica(world: &World, number: u64, ledger: &Shared<Ledger>, has_bug: bool) -> Replica {
    let (ledger, sigterm) = (Arc::clone(ledger), Shared::default());
    let app = App {
        dir: "data".into(),
        address: address_of(number),
        seeds: vec!["app:8080".into()],
        secret: vec![7; 32],
        drain_pause: Duration::from_millis(500),
        connect: CONNECT,
        runner: Arc::new(move |name, _| _ = ledger.lock().unwrap().ran.insert(name.to_owned())),
        has_bug,
    };
    let slot = Arc::clone(&sigterm);
    let host = world.host(&format!("app-{number}.app"), move |_| {
        let (app, (sender, shutdown)) = (app.clone(), oneshot::channel());
        *slot.lock().unwrap() = Some(sender);
        async move {
            let listener = net::listen(8080)?;
            let serve = |routes| drop(tokio::spawn(axum::serve(listener, routes).into_future()));
            service::run(app, serve, async { _ = shutdown.await }).await
        }
    });
    Replica { host, sigterm }
}

async fn request(replica: u64, request: axum::http::request::Builder) -> Option<StatusCode> {
    timeout(Duration::from_secs(5), send(CONNECT, &address_of(replica), request, "job".into()))
        .await
        .ok()?
        .ok()
}

/// Sends a job every 250 ms, until the ledger is closed.
async fn call(ledger: Shared<Ledger>, mut rng: SeededRng) -> Result<(), BoxError> {
    for number in (0..).take_while(|_| !ledger.lock().unwrap().is_closed) {
        let (ledger, name, replica) = (Arc::clone(&ledger), format!("job-{number}"), rng.below(3));
        tokio::spawn(async move {
            if request(replica, Request::put(format!("/jobs/{name}"))).await == Some(StatusCode::ACCEPTED) {
                ledger.lock().unwrap().accepted.insert(name);
            }
        });
        sleep(Duration::from_millis(250)).await;
    }
    Ok(())
}

/// Ends all faults, and waits until each replica is ready and has accepted a job.
async fn heal(world: &World, replicas: &[Replica], round: u32) {
    let probe = world.host("probe", move |_| async move {
        for replica in 0..3 {
            let job = || Request::put(format!("/jobs/probe-{round}-{replica}"));
            while request(replica, Request::get("/quorate/health/ready")).await != Some(StatusCode::OK)
                || request(replica, job()).await != Some(StatusCode::ACCEPTED)
            {
                sleep(Duration::from_millis(200)).await;
            }
        }
        Ok::<_, BoxError>(())
    });
    let deadline = world.now() + Duration::from_secs(60);
    while probe.is_running() {
        assert!(world.now() < deadline, "the service has not recovered");
        for Replica { host, .. } in replicas {
            host.resume();
            host.rejoin();
            if !host.is_running() {
                host.restart();
            }
        }
        world.sleep(Duration::from_millis(100)).await;
    }
}

/// Returns a job that was accepted, and has never run.
async fn lost_job(world: World, has_bug: bool, has_partitions: bool) -> Option<String> {
    let (mut rng, ledger) = (SeededRng::seed_from_u64(world.seed()), Shared::<Ledger>::default());
    let replicas: Vec<_> = (0..3).map(|number| start_replica(&world, number, &ledger, has_bug)).collect();
    heal(&world, &replicas, 0).await;
    let (calls, seed) = (Arc::clone(&ledger), rng.next_u64());
    world.host("caller", move |_| call(Arc::clone(&calls), SeededRng::seed_from_u64(seed)));
    for _ in 0..2 + rng.below(5) {
        let [one, other] = [(); 2].map(|()| &replicas[rng.below(3) as usize]);
        match rng.below(if has_partitions { 8 } else { 2 }) {
            0 => one.host.restart(),
            1 => drop(one.sigterm.lock().unwrap().take()),
            2 => one.host.power_loss(),
            3 => one.host.pause(),
            4 => one.host.isolate(),
            5 | 6 => one.host.partition(&other.host),
            _ => one.host.rejoin(),
        }
        let longest = 100 << rng.below(8);
        world.sleep(Duration::from_millis(rng.below(longest))).await;
    }
    ledger.lock().unwrap().is_closed = true;
    let deadline = world.now() + Duration::from_secs(45);
    for round in 1.. {
        heal(&world, &replicas, round).await;
        world.sleep(Duration::from_secs(1)).await;
        let ledger = ledger.lock().unwrap();
        if ledger.accepted.is_subset(&ledger.ran) || world.now() > deadline {
            break;
        }
    }
    let ledger = ledger.lock().unwrap();
    ledger.accepted.difference(&ledger.ran).next().cloned()
}

async fn loses_no_job(world: World) {
    assert_eq!(lost_job(world, false, true).await, None);
}

#[test]
fn accepted_jobs_run_under_faults() {
    check_with(0..4, &WorldConfig::without_servers(), loses_no_job);
}

#[test]
fn seed_replays_the_service_with_its_http() {
    check_determinism(1, &WorldConfig::without_servers(), loses_no_job).unwrap();
}

#[test]
fn routing_bug_is_found_only_if_requests_are_cut_off_and_the_seed_replays() {
    let run = |seed, has_partitions| {
        let world = World::with(seed, WorldConfig::without_servers());
        let (lost, hash) =
            (world.run(lost_job(world.clone(), true, has_partitions)).unwrap(), world.trace_hash());
        world.end();
        lost.map(|job| (seed, job, hash))
    };
    let found = (0..50).find_map(|seed| run(seed, true)).expect("no seed finds the bug");
    assert_eq!(run(found.0, false), None);
    assert_eq!(run(found.0, true), Some(found));
}
