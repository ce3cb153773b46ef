//! The bytes to send to a client. Long lists and large data are encoded piece by piece while they are sent.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use quorate::types::ChildNames;

use crate::record::put_length;

/// How many bytes of a [`LongBody`] are encoded at once.
const PIECE_LEN: usize = 64 << 10;

/// A connection's unsent output, or the content of one frame under construction. Znode data or a list of children that
/// is longer than `PIECE_LEN` is copied piece by piece while it is sent. Until then, it shares its memory with the
/// tree. Encoding a million names or megabytes of data at once would take milliseconds and use a lot of memory.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// The next bytes to send.
    next: BytesMut,
    /// The output to send after `next`. Each pair is a long body that still needs encoding, followed by bytes that are
    /// ready to send.
    rest: VecDeque<(LongBody, BytesMut)>,
    /// The encoded length of `rest`, in bytes.
    rest_len: usize,
}

/// A part of a reply that is too long to encode in one piece: the names of a znode's children, or a znode's data.
#[derive(Debug)]
pub(super) enum LongBody {
    /// The names, and how many of their blocks are already encoded.
    Names { names: ChildNames, encoded_blocks: usize },
    /// The data, without the bytes that are encoded already.
    Data(Bytes),
}

impl Output {
    /// Returns the number of bytes to send.
    pub(super) fn len(&self) -> usize {
        self.next.len() + self.rest_len
    }

    /// Returns the next bytes to send, or an empty buffer if everything is sent.
    pub(super) fn next(&mut self) -> &mut BytesMut {
        while self.next.is_empty()
            && let Some((body, after)) = self.rest.front_mut()
        {
            if body.encode_piece(&mut self.next) {
                self.next.extend_from_slice(after);
                self.rest.pop_front();
            }
            self.rest_len -= self.next.len();
        }
        &mut self.next
    }

    /// Appends bytes that `encode` writes.
    pub(super) fn push(&mut self, encode: impl FnOnce(&mut BytesMut)) {
        let Some((_, last)) = self.rest.back_mut() else { return encode(&mut self.next) };
        let before = last.len();
        encode(last);
        self.rest_len += last.len() - before;
    }

    /// Appends a length prefix (the number of names or bytes), and then the long body.
    pub(super) fn push_body(&mut self, body: LongBody) {
        let (count, len) = match &body {
            LongBody::Names { names, .. } => (names.len(), names.encoded_len()),
            LongBody::Data(data) => (data.len(), data.len()),
        };
        self.push(|output| put_length(output, count));
        self.rest_len += len;
        self.rest.push_back((body, BytesMut::new()));
    }

    /// Appends a frame with this content.
    pub(super) fn push_frame(&mut self, content: Self) {
        self.push(|output| {
            put_length(output, content.len());
            output.extend_from_slice(&content.next);
        });
        self.rest_len += content.rest_len;
        self.rest.extend(content.rest);
    }
}

impl LongBody {
    /// Wraps `names` in a `LongBody`. Returns `None` if they are short enough to encode in one piece.
    pub(super) fn names(names: &ChildNames) -> Option<Self> {
        let is_long = names.encoded_len() > PIECE_LEN;
        is_long.then(|| Self::Names { names: names.clone(), encoded_blocks: 0 })
    }

    /// Wraps `data` in a `LongBody`. Returns `None` if it is short enough to encode in one piece.
    pub(super) fn data(data: Option<&Bytes>) -> Option<Self> {
        data.filter(|data| data.len() > PIECE_LEN).cloned().map(Self::Data)
    }

    /// Appends the next piece. Returns whether it is the last one.
    fn encode_piece(&mut self, output: &mut BytesMut) -> bool {
        match self {
            Self::Names { names, encoded_blocks } => {
                for block in names.blocks(*encoded_blocks) {
                    if output.len() >= PIECE_LEN {
                        return false;
                    }
                    output.extend_from_slice(block);
                    *encoded_blocks += 1;
                }
                true
            }
            Self::Data(data) => {
                output.extend_from_slice(&data.split_to(PIECE_LEN.min(data.len())));
                data.is_empty()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate::types::Stat;

    use super::*;
    use crate::record::tests::stat;
    use crate::record::{Children2Response, DataResponse, ErrorResponse, Record, encode_frame};

    /// Sends everything. Checks that the pieces are short and the length is right.
    fn send(output: &mut Output) -> Vec<u8> {
        let mut sent = Vec::new();
        while output.len() > 0 {
            let len = output.len();
            let piece = std::mem::take(output.next());
            assert!(!piece.is_empty() && piece.len() < 2 * PIECE_LEN, "{}", piece.len());
            assert_eq!(output.len(), len - piece.len());
            sent.extend(piece);
        }
        assert!(output.next().is_empty());
        sent
    }

    fn frame_of(body: LongBody, stat: &Stat) -> Output {
        let mut frame = Output::default();
        frame.push_body(body);
        frame.push(|output| stat.encode(output));
        frame
    }

    #[test]
    fn long_bodies_are_encoded_in_pieces_while_they_are_sent() {
        let names: ChildNames = (0..20_000).map(|child| format!("child-{child}")).collect();
        let data: Bytes = (0..200_000_u32).map(|index| index.to_be_bytes()[3]).collect();
        let stat = stat();
        let error = ErrorResponse { err: 3 };

        let mut expected = BytesMut::new();
        encode_frame(&mut expected, |output| {
            Children2Response { children: names.clone(), stat }.encode(output);
        });
        encode_frame(&mut expected, |output| error.encode(output));
        encode_frame(&mut expected, |output| DataResponse { data: Some(data.clone()), stat }.encode(output));

        let mut output = Output::default();
        output.push_frame(frame_of(LongBody::names(&names).unwrap(), &stat));
        output.push(|output| encode_frame(output, |output| error.encode(output)));
        output.push_frame(frame_of(LongBody::data(Some(&data)).unwrap(), &stat));
        assert_eq!(output.len(), expected.len());
        assert!(send(&mut output) == expected);
    }
}
