use bytes::{Buf as _, BufMut as _};

use crate::types::VersionRange;

/// The first message on a TCP connection from a server or a client. It identifies the protocol:
///
/// | bytes | field, integers big-endian |
/// |---|---|
/// | 0..8 | magic |
/// | 8..10 | the lowest version that the sender supports |
/// | 10..12 | the highest version that the sender supports |
///
/// The other side answers with the magic, the version that both use from then on (the highest that both support), and a
/// status byte, where 0 means that the connection is accepted. The greeting and the answer have the same layout in all versions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Greeting {
    pub(crate) magic: [u8; 8],
    /// The versions that this program supports.
    pub(crate) versions: VersionRange,
}

/// The length of a greeting in bytes.
pub(crate) const GREETING_LEN: usize = 12;

/// The length of the answer in bytes.
pub(crate) const ANSWER_LEN: usize = 11;

impl Greeting {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(GREETING_LEN);
        bytes.put_slice(&self.magic);
        bytes.put_u16(self.versions.lowest);
        bytes.put_u16(self.versions.highest);
        bytes
    }

    /// Returns the versions that the other side supports, or `None` if it uses another protocol.
    pub(crate) fn decode(self, greeting: &[u8; GREETING_LEN]) -> Option<VersionRange> {
        let mut versions = greeting.strip_prefix(&self.magic)?;
        Some(VersionRange::new(versions.get_u16(), versions.get_u16()))
    }

    /// Encodes the answer to a greeting. `other` is the range of versions that the connecting side supports.
    pub(crate) fn encode_answer(self, other: VersionRange, code: u8) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(ANSWER_LEN);
        bytes.put_slice(&self.magic);
        bytes.put_u16(self.versions.common_with(other).unwrap_or(self.versions.highest));
        bytes.put_u8(code);
        bytes
    }

    /// Returns the version and the status byte of an answer, or `None` if it comes from another protocol.
    pub(crate) fn decode_answer(self, answer: &[u8; ANSWER_LEN]) -> Option<(u16, u8)> {
        let mut fields = answer.strip_prefix(&self.magic)?;
        Some((fields.get_u16(), fields.get_u8()))
    }
}
