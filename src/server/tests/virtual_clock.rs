//! Servers in tokio's paused time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ThreadId};

use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::machine::{Context, Machine};
use crate::node::{Clock, Sleep};
use crate::platform;
use crate::types::{Now, WallTime};

const MINUTE: Duration = Duration::from_secs(60);

struct PausedClock(Instant);

impl Clock for PausedClock {
    fn now(&self) -> Now {
        let passed = self.0.elapsed();
        Now { time: Time::ZERO + passed, wall: WallTime::from_millis(passed.as_millis() as i64) }
    }

    fn sleep_until(&self, deadline: Time) -> Sleep {
        Box::pin(tokio::time::sleep_until(self.0 + deadline.since(Time::ZERO)))
    }

    fn is_virtual(&self) -> bool {
        true
    }
}

fn clock() -> Arc<dyn Clock> {
    Arc::new(PausedClock(Instant::now()))
}

fn paused_runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap()
}

/// Returns the settings of a lone server that uses neither a port nor its directory.
fn in_memory(dir: &str) -> ServerBuilder {
    let transport = Hub::new(ClusterId::new(1)).join(ServerId::new(1));
    Server::builder(dir)
        .members(1, [(1, "")])
        .transport(Arc::new(transport))
        .storage(Arc::new(MemoryStorage::new()))
}

/// Returns the settings of a lone replica without a port.
fn replica(dir: &Dir) -> ServerBuilder {
    alone(&dir.0, "localhost:1").streams(no_streams()).secret([7; 32])
}

/// Starts three replicas that find each other over pipes.
async fn start_replicas(dir: &Dir, seed: u8) -> Vec<Server> {
    let ports = Arc::new(Mutex::new(BTreeMap::<String, Streams>::new()));
    let start = |number: u8| {
        let others = Arc::clone(&ports);
        let streams = Streams::new(move |address| {
            let (near, far) = tokio::io::duplex(1 << 16);
            others.lock()[&address].accept(far.compat());
            ready(Ok(near.compat()))
        });
        let address = format!("localhost:{number}");
        ports.lock().insert(address.clone(), streams.clone());
        let builder = Server::builder(dir.0.join(number.to_string())).address(address).seeds(["localhost:1"]);
        builder
            .streams(streams)
            .secret([7; 32])
            .machine::<Sum>("sum")
            .clock(clock(), [seed + number; 32])
            .start()
    };
    try_join_all([1, 2, 3].map(start)).await.unwrap()
}

#[test]
fn seed_repeats_a_bootstrap_and_a_failover_of_replicas_with_files() {
    let history = async |dir: &Dir, seed| {
        let began = Instant::now();
        let mut servers = start_replicas(dir, seed).await;
        let leader = servers[0].node().until(|status| status.serving).await.unwrap().leader;
        let served = began.elapsed();
        servers[0].client().unwrap().machine::<Sum>("sum").send(1).await.unwrap();
        servers.retain(|server| Some(server.node().server()) != leader);
        let client = servers[0].client().unwrap();
        assert_eq!(client.machine::<Sum>("sum").send(1).await, Ok(2));
        (servers[0].node().cluster(), client.session(), served, began.elapsed())
    };
    let run = |seed| {
        // The files stay open until the runtime is dropped, so the directory must outlive it.
        let dir = Dir::new("virtual-replicas");
        let runtime = paused_runtime();
        runtime.block_on(async { timeout(MINUTE, history(&dir, seed)).await.unwrap() })
    };
    let first = run(10);
    assert_eq!(run(10), first);
    assert_ne!(run(20), first);
}

#[tokio::test(start_paused = true)]
async fn machine_is_cloned_on_the_thread_of_its_node_and_not_for_each_command() {
    static CLONES: Mutex<Vec<ThreadId>> = Mutex::new(Vec::new());

    #[derive(Default, Serialize, Deserialize)]
    struct Watched(u64);

    impl Clone for Watched {
        fn clone(&self) -> Self {
            CLONES.lock().push(thread::current().id());
            Self(self.0)
        }
    }

    impl Machine for Watched {
        type Command = ();
        type Reply = ();
        type Query = ();
        type Answer = ();

        fn apply(&mut self, (): (), _: &Context) {
            self.0 += 1;
        }

        fn query(&self, (): ()) {}
    }

    let server =
        in_memory("machine").machine::<Watched>("watched").clock(clock(), [1; 32]).start().await.unwrap();
    let machine = server.client().unwrap().machine::<Watched>("watched");
    for _ in 0..150 {
        machine.send(()).await.unwrap();
        sleep(Duration::from_millis(100)).await;
    }
    let clones = CLONES.lock();
    assert!((1..50).contains(&clones.len()), "{} clones", clones.len());
    assert!(clones.iter().all(|id| *id == thread::current().id()));
}

#[test]
fn seed_of_a_replica_is_not_looked_up_on_a_thread() {
    static HAS_THREAD: AtomicBool = AtomicBool::new(false);
    let dir = Dir::new("virtual-names");
    let mut runtime = Builder::new_current_thread();
    runtime.enable_time().start_paused(true).on_thread_start(|| HAS_THREAD.store(true, Ordering::Relaxed));
    runtime.build().unwrap().block_on(async {
        replica(&dir).seeds(["localhost:2"]).clock(clock(), [1; 32]).start().await.unwrap();
    });
    assert!(!HAS_THREAD.load(Ordering::Relaxed));
}

/// Paused time would jump to the timeouts while a thread works.
#[tokio::test(start_paused = true)]
async fn backup_is_saved_and_restored_without_a_thread() {
    let old_dir = Dir::new("virtual-backup");
    let new_dir = Dir::new("virtual-restore");
    let file = old_dir.0.join("backup");
    let old = replica(&old_dir).clock(clock(), [1; 32]).start().await.unwrap();
    old.client().unwrap().put("/a", "x").await.unwrap();
    let backup = old.node().backup().await.unwrap();
    timeout(Duration::from_millis(5), backup.save(&file)).await.unwrap().unwrap();
    old.stop().await;

    let storage = MemoryStorage::with_lost_data();
    let new = replica(&new_dir).found_from(file).open_storage(move |_, _| ready(Ok(storage.clone())));
    let new = timeout(2 * MINUTE, new.clock(clock(), [2; 32]).start()).await.unwrap().unwrap();
    assert_eq!(new.client().unwrap().get("/a").await.unwrap().bytes(), "x");
}

#[test]
fn start_does_not_wait_for_a_dropped_server_of_another_runtime() {
    for runtime in &[paused_runtime(), paused_runtime()] {
        runtime.block_on(async {
            let began = Instant::now();
            in_memory("same").clock(clock(), [1; 32]).start().await.unwrap();
            assert_eq!(began.elapsed(), Duration::ZERO);
        });
    }
}

#[tokio::test(start_paused = true)]
async fn start_waits_for_a_dropped_server_of_its_own_runtime() {
    let dir = Dir::new("virtual-drop");
    for seed in 1..=2 {
        replica(&dir).clock(clock(), [seed; 32]).start().await.unwrap();
    }
}

#[test]
fn tasks_learn_of_a_stop_in_a_repeatable_order() {
    let order = async || {
        let server = Arc::new(in_memory("order").clock(clock(), [1; 32]).start().await.unwrap());
        let order = Arc::new(Mutex::new(Vec::new()));
        let wait = |number| {
            let server = Arc::clone(&server);
            let order = Arc::clone(&order);
            tokio::spawn(async move {
                server.stopped().await;
                order.lock().push(number);
            })
        };
        let tasks = join_all((0..16).map(wait));
        server.node().shutdown();
        tasks.await;
        order.lock().clone()
    };
    assert_eq!(paused_runtime().block_on(order()), paused_runtime().block_on(order()));
}

#[tokio::test(start_paused = true)]
async fn own_thread_has_no_effect_and_gets_a_warning() {
    let log = CapturedLog::start();
    let server = in_memory("thread").own_thread(true).clock(clock(), [1; 32]).start().await.unwrap();
    assert!(server.thread.is_none());
    assert_eq!(log.warnings("`own_thread` has no effect"), 1);
}

#[tokio::test]
async fn only_real_timers_in_paused_time_get_a_warning() {
    let warnings = async |builder: ServerBuilder| {
        let log = CapturedLog::start();
        builder.start().await.unwrap().stop().await;
        log.warnings("timers are real")
    };
    assert_eq!(warnings(in_memory("warning")).await, 0);
    tokio::time::pause();
    assert_eq!(warnings(in_memory("warning")).await, 1);
    assert_eq!(warnings(in_memory("warning").clock(clock(), [1; 32])).await, 0);
    platform::substitute(Some(Arc::new(pairs::Recorder::default())));
    assert_eq!(warnings(in_memory("warning")).await, 0, "on a simulated platform");
    platform::substitute(None);
}
