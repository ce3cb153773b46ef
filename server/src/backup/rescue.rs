//! `quorate rescue`: saves the directory of an embedded server as a backup, without a quorum.

use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;

use quorate::backup::{self, Rescued};

use super::command::{refuse_other_file, report_kept};
use crate::console::{errln, outln};

/// The options of `quorate rescue`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RescueOptions {
    /// The data directory of the replica, which can keep running
    directory: PathBuf,
    /// The file to write, in a different directory
    file: PathBuf,
}

pub(crate) async fn rescue(options: &RescueOptions) -> ExitCode {
    let Rescued { facts, damage, kept, .. } = match save(options).await {
        Ok(rescued) => rescued,
        Err(error) => {
            errln!("quorate: nothing was rescued: {error}");
            return ExitCode::FAILURE;
        }
    };
    if let Some(kept) = &kept {
        report_kept(kept);
    }
    let file = options.file.display();
    let zxid = facts.zxid.as_u64();
    outln!("{file}: saved everything up to zxid {zxid:#x}, in epoch {}.", facts.epoch);
    if let Some(damage) = damage {
        outln!("Later data may be missing, because files are damaged: {damage}");
    }
    outln!(
        "If several replicas are left, rescue each one, and keep the file with the largest epoch and, among those, the largest zxid. \
         Then stop all replicas, and move their data directories aside. Start every replica with that file passed to `found_from`, \
         and without `may_found(false)`, which disables bootstrapping. If your servers use `members` instead of seeds, follow \
         \"Servers with static membership\" in docs/operate/backup.md."
    );
    ExitCode::SUCCESS
}

async fn save(RescueOptions { directory, file }: &RescueOptions) -> Result<Rescued, Box<dyn Error>> {
    refuse_other_file(file)?;
    Ok(backup::rescue(directory, file).await?)
}
