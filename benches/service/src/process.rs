//! The process of one server. It also generates the load, as a service does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use bench_harness::process::Requests;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::hiqlite_server::HiqliteServer;
use crate::messages::{Call, End, KEYS, Outcome, Request, Settings, Status, VALUE_LEN, Writes};
use crate::options::System;
use crate::quorate_server::QuorateServer;

/// How often to check whether a turn may end.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

enum Server {
    Quorate(Box<QuorateServer>),
    Hiqlite(HiqliteServer),
}

/// Starts a server, and answers the bench's requests.
pub fn serve(runtime: &Runtime) -> Result<()> {
    let (requests, settings) = Requests::open::<Settings>()?;
    let server = Arc::new(match settings.system {
        System::Hiqlite => Server::Hiqlite(runtime.block_on(HiqliteServer::start(&settings))?),
        _ => Server::Quorate(Box::new(runtime.block_on(QuorateServer::start(&settings))?)),
    });
    requests.answer(|request| runtime.block_on(answer(&server, request)))
}

async fn answer(server: &Arc<Server>, request: Request) -> Result<Value> {
    let bytes = |megabytes| usize::from(megabytes) * 1_000_000;
    Ok(match (request, &**server) {
        (Request::Status, _) => json!(server.status().await?),
        (Request::Write(writes), _) => json!(run_turn(server, writes).await?),
        (Request::Fill { megabytes }, Server::Quorate(own)) => json!(own.fill(bytes(megabytes)).await?),
        (Request::Fill { megabytes }, Server::Hiqlite(own)) => json!(own.fill(bytes(megabytes)).await?),
        (Request::CreateNodes, Server::Quorate(own)) => json!(own.create_nodes().await?),
        (Request::CreateNodes, Server::Hiqlite(_)) => bail!("hiqlite has no znodes"),
    })
}

impl Server {
    async fn status(&self) -> Result<Status> {
        match self {
            Self::Quorate(server) => server.status().await,
            Self::Hiqlite(server) => server.status().await,
        }
    }

    /// Writes a value, and returns the number of retries.
    async fn write(&self, call: Call, task: usize, key: u64) -> Result<u64> {
        match self {
            Self::Quorate(server) => server.write(call, task, key).await.map(|()| 0),
            Self::Hiqlite(server) => server.put(key, VALUE_LEN).await,
        }
    }
}

/// What the tasks of a turn share.
struct Turn {
    server: Arc<Server>,
    writes: Writes,
    started: Instant,
    answered: AtomicU64,
    has_ended: AtomicBool,
}

async fn run_turn(server: &Arc<Server>, writes: Writes) -> Result<Outcome> {
    let turn = Arc::new(Turn {
        server: Arc::clone(server),
        writes,
        started: Instant::now(),
        answered: AtomicU64::new(0),
        has_ended: AtomicBool::new(false),
    });
    // A service makes its calls from tasks. Calls from the main thread would each cost an extra wake-up.
    let tasks = (0..writes.tasks).map(|task| tokio::spawn(Arc::clone(&turn).run_task(task)));
    let outcomes = try_join_all(tasks.map(|task| async { task.await? }));
    let (outcomes, ()) = tokio::try_join!(outcomes, turn.end())?;
    Ok(outcomes.into_iter().fold(Outcome::default(), Outcome::merge))
}

impl Turn {
    async fn run_task(self: Arc<Self>, task: usize) -> Result<Outcome> {
        let outcomes = try_join_all((0..self.writes.in_flight).map(|_| self.write_one_by_one(task))).await?;
        Ok(outcomes.into_iter().fold(Outcome::default(), Outcome::merge))
    }

    async fn write_one_by_one(&self, task: usize) -> Result<Outcome> {
        let mut outcome = Outcome::default();
        let mut sent = Instant::now();
        while !self.has_ended.load(Ordering::Relaxed) {
            let retries = self.server.write(self.writes.call, task, fastrand::u64(..KEYS)).await?;
            let now = Instant::now();
            let one = Outcome { writes: 1, time: now - self.started, longest_write: now - sent, retries };
            outcome = outcome.merge(one);
            sent = now;
            self.answered.fetch_add(1, Ordering::Relaxed);
        }
        Ok(outcome)
    }

    /// Waits until the turn may end, and stops the tasks from sending further writes.
    async fn end(&self) -> Result<()> {
        sleep(self.writes.time).await;
        match self.writes.then {
            End::AtOnce => {}
            End::Snapshot => {
                let before = self.server.status().await?.snapshot;
                while self.server.status().await?.snapshot == before {
                    sleep(POLL_INTERVAL).await;
                }
            }
            End::Writes(writes) => {
                while self.answered.load(Ordering::Relaxed) < writes {
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
        self.has_ended.store(true, Ordering::Relaxed);
        Ok(())
    }
}
