//! Measures how long single steps take, in processor time of the thread, and how much memory the process uses.

use std::fmt;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The durations of the measured steps.
#[derive(Default)]
pub struct Pauses(pub Vec<Duration>);

impl Pauses {
    pub fn measure<T>(&mut self, step: impl FnOnce() -> T) -> T {
        let started = cpu_time();
        let done = step();
        self.0.push(cpu_time() - started);
        done
    }
}

impl fmt::Display for Pauses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        let at = |part: f64| {
            sorted.get((sorted.len().saturating_sub(1) as f64 * part) as usize).copied().unwrap_or_default()
        };
        write!(f, "half within {:?}, 99 % within {:?}, all within {:?}", at(0.5), at(0.99), at(1.0))
    }
}

/// Returns the processor time of this thread.
pub fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the size of the resident set in bytes, or 0 if there is no `/proc`.
pub fn resident() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").ok();
    pages.and_then(|text| text.split(' ').nth(1)?.parse::<u64>().ok()).map_or_default(|pages| pages * 4096)
}
