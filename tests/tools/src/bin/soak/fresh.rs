//! Runs all modes on fresh seeds, for `--fresh`.
//!
//! The worlds run in child processes of this program. So one that hangs, or aborts its process, costs only itself.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use futures::future::try_join_all;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, timeout};

use super::evidence::command;
use super::options::{Options, mode_names};

/// How many worlds one process runs at most.
const BATCH: u64 = 20;

/// The modes that also run with `--remote`.
const REMOTE: [&str; 2] = ["safety", "replicas"];

/// The worlds of one mode.
#[derive(Default)]
struct Share {
    /// The flags that select it.
    flags: String,
    /// How many of its seeds were given to processes.
    begun: Cell<u64>,
    ended: Cell<u64>,
    time: Cell<Duration>,
}

struct Run<'a> {
    options: &'a Options,
    started: Instant,
    shares: Vec<Share>,
    /// For each kind of failure: the command that replays each world, and its message.
    failures: RefCell<BTreeMap<String, Vec<(String, String)>>>,
}

#[tokio::main(flavor = "current_thread")]
pub async fn run(options: &Options) -> io::Result<ExitCode> {
    let remote = REMOTE.map(|mode| format!("{mode} --remote"));
    let share = |mode| Share { flags: format!("--mode {mode}"), ..Share::default() };
    let shares = mode_names().chain(remote).map(share).collect();
    let run = Run { options, started: Instant::now(), shares, failures: RefCell::default() };
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    println!("all modes, from seed {}, {} jobs", options.first(), options.jobs());
    let ended = tokio::select! {
        biased;
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        done = try_join_all((0..options.jobs()).map(|_| run.work())) => done.map(drop),
    };
    let has_passed = run.print_table();
    ended.map(|()| if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

impl Run<'_> {
    async fn work(&self) -> io::Result<()> {
        while let Some((share, mut seeds)) = self.next_batch() {
            while !seeds.is_empty() && !self.is_time_up() {
                self.run_batch(share, &mut seeds).await?;
            }
        }
        Ok(())
    }

    fn is_time_up(&self) -> bool {
        self.options.limit.is_some_and(|limit| self.started.elapsed() >= limit)
    }

    /// Chooses the mode that lacks most worlds of its minimum, or else the one that has had the least time.
    fn next_batch(&self) -> Option<(&Share, Range<u64>)> {
        let least = self.options.at_least;
        let left = self.options.seeds.unwrap_or(u64::MAX)
            - self.shares.iter().map(|share| share.begun.get()).sum::<u64>();
        if left == 0 || self.is_time_up() {
            return None;
        }
        let share =
            self.shares.iter().min_by_key(|share| (share.begun.get().min(least), share.time.get()))?;
        let begun = share.begun.get();
        let count = if begun < least { least - begun } else { BATCH }.min(BATCH).min(left);
        let first = self.options.first() + begun;
        share.begun.set(begun + count);
        Some((share, first..first + count))
    }

    /// Runs `seeds` in one process, and removes those that have ended. If the process hangs or dies, its world has failed.
    async fn run_batch(&self, share: &Share, seeds: &mut Range<u64>) -> io::Result<()> {
        let flags = &share.flags;
        let arguments = format!(
            "{flags} --seed {} --seeds {} --verbose --shrink 0",
            seeds.start,
            seeds.end - seeds.start
        );
        // This path keeps its meaning if a build replaces the program meanwhile.
        let program =
            if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
        let mut process = Command::new(program);
        // In a group of its own, the process does not get the interrupt that is meant for this one.
        process.args(arguments.split(' ')).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
        let mut process = process.kill_on_drop(true).spawn()?;
        let mut lines = BufReader::new(process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?).lines();
        let mut began = Instant::now();
        while !seeds.is_empty() && !self.is_time_up() {
            let (failure, is_gone) = match timeout(self.options.patience, lines.next_line()).await {
                Ok(Ok(Some(line))) if !line.starts_with(&format!("seed {} ", seeds.start)) => continue,
                Ok(Ok(Some(line))) => {
                    (line.split_once(": FAILED ").map(|(_, failure)| failure.to_owned()), false)
                }
                Ok(_) => (Some(format!("the process has died: {}", process.wait().await?)), true),
                Err(_) => {
                    (Some(format!("the world hangs: no result after {:?}", self.options.patience)), true)
                }
            };
            share.ended.update(|ended| ended + 1);
            let took = std::mem::replace(&mut began, Instant::now()).elapsed();
            share.time.update(|time| time + took);
            if let Some(failure) = failure {
                let again = command(&format!("{flags} --seed {} --seeds 1", seeds.start));
                println!("{flags} --seed {}: {failure}", seeds.start);
                self.failures
                    .borrow_mut()
                    .entry(format!("{}, in {flags}", kind_of(&failure)))
                    .or_default()
                    .push((again, failure));
            }
            seeds.start += 1;
            if is_gone {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the run has passed.
    fn print_table(&self) -> bool {
        let (shares, failures) = (&self.shares, self.failures.borrow());
        let least = self.options.at_least.max(1);
        println!("\n{:>8}  {:>8}", "worlds", "seconds");
        for Share { flags, ended, time, .. } in shares {
            let (ended, time) = (ended.get(), time.get());
            let lack = if ended < least { format!("  <- fewer than {least}") } else { String::new() };
            println!("{ended:>8}  {:>8}  {flags}{lack}", time.as_secs());
        }
        for (kind, worlds) in failures.iter() {
            println!("\n{} times: {kind}", worlds.len());
            for (again, failure) in worlds {
                println!("  {again}\n    {}", failure.chars().take(200).collect::<String>());
            }
        }
        let (total, failed) = (
            shares.iter().map(|share| share.ended.get()).sum::<u64>(),
            failures.values().map(Vec::len).sum::<usize>(),
        );
        println!("\n{failed} of {total} worlds have failed");
        failed == 0 && shares.iter().all(|share| share.ended.get() >= least)
    }
}

/// Returns the part of a failure's message that names its kind, such as `Agreement is violated`.
fn kind_of(failure: &str) -> &str {
    failure.split(": ").find(|part| !part.starts_with("at ")).unwrap_or(failure)
}
