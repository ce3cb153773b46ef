//! Services with consumers, jobs and shards, under random faults.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::recipes::{Item, Leadership, Queue, Run};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::transport::tcp::Security;
use quorate::{Client, CreateMode, SeededRng, Server};
use quorate_sim::World;
use tokio::time::sleep;

use super::combined::{Combined, Progress};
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

#[test]
fn recipes_combine_through_faults_a_wrong_clock_and_a_rollout() {
    check(0..6, async |world: World| {
        let (progress, violations) =
            (Arc::<Mutex<Progress>>::default(), Arc::<Mutex<Vec<String>>>::default());
        let replicas = ["app-0.app", "app-1.app", "app-2.app"].map(|name| {
            let service = ServiceHandle::new();
            let shared = (world.clone(), service.clone(), Arc::clone(&progress), Arc::clone(&violations));
            let host = world.host(name, move |ip| {
                let (world, service, progress, violations) = shared.clone();
                let set_up = move |session: SessionScope| {
                    let violations = Arc::clone(&violations);
                    let report = move |what: &str| violations.lock().push(what.to_owned());
                    std::future::ready(Combined::start(
                        &session,
                        SeededRng::seed_from_u64(
                            world.seed() ^ (session.client().clock().now().wall.as_millis() as u64),
                        ),
                        Arc::clone(&progress),
                        report,
                    ))
                };
                let builder = Server::builder("data").address(format!("{ip}:7100")).seeds(["app:7100"]);
                let builder = builder.secret([7; 32]).session_timeout(seconds(4));
                async move { Ok::<_, BoxError>(service.run(builder, shutdown_signal()?, set_up).await?) }
            });
            (host, service)
        });
        let are_ready = || replicas.iter().all(|(_, service)| service.current().is_ok());
        until(&world, are_ready).await;
        let (wrong, _) = &replicas[(world.seed() % 3) as usize];
        wrong.clock().jump_wall(if world.seed().is_multiple_of(2) { 3_600_000 } else { -3_600_000 });
        world.explore(seconds(15)).await;
        for (host, _) in &replicas {
            until(&world, are_ready).await;
            host.send_sigterm();
            host.exited().await;
            host.restart();
        }
        let before = *progress.lock();
        until(&world, || progress.lock().exceeds_in_all_parts(before) || !violations.lock().is_empty()).await;
        assert_eq!(*violations.lock(), [""; 0]);
    });
}
