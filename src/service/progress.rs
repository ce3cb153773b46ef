//! The [`Stage`] of a session, which all its work awaits, and the work that its drain waits for.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::task::TaskTracker;

use crate::recipes::context::{Permit, Service, Stage};

#[derive(Debug)]
pub(super) struct Progress {
    stage: Mutex<Stage>,
    has_advanced: Notify,
    /// Whether the session has had shards, or an instance in a registry.
    is_routed_to: AtomicBool,
    /// The clients that request handlers have, and the consumers. In a drain, each of those returns after its current item.
    pub(super) handlers: TaskTracker,
    /// The periodic jobs. In a drain, each stops after its current run.
    pub(super) runs: TaskTracker,
}

impl Progress {
    pub(super) fn new() -> Arc<Self> {
        let stage = Mutex::new(Stage::SettingUp);
        let has_advanced = Notify::new();
        Arc::new(Self {
            stage,
            has_advanced,
            is_routed_to: AtomicBool::new(false),
            handlers: tracker(),
            runs: tracker(),
        })
    }

    pub(super) fn stage(&self) -> Stage {
        *self.stage.lock()
    }

    pub(super) fn is_routed_to(&self) -> bool {
        self.is_routed_to.load(Ordering::Relaxed)
    }

    pub(super) fn enter(&self, stage: Stage) {
        *self.stage.lock() = stage;
        self.has_advanced.notify_waiters();
    }

    /// Waits until the session has reached `stage`, or a later one.
    pub(super) async fn reached(&self, stage: Stage) {
        loop {
            let advanced = self.has_advanced.notified();
            if self.stage() >= stage {
                return;
            }
            advanced.await;
        }
    }

    /// Runs `work`, but drops it at `stage`.
    pub(super) async fn until<T>(&self, stage: Stage, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.reached(stage) => None,
            result = work => Some(result),
        }
    }
}

impl Service for Arc<Progress> {
    fn track_runs(&self) -> Permit {
        Box::new(self.runs.token())
    }

    fn track_item(&self) -> Permit {
        Box::new(self.handlers.token())
    }

    fn record_routing(&self) {
        self.is_routed_to.store(true, Ordering::Relaxed);
    }

    fn reached(&self, stage: Stage) -> BoxFuture<'_, ()> {
        Progress::reached(self, stage).boxed()
    }
}

/// Returns a tracker whose `wait` completes whenever it tracks nothing.
pub(super) fn tracker() -> TaskTracker {
    let tracker = TaskTracker::new();
    tracker.close();
    tracker
}
