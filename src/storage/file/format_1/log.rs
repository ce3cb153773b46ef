//! The segments of the log: a header of 512 bytes, then records that are chained by their checksums, then zeros.
//!
//! A record has a head of 32 bytes, the payload, zeros up to a multiple of 8, a checksum and an end mark.

use bytes::{Buf as _, Bytes};
use crc32c::crc32c_append;

use super::control::Control;
use super::directory::{Damage, Directory, SEGMENT, checked, checksum_seed, number};
use crate::storage::StorageError;
use crate::types::Zxid;

const MAGIC: &[u8] = b"QRTLOG\0\x01";
const HEADER_LEN: usize = 512;
/// The longest segment that could be written: a header and one record with a payload of 1 GiB.
const MAX_SEGMENT_LEN: usize = HEADER_LEN + HEAD_LEN + (1 << 30) + TRAIL_LEN;
const START_MARK: &[u8] = b"qRec";
const END_MARK: &[u8] = b"end!";
const HEAD_LEN: usize = 32;
const TRAIL_LEN: usize = 8;
const ALIGN: usize = 8;
/// The unit that a disk writes completely or not at all, in bytes.
const SECTOR: usize = 512;

/// An intact record.
pub(super) struct Record<'a> {
    pub(super) zxid: Zxid,
    pub(super) payload: Bytes,
    file: &'a str,
}

/// A function that receives the records in order.
pub(super) type Visit<'a> = &'a mut dyn FnMut(&Record<'_>) -> Result<(), StorageError>;

/// How far the log is intact.
#[derive(Default)]
pub(super) struct Extent {
    /// The zxid before the first record, or `None` if not even the first segment's header is intact.
    pub(super) start: Option<Zxid>,
    /// The zxid of the last intact record.
    pub(super) tip: Zxid,
    /// Damage that a power cut cannot have caused.
    pub(super) damage: Option<Damage>,
    /// Damage to the last record, which may have been acknowledged.
    pub(super) last_record_damage: Option<Damage>,
    /// The checksum of the last intact record.
    chain: u32,
}

struct Header {
    owner: [u64; 2],
    number: u64,
    /// Whether the segment starts a log, rather than continuing the previous segment.
    begins: bool,
    chain: u32,
    start: Zxid,
}

struct Head {
    payload_len: usize,
    previous: u32,
    /// The offset up to which the segment was durable when this record was written.
    durable: usize,
    zxid: Zxid,
    has_zero_sector: bool,
    checksum: u32,
}

struct Segment {
    bytes: Bytes,
    seed: u32,
    /// The offset after the last record that was read.
    end: usize,
}

/// Reads the log up to its end, or up to the first damage.
pub(super) fn scan(
    directory: &Directory<'_>,
    control: &Control,
    visit: Visit<'_>,
) -> Result<Extent, StorageError> {
    let mut files = directory.numbered(SEGMENT);
    files.retain(|(number, _)| control.first_segment.is_none_or(|first| *number >= first));
    let mut extent = Extent::default();
    let mut at_end = Damage::new("", 0, "the log's segments are missing");
    // The damage after the last record of a segment. It does not matter if the next segment continues the log.
    let mut tail = Tail::Unused;
    for (index, &(number, name)) in files.iter().enumerate() {
        let bytes = Bytes::from(directory.read(name, MAX_SEGMENT_LEN)?);
        let mut segment = Segment { bytes, seed: checksum_seed(directory.owner(), number), end: HEADER_LEN };
        let header = Header::decode(&segment.bytes);
        header.iter().try_for_each(|header| directory.check_owner(header.owner))?;
        let header = match header {
            None => Err("the header is damaged"),
            Some(header) if header.number != number => Err("the header belongs to another segment"),
            Some(_) if index == 0 && control.first_segment.is_some_and(|first| first != number) => {
                Err("an older segment is missing")
            }
            Some(header) if index > 0 && header.begins => {
                Err("the segment starts a log that was never adopted")
            }
            Some(header) => Ok(header),
        };
        match header {
            // The creation of this segment was interrupted.
            Err(_) if index > 0 && index + 1 == files.len() && segment.heads().next().is_none() => break,
            Err(what) => return Ok(extent.damaged(Damage::new(name, 0, what))),
            Ok(Header { chain, start, .. }) if index == 0 => {
                extent.start = Some(start);
                extent.tip = start;
                extent.chain = chain;
            }
            Ok(header) if (header.chain, header.start) != (extent.chain, extent.tip) => {
                let what = format!(
                    "the records end here, before {}, where the next segment continues",
                    header.start
                );
                return Ok(extent.damaged(Damage { what, ..at_end }));
            }
            Ok(_) => {}
        }
        while control.truncating != Some(extent.tip)
            && let Some((head, payload, chain)) = segment.record()
        {
            if head.previous != extent.chain || !head.zxid.follows(extent.tip) {
                let what = format!("the record of {} does not follow {}", head.zxid, extent.tip);
                return Ok(extent.damaged(Damage::new(name, segment.end, what)));
            }
            visit(&Record { zxid: head.zxid, payload, file: name })?;
            extent.tip = head.zxid;
            extent.chain = chain;
            segment.end += head.record_len();
        }
        if control.truncating == Some(extent.tip) {
            return Ok(extent);
        }
        at_end = Damage::new(name, segment.end, "");
        tail = segment.tail();
    }
    let what = match tail {
        _ if extent.start.is_none() => return Ok(extent.damaged(at_end)),
        Tail::DamagedInMiddle => "a record is damaged or missing, and intact records follow".to_owned(),
        Tail::DamagedLastRecord => {
            let what = "the last record is damaged, and it may have been acknowledged".to_owned();
            return Ok(Extent { last_record_damage: Some(Damage { what, ..at_end }), ..extent });
        }
        Tail::Unused if extent.tip < control.floor => {
            format!("the log ends at {}, but it previously reached {}", extent.tip, control.floor)
        }
        Tail::Unused => return Ok(extent),
    };
    Ok(extent.damaged(Damage { what, ..at_end }))
}

/// Returns whether `name` is a segment that starts with a record in format 1.
pub(super) fn has_records(directory: &Directory<'_>, name: &str) -> Result<bool, StorageError> {
    let Some(number) = number(name, SEGMENT) else { return Ok(false) };
    let bytes = Bytes::from(directory.read(name, HEADER_LEN + HEAD_LEN)?);
    let is_written = bytes.iter().skip(HEADER_LEN).any(|byte| *byte != 0);
    let segment = Segment { bytes, seed: checksum_seed(directory.owner(), number), end: HEADER_LEN };
    // Either the header or the record may be damaged.
    Ok((is_written && Header::decode(&segment.bytes).is_some()) || segment.head(HEADER_LEN).is_some())
}

/// What follows the last intact record of a segment.
#[derive(Clone, Copy)]
enum Tail {
    /// Zeros, or fragments of a write that never finished and so was never acknowledged.
    Unused,
    DamagedLastRecord,
    DamagedInMiddle,
}

impl Record<'_> {
    /// Returns the error for an intact record whose payload cannot be translated.
    pub(super) fn unconvertible(&self, directory: &Directory<'_>, what: impl ToString) -> StorageError {
        let what = format!("the entry {}: {}", self.zxid, what.to_string());
        StorageError::Unconvertible { file: directory.fs.display(self.file), what }
    }
}

impl Extent {
    fn damaged(self, damage: Damage) -> Self {
        Self { damage: Some(damage), ..self }
    }
}

impl Header {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = checked(bytes, MAGIC, 48, 0)?;
        Some(Self {
            owner: [fields.try_get_u64().ok()?, fields.try_get_u64().ok()?],
            number: fields.try_get_u64().ok()?,
            begins: fields.try_get_u32().ok()? == 2,
            chain: fields.try_get_u32().ok()?,
            start: Zxid::from_u64(fields.try_get_u64().ok()?),
        })
    }
}

impl Head {
    const fn record_len(&self) -> usize {
        HEAD_LEN + self.payload_len.next_multiple_of(ALIGN) + TRAIL_LEN
    }
}

impl Segment {
    /// Returns the head at offset `at`, if it is intact.
    fn head(&self, at: usize) -> Option<Head> {
        let bytes = self.bytes.get(at..).filter(|bytes| bytes.starts_with(START_MARK))?;
        let seed = crc32c_append(self.seed, &(at as u64).to_be_bytes());
        let mut fields = checked(bytes, START_MARK, HEAD_LEN - 4, seed)?;
        Some(Head {
            payload_len: fields.try_get_u32().ok().filter(|len| *len <= 1 << 30)? as usize,
            previous: fields.try_get_u32().ok()?,
            durable: fields.try_get_u32().ok()? as usize,
            zxid: Zxid::from_u64(fields.try_get_u64().ok()?),
            has_zero_sector: fields.try_get_u32().ok()? & 2 != 0,
            checksum: bytes.get(HEAD_LEN - 4..)?.try_get_u32().ok()?,
        })
    }

    /// Returns the intact heads from `end` on, with their offsets.
    fn heads(&self) -> impl Iterator<Item = (usize, Head)> {
        (self.end..self.bytes.len()).step_by(ALIGN).filter_map(|at| Some((at, self.head(at)?)))
    }

    /// Returns the head, the payload and the checksum of the record at `end`, if it is intact.
    fn record(&self) -> Option<(Head, Bytes, u32)> {
        let head = self.head(self.end)?;
        let (body, trail) =
            self.bytes.get(self.end..)?.get(HEAD_LEN..head.record_len())?.split_last_chunk()?;
        let payload = body.get(..head.payload_len)?;
        let checksum = crc32c_append(head.checksum, payload);
        let trail: &[u8; TRAIL_LEN] = trail;
        let is_intact = trail.strip_suffix(END_MARK) == Some(&checksum.to_be_bytes());
        is_intact.then(|| (head, self.bytes.slice_ref(payload), checksum))
    }

    /// Classifies the bytes from `end` on, where there is no intact record.
    ///
    /// Records were written over zeros. So a power cut tore a record if one of its sectors, or its end, is zeros. The
    /// exception is a record that a later one shows to have been durable.
    fn tail(&self) -> Tail {
        let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
        let rest = self.bytes.get(self.end..).unwrap_or_default();
        if is_zero(rest) {
            return Tail::Unused;
        }
        let head = self.head(self.end);
        let is_torn = rest.get(..head.as_ref().map_or(HEAD_LEN, Head::record_len)).is_none_or(|record| {
            let (first, others) = record.split_at(record.len().min(SECTOR - self.end % SECTOR));
            let mut sectors = others.chunks(SECTOR);
            is_zero(first)
                || record.ends_with(&[0; 4])
                || sectors.next_back().is_some_and(is_zero)
                || (head.is_none_or(|head| !head.has_zero_sector) && sectors.any(is_zero))
        });
        if self.heads().any(|(at, head)| head.durable > self.end || (at > self.end && !is_torn)) {
            Tail::DamagedInMiddle
        } else if is_torn {
            Tail::Unused
        } else {
            Tail::DamagedLastRecord
        }
    }
}
