use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::VariantArray;

use quorate::types::{SeededRng, ServerId, Time};

use crate::{Fault, Latency, LinkFaults, Rate, WorldConfig};

/// A kind of fault that a [`Plan`] can contain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, VariantArray)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FaultKind {
    /// One server is cut off from some others, in both directions.
    Partition,
    /// Links are cut in one direction only.
    PartitionOneway,
    /// Only one server reaches all others, or every server reaches only its neighbours.
    PartialPartition,
    /// The frames of one direction are held and released later.
    Hold,
    /// All frames in flight between two servers are lost.
    Reset,
    /// Links lose frames at random.
    Loss,
    /// Links duplicate frames at random.
    Duplication,
    /// Links reorder frames at random.
    Reordering,
    /// Frames still arrive after their receiver has restarted.
    StaleFrames,
    /// The network is slow, sometimes very slow.
    SlowNetwork,
    /// The links from one server to all others are slow, in that direction only.
    SlowServer,
    /// A process is killed and restarted later.
    Crash,
    /// A machine loses power.
    PowerLoss,
    /// All machines lose power at once.
    PowerLossOfAll,
    /// A process is restarted immediately.
    Bounce,
    /// A process is paused and resumed later.
    Pause,
    /// A monotonic clock jumps forward.
    ClockJump,
    /// A monotonic clock runs fast or slow.
    ClockDrift,
    /// A wall clock jumps forward or backward.
    WallJump,
    /// A disk becomes full.
    DiskFull,
    /// One disk hangs for a while, or all disks do.
    DiskHang,
    /// An operation of a disk fails.
    IoError,
    /// A sync of a disk fails.
    FsyncError,
    /// A machine loses power in the middle of a write.
    TornWrite,
    /// A bit flips on a disk. Affects only the [victims](Plan::victims).
    BitFlip,
    /// A bit flips in the memory of a server. All memory flips in one plan affect the same server.
    MemoryFlip,
    /// A disk is replaced by an empty one. Affects only the [victims](Plan::victims).
    WipeDisk,
    /// The disks of two servers are swapped, and swapped back later.
    SwapDisks,
    /// The connections of a client break.
    Disconnect,
    /// A client is cut off from all servers for a while. In a plan of more than 12 s, the first cut lasts that long, so
    /// that a session with the default timeout expires.
    ExpireSession,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: &[Self] = <Self as VariantArray>::VARIANTS;
}

/// The servers and clients that faults can affect.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Topology {
    /// The servers that vote.
    pub voters: Vec<ServerId>,
    /// The servers that do not vote.
    pub observers: Vec<ServerId>,
    /// The number of client processes, which are numbered from 0.
    pub clients: u64,
}

impl Topology {
    /// Returns the topology of a world with this configuration.
    #[must_use]
    pub fn of(config: &WorldConfig, clients: u64) -> Self {
        Self {
            voters: (1..=config.voters).map(ServerId::new).collect(),
            observers: (config.voters + 1..=config.voters + config.observers).map(ServerId::new).collect(),
            clients,
        }
    }
}

/// The faults of a world and their times. They are drawn from a seed in advance and do not depend on what the world does, so a failing plan
/// can be shrunk.
///
/// Each seed selects its own subset of fault kinds and its own rates. If all kinds of faults happened all the time, the
/// servers would rarely make enough progress to test anything else.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Plan {
    /// The selected kinds.
    pub kinds: Vec<FaultKind>,
    /// The faults that all links have from the start.
    pub links: LinkFaults,
    /// The faults, sorted by time.
    #[serde(with = "faults_text")]
    pub faults: Vec<(Time, Fault)>,
    /// The servers whose disks may lose durable data: fewer than a majority.
    pub victims: Vec<ServerId>,
}

impl Plan {
    /// Draws a plan with faults between `start` and `end`. The plan uses a random subset of the `allowed` kinds.
    #[must_use]
    pub fn draw(
        rng: &mut SeededRng,
        topology: &Topology,
        allowed: &[FaultKind],
        start: Time,
        end: Time,
    ) -> Self {
        let density = 1 + rng.below(3);
        let kinds: Vec<_> = allowed.iter().copied().filter(|_| rng.chance(density, 5)).collect();
        let mut victims = topology.voters.clone();
        while victims.len() > topology.voters.len().saturating_sub(1) / 2 {
            let index = index_below(rng, victims.len());
            victims.swap_remove(index);
        }
        let mut drawing = Drawing { rng, topology, end, victims, faults: Vec::new() };
        let mut links = LinkFaults::default();
        for kind in &kinds {
            drawing.link_rates(*kind, &mut links);
            // The mean time between faults of this kind: 60 ms to 8 s. With a shorter interval, a server would do
            // nothing but restart.
            let interval = 60_000 << drawing.rng.below(8);
            let mut at = start;
            loop {
                at += Duration::from_micros(interval / 2 + drawing.rng.below(interval));
                if at >= end {
                    break;
                }
                drawing.fault(*kind, at);
            }
        }
        let Drawing { victims, mut faults, .. } = drawing;
        lengthen_first_cut(&mut faults, end);
        faults.sort_by_key(|(at, _)| *at);
        Self { kinds, links, faults, victims }
    }

    /// Returns whether more data may be lost than a quorum tolerates. Only the run shows whether that happens.
    pub(crate) fn exceeds_fault_tolerance(&self) -> bool {
        self.faults.iter().any(|(_, fault)| fault.may_lose_history())
    }

    /// Returns whether operators make a mistake that could lead to a second ensemble.
    pub(crate) fn has_mistakes(&self) -> bool {
        self.faults.iter().any(|(_, fault)| fault.is_mistake())
    }
}

struct Drawing<'a> {
    rng: &'a mut SeededRng,
    topology: &'a Topology,
    end: Time,
    victims: Vec<ServerId>,
    faults: Vec<(Time, Fault)>,
}

impl Drawing<'_> {
    /// Sets the faults that a kind adds to all links from the start.
    fn link_rates(&mut self, kind: FaultKind, links: &mut LinkFaults) {
        // From 0.1 % to 12.8 %.
        let rate = Rate::millionths(1_000 << self.rng.below(8));
        match kind {
            FaultKind::Loss => links.drop = rate,
            FaultKind::Duplication => links.duplicate = rate,
            FaultKind::Reordering => links.reorder = rate,
            FaultKind::StaleFrames => links.stale = Rate::percent(50),
            FaultKind::SlowNetwork => {
                links.latency = Latency {
                    min: Duration::from_micros(100 << self.rng.below(7)),
                    spread: Duration::from_micros(400 << self.rng.below(7)),
                    tail: rate,
                };
                // On the slowest link a kilobyte takes 16 ms, and a large message takes longer than any timeout.
                if self.rng.chance(1, 2) {
                    links.bytes_per_milli = 64 << self.rng.below(8);
                }
            }
            _ => {}
        }
    }

    fn fault(&mut self, kind: FaultKind, at: Time) {
        let a = self.server();
        let b = self.server();
        let healed = at + self.duration();
        match kind {
            FaultKind::Partition => {
                for other in self.some_others(a) {
                    self.push(at, Fault::Partition(a, other));
                    self.push(healed, Fault::Repair(a, other));
                }
            }
            FaultKind::PartitionOneway => {
                let others = if self.rng.chance(1, 2) { vec![b] } else { self.some_others(a) };
                let inward = self.rng.chance(1, 2);
                for other in others {
                    let (from, to) = if inward { (other, a) } else { (a, other) };
                    self.push(at, Fault::PartitionOneway(from, to));
                    self.push(healed, Fault::Repair(a, other));
                }
            }
            FaultKind::PartialPartition => self.partial_partition(a, at, healed),
            FaultKind::Hold => {
                self.push(at, Fault::Hold(a, b));
                self.push(healed, Fault::Release(a, b));
            }
            FaultKind::Reset => self.push(at, Fault::Reset(a, b)),
            FaultKind::SlowServer => {
                let latency = Latency::fixed(Duration::from_millis(1 << self.rng.below(10)));
                let bytes_per_milli = if self.rng.chance(1, 2) { 64 << self.rng.below(8) } else { 0 };
                let slow = LinkFaults { latency, bytes_per_milli, ..LinkFaults::default() };
                for other in self.others(a) {
                    self.push(at, Fault::Link(a, other, slow));
                    self.push(healed, Fault::Link(a, other, LinkFaults::default()));
                }
            }
            FaultKind::Crash => self.stop_and_restart(at, healed, Fault::Crash(a), a),
            FaultKind::PowerLoss => self.stop_and_restart(at, healed, Fault::PowerLoss(a), a),
            FaultKind::PowerLossOfAll => {
                // A power loss on all machines must be rare. Otherwise no world would make progress.
                if self.rng.chance(1, 4) {
                    self.push(at, Fault::PowerLossOfAll);
                    for server in self.servers() {
                        let restarted = at + self.duration();
                        self.push(restarted, Fault::Restart(server));
                    }
                }
            }
            FaultKind::Bounce => self.push(at, Fault::Bounce(a)),
            FaultKind::Pause => {
                self.push(at, Fault::Pause(a));
                self.push(healed, Fault::Resume(a));
            }
            FaultKind::ClockJump => {
                let duration = self.duration();
                self.push(at, Fault::ClockJump(a, duration));
            }
            FaultKind::ClockDrift => {
                let millionths = 900_000 + self.rng.below(200_001);
                self.push(at, Fault::ClockRate(a, millionths));
            }
            FaultKind::WallJump => {
                let millis = i64::try_from(self.rng.below(7_200_000)).unwrap_or(0) - 3_600_000;
                self.push(at, Fault::WallJump(a, millis));
            }
            _ => self.disk_or_client_fault(kind, a, at, healed),
        }
    }

    fn disk_or_client_fault(&mut self, kind: FaultKind, a: ServerId, at: Time, healed: Time) {
        let victim = (!self.victims.is_empty()).then(|| index_below(self.rng, self.victims.len()));
        let victim = victim.and_then(|index| self.victims.get(index).copied());
        let client = self.rng.below(self.topology.clients.max(1));
        match kind {
            FaultKind::DiskFull => {
                // Leave less than 64 KiB free, so that the server often fills the disk before it is repaired.
                let most = 1 << self.rng.below(17);
                let free_space = self.rng.below(most);
                self.push(at, Fault::DiskFull(a, free_space));
                self.push(healed, Fault::RepairDisk(a));
                self.push(healed, Fault::Restart(a));
            }
            FaultKind::DiskHang => {
                // Disks behind the same controller or network hang together.
                let hung = if self.rng.chance(1, 4) { self.servers() } else { vec![a] };
                for server in hung {
                    self.push(at, Fault::DiskHang(server));
                    self.push(healed, Fault::RepairDisk(server));
                    // The server may have stopped because of the hanging disk.
                    self.push(healed, Fault::Restart(server));
                }
            }
            FaultKind::IoError => self.stop_and_restart(at, healed, Fault::IoError(a), a),
            FaultKind::FsyncError => self.stop_and_restart(at, healed, Fault::FsyncError(a), a),
            FaultKind::TornWrite => self.stop_and_restart(at, healed, Fault::TornWrite(a), a),
            FaultKind::BitFlip => {
                if let Some(victim) = victim {
                    self.push(at, Fault::BitFlip(victim));
                    self.stop_and_restart(at, healed, Fault::Crash(victim), victim);
                }
            }
            FaultKind::MemoryFlip => {
                // All flips hit one server; otherwise the corrupt servers could be a majority. A lone voter is a majority
                // by itself: if it were corrupt, its intact observers would halt. So if a lone voter has observers, the
                // flips hit an observer.
                let Topology { voters, observers, .. } = self.topology;
                let lone_observed = voters.len() == 1 && !observers.is_empty();
                let server = if lone_observed { observers } else { voters }.first().copied().unwrap_or(a);
                self.push(at, Fault::MemoryFlip(server));
                self.push(healed, Fault::Bounce(server));
            }
            FaultKind::WipeDisk => {
                if let Some(victim) = victim {
                    self.stop_and_restart(at, healed, Fault::WipeDisk(victim), victim);
                }
            }
            FaultKind::SwapDisks => {
                let other = self.server();
                if other != a {
                    self.push(at, Fault::SwapDisks(a, other));
                    // Both servers start with the wrong disk first, and later with their own.
                    for (when, fault) in [
                        (at, Fault::Restart(a)),
                        (at, Fault::Restart(other)),
                        (healed, Fault::SwapDisks(a, other)),
                        (healed, Fault::Restart(a)),
                        (healed, Fault::Restart(other)),
                    ] {
                        self.push(when, fault);
                    }
                }
            }
            FaultKind::Disconnect => self.push(at, Fault::Disconnect(client)),
            FaultKind::ExpireSession => {
                self.push(at, Fault::ExpireSession(client));
                self.push(healed, Fault::Reconnect(client));
            }
            _ => {}
        }
    }

    /// Connects all servers to the hub only, or each server to its neighbours only.
    fn partial_partition(&mut self, hub: ServerId, at: Time, healed: Time) {
        let servers = self.servers();
        let line = self.rng.chance(1, 2);
        for (index, a) in servers.iter().enumerate() {
            for (distance, b) in servers.iter().skip(index + 1).enumerate() {
                let linked = if line { distance == 0 } else { *a == hub || *b == hub };
                if !linked {
                    self.push(at, Fault::Partition(*a, *b));
                    self.push(healed, Fault::Repair(*a, *b));
                }
            }
        }
    }

    /// Adds a fault that stops a server, and its restart.
    fn stop_and_restart(&mut self, at: Time, healed: Time, fault: Fault, server: ServerId) {
        self.push(at, fault);
        self.push(healed, Fault::Restart(server));
    }

    fn push(&mut self, at: Time, fault: Fault) {
        // Anything later than `end` is dropped, including repairs. After the plan, `World::heal` repairs the
        // servers that must make progress.
        if at <= self.end {
            self.faults.push((at, fault));
        }
    }

    fn servers(&self) -> Vec<ServerId> {
        self.topology.voters.iter().chain(&self.topology.observers).copied().collect()
    }

    fn server(&mut self) -> ServerId {
        let servers = self.servers();
        let index = index_below(self.rng, servers.len());
        servers.get(index).copied().unwrap_or(ServerId::new(0))
    }

    fn others(&self, server: ServerId) -> Vec<ServerId> {
        self.servers().into_iter().filter(|other| *other != server).collect()
    }

    fn some_others(&mut self, server: ServerId) -> Vec<ServerId> {
        let all = self.rng.chance(1, 2);
        self.others(server).into_iter().filter(|_| all || self.rng.chance(1, 2)).collect()
    }

    /// Draws a duration between 1 ms and 4 s, with a logarithmic distribution.
    fn duration(&mut self) -> Duration {
        let millis = 1 << self.rng.below(12);
        Duration::from_micros(millis * 1_000 + self.rng.below(millis * 1_000))
    }
}

/// Lets the first cut of a client outlast the default session timeout, if the plan has the time.
fn lengthen_first_cut(faults: &mut Vec<(Time, Fault)>, end: Time) {
    let first = faults.iter().find(|(_, fault)| matches!(fault, Fault::ExpireSession(_)));
    let Some(&(at, Fault::ExpireSession(client))) = first else { return };
    let healed = at + Duration::from_secs(12);
    if healed <= end {
        faults.retain(|(at, fault)| *at > healed || *fault != Fault::Reconnect(client));
        faults.push((healed, Fault::Reconnect(client)));
    }
}

fn index_below(rng: &mut SeededRng, length: usize) -> usize {
    usize::try_from(rng.below(length as u64)).unwrap_or(0)
}

/// The serde format of `Plan::faults`. Parsing sorts the faults by time.
mod faults_text {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use quorate::types::Time;

    use crate::Fault;

    #[derive(Serialize, Deserialize)]
    struct Planned(#[serde(with = "crate::env::text::time")] Time, Fault);

    pub(super) fn serialize<S: Serializer>(
        faults: &[(Time, Fault)],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(faults.iter().map(|(at, fault)| Planned(*at, *fault)))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<(Time, Fault)>, D::Error> {
        let mut faults = Vec::<Planned>::deserialize(deserializer)?;
        faults.sort_by_key(|Planned(at, _)| *at);
        Ok(faults.into_iter().map(|Planned(at, fault)| (at, fault)).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn draw(seed: u64) -> Plan {
        let topology = Topology {
            voters: (1..=5).map(ServerId::new).collect(),
            observers: vec![ServerId::new(6)],
            clients: 3,
        };
        let rng = &mut SeededRng::seed_from_u64(seed);
        Plan::draw(rng, &topology, FaultKind::ALL, Time::from_millis(100), Time::from_millis(20_000))
    }

    #[test]
    fn plan_depends_only_on_the_seed() {
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
    }

    #[test]
    fn every_fault_kind_is_drawn_by_some_seed_but_never_all_at_once() {
        let plans: Vec<_> = (0..60).map(draw).collect();
        let seen: BTreeSet<_> = plans.iter().flat_map(|plan| plan.kinds.iter().copied()).collect();
        assert_eq!(seen.len(), FaultKind::ALL.len());
        assert!(plans.iter().all(|plan| plan.kinds.len() < FaultKind::ALL.len()));
    }

    #[test]
    fn durable_data_is_damaged_only_on_a_minority_of_voters() {
        for plan in (0..200).map(draw) {
            let damaged: BTreeSet<_> = plan
                .faults
                .iter()
                .filter_map(|(_, fault)| match fault {
                    Fault::BitFlip(server) | Fault::WipeDisk(server) => Some(*server),
                    _ => None,
                })
                .collect();
            assert!(damaged.len() <= 2, "{damaged:?}");
        }
    }

    #[test]
    fn memory_flips_cannot_outvote_intact_servers() {
        for (voters, observers, expected) in [(3, 1, 1), (1, 1, 2), (1, 0, 1)] {
            let topology = Topology {
                voters: (1..=voters).map(ServerId::new).collect(),
                observers: (1..=observers).map(|number| ServerId::new(voters + number)).collect(),
                clients: 1,
            };
            let plan = |seed| {
                let rng = &mut SeededRng::seed_from_u64(seed);
                Plan::draw(rng, &topology, &[FaultKind::MemoryFlip], Time::ZERO, Time::from_millis(20_000))
            };
            let faults = (0..20).flat_map(|seed| plan(seed).faults);
            let flipped = faults.filter_map(|(_, fault)| match fault {
                Fault::MemoryFlip(server) => Some(server.number()),
                _ => None,
            });
            let flipped: BTreeSet<_> = flipped.collect();
            assert_eq!(flipped, BTreeSet::from([expected]), "{voters} voters, {observers} observers");
        }
    }

    #[test]
    fn faults_are_sorted_by_time_and_within_the_given_period() {
        for plan in (0..50).map(draw) {
            assert!(plan.faults.is_sorted_by_key(|(at, _)| *at));
            let period = Time::from_millis(100)..=Time::from_millis(20_000);
            assert!(plan.faults.iter().all(|(at, _)| period.contains(at)));
        }
    }
}
