//! Shows how to test a service that uses a quorum. The test finds a bug that almost every such service has at first.
//!
//! The code under test is ordinary async code that takes a `Client` and a `Clock`: a job that holds a lock while it books
//! entries in a store outside of the quorum. The naive version continues until it notices that it has lost the lock. It notices
//! too late if another process took the lock while the job was paused or cut off. The fenced version sends the store a fencing
//! token: the zxid that created the lock node. The store refuses every token older than the newest one it has seen.
//!
//! Run it with `cargo run --release --features sim --example test_your_service`.

use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate::client::{Client, ClientError, ClientOptions, SessionState};
use quorate::node::Clock;
use quorate::{SeededRng, Time, Zxid};
use quorate_sim::World;

/// The store that the job works on: a balance, and the newest token that was used.
#[derive(Clone, Default)]
struct Store(Arc<Mutex<Balance>>);

#[derive(Default)]
struct Balance {
    balance: u64,
    newest: Zxid,
    log: Vec<String>,
}

impl Store {
    fn read(&self, now: Time, who: &str, token: Option<Zxid>) -> Option<u64> {
        let mut store = self.admit(token)?;
        let balance = store.balance;
        store.log.push(format!("{now} {who} reads {balance}"));
        Some(balance)
    }

    fn write(&self, now: Time, who: &str, token: Option<Zxid>, balance: u64) -> Option<()> {
        let mut store = self.admit(token)?;
        store.balance = balance;
        store.log.push(format!("{now} {who} writes {balance}"));
        Some(())
    }

    /// Returns `None` if a newer token was used before. Reads present a token too: after a new holder has read the balance, an older
    /// holder must not change it.
    fn admit(&self, token: Option<Zxid>) -> Option<MutexGuard<'_, Balance>> {
        let mut store = self.0.lock().expect("the store's mutex is not poisoned");
        let newest = store.newest;
        store.newest = newest.max(token.unwrap_or(newest));
        (token.unwrap_or(newest) >= newest).then_some(store)
    }
}

/// The code under test. It books entries while it holds the lock, and returns how many it booked.
struct Job {
    name: &'static str,
    client: Client,
    clock: Arc<dyn Clock>,
    store: Store,
    fenced: bool,
}

impl Job {
    async fn run(self) -> Result<u64, ClientError> {
        let token = self.fenced.then_some(self.take_lock().await?);
        let mut booked = 0;
        while booked < 5 && self.client.state() != SessionState::Expired {
            let Some(balance) = self.store.read(self.now(), self.name, token) else { break };
            // Making the entry takes some time.
            self.clock.sleep_until(self.now() + Duration::from_millis(600)).await;
            let Some(()) = self.store.write(self.now(), self.name, token, balance + 1) else { break };
            booked += 1;
        }
        match self.client.delete("/lock").await {
            Ok(()) | Err(ClientError::SessionExpired) => Ok(booked),
            Err(error) => Err(error),
        }
    }

    async fn take_lock(&self) -> Result<Zxid, ClientError> {
        loop {
            if let Some(lock) = self.client.create("/lock", self.name).ephemeral().if_absent().await? {
                return Ok(lock.stat.czxid);
            }
            let held = self.client.exists("/lock").watch().await?;
            if held.value.is_some() {
                held.watch.await?;
            }
        }
    }

    fn now(&self) -> Time {
        self.clock.now().time
    }
}

/// The test: two processes run the job, and the holder of the lock loses it at a time that depends on the seed.
async fn nothing_is_lost(world: World, fenced: bool) -> Result<(), String> {
    let (store, mut rng) = (Store::default(), SeededRng::seed_from_u64(world.seed()));
    let options = ClientOptions { session_timeout: Duration::from_secs(2), ..ClientOptions::new([0; 32]) };
    let start = |name| {
        let process = world.process();
        let (client, clock) = (process.client_with(options.clone()), Arc::new(world.clock()));
        let job = Job { name, client, clock, store: store.clone(), fenced };
        (process.clone(), process.spawn(job.run()))
    };
    let (holder, first) = start("ann");
    world.sleep(Duration::from_micros(50_000 + rng.below(3_000_000))).await;
    let (_, second) = start("bob");

    // The holder is paused, or only cut off, until shortly after its session has ended. The other process can take the lock meanwhile.
    let is_paused = rng.chance(1, 2);
    if is_paused {
        holder.pause();
    }
    holder.expire_session().await;
    world.sleep(Duration::from_micros(rng.below(1_000_000))).await;
    holder.reconnect();
    holder.resume();

    let mut booked = 0;
    for job in [first, second] {
        booked += job.await.expect("the process was not killed").map_err(|error| error.to_string())?;
    }
    let store = store.0.lock().expect("the store's mutex is not poisoned");
    if store.balance == booked {
        return Ok(());
    }
    let log = store.log.join("\n  ");
    Err(format!("{booked} entries were booked, but the balance is {}:\n  {log}", store.balance))
}

fn main() -> Result<(), Box<dyn Error>> {
    // This example runs the seeds itself instead of calling `quorate_sim::simulate`, because it expects the test to fail.
    let found = (0..100).find_map(|seed| {
        let world = World::new(seed);
        let ran = world.run(nothing_is_lost(world.clone(), false));
        world.end();
        ran.map(|outcome| outcome.err().map(|log| (seed, log))).transpose()
    });
    let (seed, log) = found.ok_or("100 seeds did not find the bug of the naive version")??;
    println!("the naive version, seed {seed}: {log}");

    // In a `#[test]` function, this call is all you need. A failure names its seed and shows the events that led to
    // it.
    quorate_sim::simulate(0..200, async |world: World| {
        nothing_is_lost(world, true).await.unwrap_or_else(|log| panic!("{log}"));
    });
    println!("the fenced version: 200 worlds, and nothing was lost");
    Ok(())
}
