//! Synchronisation (ZAB paper, phase 2): each learner's history becomes a prefix of the leader's, then NEWLEADER
//! announces the epoch. The leader is established once a quorum has durably stored both the history and the epoch.

use crate::types::{Epoch, LogEntry, ServerId, SnapshotChunk, Zxid};

use super::super::core::Core;
use super::super::history::entry_size;
use super::super::message::{Body, SyncMode};
use super::super::output::{ZabEvent, ZabOutput};
use super::super::sync::{Decision, decide};
use super::learner_link::{LearnerLink, SnapshotTransfer, SyncPhase};
use super::{Leader, LeaderStage};

impl Leader {
    /// Starts to synchronise the waiting learners, and reads more of the snapshots that are being sent.
    pub(super) fn synchronise(&mut self, core: &mut Core) {
        let (followers, observers) = match self.stage {
            LeaderStage::Synchronising { .. } => (true, false),
            LeaderStage::Established { .. } => (true, true),
            _ => return,
        };
        // Synchronisation sends the list of voters. If a change of the voters is being completed, learners wait until the
        // final list is durable on this server. Otherwise a restart of this server could undo a change that learners have
        // already received.
        let is_completing = self.completion.is_some_and(|ticket| !core.is_durable(ticket));
        for (server, learner) in &mut self.learners {
            if let SyncPhase::Waiting { requested } = learner.phase
                && !is_completing
                && learner.lost_entry.is_none()
                && if learner.observer { observers } else { followers }
            {
                let mode = match decide(&core.history, &learner.lineage, learner.needs_snapshot) {
                    Decision::Sync(mode) => mode,
                    Decision::Wait(at_least) => {
                        if !requested && core.history.delivered() >= at_least {
                            learner.phase = SyncPhase::Waiting { requested: true };
                            core.outputs.push_back(ZabOutput::SnapshotNeeded { at_least });
                        }
                        continue;
                    }
                };
                if learner.membership != *core.stable.membership() {
                    learner.membership.clone_from(core.stable.membership());
                    learner.send(core, *server, Body::Membership(Box::new(core.stable.membership().clone())));
                }
                if self.attendance.get(server).is_some_and(|it| it.starts_over) {
                    // Everything behind the next lost frame would be sent in vain.
                    learner.window = 1;
                }
                core.event(ZabEvent::LearnerSync { learner: *server, mode });
                learner.send(core, *server, Body::Sync(mode));
                learner.target = learner.limit(core);
                learner.behind_since = Some(core.now);
                learner.phase = match mode {
                    SyncMode::Snapshot(zxid) => SyncPhase::Snapshot(SnapshotTransfer::new(zxid)),
                    SyncMode::Diff(from) | SyncMode::Truncate(from) => {
                        learner.acked = from;
                        // Replies have waited while the learner joined the next epoch. Later commits must not overtake them.
                        learner.send_replies(core, *server);
                        SyncPhase::Streaming(from)
                    }
                };
            }
            if let SyncPhase::Snapshot(transfer) = &mut learner.phase
                && !transfer.reading
                && !transfer.finished
                && transfer.chunks.len() < SnapshotTransfer::MAX_IN_FLIGHT
            {
                transfer.reading = true;
                core.outputs.push_back(ZabOutput::ReadSnapshot {
                    learner: *server,
                    zxid: transfer.zxid,
                    offset: transfer.read,
                    limit: core.config.chunk,
                });
            }
        }
    }

    pub(in crate::zab) fn handle_snapshot_read(
        &mut self,
        core: &mut Core,
        server: ServerId,
        chunk: Option<SnapshotChunk>,
    ) {
        let Some(learner) = self.learners.get_mut(&server) else { return };
        let SyncPhase::Snapshot(transfer) = &mut learner.phase else { return };
        if !transfer.reading {
            return;
        }
        let Some(chunk) = chunk else {
            // Forget the missing snapshot, so that a new one is taken when a learner needs it.
            core.history.lose_snapshot(transfer.zxid);
            self.drop_learner(core, server, "the snapshot that was being sent is gone");
            return;
        };
        if (chunk.zxid, chunk.offset) != (transfer.zxid, transfer.read) {
            return;
        }
        if chunk.bytes.is_empty() && !chunk.last {
            self.drop_learner(core, server, "the snapshot that was being sent is incomplete");
            return;
        }
        transfer.reading = false;
        transfer.finished = chunk.last;
        transfer.read = transfer.read.saturating_add(chunk.bytes.len() as u64);
        transfer.chunks.push_back(transfer.read);
        learner.send(core, server, Body::Chunk(chunk));
    }

    pub(super) fn handle_chunk_saved(&mut self, core: &mut Core, from: ServerId, zxid: Zxid, through: u64) {
        let Some(learner) = self.learners.get_mut(&from) else { return };
        if let SyncPhase::Snapshot(transfer) = &mut learner.phase
            && transfer.zxid == zxid
            && transfer.chunks.front() == Some(&through)
        {
            transfer.chunks.pop_front();
            learner.progress = core.now;
            self.progress = core.now;
            if transfer.finished && transfer.chunks.is_empty() {
                learner.phase = SyncPhase::Streaming(zxid);
                learner.record_acked(core.now, zxid);
            }
        } else {
            self.expel(core, from, "it acknowledges a snapshot chunk that was not sent".to_owned());
        }
    }

    pub(super) fn handle_ack_new_leader(&mut self, core: &mut Core, from: ServerId, epoch: Epoch) {
        let established = self.is_established();
        let own = self.epoch();
        let Some(learner) = self.learners.get_mut(&from) else { return };
        let Some(tip) = learner.new_leader.filter(|_| own == Some(epoch)) else {
            self.expel(core, from, "it acknowledges an epoch that was not announced".to_owned());
            return;
        };
        learner.acked_new_leader = true;
        learner.window = usize::MAX;
        self.attendance.entry(from).or_default().starts_over = false;
        learner.record_acked(core.now, tip);
        // A learner that had lost data has now recovered all of it. But such a learner must not help to establish the
        // leader, so it counts towards a quorum only if the leader is already established.
        if learner.may_have_lost_data && learner.is_disk_known && established {
            (learner.counts_for_quorum, learner.may_have_lost_data) = (true, false);
        }
        if learner.follows() {
            self.attendance.entry(from).or_default().record(core, learner);
        }
        self.progress = core.now;
        self.recount = true;
    }

    /// Establishes the leader once a quorum has its history and the epoch durably. The whole history is then committed.
    pub(super) fn establish(&mut self, core: &mut Core) {
        let LeaderStage::Synchronising { epoch, ticket } = self.stage else { return };
        let holds_epoch = |server| self.satisfies(core, true, server, LearnerLink::holds_epoch);
        if !core.is_durable(ticket) || !self.quorum.is_reached(holds_epoch) {
            return;
        }
        let tip = core.history.tip();
        core.history.set_committed(tip);
        // Deliver the whole history first. Without a recent snapshot, that takes many steps, with heartbeats in
        // between.
        if core.history.delivered() < tip {
            self.progress = core.now;
            return;
        }
        self.stage = LeaderStage::Established { epoch };
        self.serves = true;
        self.progress = core.now;
        for (server, learner) in &mut self.learners {
            if learner.acked_new_leader && learner.may_have_lost_data && learner.is_disk_known {
                (learner.counts_for_quorum, learner.may_have_lost_data) = (true, false);
            }
            if learner.follows() {
                self.attendance.entry(*server).or_default().record(core, learner);
            }
        }
        core.outputs.push_back(ZabOutput::Established { epoch });
    }

    /// Returns whether [`establish`](Self::establish) may have been waiting for the entry that was just delivered.
    pub(in crate::zab) fn was_waiting_for_delivery(&self, core: &Core) -> bool {
        matches!(self.stage, LeaderStage::Synchronising { .. })
            && core.history.delivered() == core.history.tip()
    }

    /// Sends entries that were read from the log to all learners that need them.
    pub(in crate::zab) fn handle_log_read(&mut self, core: &mut Core, after: Zxid, entries: &[LogEntry]) {
        let mut previous = after;
        let valid = entries.iter().take_while(|entry| {
            let next = core.history.lineage().continues_with(previous, entry.zxid)
                && entry.zxid <= core.history.tip();
            previous = entry.zxid;
            next
        });
        let valid = valid.count();
        let servers: Vec<_> = self.learners.keys().copied().collect();
        for server in servers {
            let Some(learner) = self.learners.get_mut(&server) else { continue };
            if !matches!(&learner.phase, SyncPhase::Streaming(sent) if *sent == after) {
                continue;
            }
            let limit = learner.limit(core);
            let mut entries =
                entries.iter().take(valid).take_while(|entry| entry.zxid <= limit).cloned().peekable();
            if entries.peek().is_some() {
                while let Some(first) = entries.next() {
                    let mut bytes = entry_size(&first);
                    let mut message = vec![first];
                    while let Some(entry) =
                        entries.next_if(|next| bytes + entry_size(next) <= core.config.chunk)
                    {
                        bytes += entry_size(&entry);
                        message.push(entry);
                    }
                    learner.send_entries(core, server, message, bytes);
                }
            } else if after >= core.history.base() {
                // The next entries are in memory by now, or not committed yet.
            } else if learner.new_leader.is_some() {
                self.drop_learner(core, server, "the log no longer has the entries that the learner needs");
            } else {
                // The log was purged meanwhile, so only a snapshot helps. Restart the synchronisation on the same link.
                learner.lineage.clone_from(core.history.lineage());
                learner.lineage.truncate(after);
                learner.phase = SyncPhase::Waiting { requested: false };
                learner.needs_snapshot = true;
            }
        }
    }

    /// Requests entries that are only in the log, for one learner at a time, round-robin.
    pub(super) fn read_log(&mut self, core: &mut Core) {
        if !core.reads.is_empty() {
            return;
        }
        let max_in_flight = core.config.max_in_flight();
        let needs = self.learners.iter().filter_map(|(server, learner)| match learner.phase {
            SyncPhase::Streaming(sent)
                if sent < core.history.base()
                    && sent < learner.limit(core)
                    && learner.can_send(max_in_flight) =>
            {
                Some((*server, sent))
            }
            _ => None,
        });
        // Prefer the first learner after the one that was served last.
        let next = needs.min_by_key(|(server, _)| Some(*server) <= self.last_read_for);
        let Some((server, after)) = next else { return };
        self.last_read_for = Some(server);
        core.reads.begin(after);
        core.outputs.push_back(ZabOutput::ReadLog { after, limit: core.config.read_len() });
    }
}
