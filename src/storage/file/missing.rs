//! Notices that another program has deleted or replaced a file which the next start needs.
//!
//! Writes to an open file still succeed then, but the next start does not find them. So this opens the files by their names, and
//! compares them with the index.

use std::io;

use parking_lot::Mutex;

use super::control::{CONTROL, ControlFile, LoadedControl};
use super::index::{Index, Segment};
use super::segment::{SEGMENT_HEADER_LEN, segment_name};
use super::snapshot::{received_name, snapshot_name};
use crate::storage::fs::{File, FileSystem};
use crate::types::Zxid;

/// The file with the identity of a replica that uses seed discovery. The storage does not write it, but the replica cannot start
/// without it.
pub(crate) const REPLICA_FILE: &str = "replica";

/// Returns whether a needed file is gone or replaced. The log must not be truncated meanwhile.
pub(super) fn lacks_files(fs: &dyn FileSystem, index: &Mutex<Index>) -> bool {
    // A purge may remove a file during a look. But it updates the index first, so a second look does not miss the same file.
    let look = || match first_missing(fs, index) {
        Ok(missing) => missing,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Some(fs.display("")),
        Err(_) => None,
    };
    look().is_some_and(|missing| look() == Some(missing))
}

/// Returns whether the replica's file exists and is not empty, or `None` if the disk reports another error.
pub(super) fn has_replica_file(fs: &dyn FileSystem) -> Option<bool> {
    match fs.open(REPLICA_FILE).and_then(|file| file.is_empty()) {
        Ok(is_empty) => Some(!is_empty),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Some(false),
        Err(_) => None,
    }
}

/// Returns the name of a needed file that is gone or replaced.
fn first_missing(fs: &dyn FileSystem, index: &Mutex<Index>) -> io::Result<Option<String>> {
    let (outline, numbers, ends) = {
        let Index { outline, segments } = &*index.lock();
        let numbers: Vec<_> = segments.iter().map(|segment| segment.number).collect();
        let oldest = segments.first().map(|oldest| (oldest.number, oldest.start));
        (outline.clone(), numbers, oldest.zip(segments.last().cloned()))
    };
    let Some(((first_segment, start), newest)) = ends else { return Ok(None) };
    let mut names = fs.list()?;
    names.sort_unstable();
    let exists = |name: &String| names.binary_search(name).is_ok();

    if let Some(name) = numbers.into_iter().map(segment_name).find(|name| !exists(name)) {
        return Ok(Some(name));
    }
    let has_snapshot = |at| exists(&snapshot_name(at)) || exists(&received_name(at));
    if start > Zxid::ZERO && !outline.usable_snapshots().any(has_snapshot) {
        return Ok(Some(snapshot_name(outline.newest_snapshot().unwrap_or(start))));
    }
    let is_control_current = match ControlFile::load(fs.open(CONTROL)?.into())? {
        LoadedControl::Intact(file) => {
            file.record().accepted >= outline.accepted && file.record().first_segment >= first_segment
        }
        LoadedControl::MaybeOutdated(_) => false,
    };
    if !is_control_current {
        return Ok(Some(CONTROL.to_owned()));
    }
    let name = segment_name(newest.number);
    Ok((!has_last_record(&*fs.open(&name)?, &newest)?).then_some(name))
}

/// Returns whether `file` has the last record of `segment`. A record ends with its checksum, and a mark that is not zero.
fn has_last_record(file: &dyn File, segment: &Segment) -> io::Result<bool> {
    if segment.end == SEGMENT_HEADER_LEN {
        return Ok(true);
    }
    let trailer = |file: &dyn File| {
        let mut bytes = [0; 8];
        file.read_at(segment.end - 8, &mut bytes).map(|_| u64::from_be_bytes(bytes))
    };
    let found = trailer(file)?;
    Ok(found != 0 && found == trailer(&*segment.file)?)
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    use futures::executor::block_on;
    use tempfile::TempDir;

    use super::*;
    use crate::storage::fs::OsFileSystem;
    use crate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage as _};
    use crate::types::{
        ClusterId, Epoch, LeadershipId, LogEntry, LogOp, ServerId, SnapshotChunk, WriteBatch,
    };

    /// A storage whose every third entry begins a segment.
    struct Store {
        storage: FileStorage,
        dir: TempDir,
        last: u32,
    }

    impl Store {
        /// Creates a storage whose log has been purged.
        fn new() -> Self {
            let dir = TempDir::new().unwrap();
            let usual =
                FileStorageOptions::new(ClusterId::new(1), ServerId::new(1), IfEmpty::SyncBeforeVoting);
            let options = FileStorageOptions { segment_len: 4_096, reserve: 0, ..usual };
            let storage =
                FileStorage::open_inline(Arc::new(OsFileSystem::new(dir.path()).unwrap()), options).unwrap();
            block_on(storage.recover()).unwrap();
            let mut store = Self { storage, dir, last: 0 };
            store.write(LogOp::AcceptedEpoch(Epoch::new(1)));
            for _ in 0..3 {
                store.advance();
            }
            store.append();
            store
        }

        fn write(&self, op: LogOp) {
            block_on(self.storage.write(WriteBatch { ops: vec![op] })).unwrap();
        }

        fn append(&mut self) -> Zxid {
            self.last += 1;
            let zxid = Zxid::new(Epoch::new(1), self.last);
            let payload = vec![0; 1_000].into();
            self.write(LogOp::Append(vec![LogEntry { zxid, leadership: LeadershipId::new(1), payload }]));
            zxid
        }

        /// Fills a segment, saves a snapshot, and purges.
        fn advance(&mut self) {
            let [.., zxid] = [(); 3].map(|()| self.append());
            let snapshot = SnapshotChunk { zxid, offset: 0, bytes: "state".into(), last: true };
            block_on(self.storage.save_snapshot(snapshot)).unwrap();
            self.write(LogOp::PurgeUpTo(zxid));
        }

        fn files(&self, prefix: &str) -> Vec<PathBuf> {
            let paths = fs::read_dir(&self.dir).unwrap().map(|file| file.unwrap().path());
            let has_prefix = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().starts_with(prefix);
            let mut paths: Vec<_> = paths.filter(has_prefix).collect();
            paths.sort_unstable();
            paths
        }

        fn lacks_files(&self) -> bool {
            self.storage.core.lacks_files()
        }
    }

    fn replace_by_copy(path: &Path) {
        let bytes = fs::read(path).unwrap();
        fs::remove_file(path).unwrap();
        fs::write(path, bytes).unwrap();
    }

    #[test]
    fn any_segment_and_the_last_snapshot_are_missed() {
        let store = Store::new();
        assert!(store.files("log-").len() > 1 && !store.lacks_files());
        fs::remove_file(&store.files("log-")[0]).unwrap();
        assert!(store.lacks_files());

        let store = Store::new();
        for snapshot in store.files("snapshot-") {
            assert!(!store.lacks_files());
            fs::remove_file(snapshot).unwrap();
        }
        assert!(store.lacks_files());
    }

    #[test]
    fn copy_of_a_file_is_noticed_once_it_misses_a_write() {
        let mut store = Store::new();
        replace_by_copy(&store.files("log-").pop().unwrap());
        assert!(!store.lacks_files());
        store.append();
        assert!(store.lacks_files());

        let store = Store::new();
        replace_by_copy(&store.dir.path().join(CONTROL));
        store.write(LogOp::AcceptedEpoch(Epoch::new(2)));
        assert!(store.lacks_files());
    }

    #[test]
    fn purges_raise_no_alarm() {
        let mut store = Store::new();
        let core = Arc::clone(&store.storage.core);
        std::thread::scope(|scope| {
            let purges = scope.spawn(|| {
                for _ in 0..40 {
                    store.advance();
                }
            });
            while !purges.is_finished() {
                assert!(!core.lacks_files());
            }
        });
    }
}
