//! Both conformance suites, and replicas with seeds.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use parking_lot::Mutex;
use quic_redb::storage::RedbStorage;
use quic_redb::transport::QuicTransport;
use quic_redb::{dial, streams, tls};
use quinn::Endpoint;
use quorate::storage::conformance::Harness;
use quorate::storage::{self, Storage};
use quorate::transport::conformance::TestNetwork;
use quorate::transport::{self, Transport};
use quorate::types::{LeadershipId, LogEntry, LogOp, WriteBatch};
use quorate::{Epoch, Server, ServerId, Zxid};
use redb::{BackendError, Database, StorageBackend};
use tempfile::TempDir;
use tokio::time::timeout;

/// The endpoints of four servers.
struct Loopback(Vec<Endpoint>);

impl Loopback {
    fn new() -> Self {
        let (dir, any_port) = (TempDir::new().unwrap(), "127.0.0.1:0".parse().unwrap());
        tls::issue(dir.path(), 4).unwrap();
        Self((1..=4).map(|id| tls::endpoint(dir.path(), ServerId::new(id), any_port).unwrap()).collect())
    }
}

#[async_trait::async_trait]
impl TestNetwork for Loopback {
    async fn start(&self, server: ServerId) -> Box<dyn Transport> {
        Box::new(QuicTransport::start(server, self.0[server.number() as usize - 1].clone()))
    }

    async fn pause(&self) {
        tokio::task::yield_now().await;
    }

    fn address(&self, server: ServerId) -> String {
        self.0[server.number() as usize - 1].local_addr().unwrap().to_string()
    }
}

#[tokio::test]
async fn quic_conforms() {
    transport::conformance::check(&Loopback::new()).await.unwrap();
}

#[tokio::test]
async fn server_is_reached_behind_an_address_of_another_family_and_a_silent_one() {
    let (network, server) = (Loopback::new(), ServerId::new(2));
    let _running = network.start(server).await;
    let [right, silent] = [1, 2].map(|index| network.0[index].local_addr().unwrap());
    let addresses = [(std::net::Ipv6Addr::LOCALHOST, right.port()).into(), silent, right];
    let connection = dial::connect_to_any(&network.0[0], addresses, &tls::name_of(server)).await.unwrap();
    assert_eq!(connection.remote_address(), right);
}

/// A file in memory that knows what is synced.
#[derive(Clone, Debug, Default)]
struct File(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    written: Vec<u8>,
    synced: Vec<u8>,
    is_failing: bool,
}

impl File {
    fn change(&self, change: impl FnOnce(&mut Contents)) -> Result<(), BackendError> {
        let mut contents = self.0.lock();
        (!contents.is_failing).then(|| change(&mut contents)).ok_or(io::Error::other("the disk fails").into())
    }
}

impl StorageBackend for File {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().written.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        out.copy_from_slice(&self.0.lock().written[offset as usize..][..out.len()]);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.change(|file| file.written.resize(len as usize, 0))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.change(|file| file.synced = file.written.clone())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.change(|file| file.written[offset as usize..][..data.len()].copy_from_slice(data))
    }
}

#[derive(Default)]
struct Disk(Mutex<File>);

impl Harness for Disk {
    fn open(&self) -> Box<dyn Storage> {
        Box::new(RedbStorage::new(Database::builder().create_with_backend(self.0.lock().clone()).unwrap()))
    }

    /// The open database keeps the old file, so what it syncs at its end is lost.
    fn cut_power_while_open(&self) -> bool {
        let synced = self.0.lock().0.lock().synced.clone();
        *self.0.lock() =
            File(Arc::new(Mutex::new(Contents { written: synced.clone(), synced, is_failing: false })));
        true
    }

    fn set_failing(&self, is_failing: bool) -> bool {
        self.0.lock().0.lock().is_failing = is_failing;
        true
    }
}

#[tokio::test]
async fn redb_conforms() {
    for outcome in storage::conformance::run(&|| Box::new(Disk::default())).await {
        assert_eq!(outcome.result, Ok(()), "{}", outcome.case);
    }
}

#[tokio::test]
async fn damage_to_the_last_commit_is_an_error_after_a_power_cut() {
    let (disk, epoch, payload) = (Disk::default(), Epoch::new(1), "acknowledged to the leader");
    let storage = disk.open();
    storage.recover().await.unwrap();
    let entry =
        LogEntry { zxid: Zxid::new(epoch, 1), leadership: LeadershipId::new(1), payload: payload.into() };
    for op in [LogOp::AcceptedEpoch(epoch), LogOp::CurrentEpoch(epoch), LogOp::Append(vec![entry])] {
        storage.write(WriteBatch { ops: vec![op] }).await.unwrap();
    }
    disk.cut_power_while_open();
    let file = disk.0.into_inner();
    let offset = file.0.lock().written.windows(payload.len()).position(|bytes| bytes == payload.as_bytes());
    file.write(offset.unwrap() as u64, b"A").unwrap();
    let reopen = async || -> quic_redb::Result<_> {
        Ok(RedbStorage::new(Database::builder().create_with_backend(file)?).recover().await?)
    };
    assert!(reopen().await.is_err());
}

#[tokio::test]
async fn replicas_with_seeds_run_on_quic_and_redb() {
    let (network, dir) = (Loopback::new(), TempDir::new().unwrap());
    let addresses = [1, 2, 3].map(|id| network.address(ServerId::new(id)));
    let (streams, _tasks): (Vec<_>, Vec<_>) = network.0.into_iter().map(streams::over_quic).unzip();
    let starts = streams.into_iter().zip(&addresses).enumerate().map(|(index, (streams, address))| {
        let dir = dir.path().join(index.to_string());
        let builder = Server::builder(&dir).address(address).seeds(&addresses).secret([7; 32]);
        let open = move |cluster, server| RedbStorage::open(dir.join(format!("{cluster}-{server}.redb")));
        builder.streams(streams).open_storage(open).start()
    });
    let servers = timeout(Duration::from_secs(120), try_join_all(starts)).await.unwrap().unwrap();
    servers[0].client().unwrap().put("/colour", "green").await.unwrap();
    assert_eq!(servers[2].client().unwrap().get("/colour").linearizable().await.unwrap().bytes(), "green");
}
