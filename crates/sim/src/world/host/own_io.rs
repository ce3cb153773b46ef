//! Reports the sockets and files of a user's code to the timeline and to the chaos.

use std::future::poll_fn;
use std::net::IpAddr;
use std::task::{Context, Poll};

use parking_lot::Mutex;

use quorate::types::SeededRng;

use crate::env::report::timeline::{EntryKind, Timeline};
use crate::world::chaos::{Chaos, IoPoint};
use crate::{Actor, Executor, Latency, Trace, World};

pub(super) struct OwnIo {
    process: Actor,
    chaos: Chaos,
    timeline: Timeline,
    trace: Trace,
    pub(super) executor: Executor,
    pub(super) disk_latency: Latency,
    pub(super) rng: Mutex<SeededRng>,
}

impl OwnIo {
    /// `ip` tells the starts of a process apart.
    pub(super) fn new(world: &World, process: Actor, ip: IpAddr) -> Self {
        let inner = world.inner();
        let start = crate::env::report::hash_value(&(world.seed(), process, ip, world.now()));
        Self {
            process,
            chaos: inner.chaos.clone(),
            timeline: inner.timeline.clone(),
            trace: inner.trace.clone(),
            executor: inner.executor().clone(),
            disk_latency: inner.config.disk_latency,
            rng: Mutex::new(SeededRng::seed_from_u64(start)),
        }
    }

    /// Is pending while a fault has chosen this process, and has not struck yet. Each operation begins with this.
    pub(super) fn poll_running(&self, context: &Context<'_>) -> Poll<()> {
        self.chaos.poll_running(context, self.process)
    }

    pub(super) async fn running(&self) {
        poll_fn(|context| self.poll_running(context)).await;
    }

    /// Lets a fault strike before the process's next operation.
    pub(super) fn pass(&self, point: &IoPoint) {
        self.chaos.visit_io(self.executor.now(), self.process, point);
    }

    /// Adds a line to the report of a failure.
    pub(super) fn report(&self, kind: EntryKind, text: impl FnOnce() -> String) {
        self.timeline.add(self.process, kind, text);
    }

    /// Adds an event to the trace, so that two runs with different I/O have different hashes.
    pub(super) fn trace(&self, kind: &'static str, number: u64) {
        self.trace.note(self.executor.now(), self.process, kind, &[number], || number.to_string());
    }
}
