//! The directories of a host, each on a disk of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use quorate::types::{SeededRng, Time};

use crate::disk::{DiskLoss, SimDisk};

#[derive(Default)]
pub(super) struct Disks(Mutex<State>);

#[derive(Default)]
struct State {
    /// A disk outlives its directory, because a test may hold it.
    disks: BTreeMap<PathBuf, SimDisk>,
    directories: BTreeSet<PathBuf>,
    /// The files that the user's code has changed, by directory and name, each with the time of its last sync.
    own_files: BTreeMap<(PathBuf, String), Option<Time>>,
    /// While the syncs of the user's code stall: the tasks that wait for them.
    stalled: Option<Vec<Waker>>,
}

impl Disks {
    /// Returns the disk of a directory. Creates that directory and its parents.
    pub(super) fn get(&self, dir: &Path) -> SimDisk {
        let dir = normalised(dir);
        let mut state = self.0.lock();
        state.directories.extend(dir.ancestors().map(Path::to_owned));
        state.disks.entry(dir).or_default().clone()
    }

    /// Returns the disk of a [normalised] directory, if that exists. The root and the working directory always do.
    pub(super) fn find(&self, dir: &Path) -> Option<SimDisk> {
        let mut state = self.0.lock();
        let exists = dir.parent().is_none() || state.directories.contains(dir);
        exists.then(|| state.disks.entry(dir.to_owned()).or_default().clone())
    }

    /// Returns the directories directly below a normalised one.
    pub(super) fn children_of(&self, dir: &Path) -> Vec<PathBuf> {
        self.0.lock().directories.iter().filter(|child| child.parent() == Some(dir)).cloned().collect()
    }

    pub(super) fn remove_directory(&self, dir: &Path) {
        self.0.lock().directories.remove(dir);
    }

    pub(super) fn each(&self, mut action: impl FnMut(&SimDisk)) {
        for disk in self.0.lock().disks.values() {
            action(disk);
        }
    }

    pub(super) fn wipe(&self) {
        self.each(SimDisk::wipe);
        let mut state = self.0.lock();
        state.directories.clear();
        state.own_files.clear();
    }

    /// Records that the user's code has created, changed or removed a file.
    pub(super) fn record_change(&self, dir: &Path, name: &str) {
        self.0.lock().own_files.entry((dir.to_owned(), name.to_owned())).or_default();
    }

    pub(super) fn record_sync(&self, dir: &Path, name: &str, at: Time) {
        self.0.lock().own_files.insert((dir.to_owned(), name.to_owned()), Some(at));
    }

    pub(super) fn record_rename(&self, dir: &Path, from: &str, to: &str) {
        let files = &mut self.0.lock().own_files;
        let synced = files.insert((dir.to_owned(), from.to_owned()), None).flatten();
        files.insert((dir.to_owned(), to.to_owned()), synced);
    }

    pub(super) fn has_own_files(&self) -> bool {
        !self.0.lock().own_files.is_empty()
    }

    pub(super) fn set_stalled(&self, is_stalled: bool) {
        let waiting = std::mem::replace(&mut self.0.lock().stalled, is_stalled.then(Vec::new));
        for waker in waiting.into_iter().flatten() {
            waker.wake();
        }
    }

    /// Is pending while syncs stall.
    pub(super) fn poll_sync(&self, context: &Context<'_>) -> Poll<()> {
        let Some(waiting) = &mut self.0.lock().stalled else { return Poll::Ready(()) };
        waiting.push(context.waker().clone());
        Poll::Pending
    }

    /// Cuts the power of all disks. Returns a sentence about each of the user's files that this has changed.
    pub(super) fn lose_power(&self, rng: &mut SeededRng, loss: DiskLoss) -> Vec<String> {
        let state = self.0.lock();
        let contents = |(dir, name): &(PathBuf, String)| state.disks.get(dir)?.contents(name);
        let before = Vec::from_iter(state.own_files.keys().map(contents));
        for disk in state.disks.values() {
            disk.power_loss(rng, loss);
        }
        let mut losses = Vec::new();
        for ((file @ (dir, name), synced), before) in state.own_files.iter().zip(before) {
            if let Some(what) = describe_loss(before, contents(file), *synced) {
                losses.push(format!("{} {what}", dir.join(name).display()));
            }
        }
        losses
    }
}

/// Returns a path without `.` and `..`. The working directory is the empty path, and is not below the root.
pub(super) fn normalised(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if result.file_name().is_some() => drop(result.pop()),
            other => result.push(other),
        }
    }
    result
}

fn describe_loss(before: Option<Vec<u8>>, after: Option<Vec<u8>>, synced: Option<Time>) -> Option<String> {
    let (before, after) = match (before, after) {
        (before, after) if before == after => return None,
        (Some(before), None) => {
            return Some(format!(
                "is gone with its {} bytes, because its directory was not synced",
                before.len()
            ));
        }
        (None, _) => return Some("is back, because its directory was not synced".to_owned()),
        (Some(before), Some(after)) => (before, after),
    };
    let intact = before.iter().zip(&after).take_while(|(one, other)| one == other).count();
    let old_len = before.len();
    let new_len = after.len();
    let what = if new_len == intact {
        format!("loses its bytes {intact}..{old_len}")
    } else if old_len == intact {
        format!("gets back the bytes {intact}..{new_len}, which it had truncated")
    } else {
        format!("had {old_len} bytes, and now has {new_len}, which differ from byte {intact} on")
    };
    Some(match synced {
        Some(at) => format!("{what}; its last sync ended at {:.4}s", at.since(Time::ZERO).as_secs_f64()),
        None => format!("{what}; it was never synced"),
    })
}
