//! Measures clients that connect over the network: `cargo bench --features tokio --bench remote_clients`.
//!
//! * The time per call of an embedded client and of a remote client of the same server. The main result is their ratio.
//! * The memory of 10,000 connected clients, in the server process and in the client process (Linux). Each process
//!   needs one open file per client, so run `ulimit -n 20000` first.
//! * How long it takes to hand a lock over while 100 clients want it.
//!
//! The servers' data is in the directory for temporary files. With `TMPDIR=/dev/shm`, the disk does not affect the figures.

#![expect(clippy::disallowed_methods, reason = "this program measures real time")]
#![expect(clippy::expect_used, clippy::indexing_slicing, reason = "a benchmark may panic on failure")]

use std::future::ready;
use std::io::{self, Read as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::slice::from_ref;
use std::time::{Duration, Instant};

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use quorate::Server;
use quorate::client::Client;
use quorate::recipes::Lock;
use quorate::remote::ConnectOptions;
use tokio::runtime::Runtime;

/// `cargo test` also runs this bench, in a debug build, as a short smoke test.
const IS_SMOKE_TEST: bool = cfg!(debug_assertions);
const ROUNDS: usize = if IS_SMOKE_TEST { 1 } else { 9 };
const ROUND: Duration = Duration::from_millis(if IS_SMOKE_TEST { 20 } else { 300 });
/// How many clients connect in total.
const CLIENTS: usize = if IS_SMOKE_TEST { 50 } else { 10_000 };
/// How many clients connect before the memory is measured, so that memory shared by all clients is not counted.
const FIRST: usize = CLIENTS / 10;
const CONTENDERS: usize = if IS_SMOKE_TEST { 5 } else { 100 };
const DATA: [u8; 100] = [7; 100];

fn main() {
    let runtime = Runtime::new().expect("the runtime starts");
    let arguments: Vec<String> = std::env::args().collect();
    if let [_, serve, dir, peer, clients] = arguments.as_slice()
        && serve == "serve"
    {
        let _server = runtime.block_on(start(Path::new(dir), 1, from_ref(peer), clients));
        // Serve until the parent process exits, which closes stdin.
        io::stdin().read_to_end(&mut Vec::new()).expect("stdin is readable");
        return;
    }
    let dir = std::env::temp_dir().join(format!("quorate-remote-clients-{}", std::process::id()));
    runtime.block_on(async {
        let peers = free_addresses(3);
        let clients = free_addresses(3);
        let servers = (1..).zip(&clients).map(|(number, clients)| start(&dir, number, &peers, clients));
        let servers = join_all(servers).await;
        compare(&servers[0], &clients[0]).await;
        hand_over(&clients.join(",")).await;
    });
    runtime.block_on(hold_many(&dir.join("alone")));
    std::fs::remove_dir_all(dir).expect("the data directory can be removed");
}

async fn start(dir: &Path, number: u64, peers: &[String], clients: &str) -> Server {
    let builder = Server::builder(dir.join(number.to_string())).members(number, (1..).zip(peers));
    builder.clients(clients).connections(20_000).start().await.expect("a free directory and free ports")
}

fn free_addresses(count: usize) -> Vec<String> {
    let listeners: Vec<_> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port")).collect();
    let address = |listener: &TcpListener| listener.local_addr().expect("a bound listener").to_string();
    listeners.iter().map(address).collect()
}

#[derive(Clone, Copy)]
enum Work {
    Read,
    Write,
}

/// Prints how long calls take through an embedded client and through a remote client. Both clients use the same server, and
/// take turns.
async fn compare(server: &Server, address: &str) {
    let embedded = server.client().expect("valid options");
    embedded.create("/work", DATA).await.expect("a quorum is up");
    let remote = Client::connect(address).await.expect("the server is reachable");
    println!("microseconds per call            embedded     remote   ratio");
    for (name, work, in_flight) in [
        ("read, one at a time", Work::Read, 1),
        ("read, 256 in flight", Work::Read, 256),
        ("write, one at a time", Work::Write, 1),
        ("write, 256 in flight", Work::Write, 256),
    ] {
        let (mut through_embedded, mut through_remote) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            through_embedded.push(per_call(&embedded, work, in_flight).await);
            through_remote.push(per_call(&remote, work, in_flight).await);
        }
        let [one, other] = [through_embedded, through_remote].map(median);
        println!("{name:28} {:12.1} {:10.1} {:7.2}", one * 1e6, other * 1e6, other / one);
    }
}

/// Repeats `work` for the duration of a round. Returns the seconds per call.
async fn per_call(client: &Client, work: Work, in_flight: usize) -> f64 {
    let started = Instant::now();
    let times = stream::repeat_with(|| started.elapsed()).take_while(|elapsed| ready(*elapsed < ROUND));
    let calls = times.map(async |_| match work {
        Work::Read => drop(client.get("/work").await.expect("the node exists")),
        Work::Write => drop(client.set("/work", DATA).await.expect("the node exists")),
    });
    let count = calls.buffer_unordered(in_flight).count().await;
    started.elapsed().as_secs_f64() / count as f64
}

/// Prints how long it takes until the next client holds a lock, compared with a single write.
async fn hand_over(servers: &str) {
    let connect = async || Client::connect(servers).await.expect("a server is reachable");
    let first = connect().await;
    let lock = Lock::new(&first, "/lock").expect("a valid path");
    let clients = join_all((0..CONTENDERS).map(|_| connect())).await;
    let (mut hand_overs, mut writes) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let held = lock.acquire().await.expect("a quorum is up");
        let waiting: Vec<_> = clients.iter().map(|client| tokio::spawn(hold_once(client.clone()))).collect();
        while first.children("/lock").await.expect("the lock exists").names.len() <= CONTENDERS {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let started = Instant::now();
        held.release().await.expect("a quorum is up");
        join_all(waiting).await;
        hand_overs.push(started.elapsed().as_secs_f64() / CONTENDERS as f64);
        writes.push(per_call(&first, Work::Write, 1).await);
    }
    let [hand_over, write] = [hand_overs, writes].map(median);
    println!(
        "a lock with {CONTENDERS} contenders: {:.0} µs per hand-over, {:.1} times a write",
        hand_over * 1e6,
        hand_over / write
    );
}

async fn hold_once(client: Client) {
    let lock = Lock::new(&client, "/lock").expect("a valid path");
    lock.acquire().await.expect("a quorum is up").release().await.expect("a quorum is up");
}

/// Prints the memory that connected clients need. The server runs in a separate process.
async fn hold_many(dir: &Path) {
    let [peer, address] = <[String; 2]>::try_from(free_addresses(2)).expect("two addresses");
    let mut server = serve(dir.to_owned(), &peer, &address);
    let connect = async |_| {
        let mut options = ConnectOptions::new().expect("the system provides random numbers");
        options.client.session_timeout = Duration::from_secs(40);
        Client::connect_with(&address, options).await.expect("the server is reachable")
    };
    let mut clients: Vec<_> = stream::iter(0..FIRST).map(connect).buffer_unordered(50).collect().await;
    let processes = [server.id(), std::process::id()];
    let before = processes.map(resident);
    let started = Instant::now();
    let more: Vec<_> = stream::iter(FIRST..CLIENTS).map(connect).buffer_unordered(50).collect().await;
    let took = started.elapsed();
    let [of_server, of_client] =
        [0, 1].map(|at| resident(processes[at]).saturating_sub(before[at]) / (CLIENTS - FIRST) as u64);
    clients.extend(more);
    println!(
        "{} more clients connected in {:.1} s: {of_server} bytes each in the server, {of_client} in the clients' process",
        CLIENTS - FIRST,
        took.as_secs_f64()
    );
    // Check that the server still answers every client.
    join_all(clients.iter().map(async |client| client.sync().await.expect("the client is served"))).await;
    server.kill().expect("a running server");
    server.wait().expect("a running server");
}

/// Starts this program as a server.
fn serve(dir: PathBuf, peer: &str, clients: &str) -> Child {
    let program = std::env::current_exe().expect("the path of this program is known");
    let mut command = Command::new(program);
    command.arg("serve").arg(dir).args([peer, clients]).stdin(Stdio::piped());
    command.spawn().expect("the server process starts")
}

/// Returns the resident memory of a process in bytes.
fn resident(process: u32) -> u64 {
    let pages = std::fs::read_to_string(format!("/proc/{process}/statm")).expect("/proc exists (Linux only)");
    pages.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok()).expect("statm has a page count")
        * 4096
}

fn median(mut times: Vec<f64>) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}
