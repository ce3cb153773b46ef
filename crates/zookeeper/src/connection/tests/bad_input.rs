//! The exact answer to each kind of bad input.

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::record::{AuthPacket, MultiOp, MultiRequest, PathRequest, VersionedRequest, frame_of};
use crate::words::WordSet;
use quorate::types::Refusal;

use super::super::*;
use super::host::{Host, SESSION, connect_request, raw_frame, request_frame};

const MARSHALLING: i32 = -5;
const UNIMPLEMENTED: i32 = -6;
const BAD_ARGUMENTS: i32 = -8;
const AUTH_FAILED: i32 = -115;

fn put(fill: impl FnOnce(&mut BytesMut)) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    fill(&mut bytes);
    bytes.to_vec()
}

fn prefix(length: i32) -> Vec<u8> {
    length.to_be_bytes().to_vec()
}

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as i32).to_be_bytes(), text.as_bytes()].concat()
}

fn multi(ops: &[u8]) -> Vec<u8> {
    raw_frame(7, 14, ops).to_vec()
}

const END: [u8; 9] = [0xff, 0xff, 0xff, 0xff, 1, 0xff, 0xff, 0xff, 0xff];

#[test]
fn bad_input_within_a_session_has_an_exact_answer() {
    let stays = false;
    let closes = true;
    // Name, input, error codes of the replies, and whether the connection closes.
    let rows: Vec<(&str, Vec<u8>, Vec<i32>, bool)> = vec![
        ("a negative frame length", prefix(-1), vec![], closes),
        ("the most negative frame length", prefix(i32::MIN), vec![], closes),
        ("a frame beyond jute.maxbuffer", prefix(0x10_0000), vec![], closes),
        ("an empty frame", prefix(0), vec![], closes),
        ("a frame too short for a header", [prefix(4), prefix(1)].concat(), vec![], closes),
        ("a four-letter word in a session", b"ruok".to_vec(), vec![], closes),
        ("an unknown operation", raw_frame(7, 99, &[]).to_vec(), vec![UNIMPLEMENTED], closes),
        ("an operation of another server", raw_frame(7, 500, &[]).to_vec(), vec![UNIMPLEMENTED], closes),
        ("a check outside of a multi", raw_frame(7, 13, &[0; 8]).to_vec(), vec![UNIMPLEMENTED], closes),
        ("a notification", raw_frame(7, 0, &[]).to_vec(), vec![UNIMPLEMENTED], closes),
        ("a createSession", raw_frame(7, -10, &[0; 4]).to_vec(), vec![UNIMPLEMENTED], closes),
        ("a deleteContainer", raw_frame(7, 20, &text("/a")).to_vec(), vec![UNIMPLEMENTED], closes),
        ("a second connect request", frame_of(&connect_request()).to_vec(), vec![UNIMPLEMENTED], closes),
        ("a read without its record", raw_frame(7, 4, &[]).to_vec(), vec![MARSHALLING], stays),
        ("a write without its record", raw_frame(7, 1, &[]).to_vec(), vec![MARSHALLING], stays),
        ("a string of length -2", raw_frame(7, 4, &prefix(-2)).to_vec(), vec![MARSHALLING], stays),
        (
            "a string longer than the frame",
            raw_frame(7, 4, &prefix(i32::MAX)).to_vec(),
            vec![MARSHALLING],
            stays,
        ),
        (
            "a vector of length -2",
            raw_frame(7, 101, &[[0; 8].to_vec(), prefix(-2)].concat()).to_vec(),
            vec![MARSHALLING],
            stays,
        ),
        (
            "a vector of length 2^31 - 1 in a short frame",
            raw_frame(7, 101, &[[0; 8].to_vec(), prefix(i32::MAX)].concat()).to_vec(),
            vec![MARSHALLING],
            stays,
        ),
        ("a multi of no operations", multi(&END), vec![0], stays),
        ("a multi without an end marker", multi(&[]), vec![MARSHALLING], stays),
        (
            "a multi in a multi",
            multi(&[[0, 0, 0, 14, 0, 0, 0, 0, 0].to_vec(), END.to_vec()].concat()),
            vec![MARSHALLING],
            stays,
        ),
        (
            "a read in a multi",
            multi(&[[0, 0, 0, 4, 0, 0, 0, 0, 0].to_vec(), END.to_vec()].concat()),
            vec![MARSHALLING],
            stays,
        ),
        ("an auth packet without its record", raw_frame(-4, 100, &[]).to_vec(), vec![AUTH_FAILED], closes),
        (
            "sasl, which is not configured",
            raw_frame(7, 102, &text("token")).to_vec(),
            vec![AUTH_FAILED],
            closes,
        ),
        (
            "an unknown mode of watch",
            raw_frame(7, 106, &[text("/a"), prefix(9)].concat()).to_vec(),
            vec![MARSHALLING],
            stays,
        ),
        (
            "an unknown type of watch",
            raw_frame(7, 18, &[text("/a"), prefix(9)].concat()).to_vec(),
            vec![MARSHALLING],
            stays,
        ),
        (
            "an unknown type of watch to check",
            raw_frame(7, 17, &[text("/a"), prefix(0)].concat()).to_vec(),
            vec![MARSHALLING],
            stays,
        ),
    ];
    for (name, bytes, errors, closes) in rows {
        let mut host = Host::open();
        host.feed(&bytes);
        let codes: Vec<i32> = host.headers().into_iter().map(|(_, err)| err).collect();
        assert_eq!(codes, errors, "{name}");
        assert_eq!(host.connection.is_closing(), closes, "{name}");
        if !closes {
            host.sent.clear();
            host.call(8, &RequestBody::Ping);
            assert_eq!(host.headers(), [(xid::PING, 0)], "{name}: the connection no longer works");
        }
    }
}

#[test]
fn bad_input_before_a_session_closes_without_a_reply() {
    let rows: [(&str, Vec<u8>); 7] = [
        ("an empty frame", prefix(0)),
        ("a negative frame length", prefix(-7)),
        ("a frame too long for a connect request", prefix(2_000)),
        ("a connect request that is too short", [prefix(8), vec![0; 8]].concat()),
        (
            "a password longer than the frame",
            put(|bytes| {
                bytes.put_i32(28);
                bytes.put_bytes(0, 24);
                bytes.put_i32(i32::MAX);
            }),
        ),
        ("an unknown word", b"abcd".to_vec()),
        ("http", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
    ];
    for (name, bytes) in rows {
        let mut host = Host::new(ConnectionOptions::default());
        host.feed(&bytes);
        assert!(host.connection.is_closing(), "{name}");
        assert!(host.sent.is_empty() && host.events.is_empty(), "{name}");
    }
}

#[test]
fn only_the_received_part_of_an_unfinished_frame_is_buffered() {
    let mut host = Host::open();
    host.feed(&prefix(0xf_ffff));
    for _ in 0..100 {
        host.feed(&[0; 10]);
    }
    assert_eq!(host.connection.buffered_len(), 4 + 1_000);
    assert!(host.connection.wants_bytes());
}

#[test]
fn bytes_after_a_record_are_ignored() {
    let mut host = Host::open();
    host.feed(&raw_frame(7, 3, &[text("/a"), vec![0], b"junk".to_vec()].concat()));
    assert_eq!(host.headers(), [(7, 0)]);
}

#[test]
fn word_that_is_not_allowed_is_refused_with_a_text() {
    let mut host = Host::new(ConnectionOptions { words: WordSet::NONE, ..ConnectionOptions::default() });
    host.feed(b"mntr\n");
    assert_eq!(host.sent, b"mntr is not executed because it is not in the whitelist.\n");
    assert!(host.connection.is_closing() && host.events.is_empty());
}

#[test]
fn password_of_a_wrong_length_is_refused_as_expired_without_the_node() {
    for password in
        [None, Some(Bytes::new()), Some(Bytes::from_static(&[1; 15])), Some(Bytes::from_static(&[1; 17]))]
    {
        let mut host = Host::new(ConnectionOptions::default());
        host.feed(&frame_of(&ConnectRequest { session: SESSION, password, ..connect_request() }));
        assert_eq!(host.sent, frame_of(&ConnectResponse::expired(Some(false))).to_vec());
        assert!(host.connection.is_closing() && host.events.is_empty());
    }
}

#[test]
fn session_that_the_ensemble_does_not_have_is_refused_as_expired() {
    for reason in [CloseReason::Expired, CloseReason::OtherHistory] {
        let mut host = Host::new(ConnectionOptions::default());
        host.is_silent = true;
        let password = Some(Bytes::from_static(&[1; 16]));
        host.feed(&frame_of(&ConnectRequest {
            session: SESSION,
            password,
            read_only: None,
            ..connect_request()
        }));
        host.deliver(Delivery::Closed(reason));
        assert_eq!(host.sent, frame_of(&ConnectResponse::expired(None)).to_vec());
        assert!(host.connection.is_closing());
    }
}

#[test]
fn client_that_the_node_refuses_is_closed_without_a_reply() {
    for reason in [CloseReason::NotServing, CloseReason::Overloaded] {
        let mut host = Host::new(ConnectionOptions::default());
        host.is_silent = true;
        host.feed(&frame_of(&ConnectRequest { last_zxid_seen: i64::MAX, ..connect_request() }));
        host.deliver(Delivery::Closed(reason));
        assert!(host.sent.is_empty() && host.connection.is_closing(), "{reason:?}");
    }
}

#[test]
fn negative_numbers_in_a_connect_request_count_as_zero() {
    let mut host = Host::new(ConnectionOptions::default());
    let request = ConnectRequest { last_zxid_seen: -1, timeout: -5, password: None, ..connect_request() };
    host.feed(&frame_of(&request));
    let [ConnectionEvent::SessionRequest(request)] = &host.events[..] else { panic!("{:?}", host.events) };
    assert_eq!((request.timeout_millis, request.last_seen, &request.resume), (0, Zxid::ZERO, &None));
}

#[test]
fn failed_authentication_is_answered_and_closes_the_connection() {
    for scheme in ["bogus", "world", "auth", "super", "sasl", "x509", ""] {
        let mut host = Host::open();
        let packet = AuthPacket { kind: 0, scheme: scheme.into(), auth: Some(Bytes::from_static(b"ann:pw")) };
        host.call(xid::AUTH, &RequestBody::Auth(packet));
        assert_eq!(host.headers(), [(xid::AUTH, AUTH_FAILED)], "{scheme}");
        assert!(host.connection.is_closing(), "{scheme}");
        assert_eq!(host.connection.take_activity().auth_failed, 1, "{scheme}");
    }
}

#[test]
fn credentials_of_more_than_4_kib_are_refused() {
    for (len, code) in [(4_096, 0), (4_097, AUTH_FAILED)] {
        let mut host = Host::open();
        let auth = Some(format!("{:x<len$}", "ann:").into());
        host.call(xid::AUTH, &RequestBody::Auth(AuthPacket { kind: 0, scheme: "digest".into(), auth }));
        assert_eq!(host.headers(), [(xid::AUTH, code)]);
    }
}

#[test]
fn only_the_configured_password_makes_a_superuser() {
    let digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";
    for (super_digest, password, is_super) in
        [(None, "super:test", false), (Some(digest), "super:text", false), (Some(digest), "super:test", true)]
    {
        let options =
            ConnectionOptions { super_digest: super_digest.map(Into::into), ..ConnectionOptions::default() };
        let mut host = Host::open_with(options);
        let auth = Some(Bytes::copy_from_slice(password.as_bytes()));
        host.call(xid::AUTH, &RequestBody::Auth(AuthPacket { kind: 0, scheme: "digest".into(), auth }));
        assert_eq!(host.headers(), [(xid::AUTH, 0)]);
        let adds_super = |event: &ConnectionEvent| match event {
            ConnectionEvent::Request { request: Request::AddIdentity(identity), .. } => identity.is_super(),
            _ => false,
        };
        assert_eq!(host.events.iter().any(adds_super), is_super, "{password}");
    }
}

#[test]
fn authentication_fails_if_the_node_accepts_no_more_identities() {
    let mut host = Host::open();
    host.refusal = Some(ErrorCode::TooManyIdentities.into());
    let packet = AuthPacket { kind: 0, scheme: "digest".into(), auth: Some(Bytes::from_static(b"ann:pw")) };
    host.call(xid::AUTH, &RequestBody::Auth(packet));
    assert_eq!(host.headers(), [(xid::AUTH, AUTH_FAILED)]);
    assert!(host.connection.is_closing());
}

#[test]
fn invalid_create_flags_and_times_to_live_are_refused() {
    let create = |flags: i32| {
        put(|bytes| {
            bytes.extend_from_slice(&text("/a"));
            bytes.put_i32(-1);
            bytes.put_i32(0);
            bytes.put_i32(flags);
        })
    };
    let rows: Vec<(&str, i32, Vec<u8>, bool, i32)> = vec![
        ("flags of 7", 1, create(7), true, BAD_ARGUMENTS),
        ("negative flags", 15, create(-1), true, BAD_ARGUMENTS),
        ("createContainer with flags 9", 19, create(9), true, BAD_ARGUMENTS),
        ("a TTL mode in a plain create", 1, create(5), true, BAD_ARGUMENTS),
        ("createTTL without a TTL", 21, [create(0), vec![0xff; 8]].concat(), true, BAD_ARGUMENTS),
        (
            "a time to live on a persistent node",
            21,
            [create(0), vec![0, 0, 0, 0, 0, 0, 0, 5]].concat(),
            true,
            BAD_ARGUMENTS,
        ),
        ("a time to live of 0", 21, [create(5), vec![0; 8]].concat(), true, BAD_ARGUMENTS),
        ("a time to live below 0", 21, [create(5), vec![0xff; 8]].concat(), true, BAD_ARGUMENTS),
        (
            "a time to live of 2^40",
            21,
            [create(5), vec![0, 0, 1, 0, 0, 0, 0, 0]].concat(),
            true,
            BAD_ARGUMENTS,
        ),
        (
            "a time to live of 2^40 - 1",
            21,
            [create(6), vec![0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff]].concat(),
            true,
            0,
        ),
        (
            "TTL nodes are disabled",
            21,
            [create(5), vec![0, 0, 0, 0, 0, 0, 0, 5]].concat(),
            false,
            UNIMPLEMENTED,
        ),
    ];
    for (name, op, body, extended_types, err) in rows {
        let mut host = Host::open_with(ConnectionOptions { extended_types, ..ConnectionOptions::default() });
        host.feed(&raw_frame(7, op, &body));
        assert_eq!(host.headers(), [(7, err)], "{name}");
        assert!(!host.connection.is_closing(), "{name}");
    }
}

#[test]
fn multi_reports_an_earlier_failure_rather_than_a_later_bad_operation() {
    let mut host = Host::open();
    host.refusal = Some(Refusal { code: ErrorCode::NoNode, operation: Some(0) });
    let check = MultiOp::Check(VersionedRequest { path: "/nope".into(), version: -1 });
    let create = raw_frame(
        0,
        0,
        &put(|bytes| {
            bytes.extend_from_slice(&text("/a"));
            bytes.put_i32(-1);
            bytes.put_i32(0);
            bytes.put_i32(9);
        }),
    );
    let bad = MultiOp::Create(Record::decode(&mut Decoder::new(create.freeze().slice(12..))).unwrap());
    host.call(7, &RequestBody::Multi(MultiRequest { ops: vec![check, bad] }));
    let replies = host.replies();
    let golden = [&[0xff; 4][..], &[0], &[0xff, 0xff, 0xff, 0x9b], &[0xff, 0xff, 0xff, 0x9b]];
    let rest = [&[0xff; 4][..], &[0], &[0xff, 0xff, 0xff, 0xfe], &[0xff, 0xff, 0xff, 0xfe], &END];
    assert_eq!((replies[0].xid, replies[0].err), (7, 0));
    assert_eq!(replies[0].body, [golden.concat(), rest.concat()].concat());
}

#[test]
fn number_of_outstanding_requests_is_limited() {
    let options = ConnectionOptions { outstanding: 3, ..ConnectionOptions::default() };
    let mut host = Host::open_with(options);
    host.is_silent = true;
    let flood: Vec<u8> = (1..=10).flat_map(|number| request_frame(number, &RequestBody::WhoAmI)).collect();
    host.feed(&flood);
    assert_eq!((host.events.len(), host.connection.outstanding()), (3, 3));
    assert!(!host.connection.wants_bytes());
    for tag in 0..10 {
        host.reply(tag, Ok(quorate::peer::Answer::Identities(Vec::new())));
    }
    let expected: Vec<(i32, i32)> = (1..=10).map(|number| (number, 0)).collect();
    assert_eq!(host.headers(), expected);
    assert!(host.connection.wants_bytes());
}

#[test]
fn no_more_requests_are_processed_while_too_much_output_is_unsent() {
    let options = ConnectionOptions { unsent_len: 100, outstanding: 2, ..ConnectionOptions::default() };
    let mut host = Host::open_with(options);
    host.is_silent = true;
    let sync = RequestBody::Sync(PathRequest { path: "/".repeat(200).into() });
    let done = |tag| {
        let client = quorate::types::ClientId::new(1);
        let result = Ok(quorate::peer::Answer::Done);
        Delivery::Reply(Reply { client, tag, zxid: Zxid::ZERO, result })
    };
    let flood = [1, 2, 3].map(|number| request_frame(number, &sync)).concat();
    host.connection.handle_bytes(Time::ZERO, &flood);
    assert_eq!(host.connection.outstanding(), 2);
    host.connection.handle_delivery(Time::ZERO, done(0));
    // The third request has arrived, and fewer than two are outstanding. But too much output is unsent.
    assert_eq!(host.connection.outstanding(), 1);
    assert!(!host.connection.wants_bytes());
    host.connection.handle_delivery(Time::ZERO, done(1));
    host.connection.handle_sent(Time::ZERO);
    assert_eq!(host.connection.outstanding(), 0);
    host.connection.output().clear();
    host.connection.handle_sent(Time::ZERO);
    assert_eq!(host.connection.outstanding(), 1);
    assert!(host.connection.wants_bytes());
}

#[test]
fn total_length_of_outstanding_requests_is_limited() {
    let options = ConnectionOptions { outstanding_len: 1_000, ..ConnectionOptions::default() };
    let mut host = Host::open_with(options);
    host.is_silent = true;
    let sync = RequestBody::Sync(PathRequest { path: "/".repeat(600).into() });
    let flood: Vec<u8> = (1..=5).flat_map(|number| request_frame(number, &sync)).collect();
    host.feed(&flood);
    assert_eq!(host.connection.outstanding(), 2);
    assert!(!host.connection.wants_bytes());
    for tag in 0..5 {
        host.reply(tag, Ok(quorate::peer::Answer::Done));
    }
    assert_eq!(host.headers().len(), 5);
    assert!(host.connection.wants_bytes());
}

#[test]
fn multi_of_small_operations_counts_with_its_size_in_memory() {
    let check = MultiOp::Check(VersionedRequest { path: "/".into(), version: -1 });
    let multi = RequestBody::Multi(MultiRequest { ops: vec![check; 1_000] });
    let mut host = Host::open();
    host.is_silent = true;
    host.feed(&request_frame(1, &multi));
    assert!(host.connection.outstanding_len() > 1_000 * size_of::<quorate::types::Write>());
}

#[test]
fn requests_before_an_invalid_frame_are_still_answered() {
    let mut host = Host::open();
    host.is_silent = true;
    let mut bytes = request_frame(1, &RequestBody::Ping).to_vec();
    bytes.extend_from_slice(&prefix(-1));
    bytes.extend_from_slice(&request_frame(2, &RequestBody::Ping));
    host.feed(&bytes);
    assert!(!host.connection.is_closing() && !host.connection.wants_bytes());
    host.reply(0, Ok(quorate::peer::Answer::Done));
    assert_eq!(host.headers(), [(xid::PING, 0)]);
    assert!(host.connection.is_closing());
}

#[test]
fn debug_output_shows_no_credentials() {
    let mut host = Host::open();
    let packet =
        AuthPacket { kind: 0, scheme: "digest".into(), auth: Some(Bytes::from_static(b"ann:canary")) };
    host.call(xid::AUTH, &RequestBody::Auth(packet));
    host.feed(&raw_frame(7, 100, b"ann:canary")[..20]);
    let hash = digest_hash("ann:canary");
    for shown in [format!("{:?}", host.connection), format!("{:?}", host.events)] {
        assert!(!shown.contains("canary") && !shown.contains(&hash), "{shown}");
    }
}

fn digest_hash(credentials: &str) -> String {
    let identity = quorate::client::digest_identity(credentials);
    identity.id.split_once(':').unwrap().1.to_owned()
}
