//! Measures how long one event-loop turn of a `Peer` takes while the peer saves a snapshot of a million nodes, and how long
//! it takes to restore that snapshot: `cargo bench --bench pause`. A numeric argument overrides the number of nodes.
//!
//! The bench runs a single server whose disk takes no time. Each turn handles 64 writes to nodes all over the tree, sends their
//! answers, and saves the next chunk of the snapshot, if there is one. The output shows the processor time of turns
//! with and without a snapshot.

#![expect(clippy::expect_used, reason = "a benchmark may panic on failure")]

use std::time::Duration;

use bytes::Bytes;
use core_bench::pauses::{Pauses, cpu_time};
use quorate::hooks::peer_without_records;
use quorate::peer::{
    ClientRequest, Delivery, DeliveryBatch, Ensemble, Input, Output, Peer, PeerConfig, PeerEvent, Request,
    SessionRequest, StateRestore, StorageDone, StorageTask,
};
use quorate::types::{
    Acl, ClientId, ClusterId, CreateMode, DiskState, Epoch, ExpectedVersion, Now, Recovered, ServerId,
    SnapshotChunk, Time, WallTime, Write, Zxid,
};

const CLIENT: ClientId = ClientId::new(1);
const NODES: u64 = 1_000_000;
const DIRECTORIES: u64 = 1_000;
const WRITES: u64 = 64;

fn main() {
    // `cargo test` also runs this bench, without `--bench`, as a short smoke test.
    let usual = if std::env::args().any(|argument| argument == "--bench") { NODES } else { 10_000 };
    let nodes = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(usual);
    for (what, len) in [("100 bytes", 100), ("no data", 0)] {
        let mut server = Server::new();
        let data = Bytes::from(vec![7; len]);
        for node in 0..DIRECTORIES {
            server.create(format!("/d{node}"), &data);
        }
        for node in 0..nodes {
            server.create(path_of(node), &data);
        }
        server.answer_all();
        // A snapshot that started during the creates does not contain all nodes. Let it finish, and measure the next snapshot.
        while !server.snapshot.is_empty() && server.saved.is_none() {
            server.turn();
        }
        server.snapshot = Vec::new();
        server.saved = None;
        let mut before = Pauses::default();
        let mut during = Pauses::default();
        let mut node = 0;
        let started = cpu_time();
        while server.saved.is_none() {
            let turn = cpu_time();
            let had_chunk = server.chunk.is_some();
            for _ in 0..WRITES {
                node = (node + 7_919) % nodes;
                let path = path_of(node).into();
                let data = Some(data.clone());
                server.request(Write::SetData { path, data, expected: ExpectedVersion::Any });
            }
            server.turn();
            assert_eq!(server.unanswered, 0, "one turn must answer all writes");
            let has_chunk = server.chunk.is_some();
            let pauses = if had_chunk || has_chunk { &mut during } else { &mut before };
            pauses.0.push(cpu_time() - turn);
        }
        let chunks = server.snapshot;
        println!("{nodes} nodes of {what}: {:?} in total, {} chunks", cpu_time() - started, chunks.len());
        println!("turns without a snapshot: {before}");
        println!("turns with a snapshot chunk: {during}");
        let started = cpu_time();
        drop(server.peer);
        println!("freeing the state: {:?}", cpu_time() - started);
        let started = cpu_time();
        let mut restore = StateRestore::new(&server.config);
        let mut steps = Pauses::default();
        for chunk in &chunks {
            steps.measure(|| restore.feed(chunk)).expect("the chunk is valid");
        }
        let fed = cpu_time();
        let restored = restore.finish().expect("the snapshot is complete");
        println!(
            "restored: {:?}, of which {:?} after the last chunk",
            cpu_time() - started,
            cpu_time() - fed
        );
        println!("restoring a chunk: {steps}");
        drop(restored);
    }
}

fn path_of(node: u64) -> String {
    format!("/d{}/node-{node:07}", node % DIRECTORIES)
}

/// A single peer, and its disk.
struct Server {
    config: PeerConfig,
    peer: Peer,
    now: Now,
    tag: u64,
    unanswered: u64,
    /// The snapshot chunk that the disk is saving: its zxid and its offset.
    chunk: Option<(Zxid, u64)>,
    /// The chunks of the newest snapshot so far.
    snapshot: Vec<SnapshotChunk>,
    saved: Option<u64>,
}

impl Server {
    fn new() -> Self {
        let now = Now { time: Time::from_millis(1), wall: WallTime::from_millis(1_700_000_000_000) };
        let id = ServerId::new(1);
        let mut config = PeerConfig::new(ClusterId::new(1), id, Ensemble::majority([id]), [7; 32]);
        config.limits.requests_per_client = 1_024;
        config.limits.snapshot_len = u64::MAX;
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
        let peer = peer_without_records(config.clone(), recovered, now).expect("the configuration is valid");
        let mut server =
            Self { config, peer, now, tag: 0, unanswered: 0, chunk: None, snapshot: Vec::new(), saved: None };
        for _ in 0..100 {
            server.turn();
        }
        let request = SessionRequest {
            resume: None,
            timeout_millis: 60_000,
            last_seen: Zxid::ZERO,
            identities: Vec::new(),
            accepts_read_only: false,
        };
        server.peer.handle_input(server.now, Input::Connect(CLIENT, request));
        server.turn();
        server
    }

    fn create(&mut self, path: String, data: &Bytes) {
        let path = path.into();
        let data = Some(data.clone());
        let acl = Acl::open();
        self.request(Write::Create { path, data, acl, mode: CreateMode::PERSISTENT });
        if self.unanswered >= 500 {
            self.answer_all();
        }
    }

    /// Runs turns until all requests are answered. One turn may not be enough, because creating nodes in large directories
    /// can exceed the work limit of one step.
    fn answer_all(&mut self) {
        while self.unanswered > 0 {
            let before = self.unanswered;
            self.turn();
            assert!(self.unanswered < before, "each turn must answer a request");
        }
    }

    fn request(&mut self, write: Write) {
        self.tag += 1;
        self.unanswered += 1;
        let request = Request::Write { write, number: None };
        self.peer
            .handle_input(self.now, Input::Request(ClientRequest { client: CLIENT, tag: self.tag, request }));
    }

    /// Advances the clock, confirms the pending snapshot chunk, then handles all outputs. A new chunk is not confirmed
    /// as saved until the next turn.
    fn turn(&mut self) {
        self.now.time += Duration::from_millis(10);
        self.peer.handle_timeout(self.now);
        if let Some((zxid, offset)) = self.chunk.take() {
            self.peer.handle_input(
                self.now,
                Input::Stored(StorageDone::SnapshotSaved { zxid, offset, is_saved: true }),
            );
        }
        while let Some(output) = self.peer.poll_output() {
            match output {
                Output::Store(StorageTask::Write { id, .. }) => {
                    self.peer.handle_input(self.now, Input::Stored(StorageDone::Written(id)))
                }
                Output::Store(StorageTask::SaveSnapshot(chunk)) => {
                    if chunk.offset == 0 {
                        self.snapshot = Vec::new();
                        self.saved = None;
                    }
                    self.chunk = Some((chunk.zxid, chunk.offset));
                    self.snapshot.push(chunk);
                }
                Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                    assert!(reply.result.is_ok(), "{reply:?}");
                    self.unanswered -= 1;
                }
                Output::Event(PeerEvent::SnapshotSaved { bytes, .. }) => self.saved = Some(bytes),
                _ => {}
            }
        }
    }
}
