use std::time::Duration;

use serde::{Deserialize, Serialize};

use quorate::peer::{Limits, Timing};

use crate::env::text::{LimitsText, TimingText, duration};
use crate::{KeptEvents, Latency, LinkFaults, StorageConfig};

/// The configuration of a [`World`](crate::World).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WorldConfig {
    /// The number of voters. Their ids start at 1.
    pub voters: u64,
    /// The number of observers. Their ids follow those of the voters.
    pub observers: u64,
    /// The timing of the servers.
    #[serde(with = "TimingText")]
    pub timing: Timing,
    /// The limits of the servers.
    #[serde(with = "LimitsText")]
    pub limits: Limits,
    /// The initial faults of the links between servers.
    #[serde(skip)]
    pub links: LinkFaults,
    /// The latency between clients and servers, in each direction.
    pub client_latency: Latency,
    /// Whether clients connect like [`Client::connect`](quorate::Client::connect), as if they ran outside the server
    /// processes. If so, their connections carry bytes, and can break in the middle of a message.
    #[cfg(feature = "tokio-no-provider")]
    pub remote_clients: bool,
    /// The latency of disk operations.
    pub disk_latency: Latency,
    /// The simulated CPU time for visiting one znode or producing one output. A real server needs about 0.1 µs. A
    /// busy server neither sends nor receives, so a step that does too much work has the same effect as a server that
    /// is silent for that time.
    #[serde(with = "duration")]
    pub work_time: Duration,
    /// The storage of the servers, and the faults of their disks.
    pub files: StorageConfig,
    /// Whether the seed decides the order of ready tasks. Otherwise they run in the order in which they were woken.
    pub shuffle: bool,
    /// Which events of the trace are kept.
    #[serde(skip)]
    pub keep: KeptEvents,
    /// The maximum virtual time of one call of [`World::run`](crate::World::run). A [chaos](crate::World::chaos) adds the time of
    /// its late faults.
    #[serde(with = "duration")]
    pub time_limit: Duration,
}

impl Default for WorldConfig {
    /// Three servers on a good network.
    fn default() -> Self {
        Self {
            voters: 3,
            observers: 0,
            timing: Timing::default(),
            limits: Limits::default(),
            links: LinkFaults::default(),
            client_latency: Latency::default(),
            #[cfg(feature = "tokio-no-provider")]
            remote_clients: false,
            disk_latency: Latency::default(),
            work_time: Duration::ZERO,
            files: StorageConfig::default(),
            shuffle: true,
            keep: KeptEvents::Nothing,
            time_limit: Duration::from_secs(600),
        }
    }
}

impl WorldConfig {
    /// Returns the default configuration without any server, for a world whose hosts start their own.
    #[must_use]
    pub fn without_servers() -> Self {
        Self { voters: 0, ..Self::default() }
    }
}
