//! Three whole peers in memory on one thread, without disks and network.

use std::hint::black_box;

use bytes::Bytes;
use quorate::hooks::peer_without_records;
use quorate::peer::{
    ClientRequest, Delivery, DeliveryBatch, Ensemble, Input, Output, Peer, PeerConfig, Request,
    SessionRequest, StorageDone, StorageTask,
};
use quorate::types::{
    Acl, ClientId, ClusterId, CreateMode, DiskState, Epoch, ExpectedVersion, Identity, Now, NumberedRequest,
    Recovered, RequestId, ServerId, Time, WallTime, Write, Zxid,
};

use crate::io::Io;

const CLIENT: ClientId = ClientId::new(1);

/// Three peers and one client.
pub struct Trio {
    pub peers: Vec<Peer>,
    /// The network and the disk of each peer. Without them, messages and batches stay values, and writes have no request ids.
    io: Vec<Io>,
    now: Now,
    /// How many requests of the client were answered.
    pub answered: u64,
    connected: bool,
    tag: u64,
    /// The index of the peer that the client is connected to.
    at: usize,
}

impl Trio {
    /// Starts a leader and two followers, with a client that is connected to the leader or to a follower.
    pub fn new(at_leader: bool) -> Self {
        Self::tuned(at_leader, false, |_| {})
    }

    /// Like `new`, with a change to the configuration of each peer. `is_whole` adds request ids, frames and log records.
    pub fn tuned(at_leader: bool, is_whole: bool, tune: fn(&mut PeerConfig)) -> Self {
        let ids = [1, 2, 3].map(ServerId::new);
        let now = Now { time: Time::from_millis(1), wall: WallTime::from_millis(1_700_000_000_000) };
        let peer = |id: ServerId| {
            let mut seed = [0; 32];
            seed[0] = id.number() as u8;
            let mut config = PeerConfig::new(ClusterId::new(1), id, Ensemble::majority(ids), seed);
            config.limits.requests_per_client = 1_024;
            tune(&mut config);
            let recovered = Recovered {
                accepted_epoch: Epoch::ZERO,
                current_epoch: Epoch::ZERO,
                membership: Default::default(),
                committed: Zxid::ZERO,
                epoch_ends: Vec::new(),
                snapshot: None,
                log_start: Zxid::ZERO,
                log: Vec::new(),
                disk_state: DiskState::Intact,
            };
            peer_without_records(config, recovered, now).expect("the configuration is valid")
        };
        let peers = ids.map(peer).into();
        let io = if is_whole { ids.map(Io::new).into() } else { Vec::new() };
        let mut trio =
            Self { peers, io, now, answered: 0, connected: false, tag: 0, at: if at_leader { 2 } else { 0 } };
        for _ in 0..1_000 {
            trio.run();
            trio.now.time += std::time::Duration::from_millis(10);
            let now = trio.now;
            for peer in &mut trio.peers {
                peer.handle_timeout(now);
            }
        }
        let request = SessionRequest {
            resume: None,
            timeout_millis: 60_000,
            last_seen: Zxid::ZERO,
            identities: vec![Identity::ip([127, 0, 0, 1].into())],
            accepts_read_only: false,
        };
        trio.peers[trio.at].handle_input(now, Input::Connect(CLIENT, request));
        trio.run();
        assert!(trio.connected);
        trio.request(Write::Create {
            path: "/node".into(),
            data: None,
            acl: Acl::open(),
            mode: CreateMode::PERSISTENT,
        });
        trio.run();
        assert_eq!(trio.answered, 1);
        trio
    }

    pub fn request(&mut self, write: Write) {
        self.send(Request::Write { write, number: self.next_number() });
    }

    /// Returns the request id for the next write.
    pub fn next_number(&self) -> Option<NumberedRequest> {
        let id = RequestId::new(self.tag + 1);
        let acknowledged_below = RequestId::new(self.answered + 1);
        (!self.io.is_empty()).then_some(NumberedRequest { id, acknowledged_below })
    }

    pub fn send(&mut self, request: Request) {
        self.tag += 1;
        let request = ClientRequest { client: CLIENT, tag: self.tag, request };
        self.peers[self.at].handle_input(self.now, Input::Request(request));
    }

    /// Handles outputs and timeouts until no peer has an output or a timeout that is due immediately.
    pub fn run(&mut self) {
        loop {
            let mut idle = true;
            let soon = self.now.time + std::time::Duration::from_micros(1);
            for peer in &mut self.peers {
                if peer.poll_timeout().is_some_and(|due| due <= soon) {
                    idle = false;
                    self.now.time = soon;
                    peer.handle_timeout(self.now);
                }
            }
            for at in 0..3 {
                while let Some(output) = self.peers[at].poll_output() {
                    idle = false;
                    match output {
                        Output::Store(StorageTask::Write { id, batch }) => {
                            match self.io.get(at) {
                                Some(io) => io.write(batch),
                                None => drop(black_box(batch)),
                            }
                            self.peers[at].handle_input(self.now, Input::Stored(StorageDone::Written(id)));
                        }
                        Output::Send { to, mut message, .. } => {
                            if let Some(io) = self.io.get_mut(at) {
                                message = io.transmit(&message);
                            }
                            let from = ServerId::new(at as u64 + 1);
                            let to = to.number() as usize - 1;
                            self.peers[to].handle_input(self.now, Input::Message { from, message });
                        }
                        Output::Store(StorageTask::SaveSnapshot(chunk)) => {
                            let zxid = chunk.zxid;
                            let offset = chunk.offset;
                            self.peers[at].handle_input(
                                self.now,
                                Input::Stored(StorageDone::SnapshotSaved { zxid, offset, is_saved: true }),
                            );
                        }
                        Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                            assert!(reply.result.is_ok(), "{reply:?}");
                            self.answered += 1;
                        }
                        Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(_))) => {
                            self.connected = true
                        }
                        other => drop(black_box(other)),
                    }
                }
            }
            if idle {
                return;
            }
        }
    }

    /// Sets the data of a node `batch` times, and waits for the answers.
    pub fn commit(&mut self, batch: u64, data: &Bytes) {
        let before = self.answered;
        for _ in 0..batch {
            let path = "/node".into();
            self.request(Write::SetData { path, data: Some(data.clone()), expected: ExpectedVersion::Any });
        }
        self.run();
        assert_eq!(self.answered - before, batch);
    }
}
