//! A replicated counter on bare `Consensus`, with files and snapshots, and without an async runtime.
//!
//! Each server is a thread, and the network is a channel for each. The program starts three servers, then two of them again
//! from their files, and then all three. The third is far behind by then, and gets a snapshot.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{env, fs, process, thread};

use futures::executor::block_on;
use quorate::consensus::{Consensus, ConsensusConfig, ConsensusInput, ConsensusOutput};
use quorate::node::{Clock, SystemClock, entropy};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage, perform};
use quorate::{ClusterId, ServerId, codec};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
type Network = BTreeMap<ServerId, Sender<ConsensusInput>>;

/// The replicated state. An entry is a server's id and the number of its addition, so a repeated one is recognised.
#[derive(Default, Serialize, Deserialize)]
struct Counter {
    value: u64,
    additions: BTreeMap<ServerId, u64>,
}

impl Counter {
    fn apply(&mut self, (server, number): (ServerId, u64)) {
        let last = self.additions.entry(server).or_default();
        if number > *last {
            (*last, self.value) = (number, self.value + 1);
        }
    }
}

/// Runs a server that adds 1 to the counter `additions` times in its whole life, and reports each value that it sees.
fn serve(
    (server, inbox): (ServerId, Receiver<ConsensusInput>),
    network: &Network,
    dir: &Path,
    additions: u64,
    report: &Sender<(ServerId, u64)>,
) -> Result<()> {
    let options = FileStorageOptions::new(ClusterId::new(1), server, IfEmpty::SyncBeforeVoting);
    let (storage, clock) = (FileStorage::open(dir.join(server.to_string()), options)?, SystemClock::new()?);
    let mut config = ConsensusConfig::new(server, network.keys().copied(), entropy()?);
    config.snapshot_every = 25;
    // An empty directory may have been wiped, so a server votes with it only if all servers are empty.
    config.founds_when_all_are_new = true;
    let mut consensus = Consensus::new(config, block_on(storage.recover())?, clock.now())?;
    let (mut counter, mut proposed) = (Counter::default(), 0);
    loop {
        while let Some(output) = consensus.poll_output() {
            match output {
                ConsensusOutput::Send { to, message, .. } => {
                    drop(network[&to].send(ConsensusInput::Message { from: server, message }));
                }
                ConsensusOutput::Store(task) => {
                    let done = block_on(perform(&storage, task))?;
                    consensus.handle_input(clock.now(), ConsensusInput::Stored(done));
                }
                ConsensusOutput::Deliver { payload, .. } => counter.apply(codec::decode(&payload)?),
                ConsensusOutput::TakeSnapshot { zxid } => {
                    let state = codec::encode(&counter)?;
                    consensus.handle_input(clock.now(), ConsensusInput::Snapshot { zxid, state });
                }
                ConsensusOutput::Restore { state, .. } => counter = codec::decode(&state)?,
                // The last proposal may be lost.
                ConsensusOutput::NotServing => proposed = 0,
                ConsensusOutput::Halt(error) => return Err(error.into()),
                _ => {}
            }
        }
        report.send((server, counter.value))?;
        let next = counter.additions.get(&server).unwrap_or(&0) + 1;
        if proposed < next && next <= additions && consensus.propose(codec::encode(&(server, next))?).is_ok()
        {
            proposed = next;
            continue;
        }
        let wait = consensus.poll_timeout().map_or(Duration::MAX, |due| due.since(clock.now().time));
        for input in inbox.recv_timeout(wait).into_iter().chain(inbox.try_iter()) {
            if matches!(input, ConsensusInput::Stop) {
                // To the others, this is a crash.
                return Ok(());
            }
            consensus.handle_input(clock.now(), input);
        }
        consensus.handle_timeout(clock.now());
    }
}

/// Runs the first `running` of three servers, until all of them have counted to `value`.
fn run(dir: &Path, running: usize, additions: u64, value: u64) -> Result<()> {
    let channels = [1, 2, 3].map(|id| (ServerId::new(id), channel()));
    let network: &Network = &channels.iter().map(|(server, (sender, _))| (*server, sender.clone())).collect();
    let ((report, reports), mut values) = (channel(), BTreeMap::new());
    thread::scope(|scope| {
        for (server, (_, inbox)) in channels.into_iter().take(running) {
            let report = report.clone();
            scope.spawn(move || {
                serve((server, inbox), network, dir, additions, &report).expect("the server runs")
            });
        }
        let mut finished = || {
            while values.values().filter(|seen| **seen == value).count() < running {
                values.extend([reports.recv_timeout(Duration::from_secs(60))?]);
            }
            println!("{running} servers have counted to {value}");
            Ok(())
        };
        let finished = finished();
        for server in network.values() {
            drop(server.send(ConsensusInput::Stop));
        }
        finished
    })
}

fn main() -> Result<()> {
    let dir = env::temp_dir().join(format!("quorate-counter-{}", process::id()));
    run(&dir, 3, 10, 30)?;
    run(&dir, 2, 100, 210)?;
    run(&dir, 3, 100, 300)?;
    Ok(fs::remove_dir_all(dir)?)
}
