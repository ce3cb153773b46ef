use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::storage::fs::{DirLock, File, FileSystem};

/// A copy-on-write view of a directory: all changes stay in memory and are lost when the view is dropped. Only the lock
/// file is real.
///
/// Opening a storage repairs its files, and a repair could remove data. With this view, even the last copy of the data can
/// be opened safely, and it may be on a read-only volume.
pub(super) struct ScratchFileSystem {
    real: Arc<dyn FileSystem>,
    files: Mutex<BTreeMap<String, Entry>>,
    takes_lock: bool,
}

/// Stands for a lock that was not taken.
struct NoLock;

impl DirLock for NoLock {}

#[derive(Clone)]
enum Entry {
    /// A file that has not been opened yet, with its name in the real directory.
    Real(String),
    Open(Arc<ScratchFile>),
}

/// A file whose changes stay in memory.
struct ScratchFile {
    real: Option<Box<dyn File>>,
    content: Mutex<Content>,
}

struct Content {
    len: u64,
    /// How many bytes at the start of the real file are still visible. The rest was truncated, in memory only.
    real_len: u64,
    /// Everything that was written, in order, with the offsets.
    writes: Vec<(u64, Vec<u8>)>,
}

impl ScratchFileSystem {
    pub(super) fn new(real: Arc<dyn FileSystem>) -> io::Result<Self> {
        let real = real.read_only_view().unwrap_or(real);
        let files = real.list()?.into_iter().map(|name| (name.clone(), Entry::Real(name))).collect();
        Ok(Self { real, files: Mutex::new(files), takes_lock: true })
    }

    /// Leaves the lock file alone too, so that the view works beside a running server.
    pub(super) fn without_lock(self) -> Self {
        Self { takes_lock: false, ..self }
    }
}

impl FileSystem for ScratchFileSystem {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        let mut files = self.files.lock();
        if files.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let file = Arc::new(ScratchFile::new(None)?);
        files.insert(name.to_owned(), Entry::Open(Arc::clone(&file)));
        Ok(Box::new(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let mut files = self.files.lock();
        let file = match files.get(name) {
            Some(Entry::Open(file)) => Arc::clone(file),
            Some(Entry::Real(real)) => Arc::new(ScratchFile::new(Some(self.real.open(real)?))?),
            None => return Err(io::ErrorKind::NotFound.into()),
        };
        files.insert(name.to_owned(), Entry::Open(Arc::clone(&file)));
        Ok(Box::new(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files.lock();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files.lock().remove(name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.files.lock().keys().cloned().collect())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>> {
        if self.takes_lock { self.real.lock(name) } else { Ok(Box::new(NoLock)) }
    }

    fn display(&self, name: &str) -> String {
        self.real.display(name)
    }
}

impl ScratchFile {
    fn new(real: Option<Box<dyn File>>) -> io::Result<Self> {
        let len = real.as_ref().map_or(Ok(0), |real| real.len())?;
        Ok(Self { real, content: Mutex::new(Content { len, real_len: len, writes: Vec::new() }) })
    }
}

impl File for Arc<ScratchFile> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let content = self.content.lock();
        let count = content.len.saturating_sub(offset).min(buffer.len() as u64) as usize;
        let buffer = buffer.get_mut(..count).unwrap_or_default();
        buffer.fill(0);
        let real = content.real_len.saturating_sub(offset).min(count as u64) as usize;
        if let (Some(file), Some(buffer)) = (&self.real, buffer.get_mut(..real)) {
            file.read_at(offset, buffer)?;
        }
        for (start, bytes) in &content.writes {
            let skipped = offset.saturating_sub(*start) as usize;
            let at = start.saturating_sub(offset) as usize;
            if let (Some(bytes), Some(buffer)) = (bytes.get(skipped..), buffer.get_mut(at..)) {
                for (old, new) in buffer.iter_mut().zip(bytes) {
                    *old = *new;
                }
            }
        }
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut content = self.content.lock();
        content.len = content.len.max(offset + bytes.len() as u64);
        content.writes.push((offset, bytes.to_vec()));
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut content = self.content.lock();
        content.len = len;
        content.real_len = content.real_len.min(len);
        for (start, bytes) in &mut content.writes {
            bytes.truncate(len.saturating_sub(*start) as usize);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::tests::{TempDir, contents, options};
    use crate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage, conformance};

    #[test]
    fn storage_works_as_on_a_real_directory_and_leaves_that_unchanged() {
        conformance::check(&|| {
            let dir = TempDir::new();
            let options =
                FileStorageOptions { preallocate: 512, if_empty: IfEmpty::SyncBeforeVoting, ..options(1) };
            let storage = FileStorage::open(dir.path("1"), options.clone()).unwrap();
            let create_files = async move {
                storage.recover().await.unwrap();
                storage.close().await;
            };
            // The suite runs its own executor on this thread.
            std::thread::spawn(|| futures::executor::block_on(create_files)).join().unwrap();
            let before = contents(&dir.path("1"));
            let files: Arc<dyn FileSystem> = Arc::new(ScratchFileSystem::new(dir.files("1")).unwrap());
            Box::new(move || {
                assert_eq!(contents(&dir.path("1")), before);
                Box::new(FileStorage::open_on(Arc::clone(&files), options.clone()).unwrap())
                    as Box<dyn Storage>
            })
        });
    }
}
