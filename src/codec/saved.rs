//! The envelope around a saved tree or table of sessions: four bytes of magic, a stream of records, and the CRC32C of both.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::{CodecError, next_record};

/// Calls `write` until it returns that the records are complete.
pub(crate) fn save_records(magic: [u8; 4], mut write: impl FnMut(&mut BytesMut) -> bool) -> Bytes {
    let mut saved = BytesMut::from(magic.as_slice());
    while !write(&mut saved) {}
    let checksum = crc32c::crc32c(&saved);
    saved.put_u32(checksum);
    saved.freeze()
}

/// Checks the envelope, and passes each record to `read`.
pub(crate) fn restore_records(
    magic: [u8; 4],
    saved: &[u8],
    mut read: impl FnMut(&[u8]) -> Result<(), CodecError>,
) -> Result<(), CodecError> {
    let short = || CodecError::Truncated { needed: 8, found: saved.len() };
    let (checked, checksum) = saved.split_last_chunk::<4>().ok_or_else(short)?;
    let (found, mut records) = checked.split_first_chunk::<4>().ok_or_else(short)?;
    if crc32c::crc32c(checked).to_be_bytes() != *checksum {
        return Err(CodecError::Checksum);
    }
    if *found != magic {
        return Err(CodecError::Magic(*found));
    }
    while let Some(record) = next_record(&mut records)? {
        read(record)?;
    }
    if records.is_empty() { Ok(()) } else { Err(CodecError::Trailing(records.len())) }
}
