//! An embedded server of quorate, with a key-value machine.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use bench_harness::members::peer_addresses;
use bench_harness::process::processor_time;
use futures_util::future::try_join_all;
use quorate::client::MachineClient;
use quorate::machine::{Context, Machine};
use quorate::peer::{Limits, PeerEvent, Role};
use quorate::{Client, Server};
use quorate_zookeeper::{ServeOptions, Service};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

use crate::messages::{Call, KEYS, Settings, Status, TASKS, VALUE_LEN, paths};
use crate::options::System;

const MACHINE: &str = "map";

/// Each value has its own allocation, which is the slowest kind of state to clone.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Map(BTreeMap<u64, String>);

#[derive(Serialize, Deserialize)]
enum Command {
    Put(u64, String),
    Fill(Range<u64>),
}

impl Machine for Map {
    type Command = Command;
    type Reply = ();
    type Query = u64;
    type Answer = Option<String>;

    fn apply(&mut self, command: Command, _: &Context) {
        match command {
            Command::Put(key, value) => drop(self.0.insert(key, value)),
            Command::Fill(keys) => self.0.extend(keys.map(|key| (key, format!("{key:VALUE_LEN$}")))),
        }
    }

    fn query(&self, key: u64) -> Option<String> {
        self.0.get(&key).cloned()
    }
}

pub struct QuorateServer {
    server: Server,
    /// A session for each task. One client would keep only 256 calls in flight.
    clients: Vec<(Client, MachineClient<Map>)>,
    paths: Vec<String>,
    snapshots: Arc<AtomicU64>,
    _zookeeper: Service,
}

impl QuorateServer {
    pub async fn start(settings: &Settings) -> Result<Self> {
        let members = peer_addresses(&settings.members);
        let mut builder = Server::builder(&settings.dir).members(settings.own.id, members);
        builder = builder.machine::<Map>(MACHINE);
        if settings.system == System::SecondCopy {
            builder = builder.second_copies();
        }
        if settings.system == System::NoSnapshots {
            builder = builder.limits(Limits {
                snapshot_every: 1 << 40,
                snapshot_len: 1 << 50,
                ..Limits::default()
            });
        }
        let server = builder.start().await?;

        let snapshots = Arc::new(AtomicU64::new(0));
        let mut events = server.node().events();
        let saved = Arc::clone(&snapshots);
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                if matches!(event, PeerEvent::SnapshotSaved { .. }) {
                    saved.fetch_add(1, Ordering::Relaxed);
                }
            }
        });

        let listener = TcpListener::bind(settings.own.client_address()).await?;
        let (zookeeper, driver) = quorate_zookeeper::serve(server.node(), listener, ServeOptions::default())?;
        tokio::spawn(driver);

        let mut clients = Vec::new();
        for _ in 0..TASKS {
            let client = server.client()?;
            let map = client.machine::<Map>(MACHINE);
            // The answer shows that the session is open, and that the machine is in effect.
            map.query(0).await?;
            clients.push((client, map));
        }
        Ok(Self { server, clients, paths: paths(), snapshots, _zookeeper: zookeeper })
    }

    pub async fn status(&self) -> Result<Status> {
        let status = self.server.node().status().await?;
        Ok(Status {
            leads: matches!(status.role, Role::Leading),
            epoch: status.epoch.number().into(),
            snapshot: self.snapshots.load(Ordering::Relaxed),
            processor_time: processor_time()?,
        })
    }

    pub async fn write(&self, call: Call, task: usize, key: u64) -> Result<()> {
        let (client, map) = &self.clients[task];
        match call {
            Call::Put => map.send(Command::Put(key, "v".repeat(VALUE_LEN))).await?,
            Call::Set => drop(client.set(self.paths[key as usize].as_str(), [b'v'; VALUE_LEN]).await?),
        }
        Ok(())
    }

    pub async fn fill(&self, bytes: usize) -> Result<()> {
        const PER_COMMAND: u64 = 1_000;
        let (_, map) = &self.clients[0];
        for first in (KEYS..KEYS + (bytes / VALUE_LEN) as u64).step_by(PER_COMMAND as usize) {
            map.send(Command::Fill(first..first + PER_COMMAND)).await?;
        }
        Ok(())
    }

    pub async fn create_nodes(&self) -> Result<()> {
        let (client, _) = &self.clients[0];
        let create = async |path: &String| client.create(path.as_str(), [b'v'; VALUE_LEN]).await;
        try_join_all(self.paths.iter().map(create)).await?;
        Ok(())
    }
}
