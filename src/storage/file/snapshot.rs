use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use crc32c::{crc32c, crc32c_append};

use super::version::put_start;
use crate::storage::Workers;
use crate::storage::fs::File;
use crate::types::{ClusterId, ServerId, SnapshotChunk, Zxid};

/// The name of a snapshot file until it is complete.
pub(super) const UNFINISHED: &str = "snapshot.new";

const PREFIX: &str = "snapshot-";
const RECEIVED: &str = ".received";
const KIND: [u8; 7] = *b"QRTSNP\0";
const END: [u8; 7] = *b"QRTSNPE";
const HEADER_LEN: u64 = 40;
const TRAILER_LEN: u64 = 52;
const BLOCK: usize = 64 << 10;
/// How many bytes are written between two syncs. A single sync of a large snapshot would delay the log's syncs.
const SYNC_DISTANCE: u64 = 1 << 20;
/// How many blocks one thread verifies in a row.
const BLOCKS_PER_JOB: u64 = 128;
const SUM_LEN: usize = 4;
/// The offset, within the trailer, of the checksum that covers all blocks.
const SUM_AT: u64 = 44;

/// The server and the zxid of a snapshot. The checksums of the header, the blocks and the trailer depend on these
/// values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SnapshotIdentity {
    pub(super) cluster: ClusterId,
    pub(super) server: ServerId,
    pub(super) zxid: Zxid,
}

/// A snapshot file that is being written. It consists of a header, blocks of 64 KiB (the last one may be shorter)
/// with a checksum after each, and a trailer.
pub(super) struct SnapshotWriter {
    file: Arc<dyn File>,
    identity: SnapshotIdentity,
    received: u64,
    block: Vec<u8>,
    blocks: u64,
    end: u64,
    /// The offset up to which the file is synced.
    synced: u64,
    chain: u32,
}

/// A complete snapshot file.
#[derive(Clone)]
pub(super) struct SnapshotReader {
    file: Arc<dyn File>,
    identity: SnapshotIdentity,
    len: u64,
}

impl SnapshotWriter {
    /// Starts a snapshot in an empty file.
    pub(super) fn begin(file: Arc<dyn File>, identity: SnapshotIdentity) -> io::Result<Self> {
        file.write_at(0, &identity.header())?;
        Ok(Self {
            file,
            identity,
            received: 0,
            block: Vec::with_capacity(BLOCK + SUM_LEN),
            blocks: 0,
            end: HEADER_LEN,
            synced: 0,
            chain: identity.seed(),
        })
    }

    /// Returns the zxid of the snapshot.
    pub(super) fn zxid(&self) -> Zxid {
        self.identity.zxid
    }

    /// Returns how many bytes of the snapshot have been added.
    pub(super) fn received(&self) -> u64 {
        self.received
    }

    /// Adds bytes to the snapshot.
    pub(super) fn push(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        self.received += bytes.len() as u64;
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(BLOCK - self.block.len()));
            self.block.extend_from_slice(now);
            bytes = later;
            if self.block.len() == BLOCK {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Completes the file and makes it durable.
    pub(super) fn finish(mut self) -> io::Result<()> {
        if !self.block.is_empty() {
            self.flush()?;
        }
        self.file.write_at(self.end, &self.identity.trailer(self.received, self.chain))?;
        self.file.sync_data()
    }

    fn flush(&mut self) -> io::Result<()> {
        let checksum = self.identity.block_checksum(self.blocks, &self.block);
        self.chain = crc32c_append(self.chain, &checksum.to_be_bytes());
        self.block.put_u32(checksum);
        self.file.write_at(self.end, &self.block)?;
        self.end += self.block.len() as u64;
        self.blocks += 1;
        self.block.clear();
        if self.end - self.synced >= SYNC_DISTANCE {
            self.file.sync_data()?;
            self.file.evict(self.synced);
            self.synced = self.end;
        }
        Ok(())
    }
}

impl SnapshotReader {
    /// Opens a snapshot file. Returns `None` if header, trailer or length do not match `identity`.
    pub(super) fn open(file: Arc<dyn File>, identity: SnapshotIdentity) -> io::Result<Option<Self>> {
        let mut header = [0; HEADER_LEN as usize];
        let mut trailer = [0; TRAILER_LEN as usize];
        let Some(trailer_at) = file.len()?.checked_sub(TRAILER_LEN) else { return Ok(None) };
        file.read_at(0, &mut header)?;
        file.read_at(trailer_at, &mut trailer)?;
        let mut fields = &trailer[..];
        fields.advance(36);
        let len = fields.get_u64();
        let chain = fields.get_u32();
        let whole = header[..] == identity.header()[..]
            && trailer[..] == identity.trailer(len, chain)[..]
            && trailer_at == HEADER_LEN.saturating_add(len).saturating_add(sums_len(len));
        Ok(whole.then_some(Self { file, identity, len }))
    }

    /// Reads the whole file, and returns whether all checksums match.
    pub(super) fn verify(&self, uses_threads: bool) -> io::Result<bool> {
        let mut workers = Workers::new(uses_threads);
        let mut parts = Vec::new();
        for first in (0..self.blocks()).step_by(BLOCKS_PER_JOB as usize) {
            let reader = self.clone();
            let end = self.blocks().min(first + BLOCKS_PER_JOB);
            let len = (end - first) as usize * BLOCK;
            parts.extend(workers.push(len, move || reader.checksums(first..end, |_| true)));
        }
        let sums: Option<Vec<_>> = parts.into_iter().chain(workers).collect::<io::Result<_>>()?;
        sums.map_or(Ok(false), |sums| self.has_checksums(&sums.concat()))
    }

    /// Like [`verify`](Self::verify), but evicts the file from the page cache as it goes. If `is_wanted` returns
    /// `false`, stops and returns `false`.
    pub(super) fn verify_while(&self, is_wanted: impl Fn() -> bool) -> io::Result<bool> {
        let sums = self.checksums(0..self.blocks(), |offset| {
            if offset.is_multiple_of(SYNC_DISTANCE) {
                self.file.evict(offset);
            }
            is_wanted()
        })?;
        sums.map_or(Ok(false), |sums| self.has_checksums(&sums))
    }

    fn blocks(&self) -> u64 {
        self.len.div_ceil(BLOCK as u64)
    }

    /// Returns the checksums of these blocks, or `None` if one does not match. Calls `may_read` with the offset of each block
    /// before reading the block, and gives up if the call returns `false`.
    fn checksums(&self, blocks: Range<u64>, may_read: impl Fn(u64) -> bool) -> io::Result<Option<Vec<u8>>> {
        let mut sums = Vec::new();
        let mut buffer = Vec::new();
        for block in blocks {
            if !may_read(block * BLOCK as u64) {
                return Ok(None);
            }
            let Some((_, sum)) = self.block(block, &mut buffer)? else { return Ok(None) };
            sums.extend_from_slice(sum);
        }
        Ok(Some(sums))
    }

    /// Returns whether the trailer belongs to blocks with these checksums.
    fn has_checksums(&self, sums: &[u8]) -> io::Result<bool> {
        let mut sum = [0; 4];
        let at = HEADER_LEN + self.len + sums_len(self.len) + SUM_AT;
        let chain = crc32c_append(self.identity.seed(), sums);
        Ok(self.file.read_at(at, &mut sum)? == 4 && u32::from_be_bytes(sum) == chain)
    }

    /// Returns the length of the snapshot in bytes, without headers and checksums.
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Returns at most `limit` bytes from `offset` on, or `None` if one of their blocks is damaged.
    pub(super) fn read(&self, offset: u64, limit: usize) -> io::Result<Option<SnapshotChunk>> {
        let end = self.len.min(offset.saturating_add(limit as u64));
        let mut bytes = Vec::with_capacity((end - offset) as usize);
        let mut at = offset;
        let mut buffer = Vec::new();
        while at < end {
            let block = at / BLOCK as u64;
            let Some((found, _)) = self.block(block, &mut buffer)? else { return Ok(None) };
            let begin = (at - block * BLOCK as u64) as usize;
            let wanted = ((end - at) as usize).min(found.len() - begin);
            bytes.extend_from_slice(found.get(begin..begin + wanted).unwrap_or_default());
            at += wanted as u64;
        }
        let zxid = self.identity.zxid;
        Ok(Some(SnapshotChunk { zxid, offset, bytes: Bytes::from(bytes), last: end == self.len }))
    }

    /// Reads a block into `bytes`. Returns its content and its checksum, or `None` if it is damaged.
    fn block<'a>(&self, number: u64, bytes: &'a mut Vec<u8>) -> io::Result<Option<(&'a [u8], &'a [u8])>> {
        let begin = number * BLOCK as u64;
        let len = (self.len - begin).min(BLOCK as u64) as usize;
        bytes.resize(len + SUM_LEN, 0);
        let at = HEADER_LEN + begin + number * SUM_LEN as u64;
        if self.file.read_at(at, bytes)? < bytes.len() {
            return Ok(None);
        }
        let (content, sum) = bytes.split_at(len);
        Ok((sum == self.identity.block_checksum(number, content).to_be_bytes()).then_some((content, sum)))
    }
}

impl SnapshotIdentity {
    fn seed(&self) -> u32 {
        let seed = crc32c(&self.cluster.number().to_be_bytes());
        let seed = crc32c_append(seed, &self.server.number().to_be_bytes());
        crc32c_append(seed, &self.zxid.as_u64().to_be_bytes())
    }

    fn block_checksum(&self, number: u64, bytes: &[u8]) -> u32 {
        crc32c_append(crc32c_append(self.seed(), &number.to_be_bytes()), bytes)
    }

    fn header(&self) -> Vec<u8> {
        let mut bytes = self.fields(KIND);
        bytes.put_u32(crc32c(&bytes));
        bytes
    }

    fn trailer(&self, len: u64, chain: u32) -> Vec<u8> {
        let mut bytes = self.fields(END);
        bytes.put_u64(len);
        bytes.put_u32(chain);
        bytes.put_u32(crc32c(&bytes));
        bytes
    }

    fn fields(&self, kind: [u8; 7]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(TRAILER_LEN as usize);
        put_start(&mut bytes, kind);
        bytes.put_u64(self.cluster.number());
        bytes.put_u64(self.server.number());
        bytes.put_u64(self.zxid.as_u64());
        bytes
    }
}

/// Returns the total length of the block checksums for a snapshot of `len` bytes.
fn sums_len(len: u64) -> u64 {
    len.div_ceil(BLOCK as u64) * SUM_LEN as u64
}

/// Returns the name of the file of the snapshot at `zxid`.
pub(super) fn snapshot_name(zxid: Zxid) -> String {
    format!("{PREFIX}{:016x}", zxid.as_u64())
}

/// Returns the file name for a snapshot that a leader sent. The file is renamed when the log is reset to that snapshot.
pub(super) fn received_name(zxid: Zxid) -> String {
    format!("{}{RECEIVED}", snapshot_name(zxid))
}

/// Parses the file name of a snapshot that a leader sent, and returns the snapshot's zxid.
pub(super) fn received_zxid(name: &str) -> Option<Zxid> {
    snapshot_zxid(name.strip_suffix(RECEIVED)?)
}

/// Returns the zxid of the snapshot whose file has this name.
pub(super) fn snapshot_zxid(name: &str) -> Option<Zxid> {
    let zxid = Zxid::from_u64(u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?);
    (snapshot_name(zxid) == name).then_some(zxid)
}
