//! The protocol of `Client::connect`. The pieces of an input are the greeting, and then the bodies of frames.

use std::time::Duration;

use quorate::node::Delivery;
use quorate::peer::{Request, SessionRequest};
use quorate::remote::RemoteClients;
use quorate::storage::MemoryStorage;
use quorate::types::Identity;
use quorate::{Node, Zxid, codec};
use tokio::io::{AsyncWriteExt as _, duplex, join};
use tokio::time::sleep;

use crate::input::{self, RAW, SEALED};
use crate::requests;
use crate::server::{exercise, with_server};

/// The greeting of a client that supports all versions.
const GREETING: &[u8] = b"QRT-user\x00\x01\xff\xff";

/// The length of the server's answer to the greeting, which ends with its `data_len`.
const ANSWER_LEN: usize = 15;

/// Sends the frames to a server. It must send only what a client can decode, and must serve another client afterwards. Also decodes the
/// frames as a client does.
///
/// Returns the number of replies.
pub(crate) fn check(input: &[u8]) -> usize {
    let stream = input::frames(input);
    for body in input::split(input).1 {
        if let Ok(delivery) = codec::decode::<Delivery>(body) {
            let again = codec::encode(&delivery).expect("what was decoded can be encoded");
            assert_eq!(codec::decode(&again), Ok(delivery));
        }
    }
    let sent = with_server(MemoryStorage::new(), 8, async |node| {
        let sent = converse(node, &stream).await;
        exercise(node, 1).await.map(|()| sent)
    });
    let sent = sent.expect("no client can stop the server");
    let deliveries =
        input::bodies(&sent).into_iter().map(|body| codec::decode(body).expect("a delivery is valid"));
    deliveries.filter(|delivery| matches!(delivery, Delivery::Reply(_))).count()
}

/// Sends a stream to the server, and keeps the connection open for a moment. Returns the frames that the server has sent.
pub(crate) async fn converse(node: &Node, stream: &[u8]) -> Vec<u8> {
    let open_len = stream.get(GREETING.len()..).and_then(|frames| codec::frame_len(frames).ok()).unwrap_or(0);
    let (opening, requests) = stream.split_at(stream.len().min(GREETING.len() + open_len));
    let (received, mut client) = duplex(stream.len() + 1);
    let send = async {
        // The server ignores requests until the session is open.
        for (part, millis) in [(opening, 10), (requests, 200)] {
            client.write_all(part).await.expect("the buffer has space");
            sleep(Duration::from_millis(millis)).await;
        }
    };
    let service = RemoteClients::new(node);
    let mut sent = Vec::new();
    let identities = vec![Identity::new("ip", "127.0.0.1")];
    tokio::select! {
        biased;
        () = send => {}
        _any_end = service.serve(join(received, &mut sent), identities, |_| {}) => {}
    }
    sent.split_off(ANSWER_LEN.min(sent.len()))
}

/// Returns the input of a client that opens a session and sends these requests.
pub(crate) fn conversation(requests: &[Request]) -> Vec<u8> {
    let open = SessionRequest {
        resume: None,
        timeout_millis: 10_000,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    };
    // The type of a client's messages is private. It is an enum, whose encoding begins with the number of the variant.
    let requests = requests.iter().zip(1_u64..).map(|(request, tag)| codec::encode(&(1_u32, tag, request)));
    let bodies = [codec::encode(&(0_u32, open))].into_iter().chain(requests);
    input::join(SEALED, [GREETING.into()].into_iter().chain(bodies.map(|body| body.expect("it is short"))))
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for requests in requests::groups() {
        let sealed = conversation(&requests);
        let stream = input::frames(&sealed);
        let sent = with_server(MemoryStorage::new(), 8, async |node| Ok(converse(node, &stream).await));
        let deliveries = input::join(SEALED, input::bodies(&sent.expect("the server serves")));
        seeds.extend([sealed, input::join(RAW, [stream]), deliveries]);
    }
    seeds
}

#[test]
fn each_request_of_the_seeds_is_answered() {
    for (seeds, requests) in seeds().chunks(3).zip(requests::groups()) {
        assert_eq!(
            [check(&seeds[0]), check(&seeds[1]), check(&seeds[2])],
            [requests.len(), requests.len(), 0]
        );
    }
}
