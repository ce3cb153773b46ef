//! One process: a server, and a user who increments a counter under a lock.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;
use std::{fs, io, process, thread};

use futures::executor::{ThreadPool, block_on};
use quorate::client::{Client, ClientOptions};
use quorate::node::{Clock, Connector, SystemClock, entropy};
use quorate::peer::{Ensemble, MemberChange, PeerConfig};
use quorate::recipes::Lock;
use quorate::types::Identity;
use quorate::{ClusterId, ErrorCode, ExpectedVersion, ServerId};

use crate::Result;
use crate::connector::LocalConnector;
use crate::journal::{Journal, sync_dir};
use crate::network::Network;
use crate::server::{MAX_EVENTS, Server};

/// Runs the server `id` of `members`, with its data below `dir`.
pub fn run(dir: &Path, id: ServerId, members: Ensemble) -> Result<!> {
    tracing_subscriber::fmt().init();
    let address = members.address(id).ok_or("the members do not list this server")?.quorum.to_string();
    let mut config = PeerConfig::new(ClusterId::new(1), id, members, entropy()?);
    // An empty journal may have been wiped. With this, a server votes with it only if all members are empty.
    config.set_founds_when_all_are_new(true);
    // Far more often than by default, so that a short run has snapshots.
    config.limits.snapshot_every = 100;
    config.limits.log_window = 100;

    let own_dir = dir.join(format!("server-{id}"));
    fs::create_dir_all(&own_dir)?;
    sync_dir(dir)?;
    let (events, inbox) = sync_channel(4 * MAX_EVENTS);
    let pool = ThreadPool::new()?;
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new()?);
    let connector = LocalConnector {
        events: events.clone(),
        pool: pool.clone(),
        request_limit: config.limits.requests_per_client,
        last_client: 0.into(),
    };
    let sessions = Sessions { connector: Arc::new(connector), clock: Arc::clone(&clock), pool: pool.clone() };
    let counting = sessions.clone();
    thread::spawn(move || count_in_each_session(&counting));
    thread::spawn(move || add_members(&sessions));

    let network = Network::listen(id, address.parse()?, events.clone())?;
    let storage = Arc::new(Journal::new(own_dir));
    Server { storage, network, clock, pool, events, clients: BTreeMap::new() }.run(config, &inbox)
}

/// Opens sessions with the server of this process.
#[derive(Clone)]
struct Sessions {
    connector: Arc<dyn Connector>,
    clock: Arc<dyn Clock>,
    pool: ThreadPool,
}

impl Sessions {
    fn open(&self, identities: Vec<Identity>) -> Result<Client> {
        let mut options = ClientOptions::new(entropy()?);
        options.session_timeout = Duration::from_secs(2);
        options.identities = identities;
        let (client, driver) = Client::new([Arc::clone(&self.connector)], Arc::clone(&self.clock), options)?;
        self.pool.spawn_ok(driver);
        Ok(client)
    }
}

fn count_in_each_session(sessions: &Sessions) {
    loop {
        let Err(error) = block_on(count(sessions));
        tracing::warn!(error, "counting failed, and begins again in a new session");
    }
}

/// Prints each value once it is acknowledged. If such a write were lost, a value would be printed twice.
async fn count(sessions: &Sessions) -> Result<!> {
    let client = sessions.open(Vec::new())?;
    if let Err(error) = client.create("/counter", "0").await
        && !error.is(ErrorCode::NodeExists)
    {
        return Err(error.into());
    }
    let lock = Lock::new(&client, "/lock")?;
    loop {
        let guard = lock.acquire().await?;
        let value = str::from_utf8(&client.get("/counter").await?.bytes())?.parse::<u64>()? + 1;
        // This fails if the lock was lost meanwhile.
        guard.write(|multi| multi.set("/counter", value.to_string(), ExpectedVersion::Any)).await?;
        println!("counted {value}");
        guard.release().await?;
        sessions.clock.sleep_until(sessions.clock.now().time + Duration::from_millis(20)).await;
    }
}

/// Adds the server on each line of the standard input, such as `server.4=127.0.0.1:7004:7004`. Ends the process at the end of the input.
fn add_members(sessions: &Sessions) {
    for line in io::stdin().lines().map_while(io::Result::ok) {
        match block_on(add_member(sessions, &line)) {
            Ok(members) => println!("the ensemble has {} members", members.members().count()),
            Err(error) => println!("the server was not added: {error}"),
        }
    }
    process::exit(0);
}

async fn add_member(sessions: &Sessions, line: &str) -> Result<Ensemble> {
    let change = MemberChange::add(line.parse()?);
    // Only the superuser may change the members.
    let client = sessions.open(vec![Identity::new("super", "")])?;
    Ok(client.change_members(change).await?)
}
