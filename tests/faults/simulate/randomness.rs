//! The seed decides the random numbers of common crates, so that an ordinary service replays.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::process::Command;
use std::thread;
use std::time::Instant;

use parking_lot::Mutex;
use quorate::Client;
use quorate::service::BoxError;
use quorate_sim::{World, simulate};

use super::{millis, simulate_alone};

/// A seed whose results the tests ignore. It comes first, and so initialises the statics.
const WARM_UP: u64 = u64::MAX;

fn assert_seed_decides(draw: fn() -> String) {
    let drawn = Mutex::new(BTreeSet::new());
    simulate_alone([WARM_UP, 1, 2, 1, 2], async |world: World| {
        let value = draw();
        if world.seed() != WARM_UP {
            drawn.lock().insert((world.seed(), value));
        }
    });
    let drawn = Vec::from_iter(drawn.into_inner());
    assert_matches!(&drawn[..], [(1, one), (2, other)] if one != other, "{drawn:?}");
}

#[test]
fn seed_decides_the_order_of_a_hash_set() {
    assert_seed_decides(|| format!("{:?}", (0..30).collect::<HashSet<u8>>()));
}

#[test]
fn seed_decides_the_numbers_of_rand_fastrand_and_uuid() {
    assert_seed_decides(|| rand::random::<u64>().to_string());
    assert_seed_decides(|| fastrand::u64(..).to_string());
    assert_seed_decides(|| uuid::Uuid::new_v4().to_string());
}

#[test]
fn other_threads_keep_real_entropy() {
    let drawn = Mutex::new(vec![uuid::Uuid::new_v4()]);
    simulate_alone([1, 1], async |_: World| {
        drawn.lock().push(thread::spawn(uuid::Uuid::new_v4).join().unwrap())
    });
    let mut drawn = drawn.into_inner();
    drawn.push(uuid::Uuid::new_v4());
    assert_eq!(BTreeSet::from_iter(drawn).len(), 5);
}

/// Keeps a few orders with random ids in a `HashMap`, and writes them with timestamps, in the order of that map.
async fn take_orders(client: Client) -> Result<(), BoxError> {
    let mut orders = HashMap::new();
    loop {
        orders.insert(uuid::Uuid::new_v4(), Instant::now());
        orders.retain(|_, taken| taken.elapsed() < millis(1_500));
        for id in orders.keys() {
            client.put(format!("/order-{id}"), chrono::Utc::now().to_rfc3339()).await?;
        }
        tokio::time::sleep(millis(rand::random_range(200..800))).await;
    }
}

/// Returns the trace hashes that each seed has had.
fn traces(seeds: impl IntoIterator<Item = u64>) -> BTreeMap<u64, BTreeSet<u64>> {
    let traces = Mutex::new(BTreeMap::<_, BTreeSet<_>>::new());
    simulate([WARM_UP].into_iter().chain(seeds), async |world: World| {
        world.worker("shop-1", take_orders);
        world.worker("shop-2", take_orders);
        world.explore(millis(2_000)).await;
        if world.seed() != WARM_UP {
            traces.lock().entry(world.seed()).or_default().insert(world.trace_hash());
        }
    });
    traces.into_inner()
}

/// `QUORATE_REPLAYS=100` compares more seeds.
#[test]
fn ordinary_service_replays_in_this_process_and_in_a_second_one() {
    let count = std::env::var("QUORATE_REPLAYS").map_or(3, |count| count.parse().unwrap());
    if std::env::var_os("QUORATE_VARIANT").is_some() {
        return println!("{:?}", traces((0..count).rev()));
    }
    let traces = traces((0..count).chain(0..count));
    assert!(traces.values().all(|hashes| hashes.len() == 1), "{traces:?}");
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args([thread::current().name().unwrap(), "--exact", "--nocapture"]).env("QUORATE_VARIANT", "");
    let printed = String::from_utf8(child.output().unwrap().stdout).unwrap();
    assert!(printed.contains(&format!("{traces:?}")), "{traces:?}\n{printed}");
}
