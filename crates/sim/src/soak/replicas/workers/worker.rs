//! What the world knows about one worker: how it is connected, and which outages it has had.

use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use quorate::recipes::Loss;

use super::super::service::Service;
use super::super::setup::NEIGHBOUR;
use super::balancer::Balancer;
use super::link::Link;
use super::outages::{Obstacle, Outages};
use super::profile::Profile;
use super::resolver::Resolver;
use crate::checks::Holders;
use crate::{CoveragePoint, Host};

pub(super) struct Worker {
    pub(super) service: Service,
    pub(super) profile: Profile,
    pub(super) lock: WorkerLock,
    pub(super) resolver: Resolver,
    pub(super) balancer: Balancer,
    pub(super) link: Arc<Link>,
    outages: Mutex<Outages>,
}

/// The lock of one worker, with the checks of its holders.
#[derive(Clone)]
pub(super) struct WorkerLock {
    /// The number of the worker.
    pub(super) worker: usize,
    pub(super) holders: Holders,
}

impl Worker {
    pub(super) fn new(service: &Service, number: usize, profile: Profile) -> Self {
        let world = &service.world;
        let holders = Holders::new(world.inner().checker().clone(), world.inner().executor().clone());
        Self {
            service: service.clone(),
            profile,
            lock: WorkerLock { worker: number, holders },
            resolver: Resolver::new(world, profile.records),
            balancer: Balancer::new(service, profile.eviction_delay),
            link: Arc::new(Link::new(world, profile)),
            outages: Mutex::default(),
        }
    }

    /// Records whether the worker on `host` has a way to one of the `available` hosts.
    pub(super) fn observe(&self, host: &Host, available: &[Host]) {
        self.balancer.check_health(host);
        let mut addresses = self.resolver.knowable_addresses();
        if addresses.iter().copied().any(Balancer::is_at) {
            addresses.extend(self.balancer.backends());
        }
        let reached: Vec<_> = available.iter().filter(|it| host.reaches(it)).filter_map(Host::ip).collect();
        let obstacle = if available.is_empty() {
            Some(Obstacle::NoQuorum)
        } else if reached.is_empty() {
            Some(Obstacle::Isolated)
        } else if !reached.iter().any(|ip| addresses.contains(ip)) {
            Some(Obstacle::NoAddress)
        } else {
            None
        };
        self.outages.lock().record(self.service.world.now(), obstacle);
    }

    /// Returns whether the worker would mistake the neighbour at `ip` for its own service. An address can pass to the neighbour between
    /// a lookup and its dial, and a client without a session cannot tell two ensembles with the same credential apart.
    pub(super) fn would_mistake(&self, ip: IpAddr) -> bool {
        let world = &self.service.world;
        !self.service.lock().holding_workers.contains(&self.lock.worker)
            && world.inner().hosts.addresses_of(NEIGHBOUR, world.now()).contains(&ip)
    }

    pub(super) fn note(&self, event: impl FnOnce() -> String) {
        self.service.note("worker", || format!("{} {}", self.lock.worker, event()));
    }

    /// Fails the world, unless an outage excuses the loss of the lock.
    pub(super) fn judge(&self, loss: Loss) {
        let (total, excuse) = {
            let outages = self.outages.lock();
            (outages.total(), outages.excuse(self.service.world.now(), self.profile.round_trip))
        };
        self.note(|| format!("loses its lock after outages of {total:?}: {excuse:?}"));
        match (loss, excuse) {
            (Loss::Session, Some(Obstacle::Isolated)) => {}
            (Loss::Session, Some(Obstacle::NoQuorum)) => self.cover(CoveragePoint::WorkerLacksQuorum),
            (Loss::Session, Some(Obstacle::NoAddress)) => self.cover(CoveragePoint::WorkerLacksAddress),
            _ => {
                let number = self.lock.worker;
                let profile = self.profile;
                let what = format!(
                    "worker {number} lost its lock ({loss:?}), although it had a way to the quorum for all but \
                     {total:?} of its lease; {profile:?}"
                );
                self.service.violated("WorkerKeepsLock", &what);
            }
        }
    }

    pub(super) fn cover(&self, point: CoveragePoint) {
        self.service.world.inner().coverage.sometimes(point);
    }
}

impl WorkerLock {
    pub(super) fn path(&self) -> String {
        format!("/worker-lock-{}", self.worker)
    }
}
