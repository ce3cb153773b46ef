//! The log and the state machine of an openraft server, both in memory.

use std::io::Result;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use futures::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{EntryPayload, LogIdOptionExt as _, LogState, RaftLogReader, RaftSnapshotBuilder};
use parking_lot::Mutex;

use super::Types;
use crate::key_value::CountingMap;

type Members = StoredMembershipOf<Types>;

/// A log that is never purged, so the index of an entry is its position.
#[derive(Clone, Default)]
pub(super) struct MemoryLog {
    entries: Arc<Mutex<Vec<EntryOf<Types>>>>,
    vote: Arc<Mutex<Option<VoteOf<Types>>>>,
}

impl RaftLogReader<Types> for MemoryLog {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Result<Vec<EntryOf<Types>>> {
        let position = |bound: Bound<&u64>| bound.map(|&index| index as usize);
        Ok(self.entries.lock()[(position(range.start_bound()), position(range.end_bound()))].to_vec())
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types>>> {
        Ok(*self.vote.lock())
    }
}

impl RaftLogStorage<Types> for MemoryLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let last_log_id = self.entries.lock().last().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Result<()> {
        *self.vote.lock() = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>>,
    {
        self.entries.lock().extend(entries);
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> Result<()> {
        self.entries.lock().truncate(last.next_index() as usize);
        Ok(())
    }

    async fn purge(&mut self, _: LogIdOf<Types>) -> Result<()> {
        unreachable!("snapshots are off")
    }
}

#[derive(Clone, Default)]
pub(super) struct StateMachine {
    applied: Option<LogIdOf<Types>>,
    members: Members,
    pub map: CountingMap,
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, ()>> {
        unreachable!("snapshots are off")
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogIdOf<Types>>, Members)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<()>
    where
        S: Stream<Item = Result<EntryResponder<Types>>> + Unpin,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            let reply = match entry.payload {
                EntryPayload::Normal(put) => self.map.put(put),
                EntryPayload::Membership(members) => {
                    self.members = Members::new(self.applied, members);
                    false
                }
                EntryPayload::Blank => false,
            };
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, _: ()) -> Result<()> {
        unreachable!("snapshots are off")
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<Types, ()>>> {
        Ok(None)
    }
}
