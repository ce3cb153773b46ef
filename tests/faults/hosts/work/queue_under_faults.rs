//! A queue with every kind of item and of consumer, under random faults.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::client::Multi;
use quorate::recipes::{Item, Queue};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::transport::tcp::Security;
use quorate::{Client, CreateMode, SeededRng, Server};
use quorate_sim::World;
use tokio::time::sleep;

use super::support::{check, seconds, until};

/// How an item is completed.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// With a result.
    Recorded,
    /// With a result, and with a further item in the same transaction.
    Chained,
    /// By returning `Ok`, so that only the books show it.
    Silent,
}

impl Kind {
    fn of(id: &str) -> Self {
        match id.parse::<u64>().map(|number| number % 3) {
            Ok(0) => Self::Chained,
            Ok(1) => Self::Silent,
            _ => Self::Recorded,
        }
    }
}

#[derive(Clone)]
struct Shop(Arc<Mutex<Books>>);

struct Books {
    rng: SeededRng,
    is_closed: bool,
    next_number: u64,
    /// The items whose `put` has returned. Those that were added in a transaction have a node below `/added` instead.
    put: BTreeSet<String>,
    /// The items for which the work has succeeded.
    worked: BTreeSet<String>,
}

impl Shop {
    async fn run(self, service: ServiceHandle<()>, address: String) -> Result<(), BoxError> {
        let builder = Server::builder("data").address(address).seeds(["app:7100"]);
        let builder = builder.security(Security::InsecureTrustedNetwork).session_timeout(seconds(4));
        Ok(service.run(builder, shutdown_signal()?, |session| self.clone().set_up(session)).await?)
    }

    async fn set_up(self, session: SessionScope) -> Result<(), BoxError> {
        let client = session.client();
        client.create("/added", "").if_absent().await?;
        client.create("/results", "").if_absent().await?;
        let queue = Queue::new(client, "/q")?;
        for _ in 0..=self.below(4) {
            let (shop, next) = (self.clone(), queue.clone());
            session.consume(queue.clone(), move |item| shop.clone().handle(next.clone(), item));
        }
        if self.below(2) == 0 {
            session.spawn(self.clone().consume_plainly(queue.clone()));
        }
        session.spawn(self.produce(client.clone(), queue));
        Ok(())
    }

    fn below(&self, limit: u64) -> u64 {
        self.0.lock().rng.below(limit)
    }

    async fn produce(self, client: Client, queue: Queue) -> Result<(), BoxError> {
        while !self.0.lock().is_closed {
            let delay = Duration::from_millis(self.below(2) * self.below(1_000));
            let queue = queue.with_priority(self.below(3) as u8).with_delay(delay);
            let ids = Vec::from_iter((0..=self.below(3)).map(|_| {
                let mut books = self.0.lock();
                books.next_number += 1;
                books.next_number.to_string()
            }));
            if self.below(2) == 0 {
                ids.iter().fold(client.multi(), |multi, id| add(multi, &queue, id)).await?;
            } else {
                for id in ids {
                    queue.put(&id).await?;
                    self.0.lock().put.insert(id);
                }
            }
            sleep(Duration::from_millis(self.below(1_000))).await;
        }
        Ok(())
    }

    /// Fails one attempt in five, until the shop closes.
    async fn work(&self, item: &Item) -> Result<String, BoxError> {
        if self.below(2) == 0 {
            sleep(Duration::from_millis(self.below(300))).await;
        }
        let (id, mut books) = (String::from_utf8(item.data().to_vec())?, self.0.lock());
        if !books.is_closed && books.rng.chance(1, 5) {
            return Err("the database is down".into());
        }
        books.worked.insert(id.clone());
        Ok(id)
    }

    async fn handle(self, queue: Queue, item: Item) -> Result<(), BoxError> {
        let id = self.work(&item).await?;
        if Kind::of(&id) != Kind::Silent {
            item.done_with(|multi| results_of(multi, &queue, &id)).await?;
        }
        Ok(())
    }

    async fn consume_plainly(self, queue: Queue) -> Result<(), BoxError> {
        let mut consumer = queue.consumer();
        loop {
            let item = consumer.take().await?;
            match self.work(&item).await {
                Ok(id) => item.done_with(|multi| results_of(multi, &queue, &id)).await?,
                Err(_) => item.retry_after(seconds(1)).await?,
            }
        }
    }
}

fn add(multi: Multi, queue: &Queue, id: &str) -> Multi {
    multi.create(format!("/added/{id}-"), "", CreateMode::PERSISTENT_SEQUENTIAL).enqueue(queue, id)
}

fn results_of(multi: Multi, queue: &Queue, id: &str) -> Multi {
    let record =
        |multi: Multi| multi.create(format!("/results/{id}-"), "", CreateMode::PERSISTENT_SEQUENTIAL);
    match Kind::of(id) {
        Kind::Recorded => record(multi),
        Kind::Chained => add(record(multi), queue, &format!("{id}.next")),
        Kind::Silent => multi,
    }
}

/// Returns the items that have a node below `parent`, and checks that none has two.
async fn ids_below(client: &Client, parent: &str) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for name in client.children(parent).linearizable().await.unwrap().names.iter() {
        let (id, _sequence) = name.split_once('-').unwrap();
        assert!(ids.insert(id.to_owned()), "{parent} has two nodes for {id}");
    }
    ids
}

async fn child_count(client: &Client, path: &str) -> i32 {
    client.exists(path).linearizable().await.unwrap().map_or_default(|stat| stat.num_children)
}

#[test]
fn no_item_is_lost_no_result_is_committed_twice_and_no_claim_remains() {
    check(0..3, async |world: World| {
        let rng = SeededRng::seed_from_u64(world.seed());
        let books = Books { rng, is_closed: false, next_number: 0, put: [].into(), worked: [].into() };
        let shop = Shop(Arc::new(Mutex::new(books)));
        let [service, ..] = ["app-0.app", "app-1.app", "app-2.app"].map(|name| {
            let (shop, service) = (shop.clone(), ServiceHandle::new());
            let handle = service.clone();
            world.host(name, move |ip| shop.clone().run(service.clone(), format!("{ip}:7100")));
            handle
        });
        world.explore(seconds(10)).await;
        until(&world, || shop.0.lock().worked.len() >= 20).await;
        shop.0.lock().is_closed = true;
        world.sleep(seconds(5)).await;
        let client = service.client().unwrap();
        while child_count(&client, "/q/entries").await > 0 {
            world.sleep(seconds(1)).await;
        }
        world.sleep(seconds(1)).await;
        assert_eq!(child_count(&client, "/q/taken").await, 0, "a claim remains");
        let (added, results) = (ids_below(&client, "/added").await, ids_below(&client, "/results").await);
        let books = shop.0.lock();
        for id in books.put.union(&added) {
            assert!(books.worked.contains(id), "the item {id} was lost");
            assert_eq!(results.contains(id), Kind::of(id) != Kind::Silent, "the result of {id}");
        }
    });
}
