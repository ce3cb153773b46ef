//! The command line of the soak test.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use quorate_sim::{Mode, Stress, Swarm, SwarmReport};

use super::evidence::{Evidence, moment};

/// The name of a mode whose worlds have no cases, and the function that runs a seed.
pub type Story = (&'static str, fn(&Swarm, u64) -> SwarmReport);

const STORIES: [Story; 3] = [
    ("replicas", Swarm::run_replicas),
    ("machines", Swarm::run_rollout),
    ("consensus", Swarm::run_consensus),
];

/// The options of a run.
#[derive(Clone)]
pub struct Options {
    /// What each world is checked for.
    pub mode: Mode,
    /// The kind of the worlds, if they have no cases. Then `mode` does not apply.
    pub story: Option<Story>,
    /// The only kind of stress to run. Seeds that select a different kind are skipped.
    pub stress: Option<Stress>,
    /// The first seed.
    pub first: u64,
    /// How many seeds to run; `None` for no limit.
    pub seeds: Option<u64>,
    /// How long to run, in real time.
    pub limit: Option<Duration>,
    /// How many worlds run at the same time.
    pub jobs: u64,
    /// How long faults are injected in each world, in virtual time.
    pub fault_duration: Option<Duration>,
    /// Whether clients connect as remote clients, not in-process.
    pub remote: bool,
    /// Whether a line is printed for every seed.
    pub verbose: bool,
    /// Whether an HTML page is written for every run.
    pub trace: bool,
    /// Whether every event is printed.
    pub print: bool,
    /// Whether every seed is run twice.
    pub twice: bool,
    /// Whether the run fails if a coverage point was not reached. Very rare points are exempt.
    pub all_points: bool,
    /// A file with a saved test case. If set, that case is run instead of cases generated from seeds.
    pub plan: Option<PathBuf>,
    /// Where HTML pages and shrunk test cases are written, and what they contain.
    pub evidence: Evidence,
}

/// What the command line asks for.
pub enum Invocation {
    /// Run the soak.
    Run(Box<Options>),
    /// Print the help text.
    Help,
}

/// Parses the command line.
pub fn parse_args() -> Result<Invocation, String> {
    let mut options = Options {
        mode: Mode::Safety,
        story: None,
        stress: None,
        first: 1,
        seeds: None,
        limit: None,
        jobs: 1,
        fault_duration: None,
        remote: false,
        verbose: false,
        trace: false,
        print: false,
        twice: false,
        all_points: false,
        plan: None,
        evidence: Evidence::default(),
    };
    let mut args = std::env::args().skip(1);
    while let Some(flag) = args.next() {
        let mut value = || args.next().ok_or(format!("{flag} needs a value"));
        match flag.as_str() {
            "--mode" => {
                let mode = value()?;
                options.story = STORIES.into_iter().find(|(name, _)| *name == mode);
                options.mode = match mode.as_str() {
                    "safety" => Mode::Safety,
                    _ if options.story.is_some() => Mode::Safety,
                    "liveness" => Mode::Liveness,
                    "stress" => Mode::Stress,
                    other => {
                        return Err(format!(
                            "unknown mode {other}; use safety, liveness, stress, replicas, machines or consensus"
                        ));
                    }
                }
            }
            "--stress" => {
                let kind = value()?;
                let unknown =
                    |_| format!("unknown stress {kind}; the type `Stress` of quorate-sim lists the kinds");
                (options.mode, options.stress) = (Mode::Stress, Some(kind.parse().map_err(unknown)?));
            }
            "--seed" => options.first = number(&value()?)?,
            "--seeds" => options.seeds = Some(number(&value()?)?),
            "--minutes" => options.limit = Some(duration(&value()?, 60.0)?),
            "--jobs" => options.jobs = number::<u64>(&value()?)?.max(1),
            "--span" => options.fault_duration = Some(duration(&value()?, 1.0)?),
            "--remote" => options.remote = true,
            "--verbose" => options.verbose = true,
            "--trace" => options.trace = true,
            "--print" => options.print = true,
            "--plan" => options.plan = Some(value()?.into()),
            "--out" => options.evidence.folder = value()?.into(),
            "--from" => options.evidence.window.0 = moment(&value()?)?,
            "--until" => options.evidence.window.1 = moment(&value()?)?,
            "--shrink" => options.evidence.shrink = duration(&value()?, 1.0)?,
            "--twice" => options.twice = true,
            "--all-points" => options.all_points = true,
            "--help" | "-h" => return Ok(Invocation::Help),
            _ => return Err(format!("unknown flag {flag}; see --help")),
        }
    }
    let needs_case = options.trace || options.remote || options.plan.is_some() || options.stress.is_some();
    if let Some((name, _)) = options.story.filter(|_| needs_case || options.fault_duration.is_some()) {
        return Err(format!(
            "--mode {name} goes with none of --trace, --remote, --plan, --stress and --span"
        ));
    }
    if options.seeds.is_none() && options.limit.is_none() {
        options.seeds = Some(if options.trace || options.print || options.plan.is_some() { 1 } else { 100 });
    }
    Ok(Invocation::Run(Box::new(options)))
}

fn number<T: FromStr<Err: std::fmt::Display>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error| format!("{text}: {error}"))
}

/// Parses a duration in units of `unit` seconds.
fn duration(text: &str, unit: f64) -> Result<Duration, String> {
    Duration::try_from_secs_f64(number::<f64>(text)? * unit).map_err(|error| format!("{text}: {error}"))
}
