//! A service with a consumer and a periodic job, under random faults.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::recipes::{Item, Leadership, Queue, Run};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::transport::tcp::Security;
use quorate::{Client, CreateMode, Server};
use quorate_sim::World;
use tokio::time::sleep;

use super::support::{check, seconds, until};

const WORK: Duration = Duration::from_millis(200);

#[derive(Clone, Default)]
struct Shop(Arc<Mutex<Books>>);

/// What the replicas have done. An item is the due time of the run that has added it, with the number of that attempt.
#[derive(Default)]
struct Books {
    attempts: u64,
    is_closed: bool,
    added: BTreeSet<String>,
    begun_runs: BTreeSet<String>,
    last_completed: i64,
}

impl Shop {
    async fn run(self, service: ServiceHandle<()>, address: String) -> Result<(), BoxError> {
        let builder = Server::builder("data").address(address).seeds(["app:7100"]);
        let builder = builder.security(Security::InsecureTrustedNetwork).session_timeout(seconds(4));
        Ok(service.run(builder, shutdown_signal()?, |session| self.clone().set_up(session)).await?)
    }

    async fn set_up(self, session: SessionScope) -> Result<(), BoxError> {
        let client = session.client();
        client.create("/items", "").if_absent().await?;
        client.create("/runs", "").if_absent().await?;
        let (queue, shop) = (Queue::new(client, "/q")?, self.clone());
        session.consume(queue.clone(), move |item| shop.clone().handle(item));
        let produce = move |run| self.clone().produce(queue.clone(), run);
        session.lead(Leadership::new(client, "/job")?, move |term| term.every(seconds(2), produce.clone()));
        Ok(())
    }

    /// Returns the number of this attempt. Fails every fifth.
    async fn work(&self) -> Result<u64, BoxError> {
        sleep(WORK).await;
        let mut books = self.0.lock();
        books.attempts += 1;
        if books.attempts.is_multiple_of(5) { Err("the database is down".into()) } else { Ok(books.attempts) }
    }

    async fn produce(self, queue: Queue, run: Run) -> Result<(), BoxError> {
        let due = run.due().as_millis();
        {
            let mut books = self.0.lock();
            assert!(due > books.last_completed, "the completed period {due} runs again");
            if books.is_closed && !books.begun_runs.contains(&due.to_string()) {
                return Ok(());
            }
            books.begun_runs.insert(due.to_string());
        }
        let item = format!("{due}.{}", self.work().await?);
        queue.put(&item).await?;
        self.0.lock().added.insert(item);
        run.done_with(|multi| multi.create(format!("/runs/{due}-"), "", CreateMode::PERSISTENT_SEQUENTIAL))
            .await?;
        let mut books = self.0.lock();
        books.last_completed = books.last_completed.max(due);
        Ok(())
    }

    async fn handle(self, item: Item) -> Result<(), BoxError> {
        self.work().await?;
        let result = format!("/items/{}-", std::str::from_utf8(item.data())?);
        Ok(item.done_with(|multi| multi.create(result, "", CreateMode::PERSISTENT_SEQUENTIAL)).await?)
    }
}

/// Returns the items or runs that have a result, and checks that none has two.
async fn results(client: &Client, parent: &str) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for name in client.children(parent).linearizable().await.unwrap().names.iter() {
        let (key, _sequence) = name.split_once('-').unwrap();
        assert!(keys.insert(key.to_owned()), "{parent} has two results for {key}");
    }
    keys
}

#[test]
fn each_item_and_each_run_commits_its_result_once() {
    check(0..4, async |world: World| {
        let shop = Shop::default();
        let [service, ..] = ["app-0.app", "app-1.app", "app-2.app"].map(|name| {
            let (shop, service) = (shop.clone(), ServiceHandle::new());
            let handle = service.clone();
            world.host(name, move |ip| shop.clone().run(service.clone(), format!("{ip}:7100")));
            handle
        });
        world.explore(seconds(15)).await;
        until(&world, || !shop.0.lock().added.is_empty()).await;
        shop.0.lock().is_closed = true;
        world.sleep(seconds(5)).await;
        let client = service.client().unwrap();
        while Queue::new(&client, "/q").unwrap().len().await.unwrap() > 0 {
            world.sleep(WORK).await;
        }
        let (items, runs) = (results(&client, "/items").await, results(&client, "/runs").await);
        let books = shop.0.lock();
        assert_eq!(books.added.difference(&items).next(), None, "an item was lost");
        assert_eq!(books.begun_runs, runs);
    });
}
