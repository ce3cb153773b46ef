use bytes::BytesMut;
use proptest::prelude::*;

use crate::record::frame_of;
use crate::record::tests::any_request_body;
use crate::words::WordSet;

use super::super::*;
use super::host::{Host, connect_request, request_frame};

fn options() -> ConnectionOptions {
    ConnectionOptions {
        outstanding: 3,
        extended_types: true,
        words: WordSet::ALL,
        ..ConnectionOptions::default()
    }
}

/// Feeds a stream to a connection in pieces of these lengths.
fn run(stream: &[u8], lengths: &[usize]) -> Host {
    let mut host = Host::new(options());
    let mut rest = stream;
    let mut lengths = lengths.iter().copied().cycle();
    while !rest.is_empty() {
        let (now, later) = rest.split_at(lengths.next().unwrap().clamp(1, rest.len()));
        rest = later;
        host.feed(now);
    }
    host
}

fn stream() -> impl Strategy<Value = Vec<u8>> {
    let bodies = proptest::collection::vec((any::<i32>(), any_request_body()), 0..12);
    // Sometimes one byte is wrong, or the end is missing.
    let damage = proptest::option::weighted(0.4, (any::<prop::sample::Index>(), any::<u8>()));
    (bodies, damage, proptest::option::weighted(0.2, any::<prop::sample::Index>())).prop_map(
        |(bodies, damage, cut)| {
            let mut stream = BytesMut::from(&frame_of(&connect_request())[..]);
            for (xid, body) in bodies {
                stream.extend_from_slice(&request_frame(xid, &body));
            }
            if let Some((at, byte)) = damage {
                let at = at.index(stream.len());
                stream[at] = byte;
            }
            if let Some(cut) = cut {
                stream.truncate(cut.index(stream.len()));
            }
            stream.to_vec()
        },
    )
}

proptest! {
    #[test]
    fn events_and_output_do_not_depend_on_how_the_bytes_are_split(
        stream in stream(),
        lengths in proptest::collection::vec(1..60_usize, 1..20),
    ) {
        let whole = run(&stream, &[usize::MAX]);
        let pieces = run(&stream, &lengths);
        prop_assert_eq!(&whole.events, &pieces.events);
        prop_assert_eq!(&whole.sent, &pieces.sent);
        prop_assert_eq!(whole.connection.is_closing(), pieces.connection.is_closing());
        prop_assert_eq!(whole.connection.outstanding(), pieces.connection.outstanding());
    }

    #[test]
    fn arbitrary_bytes_do_not_panic_and_no_more_is_buffered_than_arrived(
        bytes in proptest::collection::vec(any::<u8>(), 0..400),
        is_open in any::<bool>(),
        lengths in proptest::collection::vec(1..60_usize, 1..20),
    ) {
        let mut stream = if is_open { frame_of(&connect_request()).to_vec() } else { Vec::new() };
        stream.extend_from_slice(&bytes);
        let host = run(&stream, &lengths);
        prop_assert!(host.connection.buffered_len() <= stream.len());
    }

    /// Every request is answered once, in order, until the connection closes.
    #[test]
    fn replies_are_sent_in_the_order_of_the_requests(
        bodies in proptest::collection::vec(any_request_body(), 1..30),
    ) {
        let mut host = Host::open();
        let mut expected = Vec::new();
        for (number, body) in (1..).zip(&bodies) {
            host.call(number, body);
            if host.connection.is_closing() {
                expected.push(number);
                break;
            }
            expected.push(if *body == RequestBody::Ping { -2 } else { number });
        }
        let numbers: Vec<i32> = host.headers().into_iter().map(|(xid, _)| xid).collect();
        prop_assert_eq!(numbers, expected);
    }

    #[test]
    fn four_bytes_that_are_not_a_word_are_a_frame_length(bytes in any::<[u8; 4]>()) {
        prop_assume!(Word::parse(bytes).is_none());
        let mut host = Host::new(options());
        host.feed(&bytes);
        prop_assert!(host.events.is_empty() && host.sent.is_empty());
    }
}
