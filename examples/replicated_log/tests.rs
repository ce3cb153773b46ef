//! Runs three brokers and a client in the simulator, with their own connections and files.

mod broker;
mod client;
mod controller;
mod follower;
mod io;
mod leader;
mod log;
mod partition;
mod wire;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::try_join;
use quorate::service::BoxError;
use quorate::{Client, Server};
use quorate_sim::{Host, World, WorldConfig, simulate_with};
use tokio::time::sleep;

use client::LogClient;
use partition::Partition;

const LOG_DIR: &str = "data/log";

/// The acknowledged values, by offset.
type Ledger = Arc<Mutex<BTreeMap<usize, String>>>;

fn start_broker(world: &World, number: u32) -> Host {
    let name = format!("broker-{number}.brokers");
    let own_name = name.clone();
    world.host(&name, move |_| {
        let builder = Server::builder("data").address(format!("{own_name}:7100")).seeds(["brokers:7100"]);
        broker::run(builder.secret([7; 32]), Path::new(LOG_DIR), format!("{own_name}:9000"))
    })
}

async fn produce(client: Client, ledger: Ledger, name: char) -> Result<(), BoxError> {
    let mut log = LogClient::new(client).await?;
    loop {
        let value = format!("{name}{}", rand::random::<u32>());
        let offset = log.append(&value).await?;
        if let Some(lost) = ledger.lock().unwrap().insert(offset, value) {
            panic!("offset {offset} was acknowledged for {lost}, and now again for a different value");
        }
        sleep(Duration::from_millis(rand::random_range(0..100))).await;
    }
}

/// Waits until all brokers are in sync, and checks that each has every acknowledged record in its file.
async fn check_files(world: &World, brokers: &[Host], ledger: &Ledger) {
    let client = world.client();
    let files = || {
        Vec::from_iter(
            brokers.iter().map(|broker| broker.disk(LOG_DIR).contents(log::FILE).unwrap_or_default()),
        )
    };
    let catch_up = async {
        while Partition::read(&client).await.unwrap().in_sync.len() < brokers.len() {
            world.sleep(Duration::from_secs(1)).await;
        }
    };
    assert!(
        world.timeout(Duration::from_secs(30), catch_up).await.is_some(),
        "a broker never gets back in sync"
    );
    for (broker, file) in brokers.iter().zip(files()) {
        let records = log::decode(&file);
        for (&offset, value) in ledger.lock().unwrap().iter() {
            let found = records.get(offset);
            assert!(
                found.is_some_and(|record| record.value == *value),
                "offset {offset} was acknowledged for {value}, but {} has {found:?} there",
                broker.name()
            );
        }
    }
}

/// Checks that a reader gets every acknowledged record.
async fn check_reads(client: Client, ledger: Ledger) -> Result<(), BoxError> {
    let acknowledged = ledger.lock().unwrap().clone();
    let end = acknowledged.keys().last().map_or(0, |last| last + 1);
    let records = LogClient::new(client).await?.read(end).await?;
    assert!(acknowledged.iter().all(|(offset, value)| records[*offset].value == *value));
    Ok(())
}

#[test]
fn no_acknowledged_record_is_lost() {
    simulate_with(0..20, &WorldConfig::without_servers(), async |world: World| {
        let brokers = [1, 2, 3].map(|number| start_broker(&world, number));
        let ledger = Ledger::default();
        let shared = Arc::clone(&ledger);
        let producer = world.worker("producer", move |client: Client| {
            try_join(produce(client.clone(), shared.clone(), 'a'), produce(client, shared.clone(), 'b'))
                .map_ok(drop)
        });
        producer.spare();
        world.explore(Duration::from_secs(10)).await;
        producer.crash();

        check_files(&world, &brokers, &ledger).await;
        assert!(ledger.lock().unwrap().len() > 20, "the log has hardly worked");
        world.worker("reader", move |client| check_reads(client, ledger.clone())).exited().await;
    });
}
