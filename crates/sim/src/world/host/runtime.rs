//! A tokio runtime as one task of the simulator.
//!
//! Its clock is paused. Whenever the task is polled, it moves that clock to the virtual time, and runs the runtime until none of
//! its tasks is ready.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Wake};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select;
use futures::task::AtomicWaker;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::Instant;

use quorate::hooks::{Observers, observe_clients, substitute_platform};
use quorate::types::Time;

use super::clients_runtime::ClientsRuntime;
use super::exit::ExitGuard;
use super::machine::Machine;
use crate::env::IN_RUNTIME_ADVICE;
use crate::env::executor::ForeignWakes;
use crate::env::report::panics;
use crate::env::report::timeline::{EntryKind, Timeline};
use crate::{Actor, Executor, Failure, World, WorldConfig};

/// How often `main` may yield while time stands still. Code that loads its data may yield after each record.
const MAX_POLLS_PER_INSTANT: u32 = 2_000_000;

/// A flag whose setting wakes a task.
#[derive(Default)]
pub(super) struct Signal {
    is_set: AtomicBool,
    waker: AtomicWaker,
}

impl Signal {
    pub(super) fn set(&self) {
        self.is_set.store(true, Ordering::Relaxed);
        self.waker.wake();
    }

    /// Waits until the flag is set, and clears it.
    async fn take(&self) {
        poll_fn(|context| {
            self.waker.register(context.waker());
            if self.is_set.swap(false, Ordering::Relaxed) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.set();
    }
}

pub(super) struct HostRuntime {
    runtime: Runtime,
    executor: Executor,
    actor: Actor,
    name: Arc<str>,
    timeline: Timeline,
    observers: Observers,
    machine: Arc<Machine>,
    /// Set from outside when a task of the runtime has been woken.
    pump: Arc<Signal>,
    /// Set when the runtime has nothing to do. That keeps it from moving its clock to the next timer.
    idle: Arc<Signal>,
    has_started_thread: Arc<AtomicBool>,
    /// Sees the wakes of `main` and of the other observed futures. Tokio has no hook for the wakers of the tasks from `tokio::spawn`.
    foreign_wakes: ForeignWakes,
    /// The same moment on both clocks.
    origin: (Time, Instant),
    /// The second runtime of the process, if it has one.
    clients: Option<(Box<Self>, Arc<ClientsRuntime>)>,
}

impl HostRuntime {
    pub(super) fn new(
        world: &World,
        actor: Actor,
        machine: Arc<Machine>,
        pump: Arc<Signal>,
    ) -> Result<Self, Failure> {
        if is_inside_runtime() {
            return Err(Failure::Misused(format!(
                "a host cannot start inside a tokio runtime. {IN_RUNTIME_ADVICE}"
            )));
        }
        let idle = Arc::<Signal>::default();
        let has_started_thread = Arc::<AtomicBool>::default();
        let parks = Arc::clone(&idle);
        let starts = Arc::clone(&has_started_thread);
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        builder.on_thread_park(move || parks.set());
        // Unlike the hook for the start of a thread, this one runs on the host's own thread, so the failure replays.
        builder.thread_name_fn(move || {
            starts.store(true, Ordering::Relaxed);
            "simulated-host".to_owned()
        });
        // Drawn in either case, so that the flag does not change the rest of a run.
        let _seed = world.fork_rng().next_u64();
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&_seed.to_be_bytes()));
        let runtime =
            builder.build().map_err(|error| Failure::Misused(format!("tokio does not start: {error}")))?;
        let origin = (world.now(), runtime.block_on(async { Instant::now() }));
        let executor = world.inner().executor().clone();
        let timeline = world.inner().timeline.clone();
        let observers = world.observers_for(actor);
        let name = timeline.lock().name(actor).into();
        Ok(Self {
            runtime,
            executor,
            actor,
            name,
            timeline,
            observers,
            machine,
            pump,
            idle,
            has_started_thread,
            foreign_wakes: ForeignWakes::default(),
            origin,
            clients: None,
        })
    }

    /// Adds the second runtime, if the world's processes have one.
    pub(super) fn with_clients(self, world: &World, clients: &Arc<ClientsRuntime>) -> Result<Self, Failure> {
        if !world.inner().hosts.network.conditions().has_clients_runtime {
            return Ok(self);
        }
        let second = Self::new(world, self.actor, Arc::clone(&self.machine), Arc::clone(&self.pump))?;
        clients.begin(second.runtime.handle().clone());
        Ok(Self { clients: Some((Box::new(second), Arc::clone(clients))), ..self })
    }

    /// Runs until `main` has returned. While the runtime is idle, polls it once in each `tick`.
    pub(super) async fn run<T: Send + 'static>(
        self,
        main: impl Future<Output = T> + Send + 'static,
        tick: Duration,
    ) -> Result<T, Failure> {
        let mut main = self.runtime.spawn(unless_spinning(main, self.executor.clone()));
        loop {
            self.run_until_idle()?;
            if let Some((second, clients)) = &self.clients
                && !clients.hangs()
            {
                second.run_until_idle()?;
                clients.resume();
                // A task that was woken from outside its runtime waits in this queue.
                if self.runtime.metrics().global_queue_depth() > 0 {
                    continue;
                }
            }
            if let Some(Ok(result)) = (&mut main).now_or_never() {
                return result.ok_or_else(|| Failure::Stalled {
                    at: self.executor.now(),
                    who: format!(
                        "{} yields in a loop. Let it wait for a watch, a channel or a sleep",
                        self.name
                    ),
                });
            }
            select(pin!(self.pump.take()), self.executor.sleep(tick)).await;
        }
    }

    fn run_until_idle(&self) -> Result<(), Failure> {
        let at = self.executor.now();
        let _exit_guard = ExitGuard::new(Arc::clone(&self.name));
        let outer = substitute_platform(Some(Arc::clone(&self.machine) as _));
        let outer_machine = Machine::set_current(Some(Arc::clone(&self.machine)));
        self.executor.set_outer_waker(Some(Arc::clone(&self.pump).into()));
        let outer_observers = observe_clients(Some(Arc::clone(&self.observers)));
        let outer_wakes = ForeignWakes::set_current(Some(self.foreign_wakes.clone()));
        let run = || {
            self.runtime.block_on(async {
                let now = self.origin.1 + at.since(self.origin.0);
                tokio::time::advance(now.saturating_duration_since(Instant::now())).await;
                self.idle.is_set.store(false, Ordering::Relaxed);
                self.idle.take().await;
            });
        };
        // Tokio catches the panics of tasks, and reports them only to a task that awaits the result.
        let ((), panics) = panics::collect(false, || self.timeline.as_process(self.actor, run));
        ForeignWakes::set_current(outer_wakes);
        observe_clients(outer_observers);
        self.executor.set_outer_waker(None);
        Machine::set_current(outer_machine);
        substitute_platform(outer);
        match panics.into_iter().next() {
            Some(what) => {
                self.timeline.add(self.actor, EntryKind::Notice, || "panics".to_owned());
                Err(Failure::Panicked { at, what: explain_panic(&self.name, what) })
            }
            None if self.has_started_thread.load(Ordering::Relaxed) => {
                Err(self.blame("has started a thread"))
            }
            None if self.foreign_wakes.has_any() => Err(self.blame("was woken from another thread")),
            None => Ok(()),
        }
    }

    /// Records for the report how this host has used a thread, and returns the failure.
    fn blame(&self, how: &'static str) -> Failure {
        self.timeline.lock().thread_use = Some((self.actor, how));
        Failure::ForeignWake
    }
}

/// Returns the result of `main`, or `None` if it is polled too often while time stands still. The executor cannot see that, because
/// the runtime never returns to it. Tokio has no stable hook to count the polls of the tasks that `main` spawns.
async fn unless_spinning<T>(main: impl Future<Output = T>, executor: Executor) -> Option<T> {
    let mut main = pin!(main);
    let mut instant = executor.now();
    let mut polls = 0;
    poll_fn(|context| {
        if executor.now() > instant {
            instant = executor.now();
            polls = 0;
        }
        polls += 1;
        if polls > MAX_POLLS_PER_INSTANT {
            return Poll::Ready(None);
        }
        main.as_mut().poll(context).map(Some)
    })
    .await
}

/// Parts of tokio's panic messages, each with its advice.
const UNSUPPORTED: [(&str, &str); 3] = [
    (
        "IO is disabled",
        "a host has no real I/O. Use `quorate_sim::net` instead of `tokio::net`, and `shutdown_signal` instead of `tokio::signal`",
    ),
    ("cannot call `block_in_place`", ONE_THREAD),
    // Older versions of tokio say this instead.
    ("can call blocking only", ONE_THREAD),
];

const ONE_THREAD: &str = "a host has one thread. Call the function without `block_in_place`";

/// Returns whether a host has failed only because it lacks threads or real I/O.
pub(super) fn is_unsupported(failure: &Failure) -> bool {
    match failure {
        Failure::ForeignWake => true,
        Failure::Panicked { what, .. } => UNSUPPORTED.iter().any(|(symptom, _)| what.contains(symptom)),
        _ => false,
    }
}

/// Adds advice to the message of a panic, if tokio has refused something that hosts lack.
fn explain_panic(host: &str, message: String) -> String {
    match UNSUPPORTED.iter().find(|(symptom, _)| message.contains(symptom)) {
        Some((_, advice)) => format!("{message}\nThis code cannot run on {host}: {advice}."),
        None => message,
    }
}

/// Drives a world, also if the caller is a task of tokio, as in `#[tokio::test]`. Once that task had used up its budget, each of
/// tokio's channels would be pending for ever.
pub(crate) fn beside_runtime<T>(
    config: &WorldConfig,
    drive: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    if !is_inside_runtime() {
        return drive();
    }
    let ran = (!config.remote_clients).then(|| tokio::task::unconstrained(async { drive() }).now_or_never());
    match ran.flatten() {
        Some(Err(Failure::TooSlow { at, what })) => {
            let what = format!(
                "{what}. The tasks and timers of the test's own runtime never run. {IN_RUNTIME_ADVICE}"
            );
            Err(Failure::TooSlow { at, what })
        }
        Some(result) => result,
        None => Err(Failure::Misused(format!(
            "remote clients cannot run inside a tokio runtime. {IN_RUNTIME_ADVICE}"
        ))),
    }
}

/// Returns whether this thread runs a task of tokio. A thread of `spawn_blocking` has a handle too, but may block.
fn is_inside_runtime() -> bool {
    let refuses_to_block =
        |handle: Handle| catch_unwind(AssertUnwindSafe(|| handle.block_on(async {}))).is_err();
    Handle::try_current().is_ok_and(|handle| panics::collect(true, || refuses_to_block(handle)).0)
}
