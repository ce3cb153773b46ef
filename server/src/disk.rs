//! What the system reports about directories, and about the files of this process.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// Returns the total size in bytes of the files in a directory, without subdirectories.
pub(crate) fn size(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    let files = entries.filter_map(Result::ok).filter_map(|entry| entry.metadata().ok());
    files.filter(fs::Metadata::is_file).map(|file| file.len()).sum()
}

/// Returns how many bytes this process has read, or `None` if the system does not report it.
pub(crate) fn bytes_read() -> Option<u64> {
    fs::read_to_string("/proc/self/io")
        .ok()?
        .lines()
        .find_map(|line| line.strip_prefix("rchar: ")?.parse().ok())
}

/// Returns how many bytes the server may still write to the disk of a directory.
pub(crate) fn free(dir: &Path) -> Option<u64> {
    rustix::fs::statvfs(dir).ok().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Returns the size in bytes of the disk of a directory.
pub(crate) fn total(dir: &Path) -> Option<u64> {
    rustix::fs::statvfs(dir).ok().map(|disk| disk.f_blocks.saturating_mul(disk.f_frsize))
}

/// Returns the newest snapshot in a directory: its zxid, and when it was written, in seconds since 1970.
pub(crate) fn last_snapshot(dir: &Path) -> Option<(u64, u64)> {
    let entries = fs::read_dir(dir).ok()?;
    let snapshots = entries.filter_map(Result::ok).filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let zxid = u64::from_str_radix(name.strip_prefix("snapshot-")?, 16).ok()?;
        let written = entry.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some((zxid, written.as_secs()))
    });
    snapshots.max()
}

/// Returns how many files and sockets this process has open, or `None` if the system does not report it.
pub(crate) fn open_files() -> Option<u64> {
    Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64)
}

/// Returns how many files and sockets this process may have open.
pub(crate) fn max_open_files() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}
