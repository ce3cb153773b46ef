//! What a host does for a peer, short of the system calls: it encodes frames, decodes them, and builds the records of the log.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate::hooks::{FrameEncoder, decode_message};
use quorate::peer::Message;
use quorate::storage::fs::{DirLock, File, FileSystem};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage as _};
use quorate::types::{ClusterId, ServerId, WriteBatch};

const KEPT: u64 = 64 << 10;

/// The network and the disk of one server.
pub struct Io {
    frames: FrameEncoder,
    storage: FileStorage,
}

impl Io {
    pub fn new(server: ServerId) -> Self {
        let options = FileStorageOptions::new(ClusterId::new(1), server, IfEmpty::SyncBeforeVoting);
        let storage =
            FileStorage::open_inline(Arc::new(Directory::default()), options).expect("nothing can fail");
        storage.recover().now_or_never().expect("there are no threads").expect("there are no files");
        Self { frames: FrameEncoder::default(), storage }
    }

    /// Returns the message as its receiver gets it.
    pub fn transmit(&mut self, message: &Message) -> Message {
        let frame = match self.frames.encode_parts(message) {
            Some(parts) => parts.map(|parts| Bytes::from(parts.concat())),
            None => quorate::codec::encode_frame(message),
        };
        frame.and_then(decode_message).expect("the message is valid")
    }

    pub fn write(&self, batch: WriteBatch) {
        self.storage.write(batch).now_or_never().expect("there are no threads").expect("the batch is valid");
    }
}

/// A directory in memory.
#[derive(Default)]
struct Directory(Mutex<BTreeMap<String, ShortFile>>);

/// A file that drops what is written behind its first `KEPT` bytes. Those suffice for the start of an empty storage.
#[derive(Clone, Default)]
struct ShortFile(Arc<Mutex<Vec<u8>>>);

impl FileSystem for Directory {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(self.0.lock().entry(name.to_owned()).or_default().clone()))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(self.0.lock().get(name).ok_or(io::ErrorKind::NotFound)?.clone()))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.0.lock();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.lock().remove(name).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().keys().cloned().collect())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, _: &str) -> io::Result<Box<dyn DirLock>> {
        Ok(Box::new(Self::default()))
    }

    fn display(&self, name: &str) -> String {
        name.to_owned()
    }
}

impl DirLock for Directory {}

impl File for ShortFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.lock().get(offset as usize..).unwrap_or_default().read(buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if offset < KEPT {
            let mut file = self.0.lock();
            let mut cursor = io::Cursor::new(&mut *file);
            cursor.set_position(offset);
            cursor.write_all(bytes)?;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.lock().resize(len.min(KEPT) as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.lock().len() as u64)
    }
}
