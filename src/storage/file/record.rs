use std::io;

use bytes::{Buf as _, BufMut as _, Bytes};
use crc32c::crc32c_append;

use crate::storage::fs::File;
use crate::types::{EntryId, LeadershipId, LogEntry, Zxid};

/// The length of a record's header, in bytes.
///
/// | bytes | field |
/// |---|---|
/// | 0..4 | start mark |
/// | 4..8 | length of the payload |
/// | 8..12 | checksum of the previous record, which links the records into a chain |
/// | 12..16 | offset up to which this segment was durable when the record was written |
/// | 16..24 | zxid |
/// | 24..32 | a zxid up to which the history was known to be committed when the record was written |
/// | 32..40 | id of the leadership that proposed the entry |
/// | 40..44 | flags |
/// | 44..48 | CRC32C of the segment's identity, the record's offset and the 44 bytes above |
///
/// The header is followed by the payload, zeros up to a multiple of 8, the CRC32C of the payload (seeded with the header's
/// checksum), and the end mark. The checksums cover the segment's identity and the record's offset. So a record is invalid
/// at any other offset or in any other segment. A lost record breaks the chain. The marks and the flags are never zero. So
/// if a record has only zeros in its first or last sector, that sector was never written.
pub(super) const HEAD_LEN: usize = 48;
/// How many bytes of the header its checksum covers.
const COVERED_LEN: usize = HEAD_LEN - 4;
/// The start mark of a record.
pub(super) const MARK: u32 = 0x7152_6563;
/// The offset of every record is a multiple of this.
pub(super) const ALIGN: u64 = 8;
/// The unit that a disk writes completely or not at all, in bytes.
pub(super) const SECTOR: u64 = 512;
/// The maximum length of a payload, in bytes.
pub(super) const MAX_PAYLOAD: usize = 1 << 30;

/// A payload of this length is written from where it is. For a shorter one, a copy costs less than another system call.
const MIN_UNCOPIED_LEN: usize = 64 << 10;
/// After each write, the buffer shrinks to at most this capacity, in bytes.
const BUFFER_KEPT: usize = 4 << 20;

const TRAIL_LEN: usize = 8;
const END_MARK: u32 = 0x656E_6421;
const PLAIN: u32 = 1;
const HAS_ZERO_SECTOR: u32 = 2;

/// The header of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Head {
    pub(super) payload_len: u32,
    pub(super) previous: u32,
    pub(super) durable: u32,
    pub(super) zxid: Zxid,
    pub(super) committed: Zxid,
    pub(super) leadership: LeadershipId,
    flags: u32,
    checksum: u32,
}

impl Head {
    /// Parses the header of a record at offset `at` of a segment. `seed` is the segment's checksum seed. Returns `None`
    /// if there is no valid header.
    pub(super) fn parse(bytes: &[u8], seed: u32, at: u64) -> Option<Self> {
        let (covered, mut sum) = bytes.split_first_chunk::<COVERED_LEN>()?;
        let checksum = sum.try_get_u32().ok()?;
        let mut fields = &covered[..];
        if fields.try_get_u32().ok()? != MARK || checksum != head_checksum(seed, at, covered) {
            return None;
        }
        let payload_len = fields.try_get_u32().ok()?;
        let previous = fields.try_get_u32().ok()?;
        let durable = fields.try_get_u32().ok()?;
        let zxid = Zxid::from_u64(fields.try_get_u64().ok()?);
        let committed = Zxid::from_u64(fields.try_get_u64().ok()?);
        let leadership = LeadershipId::new(fields.try_get_u64().ok()?);
        let flags = fields.try_get_u32().ok()?;
        (payload_len as usize <= MAX_PAYLOAD).then_some(Self {
            payload_len,
            previous,
            durable,
            zxid,
            committed,
            leadership,
            flags,
            checksum,
        })
    }

    /// Returns the id of the entry.
    pub(super) const fn id(&self) -> EntryId {
        EntryId { zxid: self.zxid, leadership: self.leadership }
    }

    /// Returns the length of the whole record.
    pub(super) const fn record_len(&self) -> u64 {
        record_len(self.payload_len as usize)
    }

    /// Returns whether a sector of the payload contains only zeros. In such a record, a sector of zeros does not indicate a
    /// torn write.
    pub(super) const fn has_zero_sector(&self) -> bool {
        self.flags & HAS_ZERO_SECTOR != 0
    }

    /// Verifies `rest`, the bytes after the header. Returns the record's checksum if they are intact.
    pub(super) fn check(&self, rest: &[u8]) -> Option<u32> {
        let payload = rest.get(..self.payload_len as usize)?;
        let mut trail = rest.get(rest.len().checked_sub(TRAIL_LEN)?..)?;
        let checksum = crc32c_append(self.checksum, payload);
        (trail.try_get_u32().ok()? == checksum && trail.try_get_u32().ok()? == END_MARK).then_some(checksum)
    }
}

/// Consecutive records that are not written yet.
#[derive(Default)]
pub(super) struct Records {
    /// Everything but the long payloads.
    buffer: Vec<u8>,
    /// The long payloads, each with its place in `buffer`, and their total length.
    long: Vec<(usize, Bytes)>,
    long_len: usize,
}

impl Records {
    /// Returns the length in the file.
    pub(super) fn len(&self) -> u64 {
        (self.buffer.len() + self.long_len) as u64
    }

    /// Writes the records at offset `at`, and forgets them.
    pub(super) fn write_to(&mut self, file: &dyn File, mut at: u64) -> io::Result<()> {
        let mut write = |bytes: &[u8]| file.write_at(at, bytes).map(|()| at += bytes.len() as u64);
        let mut from = 0;
        for (place, payload) in self.long.drain(..) {
            write(self.buffer.get(from..place).unwrap_or_default())?;
            write(&payload)?;
            from = place;
        }
        write(self.buffer.get(from..).unwrap_or_default())?;
        self.long_len = 0;
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_KEPT);
        Ok(())
    }
}

/// Returns the length of a record with a payload of this length.
pub(super) const fn record_len(payload_len: usize) -> u64 {
    (HEAD_LEN + TRAIL_LEN) as u64 + (payload_len as u64).next_multiple_of(ALIGN)
}

/// Encodes `entry` as a record and appends it to `records`. `at` is the offset that the record will have in its segment. Returns
/// the record's checksum, which is stored in the next record's header.
pub(super) fn put_record(
    records: &mut Records,
    seed: u32,
    at: u64,
    previous: u32,
    durable: u32,
    committed: Zxid,
    entry: &LogEntry,
) -> u32 {
    let payload = &entry.payload[..];
    let Records { buffer, long, long_len } = records;
    let flags =
        if holds_zero_sector(at + HEAD_LEN as u64, payload) { PLAIN | HAS_ZERO_SECTOR } else { PLAIN };
    let mut covered = [0; COVERED_LEN];
    let mut fields = &mut covered[..];
    fields.put_u32(MARK);
    fields.put_u32(payload.len() as u32);
    fields.put_u32(previous);
    fields.put_u32(durable);
    fields.put_u64(entry.zxid.as_u64());
    fields.put_u64(committed.as_u64());
    fields.put_u64(entry.leadership.number());
    fields.put_u32(flags);
    let head = head_checksum(seed, at, &covered);
    buffer.put_slice(&covered);
    buffer.put_u32(head);
    if payload.len() < MIN_UNCOPIED_LEN {
        buffer.put_slice(payload);
    } else {
        long.push((buffer.len(), entry.payload.clone()));
        *long_len += payload.len();
    }
    buffer.put_bytes(0, payload.len().next_multiple_of(ALIGN as usize) - payload.len());
    let checksum = crc32c_append(head, payload);
    buffer.put_u32(checksum);
    buffer.put_u32(END_MARK);
    checksum
}

fn head_checksum(seed: u32, at: u64, fields: &[u8; COVERED_LEN]) -> u32 {
    // Each call has a fixed cost, and so has each byte outside whole words.
    #[repr(align(8))]
    struct Words([u8; 8 + COVERED_LEN]);
    let mut words = Words([0; 8 + COVERED_LEN]);
    let (offset, rest) = words.0.split_at_mut(8);
    offset.copy_from_slice(&at.to_be_bytes());
    rest.copy_from_slice(fields);
    crc32c_append(seed, &words.0)
}

/// Returns whether the payload at offset `at`, with its padding, fills a whole sector with zeros.
fn holds_zero_sector(at: u64, payload: &[u8]) -> bool {
    let skip = (at.next_multiple_of(SECTOR) - at) as usize;
    let padded_len = |part: &[u8]| part.len().next_multiple_of(ALIGN as usize);
    payload.get(skip..).is_some_and(|rest| {
        rest.chunks(SECTOR as usize)
            .any(|part| padded_len(part) == SECTOR as usize && part.iter().all(|byte| *byte == 0))
    })
}
