use std::collections::VecDeque;

use hashbrown::HashMap;
use parking_lot::Mutex;
use quorate::node::Monitor;
use quorate::peer::{
    Delivery, DeliveryBatch, Input, Output, PeerEvent, Request, Role, Status, StorageDone, StorageTask,
};
use quorate::types::{ClientId, LogOp, Now, PersistId, Time, WatchEventKind, Zxid};
use quorate::zab::SyncMode;

use super::Summary;

/// The activity counters of one server, accumulated since it started.
#[derive(Debug, Default)]
pub struct Counters(Mutex<CounterState>);

/// The totals since a server started. The names in the fields' docs are those of ZooKeeper's metrics; durations are in milliseconds.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Totals {
    /// `readlatency`: from the arrival of a read at the node until its reply. Pings, heartbeats, `WhoAmI` and changes
    /// of watches count as reads.
    pub reads: Summary,
    /// `updatelatency`: the same for all other requests, such as writes, syncs and authentication.
    pub updates: Summary,
    /// `fsynctime`: from when a batch of the log was given to the disk until it was durable.
    pub fsync: Summary,
    /// `sync_processor_batch_size`: transactions per batch of the log.
    pub batch: Summary,
    /// `snapshottime`: how long it takes to save a snapshot.
    pub snapshot: Summary,
    /// `snapshot_error_count`: snapshots that could not be saved.
    pub snapshot_errors: u64,
    /// `election_time`: from the start of an election until there is a leader.
    pub election: Summary,
    /// `looking_count`: elections that this server started.
    pub looking: u64,
    /// `unavailable_time`: the length of each period in which the server did not serve clients.
    pub unavailable: Summary,
    /// `proposal_count`: transactions that this server proposed as the leader.
    pub proposals: u64,
    /// `commit_count`: commits that this server has seen.
    pub commits: u64,
    /// `diff_count`: learners that were synchronised with a part of the log.
    pub diffs: u64,
    /// `snap_count`: learners that were synchronised with a snapshot.
    pub snaps: u64,
    /// `stale_sessions_expired`: sessions that expired while this server was the leader.
    pub expired: u64,
    /// `node_created_watch_count`: events sent for created nodes.
    pub created_events: u64,
    /// `node_deleted_watch_count`: events sent for deleted nodes.
    pub deleted_events: u64,
    /// `node_changed_watch_count`: events sent for changed data.
    pub changed_events: u64,
    /// `node_children_watch_count`: events sent for changed lists of children.
    pub children_events: u64,
    /// `connection_request_count`: requests for a session.
    pub connects: u64,
    /// Requests that the node has received and not answered yet. No metric shows this number.
    pub outstanding: u64,
    /// When this server became the leader, if it is the leader now.
    pub leading_since: Option<Time>,
}

impl Totals {
    /// Returns how many watch events of all kinds were sent.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.created_events + self.deleted_events + self.changed_events + self.children_events
    }
}

#[derive(Debug, Default)]
struct CounterState {
    totals: Totals,
    /// The log batch that is being written, and when the write began.
    persisting: Option<(PersistId, Time)>,
    /// When the current snapshot was begun.
    saving: Option<Time>,
    /// When the current election began.
    electing: Option<Time>,
    /// When the server stopped serving clients, or `None` while it serves them. The time from startup until the server
    /// first serves also counts as unavailable.
    unavailable: Option<Time>,
    is_leader: bool,
    committed: Zxid,
    /// Requests without a reply, in the order of their arrival. Their number is bounded, because the node limits its
    /// own queues.
    pending: HashMap<ClientId, VecDeque<PendingRequest>>,
}

#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    tag: u64,
    arrived: Time,
    is_read: bool,
}

impl Counters {
    /// Returns the current totals.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let state = self.0.lock();
        let outstanding = state.pending.values().map(|queue| queue.len() as u64).sum();
        Totals { outstanding, ..state.totals.clone() }
    }
}

impl Monitor for Counters {
    fn input(&self, now: Now, input: &Input) {
        let mut state = self.0.lock();
        match input {
            Input::Stored(StorageDone::Written(id)) => {
                if let Some((expected, since)) = state.persisting.take() {
                    if expected == *id {
                        state.totals.fsync.add_duration(now.time.since(since));
                    } else {
                        state.persisting = Some((expected, since));
                    }
                }
            }
            Input::Connect(..) => state.totals.connects += 1,
            Input::Request(request) => {
                let is_read = matches!(
                    request.request,
                    Request::Read { .. }
                        | Request::Query(..)
                        | Request::Ping
                        | Request::Heartbeat
                        | Request::WhoAmI
                        | Request::Watch(_)
                );
                let pending = PendingRequest { tag: request.tag, arrived: now.time, is_read };
                state.pending.entry(request.client).or_default().push_back(pending);
            }
            Input::Disconnect(client) => drop(state.pending.remove(client)),
            _ => {}
        }
    }

    fn output(&self, now: Now, output: &Output) {
        let mut state = self.0.lock();
        match output {
            Output::Store(StorageTask::Write { id, batch }) => {
                state.persisting = Some((*id, now.time));
                let appended = batch.ops.iter().map(|op| match op {
                    LogOp::Append(entries) => entries.len() as u64,
                    _ => 0,
                });
                let appended: u64 = appended.sum();
                if appended > 0 {
                    state.totals.batch.add(appended as f64);
                    state.totals.proposals += if state.is_leader { appended } else { 0 };
                }
            }
            Output::Store(StorageTask::SaveSnapshot(chunk)) if chunk.offset == 0 => {
                state.saving = Some(now.time)
            }
            Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                state.record_reply(now.time, reply.client, reply.tag)
            }
            Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(_))) => {
                drop(state.pending.remove(client))
            }
            Output::Deliver(_, DeliveryBatch::Events(events)) => {
                let totals = &mut state.totals;
                for event in events.iter() {
                    *match event.kind {
                        WatchEventKind::Created => &mut totals.created_events,
                        WatchEventKind::Deleted => &mut totals.deleted_events,
                        WatchEventKind::DataChanged => &mut totals.changed_events,
                        WatchEventKind::ChildrenChanged => &mut totals.children_events,
                    } += 1;
                }
            }
            Output::Event(event) => state.record_event(now.time, event),
            _ => {}
        }
    }

    fn turn(&self, now: Now, status: &Status) {
        let mut state = self.0.lock();
        let committed = status.committed;
        if committed > state.committed {
            // The zxid counter restarts at 0 in each epoch. The first committed zxid after the server starts adds
            // nothing to `commits`, because it may include transactions from before the start.
            let counted =
                if committed.epoch() == state.committed.epoch() { state.committed.counter() } else { 0 };
            if state.committed != Zxid::ZERO {
                state.totals.commits += u64::from(committed.counter().saturating_sub(counted));
            }
            state.committed = committed;
        }
        if !status.serving && state.unavailable.is_none() {
            state.unavailable = Some(now.time);
        }
    }
}

impl CounterState {
    fn record_reply(&mut self, now: Time, client: ClientId, tag: u64) {
        let Some(queue) = self.pending.get_mut(&client) else { return };
        // Replies come in order, except that some reads do not wait for earlier requests.
        let Some(index) = queue.iter().position(|pending| pending.tag == tag) else { return };
        let Some(pending) = queue.remove(index) else { return };
        let latency = now.since(pending.arrived);
        if pending.is_read {
            self.totals.reads.add_duration(latency);
        } else {
            self.totals.updates.add_duration(latency);
        }
    }

    fn record_event(&mut self, now: Time, event: &PeerEvent) {
        let totals = &mut self.totals;
        match event {
            PeerEvent::ElectionStarted { .. } => {
                totals.looking += 1;
                self.electing.get_or_insert(now);
            }
            PeerEvent::RoleChanged { role, .. } => {
                self.is_leader = *role == Role::Leading;
                totals.leading_since = self.is_leader.then_some(now);
                if *role != Role::Looking
                    && let Some(since) = self.electing.take()
                {
                    totals.election.add_duration(now.since(since));
                }
            }
            PeerEvent::LearnerSync { mode: SyncMode::Snapshot(_), .. } => totals.snaps += 1,
            PeerEvent::LearnerSync { .. } => totals.diffs += 1,
            PeerEvent::Serving { .. } => {
                if let Some(since) = self.unavailable.take() {
                    totals.unavailable.add_duration(now.since(since));
                }
            }
            PeerEvent::NotServing => self.unavailable = Some(now),
            PeerEvent::SnapshotSaved { .. } => {
                if let Some(since) = self.saving.take() {
                    totals.snapshot.add_duration(now.since(since));
                }
            }
            PeerEvent::SnapshotNotSaved { .. } => {
                totals.snapshot_errors += 1;
                self.saving = None;
            }
            PeerEvent::SessionExpired { .. } => totals.expired += 1,
            _ => {}
        }
    }
}

#[cfg(test)]
#[path = "counters_tests.rs"]
mod tests;
