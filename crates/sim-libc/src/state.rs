//! The clocks and the random numbers of one thread.
//!
//! An allocator, a signal handler or the destructor of a thread-local value may call an override. So nothing here allocates, locks or panics,
//! and the state has no destructor.

use std::cell::Cell;

/// After this many readings in one virtual instant, each further reading takes a microsecond. Otherwise a loop that waits for the clock,
/// such as `recv_timeout` or the calibration of the crate quanta, would never end. Ordinary code must stay below this number, although
/// a cache may read the clock for each of its entries, and an allocator such as mimalloc whenever it frees a page.
const FREE_READINGS: u32 = 1_000_000;

/// After the thread has blocked this often between the readings of one virtual instant, the clocks follow each further real wait.
/// Otherwise a loop that sleeps until a deadline, or a timeout of parking_lot, would wait for all of the [`FREE_READINGS`].
const FREE_WAITS: u32 = 8;

/// A shorter gap between two readings is not treated as a wait.
const SHORTEST_WAIT: i64 = 1_000;

thread_local! {
    static STATE: Cell<Option<State>> = const { Cell::new(None) };
}

/// All times are in microseconds.
#[derive(Clone, Copy)]
pub(crate) struct State {
    /// The simulator's time.
    now: i64,
    /// The time that the thread has spent waiting for its clocks, while the simulator's time stood still. The clocks keep this lead, so
    /// that they advance by the whole length of each later wait.
    lead: i64,
    /// How often a clock was read since `now` last changed.
    readings: u32,
    /// How often the thread has blocked between those readings.
    waits: u32,
    /// The real time of the last reading.
    last_reading: i64,
    /// The system's count at the last long gap between two readings.
    blocking_calls: i64,
    /// The wall clock at the time zero, since the Unix epoch.
    wall_origin: i64,
    random: u64,
}

impl State {
    pub(crate) const fn new(seed: u64, wall_origin: i64) -> Self {
        Self {
            now: 0,
            lead: 0,
            readings: 0,
            waits: 0,
            last_reading: 0,
            blocking_calls: 0,
            wall_origin,
            random: seed,
        }
    }

    /// Makes this the state of the current thread.
    pub(crate) fn install(self) {
        STATE.set(Some(self));
    }

    /// Changes the state of the current thread. Returns `None` if the thread has none.
    pub(crate) fn update<T>(change: impl FnOnce(&mut Self) -> T) -> Option<T> {
        let mut state = STATE.get()?;
        let result = change(&mut state);
        state.install();
        Some(result)
    }

    pub(crate) fn advance_to(&mut self, now: u64) {
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        if now > self.now {
            self.now = now;
            self.readings = 0;
            self.waits = 0;
        }
    }

    pub(crate) const fn replace_wall_origin(&mut self, wall_origin: i64) -> i64 {
        std::mem::replace(&mut self.wall_origin, wall_origin)
    }

    /// Handles a reading of a clock at the real time `real_now`, and advances the clocks if the thread is evidently waiting for them.
    pub(crate) fn count_reading(&mut self, real_now: i64, count_blocking_calls: fn() -> i64) {
        let gap = real_now.saturating_sub(std::mem::replace(&mut self.last_reading, real_now));
        self.readings = self.readings.saturating_add(1);
        if self.readings > FREE_READINGS {
            self.lead = self.lead.saturating_add(1);
        }
        if self.readings == 1 || gap < SHORTEST_WAIT {
            return;
        }
        let count = count_blocking_calls();
        if count > std::mem::replace(&mut self.blocking_calls, count) {
            self.waits = self.waits.saturating_add(1);
            if self.waits > FREE_WAITS {
                self.lead = self.lead.saturating_add(gap);
            }
        }
    }

    /// Returns the monotonic clock.
    ///
    /// It starts at zero because the kernel compares the deadline of std's blocking waits with the real uptime. Such a wait
    /// blocks for as long as this clock is ahead of the uptime, so with a later start it could last for days.
    pub(crate) const fn monotonic(&self) -> i64 {
        self.now.saturating_add(self.lead)
    }

    pub(crate) const fn wall(&self) -> i64 {
        self.wall_origin.saturating_add(self.monotonic())
    }

    /// Returns the highest byte of SplitMix64's next number. A generator from a crate could not promise the rules of this module.
    pub(crate) const fn next_byte(&mut self) -> u8 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 56) as u8
    }
}
