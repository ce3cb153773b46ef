//! What a seed draws for one worker. Every value is within the conditions under which a worker must keep its lock.

use std::time::Duration;

use quorate::types::SeededRng;

use super::super::draws::{millis, pick, seconds};

/// How a worker is connected, and what it does.
#[derive(Clone, Copy, Debug)]
pub(in crate::soak::replicas) struct Profile {
    pub(super) entry: Entry,
    /// How long a load balancer keeps a backend that fails its health checks.
    pub(super) eviction_delay: Duration,
    /// What happens to lookups during a DNS outage, if the worker has such outages.
    pub(super) dns_fault: Option<DnsFault>,
    pub(super) records: Records,
    pub(super) round_trip: Duration,
    /// The bandwidth of its link in each direction.
    pub(super) mbit_per_second: u32,
    pub(super) reads: Option<Reads>,
    /// The size in bytes of a second node, which the worker keeps writing under its lock.
    pub(super) write_len: Option<usize>,
}

/// How a worker finds the replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Entry {
    /// The name of each replica that existed when the worker started.
    List,
    /// One name that resolves to all replicas.
    OneName,
    /// One IP address that leads each connection to some replica, like a ClusterIP Service of Kubernetes.
    VirtualIp,
    /// The name of a proxy, which accepts a connection before it has reached a replica.
    Proxy,
    /// Both the one name and the virtual IP address, as the guide recommends for Kubernetes.
    BothServices,
}

/// What the name service answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Records {
    /// The current address of each replica.
    Plain,
    /// The same from a cache, which keeps each answer for this long.
    Cached(Duration),
    /// Many neighbouring addresses for each replica, which fail together like the pods of a zone.
    Zones,
    /// Three addresses for each replica, and as many IPv6 addresses that refuse connections.
    DualStack,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum DnsFault {
    /// Each lookup takes this long.
    Late(Duration),
    Failing,
}

/// A pipeline of reads of one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reads {
    /// The size of the node, in bytes.
    pub(super) node_len: u32,
    /// How many reads are in flight.
    pub(super) depth: u32,
}

impl Profile {
    pub(in crate::soak::replicas) fn draw(rng: &mut SeededRng, may_cache: bool) -> Self {
        let cached = if may_cache { Records::Cached(seconds(pick(rng, [5, 30]))) } else { Records::Plain };
        let late = DnsFault::Late(seconds(pick(rng, [1, 5, 5, 10])));
        Self {
            entry: pick(
                rng,
                [Entry::List, Entry::OneName, Entry::VirtualIp, Entry::Proxy, Entry::BothServices],
            ),
            eviction_delay: seconds(pick(rng, [2, 10, 40])),
            dns_fault: pick(rng, [None, None, Some(late), Some(DnsFault::Failing)]),
            records: pick(rng, [Records::Plain, cached, Records::Zones, Records::DualStack]),
            round_trip: millis(pick(rng, [1, 20, 100])),
            mbit_per_second: pick(rng, [8, 8, 30, 1_000]),
            reads: rng.chance(1, 4).then(|| Reads {
                node_len: pick(rng, [1_000, 30_000, 100_000, 100_000]),
                depth: pick(rng, [16, 64, 128]),
            }),
            write_len: rng.chance(1, 2).then(|| pick(rng, [100, 100, 10_000, 100_000])),
        }
    }
}
