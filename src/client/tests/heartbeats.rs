//! Tests of the requests that a client sends by itself: heartbeats, and acknowledgements of the answers to its writes.

use std::time::Duration;

use super::super::{ClientOptions, SessionState};
use super::world::{ServerLink, TIMEOUT, World, number, set, set_of};

use crate::peer::{Answer, CloseReason, Request};
use crate::types::{ErrorCode, ExpectedVersion, Write, WriteResult};

#[test]
fn an_idle_client_sends_a_heartbeat_every_third_of_the_timeout() {
    let mut world = World::new();
    let mut link = world.attach();
    for _ in 0..5 {
        world.advance(TIMEOUT / 3 - Duration::from_millis(1));
        assert!(link.requests().is_empty());
        world.advance(Duration::from_millis(1));
        let requests = link.requests();
        assert_eq!(requests.len(), 1);
        assert_eq!(requests[0].1, Request::Heartbeat);
        link.answer(requests[0].0, Answer::Done);
        world.run();
    }
}

/// Keeps reading until the client is disconnected. The server answers every read at once. It holds back the answers to
/// heartbeats until shortly before the lease ends. Then it answers the oldest ones; `answered` is their number.
/// Returns how long the client was connected.
fn connected_while_reading(answered: usize) -> Duration {
    let mut world = World::new();
    let mut link = world.attach();
    let mut connected = Duration::ZERO;
    let mut heartbeats = Vec::new();
    while world.client.state() == SessionState::Connected {
        let read = world.issue(world.client.get("/a"));
        for (tag, request) in link.requests() {
            match request {
                Request::Heartbeat => heartbeats.push(tag),
                _ => link.refuse(tag, ErrorCode::NoNode),
            }
        }
        if connected == TIMEOUT * 7 / 9 {
            for tag in heartbeats.iter().take(answered) {
                link.answer(*tag, Answer::Done);
            }
        }
        world.run();
        assert!(!read.is_open());
        world.advance(TIMEOUT / 90);
        connected += TIMEOUT / 90;
        assert!(connected < TIMEOUT * 3, "the client must notice that its session may have expired");
    }
    assert_eq!(world.client.state(), SessionState::Disconnected);
    connected
}

#[test]
fn only_answered_heartbeats_keep_a_client_connected() {
    assert_eq!(connected_while_reading(0), TIMEOUT * 4 / 5);
    assert_eq!(connected_while_reading(1), TIMEOUT / 3 + TIMEOUT * 4 / 5);
    assert_eq!(connected_while_reading(2), TIMEOUT * 2 / 3 + TIMEOUT * 4 / 5);
}

/// Returns a client that has made 40 writes, all of them answered.
fn with_forty_writes() -> (World, ServerLink) {
    let mut world = World::with(
        1,
        ClientOptions { session_timeout: TIMEOUT, window: 2_000, ..ClientOptions::new([7; 32]) },
    );
    let mut link = world.attach();
    for _ in 0..40 {
        let _write = world.issue(world.client.set("/a", "x"));
    }
    for (tag, _) in link.requests() {
        link.answer(tag, set());
    }
    world.run();
    (world, link)
}

/// Returns the tag of the client's acknowledgement, if it has sent one. That is an empty multi with the request id
/// `id`, which acknowledges the answers to all earlier writes. Also answers any heartbeats.
fn acknowledgement(world: &mut World, link: &mut ServerLink, id: u64) -> Option<u64> {
    let expected = Request::Write { write: Write::Multi(vec![]), number: Some(number(id, id)) };
    let mut found = None;
    for (tag, request) in link.requests() {
        match request {
            Request::Heartbeat => link.answer(tag, Answer::Done),
            Request::Write { .. } => {
                assert_eq!(request, expected);
                assert_eq!(found.replace(tag), None);
            }
            _ => {}
        }
    }
    world.run();
    found
}

#[test]
fn idle_client_acknowledges_its_answers_once() {
    let (mut world, mut link) = with_forty_writes();
    world.advance(TIMEOUT / 3);
    let tag = acknowledgement(&mut world, &mut link, 41).expect("the client acknowledges the answers");
    // While the first acknowledgement is unanswered, the client must not send a second one.
    world.advance(TIMEOUT / 3);
    assert_eq!(acknowledgement(&mut world, &mut link, 42), None);
    link.answer(tag, Answer::Written(WriteResult::Multi(vec![])));
    world.run();
    world.advance(TIMEOUT / 3);
    assert_eq!(acknowledgement(&mut world, &mut link, 42), None);
}

#[test]
fn client_that_only_reads_acknowledges_its_answers() {
    let (mut world, mut link) = with_forty_writes();
    let _read = world.issue(world.client.get("/a"));
    world.advance(TIMEOUT / 3);
    assert!(acknowledgement(&mut world, &mut link, 41).is_some());
}

#[test]
fn failed_acknowledgement_is_sent_again() {
    let (mut world, mut link) = with_forty_writes();
    world.advance(TIMEOUT / 3);
    let refused = acknowledgement(&mut world, &mut link, 41).unwrap();
    link.refuse(refused, ErrorCode::Throttled);
    world.advance(TIMEOUT / 3);
    assert!(acknowledgement(&mut world, &mut link, 42).is_some());
    // The connection breaks, so the client cannot know whether this acknowledgement arrived.
    link.close(CloseReason::NotServing);
    world.advance(TIMEOUT / 9);
    let mut link = world.attach();
    world.advance(TIMEOUT / 3);
    assert!(acknowledgement(&mut world, &mut link, 43).is_some());
}

#[test]
fn multi_counts_one_answer_per_operation() {
    for (operations, is_acknowledged) in [(15, false), (16, true)] {
        let mut world = World::new();
        let mut link = world.attach();
        let checks =
            (0..operations).fold(world.client.multi(), |all, _| all.check("/a", ExpectedVersion::Any));
        let _multi = world.issue(checks);
        let tag = link.requests()[0].0;
        link.answer(tag, Answer::Written(WriteResult::Multi(vec![WriteResult::Checked; operations])));
        world.run();
        world.advance(TIMEOUT / 3);
        assert_eq!(acknowledgement(&mut world, &mut link, 2).is_some(), is_acknowledged, "{operations}");
    }
}

#[test]
fn heartbeats_overtake_requests_but_acknowledgements_never_overtake_writes() {
    let (mut world, mut link) = with_forty_writes();
    // Issue more requests than the connection can queue.
    for _ in 0..1_000 {
        let _read = world.issue(world.client.get("/b"));
    }
    world.advance(TIMEOUT / 3);
    let _write = world.issue(world.client.set("/a", "x"));
    let mut requests = link.requests();
    assert_eq!(requests[0].1, Request::Heartbeat);
    for _ in 0..3 {
        world.run();
        requests.extend(link.requests());
    }
    let writes = requests.iter().filter(|(_, request)| matches!(request, Request::Write { .. }));
    let numbers: Vec<_> = writes.map(|(_, request)| set_of(request).1).collect();
    assert_eq!(numbers, [number(41, 41)]);
}
