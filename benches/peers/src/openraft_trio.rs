//! Three servers of openraft in a runtime with one thread. Each RPC is a direct call.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use openraft::error::{Infallible, InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine, Snapshot};
use openraft::{
    BasicNode, Config, Entry, EntryPayload, LogId, LogState, Raft, RaftLogReader, RaftSnapshotBuilder,
    SnapshotMeta, SnapshotPolicy, StorageError, StoredMembership, Vote,
};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};

use crate::Library;
use crate::key_value::{KeyValue, Put};

openraft::declare_raft_types!(Types: D = Put, R = bool);

type StorageResult<T> = Result<T, StorageError<u64>>;
type RpcResult<T, E = Infallible> = Result<T, RPCError<u64, BasicNode, RaftError<u64, E>>>;
type Members = StoredMembership<u64, BasicNode>;
type SnapshotData = Box<Cursor<Vec<u8>>>;

pub struct OpenRaftTrio {
    leader: Raft<Types>,
    runtime: Runtime,
    sent: u64,
}

impl Library for OpenRaftTrio {
    fn start() -> Result<Self> {
        // As with the other libraries, no time passes: there are no heartbeats and no timeouts.
        let config = Config {
            enable_tick: false,
            heartbeat_interval: 10_000,
            election_timeout_min: 20_000,
            election_timeout_max: 40_000,
            max_payload_entries: 1_024,
            snapshot_policy: SnapshotPolicy::Never,
            ..Default::default()
        };
        let (config, network) = (Arc::new(config.validate()?), Network::default());
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let leader = runtime.block_on(async {
            for id in 1..=3 {
                let (log, state) = (MemoryLog::default(), StateMachine::default());
                let server = Raft::new(id, config.clone(), network.clone(), log, state).await?;
                network.0.lock().insert(id, server);
            }
            let leader = network.0.lock()[&1].clone();
            leader.initialize(BTreeSet::from([1, 2, 3])).await?;
            leader.wait(Some(Duration::from_secs(10))).current_leader(1, "the first election").await?;
            anyhow::Ok(leader)
        })?;
        Ok(Self { leader, runtime, sent: 0 })
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        self.runtime.block_on(async {
            let mut replies = Vec::with_capacity(batch as usize);
            for _ in 0..batch {
                self.sent += 1;
                replies.push(self.leader.client_write_ff(Put::new(self.sent, payload)).await?);
            }
            for reply in replies {
                reply.await??;
            }
            Ok(())
        })
    }
}

#[derive(Clone, Default)]
struct MemoryLog {
    entries: Arc<Mutex<BTreeMap<u64, Entry<Types>>>>,
    vote: Option<Vote<u64>>,
}

impl RaftLogReader<Types> for MemoryLog {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> StorageResult<Vec<Entry<Types>>> {
        Ok(self.entries.lock().range(range).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<Types> for MemoryLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> StorageResult<LogState<Types>> {
        let last_log_id = self.entries.lock().last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> StorageResult<()> {
        self.vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> StorageResult<Option<Vote<u64>>> {
        Ok(self.vote)
    }

    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<Types>) -> StorageResult<()>
    where
        I: IntoIterator<Item = Entry<Types>>,
    {
        self.entries.lock().extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId<u64>) -> StorageResult<()> {
        self.entries.lock().split_off(&first.index);
        Ok(())
    }

    async fn purge(&mut self, _: LogId<u64>) -> StorageResult<()> {
        unreachable!("snapshots are off")
    }
}

#[derive(Clone, Default)]
struct StateMachine {
    applied: Option<LogId<u64>>,
    members: Members,
    map: KeyValue,
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    async fn build_snapshot(&mut self) -> StorageResult<Snapshot<Types>> {
        unreachable!("snapshots are off")
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> StorageResult<(Option<LogId<u64>>, Members)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry<Types>>>(&mut self, entries: I) -> StorageResult<Vec<bool>> {
        let mut replies = Vec::new();
        for entry in entries {
            self.applied = Some(entry.log_id);
            replies.push(match entry.payload {
                EntryPayload::Normal(put) => self.map.put(put),
                EntryPayload::Membership(members) => {
                    self.members = Members::new(self.applied, members);
                    false
                }
                EntryPayload::Blank => false,
            });
        }
        Ok(replies)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> StorageResult<SnapshotData> {
        unreachable!("snapshots are off")
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, BasicNode>,
        _: SnapshotData,
    ) -> StorageResult<()> {
        unreachable!("snapshots are off")
    }

    async fn get_current_snapshot(&mut self) -> StorageResult<Option<Snapshot<Types>>> {
        Ok(None)
    }
}

#[derive(Clone, Default)]
struct Network(Arc<Mutex<BTreeMap<u64, Raft<Types>>>>);

impl RaftNetworkFactory<Types> for Network {
    type Network = DirectLink;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> DirectLink {
        DirectLink(self.0.lock()[&target].clone())
    }
}

struct DirectLink(Raft<Types>);

impl RaftNetwork<Types> for DirectLink {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<u64>> {
        self.0.append_entries(request).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        unreachable!("snapshots are off")
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> RpcResult<VoteResponse<u64>> {
        self.0.vote(request).await.map_err(|error| Unreachable::new(&error).into())
    }
}
