//! Three servers of omnipaxos.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use omnipaxos::messages::Message;
use omnipaxos::storage::{Entry, NoSnapshot};
use omnipaxos::{ClusterConfig, OmniPaxos, OmniPaxosConfig, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;

use crate::Library;

#[derive(Clone, Debug)]
struct Payload {
    _bytes: Bytes,
}

impl Entry for Payload {
    type Snapshot = NoSnapshot;
}

#[derive(Default)]
pub struct OmniPaxosTrio {
    servers: Vec<OmniPaxos<Payload, MemoryStorage<Payload>>>,
    messages: Vec<Message<Payload>>,
    leader: usize,
    decided: usize,
}

impl OmniPaxosTrio {
    /// Delivers messages until there are none.
    fn run(&mut self) {
        let mut idle = false;
        while !idle {
            idle = true;
            for index in 0..3 {
                self.servers[index].take_outgoing_messages(&mut self.messages);
                for message in self.messages.drain(..) {
                    idle = false;
                    self.servers[message.get_receiver() as usize - 1].handle_incoming(message);
                }
            }
        }
    }
}

impl Library for OmniPaxosTrio {
    fn start() -> Result<Self> {
        let mut trio = Self::default();
        for pid in 1..=3 {
            let cluster_config =
                ClusterConfig { configuration_id: 1, nodes: vec![1, 2, 3], ..Default::default() };
            let server_config = ServerConfig { pid, ..Default::default() };
            trio.servers
                .push(OmniPaxosConfig { cluster_config, server_config }.build(MemoryStorage::default())?);
        }
        for _ in 0..100 {
            for server in &mut trio.servers {
                server.tick();
            }
            trio.run();
        }
        let Some((leader, true)) = trio.servers[0].get_current_leader() else {
            bail!("no leader was elected")
        };
        Ok(Self { leader: leader as usize - 1, ..trio })
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        for _ in 0..batch {
            let entry = Payload { _bytes: payload.clone() };
            self.servers[self.leader].append(entry).map_err(|error| anyhow!("cannot append: {error:?}"))?;
        }
        self.run();
        for server in &self.servers {
            let entries = server.read_decided_suffix(self.decided).context("nothing was decided")?;
            ensure!(entries.len() == batch as usize, "{} entries were decided", entries.len());
        }
        self.decided += batch as usize;
        Ok(())
    }
}
