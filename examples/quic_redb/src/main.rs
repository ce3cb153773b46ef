//! A drill with real processes on QUIC and redb: kills, a wipe, a new member, a snapshot of 100 MB and a restore. After each, every
//! server must have every acknowledged write. First it compares the rate of writes with that of TCP and files.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, fs};

use futures::future::try_join_all;
use quic_redb::storage::RedbStorage;
use quic_redb::transport::QuicTransport;
use quic_redb::{Result, tls};
use quorate::backup::{FoundingOptions, rescue_from, restore_into};
use quorate::peer::{Limits, MemberChange};
use quorate::storage::Storage as _;
use quorate::{Client, Server, ServerId};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

const OWN: &str = "QUIC and redb";
const USUAL: &str = "TCP and files";

#[tokio::main]
async fn main() -> Result<()> {
    match &*Vec::from_iter(env::args().skip(1)) {
        [] => timeout(Duration::from_secs(900), drill()).await?,
        [parts, dir, id, addresses @ ..] => serve(parts, Path::new(dir), id.parse()?, addresses).await,
        _ => Err("run this without arguments".into()),
    }
}

async fn serve(parts: &str, dir: &Path, id: u64, addresses: &[String]) -> Result<()> {
    let builder = Server::builder(dir.join(id.to_string())).members(id, (1..).zip(addresses));
    let mut builder = builder
        .secret(fs::read(dir.join("secret"))?)
        .limits(Limits { snapshot_len: 64 << 20, ..Limits::default() });
    if parts == OWN {
        let (server, address, file) =
            (ServerId::new(id), addresses[id as usize - 1].parse()?, database(dir, id));
        let transport = QuicTransport::start(server, tls::endpoint(dir, server, address)?);
        // The servers use the UDP port, and their clients the TCP port with the same number.
        builder = builder
            .transport(Arc::new(transport))
            .listen(address)
            .open_storage(move |_, _| RedbStorage::open(file.clone()));
    }
    Err(builder.start().await?.stopped().await.into())
}

fn database(dir: &Path, id: u64) -> PathBuf {
    dir.join(format!("{id}.redb"))
}

struct Cluster {
    processes: BTreeMap<u64, Child>,
    parts: &'static str,
    dir: TempDir,
    secret: [u8; 32],
    addresses: Vec<String>,
    acknowledged: BTreeSet<String>,
}

impl Cluster {
    fn of_three(parts: &'static str) -> Result<Self> {
        let (dir, secret) = (TempDir::new()?, quorate::node::entropy()?);
        tls::issue(dir.path(), 4)?;
        fs::write(dir.path().join("secret"), secret)?;
        let addresses = vec![free_address()?, free_address()?, free_address()?];
        let mut cluster =
            Self { processes: BTreeMap::new(), parts, dir, secret, addresses, acknowledged: BTreeSet::new() };
        cluster.start(&[1, 2, 3])?;
        Ok(cluster)
    }

    fn start(&mut self, ids: &[u64]) -> Result<()> {
        for id in ids {
            let mut command = Command::new(env::current_exe()?);
            command.arg(self.parts).arg(self.dir.path()).arg(id.to_string()).args(&self.addresses);
            self.processes.insert(*id, command.kill_on_drop(true).spawn()?);
        }
        Ok(())
    }

    async fn kill(&mut self, ids: &[u64]) -> Result<()> {
        for id in ids {
            self.processes.remove(id).ok_or("it does not run")?.kill().await?;
        }
        Ok(())
    }

    async fn client(&self) -> Result<Client> {
        Ok(Client::builder(self.addresses.join(",")).secret(self.secret).await?)
    }

    /// Returns the writes per second of 64 writers with 100 bytes each.
    async fn rate(&self) -> Result<u64> {
        let (client, began) = (self.client().await?, Instant::now());
        let writer = async |_| -> Result<u64> {
            let mut writes = 0;
            while began.elapsed() < Duration::from_secs(5) {
                client.set("/", [0; 100]).await?;
                writes += 1;
            }
            Ok(writes)
        };
        Ok(try_join_all((0..64).map(writer)).await?.iter().sum::<u64>() / 5)
    }

    /// Writes before and during `event`, and then looks for all acknowledged writes on each server.
    async fn survive(&mut self, what: &str, event: impl AsyncFnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let (client, mut written) = (self.client().await?, Vec::new());
        let write = async {
            while let Ok(created) = client.create("/writes/n-", "").sequential().with_parents().await {
                written.push(created.path.name().to_owned());
            }
            std::future::pending().await
        };
        let event = async {
            sleep(Duration::from_millis(500)).await;
            event(self).await
        };
        tokio::select! { result = event => result?, () = write => {} }
        self.acknowledged.extend(written);
        for address in &self.addresses {
            let client = Client::builder(address).secret(self.secret).await?;
            let found = client
                .children("/writes")
                .linearizable()
                .await?
                .names
                .iter()
                .map(ToString::to_string)
                .collect();
            assert!(self.acknowledged.is_subset(&found), "after {what}, {address} lacks a write");
        }
        println!("after {what}, each server has all {} acknowledged writes", self.acknowledged.len());
        Ok(())
    }
}

fn free_address() -> Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}

async fn drill() -> Result<()> {
    for parts in [USUAL, OWN] {
        let rate = Cluster::of_three(parts)?.rate().await?;
        println!("{parts}: {rate} writes a second");
    }
    let mut cluster = Cluster::of_three(OWN)?;
    for ids in [&[3][..], &[2], &[1], &[1, 2, 3]] {
        cluster
            .survive(&format!("a kill of {ids:?}"), async |it| {
                it.kill(ids).await.and_then(|()| it.start(ids))
            })
            .await?;
    }
    // The later rounds push the first one out of the log.
    let (client, value) = (cluster.client().await?, vec![7; 1_000_000]);
    for number in 0..400 {
        client.put(format!("/large-{}", number % 100), &value).await?;
    }
    cluster.survive("a wipe", wipe).await?;
    cluster.survive("a new member", add_member).await?;
    cluster.survive("a restore", restore).await?;
    assert_eq!(cluster.client().await?.get("/large-99").await?.bytes(), value);
    Ok(())
}

async fn wipe(cluster: &mut Cluster) -> Result<()> {
    cluster.kill(&[1]).await?;
    fs::remove_file(database(cluster.dir.path(), 1))?;
    cluster.start(&[1])
}

async fn add_member(cluster: &mut Cluster) -> Result<()> {
    let (client, address) = (cluster.client().await?, free_address()?);
    cluster.addresses.push(address.clone());
    cluster.start(&[4])?;
    client.change_members(MemberChange::add(format!("server.4={address}:1:observer").parse()?)).await?;
    Ok(())
}

/// Rescues the newest data of the killed servers, deletes all of theirs, and restores it on one.
async fn restore(cluster: &mut Cluster) -> Result<()> {
    cluster.kill(&[1, 2, 3, 4]).await?;
    let (dir, mut backups) = (cluster.dir.path(), BTreeMap::new());
    let storage = RedbStorage::open(database(dir, 4)).await?;
    let snapshot = storage.recover().await?.snapshot.ok_or("the new member has got no snapshot")?;
    assert!(storage.read_snapshot(snapshot, 100_000_000, 1).await.is_ok(), "its snapshot has 100 MB");
    storage.close().await;
    for id in 1..=4 {
        let backup = dir.join(format!("{id}.backup"));
        let rescued = rescue_from(&RedbStorage::open(database(dir, id)).await?, &backup).await?;
        backups.insert((rescued.facts.epoch, rescued.facts.zxid), backup);
        fs::remove_file(database(dir, id))?;
    }
    let (_, newest) = backups.pop_last().ok_or("there is no backup")?;
    // The only clients were in the killed processes, so no old lock has to expire.
    let founding = FoundingOptions::default().session_max(Duration::ZERO);
    restore_into(newest, &RedbStorage::open(database(dir, 1)).await?, &founding).await?;
    cluster.addresses.pop();
    cluster.start(&[1, 2, 3])
}
