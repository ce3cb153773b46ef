//! Splits long frames for a network with small messages, and joins them again.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::Transport;
use crate::codec::{self, HEADER_LEN, MAX_BODY_LEN};
use crate::types::hash::xxh3;
use crate::types::{Lane, ServerId};

/// The first byte in the body of a fragment. No encoded message begins with it.
const MARK: u8 = 0xff;

/// More than a fragment needs beside its bytes, in a message and in memory.
const OVERHEAD: usize = 64;

/// The smallest limit for the length of a message.
const MIN_LEN: usize = 4 * OVERHEAD;

const MAX_URGENT_LEN: usize = 128 << 10;

/// How many incomplete frames are kept for all senders together, and how many bytes of them.
const MAX_KEPT_FRAMES: usize = 256;
const MAX_KEPT_LEN: usize = 128 << 20;

/// How many of those bytes one sender may use. Two frames of the largest size fit, even in the smallest fragments.
const MAX_SENDER_LEN: usize = 44 << 20;

/// A transport that splits long frames, for a network whose messages have a maximum length.
///
/// Each fragment is itself a frame. Fragments may be lost, repeated, reordered or damaged. That can lose their frame, but never
/// gives a wrong one. Nothing is sent again, so the inner transport should queue all fragments of a frame of 16 MiB, and seldom
/// lose one.
///
/// A receiver keeps up to 256 incomplete frames, of at most 128 MiB together and 44 MiB per sender. Above a limit, it drops the
/// frames that have waited longest for their next fragment. A sender that floods it with incomplete frames evicts only its own,
/// unless the other senders together hold more than 84 MiB.
///
/// Short frames pass unchanged, but a server without this wrapper cannot read fragments. So you can add it to a running ensemble,
/// one server after the other, only while no frame is too long.
#[derive(Debug)]
pub struct Fragmenting<T> {
    inner: T,
    max_len: usize,
    incomplete: Mutex<Incomplete>,
}

#[derive(Serialize, Deserialize)]
struct Fragment {
    mark: u8,
    frame: FrameId,
    offset: usize,
    bytes: Bytes,
}

/// Names a frame by its content. So a sender needs no counter, which a restart would repeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct FrameId {
    lane: Lane,
    len: usize,
    hash: u64,
}

/// The frames that lack fragments. The one that has waited longest for its next fragment comes first.
#[derive(Debug, Default)]
struct Incomplete(VecDeque<Partial>);

#[derive(Debug)]
struct Partial {
    from: ServerId,
    frame: FrameId,
    pieces: BTreeMap<usize, Bytes>,
    len: usize,
}

impl<T: Transport> Fragmenting<T> {
    /// Wraps `inner`, which then gets no frame of more than `max_len` bytes.
    ///
    /// # Errors
    ///
    /// Returns an error if `max_len` is less than 256.
    pub fn new(inner: T, max_len: usize) -> io::Result<Self> {
        if max_len < MIN_LEN {
            let problem =
                format!("messages of {max_len} bytes are too short for fragments; allow at least {MIN_LEN}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
        }
        Ok(Self { inner, max_len, incomplete: Mutex::default() })
    }
}

#[async_trait]
impl<T: Transport> Transport for Fragmenting<T> {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        if frame.len() <= self.max_len && !is_fragment(&frame) {
            return self.inner.send(to, lane, frame);
        }
        // The fragments of a long frame would overflow a queue for urgent frames, and hold up the heartbeats.
        let lane = if frame.len() > MAX_URGENT_LEN { Lane::Bulk } else { lane };
        for fragment in split(&frame, lane, self.max_len.min(MAX_BODY_LEN)) {
            self.inner.send(to, lane, fragment);
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        loop {
            let (from, message) = self.inner.recv().await?;
            let frame = if is_fragment(&message) {
                self.incomplete.lock().add(from, &message)
            } else {
                Some(message)
            };
            if let Some(frame) = frame {
                return Some((from, frame));
            }
        }
    }

    fn set_peers(&self, peers: &BTreeMap<ServerId, String>) {
        self.inner.set_peers(peers);
    }

    fn peers(&self) -> BTreeMap<ServerId, String> {
        self.inner.peers()
    }

    async fn next_gone(&self) -> ServerId {
        self.inner.next_gone().await
    }
}

impl Incomplete {
    /// Returns the frame that this fragment completes.
    fn add(&mut self, from: ServerId, fragment: &[u8]) -> Option<Bytes> {
        let Fragment { frame, offset, bytes, .. } = codec::decode_frame(fragment).ok()?;
        let known = self.0.iter().rposition(|partial| (partial.from, partial.frame) == (from, frame));
        let new = Partial { from, frame, pieces: BTreeMap::new(), len: 0 };
        let mut partial = known.and_then(|at| self.0.remove(at)).unwrap_or(new);
        partial.len += bytes.len();
        partial.len -= partial.pieces.insert(offset, bytes).map_or_default(|repeated| repeated.len());
        if partial.len >= frame.len.min(HEADER_LEN + MAX_BODY_LEN) {
            let whole = Vec::from_iter(partial.pieces.into_values()).concat();
            return (xxh3(&whole) == frame.hash).then(|| whole.into());
        }
        self.0.push_back(partial);
        self.enforce_limits(from);
        None
    }

    /// Drops the stalest frames, after `from` has added a fragment.
    fn enforce_limits(&mut self, from: ServerId) {
        while self.of(from).map(Partial::kept_len).sum::<usize>() > MAX_SENDER_LEN {
            self.drop_stalest(|partial| partial.from == from);
        }
        // A frame that has lost a fragment stays until it is evicted. The sender of a large frame may hold the most bytes, but must
        // not lose that frame to the dead frames of others.
        while self.kept_len() > MAX_KEPT_LEN {
            self.0.pop_front();
        }
        if self.0.len() > MAX_KEPT_FRAMES {
            let mut counts = BTreeMap::<ServerId, usize>::new();
            for partial in &self.0 {
                *counts.entry(partial.from).or_default() += 1;
            }
            let most = counts.values().max();
            self.drop_stalest(|partial| counts.get(&partial.from) == most);
        }
    }

    fn drop_stalest(&mut self, is_candidate: impl Fn(&Partial) -> bool) {
        if let Some(stalest) = self.0.iter().position(is_candidate) {
            self.0.remove(stalest);
        }
    }

    fn of(&self, sender: ServerId) -> impl Iterator<Item = &Partial> {
        self.0.iter().filter(move |partial| partial.from == sender)
    }

    fn kept_len(&self) -> usize {
        self.0.iter().map(Partial::kept_len).sum()
    }
}

impl Partial {
    fn kept_len(&self) -> usize {
        self.len + self.pieces.len() * OVERHEAD
    }
}

fn is_fragment(message: &[u8]) -> bool {
    message.get(HEADER_LEN) == Some(&MARK)
}

fn split(whole: &Bytes, lane: Lane, max_len: usize) -> impl Iterator<Item = Bytes> {
    let frame = FrameId { lane, len: whole.len(), hash: xxh3(whole) };
    let step = max_len - OVERHEAD;
    whole.chunks(step).enumerate().filter_map(move |(index, piece)| {
        codec::encode_frame(&Fragment {
            mark: MARK,
            frame,
            offset: index * step,
            bytes: whole.slice_ref(piece),
        })
        .ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::FrameQueue;
    use crate::types::SeededRng;

    fn random_frame(rng: &mut SeededRng) -> Bytes {
        let mut frame = vec![0; 400 + rng.below(2_000) as usize];
        rng.fill(&mut frame);
        frame.into()
    }

    #[test]
    fn frame_arrives_exactly_if_each_fragment_arrives_intact_in_any_order() {
        let rng = &mut SeededRng::seed_from_u64(1);
        let mut incomplete = Incomplete::default();
        for _ in 0..500 {
            let frame = random_frame(rng);
            let mut messages = Vec::new();
            let mut is_complete = true;
            for mut fragment in split(&frame, Lane::Bulk, MIN_LEN).map(Vec::from) {
                assert!(fragment.len() <= MIN_LEN);
                let fate = rng.below(20);
                let at = rng.below(fragment.len() as u64) as usize;
                is_complete &= fate > 1;
                match fate {
                    0 => continue,
                    1 => fragment[at] ^= 1,
                    2..8 => messages.push(fragment.clone()),
                    _ => {}
                }
                messages.push(fragment);
            }
            messages.sort_by_cached_key(|_| rng.next_u64());
            let mut arrived: Vec<_> =
                messages.iter().filter_map(|it| incomplete.add(ServerId::new(1), it)).collect();
            arrived.dedup();
            assert_eq!(arrived, Vec::from_iter(is_complete.then_some(frame)));
        }
    }

    #[test]
    fn many_frames_of_one_sender_arrive_although_their_fragments_interleave() {
        let rng = &mut SeededRng::seed_from_u64(1);
        let mut incomplete = Incomplete::default();
        let mut frames: Vec<_> = (0..MAX_KEPT_FRAMES).map(|_| random_frame(rng)).collect();
        let mut messages: Vec<_> =
            frames.iter().flat_map(|frame| split(frame, Lane::Bulk, MIN_LEN)).collect();
        messages.sort_by_cached_key(|_| rng.next_u64());
        let mut arrived: Vec<_> =
            messages.iter().filter_map(|it| incomplete.add(ServerId::new(1), it)).collect();
        frames.sort();
        arrived.sort();
        assert!(arrived == frames, "{} of {} frames arrived", arrived.len(), frames.len());
    }

    #[test]
    fn flood_of_incomplete_frames_evicts_only_those_of_its_sender() {
        let [honest, flooder] = [1, 2].map(ServerId::new);
        // The first flood exceeds the number of frames, and the second their length.
        for (count, len) in [(2 * MAX_KEPT_FRAMES, 1), (20, 8 << 20)] {
            let rng = &mut SeededRng::seed_from_u64(1);
            let mut incomplete = Incomplete::default();
            let frames: Vec<_> = (0..50).map(|_| random_frame(rng)).collect();
            for frame in &frames {
                for fragment in split(frame, Lane::Bulk, MIN_LEN).skip(1) {
                    assert_eq!(incomplete.add(honest, &fragment), None);
                }
            }
            let bytes = Bytes::from(vec![0; len]);
            for hash in 0..count as u64 {
                let frame = FrameId { lane: Lane::Bulk, len: len + 1, hash };
                let fragment = Fragment { mark: MARK, frame, offset: 0, bytes: bytes.clone() };
                assert_eq!(incomplete.add(flooder, &codec::encode_frame(&fragment).unwrap()), None);
                assert!(incomplete.0.len() <= MAX_KEPT_FRAMES && incomplete.kept_len() <= MAX_KEPT_LEN);
            }
            assert!(incomplete.0.len() < frames.len() + count, "the flood reached no limit");
            for frame in frames {
                let first = split(&frame, Lane::Bulk, MIN_LEN).next().unwrap();
                assert_eq!(incomplete.add(honest, &first), Some(frame));
            }
        }
    }

    #[test]
    fn large_frame_arrives_although_dead_frames_of_many_senders_fill_the_memory() {
        let mut incomplete = Incomplete::default();
        let dead = split(&vec![0; 8 << 20].into(), Lane::Bulk, 4 << 20).next().unwrap();
        for from in 1..=32 {
            assert_eq!(incomplete.add(ServerId::new(from), &dead), None);
        }
        let frame = Bytes::from(vec![1; 8 << 20]);
        let arrived = split(&frame, Lane::Bulk, 1 << 20).find_map(|it| incomplete.add(ServerId::new(0), &it));
        assert!(arrived == Some(frame));
    }

    #[test]
    fn default_queue_holds_the_smallest_fragments_of_the_longest_frame() {
        let queue = FrameQueue::default();
        for (lane, len) in [(Lane::Urgent, MAX_URGENT_LEN), (Lane::Bulk, HEADER_LEN + MAX_BODY_LEN)] {
            for fragment in split(&vec![0; len].into(), lane, MIN_LEN) {
                assert!(queue.offer(ServerId::new(1), lane, fragment), "{lane:?}");
            }
        }
    }

    #[test]
    fn incomplete_frames_of_many_senders_take_bounded_memory() {
        let mut incomplete = Incomplete::default();
        for (senders, len) in [(2 * MAX_KEPT_FRAMES, MIN_LEN), (20, 8 << 20)] {
            let first = split(&vec![0; len].into(), Lane::Bulk, len).next().unwrap();
            for from in 0..senders as u64 {
                assert_eq!(incomplete.add(ServerId::new(from), &first), None);
            }
            assert!(incomplete.0.len() <= MAX_KEPT_FRAMES && incomplete.kept_len() <= MAX_KEPT_LEN);
        }
    }
}
