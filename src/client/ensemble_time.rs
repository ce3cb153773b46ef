//! The ensemble's time, as a client learns it from the timestamps of its own writes.
//!
//! A majority of the voters' clocks bounds each timestamp, so one wrong clock changes nothing, even if it is this host's. A write got its
//! timestamp after it was first sent and before it was answered, which gives a range for the present time.

use std::collections::VecDeque;
use std::time::Duration;

use crate::peer::{Answer, Reply, Request};
use crate::types::{Now, Time, WallTime, WriteResult};

/// How long a sample is trusted, because the ensemble's clocks may have been corrected since.
const MAX_AGE: Duration = Duration::from_secs(60);

/// The timestamp of a write, and when this client sent it and received its answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    timestamp: WallTime,
    sent: Time,
    answered: Time,
}

impl Sample {
    /// Returns the local wall clock, or the nearest time that the ensemble can have.
    pub(super) fn correct(self, now: Now) -> WallTime {
        let after = |time| {
            let elapsed = i64::try_from(now.time.since(time).as_millis()).unwrap_or(i64::MAX);
            self.timestamp.as_millis().saturating_add(elapsed)
        };
        // Both terms are rounded down.
        let earliest = after(self.answered);
        let latest = after(self.sent).saturating_add(2);
        WallTime::from_millis(now.wall.as_millis().min(latest).max(earliest))
    }

    pub(super) fn is_recent(self, now: Time) -> bool {
        now.since(self.answered) < MAX_AGE
    }
}

/// The tags of the unanswered writes, each with when it was first sent. A retry returns the timestamp of the first execution.
#[derive(Debug, Default)]
pub(super) struct Sampler(VecDeque<(u64, Time)>);

impl Sampler {
    pub(super) fn sent(&mut self, tag: u64, request: &Request, now: Time) {
        if request.as_write().is_some() && self.0.back().is_none_or(|(newest, _)| *newest < tag) {
            self.0.push_back((tag, now));
        }
    }

    pub(super) fn answered(&mut self, reply: &Reply, now: Time) -> Option<Sample> {
        if !matches!(reply.result, Ok(Answer::Written(_)) | Err(_)) {
            return None;
        }
        // The earlier writes have their answers. This one stays, because a refusal may make the client retry it.
        let at = self.0.binary_search_by_key(&reply.tag, |(tag, _)| *tag).ok()?;
        self.0.drain(..at);
        let (Ok(Answer::Written(written)), Some(&(_, sent))) = (&reply.result, self.0.front()) else {
            return None;
        };
        Some(Sample { timestamp: timestamp(written)?, sent, answered: now })
    }
}

fn timestamp(written: &WriteResult) -> Option<WallTime> {
    match written {
        WriteResult::Created { stat, .. } | WriteResult::DataSet(stat) => Some(stat.mtime),
        WriteResult::Multi(results) => results.iter().find_map(timestamp),
        _ => None,
    }
}
