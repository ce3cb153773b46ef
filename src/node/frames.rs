//! Turns the messages between servers into frames and back.

use bytes::Bytes;

use crate::codec::{self, CodecError};
use crate::peer::Message;
use crate::types::{EntryId, Zxid};
use crate::zab::{Body, ZabMessage};

/// For a proposal with fewer entries, a frame of its own is cheaper than a shared part.
const MIN_SHARED_ENTRIES: usize = 8;

/// An encoder that copies no long payload, and that encodes a proposal once for all followers.
#[derive(Debug, Default)]
pub struct FrameEncoder {
    last: Option<(ProposalId, Bytes)>,
}

/// The first and the last entry of a proposal, and its commit point. These determine its whole content.
type ProposalId = (EntryId, EntryId, Zxid);

impl FrameEncoder {
    /// Returns parts that together are the message's [frame](codec::encode_frame), or `None` if one piece is cheaper.
    pub fn encode_parts(&mut self, message: &Message) -> Option<Result<Vec<Bytes>, CodecError>> {
        if let Some(parts) = codec::encode_frame_parts(message, message.payloads()) {
            return Some(parts);
        }
        let Message::Zab(message @ ZabMessage { body: Body::Propose { entries, committed }, .. }) = message
        else {
            return None;
        };
        let id = (entries.first()?.id(), entries.last()?.id(), *committed);
        (entries.len() >= MIN_SHARED_ENTRIES).then(|| self.encode_proposal(id, message))
    }

    fn encode_proposal(&mut self, id: ProposalId, message: &ZabMessage) -> Result<Vec<Bytes>, CodecError> {
        let body = match &self.last {
            Some((last, body)) if *last == id => body,
            _ => &self.last.insert((id, codec::encode(&message.body)?)).1,
        };
        // The body comes last, so the bytes before it are the same with any other body.
        let mut start = codec::encode(&Message::Zab(ZabMessage { body: Body::Reset, ..*message }))?;
        start.truncate(start.len() - codec::encode(&Body::Reset)?.len());
        codec::frame_of_parts(vec![start, body.clone()])
    }
}

/// Decodes the frame of another server.
///
/// # Errors
///
/// Returns an error if the frame is damaged, or contains no message.
pub fn decode_message(frame: Bytes) -> Result<Message, CodecError> {
    codec::decode_frame_of_batch(frame)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::types::{LeadershipId, LogEntry};
    use crate::zab::LinkId;

    fn proposal(sequence: u64, zxids: Range<u64>, leadership: u64, committed: u64) -> Message {
        let entry = |zxid| LogEntry {
            zxid: Zxid::from_u64(zxid),
            leadership: LeadershipId::new(leadership),
            payload: format!("{leadership} {zxid}").into(),
        };
        let body =
            Body::Propose { entries: zxids.map(entry).collect(), committed: Zxid::from_u64(committed) };
        Message::Zab(ZabMessage { link: LinkId { incarnation: !sequence, number: 1 }, sequence, body })
    }

    #[test]
    fn followers_share_the_bytes_of_a_proposal_only_if_it_is_the_same() {
        let mut encoder = FrameEncoder::default();
        let mut last = Bytes::new();
        for (message, is_shared) in [
            (proposal(1, 1..20, 1, 0), false),
            (proposal(70_000, 1..20, 1, 0), true),
            (proposal(2, 1..20, 1, 5), false),
            (proposal(3, 1..21, 1, 5), false),
            (proposal(4, 2..21, 1, 5), false),
            (proposal(5, 2..21, 2, 5), false),
        ] {
            let parts = encoder.encode_parts(&message).unwrap().unwrap();
            assert_eq!(parts.concat(), codec::encode_frame(&message).unwrap());
            let body = parts.last().unwrap();
            assert_eq!(body.as_ptr() == last.as_ptr(), is_shared, "{message:?}");
            last = body.clone();
        }
    }
}
