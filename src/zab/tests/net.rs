//! A simulated cluster for tests. The disks are slow and lose unsynced writes when the power fails. The network loses,
//! duplicates and delays messages. A run uses virtual time and is determined by its seed.
//!
//! Every step checks the invariants; see [`Ghost`].

mod outputs;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use crate::codec;
use crate::types::{
    EnsembleId, Epoch, LeadershipId, LogEntry, LogOp, Membership, PersistId, SeededRng, ServerId,
    SnapshotChunk, Time, VoterList, Zxid,
};
use crate::zab::core::DELIVERY_BUDGET;
use crate::zab::{Body, RoleState, StepDownReason, Zab, ZabConfig, ZabEvent, ZabMessage, ZabOutput, ZabRole};

use super::disk::Disk;

pub(super) type Applied = Vec<(Zxid, Bytes)>;

pub(super) fn sid(number: u64) -> ServerId {
    ServerId::new(number)
}

pub(super) fn zx(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch::new(epoch), counter)
}

pub(super) fn entry(epoch: u32, counter: u32) -> LogEntry {
    LogEntry {
        zxid: zx(epoch, counter),
        leadership: LeadershipId::new(1),
        payload: Bytes::from(format!("{epoch}.{counter}")),
    }
}

pub(super) struct Server {
    pub(super) config: ZabConfig,
    pub(super) zab: Option<Zab>,
    pub(super) disk: Disk,
    /// Replaces [`Net::disk_delay`] for this server.
    pub(super) disk_delay: Option<Duration>,
    /// Writes in progress, and when each is durable.
    pub(super) writes: VecDeque<(Time, PersistId, LogOp)>,
    /// The pending results of reads and of saved snapshot chunks, each with its arrival time.
    answers: VecDeque<(Time, Answer)>,
    receiving: Option<(Zxid, Vec<u8>)>,
    /// Everything that was applied, from the start of the history.
    pub(super) applied: Applied,
    pub(super) events: Vec<ZabEvent>,
    pub(super) ended: Vec<StepDownReason>,
    pub(super) forwarded: Vec<(ServerId, Bytes)>,
    pub(super) replies: Vec<(Zxid, Bytes)>,
    pub(super) confirmed: Vec<crate::zab::Confirmation>,
    pub(super) links_lost: usize,
    /// The time of the last delivery, and how many bytes were delivered at that time.
    delivered: (Time, usize),
    pub(super) snapshots_needed: Vec<Zxid>,
    wake: Time,
}

enum Answer {
    Log { after: Zxid, limit: usize },
    Snapshot { learner: ServerId, zxid: Zxid, offset: u64, limit: usize },
    Saved(SnapshotChunk),
}

/// Facts that no server observes, used to check properties.
#[derive(Default)]
pub(super) struct Ghost {
    /// The sequence of everything that was ever delivered on any server.
    pub(super) committed: Applied,
    /// The established leader of each epoch.
    pub(super) leaders: BTreeMap<Epoch, ServerId>,
    /// The history that each epoch started with.
    initial: BTreeMap<Epoch, Applied>,
    /// Everything that was proposed.
    proposed: BTreeMap<Zxid, Bytes>,
}

/// The faults that the network injects. Probabilities are in thousandths.
#[derive(Clone, Copy, Default)]
pub(super) struct Faults {
    pub(super) lose: u64,
    pub(super) duplicate: u64,
    /// The maximum extra delay of a message, in microseconds.
    pub(super) jitter: u64,
}

pub(super) struct Net {
    pub(super) now: Time,
    pub(super) servers: BTreeMap<ServerId, Server>,
    pub(super) ghost: Ghost,
    pub(super) faults: Faults,
    pub(super) disk_delay: Duration,
    /// How long a read of the log takes.
    pub(super) read_delay: Duration,
    /// The server whose history is no longer compared with `ghost`, because more data was lost than ZAB tolerates.
    forked: Option<ServerId>,
    /// The (sender, receiver) pairs whose messages are all lost.
    pub(super) blocked: BTreeSet<(ServerId, ServerId)>,
    /// Chooses messages that never arrive.
    pub(super) loses: fn(&Body) -> bool,
    pub(super) rng: SeededRng,
    /// Messages in flight, by arrival.
    wire: BTreeMap<(Time, u64), (ServerId, ServerId, ZabMessage)>,
    sent: u64,
    /// The commit point in the last UPTODATE to each learner.
    announced: BTreeMap<ServerId, Zxid>,
    pub(super) trace: Vec<(ServerId, ServerId, ZabMessage)>,
    pub(super) keep_trace: bool,
    seed: u64,
}

impl Net {
    /// Starts servers `1..=voters`, which vote, and `observers` more, which do not.
    pub(super) fn new(voters: u64, observers: u64, seed: u64) -> Self {
        Self::with(voters, observers, seed, |_| {})
    }

    pub(super) fn with(voters: u64, observers: u64, seed: u64, tune: impl Fn(&mut ZabConfig)) -> Self {
        let mut net = Self {
            now: Time::from_millis(1),
            servers: BTreeMap::new(),
            ghost: Ghost::default(),
            faults: Faults::default(),
            disk_delay: Duration::from_millis(1),
            read_delay: Duration::from_micros(300),
            forked: None,
            blocked: BTreeSet::new(),
            loses: |_| false,
            rng: SeededRng::seed_from_u64(seed),
            wire: BTreeMap::new(),
            sent: 0,
            announced: BTreeMap::new(),
            trace: Vec::new(),
            keep_trace: false,
            seed,
        };
        for number in 1..=voters + observers {
            let mut config = ZabConfig::majority(sid(number), (1..=voters).map(sid));
            config.members.extend((voters + 1..=voters + observers).map(sid));
            config.window = 8;
            config.chunk = 200;
            tune(&mut config);
            let server = Server {
                config,
                zab: None,
                disk: Disk::default(),
                disk_delay: None,
                writes: VecDeque::new(),
                answers: VecDeque::new(),
                receiving: None,
                applied: Vec::new(),
                events: Vec::new(),
                ended: Vec::new(),
                forwarded: Vec::new(),
                replies: Vec::new(),
                confirmed: Vec::new(),
                links_lost: 0,
                delivered: (Time::ZERO, 0),
                snapshots_needed: Vec::new(),
                wake: Time::ZERO,
            };
            net.servers.insert(sid(number), server);
            net.start(number);
        }
        net
    }

    pub(super) fn server(&mut self, number: u64) -> &mut Server {
        self.servers.get_mut(&sid(number)).unwrap()
    }

    pub(super) fn zab(&mut self, number: u64) -> &mut Zab {
        self.server(number).zab.as_mut().expect("the server is up")
    }

    pub(super) fn is_up(&self, number: u64) -> bool {
        self.servers[&sid(number)].zab.is_some()
    }

    /// Restarts a server with this history on its disk.
    pub(super) fn start_with_log(&mut self, number: u64, accepted: u32, current: u32, log: &[LogEntry]) {
        self.crash(number);
        let server = self.server(number);
        server.disk.accepted = Epoch::new(accepted);
        server.disk.current = Epoch::new(current);
        server.disk.log = log.to_vec();
        for entry in log {
            self.ghost.proposed.insert(entry.zxid, entry.payload.clone());
        }
        self.start(number);
    }

    /// Simulates the loss of more data than ZAB tolerates: only the first `left` committed entries are still treated as
    /// committed. Server `number` keeps the rest, and its history is no longer compared with the others.
    pub(super) fn fork_history(&mut self, number: u64, left: usize) {
        self.forked = Some(sid(number));
        self.ghost.committed.truncate(left);
        self.ghost.leaders.clear();
        self.ghost.initial.clear();
        self.ghost.proposed.clear();
    }

    /// Restarts a server as a member of this ensemble, in which 1, 2 and 3 vote.
    pub(super) fn join_ensemble(&mut self, number: u64, ensemble: u64) {
        self.crash(number);
        let voters = VoterList::equal([1, 2, 3].map(sid));
        self.server(number).disk.membership = Membership {
            ensemble: Some(EnsembleId::new(ensemble)),
            voters,
            previous: None,
            ..Membership::default()
        };
        self.start(number);
    }

    /// Asks `leader` to change the voters.
    pub(super) fn change_voters(&mut self, leader: u64, voters: &VoterList) {
        let now = self.now;
        self.zab(leader).change_voters(now, voters.clone());
        self.drain(leader);
    }

    /// Records an entry as proposed, for tests that bypass `propose`.
    pub(super) fn record_proposed(&mut self, entry: &LogEntry) {
        self.ghost.proposed.insert(entry.zxid, entry.payload.clone());
    }

    pub(super) fn start(&mut self, number: u64) {
        let seed = self.rng.next_u64();
        let now = self.now;
        let server = self.server(number);
        assert!(server.zab.is_none());
        let recovered = server.disk.recover();
        let (_, (applied, lineage)) = server.disk.newest_snapshot();
        server.applied = applied;
        server.wake = now;
        server.zab =
            Some(Zab::new(server.config.clone(), recovered, lineage, SeededRng::seed_from_u64(seed)));
    }

    /// Cuts the power. Data that is not durable is lost, except for a random part of the writes in progress.
    pub(super) fn crash(&mut self, number: u64) {
        let made_it = self.rng.below(3);
        let ghost = &self.ghost;
        let server = self.servers.get_mut(&sid(number)).unwrap();
        let made_it = made_it.min(server.writes.len() as u64) as usize;
        for (_, _, op) in server.writes.drain(..).take(made_it) {
            server.disk.apply(op.clone());
            ghost.check_step(&server.disk, &op);
        }
        server.writes.clear();
        server.answers.clear();
        server.receiving = None;
        server.snapshots_needed.clear();
        server.zab = None;
    }

    /// Cuts the power. All writes in progress are lost.
    pub(super) fn crash_hard(&mut self, number: u64) {
        self.server(number).writes.clear();
        self.crash(number);
    }

    pub(super) fn lead(&mut self, number: u64) {
        let now = self.now;
        self.zab(number).lead(now);
        self.drain(number);
    }

    pub(super) fn follow(&mut self, number: u64, leader: u64) {
        let now = self.now;
        self.zab(number).follow(now, sid(leader));
        self.drain(number);
    }

    pub(super) fn step_down(&mut self, number: u64) {
        let now = self.now;
        self.zab(number).step_down(now);
        self.drain(number);
    }

    /// Makes a learner join again and request a snapshot.
    pub(super) fn request_snapshot(&mut self, number: u64) {
        let now = self.now;
        let zab = self.zab(number);
        zab.core.advance(now);
        zab.core.dirty = true;
        if let RoleState::Learner(learner) = &mut zab.role {
            learner.needs_snapshot = true;
            learner.reset(&mut zab.core, "the test wants a snapshot");
        }
        self.drain(number);
    }

    /// Makes `leader` lead and the others in `with` follow, and waits until all of them are synced.
    pub(super) fn form(&mut self, leader: u64, with: &[u64]) {
        self.lead(leader);
        for number in with {
            self.follow(*number, leader);
        }
        let with = with.to_vec();
        self.until("the quorum forms", |net| {
            let is_synced_and_settled =
                |number: &u64| net.zab(*number).is_synced() && net.zab(*number).is_settled();
            with.iter().all(is_synced_and_settled)
                && net.zab(leader).is_established()
                && net.zab(leader).is_settled()
        });
    }

    /// Returns whether `server` is synced and its acknowledgements count for `leader`.
    pub(super) fn counts(&mut self, leader: u64, server: u64) -> bool {
        self.zab(leader).is_established()
            && self
                .zab(leader)
                .learners()
                .any(|learner| learner.server == sid(server) && learner.voting && learner.synced)
    }

    /// Proposes `count` payloads and returns their zxids.
    pub(super) fn propose(&mut self, leader: u64, count: usize) -> Vec<Zxid> {
        let positions: Vec<_> = (0..count)
            .map(|_| {
                let next = self.zab(leader).next_zxid().expect("the leader is able to propose");
                let payload = Bytes::from(format!("{next} by {leader}"));
                let zxid = self.zab(leader).propose(payload.clone()).unwrap();
                assert_eq!(zxid, next);
                let before = self.ghost.proposed.insert(zxid, payload);
                assert_eq!(before, None, "{zxid} is proposed twice");
                zxid
            })
            .collect();
        self.drain(leader);
        positions
    }

    /// Proposes `count` payloads and waits until all servers in `on` have applied them.
    pub(super) fn commit(&mut self, leader: u64, count: usize, on: &[u64]) -> Vec<Zxid> {
        let positions = self.propose(leader, count);
        let last = *positions.last().unwrap();
        let on = on.to_vec();
        self.until("the proposals are applied", |net| {
            on.iter().all(|number| net.zab(*number).delivered() >= last)
        });
        positions
    }

    /// Takes a snapshot of a server's applied entries.
    pub(super) fn snapshot(&mut self, number: u64) {
        let server = self.server(number);
        let Some(zxid) = server.applied.last().map(|(zxid, _)| *zxid) else { return };
        // A real storage accepts a snapshot only at or before the durable end of its log.
        let zab = server.zab.as_mut().unwrap();
        let bytes = codec::encode(&(&server.applied, zab.lineage(zxid))).unwrap();
        server.disk.snapshots.insert(zxid, bytes);
        zab.handle_own_snapshot(zxid);
        self.drain(number);
    }

    /// Disconnects `number` from all other servers.
    pub(super) fn isolate(&mut self, number: u64) {
        let others: Vec<_> = self.servers.keys().copied().filter(|other| *other != sid(number)).collect();
        for other in others {
            self.blocked.insert((sid(number), other));
            self.blocked.insert((other, sid(number)));
        }
    }

    pub(super) fn heal(&mut self) {
        self.blocked.clear();
    }

    /// Runs until `done` returns true. Fails after a minute of virtual time.
    pub(super) fn until(&mut self, what: &str, mut done: impl FnMut(&mut Self) -> bool) {
        let end = self.now + Duration::from_secs(60);
        while !done(self) {
            assert!(
                self.now < end,
                "seed {}: timed out waiting until {what}\n{}",
                self.seed,
                self.describe()
            );
            self.step();
        }
    }

    pub(super) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.next_event().is_some_and(|next| next <= end) {
            self.step();
        }
        self.now = end;
    }

    pub(super) fn next_event(&self) -> Option<Time> {
        let wire = self.wire.keys().next().map(|(time, _)| *time);
        let servers = self.servers.values().filter(|server| server.zab.is_some());
        let servers = servers.flat_map(|server| {
            let write = server.writes.front().map(|(time, ..)| *time);
            let answer = server.answers.front().map(|(time, _)| *time);
            let timer = server.zab.as_ref().and_then(Zab::poll_timeout);
            [write, answer, timer]
        });
        servers.flatten().chain(wire).min()
    }

    /// Processes the next event.
    pub(super) fn step(&mut self) {
        let Some(next) = self.next_event() else {
            self.now += Duration::from_millis(10);
            return;
        };
        self.now = self.now.max(next);
        let now = self.now;
        if let Some(first) = self.wire.first_entry()
            && first.key().0 <= now
        {
            let (from, to, message) = first.remove();
            if !self.blocked.contains(&(from, to))
                && let Some(zab) = self.servers.get_mut(&to).and_then(|server| server.zab.as_mut())
            {
                // Encode and decode the message, as on a real wire.
                let message = codec::decode(&codec::encode(&message).unwrap()).unwrap();
                zab.handle_message(now, from, message);
                self.drain(to.number());
            }
            return;
        }
        let due = self.servers.iter().find(|(_, server)| {
            server.zab.as_ref().is_some_and(|zab| {
                server.writes.front().is_some_and(|(time, ..)| *time <= now)
                    || server.answers.front().is_some_and(|(time, _)| *time <= now)
                    || zab.poll_timeout().is_some_and(|time| time <= now)
            })
        });
        let Some(number) = due.map(|(server, _)| server.number()) else { return };
        let ghost = &self.ghost;
        let server = self.servers.get_mut(&sid(number)).unwrap();
        let zab = server.zab.as_mut().unwrap();
        if server.writes.front().is_some_and(|(time, ..)| *time <= now) {
            let (_, ticket, op) = server.writes.pop_front().unwrap();
            server.disk.apply(op.clone());
            ghost.check_step(&server.disk, &op);
            zab.handle_persisted(now, ticket);
        } else if server.answers.front().is_some_and(|(time, _)| *time <= now) {
            let (_, answer) = server.answers.pop_front().unwrap();
            self.answer(number, answer);
        } else {
            zab.handle_timeout(now);
            assert!(zab.poll_timeout().is_none_or(|next| next > now), "an expired timer stays armed");
        }
        self.drain(number);
    }

    /// Runs until the server requests a write that satisfies `is`. Delays the writes in progress by 300 ms, which also
    /// holds up later writes.
    pub(super) fn delay_write(&mut self, number: u64, is: impl Fn(&LogOp) -> bool) {
        self.until("the write starts", |net| net.server(number).writes.iter().any(|(.., op)| is(op)));
        let late = self.now + Duration::from_millis(300);
        for write in self.server(number).writes.iter_mut() {
            write.0 = late;
        }
    }

    /// Removes and returns the messages in flight from one server to another.
    pub(super) fn hold_messages(&mut self, from: u64, to: u64) -> Vec<ZabMessage> {
        let wire = std::mem::take(&mut self.wire).into_iter();
        let (held, rest): (BTreeMap<_, _>, _) =
            wire.partition(|(_, (a, b, _))| (*a, *b) == (sid(from), sid(to)));
        self.wire = rest;
        held.into_values().map(|(.., message)| message).collect()
    }

    /// Returns whether the server is saving the last chunk of a received snapshot. If it is, delays the save by 100 ms.
    pub(super) fn delay_last_chunk(&mut self, number: u64) -> bool {
        let late = self.now + Duration::from_millis(100);
        let mut answers = self.server(number).answers.iter_mut();
        let last = answers.find(|(_, answer)| matches!(answer, Answer::Saved(chunk) if chunk.last));
        last.map(|(time, _)| *time = late).is_some()
    }

    /// Makes all writes in progress durable at once.
    pub(super) fn sync_all(&mut self, number: u64) {
        let now = self.now;
        let server = self.server(number);
        let writes = std::mem::take(&mut server.writes);
        let last = writes.back().expect("at least one write is in progress").1;
        for (.., op) in writes {
            server.disk.apply(op);
        }
        self.zab(number).handle_persisted(now, last);
        self.drain(number);
    }

    /// Puts a message on the wire.
    pub(super) fn inject(&mut self, from: ServerId, to: ServerId, message: ZabMessage) {
        if self.rng.below(1000) < self.faults.lose || (self.loses)(&message.body) {
            return;
        }
        let copies = 1 + u64::from(self.rng.below(1000) < self.faults.duplicate);
        for _ in 0..copies {
            let mut delay = 200;
            if self.faults.jitter > 0 && self.rng.below(10) == 0 {
                delay += self.rng.below(self.faults.jitter);
            }
            self.sent += 1;
            let at = self.now + Duration::from_micros(delay);
            self.wire.insert((at, self.sent), (from, to, message.clone()));
        }
    }

    pub(super) fn describe(&self) -> String {
        let mut text = format!("at {}: {} on the wire\n", self.now, self.wire.len());
        for (server, state) in &self.servers {
            let Some(zab) = &state.zab else {
                text += &format!("{server:?} down, disk {:?}\n", state.disk.tip());
                continue;
            };
            text += &format!(
                "{server:?} {:?} of {:?} e{:?} tip {} durable {} committed {} delivered {} established {} synced {} settled {} aE {} cE {} {:?}\n  ended {:?}\n  events {:?}\n",
                zab.role(),
                zab.leader(),
                zab.epoch(),
                zab.tip(),
                zab.durable_tip(),
                zab.committed(),
                zab.delivered(),
                zab.is_established(),
                zab.is_synced(),
                zab.is_settled(),
                zab.accepted_epoch(),
                zab.current_epoch(),
                zab.membership(),
                state.ended.iter().rev().take(3).collect::<Vec<_>>(),
                state.events.iter().rev().take(4).collect::<Vec<_>>(),
            );
        }
        text
    }

    /// Returns the messages from `from` to `to` that were sent while `keep_trace` was set.
    pub(super) fn bodies(&self, from: u64, to: u64) -> Vec<&Body> {
        let of = self.trace.iter().filter(|(a, b, _)| (*a, *b) == (sid(from), sid(to)));
        of.map(|(_, _, message)| &message.body).collect()
    }
}

impl Ghost {
    /// If `op` records the current epoch, checks that the disk has that epoch's initial history.
    fn check_step(&self, disk: &Disk, op: &LogOp) {
        if let LogOp::CurrentEpoch(epoch) = op {
            let initial = &self.initial[epoch];
            let history = disk.history();
            assert!(history.len() >= initial.len(), "epoch {epoch} is recorded before its history");
            assert_eq!(
                history[..initial.len()],
                initial[..],
                "epoch {epoch} is recorded with another history"
            );
        }
    }
}
