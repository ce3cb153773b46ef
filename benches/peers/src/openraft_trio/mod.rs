//! Three servers of openraft in a runtime with one thread.

mod network;
mod storage;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use openraft::impls::{OneshotResponder, leader_id_std};
use openraft::{Config, EmptyNode, Raft, SnapshotPolicy};
use tokio::runtime::{Builder, Runtime};

use crate::Library;
use crate::key_value::Put;
use network::Network;
use storage::{MemoryLog, StateMachine};

const TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));

// These types are smaller than the default ones.
openraft::declare_raft_types!(
    Types:
        D = Put,
        R = bool,
        Node = EmptyNode,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        Responder<T> = OneshotResponder<Self, T>,
);

type Server = Raft<Types, StateMachine>;

/// Three servers, of which the first leads. With `TASKS`, each write in flight has its own task. Otherwise a batch is one call.
pub struct OpenRaftTrio<const TASKS: bool> {
    servers: Vec<Server>,
    runtime: Runtime,
    sent: u64,
}

impl<const TASKS: bool> Library for OpenRaftTrio<TASKS> {
    fn start() -> Result<Self> {
        // As with the other libraries, there are no heartbeats and no timeouts. The defaults already merge waiting writes.
        let config = Config {
            enable_tick: false,
            enable_elect: false,
            heartbeat_interval: 100_000,
            election_timeout_min: 200_000,
            election_timeout_max: 400_000,
            max_payload_entries: 1_024,
            snapshot_policy: SnapshotPolicy::Never,
            ..Default::default()
        };
        let config = Arc::new(config.validate()?);
        let network = Network::default();
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let servers = runtime.block_on(async {
            let mut servers = Vec::new();
            for id in 1..=3 {
                let log = MemoryLog::default();
                let state = StateMachine::default();
                let server = Server::new(id, config.clone(), network.clone(), log, state).await?;
                network.add(id, server.clone());
                servers.push(server);
            }
            servers[0].initialize(BTreeSet::from([1, 2, 3])).await?;
            servers[0].wait(TIMEOUT).applied_index_at_least(Some(1), "the leader's first entry").await?;
            anyhow::Ok(servers)
        })?;
        Ok(Self { servers, runtime, sent: 0 })
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        self.commit_all(batch, batch, payload)
    }

    fn commit_all(&mut self, writes: u64, in_flight: u64, payload: &Bytes) -> Result<()> {
        let leader = &self.servers[0];
        let turns = writes / in_flight;
        let mut next_puts = |count| {
            let puts = Put::series(self.sent, count, payload.clone());
            self.sent += count;
            puts
        };
        self.runtime.block_on(async {
            if TASKS {
                let spawn = |_| tokio::spawn(write_each(leader.clone(), next_puts(turns)));
                for task in (0..in_flight).map(spawn).collect::<Vec<_>>() {
                    task.await??;
                }
            } else {
                for _ in 0..turns {
                    write_batch(leader, next_puts(in_flight)).await?;
                }
            }
            Ok(())
        })
    }

    fn verify(&self, writes: u64, payload: &Bytes) -> Result<()> {
        self.runtime.block_on(async {
            for server in &self.servers {
                // The entries 0 and 1 are the members and the leader's blank entry.
                server.wait(TIMEOUT).applied_index_at_least(Some(self.sent + 1), "the last write").await?;
                let map = server.with_state_machine(|state| Box::pin(async { state.map.clone() })).await?;
                map.verify(writes, payload)?;
            }
            Ok(())
        })
    }
}

async fn write_each(leader: Server, puts: impl Iterator<Item = Put>) -> Result<()> {
    for put in puts {
        leader.client_write(put).await?;
    }
    Ok(())
}

/// Asks for a reply to the last write only, because the writes are applied in order.
async fn write_batch(leader: &Server, mut puts: impl DoubleEndedIterator<Item = Put>) -> Result<()> {
    let (responder, reply) = OneshotResponder::new_pair();
    let last = puts.next_back().map(|put| (put, Some(responder)));
    leader.write_many(puts.map(|put| (put, None)).chain(last)).await?;
    reply.await??;
    Ok(())
}
