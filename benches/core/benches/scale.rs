//! Measures the cost of reads and writes as the numbers of nodes, sessions and watches grow, and the memory per node,
//! session and watch: `cargo bench --bench scale`.
//!
//! The bench runs a single `Peer` without disk or network, and needs 5 GB of memory. A numeric argument, such as 100,
//! divides the largest node, session and watch counts by that number.

#![expect(clippy::expect_used, reason = "a benchmark may panic on failure")]

use bytes::Bytes;
use core_bench::alone::SingleServer;
use core_bench::pauses::{cpu_time, resident};
use quorate::peer::{ReadLevel, Request};
use quorate::types::{Acl, ClientId, CreateMode, ExpectedVersion, Read, RequestPath, Write};

const DATA: Option<Bytes> = Some(Bytes::from_static(&[7; 100]));

/// How many children a directory has.
const FAN_OUT: u64 = 1_000;

/// How many operations a round of a measurement has.
const ROUND: u64 = 5_000;

fn main() {
    // `cargo test` also runs this bench, without `--bench`, as a short smoke test.
    let usual = if std::env::args().any(|argument| argument == "--bench") { 1 } else { 50 };
    let divisor = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(usual);
    let mut bench = Bench::new();
    println!("| | bytes for each new one | longest step | get | set |\n|---|---:|---:|---:|---:|");
    for nodes in [1_000, 100_000, 10_000_000 / divisor] {
        bench.grow("nodes", bench.nodes, nodes, Bench::add_node);
    }
    // The first `Bench` is shadowed, not dropped, so that the second cannot reuse its memory.
    let mut bench = Bench::new();
    for _ in 0..FAN_OUT {
        bench.add_node();
    }
    for sessions in [100, 100_000 / divisor] {
        bench.grow("sessions", bench.clients.len() as u64, sessions, Bench::add_session);
    }
    for watches in [100, 100_000, 10_000_000 / divisor] {
        bench.grow("watches", bench.watches, watches, Bench::add_watch);
    }
}

struct Bench {
    server: SingleServer,
    /// The client whose operations are measured.
    client: ClientId,
    clients: Vec<ClientId>,
    nodes: u64,
    watches: u64,
    /// The node that was used last.
    used: u64,
}

impl Bench {
    fn new() -> Self {
        let mut server = SingleServer::new(quorate::peer::Limits::default());
        Self { client: server.connect(), server, clients: Vec::new(), nodes: 0, watches: 0, used: 0 }
    }

    /// Calls `add` until the item count has grown from `from` to `to`, and prints a table row. `what` names the items.
    fn grow(&mut self, what: &str, from: u64, to: u64, add: fn(&mut Self)) {
        let before = resident();
        self.server.is_timed = true;
        self.server.take_largest();
        for _ in from..to {
            add(self);
        }
        let Some(each) = resident().saturating_sub(before).checked_div(to.saturating_sub(from)) else {
            return;
        };
        let longest = self.server.take_largest().time;
        self.server.is_timed = false;
        let get = self.cost(|path| Request::Read {
            read: Read::Get { path },
            level: ReadLevel::Session,
            watch: false,
        });
        let set = self.cost(|path| Request::Write {
            write: Write::SetData { path, data: DATA, expected: ExpectedVersion::Any },
            number: None,
        });
        println!("| {to} {what} | {each} | {longest:.1?} | {get} ns | {set} ns |");
    }

    /// Returns the processor time of a request in the fastest round, in nanoseconds. Consecutive requests use nodes
    /// that are far apart in the tree.
    fn cost(&mut self, request: fn(RequestPath) -> Request) -> u128 {
        let round = |_| {
            let started = cpu_time();
            for _ in 0..ROUND {
                self.used = (self.used + 1_234_567) % self.nodes;
                self.server.request(self.client, request(path_of(self.used))).expect("the node exists");
            }
            (cpu_time() - started).as_nanos() / u128::from(ROUND)
        };
        (0..5).map(round).min().unwrap_or_default()
    }

    fn add_node(&mut self) {
        let directory =
            self.nodes.is_multiple_of(FAN_OUT).then(|| format!("/d{}", self.nodes / FAN_OUT).into());
        for path in directory.into_iter().chain([path_of(self.nodes)]) {
            let create = Write::Create { path, data: DATA, acl: Acl::open(), mode: CreateMode::PERSISTENT };
            self.server.write(self.client, create).expect("the name is free");
        }
        self.nodes += 1;
    }

    fn add_session(&mut self) {
        self.clients.push(self.server.connect());
    }

    /// Adds a watch. Ten clients watch each path, and none of these paths exists.
    fn add_watch(&mut self) {
        let client = *self.clients.get(self.watches as usize % self.clients.len()).expect("a client");
        let read = Read::Exists { path: format!("/watched/{}", self.watches / 10).into() };
        let answer =
            self.server.request(client, Request::Read { read, level: ReadLevel::Session, watch: true });
        assert_eq!(answer.err().map(|refusal| refusal.code), Some(quorate::ErrorCode::NoNode));
        self.watches += 1;
    }
}

fn path_of(node: u64) -> RequestPath {
    format!("/d{}/node-{node:07}", node / FAN_OUT).into()
}
