//! What the start of a server with a machine costs the others: `cargo bench --bench starts`. A numeric argument overrides the
//! number of values in the machine.
//!
//! Three voters and seven observers run in one thread, on virtual time, and restart one after the other. Only one server works at
//! a time, so the growth of the heap during its machine's tasks is its own.

#![expect(clippy::expect_used, reason = "a benchmark may panic on failure")]

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::executor::block_on;
use peak_alloc::PeakAlloc;
use quorate::machine::{Context, Machine, Machines};
use quorate::peer::{Ensemble, Input, Output, Peer, PeerConfig, PeerEvent};
use quorate::storage::{MemoryStorage, Storage, perform};
use quorate::types::{ClusterId, Now, ServerId, Time, WallTime};
use serde::{Deserialize, Serialize};

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

const VOTERS: u64 = 3;
const SERVERS: u64 = 10;

fn main() {
    let before = HEAP.current_usage();
    let state = std::hint::black_box(Values::default());
    let live = (HEAP.current_usage() - before) as f64;
    println!("{} values take {:.1} MB", state.0.len(), live / 1e6);

    let mut now = Now { time: Time::ZERO, wall: WallTime::from_millis(0) };
    let ids = || (1..=SERVERS).map(ServerId::new);
    let mut servers: BTreeMap<_, _> =
        ids().map(|id| (id, Server::start(id, MemoryStorage::new(), now))).collect();
    settle(&mut servers, &mut now);
    let mut snapshots = 0;
    let mut at_voter = 0;
    let mut at_starter = 0;
    for starter in ids() {
        let disk = servers.remove(&starter).expect("the server runs").disk;
        servers.insert(starter, Server::start(starter, disk, now));
        settle(&mut servers, &mut now);
        for (id, server) in &servers {
            snapshots += server.costs.snapshots;
            if *id == starter {
                at_starter = at_starter.max(server.costs.heap);
            } else if id.number() <= VOTERS {
                at_voter = at_voter.max(server.costs.heap);
            }
        }
    }
    println!("snapshots in a rollout of {SERVERS}: {snapshots}");
    println!("a voter's peak heap at another's start: {:.2} live states", 1.0 + at_voter as f64 / live);
    println!("the peak heap of a server that saves: {:.2} live states", 1.0 + at_starter as f64 / live);
}

/// Runs the servers for five seconds, and counts only the costs of that time.
fn settle(servers: &mut BTreeMap<ServerId, Server>, now: &mut Now) {
    for server in servers.values_mut() {
        server.costs = Costs::default();
    }
    let mut inputs = VecDeque::new();
    for _ in 0..500 {
        now.time += Duration::from_millis(10);
        for (id, server) in servers.iter_mut() {
            server.peer.handle_timeout(*now);
            server.drain(*id, &mut inputs);
            server.run_tasks(*now);
            server.drain(*id, &mut inputs);
        }
        while let Some((id, input)) = inputs.pop_front() {
            let server = servers.get_mut(&id).expect("the server runs");
            server.peer.handle_input(*now, input);
            server.drain(id, &mut inputs);
        }
    }
    assert!(
        servers.values().all(|server| server.peer.why_not_serving(*now).is_none()),
        "a server does not serve"
    );
}

struct Server {
    peer: Peer,
    disk: MemoryStorage,
    costs: Costs,
}

#[derive(Default)]
struct Costs {
    snapshots: u32,
    /// The most bytes that tasks have held beside the live state.
    heap: usize,
}

impl Server {
    fn start(id: ServerId, disk: MemoryStorage, now: Now) -> Self {
        let voters = Ensemble::majority((1..=VOTERS).map(ServerId::new));
        let members = voters.with_observers((VOTERS + 1..=SERVERS).map(ServerId::new));
        let mut seed = [id.number() as u8; 32];
        seed[..8].copy_from_slice(&now.time.as_micros().to_le_bytes());
        let mut config = PeerConfig::new(ClusterId::new(1), id, members, seed);
        config.set_machines(Machines::new().with::<Values>("values"));
        let recovered = block_on(disk.recover()).expect("the storage works");
        let peer = Peer::new(config, recovered, now).expect("the configuration is valid");
        Self { peer, disk, costs: Costs::default() }
    }

    fn run_tasks(&mut self, now: Now) {
        let before = HEAP.current_usage();
        HEAP.reset_peak_usage();
        while let Some(task) = self.peer.poll_machine_task() {
            self.peer.handle_machine_task(now, task.run());
        }
        self.costs.heap = self.costs.heap.max(HEAP.peak_usage() - before);
    }

    fn drain(&mut self, own: ServerId, inputs: &mut VecDeque<(ServerId, Input)>) {
        while let Some(output) = self.peer.poll_output() {
            match output {
                Output::Store(task) => {
                    let done = block_on(perform(&self.disk, task)).expect("the storage works");
                    inputs.push_back((own, Input::Stored(done)));
                }
                Output::Send { to, message, .. } => {
                    inputs.push_back((to, Input::Message { from: own, message }))
                }
                Output::Event(PeerEvent::SnapshotSaved { .. }) => self.costs.snapshots += 1,
                _ => {}
            }
        }
    }
}

/// A machine that begins with its values of 100 bytes, so that the bench needs no client.
#[derive(Clone, Serialize, Deserialize)]
struct Values(BTreeMap<u64, String>);

impl Default for Values {
    fn default() -> Self {
        let count = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(20_000);
        let mut values = BTreeMap::new();
        // Unlike `collect`, this leaves the map as sparse as commands would.
        values.extend((0..count).map(|key| (key, "v".repeat(100))));
        Self(values)
    }
}

impl Machine for Values {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {}

    fn query(&self, (): ()) {}
}
