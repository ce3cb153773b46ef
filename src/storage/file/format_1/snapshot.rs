//! A snapshot file: a header, blocks of 64 KiB with a checksum after each, and a trailer with the length.

use bytes::{Buf as _, Bytes};
use crc32c::crc32c_append;

use super::directory::{Directory, SNAPSHOT, checked, checksum_seed, number};
use crate::storage::StorageError;
use crate::storage::file::io_error;
use crate::storage::fs::File;
use crate::types::Zxid;

const MAGIC: &[u8] = b"QRTSNP\0\x01";
const END_MAGIC: &[u8] = b"QRTSNPE\x01";
const HEADER_LEN: usize = 36;
const TRAILER_LEN: usize = 48;
const BLOCK_LEN: u64 = 64 << 10;
const SUM_LEN: u64 = 4;

/// A snapshot whose checksums all match.
pub(super) struct SnapshotFile {
    pub(super) zxid: Zxid,
    pub(super) path: String,
    file: Box<dyn File>,
    seed: u32,
    /// The length of the content, in bytes.
    len: u64,
}

/// Returns whether `name` is a snapshot with a header in format 1.
pub(super) fn is_snapshot(directory: &Directory<'_>, name: &str) -> Result<bool, StorageError> {
    Ok(number(name, SNAPSHOT).is_some()
        && checked(&directory.read(name, HEADER_LEN)?, MAGIC, HEADER_LEN - 4, 0).is_some())
}

impl SnapshotFile {
    /// Opens and verifies the snapshot of `zxid`. Returns `None` if it is damaged, or belongs to another server.
    pub(super) fn open(
        directory: &Directory<'_>,
        name: &str,
        zxid: Zxid,
    ) -> Result<Option<Self>, StorageError> {
        let path = directory.fs.display(name);
        let file = directory.open(name)?;
        let to_error = io_error(|| format!("reading {}", directory.fs.display(name)));
        let trailer_at = file.len().map_err(&to_error)?.saturating_sub(TRAILER_LEN as u64);
        let mut header = [0; HEADER_LEN];
        let mut trailer = [0; TRAILER_LEN];
        file.read_at(0, &mut header).map_err(&to_error)?;
        file.read_at(trailer_at, &mut trailer).map_err(&to_error)?;
        let [cluster, server] = directory.owner();
        let identity = [cluster, server, zxid.as_u64()].map(u64::to_be_bytes);
        let decode = || {
            checked(&header, MAGIC, HEADER_LEN - 4, 0)?.strip_prefix(identity.as_flattened())?;
            let mut fields =
                checked(&trailer, END_MAGIC, TRAILER_LEN - 4, 0)?.strip_prefix(identity.as_flattened())?;
            let len = fields.try_get_u64().ok()?;
            let chain = fields.try_get_u32().ok()?;
            let end = len.checked_add(HEADER_LEN as u64 + len.div_ceil(BLOCK_LEN) * SUM_LEN)?;
            (end == trailer_at).then_some((len, chain))
        };
        let Some((len, expected)) = decode() else { return Ok(None) };
        let seed = checksum_seed(directory.owner(), zxid.as_u64());
        let snapshot = Self { zxid, path, file, seed, len };
        let mut chain = seed;
        for number in 0..len.div_ceil(BLOCK_LEN) {
            let Some((_, sum)) = snapshot.read_block(number)? else { return Ok(None) };
            chain = crc32c_append(chain, &sum);
        }
        Ok((chain == expected).then_some(snapshot))
    }

    /// Returns the content of a block, or no bytes after the last block.
    pub(super) fn block(&self, number: u64) -> Result<Bytes, StorageError> {
        if number * BLOCK_LEN >= self.len {
            return Ok(Bytes::new());
        }
        self.read_block(number)?.map(|(bytes, _)| bytes).ok_or_else(|| StorageError::Damaged {
            file: self.path.clone(),
            offset: block_offset(number),
            what: "a block that was intact a moment ago has a wrong checksum".to_owned(),
        })
    }

    /// Calls `visit` with the content of each block, in order.
    pub(super) fn for_each_block(
        &self,
        visit: &mut dyn FnMut(&[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        (0..self.len.div_ceil(BLOCK_LEN)).try_for_each(|number| visit(&self.block(number)?))
    }

    /// Returns the content and the checksum of a block, or `None` if it is damaged.
    fn read_block(&self, number: u64) -> Result<Option<(Bytes, Vec<u8>)>, StorageError> {
        let len = (self.len - number * BLOCK_LEN).min(BLOCK_LEN) as usize;
        let mut bytes = vec![0; len + SUM_LEN as usize];
        let to_error = io_error(|| format!("reading {}", self.path));
        self.file.read_at(block_offset(number), &mut bytes).map_err(to_error)?;
        let is_intact = checked(&bytes, &[], len, crc32c_append(self.seed, &number.to_be_bytes())).is_some();
        let sum = bytes.split_off(len);
        Ok(is_intact.then(|| (bytes.into(), sum)))
    }
}

const fn block_offset(number: u64) -> u64 {
    HEADER_LEN as u64 + number * (BLOCK_LEN + SUM_LEN)
}
