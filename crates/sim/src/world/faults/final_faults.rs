use std::time::Duration;

use serde::{Deserialize, Serialize};

use quorate::types::{SeededRng, ServerId};

use crate::env::text::duration;
use crate::{Fault, Impairment, Latency, LinkFaults, Topology, World};

/// How the servers of the *core* are connected once the random faults have ended. The core is the set of servers that are
/// healed and must then make progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CoreShape {
    /// All servers reach each other.
    Clique,
    /// Each server is connected only to the given server, the hub. (The "quorum loss" scenario, SCN-34; "bridge" in the
    /// tests of ClickHouse Keeper.)
    Hub(ServerId),
    /// Each server reaches only its neighbours in the list `FinalFaults::core`. (The "chained" scenario, SCN-36.)
    Chain,
}

/// A permanent fault of a server outside the core.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outage {
    /// The server runs and gets no new fault. Earlier faults, such as partitions, are not repaired.
    None,
    /// The process does not run.
    Down,
    /// The process is paused; its connections stay open.
    Paused,
    /// The disk is full.
    DiskFull,
    /// The disk hangs: operations neither complete nor fail.
    DiskHung,
    /// The server can send but not receive. (SCN-37; "blind node" in the tests of ClickHouse Keeper.)
    Deaf,
    /// The server can receive but not send. ("Blind others" in the tests of ClickHouse Keeper.)
    Mute,
    /// The server is cut off from all others.
    Isolated,
    /// The server is connected only to the given server.
    Leaf(ServerId),
    /// The server receives from all others, but can send only to the given server.
    HeardBy(ServerId),
    /// Messages to the server are held forever.
    Held,
    /// All links of the server have this latency.
    Slow(#[serde(with = "duration")] Duration),
    /// All links from the server half work.
    SendsBadly(Impairment),
    /// All links to the server half work.
    ReceivesBadly(Impairment),
    /// All links of the server half work, in both directions.
    Impaired(Impairment),
}

impl Outage {
    /// Draws an outage in which the links half work.
    pub(crate) fn draw_impaired(rng: &mut SeededRng) -> Self {
        let impairment = Impairment::draw(rng);
        match rng.below(3) {
            0 => Self::SendsBadly(impairment),
            1 => Self::ReceivesBadly(impairment),
            _ => Self::Impaired(impairment),
        }
    }

    /// Returns the faults by which this outage of `server` lets its link to `other` half work.
    pub(crate) fn impairments(self, server: ServerId, other: ServerId) -> impl Iterator<Item = Fault> {
        let (outward, inward) = match self {
            Self::SendsBadly(impairment) => (Some(impairment), None),
            Self::ReceivesBadly(impairment) => (None, Some(impairment)),
            Self::Impaired(impairment) => (Some(impairment), Some(impairment)),
            _ => (None, None),
        };
        let outward = outward.map(|impairment| Fault::Impair(server, other, impairment));
        outward.into_iter().chain(inward.map(|impairment| Fault::Impair(other, server, impairment)))
    }

    /// Returns the only peer that the affected server can still reach, if the outage names one.
    pub(crate) const fn server(self) -> Option<ServerId> {
        match self {
            Self::Leaf(only) | Self::HeardBy(only) => Some(only),
            _ => None,
        }
    }
}

/// The permanent faults that follow the fault phase, the part of a run in which random faults happen. The *core* is a set
/// of healed servers that can form a quorum. Each other server may have an outage.
///
/// The random faults of the fault phase are temporary. Permanent faults expose different bugs. (The simulator of
/// TigerBeetle also has separate modes for safety and liveness.)
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FinalFaults {
    /// The servers that must make progress.
    pub core: Vec<ServerId>,
    /// How the servers of the core reach each other.
    pub shape: CoreShape,
    /// The permanent faults of the servers outside the core.
    pub outages: Vec<(ServerId, Outage)>,
}

impl Default for FinalFaults {
    /// The first two of three servers are the core.
    fn default() -> Self {
        Self::healed(vec![ServerId::new(1), ServerId::new(2)])
    }
}

impl FinalFaults {
    /// Shortens the delays of slow links, so that a session with this timeout can work if a slow server leads. A heartbeat then
    /// takes four times the delay, and the guide asks for a timeout of four such round trips.
    pub(crate) fn suited_to(mut self, session_timeout: Duration) -> Self {
        for (_, outage) in &mut self.outages {
            if let Outage::Slow(delay) = outage {
                *delay = (*delay).min(session_timeout / 16);
            }
        }
        self
    }

    /// Creates a fully connected core. No fault is added to the other servers.
    #[must_use]
    pub const fn healed(core: Vec<ServerId>) -> Self {
        Self { core, shape: CoreShape::Clique, outages: Vec::new() }
    }

    /// Chooses the final faults at random. With [`CoreShape::Clique`], the core is a bare majority of the voters, chosen
    /// from `intact`. With [`CoreShape::Hub`] or [`CoreShape::Chain`], the core consists of all voters. Each server outside
    /// the core gets a random [`Outage`].
    pub(crate) fn draw(rng: &mut SeededRng, topology: &Topology, intact: Vec<ServerId>) -> Self {
        let voters = &topology.voters;
        let shape = match rng.below(6) {
            0 if voters.len() >= 3 => CoreShape::Hub(pick(rng, voters)),
            1 if (3..=5).contains(&voters.len()) => CoreShape::Chain,
            _ => CoreShape::Clique,
        };
        let mut core = if shape == CoreShape::Clique { intact } else { voters.clone() };
        while shape == CoreShape::Clique && core.len() > voters.len() / 2 + 1 {
            let index = usize::try_from(rng.below(core.len() as u64)).unwrap_or(0);
            core.swap_remove(index);
        }
        core.sort_unstable();
        let outside = voters.iter().chain(&topology.observers).filter(|server| !core.contains(server));
        let outages = outside.map(|server| (*server, draw_outage(rng, &core))).collect();
        Self { core, shape, outages }
    }

    /// Applies these faults to a world whose core is already healed.
    pub(crate) fn apply_to(&self, world: &World) {
        let linked = |a: usize, b: usize| match self.shape {
            CoreShape::Clique => true,
            CoreShape::Hub(hub) => self.core.get(a) == Some(&hub) || self.core.get(b) == Some(&hub),
            CoreShape::Chain => a.abs_diff(b) == 1,
        };
        for (i, a) in self.core.iter().enumerate() {
            for (j, b) in self.core.iter().enumerate().skip(i + 1) {
                if !linked(i, j) {
                    world.apply(Fault::Partition(*a, *b));
                }
            }
        }
        for (server, outage) in &self.outages {
            self.apply_outage(world, *server, *outage);
        }
    }

    fn apply_outage(&self, world: &World, server: ServerId, outage: Outage) {
        let others = world.servers().into_iter().map(|other| other.id()).filter(|other| *other != server);
        let others: Vec<_> = others.collect();
        let cut = |from, to| world.apply(Fault::PartitionOneway(from, to));
        // Make sure that the server runs, even if an earlier fault paused or stopped it.
        if !matches!(outage, Outage::Down | Outage::Paused) {
            world.apply(Fault::Resume(server));
            world.apply(Fault::Restart(server));
        }
        for other in &others {
            match outage {
                Outage::Deaf => cut(*other, server),
                Outage::Mute => cut(server, *other),
                Outage::Isolated => world.apply(Fault::Partition(server, *other)),
                Outage::Leaf(only) if *other != only => world.apply(Fault::Partition(server, *other)),
                Outage::HeardBy(only) if *other != only => cut(server, *other),
                Outage::Held => world.apply(Fault::Hold(*other, server)),
                Outage::Slow(duration) => {
                    let latency = Latency::fixed(duration);
                    let slow = LinkFaults { latency, ..LinkFaults::default() };
                    world.apply(Fault::Link(*other, server, slow));
                    world.apply(Fault::Link(server, *other, slow));
                }
                _ => {
                    for fault in outage.impairments(server, *other) {
                        world.apply(fault);
                    }
                }
            }
        }
        match outage {
            Outage::Down => world.apply(Fault::Crash(server)),
            Outage::Paused => world.apply(Fault::Pause(server)),
            Outage::DiskFull => world.apply(Fault::DiskFull(server, 0)),
            Outage::DiskHung => world.apply(Fault::DiskHang(server)),
            _ => {}
        }
    }
}

fn draw_outage(rng: &mut SeededRng, core: &[ServerId]) -> Outage {
    match rng.below(12) {
        0 => Outage::None,
        1 => Outage::Down,
        2 => Outage::Paused,
        3 => Outage::DiskFull,
        4 => Outage::Deaf,
        5 => Outage::Mute,
        6 => Outage::Isolated,
        7 => Outage::Leaf(pick(rng, core)),
        8 => Outage::HeardBy(pick(rng, core)),
        9 => Outage::Held,
        10 => Outage::DiskHung,
        _ => Outage::Slow(Duration::from_millis(20 << rng.below(4))),
    }
}

fn pick(rng: &mut SeededRng, servers: &[ServerId]) -> ServerId {
    let index = usize::try_from(rng.below(servers.len() as u64)).unwrap_or(0);
    servers.get(index).copied().unwrap_or(ServerId::new(0))
}
