//! Measures the memory of 10,000 remote clients, in the server's process and in their own (Linux):
//! `cargo bench --features tokio --bench remote_clients`. Each process needs one open file per client, so run `ulimit -n 20000` first.

#![expect(clippy::disallowed_methods, reason = "this program measures real time")]
#![expect(clippy::expect_used, clippy::indexing_slicing, reason = "a benchmark may panic on failure")]

use std::io::{self, Read as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use quorate::Server;
use quorate::client::Client;
use quorate::remote::ConnectOptions;
use tokio::runtime::Runtime;

/// `cargo test` also runs this bench, in a debug build, as a short smoke test.
const IS_SMOKE_TEST: bool = cfg!(debug_assertions);
/// How many clients connect in total.
const CLIENTS: usize = if IS_SMOKE_TEST { 50 } else { 10_000 };
/// How many clients connect before the memory is measured, so that memory shared by all clients is not counted.
const FIRST: usize = CLIENTS / 10;

fn main() {
    let runtime = Runtime::new().expect("the runtime starts");
    let arguments: Vec<String> = std::env::args().collect();
    if let [_, serve, dir, peer, clients] = arguments.as_slice()
        && serve == "serve"
    {
        let _server = runtime.block_on(start(Path::new(dir), peer, clients));
        // Serve until the parent process exits, which closes stdin.
        io::stdin().read_to_end(&mut Vec::new()).expect("stdin is readable");
        return;
    }
    let dir = std::env::temp_dir().join(format!("quorate-remote-clients-{}", std::process::id()));
    runtime.block_on(hold_many(&dir));
    std::fs::remove_dir_all(dir).expect("the data directory can be removed");
}

async fn start(dir: &Path, peer: &str, clients: &str) -> Server {
    let builder = Server::builder(dir).members(1, [(1, peer)]);
    builder.clients(clients).connections(20_000).start().await.expect("a free directory and free ports")
}

fn free_addresses(count: usize) -> Vec<String> {
    let listeners: Vec<_> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port")).collect();
    let address = |listener: &TcpListener| listener.local_addr().expect("a bound listener").to_string();
    listeners.iter().map(address).collect()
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
