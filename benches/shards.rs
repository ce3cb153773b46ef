//! How long shards are without an owner in a rolling restart, and how long many shards take to spread over many members.
//!
//! Three replicas run in this process, with files and TLS over loopback.
#![allow(clippy::expect_used, clippy::indexing_slicing, reason = "a benchmark fails by panicking")]
#![expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]

use std::collections::BTreeMap;
use std::future::pending;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate::recipes::{Shard, Shards};
use quorate::{Client, Server};
use tokio::task::JoinHandle;

/// `cargo test` also runs this bench, in a debug build, as a short smoke test.
const IS_SMOKE_TEST: bool = cfg!(debug_assertions);
const ROUNDS: usize = if IS_SMOKE_TEST { 1 } else { 5 };
/// How many shards `rebalance` spreads, and over how many members.
const SHARDS: u32 = if IS_SMOKE_TEST { 100 } else { 10_000 };
const MEMBERS: usize = if IS_SMOKE_TEST { 4 } else { 100 };

/// Who works on which shard.
#[derive(Default)]
struct Board {
    owners: BTreeMap<u32, usize>,
    released: BTreeMap<u32, Instant>,
    longest_gap: Duration,
    moves: usize,
}

/// Marks a shard as released when it is dropped.
struct Working(Arc<Mutex<Board>>, u32);

impl Drop for Working {
    fn drop(&mut self) {
        let mut board = self.0.lock();
        board.owners.remove(&self.1);
        board.released.insert(self.1, Instant::now());
    }
}

struct Member {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Member {
    fn start(client: Client, path: &str, count: u32, number: usize, board: &Arc<Mutex<Board>>) -> Self {
        let shards = Shards::new(&client, path, count).expect("valid settings");
        let board = Arc::clone(board);
        let work = move |shard: Shard| {
            let working = Working(Arc::clone(&board), shard.number());
            let mut board = board.lock();
            assert_eq!(board.owners.insert(shard.number(), number), None, "a shard has two owners");
            if let Some(released) = board.released.remove(&shard.number()) {
                board.longest_gap = board.longest_gap.max(released.elapsed());
                board.moves += 1;
            }
            pending().map(move |()| drop(working))
        };
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            shards
                .serve_until(format!("member-{number}"), stopped.map(drop), work)
                .await
                .expect("a live session");
            client.close().await.expect("a live session");
        });
        Self { stop, task }
    }

    async fn stop(self) {
        drop(self.stop);
        self.task.await.expect("no panic");
    }
}

/// Waits until all shards are spread evenly over this many members.
async fn balanced(board: &Mutex<Board>, count: u32, members: usize) {
    let is_balanced = || {
        let mut counts = BTreeMap::new();
        let board = board.lock();
        for member in board.owners.values() {
            *counts.entry(member).or_insert(0) += 1;
        }
        let spread = counts.values().max().zip(counts.values().min()).map(|(most, least)| most - least);
        board.owners.len() == count as usize && counts.len() == members && spread <= Some(1)
    };
    while !is_balanced() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn start(dir: &Path, addresses: &[String], number: usize) -> Server {
    let builder = Server::builder(dir.join(number.to_string())).address(&addresses[number]).seeds(addresses);
    builder.secret([7; 32]).start().await.expect("a free directory and a free port")
}

async fn rolling_restart(dir: &Path, addresses: &[String], mut servers: Vec<Server>) -> Vec<Server> {
    let board = Arc::default();
    let member = |server: &Server, number| {
        Member::start(server.client().expect("valid options"), "/few", 256, number, &board)
    };
    let mut members: Vec<_> =
        servers.iter().zip(0..).map(|(server, number)| member(server, number)).collect();
    balanced(&board, 256, 3).await;
    let mut gaps = Vec::new();
    for _ in 0..ROUNDS {
        board.lock().longest_gap = Duration::ZERO;
        for number in 0..3 {
            members.remove(0).stop().await;
            servers.remove(0).stop().await;
            balanced(&board, 256, 2).await;
            let server = start(dir, addresses, number).await;
            members.push(member(&server, number));
            servers.push(server);
            balanced(&board, 256, 3).await;
        }
        gaps.push(board.lock().longest_gap);
    }
    gaps.sort_unstable();
    println!("256 shards, the longest time without an owner in each rolling restart: {gaps:.0?}");
    join_all(members.into_iter().map(Member::stop)).await;
    servers
}

async fn rebalance(servers: &[Server]) {
    let board = Arc::<Mutex<Board>>::default();
    let mut members = Vec::new();
    for wanted in [MEMBERS / 2, MEMBERS, MEMBERS + 1, MEMBERS] {
        let began = Instant::now();
        let moves = board.lock().moves;
        while members.len() < wanted {
            let client = servers[members.len() % 3].client().expect("valid options");
            members.push(Member::start(client, "/many", SHARDS, members.len(), &board));
        }
        join_all(members.drain(wanted..).map(Member::stop)).await;
        balanced(&board, SHARDS, wanted).await;
        let moves = board.lock().moves - moves;
        println!("{SHARDS} shards, to {wanted} members: {:.2?}, {moves} moves", began.elapsed());
    }
}

#[tokio::main]
async fn main() {
    let dir = std::env::temp_dir().join(format!("quorate-shards-{}", std::process::id()));
    let ports = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let addresses = ports.map(|port| port.local_addr().expect("a bound port").to_string());
    let servers = join_all((0..3).map(|number| start(&dir, &addresses, number))).await;
    let servers = rolling_restart(&dir, &addresses, servers).await;
    rebalance(&servers).await;
    std::fs::remove_dir_all(dir).expect("the data directory can be removed");
    // The members still run.
    std::process::exit(0);
}
