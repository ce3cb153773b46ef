//! Runs the seeds of a user's test on all cores, with the standard library's clocks and random numbers following each world.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread;

use futures::future::LocalBoxFuture;
use parking_lot::Mutex;

use super::investigation::{Investigation, Output, Run, Trial};
use super::threads::{self, Core};
use super::{Statements, chosen_seeds, fail_test};
use crate::env::DIVERGENCE_ADVICE;
use crate::{World, WorldConfig};

/// What can still keep a seed from replaying if the overrides of libc work.
const ADVICE: &str = "Look for threads, I/O, `select!`, hash maps from other crates than std, rand 0.8, random values in the spans of \
    a `tracing` subscriber, and state that outlives a run, such as a `static`";

/// Runs a test once per seed, each time in a new [`World`] of three servers. Call it from a `#[test]` function to test a service that
/// uses quorate. Requires the feature `simulate`.
///
/// This is [`check`](crate::check) for ordinary code, and obeys the same environment variables. `Instant` and `SystemTime` show virtual
/// time, which starts on 2026-01-01, and each host has the wall clock of `Host::clock`. The seed decides the order
/// of a `HashMap`, and the numbers of rand 0.9 or later, fastrand and uuid. All other threads keep real clocks and real entropy.
///
/// ```
/// use std::time::{Duration, Instant};
///
/// use quorate::client::{Client, ClientError};
///
/// async fn send_heartbeats(client: Client) -> Result<(), ClientError> {
///     let started = Instant::now();
///     loop {
///         client.put("/uptime", started.elapsed().as_secs().to_string()).await?;
///         tokio::time::sleep(Duration::from_secs(1)).await;
///     }
/// }
///
/// quorate_sim::simulate(0..2, async |world: quorate_sim::World| {
///     world.worker("api-1", send_heartbeats);
///     world.explore(Duration::from_secs(10)).await;
///     assert!(world.client().exists("/uptime").linearizable().await.unwrap().is_some());
/// });
/// ```
///
/// Each run has a new thread, and several seeds run concurrently, so **seeds must share no state.** The process runs one world per core,
/// however many tests call this function; `QUORATE_THREADS=n` changes that number. After a failure, no further seed starts. The report
/// is always about the first seed in `seeds` that fails.
///
/// The first seed runs twice, because the initialisation of a lazy `static` can consume random numbers that a later run does not consume.
///
/// The clocks and the random numbers are replaced only on x86-64 Linux with a dynamically linked glibc. On other targets they remain
/// real, as with `check`, and the first call prints a warning.
///
/// # Panics
///
/// Panics like [`check`](crate::check). Also panics if `QUORATE_THREADS` is not a positive number, or if a test of `simulate` calls it.
#[track_caller]
pub fn simulate<F: Future<Output = ()>>(
    seeds: impl IntoIterator<Item = u64>,
    test: impl Fn(World) -> F + Sync,
) {
    simulate_with(seeds, &WorldConfig::default(), test);
}

/// Like [`simulate`], in worlds with this configuration. `config.keep` is ignored. Requires the feature `simulate`.
///
/// # Panics
///
/// Panics like [`simulate`].
#[track_caller]
pub fn simulate_with<F: Future<Output = ()>>(
    seeds: impl IntoIterator<Item = u64>,
    config: &WorldConfig,
    test: impl Fn(World) -> F + Sync,
) {
    Simulation { config, test: &|world| Box::pin(test(world)) }.run(&mut chosen_seeds(seeds));
}

struct Simulation<'a, 'b> {
    config: &'a WorldConfig,
    test: &'a (dyn Fn(World) -> LocalBoxFuture<'b, ()> + Sync + 'b),
}

/// The results of the runs that have ended. They do not depend on the order in which the runs end.
#[derive(Default)]
struct Results {
    statements: Statements,
    first_failure: Option<FailedSeed>,
}

struct FailedSeed {
    /// Its position among the seeds of the test.
    index: usize,
    seed: u64,
    /// An error is a panic outside the test's future, for example in a destructor.
    run: thread::Result<Run>,
}

impl<'a, 'b> Simulation<'a, 'b> {
    #[track_caller]
    fn run(&self, seeds: &mut dyn Iterator<Item = u64>) {
        assert!(
            !quorate_sim_libc::is_simulated_thread(),
            "`simulate` cannot run inside a test of `simulate`"
        );
        let advice = if threads::check_overrides() { ADVICE } else { DIVERGENCE_ADVICE };
        let mut seeds = seeds.peekable();
        let results = Mutex::<Results>::default();
        self.run_until_failure(&mut seeds.peek().copied().into_iter(), &results);
        self.run_until_failure(&mut seeds, &results);

        let Results { statements, first_failure } = results.into_inner();
        let Some(FailedSeed { seed, run, .. }) = first_failure else {
            return statements.assert_all_have_held();
        };
        // This run prints its panic, with a backtrace if one was requested. It also replaces a run that has initialised a `static`.
        let again = threads::run(seed, || self.trial(seed).run_with(first_output()));
        let run =
            if again.failed.is_some() { again } else { run.unwrap_or_else(|panic| resume_unwind(panic)) };
        if let Some(failed) = run.failed {
            let replay = &|replay| threads::run(seed, || self.trial(seed).replay(replay));
            fail_test(&Investigation { seed, replay, advice }, failed, run.panic);
        }
    }

    /// Starts the seeds in their order whenever a core is free, and waits for all that it has started.
    fn run_until_failure(&self, seeds: &mut dyn Iterator<Item = u64>, results: &Mutex<Results>) {
        thread::scope(|scope| {
            for (index, seed) in seeds.enumerate() {
                let core = Core::acquire();
                if results.lock().first_failure.is_some() {
                    break;
                }
                threads::spawn(scope, core, seed, move || {
                    // No panic is printed, because an earlier seed may still fail and be reported instead.
                    let output = Output { prints_panics: false, ..first_output() };
                    let run = catch_unwind(AssertUnwindSafe(|| self.trial(seed).run_with(output)));
                    results.lock().add(index, seed, run);
                });
            }
        });
    }

    fn trial(&self, seed: u64) -> Trial<'a, 'b> {
        Trial { seed, config: self.config, test: self.test }
    }
}

/// Returns the output of a run that is no replay. A replay records the log, and so evaluates the arguments of `info!`, which may draw
/// random numbers. So the first run does that too, unless the test wants the log for itself.
fn first_output() -> Output {
    Output { prints_panics: true, records_logs: threads::subscriber().is_none() }
}

impl Results {
    fn add(&mut self, index: usize, seed: u64, run: thread::Result<Run>) {
        match run {
            Ok(Run { failed: None, statements, .. }) => self.statements.add(statements),
            _ if self.first_failure.as_ref().is_some_and(|first| first.index < index) => {}
            run => self.first_failure = Some(FailedSeed { index, seed, run }),
        }
    }
}
