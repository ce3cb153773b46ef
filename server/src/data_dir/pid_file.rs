use std::fs::{self, File, Metadata, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::error::RunError;

const NAME: &str = "quorate.pid";

/// A file with the id of the process that uses a data directory. The file is locked as long as the process lives, so that an id
/// left behind by a crash is not mistaken for a running process.
#[derive(Debug)]
pub struct PidFile {
    file: File,
}

impl PidFile {
    /// Locks the pid file in `data_dir` for this process, and creates it if necessary.
    ///
    /// # Errors
    ///
    /// Returns an error if another process uses the directory, or if the directory cannot be written.
    pub fn hold(data_dir: &Path) -> Result<Self, RunError> {
        let failed = |source| RunError::DataDirectory { dir: data_dir.to_owned(), source };
        std::fs::create_dir_all(data_dir).map_err(failed)?;
        let mut file = open(data_dir).map_err(failed)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let pid = content(&mut file).ok().filter(|pid| !pid.is_empty());
                let pid = pid.unwrap_or_else(|| "(unknown id, just started)".to_owned());
                return Err(RunError::Running { pid, dir: data_dir.to_owned() });
            }
            Err(TryLockError::Error(source)) => return Err(failed(source)),
        }
        file.set_len(0).map_err(failed)?;
        Ok(Self { file })
    }

    /// Writes the id of this process into the file. Call it only once the ports are bound: `quorate start` assumes that
    /// the process in this file is the one that answers at the client port.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be written.
    pub fn write(&mut self) -> io::Result<()> {
        writeln!(self.file, "{}", std::process::id())
    }
}

impl Drop for PidFile {
    /// Empties the file, but does not remove it. All processes must lock the same file, and another process may already have
    /// opened this one.
    fn drop(&mut self) {
        if let Err(error) = self.file.set_len(0) {
            tracing::debug!("{NAME} could not be emptied: {error}");
        }
    }
}

/// The process that uses a data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Holder {
    /// No process.
    None,
    /// The process with this id.
    Process(u32),
    /// A process that is not visible from here: in another container, on another machine, or of another user.
    Invisible,
}

/// Finds the process that uses `data_dir`. The directory is in use if the pid file or the storage's lock file is
/// locked. The id in the pid file is trusted only if the process with that id has the file open. This check is needed
/// because the id may come from a container that shares the directory but has its own process ids. On a system without
/// `/proc`, the id cannot be checked and is always trusted.
///
/// # Errors
///
/// Returns an error if a file cannot be read.
pub fn find_holder(data_dir: &Path) -> io::Result<Holder> {
    // Check the storage's lock file too, to detect a running server whose pid file was removed.
    for path in [pid_file_path(data_dir), data_dir.join("quorate").join("lock")] {
        let mut file = match File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        match file.try_lock_shared() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return lock_holder(&mut file),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Ok(Holder::None)
}

/// Returns whether the pid file in `data_dir` contains this process id. Does not lock the file, because holding the lock could
/// make a starting server fail to acquire it.
pub(crate) fn pid_file_contains(data_dir: &Path, pid: u32) -> bool {
    fs::read_to_string(pid_file_path(data_dir)).is_ok_and(|text| text.trim().parse() == Ok(pid))
}

/// Returns the process that has locked the file.
fn lock_holder(file: &mut File) -> io::Result<Holder> {
    let written_pid = content(file)?.parse().ok();
    let Ok(processes) = fs::read_dir("/proc/self/fd").and_then(|_| fs::read_dir("/proc")) else {
        // This system does not show the open files of processes.
        return Ok(written_pid.map_or(Holder::Invisible, Holder::Process));
    };
    let locked = file.metadata()?;
    let pids = processes.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let others = pids.filter(|pid| *pid != std::process::id());
    let found = written_pid.into_iter().chain(others).find(|pid| has_open(*pid, &locked));
    Ok(found.map_or(Holder::Invisible, Holder::Process))
}

/// Returns whether the process is known to have this file open.
fn has_open(pid: u32, file: &Metadata) -> bool {
    let open = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    open.filter_map(|entry| fs::metadata(entry.path()).ok())
        .any(|open| (open.dev(), open.ino()) == (file.dev(), file.ino()))
}

/// Returns the path of the pid file of `data_dir`.
pub(super) fn pid_file_path(data_dir: &Path) -> PathBuf {
    data_dir.join(NAME)
}

fn open(data_dir: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(false).open(pid_file_path(data_dir))
}

fn content(file: &mut File) -> io::Result<String> {
    let mut text = String::new();
    file.rewind()?;
    file.read_to_string(&mut text)?;
    Ok(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pid_counts_only_if_the_process_has_the_file_open() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("data");
        assert_eq!(find_holder(&dir).unwrap(), Holder::None);
        let mut pid_file = PidFile::hold(&dir).unwrap();
        assert!(!pid_file_contains(&dir, std::process::id()), "`hold` must not write the process id");
        pid_file.write().unwrap();
        assert!(pid_file_contains(&dir, std::process::id()));
        assert_eq!(find_holder(&dir).unwrap(), Holder::Process(std::process::id()));
        // Simulates a server in a container: outside of the container, its process id belongs to another process.
        let other_process = std::process::Command::new("sleep").arg("60").spawn();
        let mut other_process = other_process.unwrap();
        fs::write(pid_file_path(&dir), format!("{}\n", other_process.id())).unwrap();
        let found = find_holder(&dir);
        other_process.kill().unwrap();
        other_process.wait().unwrap();
        assert_eq!(found.unwrap(), Holder::Invisible);
        drop(pid_file);
        assert_eq!(find_holder(&dir).unwrap(), Holder::None);
    }
}
