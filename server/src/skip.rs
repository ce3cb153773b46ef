//! `quorate skip`: keeps a transaction from the machines of a service that embeds its servers.

use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;

use quorate::Zxid;
use quorate::storage::fs::OsFileSystem;
use quorate::storage::skip_transaction;

use crate::console::{errln, outln};

/// The options of `quorate skip`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct SkipOptions {
    /// The data directory of the stopped server
    directory: PathBuf,
    /// The transaction, as the server's error names it: EPOCH.COUNTER
    zxid: Zxid,
}

pub(crate) fn main(SkipOptions { directory, zxid }: &SkipOptions) -> ExitCode {
    let skip = || -> Result<Vec<Zxid>, Box<dyn Error>> {
        // Opening the directory would create it.
        directory.read_dir()?;
        Ok(skip_transaction(&OsFileSystem::new(directory)?, *zxid)?)
    };
    match skip() {
        Ok(all) => {
            let all: Vec<_> = all.iter().map(Zxid::to_string).collect();
            outln!(
                "{}: the state machines will skip {}. Run this command for every server, then start them. If a zxid is wrong, first \
                 remove the file `skipped` from that directory",
                directory.display(),
                all.join(" and ")
            );
            ExitCode::SUCCESS
        }
        Err(error) => {
            errln!("quorate: {}: failed to record the transaction to skip: {error}", directory.display());
            ExitCode::FAILURE
        }
    }
}
