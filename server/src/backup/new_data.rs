use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use jiff::Timestamp;
use quorate::backup::{self, Survivor};
use quorate::storage::fs::{FileSystem, OsFileSystem};

use super::describe;
use crate::config::{Directories, ServerPlan};
use crate::console::{errln, out};
use crate::run::{PidFile, RunError, file_system, load};

/// The file in `dataDir` that exists while [`replace_data`] renames directories.
const RENAMING: &str = "quorate.renaming";

/// The options of `quorate restore`.
#[derive(clap::Args, Clone, Debug)]
pub struct RestoreOptions {
    /// The configuration file of the new server
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The backup
    file: PathBuf,
}

/// The options of `quorate recover`.
#[derive(clap::Args, Clone, Debug)]
pub struct RecoverOptions {
    /// Start a new ensemble, although the lost servers may have had newer data
    #[arg(long)]
    accept_loss: bool,
    /// The configuration file of the surviving server
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
}

/// Restores a backup into a server, which must be stopped and have no data.
pub fn restore(options: &RestoreOptions) -> ExitCode {
    let create = |plan: &ServerPlan, new: &Directories| {
        ensure_no_data(plan)?;
        let facts = backup::restore(&options.file, file_system(new)?, &plan.storage)?;
        Ok(format!("Restored {}.\n", describe(&facts)))
    };
    report(replace_data(&options.config, create))
}

/// Creates a new ensemble from the data of a stopped server. Without `--accept-loss`, only describes the data, and
/// fails.
pub fn recover(options: &RecoverOptions) -> ExitCode {
    if !options.accept_loss {
        report(describe_survivor(&options.config));
        return ExitCode::FAILURE;
    }
    let create = |plan: &ServerPlan, new: &Directories| {
        let survivor = Survivor::open(file_system(&plan.directories)?, &plan.storage)?;
        survivor.recover(file_system(new)?)?;
        Ok(found(&survivor))
    };
    report(replace_data(&options.config, create))
}

/// Fails if the server has data.
pub(super) fn ensure_no_data(plan: &ServerPlan) -> Result<(), RunError> {
    match each(&plan.directories).find(|dir| has_data(dir)) {
        Some(dir) => Err(RunError::DataExists { dir }),
        None => Ok(()),
    }
}

/// Returns a message for the operator: the server's last zxid and epoch, and the consequences of recovering from its data.
fn describe_survivor(config: &Path) -> Result<String, RunError> {
    let plan = load(config)?.plan;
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

/// Replaces the data of a stopped server. `create` writes the new data to directories beside the current ones. Then the
/// new directories are renamed to take the place of the current ones. The old data is
/// kept. Returns a message for the operator.
///
/// If the renames are interrupted, the current directories hold only a part of the data. A second attempt would continue
/// with that part, so it is refused.
pub(super) fn replace_data(
    config: &Path,
    create: impl FnOnce(&ServerPlan, &Directories) -> Result<String, RunError>,
) -> Result<String, RunError> {
    let plan = load(config)?.plan;
    let _pid = PidFile::hold(&plan.directories.data)?;
    ensure_not_interrupted(&plan.directories)?;
    let new = with_suffix(&plan.directories, "new");
    // An interrupted attempt may have left these directories behind.
    remove(&new)?;
    set_renaming(&plan.directories.data, false)?;
    let mut text = create(&plan, &new)?;
    let now = Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
    let old = with_suffix(&plan.directories, &format!("before-{now}"));
    set_renaming(&plan.directories.data, true)?;
    for ((current, old), new) in each(&plan.directories).zip(each(&old)).zip(each(&new)) {
        let exchange = || {
            if current.exists() {
                fs::rename(&current, old)?;
            }
            fs::rename(new, &current)?;
            current.parent().map_or(Ok(()), |parent| OsFileSystem::new(parent)?.sync_dir())
        };
        exchange().map_err(|source| RunError::DataDirectory { dir: current.clone(), source })?;
    }
    set_renaming(&plan.directories.data, false)?;
    if each(&old).any(|dir| has_data(&dir)) {
        for dir in each(&old).filter(|dir| dir.exists()) {
            text += &format!("The old data is in {}. It was not changed.\n", dir.display());
        }
    } else {
        remove(&old)?;
    }
    if plan.peers.is_some() {
        text += "This server is now the only voter of a new ensemble. Start it first. Then start the others without data, and with \
                 db.autocreate=false: they get the data from this server, and then vote. Do not run this command on the others: each would \
                 start an ensemble of its own.\n";
    }
    Ok(text)
}

/// Creates or removes the file [`RENAMING`], durably.
fn set_renaming(dir: &Path, is_renaming: bool) -> Result<(), RunError> {
    let file = dir.join(RENAMING);
    if file.exists() == is_renaming {
        return Ok(());
    }
    let changed = if is_renaming { fs::write(file, "") } else { fs::remove_file(file) };
    changed
        .and_then(|()| OsFileSystem::new(dir)?.sync_dir())
        .map_err(|source| RunError::DataDirectory { dir: dir.to_owned(), source })
}

/// Fails if an earlier command was interrupted before it had renamed all new directories.
fn ensure_not_interrupted(directories: &Directories) -> Result<(), RunError> {
    let file = directories.data.join(RENAMING);
    let new = each(&with_suffix(directories, "new"));
    let left: Vec<_> = new.filter(|new| new.exists()).map(|new| new.display().to_string()).collect();
    if file.exists() && !left.is_empty() {
        return Err(RunError::Interrupted { new: left.join(" and ") });
    }
    Ok(())
}

/// Returns the directories with `suffix` after their names.
fn with_suffix(directories: &Directories, suffix: &str) -> Directories {
    let rename = |dir: &PathBuf| {
        let mut name = dir.clone().into_os_string();
        name.push(format!(".{suffix}"));
        PathBuf::from(name)
    };
    Directories {
        data: directories.data.clone(),
        snapshots: rename(&directories.snapshots),
        log: directories.log.as_ref().map(rename),
    }
}

/// Returns the snapshot directory, and also the log directory if the two are separate.
fn each(directories: &Directories) -> impl Iterator<Item = PathBuf> + use<> {
    [Some(directories.snapshots.clone()), directories.log.clone()].into_iter().flatten()
}

/// Returns whether the directory contains any file besides `lock` and `reserve`, which hold no data.
fn has_data(dir: &Path) -> bool {
    let names = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.into_iter().any(|name| name != "lock" && name != "reserve")
}

fn remove(directories: &Directories) -> Result<(), RunError> {
    for dir in each(directories) {
        match fs::remove_dir_all(&dir) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                return Err(RunError::DataDirectory { dir, source });
            }
            _ => {}
        }
    }
    Ok(())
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
