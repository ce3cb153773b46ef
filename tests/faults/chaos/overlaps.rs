//! `explore` lets one process miss what happens to a different one. Each test states only that its situation came about.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::recipes::Leadership;
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::{Client, ErrorCode, Server, Time};
use quorate_sim::{World, WorldConfig, check, check_with};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const DURATION: Duration = Duration::from_secs(10);

#[test]
fn process_misses_the_whole_term_of_its_rival() {
    /// Logs each attempt to lead, with its success.
    async fn contend(client: Client, number: u8, log: Arc<Mutex<Vec<(u8, bool)>>>) -> Result<(), BoxError> {
        while let Err(error) = client.create("/leader", "").ephemeral().await {
            if !error.is(ErrorCode::NodeExists) {
                return Err(error.into());
            }
            log.lock().push((number, false));
            sleep(SECOND).await;
        }
        log.lock().push((number, true));
        loop {
            client.put("/status", "").await?;
            sleep(SECOND).await;
        }
    }
    check([9, 12, 17], async |world: World| {
        let log = Arc::<Mutex<Vec<_>>>::default();
        for number in [1, 2] {
            let log = Arc::clone(&log);
            world.worker(&format!("node-{number}"), move |client| contend(client, number, Arc::clone(&log)));
        }
        world.explore(DURATION).await;
        assert!(world.now().since(Time::ZERO) <= DURATION + 4 * DURATION + 90 * SECOND);
        let log = log.lock();
        let has_missed = |me| {
            let turns: Vec<_> = log.iter().filter(|(who, leads)| *who == me || *leads).collect();
            turns.windows(3).any(|it| *it[0] == (me, true) && it[1].0 != me && *it[2] == (me, true))
        };
        assert!(has_missed(1) || has_missed(2));
    });
}

#[test]
fn watcher_misses_the_restart_of_a_member() {
    async fn member(client: Client) -> Result<(), BoxError> {
        let shutdown = shutdown_signal()?;
        client.create("/member", "").ephemeral().if_absent().await?;
        shutdown.await;
        Ok(())
    }
    /// Notes if it reads a new node although the last node that it has read was never missing.
    async fn observe(client: Client, has_missed: Arc<AtomicBool>) -> Result<(), BoxError> {
        let mut last = None;
        loop {
            let found = client.exists("/member").watch().await?;
            let created = found.value.map(|stat| stat.czxid);
            has_missed.fetch_or(last.is_some() && created.is_some() && last != created, Ordering::Relaxed);
            last = created;
            found.watch.await?;
        }
    }
    check([14], async |world: World| {
        let has_missed = Arc::<AtomicBool>::default();
        let shared = Arc::clone(&has_missed);
        world.worker("member", member);
        world.worker("observer", move |client| observe(client, Arc::clone(&shared)));
        world.explore(DURATION).await;
        assert!(has_missed.load(Ordering::Relaxed));
    });
}

#[test]
fn reply_is_briefly_late_while_timers_continue() {
    async fn write(client: Client, was_late: Arc<AtomicBool>) -> Result<(), BoxError> {
        loop {
            let began = Instant::now();
            let timer = async {
                sleep(SECOND / 100).await;
                began.elapsed()
            };
            let (written, timer) = tokio::join!(biased; client.put("/value", ""), timer);
            written?;
            let is_late = (SECOND / 25..SECOND / 5).contains(&began.elapsed());
            was_late.fetch_or(is_late && timer < SECOND / 50, Ordering::Relaxed);
            sleep(SECOND / 10).await;
        }
    }
    check([11], async |world: World| {
        let was_late = Arc::<AtomicBool>::default();
        let shared = Arc::clone(&was_late);
        world.worker("writer", move |client| write(client, Arc::clone(&shared)));
        world.explore(DURATION).await;
        assert!(was_late.load(Ordering::Relaxed));
    });
}

#[test]
fn job_reads_stale_data_from_its_own_server() {
    #[derive(Default)]
    struct Counter {
        acknowledged: AtomicU64,
        was_stale: AtomicBool,
    }
    async fn set_up(session: SessionScope, counter: Arc<Counter>) -> Result<(), BoxError> {
        let client = session.client().clone();
        client.create("/count", "").if_absent().await?;
        // A read waits for the earlier writes of its session, so the replica with the job does not write.
        let has_job = Arc::<AtomicBool>::default();
        session.spawn(write(client.clone(), Arc::clone(&counter), Arc::clone(&has_job)));
        session.lead(Leadership::new(&client, "/job")?, move |_| {
            has_job.store(true, Ordering::Relaxed);
            read(client.clone(), Arc::clone(&counter))
        });
        Ok(())
    }
    async fn write(client: Client, counter: Arc<Counter>, has_job: Arc<AtomicBool>) -> Result<(), BoxError> {
        loop {
            if !has_job.load(Ordering::Relaxed) {
                let version = client.set("/count", "").await?.version;
                counter.acknowledged.fetch_max(version.try_into()?, Ordering::Relaxed);
            }
            sleep(SECOND / 5).await;
        }
    }
    /// Notes if it is more writes behind than the network's latency explains.
    async fn read(client: Client, counter: Arc<Counter>) -> Result<(), BoxError> {
        loop {
            let known = counter.acknowledged.load(Ordering::Relaxed);
            let version: u64 = client.get("/count").await?.stat.version.try_into()?;
            counter.was_stale.fetch_or(version + 3 < known, Ordering::Relaxed);
            sleep(SECOND / 10).await;
        }
    }
    check_with([3], &WorldConfig::without_servers(), async |world: World| {
        let counter = Arc::<Counter>::default();
        for name in ["app-0.app", "app-1.app", "app-2.app"] {
            let counter = Arc::clone(&counter);
            world.host(name, move |ip| {
                let builder =
                    Server::builder("data").address(format!("{ip}:7100")).seeds(["app:7100"]).secret([7; 32]);
                let counter = Arc::clone(&counter);
                async move {
                    ServiceHandle::new()
                        .run(builder, pending(), |session| set_up(session, Arc::clone(&counter)))
                        .await
                }
            });
        }
        world.explore(DURATION).await;
        assert!(counter.was_stale.load(Ordering::Relaxed));
    });
}
