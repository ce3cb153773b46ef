//! A rate limit that all replicas share. Each request costs one durable write, even if it is denied.
//!
//! The windows are fixed, so a caller can make twice its limit of requests around the start of a minute.

use std::collections::BTreeMap;

use quorate::machine::{Context, Machine};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RateLimit {
    minute: i64,
    /// The requests that each key was allowed in that minute. Earlier minutes are forgotten, so idle keys take no memory.
    used: BTreeMap<String, u32>,
}

/// Asks whether one request may proceed. The limit is part of the command, so that changing it does not change `apply`.
#[derive(Serialize, Deserialize)]
pub struct Acquire {
    pub key: String,
    pub per_minute: u32,
}

impl Machine for RateLimit {
    type Command = Acquire;
    type Reply = bool;
    type Query = ();
    /// The number of keys in memory.
    type Answer = usize;

    fn apply(&mut self, Acquire { key, per_minute }: Acquire, at: &Context) -> bool {
        // A new leader's clock can be slightly behind, which must not open an old window again.
        let minute = at.time.as_millis() / 60_000;
        if minute > self.minute {
            *self = Self { minute, used: BTreeMap::new() };
        }
        let used = self.used.entry(key).or_default();
        let is_allowed = *used < per_minute;
        *used += u32::from(is_allowed);
        is_allowed
    }

    fn query(&self, (): ()) -> usize {
        self.used.len()
    }
}
