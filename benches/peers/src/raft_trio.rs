//! Three servers of the crate `raft`.

use anyhow::{Result, ensure};
use bytes::Bytes;
use raft::eraftpb::Message;
use raft::storage::MemStorage;
use raft::{Config, RawNode};

use crate::Library;

#[derive(Default)]
pub struct RaftTrio {
    servers: Vec<RawNode<MemStorage>>,
    messages: Vec<Message>,
}

impl RaftTrio {
    /// Runs until no server has work. Returns how many entries all servers have applied together.
    fn run(&mut self) -> Result<usize> {
        let mut applied = 0;
        while self.servers.iter().any(RawNode::has_ready) {
            for server in self.servers.iter_mut().filter(|server| server.has_ready()) {
                let mut ready = server.ready();
                self.messages.extend(ready.take_messages());
                applied += ready.take_committed_entries().len();
                server.store().wl().append(ready.entries())?;
                if let Some(state) = ready.hs() {
                    server.store().wl().set_hardstate(state.clone());
                }
                self.messages.extend(ready.take_persisted_messages());
                let mut rest = server.advance(ready);
                if let Some(index) = rest.commit_index() {
                    server.store().wl().mut_hard_state().set_commit(index);
                }
                self.messages.extend(rest.take_messages());
                applied += rest.take_committed_entries().len();
                server.advance_apply();
            }
            for message in self.messages.drain(..) {
                self.servers[message.to as usize - 1].step(message)?;
            }
        }
        Ok(applied)
    }
}

impl Library for RaftTrio {
    fn start() -> Result<Self> {
        let mut trio = Self::default();
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        for id in 1..=3 {
            let config = Config { id, max_size_per_msg: 1 << 20, batch_append: true, ..Default::default() };
            let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
            trio.servers.push(RawNode::new(&config, storage, &logger)?);
        }
        trio.servers[0].campaign()?;
        trio.run()?;
        Ok(trio)
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        for _ in 0..batch {
            self.servers[0].propose(Vec::new(), payload.to_vec())?;
        }
        let applied = self.run()?;
        ensure!(applied == 3 * batch as usize, "three servers applied {applied} entries");
        Ok(())
    }
}
