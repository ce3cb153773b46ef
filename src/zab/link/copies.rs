//! The sending half of a repair: which messages can be repeated, and which should be.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::types::Time;

use super::super::message::Body;
use super::repair::{MAX_GAPS, Missing};
use super::{Broken, MAX_BYTES, MAX_MESSAGES};

/// How often a small message is repeated at once.
const QUICK_REPETITIONS: u32 = 5;

/// A message of more bytes gets one quick repetition. It may be too large for the network or a queue, or just slower than the small ones.
const SMALL_LEN: usize = 2 << 10;

/// About how many bytes one request repeats. A full queue may have dropped the messages, and would drop a whole window again. The
/// mark makes the other end ask for the rest.
const BURST_LEN: usize = 512 << 10;

/// The lowest bandwidth at which messages that are merely overtaken break no link, in bytes per millisecond.
const OVERTAKEN_BANDWIDTH: usize = 1_000;

/// Copies of the newest messages in flight. They share their payloads with the originals.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Copies {
    /// The number of the last message that the other end has reported as received.
    acknowledged: u64,
    /// The number of the last message without a copy.
    forgotten: u64,
    /// All later messages, each with its size.
    kept: VecDeque<(Body, usize)>,
    kept_bytes: usize,
    /// The messages in flight that were asked for.
    losses: BTreeMap<u64, Loss>,
    last_mark: u64,
}

#[derive(Clone, Copy, Hash, Debug)]
struct Loss {
    /// When the message was first asked for.
    since: Time,
    repetitions: u32,
    /// The mark behind its last repetition.
    mark: u64,
    /// The most bytes that one request for it has named as missing.
    missing_len: usize,
}

impl Loss {
    /// Decides about a message that is missing, although all its repetitions should have arrived.
    ///
    /// Quick repetitions may all have met the same full queue. So a last one follows a heartbeat later, and only for one message at
    /// a time. The link breaks after two heartbeats, because a message may only be late, and so may the request for it.
    ///
    /// If the transport sends frames concurrently, a small mark overtakes large messages that are not lost. So the last repetition
    /// also waits for the time that this message needs. The break waits for all missing messages, because they share the bandwidth.
    fn may_repeat(
        &self,
        now: Time,
        heartbeat: Duration,
        size: usize,
        is_first_missing: bool,
    ) -> Result<bool, Broken> {
        let quick = if size > SMALL_LEN { 1 } else { QUICK_REPETITIONS };
        let age = now.since(self.since);
        let last_repetition = heartbeat.max(time_to_arrive(size));
        let limit = heartbeat.max(time_to_arrive(self.missing_len)).saturating_add(heartbeat);
        match self.repetitions.cmp(&quick) {
            Ordering::Less => Ok(true),
            Ordering::Equal => Ok(is_first_missing && age >= last_repetition),
            Ordering::Greater if age >= limit => Err(Broken::Outgoing),
            Ordering::Greater => Ok(false),
        }
    }
}

const fn time_to_arrive(len: usize) -> Duration {
    Duration::from_millis((len / OVERTAKEN_BANDWIDTH) as u64)
}

impl Copies {
    /// Keeps the next message. Only heartbeats report arrivals, and a fast link carries much in between. So old copies make room.
    #[inline]
    pub(super) fn push(&mut self, body: Body, size: usize) {
        self.kept.push_back((body, size));
        self.kept_bytes += size;
        while self.kept_bytes > MAX_BYTES || self.kept.len() > MAX_MESSAGES {
            self.forget_oldest();
        }
    }

    /// Forgets the messages up to `received`, which must have been sent.
    pub(super) fn acknowledge(&mut self, received: u64) {
        self.acknowledged = received;
        for _ in self.forgotten..received {
            self.forget_oldest();
        }
        self.losses.retain(|sequence, _| *sequence > received);
    }

    fn forget_oldest(&mut self) {
        if let Some((_, size)) = self.kept.pop_front() {
            self.kept_bytes -= size;
            self.forgotten += 1;
        }
    }

    /// Returns the messages to repeat, each with its number. If there are any, the [mark](Self::mark) must follow them.
    pub(super) fn repeat(
        &mut self,
        now: Time,
        heartbeat: Duration,
        missing: &Missing,
    ) -> Result<Vec<(u64, Body)>, Broken> {
        let is_ordered = missing.gaps.iter().flat_map(|(first, last)| [first, last]).is_sorted();
        if !is_ordered || missing.gaps.len() > MAX_GAPS || missing.mark > self.last_mark {
            return Err(Broken::Outgoing);
        }
        let first_in_flight = self.acknowledged + 1;
        let next_mark = self.last_mark + 1;
        let sequences = missing.gaps.iter().flat_map(|(first, last)| first_in_flight.max(*first)..=*last);
        let copies = sequences.clone().map_while(|sequence| self.kept.get(self.index_of(sequence)?));
        let missing_len = copies.map(|(_, size)| size).sum();
        let mut repeated = Vec::new();
        let mut repeated_bytes = 0;
        for sequence in sequences {
            let (body, size) =
                self.index_of(sequence).and_then(|index| self.kept.get(index)).ok_or(Broken::Outgoing)?;
            let new = Loss { since: now, repetitions: 0, mark: 0, missing_len };
            let loss = self.losses.entry(sequence).or_insert(new);
            loss.missing_len = loss.missing_len.max(missing_len);
            let is_first_missing = missing.gaps.first().is_some_and(|(first, _)| *first == sequence);
            // Without its mark, the last repetition may still be on its way.
            if missing.mark >= loss.mark && loss.may_repeat(now, heartbeat, *size, is_first_missing)? {
                loss.repetitions += 1;
                loss.mark = next_mark;
                self.last_mark = next_mark;
                repeated.push((sequence, body.clone()));
                repeated_bytes += size;
                if repeated_bytes >= BURST_LEN {
                    break;
                }
            }
        }
        Ok(repeated)
    }

    /// Returns the place that a message has in `kept`, unless its copy was dropped.
    fn index_of(&self, sequence: u64) -> Option<usize> {
        usize::try_from(sequence.checked_sub(self.forgotten + 1)?).ok()
    }

    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        for loss in self.losses.values_mut() {
            change(&mut loss.since);
        }
    }

    /// Returns the mark behind the last repetition, while a repeated message is in flight.
    pub(super) fn mark(&self) -> Option<u64> {
        (!self.losses.is_empty()).then_some(self.last_mark)
    }

    pub(super) fn has_lost_a_repetition(&self) -> bool {
        self.losses.values().any(|loss| loss.repetitions > 1)
    }
}
