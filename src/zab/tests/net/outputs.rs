//! Carries out the outputs of a server, and checks the invariants on the way.

use super::*;
use crate::types::PersistId;
use crate::zab::ChunkOutcome;

impl Net {
    pub(super) fn answer(&mut self, number: u64, answer: Answer) {
        let now = self.now;
        let server = self.servers.get_mut(&sid(number)).unwrap();
        let zab = server.zab.as_mut().unwrap();
        match answer {
            Answer::Log { after, limit } => {
                let mut size = 0;
                let mut entries = Vec::new();
                if after >= server.disk.log_start {
                    for entry in server.disk.log.iter().filter(|entry| entry.zxid > after) {
                        size += entry.payload.len();
                        if !entries.is_empty() && size > limit {
                            break;
                        }
                        entries.push(entry.clone());
                    }
                }
                zab.handle_log_read(now, after, entries);
            }
            Answer::Snapshot { learner, zxid, offset, limit } => {
                let chunk = server.disk.snapshots.get(&zxid).map(|bytes| {
                    let from = (offset as usize).min(bytes.len());
                    let to = (from + limit).min(bytes.len());
                    SnapshotChunk { zxid, offset, bytes: bytes.slice(from..to), last: to == bytes.len() }
                });
                zab.handle_snapshot_read(now, learner, chunk);
            }
            Answer::Saved(chunk) => {
                if chunk.offset == 0 {
                    server.receiving = Some((chunk.zxid, Vec::new()));
                }
                let (zxid, bytes) = server.receiving.as_mut().expect("the first chunk has offset 0");
                assert_eq!((*zxid, bytes.len() as u64), (chunk.zxid, chunk.offset), "chunks come in order");
                bytes.extend_from_slice(&chunk.bytes);
                let mut outcome = ChunkOutcome::Saved;
                if chunk.last {
                    let (zxid, bytes) = server.receiving.take().unwrap();
                    let (applied, lineage) = codec::decode(&bytes).unwrap();
                    server.applied = applied;
                    outcome = ChunkOutcome::Complete(lineage);
                    server.disk.snapshots.insert(zxid, bytes.into());
                    let shared = server.applied.len().min(self.ghost.committed.len());
                    assert_eq!(server.applied[..shared], self.ghost.committed[..shared]);
                    assert_eq!(shared, server.applied.len(), "a snapshot has only committed entries");
                }
                assert_eq!(zab.handle_chunk_saved(now, chunk.zxid, chunk.offset, outcome), chunk.last);
            }
        }
    }

    /// Carries out the outputs of a server.
    pub(in crate::zab::tests) fn drain(&mut self, number: u64) {
        let from = sid(number);
        loop {
            let now = self.now;
            let server = self.servers.get_mut(&from).unwrap();
            let Some(zab) = server.zab.as_mut() else { return };
            let Some(output) = zab.poll_output() else { break };
            match output {
                ZabOutput::Persist { id: ticket, op } => {
                    if matches!(op, LogOp::CurrentEpoch(_)) && zab.role() == ZabRole::Leader {
                        let LogOp::CurrentEpoch(epoch) = op else { continue };
                        let is_other = |(.., op): &(Time, PersistId, LogOp)| {
                            matches!(op, LogOp::PurgeUpTo(_) | LogOp::Membership(_))
                        };
                        assert!(
                            server.writes.iter().all(is_other),
                            "a leader's history is durable before its epoch"
                        );
                        let before = self.ghost.initial.insert(epoch, server.disk.history());
                        assert!(before.is_none(), "epoch {epoch} has a second leader");
                    }
                    if let LogOp::Committed(zxid) = op {
                        let durable = server.disk.tip();
                        assert!(zxid <= durable, "the commit point {zxid} is stored before its entry");
                    }
                    let delay = server.disk_delay.unwrap_or(self.disk_delay);
                    let spread = 1 + delay.as_micros() as u64;
                    let mut done = now + delay + Duration::from_micros(self.rng.below(spread));
                    if let Some((last, ..)) = server.writes.back() {
                        done = done.max(*last);
                    }
                    server.writes.push_back((done, ticket, op));
                }
                ZabOutput::Send { to, lane, message } => {
                    assert_eq!(lane, message.lane());
                    self.send(from, to, message);
                }
                ZabOutput::Deliver { zxid, payload } => {
                    let (time, before) = server.delivered;
                    let before = if time == now { before } else { 0 };
                    assert!(before < DELIVERY_BUDGET, "too much is delivered in one step");
                    server.delivered = (now, before + payload.len());
                    server.applied.push((zxid, payload));
                    if self.forked == Some(from) {
                        continue;
                    }
                    let count = server.applied.len();
                    let known = self.ghost.committed.len();
                    if count <= known {
                        let truth = &self.ghost.committed[count - 1];
                        assert_eq!(&server.applied[count - 1], truth, "seed {}: S{number}", self.seed);
                    } else {
                        self.ghost.committed.push(server.applied[count - 1].clone());
                        self.check_commit(number);
                    }
                }
                ZabOutput::ReadLog { after, limit } => {
                    server.answers.push_back((now + self.read_delay, Answer::Log { after, limit }));
                }
                ZabOutput::ReadSnapshot { learner, zxid, offset, limit } => {
                    let at = now + Duration::from_micros(300);
                    server.answers.push_back((at, Answer::Snapshot { learner, zxid, offset, limit }));
                }
                ZabOutput::SaveChunk(chunk) => {
                    let saving = |(_, answer): &(Time, Answer)| matches!(answer, Answer::Saved(_));
                    assert!(!server.answers.iter().any(saving), "only one chunk is saved at a time");
                    server.answers.push_back((now + Duration::from_micros(300), Answer::Saved(chunk)));
                }
                ZabOutput::Forwarded { from, payload } => server.forwarded.push((from, payload)),
                ZabOutput::RepliedUrgent { .. } => {}
                ZabOutput::Replied { payload } => {
                    let delivered = server.applied.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
                    server.replies.push((delivered, payload));
                }
                ZabOutput::Established { epoch } => {
                    let before = self.ghost.leaders.insert(epoch, from);
                    assert!(before.is_none(), "epoch {epoch} has a second leader");
                    assert_eq!(zab.delivered(), zab.tip(), "a leader starts with everything delivered");
                    assert!(
                        server.applied.len() >= self.ghost.committed.len(),
                        "a leader lacks committed entries"
                    );
                }
                ZabOutput::Synced { .. } => {
                    let announced = self.announced.get(&from).copied().unwrap_or_default();
                    assert!(
                        zab.delivered() >= announced,
                        "{from:?} serves after {}, before {announced} is delivered",
                        zab.delivered()
                    );
                }
                ZabOutput::LinkLost => server.links_lost += 1,
                ZabOutput::Confirmed(confirmation) => server.confirmed.push(confirmation),
                ZabOutput::SteppedDown { reason } => server.ended.push(reason),
                ZabOutput::SnapshotNeeded { at_least } => server.snapshots_needed.push(at_least),
                ZabOutput::Event(event) => server.events.push(event),
            }
        }
        let server = &self.servers[&from];
        let Some(zab) = &server.zab else { return };
        let applied = server.applied.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        assert_eq!(zab.delivered(), applied);
        if let Some(candidate) = zab.candidate() {
            assert_eq!(candidate, (server.disk.current, server.disk.tip()), "a vote must match the disk");
        }
    }

    fn send(&mut self, from: ServerId, to: ServerId, message: ZabMessage) {
        if let Body::UpToDate { committed } = message.body {
            self.announced.insert(to, committed);
        }
        if self.keep_trace {
            self.trace.push((from, to, message.clone()));
        }
        self.inject(from, to, message);
    }

    /// Checks an entry when the first server delivers it: it must have been proposed, and must be durable on a quorum.
    fn check_commit(&self, number: u64) {
        let (zxid, payload) = self.ghost.committed.last().unwrap();
        assert_eq!(self.ghost.proposed.get(zxid), Some(payload), "{zxid} was never proposed");
        let position = self.ghost.committed.len() - 1;
        let leading =
            self.servers.values().filter_map(|server| server.zab.as_ref()).filter(|zab| zab.is_established());
        let newest = leading.max_by_key(|zab| zab.epoch()).or(self.servers[&sid(number)].zab.as_ref());
        let reached = newest.unwrap().quorum().is_reached(|server| {
            let disk = &self.servers[&server].disk;
            disk.tip() >= *zxid && disk.history().get(position).is_some_and(|(there, _)| there == zxid)
        });
        assert!(reached, "seed {}: {zxid} is delivered by S{number} and not durable on a quorum", self.seed);
    }
}
