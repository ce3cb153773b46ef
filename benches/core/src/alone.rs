//! A single peer whose disk takes no time, and the cost of its steps.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use quorate::hooks::peer_without_records;
use quorate::peer::{
    Answer, ClientRequest, Delivery, DeliveryBatch, Ensemble, Input, Limits, Output, Peer, PeerConfig,
    ReadLevel, Request, SessionRequest, StorageDone, StorageTask,
};
use quorate::types::{
    ClientId, ClusterId, DiskState, Epoch, LogOp, Now, Read, Recovered, Refusal, ServerId, Time, WallTime,
    Write, Zxid,
};

use crate::pauses::cpu_time;

/// The cost of a step: one call of the peer, with the outputs that follow.
#[derive(Clone, Copy, Default, Debug)]
pub struct Step {
    /// The work, in the units of [`Peer::work_done`].
    pub work: u64,
    /// The processor time.
    pub time: Duration,
}

/// A single server, and its disk.
pub struct SingleServer {
    peer: Peer,
    now: Now,
    /// The contents of the disk, if the server can be [restarted](Self::restart).
    disk: Option<Recovered>,
    /// The disk's write confirmations that the server has not received yet.
    finished: VecDeque<Input>,
    answers: BTreeMap<(ClientId, u64), Result<Answer, Refusal>>,
    /// The clients whose connections the server has closed.
    closed: BTreeSet<ClientId>,
    last_client: u64,
    /// The client whose session was opened last.
    last_connected: Option<ClientId>,
    tag: u64,
    /// The most work and the longest time of any step since [`take_largest`](Self::take_largest) was last called.
    largest: Step,
    /// Whether the time of each step is measured. Measuring costs more than a small request does.
    pub is_timed: bool,
}

impl SingleServer {
    pub fn new(limits: Limits) -> Self {
        Self::start(empty_disk(), None, limits)
    }

    /// Creates a server that keeps its whole log in memory, so that it can be [restarted](Self::restart).
    pub fn with_log() -> Self {
        Self::start(empty_disk(), Some(empty_disk()), Limits::default())
    }

    /// Starts the server again from its log, and runs until it leads.
    pub fn restart(self) -> Self {
        Self::start(self.disk.expect("the server has kept its log"), None, Limits::default())
    }

    fn start(recovered: Recovered, disk: Option<Recovered>, limits: Limits) -> Self {
        let now = Now { time: Time::from_millis(1), wall: WallTime::from_millis(1_700_000_000_000) };
        let id = ServerId::new(1);
        let mut config = PeerConfig::new(ClusterId::new(1), id, Ensemble::majority([id]), [7; 32]);
        config.limits = limits;
        let peer = peer_without_records(config, recovered, now).expect("the configuration is valid");
        let mut server = Self {
            peer,
            now,
            disk,
            finished: VecDeque::new(),
            answers: BTreeMap::new(),
            closed: BTreeSet::new(),
            last_client: 0,
            last_connected: None,
            tag: 0,
            largest: Step::default(),
            is_timed: true,
        };
        server.step(Peer::handle_timeout);
        server.advance(Duration::from_secs(1));
        assert!(server.peer.why_not_serving(server.now).is_none());
        server
    }

    /// Returns the peer, for inspection.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Connects a new client, and opens a session for it.
    pub fn connect(&mut self) -> ClientId {
        self.last_client += 1;
        let client = ClientId::new(self.last_client);
        let identities = Vec::new();
        let request = SessionRequest {
            resume: None,
            timeout_millis: 60_000,
            last_seen: Zxid::ZERO,
            identities,
            accepts_read_only: false,
        };
        self.step(|peer, now| peer.handle_input(now, Input::Connect(client, request)));
        self.run_until(client, |server| server.last_connected.take())
    }

    /// Closes the connection of a client.
    pub fn disconnect(&mut self, client: ClientId) {
        self.step(|peer, now| peer.handle_input(now, Input::Disconnect(client)));
        self.settle();
    }

    pub fn write(&mut self, client: ClientId, write: Write) -> Result<Answer, Refusal> {
        self.request(client, Request::Write { write, number: None })
    }

    pub fn read(&mut self, client: ClientId, read: Read) -> Result<Answer, Refusal> {
        self.request(client, Request::Read { read, level: ReadLevel::Session, watch: false })
    }

    /// Sends a request, and runs until it is answered.
    pub fn request(&mut self, client: ClientId, request: Request) -> Result<Answer, Refusal> {
        self.tag += 1;
        let tag = self.tag;
        self.step(|peer, now| peer.handle_input(now, Input::Request(ClientRequest { client, tag, request })));
        self.run_until(client, |server| server.answers.remove(&(client, tag)))
    }

    /// Runs until `poll` returns a result. Panics if the server closes the connection of `client` first.
    fn run_until<T>(&mut self, client: ClientId, poll: impl Fn(&mut Self) -> Option<T>) -> T {
        loop {
            self.settle();
            if let Some(result) = poll(self) {
                return result;
            }
            assert!(!self.closed.contains(&client), "the server has disconnected {client:?}");
            self.advance(Duration::from_millis(1));
        }
    }

    /// Sends all writes before the first is durable, then a ping. Returns the answer to the ping, which comes
    /// after the answers to the writes. Does not check whether the writes were accepted.
    pub fn write_at_once(&mut self, client: ClientId, writes: Vec<Write>) -> Result<Answer, Refusal> {
        for write in writes {
            self.tag += 1;
            let tag = self.tag;
            let request = Request::Write { write, number: None };
            self.step(|peer, now| {
                peer.handle_input(now, Input::Request(ClientRequest { client, tag, request }))
            });
        }
        self.request(client, Request::Ping)
    }

    /// Advances the clock, and handles all timeouts on the way.
    pub fn advance(&mut self, duration: Duration) {
        let end = self.now.time + duration;
        self.settle();
        while let Some(due) = self.peer.poll_timeout().filter(|due| *due <= end) {
            let passed = due.since(self.now.time);
            self.now.time = self.now.time.max(due);
            self.now.wall = WallTime::from_millis(self.now.wall.as_millis() + passed.as_millis() as i64);
            self.step(Peer::handle_timeout);
            self.settle();
        }
        self.now.time = self.now.time.max(end);
    }

    /// Returns the largest step since the last call.
    pub fn take_largest(&mut self) -> Step {
        std::mem::take(&mut self.largest)
    }

    /// Passes the disk's confirmations to the server until none is left.
    fn settle(&mut self) {
        while let Some(input) = self.finished.pop_front() {
            self.step(|peer, now| peer.handle_input(now, input));
        }
    }

    /// Runs and measures one step: a call, and the outputs that follow from it.
    fn step(&mut self, call: impl FnOnce(&mut Peer, Now)) {
        let work = self.peer.work_done();
        let started = self.is_timed.then(cpu_time);
        call(&mut self.peer, self.now);
        let outputs: Vec<Output> = std::iter::from_fn(|| self.peer.poll_output()).collect();
        let time = started.map_or_default(|started| cpu_time() - started);
        let step = Step { work: self.peer.work_done() - work, time };
        self.largest.work = self.largest.work.max(step.work);
        self.largest.time = self.largest.time.max(step.time);
        for output in outputs {
            match output {
                Output::Store(StorageTask::Write { id, batch }) => {
                    if let Some(disk) = &mut self.disk {
                        for op in batch.ops {
                            persist(disk, op);
                        }
                    }
                    self.finished.push_back(Input::Stored(StorageDone::Written(id)));
                }
                Output::Store(StorageTask::SaveSnapshot(chunk)) => {
                    self.finished.push_back(Input::Stored(StorageDone::SnapshotSaved {
                        zxid: chunk.zxid,
                        offset: chunk.offset,
                        is_saved: true,
                    }));
                }
                Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                    self.answers.insert((reply.client, reply.tag), reply.result);
                }
                Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                    self.last_connected = Some(connected.client)
                }
                Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(_))) => {
                    self.closed.insert(client);
                }
                Output::Halt(why) => panic!("{why}"),
                _ => {}
            }
        }
    }
}

fn empty_disk() -> Recovered {
    Recovered {
        accepted_epoch: Epoch::ZERO,
        current_epoch: Epoch::ZERO,
        snapshot: None,
        log_start: Zxid::ZERO,
        log: Vec::new(),
        disk_state: DiskState::Intact,
        membership: Default::default(),
        epoch_ends: Vec::new(),
        committed: Zxid::ZERO,
    }
}

fn persist(disk: &mut Recovered, op: LogOp) {
    match op {
        LogOp::Append(entries) => disk.log.extend(entries),
        LogOp::AcceptedEpoch(epoch) => disk.accepted_epoch = epoch,
        LogOp::CurrentEpoch(epoch) => disk.current_epoch = epoch,
        LogOp::Membership(membership) => disk.membership = membership,
        _ => {}
    }
}
