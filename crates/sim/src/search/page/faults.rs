use quorate::types::{ServerId, Time};

use crate::env::fault::describe_fault;
use crate::{Actor, Fault, LinkFaults};

/// All faults of a run, with the times at which they began and ended.
#[derive(Default)]
pub(super) struct Faults {
    pub(super) list: Vec<FaultPeriod>,
}

/// A fault with its start and end times. The times are equal for an instantaneous fault, such as a crash.
pub(super) struct FaultPeriod {
    pub(super) began: Time,
    pub(super) ended: Option<Time>,
    pub(super) fault: Fault,
    /// The description of the fault.
    pub(super) what: String,
}

impl Faults {
    /// Records an injected fault, and ends the earlier faults that it repairs or replaces.
    pub(super) fn add(&mut self, at: Time, fault: Fault) {
        let mut is_end = only_ends_others(&fault);
        for period in &mut self.list {
            if period.ended.is_none() && ends(&fault, &period.fault) {
                period.ended = Some(at);
                // Swapping the same disks again undoes the first swap.
                is_end |= matches!(fault, Fault::SwapDisks(..));
            }
        }
        // Fault plans pick servers at random, so a fault may name the same server twice. A fault between a server and itself has no effect.
        let mut servers = fault.servers();
        if matches!((servers.next(), servers.next()), (Some(a), Some(b)) if a == b) {
            return;
        }
        if is_end || self.list.iter().any(|known| known.ended.is_none() && known.fault == fault) {
            return;
        }
        let ended = (!lasts(&fault)).then_some(at);
        self.list.push(FaultPeriod { began: at, ended, fault, what: describe_fault(&fault) });
    }

    /// Ends the faults of these servers and of the links between them, all random faults of links, and all faults of
    /// clients. `servers` is the list of ids as the trace prints it.
    pub(super) fn heal(&mut self, at: Time, servers: &str) {
        let core: Vec<_> = servers
            .split(|letter: char| !letter.is_ascii_digit())
            .filter_map(|number| number.parse().ok())
            .map(ServerId::new)
            .collect();
        for period in self.list.iter_mut().filter(|period| period.ended.is_none()) {
            let mut servers = period.fault.servers().peekable();
            let by_chance = servers.peek().is_none() || matches!(period.fault, Fault::Link(..));
            if by_chance || servers.all(|server| core.contains(&server)) {
                period.ended = Some(at);
            }
        }
    }
}

impl FaultPeriod {
    /// Returns the servers and clients that the fault affects.
    pub(super) fn actors(&self) -> impl Iterator<Item = Actor> {
        self.fault.servers().map(Actor::Server).chain(self.fault.client().map(Actor::Client))
    }
}

/// Returns whether a fault lasts until another one ends it.
fn lasts(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Partition(..)
            | Fault::PartitionOneway(..)
            | Fault::Hold(..)
            | Fault::Link(..)
            | Fault::Impair(..)
            | Fault::DropRate(..)
            | Fault::DuplicateRate(..)
            | Fault::Reorder(..)
            | Fault::Latency(..)
            | Fault::Pause(..)
            | Fault::ClockRate(..)
            | Fault::DiskFull(..)
            | Fault::DiskHang(..)
            | Fault::SlowDisk(..)
            | Fault::SwapDisks(..)
            | Fault::Unmount(..)
            | Fault::ExpireSession(..)
            | Fault::ClientClockRate(..)
            | Fault::LoseList(..)
            | Fault::Standalone(..)
    )
}

/// Returns whether a fault does nothing but end others.
fn only_ends_others(fault: &Fault) -> bool {
    match fault {
        Fault::Release(..)
        | Fault::Repair(..)
        | Fault::Resume(..)
        | Fault::Restart(..)
        | Fault::RepairDisk(..)
        | Fault::Mount(..)
        | Fault::RestoreList(..)
        | Fault::Reconnect(..) => true,
        Fault::SlowDisk(_, delay) => delay.is_zero(),
        Fault::Link(_, _, faults) => *faults == LinkFaults::default(),
        Fault::ClockRate(_, rate) | Fault::ClientClockRate(_, rate) => *rate == 1_000_000,
        _ => false,
    }
}

/// Returns whether the new fault `now` repairs or replaces the earlier fault `then`.
fn ends(now: &Fault, then: &Fault) -> bool {
    let pair = |a: &ServerId, b: &ServerId, c: &ServerId, d: &ServerId| (a, b) == (c, d) || (a, b) == (d, c);
    match (now, then) {
        (
            Fault::Repair(a, b),
            Fault::Partition(c, d)
            | Fault::PartitionOneway(c, d)
            | Fault::Impair(c, d, _)
            | Fault::Hold(c, d),
        ) => pair(a, b, c, d),
        (Fault::Release(a, b), Fault::Hold(c, d)) | (Fault::Link(a, b, _), Fault::Link(c, d, _)) => {
            (a, b) == (c, d)
        }
        (Fault::SwapDisks(a, b), Fault::SwapDisks(c, d)) => pair(a, b, c, d),
        (Fault::Resume(a), Fault::Pause(b))
        | (Fault::ClockRate(a, _), Fault::ClockRate(b, _))
        | (Fault::SlowDisk(a, _), Fault::SlowDisk(b, _))
        | (Fault::RepairDisk(a), Fault::DiskFull(b, _) | Fault::DiskHang(b))
        | (Fault::RestoreList(a), Fault::LoseList(b) | Fault::Standalone(b))
        | (Fault::Mount(a), Fault::Unmount(b)) => a == b,
        (Fault::Reconnect(a), Fault::ExpireSession(b))
        | (Fault::ClientClockRate(a, _), Fault::ClientClockRate(b, _)) => a == b,
        (Fault::DropRate(_), Fault::DropRate(_))
        | (Fault::DuplicateRate(_), Fault::DuplicateRate(_))
        | (Fault::Reorder(_), Fault::Reorder(_))
        | (Fault::Latency(_), Fault::Latency(_)) => true,
        _ => false,
    }
}
