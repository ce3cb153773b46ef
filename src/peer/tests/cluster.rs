//! A test cluster that runs several peers in one thread, in virtual time. The network has a fixed latency, and each
//! peer's storage survives a restart.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::executor::block_on;

use super::record::Record;
use crate::consensus::{StorageTask, is_about_health};
use crate::machine::MachineTask;
use crate::peer::{
    Answer, ClientRequest, CloseReason, Connected, Delivery, DeliveryBatch, Ensemble, Halt, Input, Message,
    Output, Peer, PeerConfig, PeerEvent, ReadLevel, Request, Role, SessionRequest, Status, StorageDone,
};
use crate::storage::{MemoryStorage, Storage, perform};
use crate::tree::MemoryFault;
use crate::types::{
    Acl, ClientId, ClusterId, CreateMode, DiskState, ExpectedVersion, Identity, Lifetime, LogOp, Now,
    Password, PersistId, Read, ReadResult, Refusal, ServerId, SessionId, Time, Txn, WallTime, WatchEvent,
    Write, WriteBatch, WriteResult, ZnodePath, Zxid,
};

const LATENCY: Duration = Duration::from_millis(1);
const DISK: Duration = Duration::from_micros(500);
/// The time of the wall clocks when the cluster starts.
const EPOCH_MILLIS: i64 = 1_700_000_000_000;

pub(super) fn sid(number: u64) -> ServerId {
    ServerId::new(number)
}

pub(super) struct Cluster {
    pub(super) now: Time,
    /// How far the wall clocks were set forward.
    pub(super) clock_offset: Duration,
    ensemble: Ensemble,
    /// The servers' configured member lists, if they differ from `ensemble`.
    pub(super) lists: BTreeMap<ServerId, Ensemble>,
    tune: fn(&mut PeerConfig),
    /// Configuration overrides for servers that simulate a different release.
    pub(super) releases: BTreeMap<ServerId, fn(&mut PeerConfig)>,
    peers: BTreeMap<ServerId, Peer>,
    disks: BTreeMap<ServerId, MemoryStorage>,
    incarnations: BTreeMap<ServerId, u64>,
    schedule: BTreeMap<(Time, u64), ScheduledEvent>,
    next_id: u64,
    cut: BTreeSet<(ServerId, ServerId)>,
    pub(super) clients: BTreeMap<ClientId, TestClient>,
    pub(super) events: Vec<(ServerId, PeerEvent)>,
    /// The last [`Output::SetPeers`] of each server.
    pub(super) heard_addresses: BTreeMap<ServerId, BTreeMap<ServerId, String>>,
    pub(super) record: Record,
    /// Servers whose storage reports at the next start that it may have lost data.
    pub(super) lost_disks: BTreeSet<ServerId>,
    /// Whether clients accept a read-only server.
    pub(super) accepts_read_only: bool,
    /// The largest zxid that new connections report as seen.
    pub(super) last_seen: Zxid,
    /// How long a write takes to become durable.
    pub(super) disk_latency: Duration,
    /// Servers whose disks hang, with the writes that are not durable yet.
    hung: BTreeMap<ServerId, Vec<PersistId>>,
    /// The server whose reads of the log are never answered.
    pub(super) hung_reader: Option<ServerId>,
    seed: u64,
    /// The server that is expected to halt.
    pub(super) may_halt: Option<ServerId>,
    /// Whether the other servers may halt too. Their reasons are not kept.
    pub(super) may_all_halt: bool,
    /// Whether the storages keep the entries that they may purge.
    pub(super) keeps_purged: bool,
    /// Servers that do not run the tasks of their machines for now.
    pub(super) stalled_tasks: Vec<ServerId>,
    /// How long these servers take to hash or encode their machines. All others take no time.
    pub(super) task_times: BTreeMap<ServerId, Duration>,
    pub(super) halted: Option<Halt>,
}

enum ScheduledEvent {
    Arrival { from: ServerId, to: ServerId, message: Box<Message> },
    Persisted { server: ServerId, incarnation: u64, id: PersistId },
    Input { server: ServerId, incarnation: u64, input: Box<Input> },
    Task { server: ServerId, incarnation: u64, task: Box<MachineTask> },
}

/// Everything that a client has received.
#[derive(Default)]
pub(super) struct TestClient {
    pub(super) server: Option<ServerId>,
    pub(super) connected: Option<Connected>,
    pub(super) closed: Option<CloseReason>,
    pub(super) replies: BTreeMap<u64, (Zxid, Result<Answer, Refusal>)>,
    /// Replies and events in the order of their arrival.
    pub(super) received: Vec<Received>,
    next_tag: u64,
    latest: Zxid,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received {
    Reply(u64),
    Event(WatchEvent),
}

impl Cluster {
    /// Creates an ensemble of voters 1 to `voters`, without starting them.
    pub(super) fn new(voters: u64) -> Self {
        Self::of(Ensemble::majority((1..=voters).map(sid)))
    }

    pub(super) fn of(ensemble: Ensemble) -> Self {
        Self {
            now: Time::ZERO,
            clock_offset: Duration::ZERO,
            ensemble,
            lists: BTreeMap::new(),
            tune: |_| {},
            releases: BTreeMap::new(),
            peers: BTreeMap::new(),
            disks: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            schedule: BTreeMap::new(),
            next_id: 0,
            cut: BTreeSet::new(),
            clients: BTreeMap::new(),
            events: Vec::new(),
            heard_addresses: BTreeMap::new(),
            record: Record::default(),
            lost_disks: BTreeSet::new(),
            accepts_read_only: false,
            last_seen: Zxid::ZERO,
            disk_latency: DISK,
            hung: BTreeMap::new(),
            hung_reader: None,
            seed: 1,
            may_halt: None,
            may_all_halt: false,
            keeps_purged: false,
            stalled_tasks: Vec::new(),
            task_times: BTreeMap::new(),
            halted: None,
        }
    }

    pub(super) fn tuned(mut self, tune: fn(&mut PeerConfig)) -> Self {
        self.tune = tune;
        self
    }

    pub(super) fn seeded(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Creates an ensemble, starts all its servers, and waits until they serve.
    pub(super) fn running(voters: u64) -> Self {
        Self::new(voters).run()
    }

    /// Starts all servers and waits until they serve.
    pub(super) fn run(mut self) -> Self {
        self.start_all();
        self.await_serving();
        self
    }

    /// Lets the leader raise the feature level, so that this entry does not precede the first write of a test.
    pub(super) fn with_raised_level(mut self) -> Self {
        let client = self.connect(self.leader().unwrap());
        self.ask(client, write(set("/", ""))).unwrap();
        self.run_for(Duration::from_millis(50));
        self
    }

    pub(super) fn start_all(&mut self) {
        let servers: Vec<ServerId> = self.ensemble.members().map(|(server, _)| server).collect();
        for server in servers {
            self.start(server);
        }
    }

    /// Waits until every running server serves.
    pub(super) fn await_serving(&mut self) {
        self.run_until("all servers serve", |c| c.peers.values().all(|p| p.loaded_status(c.clock()).serving));
    }

    /// Waits until these servers serve.
    #[track_caller]
    pub(super) fn await_serving_of(&mut self, servers: &[u64]) {
        self.run_until("they serve", |c| servers.iter().all(|server| c.status(sid(*server)).serving));
    }

    pub(super) fn disk(&mut self, server: ServerId) -> MemoryStorage {
        self.disks.entry(server).or_default().clone()
    }

    pub(super) fn start(&mut self, server: ServerId) {
        let disk = self.disk(server);
        let mut recovered = block_on(disk.recover()).unwrap();
        if self.lost_disks.remove(&server) {
            recovered.disk_state = DiskState::MaybeLost("it was empty".to_owned());
        }
        let incarnation = self.incarnations.entry(server).or_default();
        *incarnation += 1;
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.seed.to_be_bytes());
        seed[8..16].copy_from_slice(&server.number().to_be_bytes());
        seed[16..24].copy_from_slice(&incarnation.to_be_bytes());
        let ensemble = self.lists.get(&server).unwrap_or(&self.ensemble).clone();
        let mut config = PeerConfig::new(ClusterId::new(7), server, ensemble, seed);
        (self.tune)(&mut config);
        if let Some(release) = self.releases.get(&server) {
            release(&mut config);
        }
        let mut peer = Peer::new(config, recovered, self.clock()).unwrap();
        // The data loads at once, so the claims are not needed.
        while peer.is_loading() {
            match peer.poll_output().unwrap() {
                Output::Store(StorageTask::SaveAcknowledged(_)) => {
                    peer.handle_input(self.clock(), Input::Stored(StorageDone::AcknowledgedSaved))
                }
                Output::Store(read) => {
                    peer.handle_input(self.clock(), Input::Stored(block_on(perform(&disk, read)).unwrap()))
                }
                output => assert_matches!(output, Output::Send { .. } | Output::SetPeers(_)),
            }
            if let Some(task) = peer.poll_decoding() {
                peer.handle_decoded(self.clock(), task.run());
            }
        }
        self.peers.insert(server, peer);
        self.drain(server);
    }

    /// Replaces the disk by an empty one.
    pub(super) fn replace_disk(&mut self, server: ServerId) {
        self.disks.remove(&server);
        self.lost_disks.insert(server);
    }

    pub(super) fn set_disk(&mut self, server: ServerId, disk: MemoryStorage) {
        self.disks.insert(server, disk);
    }

    /// Returns a copy of a server's disk, which must have no snapshot.
    pub(super) fn image(&mut self, server: ServerId) -> MemoryStorage {
        let disk = self.disk(server);
        let image = MemoryStorage::new();
        let found = block_on(disk.recover()).unwrap();
        let ops = vec![
            LogOp::AcceptedEpoch(found.accepted_epoch),
            LogOp::Membership(found.membership),
            LogOp::Append(block_on(disk.read_log(Zxid::ZERO, usize::MAX)).unwrap()),
            LogOp::CurrentEpoch(found.current_epoch),
        ];
        block_on(image.write(WriteBatch { ops })).unwrap();
        image
    }

    /// Inserts a node directly into a server's tree in memory, without a logged transaction.
    pub(super) fn corrupt_state(&mut self, server: ServerId) {
        let peer = self.peers.get_mut(&server).unwrap();
        let txn = Txn::Create {
            path: ZnodePath::parse("/nobody-made-this").unwrap(),
            data: None,
            acl: Acl::open(),
            lifetime: Lifetime::Persistent,
        };
        let zxid = peer.core.state.applied;
        let time = WallTime::from_millis(1);
        peer.core.state.tree.apply(zxid, SessionId::NONE, time, &txn, &mut Vec::new()).unwrap();
    }

    /// Flips a bit of a node's data in the memory of a server.
    pub(super) fn flip_data_bit(&mut self, server: ServerId, path: &str) {
        self.peers.get_mut(&server).unwrap().flip_bit(&MemoryFault::Data(path.to_owned()));
    }

    /// Sends an undecodable request to the leader.
    pub(super) fn forward_nonsense(&mut self, server: ServerId) {
        let peer = self.peers.get_mut(&server).unwrap();
        peer.core.protocol.forward(Bytes::from_static(b"\xff\xff\xff nonsense")).unwrap();
        self.drain(server);
    }

    /// Fills the server's queue of requests for the leader.
    pub(super) fn fill_forward_queue(&mut self, server: ServerId) {
        let payload = Bytes::from(vec![0; 1 << 20]);
        while self.peers.get_mut(&server).unwrap().core.protocol.forward(payload.clone()).is_ok() {
            self.drain(server);
        }
    }

    /// Stops the server in an orderly way.
    pub(super) fn shut_down(&mut self, server: ServerId) {
        self.input(server, Input::Stop);
        self.stop(server);
    }

    /// Kills the process. Durable data is kept.
    pub(super) fn stop(&mut self, server: ServerId) {
        self.peers.remove(&server);
    }

    /// Makes a learner reset its link to the leader.
    pub(super) fn reset_link(&mut self, server: ServerId) {
        let leader = self.leader().unwrap();
        self.peers.get_mut(&server).unwrap().core.protocol.reject(self.now, leader, "a test".to_owned());
    }

    /// Makes the disk hang: writes do not become durable from now on.
    pub(super) fn hang_disk(&mut self, server: ServerId) {
        self.hung.entry(server).or_default();
    }

    /// Makes a hung disk work again. All pending writes become durable.
    pub(super) fn release_disk(&mut self, server: ServerId) {
        let incarnation = self.incarnations[&server];
        for id in self.hung.remove(&server).unwrap_or_default() {
            self.schedule_after(DISK, ScheduledEvent::Persisted { server, incarnation, id });
        }
    }

    pub(super) fn cut(&mut self, one: ServerId, other: ServerId) {
        self.cut_oneway(one, other);
        self.cut_oneway(other, one);
    }

    pub(super) fn cut_oneway(&mut self, from: ServerId, to: ServerId) {
        self.cut.insert((from, to));
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
    }

    pub(super) fn isolate(&mut self, server: ServerId) {
        let others: Vec<ServerId> = self.ensemble.members().map(|(other, _)| other).collect();
        for other in others {
            if other != server {
                self.cut(server, other);
            }
        }
    }

    pub(super) fn clock(&self) -> Now {
        let passed = self.now.since(Time::ZERO) + self.clock_offset;
        let wall = WallTime::from_millis(EPOCH_MILLIS + passed.as_millis() as i64);
        Now { time: self.now, wall }
    }

    pub(super) fn status(&self, server: ServerId) -> Status {
        self.peers[&server].loaded_status(self.clock())
    }

    pub(super) fn runs(&self, server: ServerId) -> bool {
        self.peers.contains_key(&server)
    }

    pub(super) fn role(&self, server: ServerId) -> Role {
        self.status(server).role
    }

    pub(super) fn leader(&self) -> Option<ServerId> {
        let serving = |peer: &&Peer| {
            let status = peer.loaded_status(self.clock());
            status.role == Role::Leading && status.serving
        };
        self.peers.values().rfind(serving).map(|peer| peer.loaded_status(self.clock()).server)
    }

    pub(super) fn peer(&self, server: ServerId) -> &Peer {
        &self.peers[&server]
    }

    pub(super) fn peer_mut(&mut self, server: ServerId) -> &mut Peer {
        self.peers.get_mut(&server).unwrap()
    }

    /// Removes all events, and returns the votes among them in order: voter, candidate, and the server that proposed
    /// the candidate.
    pub(super) fn take_votes(&mut self) -> Vec<(u64, u64, u64)> {
        let votes = self.events.iter().filter_map(|(server, event)| match event {
            PeerEvent::VoteChanged { candidate, proposed_by, .. } => {
                Some((server.number(), candidate.number(), proposed_by.number()))
            }
            _ => None,
        });
        let votes = votes.collect();
        self.events.clear();
        votes
    }

    /// Advances the virtual time by `duration`.
    pub(super) fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until `done` returns true, but for a minute at most.
    #[track_caller]
    pub(super) fn run_until(&mut self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        let end = self.now + Duration::from_secs(60);
        while !done(self) {
            assert!(self.step(end), "timed out waiting for: {what}\n{:#?}", self.statuses());
        }
    }

    fn statuses(&self) -> Vec<Status> {
        self.peers.values().map(|peer| peer.loaded_status(self.clock())).collect()
    }

    /// Processes the next event or timeout, unless it is later than `end`.
    fn step(&mut self, end: Time) -> bool {
        let arrival = self.schedule.first_key_value().map(|((time, _), _)| *time);
        let timer =
            self.peers.iter().filter_map(|(server, peer)| Some((peer.poll_timeout()?, *server))).min();
        match (arrival, timer) {
            (Some(arrival), timer) if timer.is_none_or(|(time, _)| arrival <= time) && arrival <= end => {
                self.now = self.now.max(arrival);
                let ((_, _), event) = self.schedule.pop_first().unwrap();
                self.process(event);
                true
            }
            (_, Some((time, server))) if time <= end => {
                self.now = self.now.max(time);
                let now = self.clock();
                self.peers.get_mut(&server).unwrap().handle_timeout(now);
                self.drain(server);
                let next = self.peers[&server].poll_timeout();
                assert!(next.is_none_or(|next| next > self.now), "{server:?} busy-loops at {next:?}");
                true
            }
            _ => false,
        }
    }

    fn process(&mut self, event: ScheduledEvent) {
        match event {
            ScheduledEvent::Arrival { from, to, message } => {
                if !self.cut.contains(&(from, to)) {
                    self.input(to, Input::Message { from, message: *message });
                }
            }
            ScheduledEvent::Persisted { server, incarnation, id } => {
                if self.incarnations[&server] == incarnation {
                    self.input(server, Input::Stored(StorageDone::Written(id)));
                }
            }
            ScheduledEvent::Input { server, incarnation, input } => {
                if self.incarnations[&server] == incarnation {
                    self.input(server, *input);
                }
            }
            ScheduledEvent::Task { server, incarnation, task } => {
                if self.incarnations[&server] == incarnation {
                    self.run_task(server, *task);
                }
            }
        }
    }

    pub(super) fn input(&mut self, server: ServerId, input: Input) {
        let now = self.clock();
        if let Some(peer) = self.peers.get_mut(&server) {
            peer.handle_input(now, input);
            self.drain(server);
        }
    }

    /// Passes a message to a server, and returns the messages that the server sends in response. The returned messages
    /// are not delivered.
    pub(super) fn answers_to(&mut self, server: ServerId, from: ServerId, message: Message) -> Vec<Message> {
        let now = self.clock();
        let peer = self.peers.get_mut(&server).unwrap();
        peer.handle_input(now, Input::Message { from, message });
        let sent = |output| if let Output::Send { message, .. } = output { Some(message) } else { None };
        std::iter::from_fn(|| peer.poll_output()).filter_map(sent).collect()
    }

    fn schedule_after(&mut self, after: Duration, event: ScheduledEvent) {
        self.next_id += 1;
        self.schedule.insert((self.now + after, self.next_id), event);
    }

    fn drain(&mut self, server: ServerId) {
        let incarnation = self.incarnations[&server];
        let disk = self.disk(server);
        while let Some(output) = self.peers.get_mut(&server).and_then(Peer::poll_output) {
            self.record.note(self.now, server, &output);
            match output {
                Output::Store(StorageTask::Write { id, mut batch }) => {
                    batch.ops.retain(|op| !(self.keeps_purged && matches!(op, LogOp::PurgeUpTo(_))));
                    block_on(disk.write(batch)).unwrap();
                    match self.hung.get_mut(&server) {
                        Some(waiting) => waiting.push(id),
                        None => self.schedule_after(
                            self.disk_latency,
                            ScheduledEvent::Persisted { server, incarnation, id },
                        ),
                    }
                }
                // Servers without this level send no reports of health.
                Output::Send { message: Message::Zab(message), .. }
                    if is_about_health(&message) && self.peers[&server].core.config.levels.highest < 6 => {}
                Output::Send { to, message, .. } => {
                    let message = Box::new(message);
                    self.schedule_after(LATENCY, ScheduledEvent::Arrival { from: server, to, message });
                }
                Output::Store(StorageTask::ReadLog { .. }) if self.hung_reader == Some(server) => {}
                Output::Store(StorageTask::ReadLog { after, limit }) => {
                    let entries = block_on(disk.read_log(after, limit)).unwrap_or_default();
                    let input = Box::new(Input::Stored(StorageDone::LogRead { after, entries }));
                    self.schedule_after(DISK, ScheduledEvent::Input { server, incarnation, input });
                }
                Output::Store(StorageTask::ReadSnapshot { learner, zxid, offset, limit }) => {
                    let chunk = block_on(disk.read_snapshot(zxid, offset, limit)).ok();
                    let input = Box::new(Input::Stored(StorageDone::SnapshotRead { learner, chunk }));
                    self.schedule_after(DISK, ScheduledEvent::Input { server, incarnation, input });
                }
                Output::Store(StorageTask::SaveSnapshot(chunk)) => {
                    let zxid = chunk.zxid;
                    let offset = chunk.offset;
                    block_on(disk.save_snapshot(chunk)).unwrap();
                    let input =
                        Box::new(Input::Stored(StorageDone::SnapshotSaved { zxid, offset, is_saved: true }));
                    self.schedule_after(DISK, ScheduledEvent::Input { server, incarnation, input });
                }
                // A test that needs a record saves it itself.
                Output::Store(
                    StorageTask::ReadRecords
                    | StorageTask::SaveAcknowledged(_)
                    | StorageTask::SaveLastStop(_),
                ) => {}
                Output::SetPeers(addresses) => drop(self.heard_addresses.insert(server, addresses)),
                Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                    let client = self.clients.entry(connected.client).or_default();
                    client.connected = Some(connected);
                }
                Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                    let client = self.clients.entry(reply.client).or_default();
                    client.received.push(Received::Reply(reply.tag));
                    assert!(reply.zxid >= client.latest, "{reply:?} has a zxid below {}", client.latest);
                    client.latest = reply.zxid;
                    assert!(client.replies.insert(reply.tag, (reply.zxid, reply.result)).is_none());
                }
                Output::Deliver(client, DeliveryBatch::Events(events)) => {
                    let received = &mut self.clients.entry(client).or_default().received;
                    received.extend(events.iter().cloned().map(Received::Event));
                }
                Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(reason))) => {
                    self.clients.entry(client).or_default().closed = Some(reason);
                }
                Output::Deliver(_, DeliveryBatch::One(Delivery::Watch(event))) => {
                    panic!("{event:?} is not in a list")
                }
                Output::Event(event) => self.events.push((server, event)),
                Output::Halt(why) if self.may_halt == Some(server) => self.halted = Some(why),
                Output::Halt(_) if self.may_all_halt => {}
                Output::Halt(why) => panic!("{server:?} halted: {why}"),
            }
        }
        while let Some(peer) = self.peers.get_mut(&server)
            && !self.stalled_tasks.contains(&server)
            && let Some(task) = peer.poll_machine_task()
        {
            match self.task_times.get(&server) {
                Some(time) if task.encoding().is_some() => {
                    self.schedule_after(
                        *time,
                        ScheduledEvent::Task { server, incarnation, task: Box::new(task) },
                    );
                }
                _ => self.run_task(server, task),
            }
        }
    }

    fn run_task(&mut self, server: ServerId, task: MachineTask) {
        let now = self.clock();
        if let Some(peer) = self.peers.get_mut(&server) {
            peer.handle_machine_task(now, task.run());
            self.drain(server);
        }
    }
}

/// The actions of clients.
impl Cluster {
    /// Opens or resumes a session, without waiting for it.
    pub(super) fn begin_connect(
        &mut self,
        server: ServerId,
        resume: Option<(SessionId, Password)>,
    ) -> ClientId {
        self.next_id += 1;
        let client = ClientId::new(self.next_id);
        self.clients.insert(client, TestClient { server: Some(server), ..TestClient::default() });
        let request = SessionRequest {
            resume,
            timeout_millis: 5_000,
            last_seen: self.last_seen,
            identities: vec![],
            accepts_read_only: self.accepts_read_only,
        };
        self.input(server, Input::Connect(client, request));
        client
    }

    /// Connects a client that is the superuser.
    pub(super) fn connect_admin(&mut self, server: ServerId) -> ClientId {
        let client = self.connect(server);
        self.ask(client, Request::AddIdentity(Identity::new("super", ""))).unwrap();
        client
    }

    pub(super) fn connect(&mut self, server: ServerId) -> ClientId {
        let client = self.begin_connect(server, None);
        self.run_until("connected", |c| c.clients[&client].connected.is_some());
        client
    }

    pub(super) fn session(&self, client: ClientId) -> (SessionId, Password) {
        let connected = self.clients[&client].connected.as_ref().unwrap();
        (connected.session, connected.password)
    }

    /// Sends a request without waiting for the answer. Returns its tag.
    pub(super) fn send(&mut self, client: ClientId, request: Request) -> u64 {
        let known = self.clients.get_mut(&client).unwrap();
        known.next_tag += 1;
        let tag = known.next_tag;
        let server = known.server.unwrap();
        self.input(server, Input::Request(ClientRequest { client, tag, request }));
        tag
    }

    #[track_caller]
    pub(super) fn ask(&mut self, client: ClientId, request: Request) -> Result<Answer, Refusal> {
        let tag = self.send(client, request);
        self.run_until("an answer", |c| c.clients[&client].replies.contains_key(&tag));
        self.clients[&client].replies[&tag].1.clone()
    }

    #[track_caller]
    pub(super) fn create(&mut self, client: ClientId, path: &str, mode: CreateMode) -> ZnodePath {
        match self.ask(client, write(create(path, mode))) {
            Ok(Answer::Written(WriteResult::Created { path, .. })) => path,
            other => panic!("{path}: {other:?}"),
        }
    }

    #[track_caller]
    pub(super) fn exists(&mut self, client: ClientId, path: &str) -> bool {
        match self.ask(client, read(Read::Exists { path: path.into() })) {
            Ok(Answer::Found(ReadResult::Stat(_))) => true,
            Err(Refusal { code: crate::types::ErrorCode::NoNode, .. }) => false,
            other => panic!("{path}: {other:?}"),
        }
    }
}

pub(super) fn write(write: Write) -> Request {
    Request::Write { write, number: None }
}

pub(super) fn read(read: Read) -> Request {
    Request::Read { read, level: ReadLevel::Session, watch: false }
}

pub(super) fn create(path: &str, mode: CreateMode) -> Write {
    Write::Create { path: path.into(), data: Some(path.to_owned().into()), acl: Acl::open(), mode }
}

pub(super) fn set(path: &str, data: &'static str) -> Write {
    Write::SetData { path: path.into(), data: Some(data.into()), expected: ExpectedVersion::Any }
}
