use bytes::{Buf as _, BufMut as _};
use crc32c::{crc32c, crc32c_append};

use super::version::{put_start, strip_start};
use crate::types::{ClusterId, ServerId, Zxid};

/// The length of a segment's header, in bytes. The first record follows it.
///
/// The header begins with the 12 bytes that every file [starts](super::version) with. Then come the cluster id, the
/// server id and the segment number (8 bytes each), and the segment's kind (4). Then come the checksum (4) and the zxid
/// (8) of the last record before the segment. A CRC32C of all these fields (4) follows, and the rest is zeros. All
/// integers are big-endian.
pub(super) const SEGMENT_HEADER_LEN: u64 = 512;

const KIND: [u8; 7] = *b"QRTLOG\0";
const COVERED_LEN: usize = 52;
const PREFIX: &str = "log-";

/// The header of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SegmentHeader {
    pub(super) cluster: ClusterId,
    pub(super) server: ServerId,
    /// Later segments have larger numbers. The number of a truncated segment may be used again after a restart.
    pub(super) number: u64,
    pub(super) kind: SegmentKind,
    /// The checksum of the last record before this segment. The header of this segment's first record repeats it.
    pub(super) chain: u32,
    /// The zxid before the first record.
    pub(super) start: Zxid,
}

/// Why a segment was created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SegmentKind {
    /// The previous segment was full.
    Continues,
    /// The segment starts the log, either in a new directory or after a reset to a snapshot. It becomes valid once the
    /// `control` file names it as the first segment.
    Begins,
}

impl SegmentHeader {
    /// Returns the bytes of the header.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SEGMENT_HEADER_LEN as usize);
        put_start(&mut bytes, KIND);
        bytes.put_u64(self.cluster.number());
        bytes.put_u64(self.server.number());
        bytes.put_u64(self.number);
        bytes.put_u32(match self.kind {
            SegmentKind::Continues => 1,
            SegmentKind::Begins => 2,
        });
        bytes.put_u32(self.chain);
        bytes.put_u64(self.start.as_u64());
        bytes.put_u32(crc32c(&bytes));
        bytes.resize(SEGMENT_HEADER_LEN as usize, 0);
        bytes
    }

    /// Parses a header. Returns `None` if it is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (covered, mut sum) = bytes.split_first_chunk::<COVERED_LEN>()?;
        let mut fields = strip_start(covered, KIND)?;
        if sum.try_get_u32().ok()? != crc32c(covered) {
            return None;
        }
        Some(Self {
            cluster: ClusterId::new(fields.try_get_u64().ok()?),
            server: ServerId::new(fields.try_get_u64().ok()?),
            number: fields.try_get_u64().ok()?,
            kind: match fields.try_get_u32().ok()? {
                1 => SegmentKind::Continues,
                2 => SegmentKind::Begins,
                _ => return None,
            },
            chain: fields.try_get_u32().ok()?,
            start: Zxid::from_u64(fields.try_get_u64().ok()?),
        })
    }
}

/// Returns the initial value of a segment's checksums. It differs between segments, so a record is valid only in the
/// segment that it was written to.
pub(super) fn segment_seed(cluster: ClusterId, server: ServerId, number: u64) -> u32 {
    let seed = crc32c(&cluster.number().to_be_bytes());
    let seed = crc32c_append(seed, &server.number().to_be_bytes());
    crc32c_append(seed, &number.to_be_bytes())
}

/// Returns the name of a segment's file.
pub(super) fn segment_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// Returns the number of the segment whose file has this name.
pub(super) fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(PREFIX)?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    (segment_name(number) == name).then_some(number)
}
