//! Replaces the data directories of a stopped server, and keeps the old ones.

use std::path::{Path, PathBuf};
use std::{fs, io};

use jiff::Timestamp;
use quorate::storage::fs::{FileSystem as _, OsFileSystem};

use crate::admin::disk;
use crate::config::{Directories, ServerPlan};
use crate::console::{megabytes, progress};
use crate::run::{PidFile, RunError, Setup};

/// The file in `dataDir` that exists while [`replace_data`] renames directories.
const RENAMING: &str = "quorate.renaming";

/// What an operator does after the data of one server of an ensemble was replaced.
const NEXT_STEPS: &str = "The new ensemble serves once a majority of its voters runs. Stop the other servers, and move their old data \
                          away. Set db.autocreate=false on those without data, or they may found an empty ensemble. Then \
                          start all: they get the data from this server.\n";

/// Replaces the data of a stopped server. `create` writes the new data to directories beside the current ones. Then the
/// new directories are renamed to take the place of the current ones. The old data is kept. Returns a message for the
/// operator.
pub(super) fn replace_data(
    config: &Path,
    create: impl FnOnce(&Setup, &Directories) -> Result<String, RunError>,
) -> Result<String, RunError> {
    let setup = Setup::load(config)?;
    let plan = &setup.plan;
    let current = &plan.directories;
    let _pid = PidFile::hold(&current.data)?;
    ensure_not_interrupted(current)?;
    let new = with_suffix(current, "new");
    // An interrupted attempt may have left the marker and the directories behind.
    set_renaming(&current.data, false)?;
    remove(&new)?;
    // If the disk is full, the unfinished directories would keep it so. The first error is the one to report.
    let mut text = create(&setup, &new).inspect_err(|_| drop(remove(&new)))?;
    let old = unused_name(current);
    set_renaming(&current.data, true)?;
    for ((current, old), new) in each(current).zip(each(&old)).zip(each(&new)) {
        let exchange = || {
            if current.exists() {
                fs::rename(&current, old)?;
            }
            fs::rename(new, &current)?;
            current.parent().map_or(Ok(()), |parent| OsFileSystem::new(parent)?.sync_dir())
        };
        exchange().map_err(|source| RunError::DataDirectory { dir: current.clone(), source })?;
    }
    set_renaming(&current.data, false)?;
    if each(&old).any(|dir| has_data(&dir)) {
        for dir in each(&old).filter(|dir| dir.exists()) {
            text += &format!("The old data is in {}. It was not changed.\n", dir.display());
        }
    } else {
        remove(&old)?;
    }
    if plan.node.peer.ensemble.voters().len() > 1 {
        text += NEXT_STEPS;
    }
    Ok(text)
}

/// Shows on a terminal how much was written to `new`, until it is dropped.
pub(super) fn show_progress(what: &'static str, new: &Directories) -> impl Sized + use<> {
    let dirs: Vec<_> = each(new).collect();
    progress(what, move |_| format!("{} written", megabytes(dirs.iter().map(|dir| disk::size(dir)).sum())))
}

/// Fails if the server has data.
pub(super) fn ensure_no_data(plan: &ServerPlan) -> Result<(), RunError> {
    match each(&plan.directories).find(|dir| has_data(dir)) {
        Some(dir) => Err(RunError::DataExists { dir }),
        None => Ok(()),
    }
}

/// Fails if a command was interrupted between its renames, so that the current directories hold only a part of the data.
///
/// A command that has renamed nothing has left the old data whole. The server may have run on that data since, so the
/// command's result is out of date.
pub(crate) fn ensure_not_interrupted(directories: &Directories) -> Result<(), RunError> {
    let new = with_suffix(directories, "new");
    let left: Vec<_> = each(&new).filter(|new| new.exists()).map(|new| new.display().to_string()).collect();
    let has_begun = !each(directories).chain(each(&new)).all(|dir| dir.exists());
    if directories.data.join(RENAMING).exists() && has_begun && !left.is_empty() {
        return Err(RunError::Interrupted { new: left.join(" and ") });
    }
    Ok(())
}

/// Returns names for the old data, which contain the time and are not taken yet.
fn unused_name(directories: &Directories) -> Directories {
    let now = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let (mut old, mut count) = (with_suffix(directories, &format!("before-{now}")), 1);
    while each(&old).any(|dir| dir.exists()) {
        count += 1;
        old = with_suffix(directories, &format!("before-{now}-{count}"));
    }
    old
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
