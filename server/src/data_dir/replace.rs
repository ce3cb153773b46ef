//! Replaces the data directories of a stopped server, and keeps the old ones.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

use jiff::Timestamp;
use quorate::storage::fs::{FileSystem as _, OsFileSystem};

use super::had_data::write_had_data;
use super::next_steps::DataSource;
use super::pid_file::{PidFile, pid_file_path};
use crate::config::{Directories, HAD_DATA, ServerPlan};
use crate::console::{megabytes, progress};
use crate::disk;
use crate::error::RunError;
use crate::setup::Setup;

/// The file in `dataDir` that exists while [`replace_data`] renames directories.
const RENAMING: &str = "quorate.renaming";

/// Replaces the data of a stopped server. `create` writes the new data to directories beside the current ones. Then the
/// new directories are renamed to take the place of the current ones. The old data is kept. Returns a message for the
/// operator.
pub(crate) fn replace_data(
    config: &Path,
    source: DataSource,
    create: impl FnOnce(&Setup, &Directories) -> Result<String, RunError>,
) -> Result<String, RunError> {
    let setup = Setup::load(config)?;
    let plan = &setup.plan;
    let current = &plan.directories;
    let _pid = hold(current)?;
    #[expect(clippy::disallowed_methods, reason = "an offline command waits in real time")]
    let began = Instant::now();
    ensure_not_interrupted(current)?;
    let new = with_suffix(current, "new");
    // An interrupted attempt may have left the marker and the directories behind.
    set_renaming(&current.data, false)?;
    remove(&new)?;
    // If the disk is full, the unfinished directories would keep it so. The first error is the one to report.
    let mut text = create(&setup, &new).inspect_err(|_| drop(remove(&new)))?;
    each(&new).try_for_each(|dir| give_to_owner(&dir))?;
    source.wait_for_old_locks(began, setup.settings.timing.session_max);
    let old = unused_name(current);
    set_renaming(&current.data, true)?;
    exchange(current, &old, &new)?;
    if each(&old).any(|dir| has_data(&dir)) {
        for dir in each(&old).filter(|dir| dir.exists()) {
            text += &format!("The old data is in {}. It was not changed.\n", dir.display());
        }
    } else {
        remove(&old)?;
    }
    Ok(text + &source.next_steps(plan.node.peer.ensemble.voters().len()))
}

/// Renames each directory of `current` to its name in `old`, and that of `new` to its place. Leaves out those that are in place.
fn exchange(current: &Directories, old: &Directories, new: &Directories) -> Result<(), RunError> {
    for ((current, old), new) in each(current).zip(each(old)).zip(each(new)).filter(|(_, new)| new.exists()) {
        rename(&current, &old)?;
        rename(&new, &current)?;
    }
    set_renaming(&current.data, false)
}

/// Renames a directory durably, if it exists.
fn rename(from: &Path, to: &Path) -> Result<(), RunError> {
    if !from.exists() {
        return Ok(());
    }
    let renamed = fs::rename(from, to)
        .and_then(|()| to.parent().map_or(Ok(()), |parent| OsFileSystem::new(parent)?.sync_dir()));
    renamed.map_err(|source| RunError::DataDirectory { dir: from.to_owned(), source })
}

/// Completes the renames of an interrupted command, if there was one.
pub(crate) fn finish_interrupted(current: &Directories) -> Result<(), RunError> {
    if ensure_not_interrupted(current).is_ok() {
        return Ok(());
    }
    let _pid = hold(current)?;
    tracing::warn!("completing a command that was interrupted while it replaced this server's data");
    exchange(current, &unused_name(current), &with_suffix(current, "new"))
}

/// Moves the data of a stopped server away. Returns a message for the operator.
pub(crate) fn move_data_away(current: &Directories) -> Result<String, RunError> {
    finish_interrupted(current)?;
    let _pid = hold(current)?;
    if !each(current).any(|dir| has_data(&dir)) {
        return Ok("This server has no quorate data. Nothing was changed.\n".to_owned());
    }
    let old = unused_name(current);
    move_to(current, &old)?;
    let moved = each(&old).filter(|dir| dir.exists());
    Ok(moved.map(|dir| format!("The data is now in {}.\n", dir.display())).collect())
}

/// Moves the data of a removed server away, in place of that of an earlier removal. Returns the new name.
pub(crate) fn move_away_removed(current: &Directories) -> Result<PathBuf, RunError> {
    let _pid = hold(current)?;
    let old = with_suffix(current, "removed");
    remove(&old)?;
    move_to(current, &old)?;
    Ok(old.snapshots)
}

fn move_to(current: &Directories, old: &Directories) -> Result<(), RunError> {
    // Without the marker, the server would take itself for a new one, and vote.
    write_had_data(&current.data);
    give_to_owner(&current.data.join(HAD_DATA))?;
    each(current).zip(each(old)).try_for_each(|(current, old)| rename(&current, &old))
}

/// Locks the data directory.
fn hold(directories: &Directories) -> Result<PidFile, RunError> {
    let pid = PidFile::hold(&directories.data)?;
    give_to_owner(&pid_file_path(&directories.data))?;
    Ok(pid)
}

/// If root runs this command, gives a file, or a directory with its files, to the owner of the directory that it is in. The
/// server could not open them otherwise.
fn give_to_owner(path: &Path) -> Result<(), RunError> {
    let owner = path.parent().and_then(|parent| fs::metadata(parent).ok()).filter(|owner| owner.uid() != 0);
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let Some(owner) = owner else { return Ok(()) };
    let give = || {
        if fs::symlink_metadata(path)?.is_dir() {
            fs::read_dir(path)?
                .try_for_each(|file| lchown(file?.path(), Some(owner.uid()), Some(owner.gid())))?;
        }
        lchown(path, Some(owner.uid()), Some(owner.gid()))
    };
    give().map_err(|source| RunError::DataDirectory { dir: path.to_owned(), source })
}

/// Shows on a terminal how much was read of at most `total` bytes, and how much was written to `new`, until it is dropped.
pub(crate) fn show_progress(what: &'static str, total: u64, new: &Directories) -> impl Sized + use<> {
    let dirs: Vec<_> = each(new).collect();
    let before = disk::bytes_read();
    progress(what, move |_| {
        let written = megabytes(dirs.iter().map(|dir| disk::size(dir)).sum());
        match disk::bytes_read()
            .zip(before)
            .map(|(now, before)| megabytes(now.saturating_sub(before).min(total)))
        {
            Some(read) => format!("{read} of at most {} read, and {written} written", megabytes(total)),
            None => format!("{written} written"),
        }
    })
}

/// Fails if the server has data.
pub(crate) fn ensure_no_data(plan: &ServerPlan) -> Result<(), RunError> {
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
    let mut old = with_suffix(directories, &format!("before-{now}"));
    let mut count = 1;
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
