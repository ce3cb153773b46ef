//! Times the binary's commands and the admin routes, on trees of several sizes.

use std::fs::File;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bench_harness::rounds::median;
use bench_harness::table::{print_head, print_row, with_commas};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate::Client;
use quorate::recipes::{Lock, Queue};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::data::SMALL;
use crate::options::Options;
use crate::servers::ConfiguredServers;

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A command line, or the path of a route. `load` reads what `dump` has printed.
const TOOLS: [&str; 22] = [
    "status CONFIG",
    "check CONFIG",
    "members CONFIG",
    "top CONFIG",
    "backup CONFIG FILE",
    "dump --server SERVER /queue",
    "load --server SERVER",
    "lock --server SERVER /lock",
    "shell -server SERVER ls /queue/entries",
    "shell -server SERVER ls -R /queue",
    "shell -server SERVER get /lock",
    "/",
    "/metrics",
    "/health/ready",
    "/api/overview",
    "/api/facts",
    "/api/work",
    "/api/tree?path=/queue/entries",
    "/api/largest?path=/queue",
    "/api/tree?path=/lock",
    "/commands/mntr",
    "/commands/dump",
];

pub async fn run(options: &Options) -> Result<()> {
    let mut columns = Vec::new();
    for &nodes in &options.nodes {
        columns.push(
            measure(options, nodes)
                .await
                .with_context(|| format!("cannot measure the tools on {nodes} nodes"))?,
        );
    }
    let mut rows: Vec<(_, Vec<_>)> = TOOLS
        .iter()
        .enumerate()
        .map(|(index, tool)| (tool, columns.iter().map(|times| times[index]).collect()))
        .collect();
    rows.sort_by(|(_, one), (_, other)| other[other.len() - 1].total_cmp(&one[one.len() - 1]));
    let heads = options.nodes.iter().map(|nodes| format!("{} nodes", with_commas((*nodes).into())));
    print_head("milliseconds", heads);
    for (tool, times) in rows {
        print_row(&format!("`{tool}`"), times.iter().map(|time| format!("{time:.1}")));
    }
    Ok(())
}

/// Returns the milliseconds of each tool, on a queue with `nodes` delayed items.
async fn measure(options: &Options, nodes: u32) -> Result<Vec<f64>> {
    let server = || {
        let mut command = Command::new(&options.program);
        command.arg("server");
        command
    };
    let servers = ConfiguredServers::start(server, "4lw.commands.whitelist=srvr\n")?;
    let client = timeout(START_TIMEOUT, Client::connect(&servers.addresses[0]).into_future()).await??;
    let queue = Queue::new(&client, "/queue")?.with_delay(Duration::from_secs(3_600));
    stream::iter(0..nodes).map(|_| queue.put(SMALL)).buffer_unordered(200).try_collect::<()>().await?;
    let _held = Lock::new(&client, "/lock")?.acquire().await?;
    let mut medians = Vec::new();
    for tool in TOOLS {
        let mut times = Vec::new();
        for _ in 0..options.rounds {
            let began = Instant::now();
            let used = if tool.starts_with('/') {
                get(&servers.admin, tool).await
            } else {
                execute(options, &servers, tool).await
            };
            used.with_context(|| format!("`{tool}` has failed"))?;
            times.push(began.elapsed().as_secs_f64() * 1e3);
        }
        medians.push(median(times));
    }
    ensure!(queue.len().await? == nodes as usize, "the tools have changed the queue's length");
    Ok(medians)
}

async fn execute(options: &Options, servers: &ConfiguredServers, line: &str) -> Result<()> {
    let mut command = tokio::process::Command::new(&options.program);
    let dump = servers.dir.path().join("dump");
    for word in line.split(' ') {
        match word {
            "CONFIG" => command.arg(&servers.config),
            "SERVER" => command.arg(&servers.addresses[0]),
            "FILE" => command.arg(servers.dir.path().join("backup")),
            "dump" => command.arg(word).stdout(File::create(&dump)?),
            "load" => command.arg(word).stdin(File::open(&dump)?),
            word => command.arg(word),
        };
    }
    if !line.starts_with("dump") {
        command.stdout(Stdio::null());
    }
    let output = command.stderr(Stdio::piped()).kill_on_drop(true).spawn()?.wait_with_output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

async fn get(address: &str, path: &str) -> Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    let mut response = String::new();
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes())
        .await?;
    stream.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
    Ok(())
}
