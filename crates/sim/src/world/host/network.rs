//! The network between hosts: names, addresses, ports and partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::channel::mpsc;
use parking_lot::Mutex;

use quorate::hooks::{AddressParts, Incoming, Stream, StreamNetwork};
use quorate::types::{SeededRng, Time};

use super::conditions::{Addresses, Conditions};
use super::cuts::{Cut, Cuts, WORLD_SERVERS};
use super::pipe::End;
use super::runtime::Signal;
use super::{pipe, quorum};
use crate::env::fault::Traffic;
use crate::world::world::WeakWorld;
use crate::{Executor, LinkFaults, World};

/// The address of the first process, in the range that is reserved for tests.
const FIRST_IP: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// How long an address stays free before another process may get it.
const REUSE_AFTER: Duration = Duration::from_millis(100);

/// The ports that the system assigns, as on Linux.
const FREE_PORTS: RangeInclusive<u16> = 32_768..=60_999;

/// The connections that arrive at a port.
pub(super) type Arrivals = mpsc::UnboundedReceiver<End>;

#[derive(Clone, Default)]
pub(super) struct HostNetwork(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    conditions: Conditions,
    /// Every process that was started.
    processes: Vec<Attached>,
    /// For each address: the index of the last process that had it.
    owners: BTreeMap<IpAddr, usize>,
    cuts: Cuts,
    /// The pairs of hosts that have had a connection, in both orders.
    contacts: BTreeSet<(u64, u64)>,
    /// The readers whose data is held up by a cut.
    held_up: Vec<Waker>,
}

struct Attached {
    host: u64,
    name: String,
    ip: IpAddr,
    started: Time,
    ended: Option<Time>,
    /// Whether its machine has lost power.
    is_silent: bool,
    ports: BTreeMap<u16, Port>,
    /// How many ports the system has assigned.
    assigned_ports: usize,
    pump: Arc<Signal>,
}

struct Port {
    /// The address to which it is bound, which may be unspecified.
    ip: IpAddr,
    arrivals: mpsc::UnboundedSender<End>,
}

/// The access of one process to the network.
pub(super) struct Interface {
    network: HostNetwork,
    world: WeakWorld,
    process: usize,
    ip: IpAddr,
    pump: Arc<Signal>,
    executor: Executor,
    links: LinkFaults,
    rng: Mutex<SeededRng>,
}

/// The way between two processes.
pub(super) struct Route {
    network: HostNetwork,
    /// The process that has connected, and the other one. `None` stands for one of the world's own servers.
    ends: [Option<usize>; 2],
    /// Their addresses, in the same order.
    pub(super) addresses: [SocketAddr; 2],
    traffic: Traffic,
    pub(super) executor: Executor,
    pub(super) links: LinkFaults,
}

impl HostNetwork {
    pub(super) fn has_hosts(&self) -> bool {
        !self.0.lock().processes.is_empty()
    }

    pub(super) fn conditions(&self) -> Conditions {
        self.0.lock().conditions
    }

    pub(super) fn set_conditions(&self, conditions: Conditions) {
        self.0.lock().conditions = conditions;
    }

    /// Gives a new process its address.
    pub(super) fn attach(&self, world: &World, host: u64, name: &str) -> Interface {
        let mut state = self.0.lock();
        let pump = Arc::<Signal>::default();
        let mut rng = world.fork_rng();
        let process = state.processes.len();
        let started = world.now();
        let ip = state.address_for(host, started, &mut rng);
        state.owners.insert(ip, process);
        state.processes.push(Attached {
            host,
            name: name.to_owned(),
            ip,
            started,
            ended: None,
            is_silent: false,
            ports: BTreeMap::new(),
            assigned_ports: 0,
            pump: Arc::clone(&pump),
        });
        Interface {
            network: self.clone(),
            world: world.weak(),
            process,
            ip,
            pump,
            executor: world.inner().executor().clone(),
            links: world.inner().config.links,
            rng: Mutex::new(rng),
        }
    }

    pub(super) fn detach(&self, ip: IpAddr, now: Time) {
        let ports = self.0.lock().owner(ip).map(|process| {
            process.ended = Some(now);
            std::mem::take(&mut process.ports)
        });
        drop(ports);
    }

    pub(super) fn silence(&self, ip: IpAddr) {
        if let Some(process) = self.0.lock().owner(ip) {
            process.is_silent = true;
        }
    }

    /// Returns the other hosts with which `host` has had a connection.
    pub(super) fn contacts_of(&self, host: u64) -> Vec<u64> {
        self.0.lock().contacts.range((host, 0)..=(host, u64::MAX)).map(|(_, other)| *other).collect()
    }

    /// Returns the addresses that the name service has for `name`.
    pub(super) fn addresses_of(&self, name: &str, now: Time) -> BTreeSet<IpAddr> {
        self.0.lock().addresses_of(name, now)
    }

    /// Returns whether no partition separates the servers of two hosts.
    pub(super) fn are_connected(&self, one: u64, other: u64) -> bool {
        let cuts = &self.0.lock().cuts;
        cuts.lets_pass(one, other, Traffic::All) && cuts.lets_pass(other, one, Traffic::All)
    }

    /// Like [`are_connected`](Self::are_connected). If they are not, wakes `waker` when that may have changed.
    pub(super) fn poll_connected(&self, one: u64, other: u64, waker: &Waker) -> Poll<()> {
        if self.are_connected(one, other) {
            return Poll::Ready(());
        }
        self.0.lock().held_up.push(waker.clone());
        Poll::Pending
    }

    pub(super) fn is_peer(&self, host: u64) -> bool {
        self.0.lock().cuts.is_peer(host)
    }

    pub(super) fn cut(&self, cut: Cut) {
        self.0.lock().cuts.add(cut);
    }

    pub(super) fn heal(&self, host: u64) {
        let mut state = self.0.lock();
        state.cuts.heal(host);
        let held_up = std::mem::take(&mut state.held_up);
        drop(state);
        for waker in held_up {
            waker.wake();
        }
    }
}

impl State {
    fn owner(&mut self, ip: IpAddr) -> Option<&mut Attached> {
        self.processes.get_mut(*self.owners.get(&ip)?)
    }

    fn record_contact(&mut self, processes: [usize; 2]) {
        if let [Some(one), Some(other)] = processes.map(|process| self.processes.get(process))
            && one.host != other.host
        {
            self.contacts.extend([(one.host, other.host), (other.host, one.host)]);
        }
    }

    /// Chooses the address for a process that starts on `host`.
    fn address_for(&self, host: u64, now: Time, rng: &mut SeededRng) -> IpAddr {
        let mut owners = self.owners.values().filter_map(|owner| self.processes.get(*owner));
        let used = match self.conditions.addresses {
            Addresses::New => None,
            Addresses::Kept => owners.find(|process| process.host == host),
            Addresses::Reused => {
                let is_free =
                    |process: &&Attached| process.ended.is_some_and(|ended| ended + REUSE_AFTER <= now);
                owners.filter(is_free).min_by_key(|_| rng.next_u64())
            }
        };
        // Multiplying by an odd number shuffles the addresses, and repeats none.
        let step = if self.conditions.addresses == Addresses::New { 1 } else { 40_503 };
        let new = Ipv4Addr::from_bits(
            FIRST_IP.to_bits() + u32::from((self.owners.len() as u16).wrapping_mul(step)),
        );
        used.map_or(new.into(), |process| process.ip)
    }

    /// Returns whether `name` has ever led to a host.
    fn has_name(&self, name: &str) -> bool {
        self.processes.iter().any(|process| process.name == name || domain(&process.name) == name)
    }

    /// Returns the addresses that the name service has for `name`.
    fn addresses_of(&self, name: &str, now: Time) -> BTreeSet<IpAddr> {
        let lag = self.conditions.name_lag;
        let is_listed = |process: &&Attached| {
            (process.name == name || domain(&process.name) == name)
                && process.started + lag <= now
                && process.ended.is_none_or(|ended| now < ended + lag)
        };
        self.processes.iter().filter(is_listed).map(|process| process.ip).collect()
    }

    /// Returns the process that answers an attempt to connect to `ip`, if only with a refusal.
    fn answering_at(&self, ip: IpAddr) -> Option<usize> {
        let owner = *self.owners.get(&ip)?;
        let has_vanished = self.conditions.machines_vanish && self.processes.get(owner)?.ended.is_some();
        (!has_vanished).then_some(owner)
    }
}

impl Attached {
    fn is_listening_at(&self, port: u16) -> bool {
        self.ports.get(&port).is_some_and(|port| !port.arrivals.is_closed())
    }

    fn assign_port(&mut self) -> io::Result<u16> {
        for _ in FREE_PORTS {
            let port = FREE_PORTS.start() + (self.assigned_ports % FREE_PORTS.len()) as u16;
            self.assigned_ports += 1;
            if !self.is_listening_at(port) {
                return Ok(port);
            }
        }
        Err(io::ErrorKind::AddrInUse.into())
    }
}

impl Route {
    /// Returns whether data gets through from the end with this index. If not, wakes `waker` when that may have changed.
    pub(super) fn carries_from(&self, index: usize, waker: &Waker) -> bool {
        let mut state = self.network.0.lock();
        let host = |end: Option<usize>| {
            let Some(end) = end else { return Some(WORLD_SERVERS) };
            state.processes.get(end).filter(|process| !process.is_silent).map(|process| process.host)
        };
        let [Some(first), Some(second)] = self.ends.map(host) else { return false };
        let (from, to) = if index == 0 { (first, second) } else { (second, first) };
        let is_open = state.cuts.lets_pass(from, to, self.traffic);
        if !is_open {
            state.held_up.push(waker.clone());
        }
        is_open
    }

    /// Returns the name of the host at the end with this index.
    pub(super) fn name_of(&self, index: usize) -> String {
        let state = self.network.0.lock();
        let process = self.ends.get(index).and_then(|end| state.processes.get((*end)?));
        process.map_or_else(|| quorum::DOMAIN.to_owned(), |process| process.name.clone())
    }
}

impl Interface {
    pub(super) const fn ip(&self) -> IpAddr {
        self.ip
    }

    /// Returns the signal that is set when something has arrived for the process.
    pub(super) fn pump(&self) -> Arc<Signal> {
        Arc::clone(&self.pump)
    }

    /// Listens at all addresses.
    pub(super) fn listen(&self, port: u16) -> io::Result<Incoming> {
        let (arrivals, _) = self.bind((Ipv4Addr::UNSPECIFIED, port).into())?;
        let accept = |end: End| {
            let from = end.peer_address().to_string();
            Ok((Box::new(end) as Box<dyn Stream>, from))
        };
        Ok(arrivals.map(accept).boxed())
    }

    /// Returns the connections to this address, and the address with its assigned port.
    pub(super) fn bind(&self, address: SocketAddr) -> io::Result<(Arrivals, SocketAddr)> {
        let ip = address.ip();
        if !ip.is_unspecified() && !ip.is_loopback() && ip != self.ip {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        let State { processes, cuts, .. } = &mut *self.network.0.lock();
        let process = processes.get_mut(self.process).ok_or(io::ErrorKind::AddrNotAvailable)?;
        let port = if address.port() == 0 { process.assign_port()? } else { address.port() };
        if process.is_listening_at(port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (arrivals, receiver) = mpsc::unbounded();
        process.ports.insert(port, Port { ip, arrivals });
        cuts.add_listener(process.host);
        Ok((receiver, SocketAddr::new(ip, port)))
    }

    /// Opens a connection. Across a partition, waits until that has healed.
    pub(super) async fn open(&self, address: SocketAddr, traffic: Traffic) -> io::Result<End> {
        let is_local = address.ip().is_loopback() || address.ip().is_unspecified();
        let ip = if is_local { self.ip } else { address.ip() };
        self.executor.sleep(self.round_trip()).await;
        let other = self.network.0.lock().answering_at(ip);
        if other.is_none() && self.world.upgrade().is_none_or(|world| quorum::server_at(&world, ip).is_none())
        {
            return std::future::pending().await;
        }
        let own_ip = if is_local && traffic == Traffic::Own { address.ip() } else { self.ip };
        let own_port =
            self.network.0.lock().processes.get_mut(self.process).map_or(Ok(0), Attached::assign_port)?;
        let route = Route {
            network: self.network.clone(),
            ends: [Some(self.process), other],
            addresses: [SocketAddr::new(own_ip, own_port), address],
            traffic,
            executor: self.executor.clone(),
            links: self.links,
        };
        std::future::poll_fn(|context| {
            let is_open = route.carries_from(0, context.waker()) && route.carries_from(1, context.waker());
            if is_open { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        let Some(other) = other else {
            let (near, far) = pipe::pair(route, [self.pump(), Arc::default()], &mut self.rng.lock());
            quorum::serve(&self.world.upgrade().ok_or(io::ErrorKind::ConnectionRefused)?, address, far)?;
            return Ok(near);
        };
        let listener = self.network.0.lock().processes.get(other).and_then(|process| {
            let port = process.ports.get(&address.port())?;
            let is_bound = port.ip.is_unspecified() || port.ip == address.ip();
            is_bound.then(|| (port.arrivals.clone(), Arc::clone(&process.pump)))
        });
        let (listener, pump) = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, far) = pipe::pair(route, [self.pump(), Arc::clone(&pump)], &mut self.rng.lock());
        listener.unbounded_send(far).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        pump.set();
        self.network.0.lock().record_contact([self.process, other]);
        Ok(near)
    }

    fn round_trip(&self) -> Duration {
        self.links.latency.draw(&mut self.rng.lock()) * 2
    }
}

#[async_trait]
impl StreamNetwork for Interface {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        let AddressParts { host, port, .. } = AddressParts::of(address);
        let port = port.ok_or(io::ErrorKind::InvalidInput)?;
        if address.parse::<SocketAddr>().is_ok() {
            return Ok(vec![address.to_owned()]);
        } else if host == "localhost" {
            return Ok(vec![format!("127.0.0.1:{port}")]);
        }
        self.executor.sleep(self.network.conditions().name_latency).await;
        let mut found = self.network.0.lock().addresses_of(host, self.executor.now());
        if let Some(world) = self.world.upgrade()
            && !self.network.0.lock().has_name(host)
        {
            found.extend(quorum::addresses_of(&world, host));
        }
        let found: Vec<_> = found.iter().map(|ip| format!("{ip}:{port}")).collect();
        if found.is_empty() {
            Err(io::Error::other(format!("no running host has the name {host}")))
        } else {
            Ok(found)
        }
    }

    async fn connect(&self, resolved: &str) -> io::Result<Box<dyn Stream>> {
        let address = resolved.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        Ok(Box::new(self.open(address, Traffic::All).await?))
    }
}

/// Returns the part of a name after its first dot, or the whole name if it has none.
pub(super) fn domain(name: &str) -> &str {
    name.split_once('.').map_or(name, |(_, domain)| domain)
}
