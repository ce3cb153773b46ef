//! The files that a run writes: an HTML page that shows its events and, after a failure, the smallest case that fails
//! in the same way.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use quorate::Time;
use quorate_sim::{Case, Failure, KeptEvents, Mode, Page, Shrink, SwarmReport};

use super::units::{moment, seconds};

/// A run with more events than this is recorded only in part.
const RECORDED: u64 = 2_000_000;

/// Where pages and cases are written, and what they contain.
#[derive(Args)]
pub struct Evidence {
    /// The start of the interval that HTML pages show, in virtual time
    #[arg(long, value_name = "SECONDS", value_parser = moment, default_value = "0")]
    from: Time,
    /// The end of the interval that HTML pages show, in virtual time (default: the end of the run)
    #[arg(long, value_name = "SECONDS", value_parser = moment)]
    until: Option<Time>,
    /// Where pages and cases are written
    #[arg(long = "out", value_name = "FOLDER", default_value = "target/soak")]
    folder: PathBuf,
    /// How long to shrink a failure, in real time; 0 disables shrinking
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "120")]
    pub shrink: Duration,
}

/// Returns the output file stem for the case in `file`, and the command that reproduces the run.
pub fn of_file(file: &Path) -> (String, String) {
    let stem = file.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    (format!("{stem}-again"), command(&format!("--plan {} --trace", file.display())))
}

/// Returns the output file stem for a seed, and the command that reproduces the run, with `flag` appended.
pub fn of_seed(case: &Case, fault_duration: Option<Duration>, flag: &str) -> (String, String) {
    let (prefix, mode) = match case.mode {
        Mode::Safety => ("seed", ""),
        Mode::Liveness => ("liveness-seed", "--mode liveness "),
        Mode::Stress => ("stress-seed", "--mode stress "),
    };
    let span =
        fault_duration.map(|duration| format!(" --span {}", duration.as_secs_f64())).unwrap_or_default();
    let remote = if case.config.remote_clients { " --remote" } else { "" };
    let arguments = format!("{mode}--seed {}{span}{remote} {flag}", case.seed);
    (format!("{prefix}-{}", case.seed), command(&arguments))
}

/// Returns the command that runs a world without a case again, with `flags` appended.
pub fn of_story(mode: &str, seed: u64, flags: &str) -> String {
    command(&format!("--mode {mode} --seed {seed} {flags}"))
}

pub fn command(arguments: &str) -> String {
    format!("cargo run --release -p quorate-tools --bin soak -- {arguments}")
}

impl Evidence {
    /// Reruns a case, records its events, and writes them as an HTML page. The page also shows `again`, the command that
    /// reproduces the run. Returns the path of the page.
    pub fn page(&self, name: &str, case: &Case, report: &SwarmReport, again: &str) -> io::Result<String> {
        let end = Time::from_micros(u64::MAX);
        let (from, until) = (self.from, self.until.unwrap_or(end));
        let all = from == Time::ZERO && until == end;
        let keep = match report.counters.events > RECORDED {
            false => KeptEvents::All,
            true if all => KeptEvents::Last(400_000),
            true => KeptEvents::Between(from, until),
        };
        let recorded = case.run(keep);
        if recorded.hash != report.hash {
            return Err(io::Error::other("the second run was different: the world is not deterministic"));
        }
        let page = Page::of_case(case, &recorded, again).between(from, until);
        Ok(self.write(&format!("{name}.html"), &page.to_string())?.display().to_string())
    }

    /// Shrinks a failed case, and writes the result and its page. The page of the original case is kept. Returns a
    /// summary.
    pub fn shrunk(&self, name: &str, case: &Case, failure: &Failure) -> io::Result<String> {
        #[expect(clippy::disallowed_methods, reason = "the time limit for shrinking is in real time")]
        let started = Instant::now();
        let run = |case: &Case| case.run(KeptEvents::Nothing).failure;
        let found = Shrink::default().shrink(case, failure, run, || started.elapsed() > self.shrink);
        let name = format!("{name}-small");
        let file = self.write(&format!("{name}.toml"), &found.case.to_string())?;
        let again = command(&format!("--plan {} --trace", file.display()));
        let page = self.page(&name, &found.case, &found.case.run(KeptEvents::Nothing), &again)?;
        let size = |case: &Case| {
            let (voters, observers) = (case.config.voters, case.config.observers);
            let faults = case.plan.faults.len();
            format!("{voters}+{observers} servers, {} clients, {faults} faults, {}", case.clients, case.until)
        };
        Ok(format!(
            "  shrunk in {} worlds{}: {} (it was {})\n  fails:  {}\n  again:  {again}\n  page:   {}",
            found.attempts,
            if found.complete { "" } else { ", incomplete" },
            size(&found.case),
            size(case),
            found.failure,
            page
        ))
    }

    fn write(&self, name: &str, text: &str) -> io::Result<PathBuf> {
        fs::create_dir_all(&self.folder)?;
        let file = self.folder.join(name);
        fs::write(&file, text)?;
        Ok(file)
    }
}

/// Reads a case from a file.
pub fn read_case(file: &Path) -> Result<Case, String> {
    let text = fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))?;
    text.parse().map_err(|error| format!("{}: {error}", file.display()))
}
