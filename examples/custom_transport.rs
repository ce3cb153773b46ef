//! A custom transport: the servers are connected by standard-library queues that deliberately lose, duplicate and delay frames.
//! The example checks the transport with the conformance suite, then runs a quorum over it.
//!
//! If your network has only requests and responses, such as unary gRPC or HTTP, start from `custom_transport/requests.rs` instead.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::{collections::BTreeMap, error::Error, future::poll_fn, task::Poll};

use async_trait::async_trait;
use bytes::Bytes;
use futures::executor::{ThreadPool, block_on};
use futures::task::AtomicWaker;
use quorate::client::{Client, ClientOptions};
use quorate::node::{Clock, Node, SystemClock, entropy};
use quorate::peer::{Ensemble, PeerConfig};
use quorate::storage::MemoryStorage;
use quorate::transport::{Transport, conformance};
use quorate::{ClusterId, Lane, ServerId};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const SERVERS: [ServerId; 3] = [ServerId::new(1), ServerId::new(2), ServerId::new(3)];

/// How many frames may wait in each queue. Further frames are lost.
const CAPACITY: usize = 4_096;

/// The wires between the servers. Clones share the same wires.
#[derive(Clone, Default)]
struct Wires {
    ends: Arc<Mutex<BTreeMap<(ServerId, ServerId), Wire>>>,
    sent: Arc<AtomicU64>,
}

/// The path from one server to another. Each lane has its own queue, so that urgent frames never wait for bulk ones.
/// Each sender has its own queues, so that a busy sender does not block the others.
struct Wire {
    urgent: SyncSender<Bytes>,
    bulk: SyncSender<Bytes>,
    arrived: Arc<AtomicWaker>,
    delayed: Option<Bytes>,
}

type Incoming = (ServerId, Receiver<Bytes>);
/// One server's end of the wires.
struct End {
    server: ServerId,
    wires: Wires,
    /// The urgent queues, then the bulk queues, each with the id of the sending server.
    queues: Mutex<[Vec<Incoming>; 2]>,
    arrived: Arc<AtomicWaker>,
    turn: AtomicUsize,
}

impl Wires {
    fn join(&self, server: ServerId) -> End {
        let arrived = Arc::new(AtomicWaker::new());
        let mut queues = [Vec::new(), Vec::new()];
        for from in SERVERS {
            let ((urgent, first), (bulk, second)) = (sync_channel(CAPACITY), sync_channel(CAPACITY));
            queues[0].push((from, first));
            queues[1].push((from, second));
            let wire = Wire { urgent, bulk, arrived: arrived.clone(), delayed: None };
            self.ends.lock().unwrap().insert((from, server), wire);
        }
        End { server, wires: self.clone(), queues: Mutex::new(queues), arrived, turn: AtomicUsize::new(0) }
    }
}

#[async_trait]
impl Transport for End {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        let mut wires = self.wires.ends.lock().unwrap();
        let Some(wire) = wires.get_mut(&(self.server, to)) else { return };
        let queue = match lane {
            Lane::Urgent => &wire.urgent,
            Lane::Bulk => &wire.bulk,
        };
        let frames = match self.wires.sent.fetch_add(1, Ordering::Relaxed) % 100 {
            20 => vec![],
            40 => vec![frame.clone(), frame],
            60 => wire.delayed.replace(frame).into_iter().collect(),
            80 => [Some(frame), wire.delayed.take()].into_iter().flatten().collect(),
            _ => vec![frame],
        };
        for frame in frames {
            // If the queue is full or the receiver is gone, the frame is lost. Sending never waits.
            let _lost = queue.try_send(frame).is_err();
        }
        wire.arrived.wake();
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        // A frame is dequeued and returned within a single poll, so dropping the future loses no frame.
        poll_fn(|context| {
            self.arrived.register(context.waker());
            let queues = self.queues.lock().unwrap();
            let turn = self.turn.fetch_add(1, Ordering::Relaxed);
            for lane in queues.iter() {
                for (from, queue) in lane.iter().cycle().skip(turn % lane.len()).take(lane.len()) {
                    if let Ok(frame) = queue.try_recv() {
                        return Poll::Ready(Some((*from, frame)));
                    }
                }
            }
            Poll::Pending
        })
        .await
    }
}

#[async_trait]
impl conformance::TestNetwork for Wires {
    async fn start(&self, server: ServerId) -> Box<dyn Transport> {
        Box::new(self.join(server))
    }

    async fn pause(&self) {
        std::thread::yield_now();
    }
}

async fn run(clock: Arc<dyn Clock>, pool: ThreadPool) -> Result<()> {
    conformance::check(&Wires::default()).await?;
    println!("the transport passes the conformance suite");

    let wires = Wires::default();
    let mut nodes = Vec::new();
    for server in SERVERS {
        let config = PeerConfig::new(ClusterId::new(1), server, Ensemble::majority(SERVERS), entropy()?);
        let (transport, storage) = (Arc::new(wires.join(server)), Arc::new(MemoryStorage::new()));
        let (node, driver) = Node::start(config.into(), transport, storage, clock.clone())?;
        pool.spawn_ok(async move { driver.await.unwrap_or_else(|error| eprintln!("{error}")) });
        nodes.push(node);
    }
    let (client, driver) = Client::new(&nodes, clock, ClientOptions::new(entropy()?))?;
    pool.spawn_ok(driver);
    client.create("/count", "0").await?;
    for count in 1..=500 {
        client.set("/count", count.to_string()).await?;
    }
    let found = client.get("/count").linearizable().await?;
    let sent = wires.sent.load(Ordering::Relaxed);
    println!("500 writes: the value is {:?}, the version {}", found.bytes(), found.stat.version);
    println!("of {sent} frames, about {0} were lost, {0} duplicated and {0} delayed", sent / 100);
    Ok(client.close().await?)
}

fn main() -> Result<()> {
    block_on(run(Arc::new(SystemClock::new()?), ThreadPool::new()?))
}
