use std::sync::Arc;

use super::record::HEAD_LEN;
use super::scan::{SegmentReader, Slot};
use super::segment::{SEGMENT_HEADER_LEN, segment_name, segment_seed};
use super::{FileStorageOptions, io_error};
use crate::storage::StorageError;
use crate::storage::fs::File;
use crate::storage::outline::Outline;
use crate::types::{LogEntry, Zxid};

/// The distance between entries of the sparse index, in bytes. A search scans about this much of the log.
const INDEX_INTERVAL: u64 = 64 << 10;
/// How many bytes are read at a time.
const PIECE_LEN: usize = 256 << 10;

/// The zxids in the log, and their positions in the segments. Readers share the index with the writer.
pub(super) struct Index {
    pub(super) outline: Outline,
    /// In order; never empty. The last one is written to.
    pub(super) segments: Vec<Segment>,
}

/// A segment of the log.
#[derive(Clone)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) start: Zxid,
    /// The checksum of the last record before this segment.
    pub(super) chain: u32,
    pub(super) file: Arc<dyn File>,
    /// The offset after the last durable record. The end of the file while the segment is unchecked.
    pub(super) end: u64,
    /// The zxid of the last record, while the segment is [unchecked](super::unchecked). It has no sparse index until then.
    pub(super) unchecked_to: Option<Zxid>,
    /// The zxid and offset of one record per `INDEX_INTERVAL` bytes.
    sparse_index: Vec<(Zxid, u64)>,
}

/// A range of records in one segment. It can be read without the index.
#[derive(Clone)]
pub(super) struct SegmentRange {
    pub(super) number: u64,
    file: Arc<dyn File>,
    from: u64,
    end: u64,
    pub(super) unchecked_to: Option<Zxid>,
}

/// The number of a segment, and the zxid before its first record.
#[derive(Clone, Copy, Default)]
pub(super) struct SegmentStart {
    pub(super) number: u64,
    pub(super) start: Zxid,
}

impl Segment {
    pub(super) fn new(number: u64, start: Zxid, chain: u32, file: Arc<dyn File>) -> Self {
        Self {
            number,
            start,
            chain,
            file,
            end: SEGMENT_HEADER_LEN,
            unchecked_to: None,
            sparse_index: Vec::new(),
        }
    }

    /// Adds the next record.
    pub(super) fn add_record(&mut self, zxid: Zxid, begin: u64, end: u64) {
        if self.sparse_index.last().is_none_or(|(_, last)| begin - last >= INDEX_INTERVAL) {
            self.sparse_index.push((zxid, begin));
        }
        self.end = end;
    }

    /// Removes the records from offset `end` on.
    pub(super) fn truncate(&mut self, end: u64) {
        self.sparse_index.retain(|(_, begin)| *begin < end);
        self.end = end;
    }

    /// Reads all records of an unchecked segment, and returns it with its index. `next_chain` is the checksum with which the next
    /// segment continues.
    pub(super) fn check(&self, next_chain: u32, options: &FileStorageOptions) -> Result<Self, StorageError> {
        let mut checked = Self::new(self.number, self.start, self.chain, self.file.clone());
        let mut cursor = Cursor::new(&self.range(SEGMENT_HEADER_LEN), options);
        let mut tip = self.start;
        let mut tip_chain = self.chain;
        while let Some(Record { entry, previous, chain }) = cursor.next()? {
            if previous != tip_chain || !entry.zxid.follows(tip) {
                return Err(cursor.damage("a record does not follow the one before"));
            }
            checked.add_record(entry.zxid, checked.end, cursor.at);
            tip = entry.zxid;
            tip_chain = chain;
        }
        let is_complete = Some(tip) == self.unchecked_to && tip_chain == next_chain;
        if is_complete {
            Ok(checked)
        } else {
            Err(cursor.damage("the next segment does not continue this one"))
        }
    }

    fn range(&self, from: u64) -> SegmentRange {
        SegmentRange {
            number: self.number,
            file: self.file.clone(),
            from,
            end: self.end,
            unchecked_to: self.unchecked_to,
        }
    }

    /// Returns the offset at which to start scanning for the record after `zxid`. It is the offset of that record or of
    /// an earlier one.
    fn offset_before(&self, zxid: Zxid) -> u64 {
        let count = self.sparse_index.partition_point(|(at, _)| *at <= zxid);
        let entry = count.checked_sub(1).and_then(|index| self.sparse_index.get(index));
        entry.map_or(SEGMENT_HEADER_LEN, |(_, begin)| *begin)
    }
}

impl Index {
    /// Returns the position in `segments` of the segment that contains the record of `zxid`. If no segment contains
    /// it, returns the position of the one that starts directly after `zxid`.
    pub(super) fn segment_of(&self, zxid: Zxid) -> usize {
        self.segments.partition_point(|segment| segment.start < zxid).saturating_sub(1)
    }

    /// Returns the segment that contains, or will contain, the record after `zxid`.
    pub(super) fn segment_of_next(&self, zxid: Zxid) -> SegmentStart {
        let segment = self.segments.get(self.segment_index_of_next(zxid));
        segment.map_or_else(SegmentStart::default, |segment| SegmentStart {
            number: segment.number,
            start: segment.start,
        })
    }

    fn segment_index_of_next(&self, zxid: Zxid) -> usize {
        self.segments.partition_point(|segment| segment.start <= zxid).saturating_sub(1)
    }

    /// Returns the offset after the record of `zxid`, and the checksum of that record. `zxid` must be in the segment,
    /// or be its start.
    pub(super) fn end_of(
        segment: &Segment,
        zxid: Zxid,
        options: &FileStorageOptions,
    ) -> Result<(u64, u32), StorageError> {
        if zxid == segment.start {
            return Ok((SEGMENT_HEADER_LEN, segment.chain));
        }
        let mut cursor = Cursor::new(&segment.range(segment.offset_before(zxid)), options);
        while let Some(record) = cursor.next()? {
            if record.entry.zxid == zxid {
                return Ok((cursor.at, record.chain));
            }
        }
        Err(cursor.damage("the last record to keep is missing"))
    }

    /// Returns the ranges of segments that must be read to get the entries after `after`.
    pub(super) fn ranges(&self, after: Zxid) -> Vec<SegmentRange> {
        let segments = self.segments.iter().skip(self.segment_index_of_next(after));
        segments.map(|segment| segment.range(segment.offset_before(after))).collect()
    }

    /// Like [`ranges`](Self::ranges), for one segment. Returns `None` if it is purged or unchecked.
    pub(super) fn checked_range(&self, number: u64, after: Zxid) -> Option<SegmentRange> {
        let segment = self.segments.iter().find(|segment| segment.number == number)?;
        segment.unchecked_to.is_none().then(|| segment.range(segment.offset_before(after)))
    }
}

/// Reads the entries after `after` from these ranges: at least one, then as many as fit in `limit` bytes of payload.
pub(super) fn read_ranges(
    ranges: impl Iterator<Item = Result<SegmentRange, StorageError>>,
    after: Zxid,
    limit: usize,
    options: &FileStorageOptions,
) -> Result<Vec<LogEntry>, StorageError> {
    let mut remaining = limit;
    let mut entries: Vec<LogEntry> = Vec::new();
    let mut tip = after;
    for range in ranges {
        let mut cursor = Cursor::new(&range?, options);
        while let Some(Record { entry, .. }) = cursor.next()? {
            if entry.zxid <= after {
                continue;
            }
            if !entry.zxid.follows(tip) {
                return Err(cursor.damage("a record does not follow the one before"));
            }
            if !entries.is_empty() && entry.payload.len() > remaining {
                return Ok(entries);
            }
            remaining = remaining.saturating_sub(entry.payload.len());
            tip = entry.zxid;
            // Copied, because a slice would keep the whole read buffer in memory.
            entries.push(LogEntry { payload: bytes::Bytes::copy_from_slice(&entry.payload), ..entry });
        }
    }
    Ok(entries)
}

struct Record {
    entry: LogEntry,
    /// The checksums of the record before, and of this one.
    previous: u32,
    chain: u32,
}

/// Iterates over durable records.
struct Cursor {
    reader: SegmentReader,
    seed: u32,
    number: u64,
    at: u64,
    end: u64,
    unchecked_to: Option<Zxid>,
}

impl Cursor {
    fn new(range: &SegmentRange, options: &FileStorageOptions) -> Self {
        Self {
            reader: SegmentReader::new(range.file.clone(), PIECE_LEN),
            seed: segment_seed(options.cluster, options.server, range.number),
            number: range.number,
            at: range.from,
            end: range.end,
            unchecked_to: range.unchecked_to,
        }
    }

    fn next(&mut self) -> Result<Option<Record>, StorageError> {
        if self.at + HEAD_LEN as u64 > self.end {
            return Ok(None);
        }
        let slot = self
            .reader
            .slot(self.seed, self.at)
            .map_err(io_error(|| format!("reading {}", segment_name(self.number))))?;
        let Slot::Record { head, payload, chain, end } = slot else {
            return Err(self.damage("a previously intact record is now corrupt"));
        };
        self.at = end;
        if self.unchecked_to == Some(head.zxid) {
            self.end = end;
        }
        let entry = LogEntry { zxid: head.zxid, leadership: head.leadership, payload };
        Ok(Some(Record { entry, previous: head.previous, chain }))
    }

    fn damage(&self, what: &str) -> StorageError {
        StorageError::Damaged { file: segment_name(self.number), offset: self.at, what: what.to_owned() }
    }
}
