//! A whole server with one voter, on one thread and in simulated time.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate::client::{ClientError, ClientOptions};
use quorate::node::{Clock, NodeConfig, Sleep};
use quorate::peer::{Ensemble, PeerConfig};
use quorate::storage::fs::{FileSystem, OsFileSystem};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage};
use quorate::transport::Hub;
use quorate::types::{Identity, WallTime};
use quorate::{Client, ClusterId, Node, Now, ServerId, Time};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep_until, timeout};

pub(crate) const CLUSTER: ClusterId = ClusterId::new(1);
pub(crate) const SERVER: ServerId = ServerId::new(1);

/// The wall time at which a server starts, in 2027.
pub(crate) const START: WallTime = WallTime::from_millis(1_800_000_000_000);

/// How long a server may take for all its work, in simulated time.
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) type Failure = Box<dyn Error>;

/// Starts a server, and runs `work` once it serves. Returns an error if the server stops, or if `work` fails or does not end.
///
/// Everything runs in one task, so that each panic reaches the caller.
pub(crate) fn with_server<T>(
    storage: impl Storage + 'static,
    snapshot_every: u64,
    work: impl AsyncFnOnce(&Node) -> Result<T, Failure>,
) -> Result<T, Failure> {
    Builder::new_current_thread().enable_time().start_paused(true).build()?.block_on(async {
        let mut config =
            NodeConfig::from(PeerConfig::new(CLUSTER, SERVER, Ensemble::majority([SERVER]), [7; 32]));
        config.peer.limits.snapshot_every = snapshot_every;
        let hub = Hub::new(CLUSTER);
        let clock = Arc::new(SimulatedClock(Instant::now()));
        let (node, driver) = Node::start(config, Arc::new(hub.join(SERVER)), Arc::new(storage), clock)?;
        let work = async {
            node.until(|status| status.serving).await?;
            work(&node).await
        };
        tokio::select! {
            biased;
            ended = driver => Err(format!("the server has stopped: {ended:?}").into()),
            result = timeout(PATIENCE, work) => result?,
        }
    })
}

/// Starts a server on a data directory, and uses it.
pub(crate) fn serve_directory(dir: &Path) -> Result<(), Failure> {
    with_server(FileStorage::open_inline(directory(dir), options())?, 4, async |node| exercise(node, 6).await)
}

/// Reads this many nodes as the superuser, and tries to change them. Only refusals of the latter are allowed.
pub(crate) async fn exercise(node: &Node, nodes: usize) -> Result<(), Failure> {
    let options =
        ClientOptions { identities: vec![Identity::new("super", "")], ..ClientOptions::new([1; 32]) };
    let (client, driver) = Client::new([node], node.clock(), options)?;
    let work = async {
        let mut paths = vec![String::new()];
        for _ in 0..nodes {
            let Some(parent) = paths.pop() else { break };
            let path = if parent.is_empty() { "/" } else { &parent };
            let visited = async {
                let children = client.children(path).await?.names;
                paths.extend(children.iter().map(|name| format!("{parent}/{name}")));
                client.get(path).await?;
                client.set(path, "new").await?;
                client.create(format!("{parent}/new-"), "").sequential().await
            };
            if let Err(error) = visited.await
                && !matches!(error, ClientError::Refused(_) | ClientError::TooLarge { .. })
            {
                return Err(error.into());
            }
        }
        Ok(client.close().await?)
    };
    tokio::select! {
        biased;
        result = work => result,
        () = async { driver.await; std::future::pending().await } => unreachable!(),
    }
}

pub(crate) fn directory(dir: &Path) -> Arc<dyn FileSystem> {
    Arc::new(OsFileSystem::new(dir).expect("the directory can be created"))
}

pub(crate) fn options() -> FileStorageOptions {
    FileStorageOptions {
        reserve: 0,
        preallocate: 512,
        ..FileStorageOptions::new(CLUSTER, SERVER, IfEmpty::Refuse)
    }
}

/// The paused clock of tokio, which jumps to the next timer when nothing else can run.
struct SimulatedClock(Instant);

impl Clock for SimulatedClock {
    fn now(&self) -> Now {
        let elapsed = self.0.elapsed();
        let wall = WallTime::from_millis(START.as_millis() + elapsed.as_millis() as i64);
        Now { time: Time::from_micros(elapsed.as_micros() as u64), wall }
    }

    fn sleep_until(&self, deadline: Time) -> Sleep {
        Box::pin(sleep_until(self.0 + deadline.since(Time::ZERO)))
    }
}

#[test]
fn single_voter_with_the_largest_epoch_stops() {
    use quorate::types::{Epoch, LogOp, WriteBatch};

    let storage = quorate::storage::MemoryStorage::new();
    let ops = vec![LogOp::AcceptedEpoch(Epoch::new(u32::MAX))];
    futures::executor::block_on(storage.write(WriteBatch { ops })).expect("the memory has space");
    let failure = with_server(storage, 4, async |_| Ok(())).expect_err("no epoch is left");
    assert!(failure.to_string().contains("EpochsExhausted"), "{failure}");
}
