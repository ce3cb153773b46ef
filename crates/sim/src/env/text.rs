//! How the values of a [`Case`](crate::Case) are written as text, for the `with` attribute of serde.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use quorate::peer::{Limits, Timing};
use quorate::storage::RecoveryPolicy;

/// A duration, such as `1.5s` or `250µs`.
pub(crate) mod duration {
    use std::time::Duration;

    use jiff::fmt::friendly::SpanParser;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{duration:?}"))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        SpanParser::new()
            .parse_unsigned_duration(String::deserialize(deserializer)?)
            .map_err(D::Error::custom)
    }
}

/// A point in virtual time, as the duration since the start.
pub(crate) mod time {
    use serde::{Deserializer, Serializer};

    use quorate::types::Time;

    pub(crate) fn serialize<S: Serializer>(time: &Time, serializer: S) -> Result<S::Ok, S::Error> {
        super::duration::serialize(&time.since(Time::ZERO), serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Time, D::Error> {
        Ok(Time::ZERO + super::duration::deserialize(deserializer)?)
    }
}

/// A bitmask of servers, written as a list of server ids.
pub(crate) mod servers {
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bits: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq((0..u64::BITS).filter(|server| bits >> server & 1 == 1))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        let servers = Vec::<u32>::deserialize(deserializer)?;
        let bits = servers.iter().try_fold(0, |bits, server| Some(bits | 1_u64.checked_shl(*server)?));
        bits.ok_or_else(|| D::Error::custom("the id of a server is above 63"))
    }
}

// Serde remote definitions for types of `quorate` that have no text format of their own.

#[derive(Serialize, Deserialize)]
#[serde(remote = "Timing", default = "Timing::default", deny_unknown_fields)]
pub(crate) struct TimingText {
    #[serde(with = "duration")]
    tick: Duration,
    init_limit: u32,
    sync_limit: u32,
    #[serde(with = "duration")]
    finalize_wait: Duration,
    #[serde(with = "duration")]
    notification_min: Duration,
    #[serde(with = "duration")]
    notification_max: Duration,
    #[serde(with = "duration")]
    session_min: Duration,
    #[serde(with = "duration")]
    session_max: Duration,
    #[serde(with = "duration")]
    container_grace: Duration,
    /// Not part of a case: the simulator's clients do not use read-only mode.
    #[serde(skip)]
    read_only_after: Option<Duration>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Limits", default = "Limits::default", deny_unknown_fields)]
pub(crate) struct LimitsText {
    data_len: usize,
    request_work: u64,
    requests_per_client: usize,
    answers_len: usize,
    outstanding: usize,
    outstanding_len: usize,
    sessions: usize,
    answer_work: u64,
    deletions_per_step: usize,
    identities_per_client: usize,
    watches_per_client: usize,
    watched_len: usize,
    events_per_transaction: usize,
    remembered_changes: usize,
    log_window: usize,
    snapshot_every: u64,
    snapshot_len: u64,
    snapshot_chunk: usize,
    last_counter: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "RecoveryPolicy", rename_all = "snake_case")]
pub(crate) enum RecoveryPolicyText {
    Strict,
    Resynchronise,
}
