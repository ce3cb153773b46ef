use std::time::Duration;

use crate::types::Time;
use crate::zab::StepDownReason;

/// After a server has served for this long, its failures are forgotten.
const MEMORY: Duration = Duration::from_secs(60);

/// How long a server that has given up the leadership does not take it over again, the first time.
const COOL_DOWN: Duration = Duration::from_secs(30);

/// How often a pause or a cool-down doubles.
const MAX_DOUBLINGS: u32 = 5;

/// How this server's recent attempts to lead or to follow have ended.
#[derive(Debug, Default)]
pub(super) struct Failures {
    count: u32,
    /// The bids that have failed since the server last served.
    bids: u32,
    /// How often it has sat out.
    pauses: u32,
    wants_pause: bool,
    serving_since: Option<Time>,
    /// The end and the length of the last cool-down.
    cool_down: (Time, Duration),
    /// Why it last sat out, unless it has led since.
    cause: Option<StepDownReason>,
}

impl Failures {
    pub(super) const fn count(&self) -> u32 {
        self.count
    }

    /// Records that the server serves at `now`.
    pub(super) fn record_service(&mut self, now: Time, is_leader: bool) {
        self.bids = 0;
        self.cause.take_if(|_| is_leader);
        if now.since(*self.serving_since.get_or_insert(now)) >= MEMORY {
            (self.count, self.pauses, self.cause) = (0, 0, None);
        }
    }

    /// Records the end of a role.
    pub(super) fn record_end(&mut self, now: Time, was_leader: bool, reason: StepDownReason) {
        use StepDownReason::{DiskHangs, LeaderNotLeading, LeaderSilent, NoProgress, NoQuorum, QuorumLost};
        let has_served = self.serving_since.take().is_some();
        match reason {
            LeaderSilent | LeaderNotLeading if !has_served => {}
            // A leader that hears nobody wins no election anyway.
            NoQuorum | QuorumLost if was_leader => {
                self.bids = self.bids.saturating_add(1);
                self.wants_pause = self.bids > 1;
            }
            NoProgress | DiskHangs if was_leader => self.wants_pause = true,
            _ => return,
        }
        self.count = self.count.saturating_add(1);
        if self.wants_pause {
            self.cause = Some(reason);
            self.cool_down(now);
        }
    }

    /// Returns how long the server sits out the next election, if it does. The first pause lets two bids of others fail.
    pub(super) fn take_pause(&mut self, init_timeout: Duration) -> Option<Duration> {
        std::mem::take(&mut self.wants_pause).then(|| {
            self.pauses = MAX_DOUBLINGS.min(self.pauses + 1);
            init_timeout.saturating_mul(1 << self.pauses)
        })
    }

    /// Begins a cool-down. It is twice as long as the last one, if that has ended only recently.
    pub(super) fn cool_down(&mut self, now: Time) {
        let (end, last) = self.cool_down;
        let length = match now {
            _ if now < end => last,
            _ if now < end + last * 2 => (last * 2).min(COOL_DOWN * (1 << MAX_DOUBLINGS)),
            _ => COOL_DOWN,
        };
        self.cool_down = (now + length, length);
    }

    pub(super) fn is_cooling_down(&self, now: Time) -> bool {
        now < self.cool_down.0
    }

    /// Returns why this server could not lead, until it has led or has served for a minute.
    pub(super) const fn cause(&self) -> Option<StepDownReason> {
        self.cause
    }
}
