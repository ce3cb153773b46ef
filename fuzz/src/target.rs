//! A fuzz target, and its limits for one input.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use peak_alloc::PeakAlloc;
use rustix::time::{ClockId, clock_gettime};

/// The processor time that one input may take. Real time would depend on the load of the machine.
const MAX_TIME: Duration = Duration::from_secs(2);

/// How much memory an input may take for each of its bytes. An empty operation of a multi has 9 bytes on the wire. In memory it needs
/// some hundred bytes in each of its forms, and twice, because the host keeps the events.
const MEMORY_PER_BYTE: usize = 160;

/// A function that accepts any bytes, and panics if it finds an error.
pub struct Target {
    pub name: &'static str,
    pub(crate) check: fn(&[u8]),
    /// Returns inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// How much memory any input may take, in addition to `MEMORY_PER_BYTE`.
    pub(crate) base_memory: usize,
}

impl Target {
    /// Checks one input. No other thread may allocate meanwhile.
    ///
    /// # Panics
    ///
    /// If the check fails, or has taken too much time or memory.
    pub fn run(&self, input: &[u8]) {
        let began = processor_time();
        let before = HEAP.current_usage();
        HEAP.reset_peak_usage();
        (self.check)(input);
        let time = processor_time() - began;
        let memory = HEAP.peak_usage().saturating_sub(before);
        let len = input.len();
        assert!(time <= MAX_TIME, "{time:?} for an input of {len} bytes");
        assert!(memory <= self.base_memory + MEMORY_PER_BYTE * len, "{memory} bytes for an input of {len}");
    }

    /// Writes the seeds into the directory that the environment variable `QUORATE_CORPUS` names, if it is set.
    pub fn write_seeds(&self) {
        let Some(dir) = env::var_os("QUORATE_CORPUS").map(PathBuf::from) else { return };
        for (number, seed) in (self.seeds)().iter().enumerate() {
            fs::write(dir.join(format!("seed-{number}")), seed).expect("the corpus can be written");
        }
    }
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().expect("the time is not negative")
}

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;
