//! Input of ZooKeeper's client protocol.

use bytes::{Bytes, BytesMut};
use quorate::Stat;
use quorate_zookeeper::record::{
    ConnectRequest, ConnectResponse, Decoder, MultiResponse, OpCode, Record, ReplyHeader, RequestBody,
    RequestHeader, SetWatches2, WatcherEvent, WhoAmIResponse,
};

use crate::node::Host;

/// The numbers of all operations, and some invalid ones.
const OPS: &[i32] = &[
    1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 14, 15, 16, 17, 18, 19, 21, 22, 100, 101, 102, 103, 104, 105, 106,
    107, -11, 0, 13, 20, 99, -1, -10,
];

/// Decodes a record. If that succeeds, encoding and decoding it again must give the same record.
pub(crate) fn record(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let bytes = Bytes::copy_from_slice(rest);
    match *kind as usize {
        0 => round_trip::<ConnectRequest>(&bytes),
        1 => round_trip::<ConnectResponse>(&bytes),
        2 => round_trip::<RequestHeader>(&bytes),
        3 => round_trip::<ReplyHeader>(&bytes),
        4 => round_trip::<MultiResponse>(&bytes),
        5 => round_trip::<WatcherEvent>(&bytes),
        6 => round_trip::<WhoAmIResponse>(&bytes),
        7 => round_trip::<Stat>(&bytes),
        8 => round_trip::<SetWatches2>(&bytes),
        kind => {
            let op = OpCode::new(OPS[kind % OPS.len()]);
            let Ok(body) = RequestBody::decode(op, &mut Decoder::new(bytes)) else { return };
            let mut again = BytesMut::new();
            body.encode(&mut again);
            assert_eq!(RequestBody::decode(op, &mut Decoder::new(again.freeze())), Ok(body));
        }
    }
}

/// Passes a stream to a connection at once, and to another one in pieces. Both must have the same events and output, buffer no more
/// than they received, and send complete frames.
///
/// The first byte of `input` is the length of a piece.
pub(crate) fn connection(input: &[u8]) {
    let Some((cut, stream)) = input.split_first() else { return };
    let mut whole = Host::new();
    whole.feed(stream);
    let mut pieces = Host::new();
    for piece in stream.chunks(usize::from(*cut).max(1)) {
        pieces.feed(piece);
        assert!(pieces.connection.buffered_len() <= stream.len(), "more is buffered than was received");
    }
    assert_eq!(whole.events, pieces.events);
    assert_eq!(whole.sent, pieces.sent);
    assert_eq!(whole.connection.is_closing(), pieces.connection.is_closing());
    if whole.had_session {
        let mut rest = &whole.sent[..];
        while let Some((length, later)) = rest.split_first_chunk::<4>() {
            let length = u32::from_be_bytes(*length) as usize;
            rest = later.get(length..).expect("the frame is complete");
        }
        assert!(rest.is_empty());
    }
}

fn round_trip<T: Record + PartialEq + std::fmt::Debug>(bytes: &Bytes) {
    let Ok(record) = T::decode(&mut Decoder::new(bytes.clone())) else { return };
    let mut again = BytesMut::new();
    record.encode(&mut again);
    assert!(again.len() >= T::MIN_LEN, "shorter than `MIN_LEN`");
    assert_eq!(T::decode(&mut Decoder::new(again.freeze())).as_ref(), Ok(&record));
}
