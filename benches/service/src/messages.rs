//! What the bench and the process of a server exchange, as lines of JSON.

use std::path::PathBuf;
use std::time::Duration;

use bench_harness::members::Member;
use serde::{Deserialize, Serialize};

use crate::options::System;

/// Every load overwrites this many keys, chosen uniformly.
pub const KEYS: u64 = 1_000;
pub const VALUE_LEN: usize = 100;
/// The most tasks that write in one process.
pub const TASKS: usize = 10;

/// The first message to a server. Answered with `()` once it can be used.
#[derive(Serialize, Deserialize)]
pub struct Settings {
    pub system: System,
    pub dir: PathBuf,
    /// Its client port has hiqlite's API, or ZooKeeper's protocol.
    pub own: Member,
    pub members: Vec<Member>,
}

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Answered with a [`Status`].
    Status,
    /// Adds values that no load overwrites. Answered with `()`.
    Fill { megabytes: u16 },
    /// Creates a znode for each key. Answered with `()`.
    CreateNodes,
    /// Answered with an [`Outcome`].
    Write(Writes),
}

#[derive(Serialize, Deserialize)]
pub struct Status {
    pub leads: bool,
    /// quorate's epoch, or hiqlite's term.
    pub epoch: u64,
    /// A number that grows with each saved snapshot.
    pub snapshot: u64,
    pub processor_time: Duration,
}

/// The writes of one process in one turn.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Writes {
    pub call: Call,
    pub tasks: usize,
    /// The writes that each task keeps in flight.
    pub in_flight: usize,
    pub time: Duration,
    /// What must also happen after that time, before the turn ends.
    pub then: End,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Call {
    /// A write to the key-value machine.
    Put,
    /// A write to a znode.
    Set,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum End {
    AtOnce,
    /// The server saves a snapshot.
    Snapshot,
    /// The turn has this many writes.
    Writes(u64),
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Outcome {
    pub writes: u64,
    /// The time from the first write to the last reply.
    pub time: Duration,
    pub longest_write: Duration,
    /// How often a failed write was sent again.
    pub retries: u64,
}

impl Outcome {
    /// Combines the outcomes of writers that have started together.
    pub fn merge(self, other: Self) -> Self {
        Self {
            writes: self.writes + other.writes,
            time: self.time.max(other.time),
            longest_write: self.longest_write.max(other.longest_write),
            retries: self.retries + other.retries,
        }
    }
}

/// Returns the path of the znode for each key.
pub fn paths() -> Vec<String> {
    (0..KEYS).map(|key| format!("/{key}")).collect()
}
