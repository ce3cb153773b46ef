//! Encodes a frame without copying its long payloads.

use std::iter::Peekable;

use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use bytes::{BufMut as _, Bytes, BytesMut};
use serde::Serialize;

use super::{CodecError, HEADER_LEN, MAGIC, MAX_BODY_LEN, MIN_SHARED_LEN, config};

/// Returns parts that together are the result of [`encode_frame`](super::encode_frame), or `None` if no payload is long. `payloads`
/// are the byte fields of the record, in order. The long ones become parts of their own.
pub(crate) fn encode_frame_parts<'a, T: Serialize>(
    record: &T,
    payloads: impl Iterator<Item = &'a Bytes>,
) -> Option<Result<Vec<Bytes>, CodecError>> {
    let mut long = payloads.filter(|payload| payload.len() >= MIN_SHARED_LEN).peekable();
    long.peek()?;
    let mut writer = PartsWriter { long, parts: Vec::new(), rest: BytesMut::new() };
    let written = bincode::serde::encode_into_writer(record, &mut writer, config());
    Some(written.map_err(|error| CodecError::Encode(error.to_string())).and_then(|()| writer.finish()))
}

struct PartsWriter<I: Iterator> {
    /// The long payloads that were not written yet.
    long: Peekable<I>,
    parts: Vec<Bytes>,
    /// What was written after the last part.
    rest: BytesMut,
}

impl<I: Iterator> PartsWriter<I> {
    fn end_part(&mut self) {
        if !self.rest.is_empty() {
            self.parts.push(self.rest.split().freeze());
        }
    }

    /// Returns the parts, with the header before them.
    fn finish(mut self) -> Result<Vec<Bytes>, CodecError> {
        self.end_part();
        frame_of_parts(self.parts)
    }
}

/// Puts the header of a frame before the parts of its body.
pub(crate) fn frame_of_parts(mut parts: Vec<Bytes>) -> Result<Vec<Bytes>, CodecError> {
    let len = parts.iter().map(Bytes::len).sum();
    if len > MAX_BODY_LEN {
        return Err(CodecError::TooLong(len));
    }
    let mut header = BytesMut::with_capacity(HEADER_LEN);
    header.put_slice(&MAGIC);
    header.put_u32(len as u32);
    header.put_u32(parts.iter().fold(0, |sum, part| crc32c::crc32c_append(sum, part)));
    parts.insert(0, header.freeze());
    Ok(parts)
}

impl<'a, I: Iterator<Item = &'a Bytes>> Writer for PartsWriter<I> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        match self.long.next_if(|payload| std::ptr::eq(&payload[..], bytes)) {
            Some(payload) => {
                self.end_part();
                self.parts.push(payload.clone());
            }
            None => self.rest.extend_from_slice(bytes),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::super::{decode_frame_of_batch, encode_frame};
    use super::*;
    use crate::types::{LeadershipId, LogEntry, Zxid};

    fn entries(lens: &[usize]) -> Vec<LogEntry> {
        let zxid = Zxid::ZERO;
        let leadership = LeadershipId::new(1);
        lens.iter().map(|len| LogEntry { zxid, leadership, payload: vec![*len as u8; *len].into() }).collect()
    }

    fn parts_of(entries: &Vec<LogEntry>) -> Option<Result<Vec<Bytes>, CodecError>> {
        encode_frame_parts(entries, entries.iter().map(|entry| &entry.payload))
    }

    #[test]
    fn parts_are_the_frame_and_share_its_long_payloads() {
        let entries = entries(&[5, 100_001, 100_002, 0, 100_003]);
        let parts = parts_of(&entries).unwrap().unwrap();
        assert_eq!(parts.concat(), encode_frame(&entries).unwrap());
        let is_shared = |entry: &LogEntry| parts.iter().any(|part| part.as_ptr() == entry.payload.as_ptr());
        assert_eq!(Vec::from_iter(entries.iter().map(is_shared)), [false, true, true, false, true]);
    }

    #[test]
    fn only_long_payloads_within_the_limit_give_parts() {
        assert_eq!(parts_of(&entries(&[1_000; 100])), None);
        assert_matches!(parts_of(&entries(&[MAX_BODY_LEN])), Some(Err(CodecError::TooLong(_))));
    }

    #[test]
    fn short_payloads_share_only_a_long_frame() {
        for (count, is_shared) in [(1, false), (100, true)] {
            let frame = encode_frame(&entries(&vec![1_000; count])).unwrap();
            let decoded: Vec<LogEntry> = decode_frame_of_batch(frame.clone()).unwrap();
            assert!(
                decoded
                    .iter()
                    .all(|entry| frame.as_ptr_range().contains(&entry.payload.as_ptr()) == is_shared)
            );
        }
    }
}
