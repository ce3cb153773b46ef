//! All coordination of the service, from the start of its server to its shutdown. The tests run this file in the simulator.

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use futures::FutureExt as _;
use quorate::recipes::{Config, Leadership, Shard, Shards, Term};
use quorate::{Client, Server};
use quorate_admin::AdminService;
use tokio::time::sleep;

pub type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

pub const SHARDS: u32 = 12;

/// How long a replica that stops tries to hand over its shards. Without a quorum, it cannot.
const HANDOVER: Duration = Duration::from_secs(2);

/// The settings of a replica. On separate machines, only `address` and `zone` differ.
pub struct Replica {
    pub dir: PathBuf,
    pub address: String,
    pub seeds: Vec<String>,
    pub secret: String,
    /// Where it accepts clients in other processes.
    pub clients: String,
    /// The zone of its machine. The votes are spread over the zones.
    pub zone: Option<String>,
    /// A backup from which a new ensemble is founded, after the old one has lost its majority.
    pub backup: Option<PathBuf>,
}

#[derive(Clone, Copy)]
pub enum Stop {
    ForRestart,
    ForGood,
}

/// The work of the service. `pause` is its live configuration: the milliseconds between two jobs.
pub trait App: Sync {
    /// Runs while this replica owns the shard.
    fn work(&self, client: &Client, shard: Shard, pause: &Config<u64>) -> impl Future<Output = ()> + Send;

    /// Runs in one replica at a time.
    fn schedule(&self, term: Term, pause: &Config<u64>) -> impl Future<Output = ()> + Send;
}

/// Runs a replica until `stop` completes. Meanwhile `admin` has its readiness and its metrics.
pub async fn run(
    replica: &Replica,
    admin: &AdminService,
    app: &impl App,
    stop: impl Future<Output = Stop>,
) -> Result {
    let stop = &stop.shared();
    // The same call at every start: the first one, a restart, after the loss of the disk, and for an added replica.
    let mut builder = Server::builder(&replica.dir)
        .address(&replica.address)
        .seeds(&replica.seeds)
        .voters(3)
        .secret(&replica.secret)
        // Anyone who can reach this port can change the data. Workers that have the secret do not need it.
        .open_clients(&replica.clients)
        .session_timeout(Duration::from_secs(2))
        .monitor(admin.monitor());
    if let Some(zone) = &replica.zone {
        builder = builder.zone(zone);
    }
    if let Some(backup) = &replica.backup {
        builder = builder.found_from(backup);
    }
    let server = tokio::select! {
        biased;
        started = builder.start() => started?,
        // The start may wait long for the other replicas. It is safe to drop it.
        _ = stop.clone() => return Ok(()),
    };
    // If the session expires, this runs again with a new one.
    let coordination = server.coordinate(|client| async move {
        let pause = Config::follow(&client, "/app/pause", 200).await?;
        let shards = Shards::new(&client, "/app/shards", SHARDS)?;
        let scheduler = Leadership::new(&client, "/app/scheduler")?.named(&replica.address);
        let work = |shard| app.work(&client, shard, &pause);
        tokio::select! {
            biased;
            // At `stop`, this hands the shards over and returns.
            served = shards.serve_until(&replica.address, stop.clone().map(drop), work) => served,
            scheduled = scheduler.lead(|term| app.schedule(term, &pause)) => scheduled,
        }
    });
    tokio::select! {
        biased;
        ended = coordination => ended??,
        () = stop.clone().then(|_| sleep(HANDOVER)) => {}
    }
    match stop.clone().await {
        Stop::ForRestart => server.stop().await,
        Stop::ForGood => server.leave().await?,
    }
    Ok(())
}
