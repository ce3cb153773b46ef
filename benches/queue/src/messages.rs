//! What the bench and a replica exchange, as lines of JSON.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub const REPLICAS: u16 = 3;
/// The data of each item.
pub const ITEM: [u8; 100] = [b'i'; 100];

/// The first message to a replica. Answered with `()` once the queue can be used.
#[derive(Serialize, Deserialize)]
pub enum Settings {
    Quorate { dir: PathBuf, id: u64, members: Vec<(u64, String)> },
    Postgres { connection: String },
}

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Adds this many items to the empty queue. Answered with `()`.
    Fill(u32),
    /// Answered with an [`Outcome`].
    Run(Load),
    /// Answered with the number of items, including those that are claimed.
    Depth,
}

/// The work of one replica in one turn.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Load {
    pub handlers: u16,
    /// How long a handler takes.
    pub work: Duration,
    pub warm_up: Duration,
    pub measured: Duration,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Outcome {
    /// The items of the measured time. One that was handled only partly within that time counts with that fraction.
    pub measured: f64,
    /// The CPU time of the replica in the measured time.
    pub processor_time: Duration,
    /// The items that were handled in the whole turn.
    pub handled: u64,
    /// The items that the producers added in the whole turn.
    pub added: u64,
}

impl Outcome {
    pub fn merge(self, other: Self) -> Self {
        Self {
            measured: self.measured + other.measured,
            processor_time: self.processor_time + other.processor_time,
            handled: self.handled + other.handled,
            added: self.added + other.added,
        }
    }
}
