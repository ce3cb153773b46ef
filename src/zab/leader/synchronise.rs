//! Synchronisation (ZAB paper, phase 2): each learner's history becomes a prefix of the leader's, then NEWLEADER
//! announces the epoch. The leader is established once a quorum has durably stored both the history and the epoch.

use crate::types::{Epoch, LogEntry, ServerId, SnapshotChunk, Zxid};

use super::super::core::Core;
use super::super::history::entry_size;
use super::super::message::Body;
use super::super::output::{ZabEvent, ZabOutput};
use super::super::sync::Decision;
use super::sync_state::SyncPhase;
use super::trust::Tally;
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
        let is_completing = self.voters.completion().is_some_and(|ticket| !core.is_durable(ticket));
        for (server, learner) in &mut self.learners {
            if !is_completing
                && learner.trust.lost_entry().is_none()
                && (if learner.trust.is_observer() { observers } else { followers })
                && let Some(decision) = learner.sync.decide(&core.history)
            {
                let mode = match decision {
                    Decision::Sync(mode) => mode,
                    Decision::Wait(at_least) => {
                        if core.history.delivered() >= at_least && learner.sync.request_snapshot() {
                            core.outputs.push_back(ZabOutput::SnapshotNeeded { at_least });
                        }
                        continue;
                    }
                };
                learner.send_membership(core, *server);
                if self.progress.starts_over(*server) {
                    // Everything behind the next lost frame would be sent in vain.
                    learner.window.begin_slow_start();
                }
                core.event(ZabEvent::LearnerSync { learner: *server, mode });
                learner.send_sync(core, *server, mode);
            }
            if let Some(transfer) = learner.sync.transfer_mut()
                && let Some(offset) = transfer.begin_read()
            {
                core.outputs.push_back(ZabOutput::ReadSnapshot {
                    learner: *server,
                    zxid: transfer.zxid(),
                    offset,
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
        let Some(transfer) = learner.sync.transfer_mut() else { return };
        let Some(offset) = transfer.reading_at() else { return };
        let Some(chunk) = chunk else {
            // Forget the missing snapshot, so that a new one is taken when a learner needs it.
            core.history.lose_snapshot(transfer.zxid());
            self.drop_learner(core, server, "the snapshot that was being sent is gone");
            return;
        };
        if (chunk.zxid, chunk.offset) != (transfer.zxid(), offset) {
            return;
        }
        if chunk.bytes.is_empty() && !chunk.last {
            self.drop_learner(core, server, "the snapshot that was being sent is incomplete");
            return;
        }
        transfer.record_sent(&chunk);
        learner.send(core, server, Body::Chunk(chunk));
    }

    pub(super) fn handle_chunk_saved(&mut self, core: &mut Core, from: ServerId, zxid: Zxid, through: u64) {
        let Some(learner) = self.learners.get_mut(&from) else { return };
        if let Some(transfer) = learner.sync.transfer_mut()
            && transfer.is_next(zxid, through)
        {
            transfer.record_saved();
            if transfer.is_complete() {
                learner.sync.record_sent(zxid);
                learner.record_acked(core.now, zxid);
            }
            learner.record_progress(core.now);
            self.progress.advance(core.now);
        } else {
            self.expel(core, from, "it acknowledges a snapshot chunk that was not sent".to_owned());
        }
    }

    pub(super) fn handle_ack_new_leader(&mut self, core: &mut Core, from: ServerId, epoch: Epoch) {
        let established = self.is_established();
        let own = self.epoch();
        let Some(learner) = self.learners.get_mut(&from) else { return };
        let announced = if own == Some(epoch) { learner.sync.new_leader_tip() } else { None };
        let Some(tip) = announced else {
            self.expel(core, from, "it acknowledges an epoch that was not announced".to_owned());
            return;
        };
        learner.sync.record_ack_new_leader();
        learner.window.end_slow_start();
        self.progress.record_synchronised(from);
        learner.record_acked(core.now, tip);
        if established {
            learner.trust.record_recovery();
        }
        if learner.counts_in(Tally::Follows) {
            self.progress.record_alive(core, from, learner);
        }
        self.progress.advance(core.now);
        self.recount = true;
    }

    /// Establishes the leader once a quorum has its history and the epoch durably. The whole history is then committed.
    pub(super) fn establish(&mut self, core: &mut Core) {
        let LeaderStage::Synchronising { epoch, ticket } = self.stage else { return };
        if !core.is_durable(ticket) || !self.is_quorum(core, Tally::HoldsEpoch) {
            return;
        }
        let tip = core.history.tip();
        core.history.set_committed(tip);
        // Deliver the whole history first. Without a recent snapshot, that takes many steps, with heartbeats in
        // between.
        if core.history.delivered() < tip {
            self.progress.advance(core.now);
            return;
        }
        self.stage = LeaderStage::Established { epoch };
        self.serves = true;
        self.progress.advance(core.now);
        for (server, learner) in &mut self.learners {
            if learner.sync.has_acked_new_leader() {
                learner.trust.record_recovery();
            }
            if learner.counts_in(Tally::Follows) {
                self.progress.record_alive(core, *server, learner);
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
            if !matches!(learner.sync.phase(), SyncPhase::Streaming(sent) if *sent == after) {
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
            } else if learner.sync.new_leader_tip().is_some() {
                self.drop_learner(core, server, "the log no longer has the entries that the learner needs");
            } else {
                // The log was purged meanwhile, so only a snapshot helps. Restart the synchronisation on the same link.
                let mut lineage = core.history.lineage().clone();
                lineage.truncate(after);
                learner.sync.restart_with_snapshot(lineage);
            }
        }
    }

    /// Requests entries that are only in the log, for one learner at a time, round-robin.
    pub(super) fn read_log(&mut self, core: &mut Core) {
        if !core.reads.is_empty() {
            return;
        }
        let max_in_flight = core.config.max_in_flight();
        let needs = self.learners.iter().filter_map(|(server, learner)| match *learner.sync.phase() {
            SyncPhase::Streaming(sent)
                if sent < core.history.base()
                    && sent < learner.limit(core)
                    && learner.window.can_send(max_in_flight) =>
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
