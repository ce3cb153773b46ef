use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::record::{ALIGN, HEAD_LEN, Head, MARK, SECTOR};
use super::segment::{SEGMENT_HEADER_LEN, SegmentHeader, segment_seed};
use crate::storage::fs::File;

/// The length of a checksum, and of an end mark, in bytes.
const END_LEN: u64 = 4;

/// Reads a segment in large pieces. The bytes that it returns are slices of these pieces, not copies.
pub(super) struct SegmentReader {
    file: Arc<dyn File>,
    piece_len: usize,
    piece: Bytes,
    piece_at: u64,
}

/// What was found at one offset of a segment.
pub(super) enum Slot {
    /// A valid record.
    Record {
        head: Head,
        payload: Bytes,
        /// The checksum of the record.
        chain: u32,
        /// The offset of the next record.
        end: u64,
    },
    /// No valid record. Contains the header if the header itself is valid.
    NoRecord(Option<Head>),
}

/// What follows the last valid record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Tail {
    /// Nothing was written there.
    Clean,
    /// Fragments of the last write, which never finished and was therefore never acknowledged.
    Torn,
    /// A record that was written completely and damaged later. It may have been acknowledged.
    DamagedLastRecord,
    /// A damaged or missing record that has later records after it, and that a torn write cannot explain.
    DamagedInMiddle,
}

impl SegmentReader {
    /// Creates a reader that reads `piece_len` bytes at a time, or more if a record needs it.
    pub(super) fn new(file: Arc<dyn File>, piece_len: usize) -> Self {
        Self { file, piece_len, piece: Bytes::new(), piece_at: 0 }
    }

    /// Returns the `len` bytes at offset `at`, or fewer at the end of the file.
    pub(super) fn bytes(&mut self, at: u64, len: usize) -> io::Result<Bytes> {
        self.load(at, len).map(|range| self.piece.slice(range))
    }

    /// Like [`bytes`](Self::bytes), without the cost of a reference count.
    fn peek(&mut self, at: u64, len: usize) -> io::Result<&[u8]> {
        self.load(at, len).map(|range| self.piece.get(range).unwrap_or_default())
    }

    /// Ensures that `self.piece` holds the `len` bytes at offset `at`, reading from the file if needed. Returns their range in
    /// the piece.
    fn load(&mut self, at: u64, len: usize) -> io::Result<Range<usize>> {
        if let Some(range) = self.range_in_piece(at, len) {
            return Ok(range);
        }
        // Allocate no more than the rest of the file: most recoveries read little.
        let rest = self.file.len()?.saturating_sub(at);
        let mut piece = BytesMut::zeroed(rest.min(len.max(self.piece_len) as u64) as usize);
        let count = self.file.read_at(at, &mut piece)?;
        piece.truncate(count);
        self.piece = piece.freeze();
        self.piece_at = at;
        Ok(0..len.min(count))
    }

    fn range_in_piece(&self, at: u64, len: usize) -> Option<Range<usize>> {
        let begin = usize::try_from(at.checked_sub(self.piece_at)?).ok()?;
        let end = begin.checked_add(len)?;
        (end <= self.piece.len()).then_some(begin..end)
    }

    /// Reads the record at offset `at` of the segment. `seed` is the segment's checksum seed.
    pub(super) fn slot(&mut self, seed: u32, at: u64) -> io::Result<Slot> {
        let Some(head) = Head::parse(self.peek(at, HEAD_LEN)?, seed, at) else {
            return Ok(Slot::NoRecord(None));
        };
        let rest_len = head.record_len() as usize - HEAD_LEN;
        let rest = self.peek(at + HEAD_LEN as u64, rest_len)?;
        if rest.len() == rest_len
            && let Some(chain) = head.check(rest)
        {
            let payload = self.bytes(at + HEAD_LEN as u64, head.payload_len as usize)?;
            return Ok(Slot::Record { head, payload, chain, end: at + head.record_len() });
        }
        Ok(Slot::NoRecord(Some(head)))
    }

    /// Classifies the data from offset `at` on, where there is no valid record. `head` is the header that
    /// [`slot`](Self::slot) found there, if any.
    ///
    /// A record is always written over zeros or past the end of the file, and a disk writes whole
    /// sectors. So a record with a sector of zeros was torn by a power cut. The sync of such a record never finished, so the
    /// record was never acknowledged. A record that ends in zeros also counts as torn, in case a disk writes only part of a
    /// sector.
    ///
    /// There are two exceptions. First, if the header shows that the payload itself has a sector of zeros, only the
    /// record's first and last sectors are checked. Second, each record stores how much of the segment was durable when
    /// it was written. If a later record shows that the damaged bytes were durable, the damage is not a torn write.
    pub(super) fn classify_tail(&mut self, seed: u32, at: u64, head: Option<Head>) -> io::Result<Tail> {
        let (len, any_sector) =
            head.map_or((HEAD_LEN as u64, true), |head| (head.record_len(), !head.has_zero_sector()));
        let torn = self.has_missing_sector(at, len, any_sector)? || self.has_missing_end(at, len)?;
        let mut later = false;
        let mut proved = false;
        let anything = self.sweep(seed, at, &mut |position, head| {
            later |= position > at;
            proved |= u64::from(head.durable) > at;
        })?;
        Ok(match (anything, torn) {
            (false, _) => Tail::Clean,
            _ if proved => Tail::DamagedInMiddle,
            (true, true) => Tail::Torn,
            (true, false) if later => Tail::DamagedInMiddle,
            (true, false) => Tail::DamagedLastRecord,
        })
    }

    /// Calls `visit` for every valid record header from offset `from` on. Returns whether that part of the file has any non-zero byte.
    pub(super) fn sweep(
        &mut self,
        seed: u32,
        from: u64,
        visit: &mut dyn FnMut(u64, &Head),
    ) -> io::Result<bool> {
        let mut anything = false;
        let mut from = from;
        loop {
            let found = self.bytes(from, self.piece_len.max(SECTOR as usize))?;
            let is_zero = found.iter().all(|byte| *byte == 0);
            anything |= !is_zero;
            if !is_zero {
                for (word, index) in found.as_chunks::<{ ALIGN as usize }>().0.iter().zip(0u64..) {
                    if !word.starts_with(&MARK.to_be_bytes()) {
                        continue;
                    }
                    let position = from + index * ALIGN;
                    // Read directly from the file, so that this reader's buffer keeps the piece that is being searched.
                    let mut bytes = [0; HEAD_LEN];
                    let count = self.file.read_at(position, &mut bytes)?;
                    let head = bytes.get(..count).and_then(|bytes| Head::parse(bytes, seed, position));
                    if let Some(head) = head {
                        visit(position, &head);
                    }
                }
            }
            let words_len = found.len() as u64 / ALIGN * ALIGN;
            if words_len == 0 {
                return Ok(anything);
            }
            from += words_len;
        }
    }

    /// Returns whether the range of `len` bytes at `at` ends in `END_LEN` zeros, or extends past the end of the file.
    /// Neither a header nor a record ends in zeros.
    fn has_missing_end(&mut self, at: u64, len: u64) -> io::Result<bool> {
        let end = self.bytes(at + len - END_LEN, END_LEN as usize)?;
        Ok((end.len() as u64) < END_LEN || end.iter().all(|byte| *byte == 0))
    }

    /// Returns whether a sector of the `len` bytes at `at` is missing or contains only zeros. Checks the first and
    /// the last sector, and the sectors in between only if `any` is set.
    fn has_missing_sector(&mut self, at: u64, len: u64, any: bool) -> io::Result<bool> {
        let end = at + len;
        let mut from = at;
        while from < end {
            let to = end.min((from + 1).next_multiple_of(SECTOR));
            if any || from == at || to == end {
                let found = self.bytes(from, (to - from) as usize)?;
                if (found.len() as u64) < to - from || found.iter().all(|byte| *byte == 0) {
                    return Ok(true);
                }
            }
            from = to;
        }
        Ok(false)
    }
}

/// Returns the complete records at the start of a segment's contents. Returns an empty slice if the segment has no
/// valid header.
pub(crate) fn complete_records(segment: &[u8]) -> &[u8] {
    let Some(header) = SegmentHeader::decode(segment) else { return &[] };
    let seed = segment_seed(header.cluster, header.server, header.number);
    let end_of_record = |at: &usize| {
        let head = Head::parse(segment.get(*at..at + HEAD_LEN)?, seed, *at as u64)?;
        let end = at + head.record_len() as usize;
        head.check(segment.get(at + HEAD_LEN..end)?).map(|_| end)
    };
    let start = SEGMENT_HEADER_LEN as usize;
    let end = std::iter::successors(Some(start), end_of_record).last().unwrap_or(start);
    segment.get(start..end).unwrap_or_default()
}
