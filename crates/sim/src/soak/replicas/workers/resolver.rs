//! The DNS resolver of a worker. It has outages and perhaps a cache, and records which addresses the worker can know meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;

use parking_lot::Mutex;

use quorate::types::Time;

use super::balancer::{PROXY_IP, PROXY_NAME};
use super::profile::{DnsFault, Records};
use crate::World;

pub(super) struct Resolver {
    world: World,
    records: Records,
    /// Each cached answer with its expiry. Other pods share the cache, so it is refilled whether or not the worker asks.
    cache: Mutex<BTreeMap<String, (BTreeSet<IpAddr>, Time)>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The fault of the latest outage, and its end.
    outage: Option<(DnsFault, Time)>,
    /// The last answer for each of the worker's names.
    answers: BTreeMap<String, BTreeSet<IpAddr>>,
}

impl Resolver {
    pub(super) fn new(world: &World, records: Records) -> Self {
        Self { world: world.clone(), records, cache: Mutex::default(), state: Mutex::default() }
    }

    /// Prepares for a client that connects to `names` now. The client can know their present addresses whether or not it looks
    /// them up, so that it cannot earn an excuse by not asking.
    pub(super) fn begin_client(&self, names: &[String]) {
        let answers = names.iter().map(|name| (name.clone(), self.records(name))).collect();
        *self.state.lock() = State { outage: None, answers };
    }

    pub(super) fn begin_outage(&self, fault: DnsFault, end: Time) {
        self.state.lock().outage = Some((fault, end));
    }

    /// Returns the fault and the end of the outage that is in progress.
    pub(super) fn outage(&self) -> Option<(DnsFault, Time)> {
        self.state.lock().outage.filter(|(_, end)| self.world.now() < *end)
    }

    pub(super) async fn look_up(&self, name: &str) -> io::Result<BTreeSet<IpAddr>> {
        if let Ok(ip) = name.parse() {
            return Ok(BTreeSet::from([ip]));
        }
        match self.outage() {
            Some((DnsFault::Late(delay), end)) => {
                self.world.sleep_until(end.min(self.world.now() + delay)).await
            }
            Some((DnsFault::Failing, _)) => return Err(io::Error::other("the name service is unavailable")),
            None => {}
        }
        let records = self.records(name);
        if records.is_empty() {
            return Err(io::Error::other(format!("no running host has the name {name}")));
        }
        self.state.lock().answers.insert(name.to_owned(), records.clone());
        Ok(records)
    }

    /// Returns the addresses that the worker can dial without waiting: the last answers during an outage, and otherwise the
    /// present records.
    pub(super) fn knowable_addresses(&self) -> BTreeSet<IpAddr> {
        let has_outage = self.outage().is_some();
        let state = self.state.lock();
        if has_outage {
            state.answers.values().flatten().copied().collect()
        } else {
            state.answers.keys().flat_map(|name| self.records(name)).collect()
        }
    }

    fn records(&self, name: &str) -> BTreeSet<IpAddr> {
        match name.parse() {
            Ok(ip) => BTreeSet::from([ip]),
            Err(_) if name == PROXY_NAME => BTreeSet::from([PROXY_IP]),
            Err(_) => self.addresses_of_hosts(name),
        }
    }

    fn addresses_of_hosts(&self, name: &str) -> BTreeSet<IpAddr> {
        let now = self.world.now();
        let current = || self.world.inner().hosts.addresses_of(name, now);
        let Records::Cached(lifetime) = self.records else { return current() };
        let mut cache = self.cache.lock();
        cache.retain(|_, (_, expiry)| now < *expiry);
        let (addresses, _) = cache.entry(name.to_owned()).or_insert_with(|| (current(), now + lifetime));
        addresses.clone()
    }
}
