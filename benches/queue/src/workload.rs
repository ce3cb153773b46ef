//! The handlers and the producers of one replica, which are the same for all systems.

use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use bench_harness::process::processor_time;
use tokio::sync::{RwLock, Semaphore};
use tokio::time::{sleep, sleep_until};

use crate::messages::{Load, Outcome};

/// An item counts as this many parts, so that a fraction of it can be added atomically.
const PARTS: f64 = 1e6;

pub struct Workload {
    load: Load,
    /// The start and the end of the measured time.
    from: Instant,
    until: Instant,
    /// One permit for each handled item that no producer has replaced yet.
    to_replace: Semaphore,
    /// Each handler holds this for reading while it works, so that the end of the turn can wait for them.
    working: RwLock<()>,
    measured_parts: AtomicU64,
    handled: AtomicU64,
    added: AtomicU64,
}

impl Workload {
    pub fn start(load: Load) -> Self {
        let from = Instant::now() + load.warm_up;
        Self {
            load,
            from,
            until: from + load.measured,
            to_replace: Semaphore::new(0),
            working: RwLock::new(()),
            measured_parts: AtomicU64::new(0),
            handled: AtomicU64::new(0),
            added: AtomicU64::new(0),
        }
    }

    /// Does the work for one item. After the turn, this never returns, so that the item remains in the queue.
    pub async fn handle(&self) {
        let working = self.working.read().await;
        let began = Instant::now();
        if began >= self.until {
            drop(working);
            return pending().await;
        }
        let fraction = if self.load.work.is_zero() {
            f64::from(began >= self.from)
        } else {
            sleep(self.load.work).await;
            let ended = Instant::now();
            // Handlers that start together also finish together, so counting whole items would make the rate jump.
            (ended.min(self.until) - began.max(self.from)).div_duration_f64(ended - began)
        };
        self.measured_parts.fetch_add((fraction * PARTS) as u64, Ordering::Relaxed);
        self.handled.fetch_add(1, Ordering::Relaxed);
        self.to_replace.add_permits(1);
    }

    /// Calls `put` for items that the handlers have finished, one at a time, until the end of the turn.
    pub async fn produce<F: Future<Output = Result<()>>>(&self, put: impl Fn() -> F) -> Result<()> {
        while let Ok(permit) = self.to_replace.acquire().await {
            permit.forget();
            put().await?;
            self.added.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Waits until the turn is over and no handler is working, and stops the producers. Returns the CPU time of the measured time.
    pub async fn finish(&self) -> Result<Duration> {
        sleep_until(self.from.into()).await;
        let before = processor_time()?;
        sleep_until(self.until.into()).await;
        let used = processor_time()? - before;
        self.to_replace.close();
        drop(self.working.write().await);
        Ok(used)
    }

    pub fn outcome(&self, processor_time: Duration) -> Outcome {
        Outcome {
            measured: self.measured_parts.load(Ordering::Relaxed) as f64 / PARTS,
            processor_time,
            handled: self.handled.load(Ordering::Relaxed),
            added: self.added.load(Ordering::Relaxed),
        }
    }
}
