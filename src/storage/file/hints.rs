//! The files with the records of acknowledgements and of the machines. Each is one frame of [`codec`], overwritten in place. These
//! records are only hints, so a corrupt file is treated as an empty record. A missing file is different, because an operator has deleted it.

use std::io;
use std::sync::OnceLock;

use bytes::Bytes;

use super::io_error;
use crate::codec;
use crate::storage::StorageError;
use crate::storage::fs::{File, FileSystem};

pub(super) const ACKNOWLEDGED: &str = "acknowledged";
pub(super) const LAST_STOP: &str = "last-stop";

pub(super) struct HintFile {
    name: &'static str,
    /// Stays open once it was loaded or saved. A server that was dropped saves a last record in the background, and must not
    /// create the file again while its owner removes the directory.
    file: OnceLock<Box<dyn File>>,
}

impl HintFile {
    pub(super) const fn new(name: &'static str) -> Self {
        Self { name, file: OnceLock::new() }
    }

    pub(super) fn save(&self, fs: &dyn FileSystem, record: &Bytes) -> Result<(), StorageError> {
        self.write(fs, record).map_err(io_error(|| format!("writing {}", fs.display(self.name))))
    }

    fn write(&self, fs: &dyn FileSystem, record: &Bytes) -> io::Result<()> {
        let frame = codec::encode_frame(record).map_err(io::Error::other)?;
        let (file, is_new) = match self.open(fs) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                (self.keep(fs.create_new(self.name)?), true)
            }
            opened => (opened?, false),
        };
        file.write_at(0, &frame)?;
        file.sync_data()?;
        if is_new { fs.sync_dir() } else { Ok(()) }
    }

    pub(super) fn load(&self, fs: &dyn FileSystem) -> Option<Bytes> {
        match self.open(fs) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // A crash has interrupted its creation.
            Ok(file) if file.len().is_ok_and(|len| len == 0) => None,
            opened => Some(opened.ok().and_then(Self::read).unwrap_or_default()),
        }
    }

    fn read(file: &dyn File) -> Option<Bytes> {
        let mut bytes = vec![0; file.len().ok()?.min(codec::MAX_BODY_LEN as u64) as usize];
        let found = file.read_at(0, &mut bytes).ok()?;
        bytes.truncate(found);
        let len = codec::frame_len(bytes.get(..codec::HEADER_LEN)?).ok()?;
        codec::decode_frame(bytes.get(..len)?).ok()
    }

    fn open(&self, fs: &dyn FileSystem) -> io::Result<&dyn File> {
        match self.file.get() {
            Some(file) => Ok(&**file),
            None => Ok(self.keep(fs.open(self.name)?)),
        }
    }

    fn keep(&self, file: Box<dyn File>) -> &dyn File {
        &**self.file.get_or_init(|| file)
    }
}
