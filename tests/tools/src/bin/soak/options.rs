//! The command line of the soak test.

use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::thread::available_parallelism;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser, ValueEnum};
use quorate_sim::{Mode, Stress, Swarm, SwarmReport};

use super::evidence::Evidence;
use super::units::{minutes, seconds};

/// The name of a mode whose worlds have no cases, and the function that runs a seed.
pub type Story = (&'static str, fn(&Swarm, u64) -> SwarmReport);

/// The values of `--mode`.
#[derive(Clone, Copy, ValueEnum)]
enum Worlds {
    /// Check safety under faults, and the progress of a quorum once its faults are healed
    Safety,
    /// Check that a quorum makes progress while all other servers stay broken
    Liveness,
    /// Apply one kind of stress, and check the behaviour that it requires
    Stress,
    /// Deploy replicas with seeds; has no cases and no pages
    Replicas,
    /// Start servers in any way, and carry out operations of the manual; has no cases and no pages
    Operations,
    /// Roll out releases of a machine; has no cases and no pages
    Machines,
    /// Run bare `Consensus`; has no cases and no pages
    Consensus,
    /// Give single links lasting faults, and check that a majority serves; has no cases and no pages
    Links,
    /// Reorder all frames and lose some, and check that every server serves; has no cases and no pages
    Networks,
    /// Damage one file of a stopped server, and check that no write is lost in silence; has no cases and no pages
    Files,
}

/// Runs simulated worlds with random faults.
///
/// Each failure is printed with the command that reproduces it. The first failures are also shrunk: the smallest case
/// that fails in the same way is written to a file, together with an HTML page that shows what happened.
///
/// On a terminal, a progress line is shown. Exits with 0 only if no seed failed, and with 2 if the flags are wrong.
#[derive(Parser)]
#[command(name = "soak", args_override_self = true)]
pub struct Options {
    /// Which worlds run, and what each is checked for
    #[arg(long = "mode", value_name = "MODE", value_enum, default_value_t = Worlds::Safety)]
    worlds: Worlds,
    /// Run all modes, for equal times, on seeds that no run has used; end with one table of the failures, also if interrupted
    #[arg(long, conflicts_with_all = ["worlds", "stress", "remote", "fault_duration", "twice", "all_points", "trace", "print", "plan", "verbose"])]
    pub fresh: bool,
    /// With --fresh: first run this many worlds of each mode, and fail without them
    #[arg(long, value_name = "N", default_value_t = 1, requires = "fresh")]
    pub at_least: u64,
    /// With --fresh: after how much real time a world counts as hung
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "300", requires = "fresh")]
    pub patience: Duration,
    /// Use stress mode, and run only the seeds that select this kind of stress, such as `HungDisk`
    #[arg(long, value_name = "KIND", value_parser = stress)]
    pub stress: Option<Stress>,
    /// The first seed (default: 1; a random one with --fresh)
    #[arg(long = "seed", value_name = "SEED")]
    first: Option<u64>,
    /// How many seeds to run (default: 100; no limit with --minutes; otherwise 1 with --trace, --print or --plan)
    #[arg(long, value_name = "N")]
    pub seeds: Option<u64>,
    /// Stop after this many minutes of real time
    #[arg(long = "minutes", value_name = "MINUTES", value_parser = minutes)]
    pub limit: Option<Duration>,
    /// How many worlds run at the same time (default: 1; one for each core with --fresh)
    #[arg(long, value_name = "N")]
    jobs: Option<u64>,
    /// How long faults are injected in each world, in virtual time (default: 8; 5 in liveness mode)
    #[arg(long = "span", value_name = "SECONDS", value_parser = seconds)]
    pub fault_duration: Option<Duration>,
    /// Connect the clients as remote clients, not in-process; with --mode replicas, add remote workers that must keep their locks
    #[arg(long)]
    pub remote: bool,
    /// Print a line for every seed
    #[arg(long)]
    pub verbose: bool,
    /// Run every seed twice, and compare the trace hashes
    #[arg(long)]
    pub twice: bool,
    /// Fail unless all coverage points were reached, except very rare ones
    #[arg(long)]
    pub all_points: bool,
    /// Write an HTML page for every run
    #[arg(long)]
    pub trace: bool,
    /// Print every event
    #[arg(long)]
    pub print: bool,
    /// Run the case (a saved configuration and fault plan) in this file instead of seeds
    #[arg(long, value_name = "FILE")]
    pub plan: Option<PathBuf>,
    #[command(flatten)]
    pub evidence: Evidence,
}

impl Options {
    /// Parses the command line, and sets the defaults that depend on other flags. Exits with 2 if the flags are wrong.
    pub fn from_command_line() -> Self {
        let mut options = Self::parse();
        let has_remote_clients = options.remote && !options.has_workers();
        let needs_case =
            options.trace || has_remote_clients || options.plan.is_some() || options.stress.is_some();
        if let Some((name, _)) = options.story().filter(|_| needs_case || options.fault_duration.is_some()) {
            let remote = if matches!(options.worlds, Worlds::Replicas) { "" } else { " --remote," };
            let message =
                format!("--mode {name} goes with none of --trace,{remote} --plan, --stress and --span");
            Self::command().error(ErrorKind::ArgumentConflict, message).exit();
        }
        if options.seeds.is_none() && options.limit.is_none() {
            options.seeds =
                Some(if options.trace || options.print || options.plan.is_some() { 1 } else { 100 });
        }
        if options.fresh {
            // 48 bits leave room to count upwards, and two runs are still unlikely to overlap.
            options.first.get_or_insert_with(|| RandomState::new().hash_one(0) >> 16);
            options.jobs.get_or_insert_with(|| available_parallelism().map_or(1, |cores| cores.get() as u64));
        }
        options
    }

    pub fn first(&self) -> u64 {
        self.first.unwrap_or(1)
    }

    pub fn jobs(&self) -> u64 {
        self.jobs.unwrap_or(1).max(1)
    }

    /// Returns what each world is checked for. This does not apply to a [`Story`].
    pub fn mode(&self) -> Mode {
        match self.worlds {
            _ if self.stress.is_some() => Mode::Stress,
            Worlds::Stress => Mode::Stress,
            Worlds::Liveness => Mode::Liveness,
            _ => Mode::Safety,
        }
    }

    /// Returns whether the worlds have remote workers.
    pub fn has_workers(&self) -> bool {
        self.remote && matches!(self.worlds, Worlds::Replicas)
    }

    /// Returns the kind of the worlds, if they have no cases.
    pub fn story(&self) -> Option<Story> {
        match self.worlds {
            Worlds::Safety | Worlds::Liveness | Worlds::Stress => None,
            Worlds::Replicas => Some(("replicas", Swarm::run_replicas)),
            Worlds::Operations => Some(("operations", Swarm::run_operations)),
            Worlds::Machines => Some(("machines", Swarm::run_rollout)),
            Worlds::Consensus => Some(("consensus", Swarm::run_consensus)),
            Worlds::Links => Some(("links", Swarm::run_links)),
            Worlds::Networks => Some(("networks", Swarm::run_networks)),
            Worlds::Files => Some(("files", Swarm::run_files)),
        }
    }
}

/// Returns the values of `--mode`.
pub fn mode_names() -> impl Iterator<Item = String> {
    Worlds::value_variants().iter().filter_map(|mode| Some(mode.to_possible_value()?.get_name().to_owned()))
}

fn stress(kind: &str) -> Result<Stress, &'static str> {
    kind.parse().map_err(|_| "unknown stress; the type `Stress` of quorate-sim lists the kinds")
}
