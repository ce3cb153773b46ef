use std::path::PathBuf;
use std::time::Duration;

use crate::system::Outcome;

const USAGE: &str = "the options are --program QUORATE [--seconds 60] [--seed N] [--keep DIR]";

/// The command line.
pub struct Options {
    /// The program `quorate`.
    pub program: PathBuf,
    /// For how long new rounds begin.
    pub duration: Duration,
    /// Decides the faults. It does not decide how threads and packets interleave, so a failure may not repeat.
    pub seed: u64,
    /// Where a failed run leaves its history, and the logs and data of the servers.
    pub keep: PathBuf,
}

impl Options {
    pub fn parse(mut arguments: impl Iterator<Item = String>) -> Outcome<Self> {
        let mut program = None;
        let mut seconds = 60;
        let mut seed = fastrand::u32(..);
        let mut keep = PathBuf::from("target/failed-runs");
        while let Some(name) = arguments.next() {
            let value = arguments.next().ok_or(USAGE)?;
            let number =
                || value.parse().map_err(|_| format!("{name} needs a number below 2^32, not {value}"));
            match name.as_str() {
                "--program" => program = Some(PathBuf::from(value)),
                "--seconds" => seconds = number()?,
                "--seed" => seed = number()?,
                "--keep" => keep = value.into(),
                _ => return Err(USAGE.into()),
            }
        }
        let program = program.ok_or(USAGE)?;
        let program = program.canonicalize().map_err(|error| format!("{}: {error}", program.display()))?;
        Ok(Self { program, duration: Duration::from_secs(seconds.into()), seed: seed.into(), keep })
    }
}
