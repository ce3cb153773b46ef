//! How fast three servers on one thread commit when disks and network take no time: `cargo bench --bench figures`.
//!
//! The `zab` cases measure the protocol alone. The `peer` cases measure a client's request until its response, through ZAB, tree,
//! sessions and watches. Each write has 100 bytes.
//!
//! The cases take turns in many short rounds. Each round is measured in processor time of its thread, so that neither
//! a preemption nor a change of the load affects only one case. The output shows the fastest round and the first
//! quartile, in nanoseconds per write. `cargo bench --bench figures -- ROUNDS [CASE]` sets the number of rounds, and
//! runs only the cases whose names contain CASE. A run with few rounds is short enough for a tool that counts
//! instructions.

#![allow(missing_docs, clippy::expect_used, clippy::indexing_slicing, reason = "acceptable in a benchmark")]

use bytes::Bytes;
use core_bench::pauses::cpu_time;
use core_bench::{peer, zab};

/// The number of writes in a round.
const WRITES: u64 = 2048;

struct Case {
    name: String,
    round: Box<dyn FnMut()>,
    nanos: Vec<u64>,
}

fn main() {
    // `cargo test` also runs this bench, without `--bench`, as a short smoke test.
    // The arguments are then those of the tests.
    let is_bench = std::env::args().any(|argument| argument == "--bench");
    let usual = if is_bench { 200 } else { 1 };
    let mut arguments = std::env::args().skip(1).filter(|argument| is_bench && !argument.starts_with('-'));
    let rounds: usize = arguments.next().map_or(usual, |rounds| rounds.parse().expect("a number of rounds"));
    let filter = arguments.next().unwrap_or_default();
    let mut cases = Vec::new();
    for batch in [1, 64, 256, 1024] {
        let mut add = |name: String, make: fn(u64) -> Box<dyn FnMut()>| {
            if name.contains(&filter) {
                cases.push(Case { name, round: make(batch), nanos: Vec::new() });
            }
        };
        add(format!("zab, {batch} in flight"), zab);
        add(format!("peer at the leader, {batch} in flight"), |batch| peer(batch, true));
        add(format!("peer at a follower, {batch} in flight"), |batch| peer(batch, false));
    }
    for _ in 0..rounds {
        for case in &mut cases {
            let started = cpu_time();
            (case.round)();
            case.nanos.push((cpu_time() - started).as_nanos() as u64);
        }
    }
    cases.sort_by(|one, other| one.name.cmp(&other.name));
    for Case { name, nanos, .. } in &mut cases {
        nanos.sort_unstable();
        let per_write = |nanos: u64| nanos as f64 / WRITES as f64;
        let least = per_write(nanos[0]);
        let quartile = per_write(nanos[nanos.len() / 4]);
        println!("{name:36} least {least:7.0} ns, quartile {quartile:7.0} ns: {:.2} M/s", 1e3 / quartile);
    }
}

fn zab(batch: u64) -> Box<dyn FnMut()> {
    let mut trio = zab::Trio::start();
    let payload = Bytes::from(vec![7; 100]);
    Box::new(move || {
        for _ in 0..WRITES / batch {
            trio.commit(batch, &payload);
        }
    })
}

fn peer(batch: u64, at_leader: bool) -> Box<dyn FnMut()> {
    let mut trio = peer::Trio::new(at_leader);
    let data = Bytes::from(vec![7; 100]);
    Box::new(move || {
        for _ in 0..WRITES / batch {
            trio.commit(batch, &data);
        }
    })
}
