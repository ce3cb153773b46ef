//! An embedded server of hiqlite, with one cache whose log is synced.

use std::time::Duration;

use anyhow::{Context as _, Result};
use bench_harness::members::{HOST, Member};
use bench_harness::process::processor_time;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hiqlite::{CacheVariants, Client, LogSync, Node, NodeConfig};
use tokio::time::sleep;

use crate::messages::{KEYS, Settings, Status};

/// hiqlite requires a secret. It only authenticates a new connection.
const SECRET: &str = "only for this bench";
/// The size of the values that fill the large state. With values of 100 bytes, that would take a million syncs.
const FILL_VALUE_LEN: usize = 10_000;
const FILL_IN_FLIGHT: usize = 16;
/// These retries outlast an election, which begins after at most three seconds.
const MAX_RETRIES: u64 = 300;
const RETRY_DELAY: Duration = Duration::from_millis(50);

#[derive(Debug)]
struct Map;

impl CacheVariants for Map {
    fn hiqlite_cache_index(&self) -> usize {
        0
    }

    fn hiqlite_cache_variants() -> &'static [(usize, &'static str)] {
        &[(0, "Map")]
    }
}

pub struct HiqliteServer(Client);

impl HiqliteServer {
    pub async fn start(settings: &Settings) -> Result<Self> {
        let node = |member: &Member| Node {
            id: member.id,
            addr_raft: member.peer_address(),
            addr_api: member.client_address(),
        };
        let config = NodeConfig {
            node_id: settings.own.id,
            nodes: settings.members.iter().map(node).collect(),
            listen_addr_api: HOST.into(),
            listen_addr_raft: HOST.into(),
            data_dir: settings.dir.to_str().context("TMPDIR must be UTF-8")?.to_owned().into(),
            wal_sync: LogSync::Immediate,
            cache_storage_disk: true,
            secret_raft: SECRET.into(),
            secret_api: SECRET.into(),
            ..NodeConfig::default()
        };
        let client = hiqlite::start_node_with_cache::<Map>(config).await?;
        client.wait_until_healthy_cache().await;
        Ok(Self(client))
    }

    pub async fn status(&self) -> Result<Status> {
        let metrics = self.0.metrics_cache().await?;
        Ok(Status {
            leads: metrics.current_leader == Some(metrics.id),
            epoch: metrics.current_term,
            snapshot: metrics.snapshot.map_or_default(|last| last.index),
            processor_time: processor_time()?,
        })
    }

    /// Writes a value, and returns the number of retries. hiqlite leaves those to the caller when its leader changes.
    pub async fn put(&self, key: u64, len: usize) -> Result<u64> {
        let mut retries = 0;
        while let Err(error) = self.0.put_bytes(Map, key.to_string(), vec![b'v'; len], None).await {
            if retries == MAX_RETRIES {
                return Err(error.into());
            }
            retries += 1;
            sleep(RETRY_DELAY).await;
        }
        Ok(retries)
    }

    pub async fn fill(&self, bytes: usize) -> Result<()> {
        let keys = stream::iter(KEYS..KEYS + (bytes / FILL_VALUE_LEN) as u64);
        let put = |key| async move { self.put(key, FILL_VALUE_LEN).await.map(drop) };
        keys.map(Ok).try_for_each_concurrent(FILL_IN_FLIGHT, put).await
    }
}
