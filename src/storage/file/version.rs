//! The prefix of every segment, snapshot and control file block. Its layout is the same in all versions:
//!
//! | bytes | field |
//! |---|---|
//! | 0..7 | the kind of file |
//! | 7 | the version of its format |
//! | 8..12 | CRC32C of bytes 0..8, big-endian |
//!
//! The fixed layout lets a program distinguish a file of a newer version from a damaged one. All files of a directory share
//! one version.

use bytes::BufMut as _;
use crc32c::crc32c;

use crate::types::VersionRange;

/// The versions that this program reads.
pub(super) const READABLE: VersionRange = VersionRange::new(3, 3);
/// The version that this program writes. The previous release reads it as well, so that a server can always be
/// downgraded to that release.
const WRITTEN: u8 = 3;

/// The length of the prefix, in bytes.
pub(super) const START_LEN: usize = 12;

/// Appends the prefix for a file of this kind.
pub(super) fn put_start(bytes: &mut Vec<u8>, kind: [u8; 7]) {
    let start = bytes.len();
    bytes.put_slice(&kind);
    bytes.put_u8(WRITTEN);
    bytes.put_u32(crc32c(bytes.get(start..).unwrap_or_default()));
}

/// Returns the bytes after the prefix, or `None` if the prefix is damaged, names another kind of file, or has a version
/// that this program does not read.
pub(super) fn strip_start(bytes: &[u8], kind: [u8; 7]) -> Option<&[u8]> {
    let is_readable = version(bytes).is_some_and(|version| READABLE.contains(version));
    if is_readable && bytes.starts_with(&kind) { bytes.get(START_LEN..) } else { None }
}

/// Returns the version of a file of any kind, or `None` if its prefix is damaged.
pub(super) fn version(bytes: &[u8]) -> Option<u16> {
    let (kind, rest) = bytes.split_first_chunk::<8>()?;
    let [.., version] = kind;
    (rest.first_chunk() == Some(&crc32c(kind).to_be_bytes())).then_some(u16::from(*version))
}
