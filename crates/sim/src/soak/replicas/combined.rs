//! Work in which the recipes meet: locks and a leadership at one path, a configuration whose stream nobody polls, shards that panic, a
//! consumer and a task inside a job, delayed items, and tasks that share the client.
//!
//! Its checks rely on fenced writes and on the ensemble's timestamps, so they hold under any fault. The file uses nothing of the
//! simulator, because the tests of `explore` include it too.

use std::future::{pending, ready};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::join3;
use parking_lot::Mutex;
use quorate::client::Multi;
use quorate::recipes::{
    Config, Guard, Item, Leadership, Lock, Queue, RecipeError, RwLock, Shard, Shards, Term,
};
use quorate::service::{BoxError, SessionScope};
use quorate::{Client, ErrorCode, ExpectedVersion, SeededRng};
use tokio::time::sleep;

const CONTENDED: &str = "/combined/contended";
/// A number that each writer at [`CONTENDED`] increments. It is also the configuration.
const COUNT: &str = "/combined/count";
/// The largest number that the consumer of the job has booked.
const BOOKED: &str = "/combined/booked";
const IN_ORDER: &str = "/combined/in-order";
const DELAYED: &str = "/combined/delayed";
const DELAY: Duration = Duration::from_secs(3);

/// How often each part has done its work.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Progress {
    counted: u64,
    booked: u64,
    delayed: u64,
    panicked: u64,
}

impl Progress {
    pub(super) fn exceeds_in_all_parts(self, other: Self) -> bool {
        self.counted > other.counted
            && self.booked > other.booked
            && self.delayed > other.delayed
            && self.panicked > other.panicked
    }
}

/// The work of one session.
#[derive(Clone)]
pub(super) struct Combined {
    session: SessionScope,
    client: Client,
    rng: Arc<Mutex<SeededRng>>,
    progress: Arc<Mutex<Progress>>,
    violated: Arc<dyn Fn(&str) + Send + Sync>,
}

impl Combined {
    pub(super) fn start(
        session: &SessionScope,
        rng: SeededRng,
        progress: Arc<Mutex<Progress>>,
        violated: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<(), BoxError> {
        let client = session.client();
        let all = Self {
            session: session.clone(),
            client: client.clone(),
            rng: Arc::new(Mutex::new(rng)),
            progress,
            violated: Arc::new(violated),
        };
        session.spawn(all.clone().contend());
        for _ in 0..3 {
            session.spawn(all.clone().check_order());
        }

        let own = all.clone();
        let inside = session.clone();
        let in_order = Queue::new(client, IN_ORDER)?;
        session.lead(Leadership::new(client, "/combined/job")?, move |_| {
            let own = own.clone();
            inside.consume(in_order.clone(), move |item| own.clone().book(item));
            ready(Ok(()))
        });
        let own = all.clone();
        session.consume(Queue::new(client, DELAYED)?, move |item| own.clone().check_delay(item));

        let inside = session.clone();
        let shards = Shards::new(client, "/combined/shards", 2)?;
        session.spawn(async move {
            let address = inside.client().connected().await?.to_string();
            inside.serve_shards(shards, address, move |shard| all.clone().damage(shard)).await?;
            Ok(())
        });
        Ok(())
    }

    /// Takes turns at one path, each with a random recipe.
    async fn contend(self) -> Result<(), BoxError> {
        let (config, _unpolled) = Config::open(&self.client, COUNT, 0).await?;
        loop {
            self.pause(3_000).await;
            // Full disks and lost guards only end the turn.
            if let Ok(Some(count)) = self.take_turn().await {
                self.progress.lock().counted += 1;
                self.check_config(&config, count).await?;
            }
        }
    }

    /// Sends calls together, beside other tasks of the same client. Each read must show the write before it, and not the one behind it.
    async fn check_order(self) -> Result<(), BoxError> {
        let client = &self.client;
        let node = loop {
            // The disks may be full.
            match client.create("/combined/order-", "").ephemeral().sequential().with_parents().await {
                Ok(created) => break created.path,
                Err(_) => self.pause(3_000).await,
            }
        };
        let mut round = 0_u64;
        loop {
            round += 1;
            // All tasks wake together, so that their calls overlap.
            sleep(Duration::from_micros(500_000 - client.clock().now().time.as_micros() % 500_000)).await;
            let [first, second] = [2 * round, 2 * round + 1].map(|number| number.to_string());
            let write = |text| client.set(&node, text).into_future();
            let answers = join3(write(&first), client.get(&node).into_future(), write(&second)).await;
            if let (Ok(_), Ok(found), _) = answers
                && found.bytes() != first
            {
                (self.violated)(&format!(
                    "a read between the writes of {first} and {second} shows {:?}",
                    found.bytes()
                ));
            }
        }
    }

    /// Returns the count that this turn has written.
    async fn take_turn(&self) -> Result<Option<i32>, RecipeError> {
        let client = &self.client;
        for path in [COUNT, BOOKED] {
            if client.exists(path).await?.is_none() {
                client.create(path, "0").with_parents().if_absent().await?;
            }
        }
        let recipe = self.rng.lock().below(4);
        match recipe {
            0 => self.count_with(&Lock::new(client, CONTENDED)?.acquire().await?).await,
            1 => self.count_with(&*RwLock::new(client, CONTENDED)?.write().await?).await,
            2 => {
                let (is_held, is_over) = oneshot::channel::<()>();
                let is_over = is_over.shared();
                let lead = |term: Term| {
                    self.session.spawn(self.clone().end_with_the_term(is_over.clone()));
                    async move { self.count(|multi| term.write(|_| multi)).await }
                };
                let counted = Leadership::new(client, CONTENDED)?.lead(lead).await;
                drop(is_held);
                counted?
            }
            _ => {
                let guard = RwLock::new(client, CONTENDED)?.read().await?;
                let version = ExpectedVersion::Exactly(client.get(COUNT).await?.stat.version);
                self.pause(300).await;
                let checked = guard.write(|multi| multi.check(COUNT, version)).await;
                self.expect_no_conflict(checked, "a writer holds the path together with a reader")
                    .map(|_| None)
            }
        }
    }

    async fn end_with_the_term(self, is_over: impl Future) -> Result<(), BoxError> {
        is_over.await;
        (self.violated)("a task outlives the term in which it was spawned");
        Ok(())
    }

    async fn count_with(&self, guard: &Guard) -> Result<Option<i32>, RecipeError> {
        self.count(|multi| guard.write(|_| multi)).await
    }

    /// Increments the count, and adds an item to each queue. `write` is fenced.
    async fn count<T, F: Future<Output = Result<T, RecipeError>>>(
        &self,
        write: impl FnOnce(Multi) -> F,
    ) -> Result<Option<i32>, RecipeError> {
        let client = &self.client;
        let version = client.get(COUNT).await?.stat.version;
        self.pause(300).await;
        let count = version + 1;
        let before = client.put("/combined/time", "").await?.mtime.as_millis();
        let multi = client
            .multi()
            .set(COUNT, count.to_string(), ExpectedVersion::Exactly(version))
            .enqueue(&Queue::new(client, IN_ORDER)?, count.to_string())
            .enqueue(&Queue::new(client, DELAYED)?.with_delay(DELAY), before.to_string());
        self.expect_no_conflict(write(multi).await, "two writers hold the path together")?;
        Ok(Some(count))
    }

    /// Demands that the configuration has `count` after some round trips, or says that it is not synced.
    async fn check_config(&self, config: &Config<i32>, count: i32) -> Result<(), BoxError> {
        for _ in 0..8 {
            if *config.get() >= count || !config.is_synced() || self.client.sync().await.is_err() {
                return Ok(());
            }
            sleep(Duration::from_millis(50)).await;
        }
        (self.violated)(&format!(
            "a synced configuration has {}, long after {count} was written",
            config.get()
        ));
        Ok(())
    }

    /// Retries inside the handler, because an item that is put back loses its place.
    async fn book(self, item: Item) -> Result<(), BoxError> {
        let number: i32 = std::str::from_utf8(item.data())?.parse()?;
        loop {
            let booked = self.client.get(BOOKED).await?;
            let last: i32 = booked.text()?.parse()?;
            self.pause(300).await;
            let version = ExpectedVersion::Exactly(booked.stat.version);
            let written =
                item.guard().write(|multi| multi.set(BOOKED, number.max(last).to_string(), version)).await;
            if self.expect_no_conflict(written, "two consumers of one job run together").is_ok() {
                if number < last {
                    (self.violated)(&format!("the consumer of a job gets item {number} after {last}"));
                }
                self.progress.lock().booked += 1;
                return Ok(());
            }
        }
    }

    async fn check_delay(self, item: Item) -> Result<(), BoxError> {
        let before: i64 = std::str::from_utf8(item.data())?.parse()?;
        let claim = item.guard().path();
        let added =
            self.client.get(format!("{DELAYED}/entries/{}", claim.name())).await?.stat.ctime.as_millis();
        // The ensemble's time can step back in a failover.
        let waited = self.client.get(claim).await?.stat.ctime.as_millis() - before.min(added);
        if waited < DELAY.as_millis() as i64 - 100 {
            (self.violated)(&format!("an item with a delay of {DELAY:?} is taken after {waited} ms"));
        }
        self.progress.lock().delayed += 1;
        Ok(())
    }

    async fn damage(self, shard: Shard) -> Result<(), BoxError> {
        let is_damaged = shard.state::<AtomicBool>();
        if is_damaged.load(Relaxed) {
            (self.violated)("a shard keeps the state that a panic has damaged");
            return pending().await;
        }
        self.pause(20_000).await;
        is_damaged.store(true, Relaxed);
        self.progress.lock().panicked += 1;
        // This prints nothing.
        resume_unwind(Box::new("half of a transfer"))
    }

    /// A fenced write that finds a different version has met a second holder.
    fn expect_no_conflict<T>(&self, written: Result<T, RecipeError>, what: &str) -> Result<T, RecipeError> {
        if matches!(&written, Err(RecipeError::Client(error)) if error.is(ErrorCode::BadVersion)) {
            (self.violated)(what);
        }
        written
    }

    async fn pause(&self, longest_millis: u64) {
        let millis = 1 + self.rng.lock().below(longest_millis);
        sleep(Duration::from_millis(millis)).await;
    }
}
