use std::collections::BTreeMap;
use std::future::{Future, Ready, poll_fn, ready};
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use futures::future::{Either, join_all, select};

use quorate::client::{Client, ClientError, ClientOptions};
use quorate::peer::{Detail, Inspection, Timing};
use quorate::recipes::{Loss, RecipeError};
use quorate::{SeededRng, ZnodePath};
use quorate_sim::{Latency, LinkFaults, Process, SimServer, World, WorldConfig};

/// The seeds of a test. Each seed gives other delays, and so another order of events.
pub(crate) const SEEDS: Range<u64> = 0..4;

/// The seeds of a test whose world is large, or which tries many cases by itself.
pub(crate) const FEW_SEEDS: Range<u64> = 0..2;

/// The session timeout of the clients in these tests.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// Like [`quorate_sim::check`], with both embedded and remote clients; see [`check_with`].
pub(crate) fn check<F: Future<Output = ()>>(seeds: Range<u64>, test: impl Fn(World) -> F) {
    check_with(seeds, &WorldConfig::default(), test);
}

/// Like [`quorate_sim::check_with`]. Runs the test with embedded clients, and then with remote ones.
pub(crate) fn check_with<F: Future<Output = ()>>(
    seeds: Range<u64>,
    config: &WorldConfig,
    test: impl Fn(World) -> F,
) {
    quorate_sim::check_with(seeds.clone(), config, &test);
    println!("the test has passed with embedded clients; now the clients are remote");
    quorate_sim::check_with(seeds, &WorldConfig { remote_clients: true, ..config.clone() }, &test);
}

pub(crate) fn options() -> ClientOptions {
    ClientOptions { session_timeout: TIMEOUT, ..ClientOptions::new([0; 32]) }
}

/// Polls the future, and drops it once it has returned `Pending` more than `polls` times, or after one second. Returns the
/// future's output if it completed first.
pub(crate) async fn dropped_after<T>(
    world: &World,
    polls: usize,
    future: impl Future<Output = T>,
) -> Option<T> {
    let (mut future, mut left) = (pin!(future), polls);
    let polled = poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending if left == 0 => Poll::Ready(None),
        Poll::Pending => {
            left -= 1;
            Poll::Pending
        }
    });
    world.timeout(Duration::from_secs(1), polled).await.flatten()
}

/// Checks that no ephemeral node and no watch is left, after the clients have had time to remove them.
pub(crate) async fn assert_nothing_left(world: &World, client: &Client) {
    world.sleep(Duration::from_secs(1)).await;
    client.sync().await.unwrap();
    for inspection in inspect(world).await {
        let nodes: Vec<_> = inspection.sessions.iter().flat_map(|session| &session.ephemerals).collect();
        assert!(nodes.is_empty(), "nodes are left: {nodes:?}");
    }
    assert_eq!(watched_paths(world).await, [], "watches are left");
}

/// Returns the path of each watch.
pub(crate) async fn watched_paths(world: &World) -> Vec<ZnodePath> {
    let watches = inspect(world).await.into_iter().flat_map(|inspection| inspection.watches);
    watches.flat_map(|watch| watch.paths).collect()
}

async fn inspect(world: &World) -> Vec<Inspection> {
    let mut inspections = Vec::new();
    for server in world.servers() {
        inspections.push(server.node().expect("a server is down").inspect(Detail::Lists).await.unwrap());
    }
    inspections
}

/// Returns a function that opens clients in this process, for a registration.
pub(crate) fn open(process: &Process) -> impl FnMut() -> Ready<Result<Client, ClientError>> + Send + 'static {
    let process = process.clone();
    move || ready(Ok(process.client_with(options())))
}

/// Deletes an empty queue as the guide says.
pub(crate) async fn delete_queue(client: &Client, path: &str) {
    let nodes = ["/entries", "/taken", ""].map(|child| format!("{path}{child}"));
    let delete = |multi: quorate::client::Multi, node| multi.delete(node, quorate::ExpectedVersion::Any);
    nodes.into_iter().fold(client.multi(), delete).await.unwrap();
}

/// A configuration in which empty containers are deleted after a second.
pub(crate) fn short_lived_containers() -> WorldConfig {
    let timing = Timing { container_grace: Duration::from_secs(1), ..Timing::default() };
    WorldConfig { timing, ..WorldConfig::default() }
}

/// A configuration in which a round trip between servers takes 20 ms, and all else is fast.
pub(crate) fn distant() -> WorldConfig {
    let links = LinkFaults { latency: Latency::fixed(Duration::from_millis(10)), ..LinkFaults::default() };
    let fast = Latency::fixed(Duration::from_micros(100));
    WorldConfig { links, client_latency: fast, disk_latency: fast, ..WorldConfig::default() }
}

/// Returns a connected client that knows only this server.
pub(crate) async fn client_of(world: &World, server: &SimServer) -> Client {
    let client = world.process().client_of(&[server.id()], ClientOptions::new([0; 32]));
    client.sync().await.unwrap();
    client
}

/// Returns how many writes the servers execute or refuse during `work`.
pub(crate) async fn writes_of(world: &World, work: impl Future) -> u64 {
    let before = world.counters().oracle.writes;
    work.await;
    world.counters().oracle.writes - before
}

/// Records which clients believe that they hold a lock or a permit, and checks that they are allowed to hold it at the same time.
#[derive(Clone, Default)]
pub(crate) struct Referee(Arc<Mutex<BTreeMap<u64, Share>>>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Share {
    Alone,
    Shared,
}

impl Referee {
    /// Records an exclusive holder. Panics if there is any other holder.
    pub(crate) fn enter(&self, holder: u64) {
        let mut holders = self.0.lock().unwrap();
        assert!(holders.is_empty(), "client {holder} conflicts with the current holders: {holders:?}");
        holders.insert(holder, Share::Alone);
    }

    /// Records a shared holder. Panics if there is an exclusive holder, or if there are already `limit` holders.
    pub(crate) fn enter_shared(&self, holder: u64, limit: usize) {
        let mut holders = self.0.lock().unwrap();
        let can_share = holders.len() < limit && !holders.values().any(|share| *share == Share::Alone);
        assert!(can_share, "client {holder} conflicts with the current holders: {holders:?}");
        holders.insert(holder, Share::Shared);
    }

    pub(crate) fn leave(&self, holder: u64) {
        assert!(self.0.lock().unwrap().remove(&holder).is_some());
    }
}

/// Runs four clients, each of which calls `turn` repeatedly until its session ends. Meanwhile, injects random faults with [`inject_fault`].
///
/// `turn` receives the client's index, the client, and how long to work. An error ends the client's turns.
pub(crate) async fn take_turns<F>(
    world: &World,
    turn: impl Fn(u64, Client, Duration) -> F + Clone + Send + 'static,
) where
    F: Future<Output = Result<(), RecipeError>> + Send,
{
    let contender = |number: u64| {
        let (process, turn) = (world.process(), turn.clone());
        let client = process.client_with(options());
        let mut rng = SeededRng::seed_from_u64(world.seed() * 10 + number);
        let run = async move {
            let mut turns = 0;
            while turn(number, client.clone(), Duration::from_micros(rng.below(1_000_000))).await.is_ok() {
                turns += 1;
            }
            turns
        };
        (process.clone(), process.spawn(run))
    };
    let contenders: Vec<_> = (0..4).map(contender).collect();
    let mut rng = SeededRng::seed_from_u64(world.seed());
    for _ in 0..10 {
        world.sleep(Duration::from_micros(rng.below(1_000_000))).await;
        let (process, _) = contenders.get(rng.below(4) as usize).expect("there are four contenders");
        inject_fault(world, process, &mut rng).await;
    }
    join_all(contenders.iter().map(|(process, _)| process.expire_session())).await;
    let mut turns = 0;
    for (process, run) in contenders {
        process.reconnect();
        turns += run.await.unwrap();
    }
    assert!(turns > 4, "{turns}");
    assert_nothing_left(world, &world.client()).await;
}

/// Disconnects the process, cuts it off for a while, ends its session, or restarts the leader of the quorum.
pub(crate) async fn inject_fault(world: &World, process: &Process, rng: &mut SeededRng) {
    match rng.below(4) {
        0 => process.disconnect(),
        1 => {
            process.cut_off();
            world.sleep(TIMEOUT.mul_f64(rng.below(20) as f64 / 10.0)).await;
            process.reconnect();
        }
        2 => world.leader().await.bounce(),
        _ => {
            process.expire_session().await;
            process.reconnect();
        }
    }
}

/// Waits for `duration`, or until `lost` completes. Returns whether `lost` was first.
pub(crate) async fn is_lost_within(
    client: &Client,
    duration: Duration,
    lost: impl Future<Output = Loss>,
) -> bool {
    let end = client.clock().sleep_until(client.clock().now().time + duration);
    matches!(select(pin!(lost), end).await, Either::Left(_))
}

/// The result of an attempt to acquire something.
pub(crate) trait Busy {
    fn is_busy(&self) -> bool;
}

impl<G> Busy for Result<G, RecipeError> {
    fn is_busy(&self) -> bool {
        matches!(self, Err(RecipeError::Busy(_)))
    }
}
