//! A service with a counter in each shard, a periodic job and a `Registry`, under the faults of `explore`.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use quorate::recipes::{Leadership, RecipeError, Registration, Registry, Router, Run, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::{Client, CreateMode, ErrorCode};
use quorate_sim::{World, WorldConfig, net, simulate_with};
use tokio::time::{sleep, timeout};

use crate::counter::{Count, increment, increment_in};
use crate::forward::at_owner;
use crate::{CONNECT, HOSTS, SECRET, Shared, builder, post};

const SHARDS: u32 = 4;

/// Where a replica keeps its counters.
#[derive(Clone, Copy)]
enum Place {
    ShardState,
    /// The bug: a map by the shard's number, whose entries outlive a period of ownership.
    Map,
}

#[derive(Default)]
struct Ledger {
    /// The shard and the count of each successful response.
    counts: BTreeSet<(u32, u64)>,
    repeated: Option<(u32, u64)>,
    cancelled: u64,
    runs: u64,
    /// The report of a run that began again after it had completed.
    repeated_run: Option<String>,
}

struct Objects {
    client: Client,
    router: Router,
    map: Shared<BTreeMap<u32, Arc<Count>>>,
    _registration: Registration,
}

#[derive(Clone)]
struct Replica {
    ip: String,
    service: ServiceHandle<Objects>,
    place: Place,
    ledger: Shared<Ledger>,
}

async fn run(ip: String, place: Place, ledger: Shared<Ledger>) -> Result<(), BoxError> {
    let service = ServiceHandle::new().with_drain(Duration::from_secs(1), Duration::from_secs(4));
    let replica = Replica { ip, service: service.clone(), place, ledger };
    let count = axum::routing::post(count).with_state(replica.clone());
    let routes = axum::Router::new().route("/counts/{key}", count).layer(service.drain_layer());
    tokio::spawn(axum::serve(net::listen(80)?, routes).into_future());
    let builder = builder(&replica.ip).end_previous_session(true);
    Ok(service.run(builder, shutdown_signal()?, |session| set_up(session, replica.clone())).await?)
}

async fn set_up(
    session: SessionScope,
    Replica { ip, service, ledger, .. }: Replica,
) -> Result<Objects, BoxError> {
    let (client, address) = (session.client().clone(), format!("{ip}:80"));
    let registry = Registry::new(&client, "/services")?;
    let instance = registry.instance("counter", &ip, &address);
    let (registration, driver) = registry.register(move || ready(service.client()), &instance)?;
    session.spawn(async { Ok(driver.await?) });
    session.lead(Leadership::new(&client, "/report")?, move |term| {
        let ledger = Arc::clone(&ledger);
        term.every(Duration::from_secs(2), move |run| report(run, Arc::clone(&ledger)))
    });
    let router =
        session.serve_shards(Shards::new(&client, "/shards", SHARDS)?, address, |_| async { Ok(()) }).await?;
    Ok(Objects { client, router, map: Shared::default(), _registration: registration })
}

async fn report(run: Run, ledger: Shared<Ledger>) -> Result<(), BoxError> {
    sleep(Duration::from_millis(300)).await;
    let path = format!("/report-{}", run.due().as_millis());
    let done = run.done_with(|multi| multi.create(&path, "", CreateMode::PERSISTENT)).await;
    if matches!(&done, Err(RecipeError::Client(error)) if error.is(ErrorCode::NodeExists)) {
        ledger.lock().unwrap().repeated_run = Some(path);
    }
    ledger.lock().unwrap().runs += u64::from(done.is_ok());
    Ok(done?)
}

async fn count(State(replica): State<Replica>, Path(key): Path<u64>, head: Parts, body: Bytes) -> Response {
    let Replica { service, place, ledger, .. } = &replica;
    let objects = &service.current();
    let route = || Ok(objects.clone()?.router.route(key.to_string()));
    let execute = |shard: Shard| async move {
        let Objects { client, map, .. } = &*objects.clone()?;
        let counting = async {
            match place {
                Place::ShardState => increment(client, &shard).await,
                Place::Map => {
                    let state = Arc::clone(map.lock().unwrap().entry(shard.number()).or_default());
                    increment_in(&state, client, &shard).await
                }
            }
        };
        // Every eighth request is cancelled while its write is in flight, as when a caller disconnects.
        let limit = if key.is_multiple_of(8) { Duration::from_millis(1) } else { Duration::from_secs(60) };
        let count =
            timeout(limit, counting).await.inspect_err(|_| ledger.lock().unwrap().cancelled += 1)??;
        Ok(format!("{} {count}", shard.number()).into_response())
    };
    at_owner(CONNECT, (&head, &body), route, execute).await
}

/// Sends three concurrent requests every 200 ms, to the instances in the registry.
async fn call(ledger: Shared<Ledger>) -> Result<(), BoxError> {
    let mut key = 0_u64;
    loop {
        // A failure here means that the session has expired, or that no server is reachable.
        let Ok(client) = Client::builder("app:7100").secret(SECRET).await else {
            sleep(Duration::from_millis(200)).await;
            continue;
        };
        let mut instances = Registry::new(&client, "/services")?.instances("counter")?;
        while let Ok(instance) = instances.round_robin().await {
            key += 1;
            if let Some(instance) = instance {
                tokio::spawn(record(instance.address.clone(), key, Arc::clone(&ledger)));
            }
            if key.is_multiple_of(3) {
                sleep(Duration::from_millis(200)).await;
            }
        }
    }
}

async fn record(address: String, key: u64, ledger: Shared<Ledger>) {
    let Ok(body) = post(address, &format!("/counts/{key}")).await else { return };
    let (shard, count) = body.split_once(' ').unwrap();
    let (entry, mut ledger) = ((shard.parse().unwrap(), count.parse().unwrap()), ledger.lock().unwrap());
    if !ledger.counts.insert(entry) {
        ledger.repeated.get_or_insert(entry);
    }
}

/// Waits until every shard has counted again, and the job has run again.
async fn await_progress(world: &World, ledger: &Shared<Ledger>) {
    let progress = || {
        let ledger = ledger.lock().unwrap();
        let counts = (0..SHARDS).map(|shard| ledger.counts.range((shard, 0)..(shard + 1, 0)).count() as u64);
        Vec::from_iter(counts.chain([ledger.runs]))
    };
    let (before, deadline) = (progress(), world.now() + Duration::from_secs(60));
    while progress().iter().zip(&before).any(|(now, before)| now == before) {
        assert!(world.now() < deadline, "the service is stuck: from {before:?} to {:?}", progress());
        world.sleep(Duration::from_millis(500)).await;
    }
}

async fn explore(world: World, place: Place) -> Shared<Ledger> {
    let ledger = Shared::<Ledger>::default();
    for name in HOSTS {
        let ledger = Arc::clone(&ledger);
        world.host(name, move |ip| run(ip.to_string(), place, Arc::clone(&ledger)));
    }
    let shared = Arc::clone(&ledger);
    world.host("caller", move |_| call(Arc::clone(&shared)));
    await_progress(&world, &ledger).await;
    world.explore(Duration::from_secs(10)).await;
    await_progress(&world, &ledger).await;
    ledger
}

#[test]
fn no_acknowledged_count_repeats() {
    simulate_with(0..3, &WorldConfig::without_servers(), async |world: World| {
        let ledger = explore(world.clone(), Place::ShardState).await;
        let ledger = ledger.lock().unwrap();
        assert_eq!(ledger.repeated, None);
        assert_eq!(ledger.repeated_run, None);
        world.sometimes("a request was cancelled", ledger.cancelled > 0);
    });
}

#[test]
fn counters_in_a_map_repeat_a_count() {
    let repeats = |seed| {
        let world = World::with(seed, WorldConfig::without_servers());
        let ledger = world.run(explore(world.clone(), Place::Map)).unwrap();
        world.end();
        ledger.lock().unwrap().repeated.inspect(|entry| println!("seed {seed} repeats {entry:?}")).is_some()
    };
    assert!((0..60).any(repeats), "no seed finds the bug");
}
