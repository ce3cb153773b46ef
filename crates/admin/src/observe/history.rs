use std::collections::VecDeque;

use parking_lot::Mutex;
use quorate::peer::Status;
use quorate::{Now, Time};

use super::Totals;

/// Ten minutes at one sample per second.
const MAX_SAMPLES: usize = 600;

/// A server's metric samples of the last ten minutes, for charts.
#[derive(Debug, Default)]
pub struct History(Mutex<HistoryState>);

/// A server's activity since the previous sample.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Sample {
    /// When the sample was taken, in milliseconds since 1970.
    pub at: i64,
    /// Reads per second.
    pub reads: f64,
    /// Writes per second.
    pub writes: f64,
    /// Watch events per second.
    pub events: f64,
    /// The mean latency of reads, in milliseconds.
    pub read_ms: f64,
    /// The mean latency of writes, in milliseconds.
    pub write_ms: f64,
    /// The mean duration of an fsync of the log, in milliseconds.
    pub fsync_ms: f64,
    /// Sessions in the ensemble.
    pub sessions: u64,
    /// Clients connected to this server.
    pub clients: u64,
    /// Watches of this server's clients.
    pub watches: u64,
}

#[derive(Debug, Default)]
struct HistoryState {
    last: Option<(Time, Totals)>,
    samples: VecDeque<Sample>,
}

impl History {
    /// Adds a sample. Call this about once per second. The first call only records the starting point.
    pub fn record(&self, now: Now, totals: Totals, status: &Status) {
        let mut state = self.0.lock();
        let Some((time, previous)) = state.last.replace((now.time, totals.clone())) else { return };
        let elapsed = now.time.since(time).as_secs_f64();
        if elapsed <= 0.0 {
            return;
        }
        let rate = |now: u64, previous: u64| now.saturating_sub(previous) as f64 / elapsed;
        let sample = Sample {
            at: now.wall.as_millis(),
            reads: rate(totals.reads.count(), previous.reads.count()),
            writes: rate(totals.updates.count(), previous.updates.count()),
            events: rate(totals.events(), previous.events()),
            read_ms: mean(&totals.reads, &previous.reads),
            write_ms: mean(&totals.updates, &previous.updates),
            fsync_ms: mean(&totals.fsync, &previous.fsync),
            sessions: status.sessions,
            clients: status.clients,
            watches: status.watches,
        };
        if state.samples.len() == MAX_SAMPLES {
            state.samples.pop_front();
        }
        state.samples.push_back(sample);
    }

    /// Returns all samples, the oldest first.
    #[must_use]
    pub fn samples(&self) -> Vec<Sample> {
        self.0.lock().samples.iter().copied().collect()
    }

    /// Returns the latest sample, or zeros if there is none.
    #[must_use]
    pub fn latest(&self) -> Sample {
        self.samples().last().copied().unwrap_or_default()
    }
}

/// Returns the mean of the values that were added since `previous`.
fn mean(now: &super::Summary, previous: &super::Summary) -> f64 {
    match now.count().saturating_sub(previous.count()) {
        0 => 0.0,
        count => (now.sum() - previous.sum()).max(0.0) / count as f64,
    }
}
