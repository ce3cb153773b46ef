//! The file with the record of acknowledgements: one frame of [`codec`], overwritten in place. The record is only a hint,
//! so a damaged file counts as a missing one.

use std::io;
use std::sync::OnceLock;

use bytes::Bytes;

use crate::codec;
use crate::storage::fs::{File, FileSystem};

pub(super) const ACKNOWLEDGED: &str = "acknowledged";

/// How many bytes of the file are read. That is enough for twice the largest number of voters.
const MAX_LEN: usize = 4 << 10;

/// Stays open once it was loaded or saved. A server that was dropped saves a last record in the background, and must not
/// create the file again while its owner removes the directory.
#[derive(Default)]
pub(super) struct AcknowledgedFile(OnceLock<Box<dyn File>>);

impl AcknowledgedFile {
    pub(super) fn save(&self, fs: &dyn FileSystem, record: &Bytes) -> io::Result<()> {
        let frame = codec::encode_frame(record).map_err(io::Error::other)?;
        let (file, is_new) = match self.open(fs) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                (self.keep(fs.create_new(ACKNOWLEDGED)?), true)
            }
            opened => (opened?, false),
        };
        file.write_at(0, &frame)?;
        file.sync_data()?;
        if is_new { fs.sync_dir() } else { Ok(()) }
    }

    pub(super) fn load(&self, fs: &dyn FileSystem) -> Option<Bytes> {
        let mut bytes = vec![0; MAX_LEN];
        let found = self.open(fs).and_then(|file| file.read_at(0, &mut bytes)).ok()?;
        bytes.truncate(found);
        let len = codec::frame_len(bytes.get(..codec::HEADER_LEN)?).ok()?;
        codec::decode_frame(bytes.get(..len)?).ok()
    }

    fn open(&self, fs: &dyn FileSystem) -> io::Result<&dyn File> {
        match self.0.get() {
            Some(file) => Ok(&**file),
            None => Ok(self.keep(fs.open(ACKNOWLEDGED)?)),
        }
    }

    fn keep(&self, file: Box<dyn File>) -> &dyn File {
        &**self.0.get_or_init(|| file)
    }
}
