//! Compares the commit rates of quorate and other libraries, each with three servers on one thread. README.md describes the method.

mod consensus_trio;
mod key_value;
mod omnipaxos_trio;
mod openraft_trio;
mod raft_trio;
mod reads;

use std::num::NonZeroUsize;

use anyhow::{Context as _, Result, bail};
use bench_harness::rounds::median;
use bench_harness::table::{print_head, print_row};
use bytes::Bytes;
use core_bench::pauses::cpu_time;
use core_bench::{peer, zab};

const USAGE: &str = "usage: peers-bench [--rounds N | --once ROW]";
const BATCHES: [u64; 4] = [1, 64, 256, 1_024];
/// The number of unmeasured commits at the start of each round.
const WARM_UP: u64 = 2_048;
/// The number of measured commits in each round.
const COMMITS: u64 = 16_384;

/// A function that runs one round with a batch size, and returns the commits per second.
type Round = fn(u64) -> Result<f64>;

/// The first library is the base of the ratios.
const LIBRARIES: [(&str, Round); 11] = [
    ("omnipaxos 0.2.4", round::<omnipaxos_trio::OmniPaxosTrio>),
    ("raft 0.7.0", round::<raft_trio::RaftTrio>),
    ("openraft 0.10.2, tasks", round::<openraft_trio::OpenRaftTrio<true>>),
    ("openraft 0.10.2, batches", round::<openraft_trio::OpenRaftTrio<false>>),
    ("quorate, `Consensus`, tasks", round::<consensus_trio::TaskTrio>),
    ("quorate, `Consensus`, batches", round::<consensus_trio::ConsensusTrio>),
    ("quorate, ZAB alone", round::<zab::Trio>),
    ("quorate, whole `Peer`", round::<TreeTrio<false>>),
    ("quorate, a key-value machine", round::<key_value::MachineTrio<false>>),
    ("quorate, sets with ids, frames and records", round::<TreeTrio<true>>),
    ("quorate, commands with ids, frames and records", round::<key_value::MachineTrio<true>>),
];

/// Three servers of one library.
trait Library: Sized {
    /// Starts the servers, and elects a leader.
    fn start() -> Result<Self>;

    /// Proposes `payload` `batch` times at the leader, and runs until the whole batch is committed.
    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()>;

    /// Commits `payload` `writes` times, with at most `in_flight` at once. `writes` is a multiple of `in_flight`.
    fn commit_all(&mut self, writes: u64, in_flight: u64, payload: &Bytes) -> Result<()> {
        (0..writes / in_flight).try_for_each(|_| self.commit_batch(in_flight, payload))
    }

    /// Checks that each server has applied all writes to its map. Without a map, the checks of `commit_batch` suffice.
    fn verify(&self, _writes: u64, _payload: &Bytes) -> Result<()> {
        Ok(())
    }
}

impl Library for zab::Trio {
    fn start() -> Result<Self> {
        Ok(zab::Trio::start())
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        self.commit(batch, payload);
        Ok(())
    }
}

/// Three whole peers that set a node. `WHOLE` adds request ids, frames and log records.
struct TreeTrio<const WHOLE: bool>(peer::Trio);

impl<const WHOLE: bool> Library for TreeTrio<WHOLE> {
    fn start() -> Result<Self> {
        Ok(Self(peer::Trio::tuned(true, WHOLE, |_| {})))
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        self.0.commit(batch, payload);
        Ok(())
    }
}

fn round<T: Library>(batch: u64) -> Result<f64> {
    let mut trio = T::start()?;
    let payload = Bytes::from(vec![7; 100]);
    trio.commit_all(WARM_UP, batch, &payload)?;
    let started = cpu_time();
    measured(&mut trio, batch, &payload)?;
    let elapsed = cpu_time() - started;
    trio.verify(WARM_UP + COMMITS, &payload)?;
    Ok(COMMITS as f64 / elapsed.as_secs_f64())
}

/// Runs the measured commits of a round. A profiler can be limited to this function.
#[inline(never)]
fn measured(trio: &mut impl Library, batch: u64, payload: &Bytes) -> Result<()> {
    trio.commit_all(COMMITS, batch, payload)
}

fn main() -> Result<()> {
    let rounds = match std::env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [] => 15,
        [name, rounds] if name == "--rounds" => rounds.parse::<NonZeroUsize>().context(USAGE)?.get(),
        [name, row] if name == "--once" => {
            let (_, round) =
                LIBRARIES.iter().find(|(name, _)| name.contains(row)).context("no row has this name")?;
            return round(256).map(drop);
        }
        _ => bail!(USAGE),
    };
    let mut rates = LIBRARIES.map(|_| BATCHES.map(|_| Vec::new()));
    for _ in 0..rounds {
        for (column, batch) in BATCHES.into_iter().enumerate() {
            for ((name, round), row) in LIBRARIES.iter().zip(&mut rates) {
                row[column].push(round(batch).with_context(|| format!("{name}, batches of {batch}"))?);
            }
        }
    }
    let medians = rates.map(|row| row.map(median));
    print_head("million commits per second", BATCHES.map(|batch| format!("{batch} in flight")));
    for ((name, _), row) in LIBRARIES.iter().zip(medians) {
        let cell = |(rate, base): (f64, f64)| format!("{:.2} ({:.2} ×)", rate / 1e6, rate / base);
        print_row(name, row.into_iter().zip(medians[0]).map(cell));
    }
    let times = (0..rounds).map(|_| Ok((reads::lookup()?, reads::embedded()?)));
    let (lookups, reads): (Vec<_>, Vec<_>) = times.collect::<Result<_>>()?;
    let lookup = median(lookups);
    let read = median(reads);
    print_head("one read at a time", ["µs"]);
    print_row("the lookup in a `Peer`", [format!("{lookup:.2}")]);
    print_row("an embedded client", [format!("{read:.2} ({:.2} ×)", read / lookup)]);
    Ok(())
}
