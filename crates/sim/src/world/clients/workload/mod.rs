//! Clients that make random calls, and pass the results to the checks.

mod conditions;
mod direct_reads;
#[cfg(feature = "tokio-no-provider")]
mod in_host;
mod requests;
mod subtrees;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use quorate::client::{Client, ClientError, OneShotWatch, WatchItem, WatchStream};
use quorate::types::{Acl, CreateMode, ErrorCode, Read, SeededRng, Time, WatchMode, Write, Zxid};

use crate::checks::{Checker, Oracle, Registers, StreamItems};
use crate::env::text::duration;
use crate::world::world::WeakWorld;
use crate::{CoveragePoint, Failure, JoinHandle, Process, RegisterCounters, World};
use conditions::OwnNode;
use direct_reads::SharedNode;

/// Random clients that use all operations on a few shared paths. The world's oracle compares their replies with the
/// expected ones. The clients themselves check what the oracle cannot see:
///
/// * A conditional write is executed exactly once, and only if its conditions hold.
/// * A linearizable read is at least as recent as everything that any client has seen before.
/// * A direct read overtakes neither a write of its client nor a watch event.
/// * A watch stream and a subtree yield each change once and in order.
/// * A mirror shows only states that the tree has had.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Workload {
    /// The maximum pause of a client between two steps.
    #[serde(with = "duration")]
    pub pause: Duration,
    /// The session timeout that clients request.
    #[serde(with = "duration")]
    pub session_timeout: Duration,
    /// The maximum number of concurrent requests of a client.
    pub pipeline: u64,
    /// The maximum size of a node's random data, in bytes. Data that `huge` adds is larger.
    pub data_len: u64,
    /// The maximum number of steps of each client.
    pub steps: u64,
    /// The percentage of steps that use the registers: nodes whose operations are all recorded to check linearizability.
    pub registers: u64,
    /// Whether clients set quotas that are low enough to be hit.
    pub quotas: bool,
    /// Whether some data is within one byte of 1 MiB, the largest size that a server accepts by default.
    pub huge: bool,
    /// The number of children that the client in process 0 creates under a single node, once per run. Has no effect if
    /// the world already had a client process before `start`.
    pub crowd: u64,
}

impl Default for Workload {
    fn default() -> Self {
        Self {
            pause: Duration::from_millis(200),
            session_timeout: Duration::from_secs(4),
            pipeline: 20,
            data_len: 200,
            steps: u64::MAX,
            registers: 0,
            quotas: false,
            huge: false,
            crowd: 0,
        }
    }
}

impl Workload {
    /// Starts this many client processes, which work until `until`. Each handle completes when its client has received all replies.
    pub fn start(&self, world: &World, clients: u64, until: Time) -> Vec<JoinHandle<()>> {
        let seen = Arc::new(Mutex::new(Zxid::ZERO));
        let workers = (0..clients).map(|_| {
            let process = world.process();
            let worker = Worker {
                options: self.clone(),
                weak: world.weak(),
                process: process.clone(),
                checker: world.inner().checker().clone(),
                oracle: world.inner().oracle.clone(),
                registers: world.inner().registers.clone(),
                rng: world.fork_rng(),
                seen: Arc::clone(&seen),
                until,
            };
            // The task holds a handle of the world, and so keeps the world alive until `World::end`.
            process.spawn(worker.work())
        });
        workers.collect()
    }
}

/// The active clients, keyed by process index. A clone is another handle to the same map.
#[derive(Clone, Default)]
pub(crate) struct ActiveClients(Arc<Mutex<BTreeMap<u64, Client>>>);

impl ActiveClients {
    /// Returns the active client of this process.
    pub(crate) fn of(&self, process: u64) -> Option<Client> {
        self.0.lock().get(&process).cloned()
    }

    fn register(&self, process: u64, client: &Client) -> ActiveClient {
        self.0.lock().insert(process, client.clone());
        ActiveClient { active_clients: self.clone(), process }
    }
}

/// A guard that removes a client from the map of active clients when the guard is dropped.
struct ActiveClient {
    active_clients: ActiveClients,
    process: u64,
}

impl Drop for ActiveClient {
    fn drop(&mut self) {
        let client = self.active_clients.0.lock().remove(&self.process);
        // Drop the client outside the lock, because dropping the last handle wakes the client's driver.
        drop(client);
    }
}

struct Worker {
    options: Workload,
    weak: WeakWorld,
    process: Process,
    checker: Checker,
    oracle: Oracle,
    registers: Registers,
    rng: SeededRng,
    /// The largest zxid that any client has seen.
    seen: Arc<Mutex<Zxid>>,
    until: Time,
}

/// The state of a client between steps.
#[derive(Default)]
struct ClientState {
    watches: VecDeque<OneShotWatch>,
    streams: VecDeque<(WatchStream, StreamItems)>,
    /// The version of the node that only this client writes.
    version: Option<i32>,
    own_child: OwnNode,
    shared: SharedNode,
}

impl Worker {
    async fn work(mut self) {
        while self.now().is_some_and(|now| now < self.until) && self.options.steps > 0 {
            let Some(world) = self.weak.upgrade() else { return };
            let pause = Duration::from_millis(self.rng.below(200));
            let mut options = world.client_options();
            options.session_timeout = self.options.session_timeout;
            if let Some(links) = world.client_links(self.process.number()) {
                links.set_direct_reads(self.rng.chance(1, 2));
            }
            let client = self.process.client_with(options);
            let sleep = world.sleep(pause);
            let active_clients = world.inner().active_clients.clone();
            drop(world);
            let _active = active_clients.register(self.process.number(), &client);
            sleep.await;
            let ended = self.session(&client).await;
            if ended.is_ok() {
                // Half of the clients close explicitly. The others drop the last handle, which also closes the session.
                if self.rng.chance(1, 2) {
                    let _result = client.close().await;
                }
            }
        }
    }

    fn now(&self) -> Option<Time> {
        self.weak.upgrade().map(|world| world.now())
    }

    async fn session(&mut self, client: &Client) -> Result<(), ClientError> {
        let mut state = ClientState::default();
        let own = format!("/own-{}-{}", self.process.number(), self.rng.below(1 << 40));
        client.create(own.as_str(), "").await?;
        state.version = Some(0);
        if self.process.number() == 0 && self.options.crowd > 0 {
            let crowd = std::mem::take(&mut self.options.crowd);
            self.crowd(client, crowd).await?;
        }
        let steps = 1 + self.rng.below(200);
        for _ in 0..steps {
            if self.now().is_none_or(|now| now >= self.until) || self.options.steps == 0 {
                break;
            }
            self.options.steps -= 1;
            self.step(client, &own, &mut state).await?;
            self.pause().await;
        }
        self.read_streams(&mut state);
        Ok(())
    }

    /// Waits for a random time. Short pauses are more likely than long ones.
    async fn pause(&mut self) {
        let micros = u64::try_from(self.options.pause.as_micros()).unwrap_or(u64::MAX);
        let pause = self.rng.below(micros.max(1)) >> self.rng.below(12);
        if let Some(sleep) = self.weak.upgrade().map(|world| world.sleep(Duration::from_micros(pause))) {
            sleep.await;
        }
    }

    async fn step(&mut self, client: &Client, own: &str, state: &mut ClientState) -> Result<(), ClientError> {
        if self.options.registers > 0 && self.rng.chance(self.options.registers, 100) {
            self.registers.operate(client, &mut self.rng).await?;
            return Ok(());
        }
        match self.rng.below(16) {
            0 => self.conditional(client, own, state).await?,
            1 => self.linearizable(client).await?,
            2 => self.register_watch(client, state).await?,
            3 => self.follow_stream(client, state).await?,
            4 => {
                let user = self.rng.below(3);
                ignore_refusal(client.add_auth("digest", &format!("user{user}:secret")).await)?;
            }
            5 => {
                // Several concurrent requests.
                let count = 1 + self.rng.below(self.options.pipeline.max(1));
                let calls: Vec<_> = (0..count).map(|_| self.call(client)).collect();
                for result in futures::future::join_all(calls).await {
                    ignore_refusal(result)?;
                }
            }
            6 => ignore_refusal(self.write_with_condition(client).await)?,
            7 => self.change_own_node(client, own, &mut state.own_child).await?,
            8 => ignore_refusal(self.read_directly(client, &mut state.shared).await)?,
            9 if self.rng.chance(1, 4) => self.follow_subtree(client).await?,
            9 => ignore_refusal(self.list_entries(client).await)?,
            _ => ignore_refusal(self.call(client).await)?,
        }
        let mut seen = self.seen.lock();
        *seen = (*seen).max(client.last_seen());
        Ok(())
    }

    /// Creates many children under one node, in multis of 500, and lists them. `all` is the number of children.
    async fn crowd(&mut self, client: &Client, all: u64) -> Result<(), ClientError> {
        let create = |path: String| {
            let acl = Acl::open();
            let mode = CreateMode::PERSISTENT;
            Write::Create { path: path.as_str().into(), data: None, acl, mode }
        };
        ignore_refusal(client.write(create("/crowd".to_owned())).await)?;
        for first in (0..all).step_by(500) {
            let some = first..all.min(first + 500);
            let creates = some.map(|number| create(format!("/crowd/{number}"))).collect();
            ignore_refusal(client.write(Write::Multi(creates)).await)?;
        }
        ignore_refusal(client.children("/crowd").await)?;
        let page = Read::ChildrenPage { path: "/crowd".into(), after: None, limit: 1_000 };
        ignore_refusal(client.read(page).await)
    }

    /// Performs a conditional write on a node that no other client writes. If the version does not match, the quorum has
    /// executed an earlier write twice or lost it.
    async fn conditional(
        &mut self,
        client: &Client,
        own: &str,
        state: &mut ClientState,
    ) -> Result<(), ClientError> {
        let Some(version) = state.version else { return Ok(()) };
        match client.set(own, self.rng.next_u64().to_string()).version(version).await {
            Ok(stat) if stat.version == version + 1 => state.version = Some(stat.version),
            Err(ClientError::Refused(refusal))
                if matches!(refusal.code, ErrorCode::Throttled | ErrorCode::DiskFull) => {}
            Err(error) if !matches!(error, ClientError::Refused(_) | ClientError::TooLarge { .. }) => {
                return Err(error);
            }
            other => self.violated(
                "ExactlyOnce",
                format!("the only writer of {own} set it at version {version} and got {other:?}"),
            ),
        }
        Ok(())
    }

    async fn linearizable(&mut self, client: &Client) -> Result<(), ClientError> {
        let before = *self.seen.lock();
        let result = if self.rng.chance(1, 2) {
            client.sync().await.map(drop)
        } else {
            client.exists(self.path()).linearizable().await.map(drop)
        };
        let done = result.is_ok();
        ignore_refusal(result)?;
        if done && client.last_seen() < before {
            let what = format!(
                "a linearizable read shows {}, but a client had already seen {before}",
                client.last_seen()
            );
            self.violated("Linearizable", what);
        }
        Ok(())
    }

    async fn register_watch(&mut self, client: &Client, state: &mut ClientState) -> Result<(), ClientError> {
        let path = self.path();
        let watch = match self.rng.below(3) {
            0 => client.get(path).watch().await.map(|watched| watched.watch),
            1 => client.exists(path).watch().await.map(|watched| watched.watch),
            _ => client.children(path).watch().await.map(|watched| watched.watch),
        };
        match watch {
            Ok(watch) => state.watches.push_back(watch),
            other => ignore_refusal(other.map(drop))?,
        }
        state.watches.retain_mut(|watch| watch.now_or_never().is_none());
        if state.watches.len() > 10 {
            state.watches.pop_front();
        }
        Ok(())
    }

    async fn follow_stream(&mut self, client: &Client, state: &mut ClientState) -> Result<(), ClientError> {
        self.read_streams(state);
        if state.streams.len() < 3 {
            let path = self.path();
            let earliest = client.last_seen();
            let watch = client.watch(path.clone());
            let (watch, mode) = if self.rng.chance(1, 2) {
                (watch.recursive(), WatchMode::PersistentRecursive)
            } else {
                (watch, WatchMode::Persistent)
            };
            match watch.await {
                Ok(stream) => {
                    state
                        .streams
                        .push_back((stream, StreamItems::new(path, mode, earliest, client.last_seen())));
                }
                other => ignore_refusal(other.map(drop))?,
            }
        } else if self.rng.chance(1, 3) {
            state.streams.pop_front();
        }
        Ok(())
    }

    /// Reads and checks the items that have arrived in the client's streams.
    fn read_streams(&self, state: &mut ClientState) {
        let Some(world) = self.weak.upgrade() else { return };
        for (stream, check) in &mut state.streams {
            while let Some(Some(item)) = stream.next().now_or_never() {
                world.inner().coverage.sometimes(match item {
                    WatchItem::Event(_) => CoveragePoint::StreamEventRead,
                    WatchItem::Lost { .. } => CoveragePoint::StreamLossRead,
                });
                if let Err(what) = self.oracle.stream_item(check, &item) {
                    self.violated("StreamItems", what);
                }
            }
        }
    }

    fn sometimes(&self, point: CoveragePoint) {
        self.checker.coverage().sometimes(point);
    }

    fn violated(&self, invariant: &'static str, what: String) {
        let Some(at) = self.now() else { return };
        let what = format!("C{}: {what}", self.process.number());
        self.checker.fail(Failure::Violated { at, invariant, what });
    }
}

/// Ignores refusals, which are normal replies. Any other error ends the session.
fn ignore_refusal<T>(result: Result<T, ClientError>) -> Result<(), ClientError> {
    match result {
        Ok(_) | Err(ClientError::Refused(_) | ClientError::TooLarge { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

impl World {
    /// Checks that the recorded history of each register is linearizable.
    pub(crate) fn check_registers(&self) -> Result<RegisterCounters, Failure> {
        let checked = self.inner().registers.check();
        checked.map_err(|what| Failure::Violated { at: self.now(), invariant: "Linearizable", what })
    }
}

#[cfg(test)]
mod tests;
