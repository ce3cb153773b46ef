//! Saves a machine of 100 MB on three servers under writes: `cargo bench --features tokio --bench machine`.
//!
//! The servers share this process and its disk. The state has a million entries, each with its own allocation, which is the
//! slowest kind to clone. The output shows the longest clone, the longest wait of a writer, and whether there was an election.

#![expect(clippy::disallowed_methods, reason = "this program measures real time")]

use std::collections::BTreeMap;
use std::error::Error;
use std::net::TcpListener;
use std::time::{Duration, Instant};
use std::{env, fs, process};

use futures::FutureExt as _;
use futures::future::try_join_all;
use quorate::Server;
use quorate::machine::{Context, Machine};
use quorate::peer::{Limits, PeerEvent};
use serde::{Deserialize, Serialize};

const ENTRIES: u64 = 1_000_000;
const VALUE_LEN: usize = 100;
const SNAPSHOTS: usize = 3;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Map(BTreeMap<u64, String>);

impl Machine for Map {
    /// Sets the keys of a range.
    type Command = (u64, u64);
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (from, to): (u64, u64), _: &Context) {
        self.0.extend((from..to).map(|key| (key, format!("{key:VALUE_LEN$}"))));
    }

    fn query(&self, (): ()) {}
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = env::temp_dir().join(format!("quorate-machine-{}", process::id()));
    let ports = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let address = |(id, port): (u64, TcpListener)| port.local_addr().map(|address| (id, address.to_string()));
    let members = (1..).zip(ports).map(address).collect::<Result<Vec<_>, _>>()?;
    let start = |id: u64| {
        let builder = Server::builder(dir.join(id.to_string())).members(id, members.clone());
        builder.limits(Limits { snapshot_every: 3_000, ..Limits::default() }).machine::<Map>("map").start()
    };
    let servers = try_join_all((1..=3).map(start)).await?;
    let first = servers.first().ok_or("no server")?;
    let map = first.client()?.machine::<Map>("map");
    for from in (0..ENTRIES).step_by(1_000) {
        map.send((from, from + 1_000)).await?;
    }
    let (epoch, mut events) = (first.node().status().await?.epoch, first.node().events());
    let (mut saved, mut longest_wait) = (Vec::new(), Duration::ZERO);
    while saved.len() < SNAPSHOTS {
        let began = Instant::now();
        map.send((0, 1)).await?;
        longest_wait = longest_wait.max(began.elapsed());
        if let Some(Some(PeerEvent::SnapshotSaved { bytes, .. })) = events.next().now_or_never() {
            saved.push(bytes / 1_000_000);
        }
    }
    let statuses = try_join_all(servers.iter().map(|server| server.node().machines())).await?;
    let longest_copy = statuses.iter().flatten().map(|status| status.longest_copy).max().unwrap_or_default();
    let elections = first.node().status().await?.epoch.number() - epoch.number();
    println!(
        "snapshots of {saved:?} MB: longest clone {longest_copy:.2?}, longest write {longest_wait:.2?}, {elections} elections"
    );
    for server in servers {
        server.stop().await;
    }
    Ok(fs::remove_dir_all(dir)?)
}
