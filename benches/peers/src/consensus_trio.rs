//! Three servers of quorate's `Consensus`, with the same map as openraft.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures::FutureExt as _;
use quorate::consensus::{
    Consensus, ConsensusConfig, ConsensusInput, ConsensusOutput, StorageDone, StorageTask,
};
use quorate::storage::{MemoryStorage, Storage as _};
use quorate::types::{Now, ServerId, Time, WallTime, WriteBatch};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};

use crate::Library;
use crate::key_value::{CountingMap, Put};

/// Three servers in one loop, which also proposes the batches.
pub struct ConsensusTrio {
    servers: Vec<Server>,
    leader: usize,
    now: Now,
}

struct Server {
    id: ServerId,
    consensus: Consensus,
    log: Vec<WriteBatch>,
    map: CountingMap,
    /// The tasks that wait for a reply, in the order of their proposals.
    waiting: VecDeque<oneshot::Sender<bool>>,
}

impl ConsensusTrio {
    fn leader(&mut self) -> &mut Server {
        &mut self.servers[self.leader]
    }

    /// Handles outputs and timeouts until no server has an output or a timeout that is due immediately.
    fn run(&mut self) -> Result<()> {
        let mut idle = false;
        while !idle {
            idle = true;
            let soon = self.now.time + Duration::from_micros(1);
            for Server { consensus, .. } in &mut self.servers {
                if consensus.poll_timeout().is_some_and(|due| due <= soon) {
                    idle = false;
                    self.now.time = soon;
                    consensus.handle_timeout(self.now);
                }
            }
            for index in 0..3 {
                while let Some(output) = self.servers[index].consensus.poll_output() {
                    idle = false;
                    self.carry_out(index, output)?;
                }
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, index: usize, output: ConsensusOutput) -> Result<()> {
        let server = &mut self.servers[index];
        match output {
            ConsensusOutput::Send { to, message, .. } => {
                let input = ConsensusInput::Message { from: server.id, message };
                self.servers[to.number() as usize - 1].consensus.handle_input(self.now, input);
            }
            ConsensusOutput::Store(StorageTask::Write { id, batch }) => {
                server.log.push(batch);
                server.consensus.handle_input(self.now, ConsensusInput::Stored(StorageDone::Written(id)));
            }
            ConsensusOutput::Deliver { payload, .. } => {
                let reply = server.map.put(Put::decode(payload)?);
                if let Some(task) = server.waiting.pop_front() {
                    ensure!(task.send(reply).is_ok(), "a task has not waited for its reply");
                }
            }
            ConsensusOutput::Store(StorageTask::ReadRecords) => {
                server.consensus.handle_input(self.now, ConsensusInput::Stored(quorate::hooks::no_records()));
            }
            ConsensusOutput::Store(StorageTask::SaveAcknowledged(_)) | ConsensusOutput::Serving { .. } => {}
            other => bail!("unexpected output: {other:?}"),
        }
        Ok(())
    }
}

impl Library for ConsensusTrio {
    fn start() -> Result<Self> {
        let ids = [1, 2, 3].map(ServerId::new);
        let now = Now { time: Time::from_millis(1), wall: WallTime::from_millis(1_700_000_000_000) };
        let mut trio = Self { servers: Vec::new(), leader: 0, now };
        for id in ids {
            let empty =
                MemoryStorage::new().recover().now_or_never().context("the storage is not ready")??;
            let consensus =
                Consensus::new(ConsensusConfig::new(id, ids, [id.number() as u8; 32]), empty, now)?;
            trio.servers.push(Server {
                id,
                consensus,
                log: Vec::new(),
                map: CountingMap::default(),
                waiting: VecDeque::new(),
            });
        }
        for _ in 0..1_000 {
            trio.now.time += Duration::from_millis(10);
            trio.run()?;
        }
        let leader = trio.servers[0].consensus.leader().context("no leader was elected")?;
        Ok(Self { leader: leader.number() as usize - 1, ..trio })
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        let first = self.leader().map.writes;
        for number in first..first + batch {
            self.leader().consensus.propose(Put::new(number, payload).encode())?;
        }
        self.run()?;
        ensure!(self.leader().map.writes == first + batch, "a write was not delivered");
        Ok(())
    }

    fn verify(&self, writes: u64, payload: &Bytes) -> Result<()> {
        self.servers.iter().try_for_each(|server| server.map.verify(writes, payload))
    }
}

/// The same loop in a runtime with one thread. Each write in flight has its own task, which reaches the loop through a channel.
pub struct TaskTrio {
    trio: ConsensusTrio,
    runtime: Runtime,
}

type Request = (Put, oneshot::Sender<bool>);

impl Library for TaskTrio {
    fn start() -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_time().build()?;
        Ok(Self { trio: ConsensusTrio::start()?, runtime })
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        self.commit_all(batch, batch, payload)
    }

    fn commit_all(&mut self, writes: u64, in_flight: u64, payload: &Bytes) -> Result<()> {
        let first = self.trio.leader().map.writes;
        let turns = writes / in_flight;
        let (sender, mut requests) = mpsc::channel(in_flight as usize);
        self.runtime.block_on(async {
            let puts = |task| Put::series(first + task * turns, turns, payload.clone());
            let spawn = |task| tokio::spawn(write_each(sender.clone(), puts(task)));
            let tasks: Vec<_> = (0..in_flight).map(spawn).collect();
            drop(sender);
            let mut received = Vec::new();
            while requests.recv_many(&mut received, in_flight as usize).await > 0 {
                let leader = self.trio.leader();
                for (put, task) in received.drain(..) {
                    leader.consensus.propose(put.encode())?;
                    leader.waiting.push_back(task);
                }
                self.trio.run()?;
                ensure!(self.trio.leader().waiting.is_empty(), "a write was not delivered");
            }
            for task in tasks {
                task.await??;
            }
            Ok(())
        })
    }

    fn verify(&self, writes: u64, payload: &Bytes) -> Result<()> {
        self.trio.verify(writes, payload)
    }
}

async fn write_each(requests: mpsc::Sender<Request>, puts: impl Iterator<Item = Put>) -> Result<()> {
    for put in puts {
        let (sender, reply) = oneshot::channel();
        requests.send((put, sender)).await?;
        reply.await?;
    }
    Ok(())
}
