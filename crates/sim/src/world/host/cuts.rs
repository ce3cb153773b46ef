//! The partitions between hosts.

use std::collections::BTreeSet;

use crate::env::fault::{Traffic, Way};

/// The number that stands for the world's own servers.
pub(super) const WORLD_SERVERS: u64 = u64::MAX;

/// The links of one host that carry no data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cut {
    pub(super) host: u64,
    pub(super) others: Others,
    pub(super) way: Way,
    pub(super) traffic: Traffic,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Others {
    All,
    /// All that accept connections. The rest are clients.
    Peers,
    One(u64),
}

#[derive(Default)]
pub(super) struct Cuts {
    cuts: BTreeSet<Cut>,
    /// The hosts that have listened at a port.
    listeners: BTreeSet<u64>,
}

impl Cuts {
    pub(super) fn add(&mut self, cut: Cut) {
        self.cuts.insert(cut);
    }

    /// Removes the cuts that name this host.
    pub(super) fn heal(&mut self, host: u64) {
        self.cuts.retain(|cut| cut.host != host && cut.others != Others::One(host));
    }

    pub(super) fn add_listener(&mut self, host: u64) {
        self.listeners.insert(host);
    }

    pub(super) fn is_peer(&self, host: u64) -> bool {
        host == WORLD_SERVERS || self.listeners.contains(&host)
    }

    /// Returns whether data gets from one host to another, on a connection with this traffic.
    pub(super) fn lets_pass(&self, from: u64, to: u64, traffic: Traffic) -> bool {
        let blocks = |cut: &Cut| {
            let (other, way) = match cut.host {
                host if host == from => (to, Way::Out),
                host if host == to => (from, Way::In),
                _ => return false,
            };
            let covers_other = match cut.others {
                Others::All => true,
                Others::Peers => self.is_peer(other),
                Others::One(named) => named == other,
            };
            covers_other
                && [way, Way::Both].contains(&cut.way)
                && [traffic, Traffic::All].contains(&cut.traffic)
        };
        from == to || !self.cuts.iter().any(blocks)
    }
}
