//! A load balancer in front of the replicas, whose health checks notice a failure only after a delay.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use parking_lot::Mutex;

use quorate::types::{SeededRng, Time};

use super::super::draws::below;
use super::super::service::Service;
use crate::Host;

/// The address at which the balancer forwards packets. No host gets an address from this range.
pub(super) const VIRTUAL_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 19, 0, 1));

/// The address at which the balancer accepts connections as a proxy.
pub(super) const PROXY_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 19, 0, 2));

pub(super) const PROXY_NAME: &str = "proxy";

pub(super) struct Balancer {
    service: Service,
    eviction_delay: Duration,
    state: Mutex<State>,
}

struct State {
    /// When each address last passed a health check.
    healthy_at: BTreeMap<IpAddr, Time>,
    last_choice: Option<IpAddr>,
    rng: SeededRng,
}

impl Balancer {
    pub(super) fn new(service: &Service, eviction_delay: Duration) -> Self {
        let state = State { healthy_at: BTreeMap::new(), last_choice: None, rng: service.world.fork_rng() };
        Self { service: service.clone(), eviction_delay, state: Mutex::new(state) }
    }

    pub(super) fn is_at(ip: IpAddr) -> bool {
        ip == VIRTUAL_IP || ip == PROXY_IP
    }

    /// Runs a health check of each replica from `host`.
    pub(super) fn check_health(&self, host: &Host) {
        let now = self.service.world.now();
        for replica in &self.service.lock().replicas {
            if replica.is_ready()
                && replica.paused_until <= now
                && host.reaches(&replica.host)
                && let Some(ip) = replica.host.ip()
            {
                self.state.lock().healthy_at.insert(ip, now);
            }
        }
    }

    /// Returns the addresses that the name service lists, and that have recently passed a health check.
    pub(super) fn backends(&self) -> Vec<IpAddr> {
        let world = &self.service.world;
        let now = world.now();
        let listed = world.inner().hosts.addresses_of(self.service.setup.domain, now);
        let state = self.state.lock();
        let is_healthy =
            |ip: &IpAddr| state.healthy_at.get(ip).is_some_and(|at| now.since(*at) < self.eviction_delay);
        listed.into_iter().filter(is_healthy).collect()
    }

    /// Draws the backend for a connection. It differs from the last one if possible, because no client could survive a balancer
    /// that happens to draw the same dead backend every time.
    pub(super) fn choose(&self) -> Option<IpAddr> {
        let mut backends = self.backends();
        let mut state = self.state.lock();
        if backends.len() > 1 {
            backends.retain(|ip| Some(*ip) != state.last_choice);
        }
        state.last_choice = backends.get(below(&mut state.rng, backends.len().max(1))).copied();
        state.last_choice
    }
}
