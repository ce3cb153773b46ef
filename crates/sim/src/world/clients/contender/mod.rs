//! Clients that compete for locks, permits, shards, a leadership or the items of a queue.

mod shards;
mod sharing;

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};

use quorate::client::{Client, ClientOptions, Multi};
use quorate::recipes::{Guard, Leadership, Lock, Queue, RecipeError, Term};
use quorate::types::{ErrorCode, ExpectedVersion, SeededRng, ServerId, Zxid};

use crate::checks::{Access, Asked, Holding};
use crate::{CoveragePoint, Failure, Process, Recipe, World};

const PARENT: &str = "/recipes";
const LOCK: &str = "/recipes/lock";
const LEADERSHIP: &str = "/recipes/leader";
const QUEUE: &str = "/recipes/queue";

/// The longest session timeout of a contender.
pub(crate) const LONGEST_SESSION: Duration = Duration::from_millis(3_200);

impl World {
    /// Lets a client process use a recipe for `duration`. Returns whether the process exists, or was the next one to create.
    pub(crate) fn contend(&self, process: u64, recipe: Recipe, duration: Duration) -> bool {
        let is_next = self.lock().processes.len() as u64 == process;
        let process = if is_next { Some(self.process()) } else { self.process_numbered(process) };
        let Some(process) = process else { return false };
        let contender = Contender { world: self.clone(), process: process.clone(), rng: self.fork_rng() };
        let world = self.clone();
        process.spawn(async move { world.timeout(duration, contender.work(recipe)).await });
        true
    }

    /// Checks that the queue still has all items that were put and not done. Skips the check if these servers do not list
    /// the items in time.
    pub(crate) async fn check_queue(&self, servers: &[ServerId]) {
        let items = &self.inner().queue_items;
        let mut missing = items.waiting();
        if missing.is_empty() {
            return;
        }
        let client = self.process().client_of(servers, self.client_options());
        let Some(Ok(found)) = self.timeout(Duration::from_secs(10), list_items(&client)).await else {
            return;
        };
        let waiting = items.waiting();
        missing.retain(|item| !found.contains(item) && waiting.contains(item));
        self.report_item(missing.first().map_or(Ok(()), |item| Err(format!("item {item} is lost"))));
    }

    fn report_item(&self, checked: Result<(), String>) {
        if let Err(what) = checked {
            self.inner().checker().fail(Failure::Violated { at: self.now(), invariant: "QueueItems", what });
        }
    }
}

async fn list_items(client: &Client) -> Result<Vec<u64>, RecipeError> {
    let entries = format!("{QUEUE}/entries");
    let names = match client.children(&entries).linearizable().await {
        Err(error) if error.is(ErrorCode::NoNode) => return Ok(Vec::new()),
        listed => listed?.names,
    };
    let mut items = Vec::new();
    for name in names {
        match client.get(format!("{entries}/{name}")).await {
            Err(error) if error.is(ErrorCode::NoNode) => {}
            node => items.push(item_of(&node?.bytes())),
        }
    }
    Ok(items)
}

fn item_of(data: &[u8]) -> u64 {
    data.try_into().map_or(u64::MAX, u64::from_be_bytes)
}

/// The write with which a holder ends its work. A holder that is cut off waits for the answer, and so keeps working for as
/// long as the recipe lets it.
fn last_write(multi: Multi) -> Multi {
    multi.set(PARENT, "", ExpectedVersion::Any)
}

struct Contender {
    world: World,
    process: Process,
    rng: SeededRng,
}

impl Contender {
    async fn work(mut self, recipe: Recipe) {
        loop {
            let session_timeout = LONGEST_SESSION / (1 << self.rng.below(4));
            let options = ClientOptions { session_timeout, ..self.world.client_options() };
            let client = self.process.client_with(options);
            while !client.state().is_final() {
                let pause = self.duration();
                self.world.sleep(pause / 4).await;
                // Faults explain any error, and a recipe can be used again after one.
                let _failed = match recipe {
                    Recipe::Lock => self.lock(&client).await,
                    Recipe::Leadership => self.lead(&client).await,
                    Recipe::Queue => self.put_and_take(&client).await,
                    Recipe::RwLock => self.read_or_write(&client).await,
                    Recipe::Semaphore => self.use_permit(&client).await,
                    Recipe::Shards => self.serve_shards(&client).await,
                };
            }
        }
    }

    async fn lock(&mut self, client: &Client) -> Result<(), RecipeError> {
        let lock = Lock::new(client, LOCK)?;
        let asked = self.world.inner().holders.ask();
        let patience = self.duration();
        let guard = match self.rng.below(8) {
            0 => unless_busy(lock.try_acquire().await)?,
            1 => unless_busy(lock.acquire_within(patience).await)?,
            _ => Some(lock.acquire().await?),
        };
        let Some(guard) = guard else { return Ok(()) };
        self.sometimes(CoveragePoint::LockHeld);
        self.hold(Access::Exclusive, LOCK, asked, &guard).await;
        // Otherwise the guard is dropped, which releases it too.
        if self.rng.chance(1, 2) { guard.release().await } else { Ok(()) }
    }

    async fn lead(&mut self, client: &Client) -> Result<(), RecipeError> {
        let asked = self.world.inner().holders.ask();
        let duration = self.duration();
        let this = &*self;
        let work = |term: Term| async move {
            this.sometimes(CoveragePoint::TermBegins);
            let _holding = this.enter(Access::Exclusive, LEADERSHIP, asked, term.token());
            this.work_for(duration, term.write(last_write)).await;
        };
        Leadership::new(client, LEADERSHIP)?.lead(work).await
    }

    async fn put_and_take(&mut self, client: &Client) -> Result<(), RecipeError> {
        let queue = Queue::new(client, QUEUE)?;
        let items = self.world.inner().queue_items.clone();
        if self.rng.chance(2, 3) {
            let item = items.new_item();
            queue.put(item.to_be_bytes()).await?;
            items.put(item);
        }
        let asked = self.world.inner().holders.ask();
        let done_before = items.done_count();
        let mut consumer = queue.consumer();
        let patience = self.duration() * 8;
        let Some(taken) = self.world.timeout(patience, consumer.take()).await.transpose()? else {
            return Ok(());
        };
        let item = item_of(taken.data());
        self.world.report_item(items.taken(item, done_before));
        self.sometimes(CoveragePoint::ItemTaken);
        self.hold(Access::Exclusive, &format!("item {item}"), asked, taken.guard()).await;
        // Otherwise the item returns to the queue.
        if self.rng.chance(3, 4) {
            items.finishing(item);
            taken.done().await?;
            self.world.report_item(items.done(item));
        }
        Ok(())
    }

    /// Acts as the holder for a while, unless the guard is lost first.
    async fn hold(&mut self, access: Access, resource: &str, asked: Asked, guard: &Guard) {
        let duration = self.duration();
        let work = async {
            let _holding = self.enter(access, resource, asked, guard.token());
            self.work_for(duration, guard.write(last_write)).await;
        };
        self.unless_lost(guard, work).await;
    }

    /// Runs `work`, and returns its result unless the guard is lost first.
    async fn unless_lost<T>(&self, guard: &Guard, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(guard.lost()), pin!(work)).await {
            Either::Left(_) => self.sometimes(CoveragePoint::GuardLost),
            Either::Right((result, _)) => return Some(result),
        }
        None
    }

    async fn work_for(&self, duration: Duration, end: impl Future) {
        self.world.sleep(duration).await;
        end.await;
    }

    /// Begins to act as a holder.
    fn enter(&self, access: Access, resource: &str, asked: Asked, token: Zxid) -> Holding {
        let inner = self.world.inner();
        let process = self.process.number();
        let ensemble =
            inner.sessions.password_of(process).and_then(|password| inner.ensembles.of_session(password));
        inner.holders.uses_ensemble(process, ensemble);
        match access {
            Access::Exclusive => inner.holders.enter(process, resource, asked, token),
            shared => inner.holders.enter_with(shared, process, resource, asked, token),
        }
    }

    fn sometimes(&self, point: CoveragePoint) {
        self.world.inner().coverage.sometimes(point);
    }

    /// Draws a duration between 4 ms and 1 s, with a logarithmic distribution.
    fn duration(&mut self) -> Duration {
        let micros = 4_000 << self.rng.below(8);
        Duration::from_micros(micros + self.rng.below(micros))
    }
}

/// Returns `None` if a lock or a permit was not free.
fn unless_busy<G>(acquired: Result<G, RecipeError>) -> Result<Option<G>, RecipeError> {
    match acquired {
        Err(RecipeError::Busy(_)) => Ok(None),
        guard => guard.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::Fault;

    /// Returns the outcome of a world in which three clients use `recipe`, and `meddle` runs after a while.
    fn outcome(recipe: Recipe, meddle: impl AsyncFn(&World)) -> Result<(), Failure> {
        let world = World::new(7);
        for process in 0..3 {
            world.apply(Fault::Contend(process, recipe, Duration::from_secs(8)));
        }
        let outcome = world.run(async {
            world.sleep(Duration::from_secs(3)).await;
            meddle(&world).await;
            world.sleep(Duration::from_secs(6)).await;
            world.check_queue(&[ServerId::new(1)]).await;
        });
        world.end();
        outcome
    }

    #[test]
    fn undisturbed_contenders_take_turns() {
        for (recipe, point) in [
            (Recipe::Lock, CoveragePoint::LockHeld),
            (Recipe::Leadership, CoveragePoint::TermBegins),
            (Recipe::Queue, CoveragePoint::ItemTaken),
            (Recipe::RwLock, CoveragePoint::ReadLockShared),
            (Recipe::Semaphore, CoveragePoint::PermitsShared),
            (Recipe::Shards, CoveragePoint::ShardOwned),
        ] {
            let found = outcome(recipe, async |world| {
                world.sleep(Duration::from_secs(5)).await;
                assert!(world.hits(point) > 1, "{recipe:?}");
            });
            assert_eq!(found, Ok(()));
        }
    }

    #[test]
    fn holder_whose_clock_is_secretly_too_slow_is_found() {
        for recipe in [Recipe::Lock, Recipe::Leadership, Recipe::RwLock, Recipe::Shards] {
            let found = outcome(recipe, async |world| {
                let newcomer = world.processes().len() as u64;
                for process in world.processes() {
                    world.client_links(process.number()).unwrap().clock.set_rate(1_000);
                    process.cut_off();
                }
                world.apply(Fault::Contend(newcomer, recipe, Duration::from_secs(8)));
            });
            assert_matches!(found, Err(Failure::Violated { invariant: "OneHolder", .. }));
        }
    }

    #[test]
    fn item_that_disappears_from_the_queue_is_found() {
        let found = outcome(Recipe::Queue, async |world| {
            let items = &world.inner().queue_items;
            items.put(items.new_item());
        });
        assert_matches!(found, Err(Failure::Violated { invariant: "QueueItems", .. }));
    }
}
