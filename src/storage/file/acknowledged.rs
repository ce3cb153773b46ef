//! The file with the record of acknowledgements: one frame of [`codec`], overwritten in place. The record is only a hint,
//! so a damaged file counts as a missing one.

use std::io;

use bytes::Bytes;

use crate::codec;
use crate::storage::fs::FileSystem;

pub(super) const ACKNOWLEDGED: &str = "acknowledged";

/// How many bytes of the file are read. That is enough for twice the largest number of voters.
const MAX_LEN: usize = 4 << 10;

pub(super) fn save(fs: &dyn FileSystem, record: &Bytes) -> io::Result<()> {
    let frame = codec::encode_frame(record).map_err(io::Error::other)?;
    let (file, is_new) = match fs.open(ACKNOWLEDGED) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => (fs.create_new(ACKNOWLEDGED)?, true),
        opened => (opened?, false),
    };
    file.write_at(0, &frame)?;
    file.sync_data()?;
    if is_new { fs.sync_dir() } else { Ok(()) }
}

pub(super) fn load(fs: &dyn FileSystem) -> Option<Bytes> {
    let mut bytes = vec![0; MAX_LEN];
    let found = fs.open(ACKNOWLEDGED).and_then(|file| file.read_at(0, &mut bytes)).ok()?;
    bytes.truncate(found);
    let len = codec::frame_len(bytes.get(..codec::HEADER_LEN)?).ok()?;
    codec::decode_frame(bytes.get(..len)?).ok()
}
