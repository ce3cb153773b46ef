//! The store in the simulator. Three replicas raise one counter, which each transaction writes to two keys.

mod store;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate::machine::{Context, Machine};
use quorate::service::BoxError;
use quorate::{Server, SessionId, WallTime, Zxid};
use quorate_sim::{Host, World, WorldConfig, simulate_with};
use tokio::time::{sleep, timeout};

use store::{Range, Store, Transaction, Write, commit, read};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Ledger {
    acknowledged: BTreeSet<u64>,
    /// How many requests each replica has served, and how many have failed.
    served: [u32; 3],
    failed: [u32; 3],
}

async fn raise(server: &Server, ledger: &Mutex<Ledger>) -> Result<(), BoxError> {
    let highest = ledger.lock().unwrap().acknowledged.last().copied().unwrap_or(0);
    let (count, revision) = match &read(server, Range::prefix(b"count/"), 10).await?.entries[..] {
        [] => (0, None),
        [(_, a), (_, b)] if a.value == b.value => {
            (str::from_utf8(&a.value)?.parse::<u64>()?, Some(a.revision))
        }
        _ => panic!("a page shows half of a transaction"),
    };
    assert!(count >= highest, "a read misses an acknowledged write");
    let writes = ["count/a", "count/b"].map(|key| Write::Put(key.into(), (count + 1).to_string().into()));
    let transaction = Transaction { conditions: vec![("count/a".into(), revision)], writes: writes.into() };
    if commit(server, transaction).await?.is_some() {
        assert!(
            ledger.lock().unwrap().acknowledged.insert(count + 1),
            "two transactions have replaced {count}"
        );
    }
    Ok(())
}

async fn replica(number: usize, address: String, ledger: Arc<Mutex<Ledger>>) -> Result<(), BoxError> {
    let builder = Server::builder("data").address(address).seeds(["app:7100"]).secret([7; 32]);
    let server = builder.machine::<Store>(store::NAME).start().await?;
    loop {
        match timeout(5 * SECOND, raise(&server, &ledger)).await {
            Ok(Ok(())) => ledger.lock().unwrap().served[number] += 1,
            _ => ledger.lock().unwrap().failed[number] += 1,
        }
        sleep(SECOND / 2).await;
    }
}

fn start(world: &World) -> ([Host; 3], Arc<Mutex<Ledger>>) {
    let ledger = Arc::default();
    let hosts = [0, 1, 2].map(|number| {
        let ledger = Arc::clone(&ledger);
        world.host(&format!("app-{number}.app"), move |ip| {
            replica(number, format!("{ip}:7100"), Arc::clone(&ledger))
        })
    });
    (hosts, ledger)
}

async fn until_each_serves(world: &World, ledger: &Mutex<Ledger>) {
    ledger.lock().unwrap().served = [0; 3];
    let deadline = world.now() + 20 * SECOND;
    while ledger.lock().unwrap().served.contains(&0) {
        assert!(world.now() < deadline, "a replica does not serve");
        world.sleep(SECOND / 10).await;
    }
}

#[test]
fn transactions_are_whole_and_never_lost_under_faults() {
    simulate_with(0..3, &WorldConfig::without_servers(), async |world: World| {
        let (_, ledger) = start(&world);
        world.explore(10 * SECOND).await;
        until_each_serves(&world, &ledger).await;
        world.sometimes("the counter passed 10", ledger.lock().unwrap().acknowledged.len() > 10);
    });
}

#[test]
fn store_serves_while_each_replica_in_turn_is_isolated_for_longer_than_its_session() {
    simulate_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        let (hosts, ledger) = start(&world);
        until_each_serves(&world, &ledger).await;
        for (isolated, host) in hosts.iter().enumerate() {
            ledger.lock().unwrap().failed = [0; 3];
            host.isolate();
            world.sleep(30 * SECOND).await;
            host.rejoin();
            until_each_serves(&world, &ledger).await;
            let has_failed = ledger.lock().unwrap().failed.map(|count| count > 0);
            assert_eq!(has_failed, [0, 1, 2].map(|number| number == isolated));
        }
    });
}

#[test]
fn pages_and_deletes_cover_exactly_their_range() {
    let keys = [&b""[..], b"a", b"a\0", b"a\xff", b"a\xff\xff", b"b", b"\xff"].map(Bytes::from_static);
    let at = Context::new(Zxid::ZERO, SessionId::NONE, WallTime::default());
    let paged = |store: &Store, range| {
        let pages = std::iter::successors(Some(store.query((range, 2))), |page| {
            Some(store.query((page.rest.clone()?, 2)))
        });
        Vec::from_iter(pages.flat_map(|page| page.entries).map(|(key, _)| key))
    };
    for (range, within) in [
        (Range::prefix(b""), 0..7),
        (Range::prefix(b"a"), 1..5),
        (Range::prefix(b"a\xff"), 3..5),
        (Range::prefix(b"\xff"), 6..7),
        (Range::key(b"a"), 1..2),
        (Range { start: "b".into(), end: Some("a".into()) }, 0..0),
    ] {
        let mut store = Store::default();
        let writes = keys.clone().map(|key| Write::Put(key, Bytes::new())).into();
        store.apply(Transaction { conditions: vec![], writes }, &at);
        assert_eq!(paged(&store, range.clone()), keys[within.clone()]);
        store.apply(Transaction { conditions: vec![], writes: vec![Write::Delete(range)] }, &at);
        assert_eq!(paged(&store, Range::prefix(b"")), [&keys[..within.start], &keys[within.end..]].concat());
    }
}
