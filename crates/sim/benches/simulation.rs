//! How fast the simulator is: `cargo bench -p quorate-sim`.
//!
//! Five servers and twenty clients in one thread, without faults. The load ranges from clients that only keep their
//! sessions alive to clients that never pause; the name of a row is the load of each client. All invariants and oracles are
//! checked. The table shows virtual time and operations per second of processor time. Virtual time without any event costs
//! nothing; the column `not idle` shows the share of virtual time that was busy.

#![allow(missing_docs, clippy::expect_used, reason = "acceptable in a benchmark")]

use std::time::Duration;

use quorate_sim::{Workload, World, WorldConfig};
use rustix::time::{ClockId, clock_gettime};

const SERVERS: u64 = 5;
const CLIENTS: u64 = 20;

fn main() {
    // `cargo test` also runs this bench, without `--bench`, as a short smoke test.
    let whole = std::env::args().any(|argument| argument == "--bench");
    println!(
        "{SERVERS} servers, {CLIENTS} clients     virtual s/s   not idle   operations/s   messages/s   events/s"
    );
    for (name, pause, pipeline, duration) in [
        ("sessions only", None, 1, 3_600),
        ("an operation in 2 s", Some(Duration::from_secs(20)), 1, 1_800),
        ("5 operations in 1 s", Some(Duration::from_secs(2)), 1, 600),
        ("40 operations in 1 s", Some(Duration::from_millis(200)), 1, 60),
        ("as many as they can", Some(Duration::from_millis(1)), 20, 4),
    ] {
        let duration = Duration::from_secs(if whole { duration } else { 2 });
        let time_limit = duration + Duration::from_secs(1);
        let world = World::with(1, WorldConfig { voters: SERVERS, time_limit, ..WorldConfig::default() });
        let started = cpu_time();
        match pause {
            None => {
                let clients: Vec<_> = (0..CLIENTS).map(|_| world.process().client()).collect();
                world.run_for(duration).expect("no check fails");
                drop(clients);
            }
            Some(pause) => {
                let workload = Workload { pause, pipeline, ..Workload::default() };
                drop(workload.start(&world, CLIENTS, world.now() + duration));
                world.run_for(duration).expect("no check fails");
            }
        }
        let spent = (cpu_time() - started).as_secs_f64();
        let counters = world.counters();
        let simulated = counters.executor.virtual_time.as_secs_f64();
        let idle = counters.executor.idle.as_secs_f64();
        let operations = counters.oracle.reads + counters.oracle.writes;
        println!(
            "{name:24} {:14.0} {:9.0}% {:14.0} {:12.0} {:10.0}",
            simulated / spent,
            100.0 * (simulated - idle) / simulated,
            operations as f64 / spent,
            counters.network.sent as f64 / spent,
            counters.events as f64 / spent,
        );
        world.end();
    }
}

/// Returns the processor time of this thread.
fn cpu_time() -> Duration {
    let spent = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(spent.tv_sec.unsigned_abs(), u32::try_from(spent.tv_nsec).expect("tv_nsec is below 10^9"))
}
