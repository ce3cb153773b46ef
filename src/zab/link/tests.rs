//! One direction of a link against its model: a list, of which the receiver gets a prefix.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::types::{Lane, SeededRng};

use super::super::purpose::REPAIR_SEQUENCE;
use super::repair::Missing;
use super::*;

const ID: LinkId = LinkId { incarnation: 1, number: 1 };
const HEARTBEAT_MILLIS: u64 = 100;
const TIMEOUT: Duration = Duration::from_millis(100);

fn link() -> LinkEnd {
    LinkEnd::new(ID, Duration::from_millis(HEARTBEAT_MILLIS))
}

/// Returns an end that has received its first message.
fn opened() -> LinkEnd {
    let mut link = link();
    link.receive(Time::ZERO, 1, Body::Reset, drop).unwrap();
    link
}

fn forward(payload: impl Into<Bytes>) -> Body {
    Body::Forward { payloads: vec![payload.into()] }
}

/// Two ends after the first message. The network returns the delay of each copy of a frame that arrives, in milliseconds.
struct Pair<N> {
    sender: LinkEnd,
    receiver: LinkEnd,
    network: N,
    now: u64,
    flying: BTreeMap<u64, Vec<ZabMessage>>,
    sent: Vec<Body>,
    received: Vec<Body>,
    /// How many frames have carried a numbered message.
    transmissions: usize,
}

impl<N: FnMut(&ZabMessage) -> Vec<u64>> Pair<N> {
    fn new(network: N) -> Self {
        let mut sender = link();
        sender.numbered(Time::ZERO, Body::Reset);
        let receiver = opened();
        Self {
            sender,
            receiver,
            network,
            now: 0,
            flying: BTreeMap::new(),
            sent: vec![],
            received: vec![],
            transmissions: 0,
        }
    }

    fn send(&mut self, len: usize) {
        let body = forward([self.sent.len().to_le_bytes().to_vec(), vec![0; len]].concat());
        self.sent.push(body.clone());
        let message = self.sender.numbered(Time::from_millis(self.now), body);
        self.transmit(&message);
    }

    fn transmit(&mut self, message: &ZabMessage) {
        self.transmissions += usize::from(matches!(message.body, Body::Forward { .. }));
        for delay in (self.network)(message) {
            self.flying.entry(self.now + delay.max(1)).or_default().push(message.clone());
        }
    }

    fn run(&mut self, millis: u64) -> Result<(), Broken> {
        for _ in 0..millis {
            self.now += 1;
            let mut outbox = Vec::new();
            if self.now.is_multiple_of(HEARTBEAT_MILLIS) {
                self.sender.reveal_losses(|message| outbox.push(message));
                outbox.push(
                    self.receiver.unnumbered(Body::Pong { round: 0, received: self.receiver.received() }),
                );
            }
            for message in self.flying.remove(&self.now).unwrap_or_default() {
                self.arrive(message, &mut outbox)?;
            }
            for message in outbox.iter() {
                self.transmit(message);
            }
        }
        Ok(())
    }

    fn arrive(&mut self, message: ZabMessage, outbox: &mut Vec<ZabMessage>) -> Result<(), Broken> {
        let now = Time::from_millis(self.now);
        // Only the receiver uses the urgent lane here.
        let end = if message.lane() == Lane::Urgent { &mut self.sender } else { &mut self.receiver };
        let mut next = Some(message);
        while let Some(ZabMessage { sequence, body, .. }) = next {
            match end.receive(now, sequence, body, |message| outbox.push(message))? {
                Some(Body::Pong { received, .. }) => _ = end.acknowledge(now, received),
                Some(Body::SentCount { .. }) | None => {}
                Some(body) => {
                    assert_eq!(Some(&body), self.sent.get(self.received.len()), "out of order");
                    self.received.push(body);
                }
            }
            next = end.take_held();
        }
        Ok(())
    }
}

/// Sends 100 messages of up to `len` bytes. Frames are repeated, overtake each other, and `loss` percent are lost. Unless the link
/// breaks, all messages must arrive.
fn run_random(seed: u64, loss: u64, len: u64) -> Result<(), Broken> {
    let mut rng = SeededRng::seed_from_u64(seed);
    let mut faults = rng.fork();
    let jitter = HEARTBEAT_MILLIS >> rng.below(5);
    let pause = 1 << rng.below(7);
    let mut pair = Pair::new(|_| {
        let copies = if faults.chance(loss, 100) { 0 } else { 1 + u64::from(faults.chance(1, 10)) };
        (0..copies).map(|_| faults.below(jitter)).collect()
    });
    for _ in 0..100 {
        pair.send(rng.below(len) as usize);
        pair.run(rng.below(pause))?;
    }
    while pair.sender.has_in_flight() {
        assert!(pair.now < 60_000, "seed {seed}: the link is stuck");
        pair.run(HEARTBEAT_MILLIS)?;
    }
    assert_eq!(pair.received.len(), pair.sent.len(), "seed {seed}");
    pair.sender.reveal_losses(|message| panic!("seed {seed}: an idle link sends {message:?}"));
    Ok(())
}

#[test]
fn reordering_within_a_heartbeat_never_breaks_a_link() {
    for seed in 0..200 {
        assert_eq!(run_random(seed, 0, 5_000), Ok(()), "seed {seed}");
    }
}

#[test]
fn lossy_link_delivers_everything_in_order_or_breaks() {
    let broken = |loss| (0..100).filter(|seed| run_random(*seed, loss, 100).is_err()).count();
    assert_eq!(broken(5), 0);
    assert!(broken(20) <= 5);
    assert!(broken(70) > 50);
}

#[test]
fn slow_link_repeats_only_what_was_lost_and_only_once() {
    let mut lost = Some(5);
    let mut pair = Pair::new(|message| match message.lane() {
        _ if lost.take_if(|lost| *lost == message.sequence).is_some() => vec![],
        Lane::Bulk => vec![5_000],
        Lane::Urgent => vec![1],
    });
    for _ in 0..10 {
        pair.send(10_000);
    }
    pair.run(20_000).unwrap();
    assert_eq!((pair.received.len(), pair.transmissions), (10, 11));
}

#[test]
fn large_messages_that_small_ones_overtake_break_no_link() {
    for (count, len) in [(1, 1_000_000), (4, 256_000), (40, 100_000)] {
        // The messages and their repetitions share 40 Mbit/s.
        let millis = 3 * count * len / 5_000;
        let mut pair = Pair::new(|message| match message.body {
            Body::Forward { .. } => vec![millis as u64],
            _ => vec![1],
        });
        for _ in 0..count {
            pair.send(len);
        }
        assert_eq!(pair.run(millis as u64), Ok(()), "{count} messages of {len} bytes");
        assert_eq!(pair.received.len(), count);
    }
}

#[test]
fn message_that_never_arrives_breaks_the_link_after_its_repetitions() {
    for (len, transmissions, millis) in [(100, 7, 400), (3_000, 3, 400), (1_000_000, 3, 1_400)] {
        let mut pair = Pair::new(|message| if message.sequence == 2 { vec![] } else { vec![1] });
        pair.send(len);
        assert_eq!(pair.run(millis), Err(Broken::Outgoing));
        assert_eq!(pair.transmissions, transmissions);
        assert!(pair.sender.has_lost_a_repetition());
    }
}

/// Returns how many frames a copy of `sender` sends for a request.
fn request(sender: &LinkEnd, gaps: &[(u64, u64)], mark: u64) -> Result<usize, Broken> {
    let ZabMessage { sequence, body, .. } = Repair::Request(Missing { gaps: gaps.to_vec(), mark }).wrap(ID);
    let mut frames = 0;
    sender.clone().receive(Time::ZERO, sequence, body, |_| frames += 1)?;
    Ok(frames)
}

#[test]
fn lost_window_is_repeated_in_parts() {
    let mut lost = 0..16;
    let mut pair = Pair::new(|_| if lost.next().is_some() { vec![] } else { vec![1] });
    for _ in 0..17 {
        pair.send(256 << 10);
    }
    assert_eq!(request(&pair.sender, &[(2, 17)], 0), Ok(3), "two messages and a mark");
    pair.run(HEARTBEAT_MILLIS / 2).unwrap();
    assert_eq!(pair.received.len(), 17);
}

#[test]
fn invalid_request_breaks_the_link() {
    let mut sender = link();
    for _ in 0..10 {
        _ = sender.numbered(Time::ZERO, Body::Reset);
    }
    sender.acknowledge(Time::ZERO, 2);
    assert_eq!(request(&sender, &[(0, 3), (3, 3), (10, 10)], 0), Ok(3), "two messages and a mark");
    let invalid: [&[_]; 5] = [&[(11, 11)], &[(0, u64::MAX)], &[(5, 4)], &[(3, 9), (3, 9)], &[(3, 3); 65]];
    for gaps in invalid {
        assert_eq!(request(&sender, gaps, 0), Err(Broken::Outgoing), "{gaps:?}");
    }
    assert_eq!(request(&sender, &[(3, 3)], 1), Err(Broken::Outgoing), "no mark was sent");
    let garbage = Body::ReplyUrgent { payload: vec![253; 9].into() };
    assert_eq!(sender.receive(Time::ZERO, REPAIR_SEQUENCE, garbage, drop), Err(Broken::Incoming));
}

#[test]
fn sender_without_heartbeats_keeps_only_its_newest_messages() {
    for (body, kept) in [(Body::Reset, MAX_MESSAGES), (forward(vec![0; 1 << 20]), 15)] {
        let mut sender = link();
        for _ in 0..=kept {
            _ = sender.numbered(Time::ZERO, body.clone());
        }
        assert_eq!(request(&sender, &[(1, 1)], 0), Err(Broken::Outgoing));
        assert_eq!(request(&sender, &[(2, 2)], 0), Ok(2));
    }
}

#[test]
fn flood_of_early_messages_breaks_the_link() {
    for (body, held) in [
        (Body::Reset, MAX_MESSAGES - 1),
        (forward(vec![0; 1 << 20]), 15),
        (Body::Forward { payloads: vec![Bytes::new(); 1 << 15] }, 16),
        (Body::ForwardUrgent { payload: vec![0; 1 << 20].into() }, 15),
    ] {
        let mut receiver = opened();
        let is_held =
            |sequence: &u64| receiver.receive(Time::ZERO, *sequence, body.clone(), drop) == Ok(None);
        assert_eq!((3..).take(held + 1).take_while(is_held).count(), held);
    }
}

#[test]
fn messages_for_an_earlier_process_break_a_new_link() {
    assert!(link().receive(Time::ZERO, 0, Body::SentCount { sent: 1 }, drop).is_ok());
    assert_eq!(link().receive(Time::ZERO, 0, Body::SentCount { sent: 2 }, drop), Err(Broken::Incoming));
    assert_eq!(link().receive(Time::ZERO, 2, Body::Reset, drop), Err(Broken::Incoming));
    let mut leader = LinkEnd::joined(ID, TIMEOUT, true);
    assert_eq!(leader.receive(Time::ZERO, 3, Body::Reset, drop), Err(Broken::Incoming));
}

#[test]
fn link_whose_id_was_used_before_repairs_nothing() {
    for is_new in [true, false] {
        let mut leader = LinkEnd::joined(ID, TIMEOUT, is_new);
        leader.numbered(Time::ZERO, Body::Reset);
        leader.receive(Time::ZERO, 2, Body::Reset, drop).unwrap();
        assert_eq!(request(&leader, &[(1, 1)], 0).is_ok(), is_new);
        assert_eq!(leader.receive(Time::ZERO, 4, Body::Reset, drop).is_ok(), is_new);
    }
}

#[test]
fn repairs_keep_their_format() {
    let request = Repair::Request(Missing { gaps: vec![(3, 4), (7, 7)], mark: 1 }).wrap(ID);
    assert_eq!(request.sequence, u64::MAX - 1);
    assert_eq!(request.body, Body::ReplyUrgent { payload: vec![2, 3, 4, 7, 7, 1].into() });
    assert_eq!(Repair::Mark(9).wrap(ID), ZabMessage { body: Body::SentCount { sent: 9 }, ..request });
}

#[test]
fn link_deadline_grows_with_bytes_in_flight_and_restarts_on_progress() {
    let at = Time::from_millis;
    let mut link = link();
    assert_eq!(link.deadline(TIMEOUT), None);
    let send = |link: &mut LinkEnd, now, kilobytes: usize| {
        let payloads = vec![Bytes::from(vec![0; kilobytes * 1024])];
        link.numbered(at(now), Body::Forward { payloads });
    };
    send(&mut link, 10, 0);
    send(&mut link, 50, 32);
    let both = link.deadline(TIMEOUT).unwrap();
    assert!((at(1_110)..at(1_200)).contains(&both), "{both}: sending must not restart the timeout");
    assert!(link.acknowledge(at(1_000), 1));
    let second = link.deadline(TIMEOUT).unwrap();
    assert!((at(2_100)..at(2_200)).contains(&second), "{second}");
    assert!(!link.acknowledge(at(1_500), 1), "nothing new has arrived");
    assert_eq!(link.deadline(TIMEOUT), Some(second));
    assert!(link.acknowledge(at(1_600), 2));
    assert_eq!(link.deadline(TIMEOUT), None);
    assert!(!link.acknowledge(at(1_700), 99), "acknowledging unsent messages changes nothing");
}
