//! `quorate restore`, `recover` and `move-away`, and what all commands share that give a server new data.

use std::fs;
use std::io::{self, IsTerminal as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use jiff::Timestamp;
use quorate::backup::{self, FoundingOptions, Survivor};
use quorate::hooks::with_epoch_seen_at;
use quorate::{Epoch, ServerId, WallTime};

use crate::config::{Directories, ServerPlan};
use crate::console::{errln, out};
use crate::data_dir::{
    DataSource, ensure_no_data, ensure_not_interrupted, file_system, move_data_away, replace_data,
    show_progress,
};
use crate::error::RunError;
use crate::setup::Setup;

/// The options of all commands that prepare a new ensemble.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct FoundingFlags {
    /// Start the new ensemble in this epoch or a later one. Fencing tokens keep growing if it is above the epoch of every
    /// token so far, which is the upper 32 bits of the token
    #[arg(long, value_name = "EPOCH", value_parser = clap::value_parser!(u32).range(..=MAX_MIN_EPOCH))]
    min_epoch: Option<u32>,
}

const MAX_MIN_EPOCH: i64 = FoundingOptions::MAX_MIN_EPOCH.number() as i64;

impl FoundingFlags {
    /// Returns the options for the ensemble that `plan` describes.
    pub(super) fn options(&self, plan: &ServerPlan) -> FoundingOptions {
        let min_epoch = self.min_epoch.map_or(Epoch::ZERO, Epoch::new);
        // `replace_data` waits for the old locks, and tells the operator.
        let founding = FoundingOptions::default().session_max(Duration::ZERO);
        founding.voters(plan.node.peer.ensemble.voters()).min_epoch(min_epoch)
    }
}

/// The options of `quorate restore`.
#[derive(clap::Args, Clone, Debug)]
pub struct RestoreOptions {
    /// The configuration file of the new server
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The backup, or - for standard input
    file: PathBuf,
    #[command(flatten)]
    founding: FoundingFlags,
}

/// The options of `quorate recover`.
#[derive(clap::Args, Clone, Debug)]
pub struct RecoverOptions {
    /// Start a new ensemble, although the lost servers may have had newer data
    #[arg(long)]
    accept_loss: bool,
    /// The old voters that ZOO_CFG no longer lists, and that will never run again
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    lost: Vec<u64>,
    #[command(flatten)]
    founding: FoundingFlags,
    /// The configuration file of the surviving server
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
}

/// Restores a backup into a server, which must be stopped and have no data.
pub fn restore(options: &RestoreOptions) -> ExitCode {
    let create = |Setup { plan, .. }: &Setup, new: &Directories| {
        ensure_no_data(plan)?;
        let received = (options.file == Path::new("-")).then(|| Received::read(&new.data)).transpose()?;
        let file = received.as_ref().map_or(&options.file, |received| &received.0);
        // The file is read twice: it is checked first.
        let _progress =
            show_progress("restoring", 2 * fs::metadata(file).map_or_default(|file| file.len()), new);
        let facts =
            backup::restore_with(file, file_system(new)?, &plan.storage, &options.founding.options(plan))?;
        Ok(format!("Restored {facts}.\n"))
    };
    report(replace_data(&options.config, DataSource::Quorate, create))
}

/// A copy of standard input, which is deleted when this is dropped.
struct Received(PathBuf);

impl Received {
    fn read(dir: &Path) -> Result<Self, RunError> {
        if io::stdin().is_terminal() {
            let cause = "standard input is a terminal; name a file, or use a pipe".to_owned();
            return Err(RunError::Unusable { file: "-".into(), cause });
        }
        let received = Self(dir.join("quorate.received"));
        // An interrupted command may have left the file behind.
        drop(fs::remove_file(&received.0));
        let file = fs::File::options().write(true).create_new(true).mode(0o600).open(&received.0);
        let copied = file.and_then(|mut file| io::copy(&mut io::stdin().lock(), &mut file));
        copied.map_err(|source| RunError::DataDirectory { dir: dir.to_owned(), source })?;
        Ok(received)
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.0));
    }
}

/// Moves the data of a stopped server away.
pub(crate) fn move_away(config: &Path) -> ExitCode {
    report(Setup::load(config).and_then(|setup| move_data_away(&setup.plan.directories)))
}

/// Creates a new ensemble from the data of a stopped server. Without `--accept-loss`, only describes the data, and
/// fails.
pub fn recover(options: &RecoverOptions) -> ExitCode {
    if !options.accept_loss {
        // The exit code must show that nothing was recovered.
        let _described = report(describe_survivor(&options.config));
        return ExitCode::FAILURE;
    }
    let create = |Setup { plan, .. }: &Setup, new: &Directories| {
        let survivor = Survivor::open(file_system(&plan.directories)?, &plan.storage)?;
        let founding = options.founding.options(plan).lost(options.lost.iter().copied().map(ServerId::new));
        let now = WallTime::from_millis(Timestamp::now().as_millisecond());
        survivor.recover_with(file_system(new)?, &with_epoch_seen_at(founding, now))?;
        Ok(found(&survivor))
    };
    report(replace_data(&options.config, DataSource::Quorate, create))
}

/// Returns a message for the operator: the server's last zxid and epoch, and the consequences of recovering from its data.
fn describe_survivor(config: &Path) -> Result<String, RunError> {
    let plan = Setup::load(config)?.plan;
    ensure_not_interrupted(&plan.directories)?;
    let survivor = Survivor::open(file_system(&plan.directories)?, &plan.storage)?;
    Ok(format!(
        "{}Nothing was changed. To start a new ensemble with this data, add --accept-loss. Writes that only the other servers had are \
         then lost, and those servers cannot join with their old data. Do this only if a majority of the servers can never be started \
         again. If several servers are left, choose the one with the largest epoch and, among those, the largest zxid.\n",
        found(&survivor)
    ))
}

fn found(survivor: &Survivor) -> String {
    let mut text = format!(
        "This server has everything up to zxid {:#x}, in epoch {}.\n",
        survivor.last().as_u64(),
        survivor.epoch()
    );
    if let Some(damage) = survivor.damage() {
        text += &format!("Later data may be missing, because files are damaged: {damage}\n");
    }
    text
}

pub(super) fn report(result: Result<String, RunError>) -> ExitCode {
    match result {
        Ok(text) => {
            out!("{text}");
            ExitCode::SUCCESS
        }
        Err(failure) => {
            errln!("quorate: {failure}");
            failure.exit_code()
        }
    }
}
