use std::time::Duration;

/// How names, addresses and timers behave on the hosts of a world.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conditions {
    /// How often an idle host is polled. Tokio does not tell when its next timer is due, so a timer is late by up to this time.
    pub(crate) tick: Duration,
    pub(crate) addresses: Addresses,
    /// How long the name service takes to answer.
    pub(crate) name_latency: Duration,
    /// How long the name service takes to learn that a process has started or ended.
    pub(crate) name_lag: Duration,
    /// Whether the address of a process that has ended is silent. Otherwise it refuses connections.
    pub(crate) machines_vanish: bool,
    /// Whether each process has a [second runtime](super::clients_runtime).
    pub(crate) has_clients_runtime: bool,
}

/// Which IP address a process gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Addresses {
    /// The next one that was never used. In the other cases, new addresses come in no order.
    New,
    /// The one that its host had before.
    Kept,
    /// One that any process had before, if one is free.
    Reused,
}

impl Default for Conditions {
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(2),
            addresses: Addresses::New,
            name_latency: Duration::ZERO,
            name_lag: Duration::ZERO,
            machines_vanish: false,
            has_clients_runtime: false,
        }
    }
}
