//! The main use case: three servers in one process, with file storage, and a timeline of what they do.
//!
//! `cargo run --example embedded_quorum` uses a temporary directory. With `-- --dir D` the data stays in D,
//! and a second run finds it.

use std::{error::Error, fmt::Display, path::PathBuf, sync::Arc};

use futures::StreamExt as _;
use futures::executor::{ThreadPool, block_on};
use futures::future::{join, join_all, try_join_all};
use quorate::client::{Client, ClientOptions};
use quorate::node::{Clock, Node, SystemClock, entropy};
use quorate::peer::{Ensemble, PeerConfig, PeerEvent};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty};
use quorate::transport::Hub;
use quorate::{ClusterId, ServerId};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The resources that the three servers share.
struct Demo {
    dir: PathBuf,
    hub: Hub,
    clock: Arc<dyn Clock>,
    pool: ThreadPool,
}

impl Demo {
    /// Prints a line with the time and the server's id. The example's own messages have no id.
    fn log(&self, server: impl Display, line: impl Display) {
        println!("{:7.3}s {server:>2}  {line}", self.clock.now().time.as_micros() as f64 / 1e6);
    }

    /// Prints a server's election, synchronisation and role events. Ignores all other events.
    fn log_event(&self, server: ServerId, event: &PeerEvent) {
        use PeerEvent::{Elected, LearnerSync, RoleChanged, RolledBack, Serving, VoteChanged};
        let line = match event {
            VoteChanged { candidate, epoch, zxid, proposed_by } => {
                format!("votes for {candidate} (epoch {epoch}, zxid {zxid}), proposed by {proposed_by}")
            }
            Elected { leader, round } => format!("a quorum votes for {leader} (round {round})"),
            RoleChanged { role, reason, .. } => format!("now {role:?}: {reason}"),
            LearnerSync { learner, mode } => format!("synchronises {learner}: {mode}"),
            RolledBack { from, to } => format!("ROLLS BACK uncommitted writes: from {from} to {to}"),
            Serving { epoch } => format!("serves clients, epoch {epoch}"),
            _ => return,
        };
        self.log(server, line);
    }

    fn data(&self, id: ServerId) -> (PathBuf, FileStorageOptions) {
        (self.dir.join(id.to_string()), FileStorageOptions::new(self.hub.cluster(), id, IfEmpty::Refuse))
    }

    fn start(self: &Arc<Self>, server: ServerId) -> Result<Node> {
        let ensemble = Ensemble::majority([1, 2, 3].map(ServerId::new));
        let config = PeerConfig::new(self.hub.cluster(), server, ensemble, entropy()?);
        let (dir, options) = self.data(server);
        let (transport, storage) = (self.hub.join(server), FileStorage::open(dir, options)?);
        let (node, driver) =
            Node::start(config.into(), Arc::new(transport), Arc::new(storage), self.clock.clone())?;
        let (demo, events) = (self.clone(), node.events());
        self.pool.spawn_ok(async move {
            let (end, ()) = join(driver, events.map(|event| demo.log_event(server, &event)).collect()).await;
            let result = end.as_ref().map_or_else(|error| format!("FAILED: {error}"), |()| "stopped".into());
            demo.log(server, result);
            end.unwrap_or_else(|_| std::process::exit(1));
        });
        Ok(node)
    }

    /// Starts a client of these servers. It connects to the first one that serves clients.
    fn client(&self, servers: &[Node]) -> Result<Client> {
        let (client, driver) = Client::new(servers, self.clock.clone(), ClientOptions::new(entropy()?))?;
        self.pool.spawn_ok(driver);
        Ok(client)
    }
}

async fn run(demo: &Arc<Demo>) -> Result<()> {
    let log = |line: &str| demo.log("", line);
    log("== three servers elect: the newest epoch wins, then the largest zxid, then the largest ID ==");
    let servers = [1, 2, 3].map(ServerId::new);
    if !demo.data(servers[0]).0.exists() {
        let mut data = servers.into_iter().map(|server| demo.data(server));
        data.try_for_each(|(dir, options)| FileStorage::format(dir, &options))?;
    }
    let mut nodes = [demo.start(servers[0])?, demo.start(servers[1])?, demo.start(servers[2])?];
    demo.client(&nodes[..1])?.connected().await?;
    let old = nodes[0].status().await?.leader.ok_or("a server that serves clients knows the leader")?;
    nodes.sort_by_key(|node| node.server() != old); // The leader first.
    log("== a client writes through a follower ==");
    let client = demo.client(&nodes[1..2])?;
    if let Some(stat) = client.exists("/app").await? {
        log(&format!("found /app of an earlier run: zxid {}, version {}", stat.czxid, stat.version));
        client.delete_tree("/app").await?;
    }
    let zxid = client.create("/app", "v1").await?.stat.czxid;
    log(&format!("created /app at zxid {zxid} through server {}", nodes[1].server()));
    log("== a watch fires once ==");
    let watch = client.get("/app").watch().await?.watch;
    client.set("/app", "v2").await?;
    client.set("/app", "v3").await?;
    log(&format!("{:?}; the second change is not reported", watch.await?));
    log("== an ephemeral node is deleted with its session ==");
    let guest = demo.client(&nodes[2..])?;
    guest.create("/app/guest", "here").ephemeral().await?;
    log(&format!("children: {:?}", client.children("/app").linearizable().await?.names));
    guest.close().await?;
    log(&format!("session closed: {:?}", client.children("/app").linearizable().await?.names));
    log("== the leader is cut off, logs a write that no other server receives, and stops ==");
    let isolated = demo.client(&nodes[..1])?;
    isolated.connected().await?;
    for node in nodes[1..].iter() {
        demo.hub.disconnect(old, node.server());
    }
    let before = nodes[0].status().await?.logged;
    demo.pool.spawn_ok(async move { drop(isolated.create("/app/lost", "").await) });
    nodes[0].until(|status| status.logged > before).await?;
    nodes[0].stop().await;
    client.create("/app/after", "the new epoch").await?;
    let new = nodes[1].status().await?.leader.ok_or("a server that serves clients knows the leader")?;
    log(&format!("server {new} leads; the client keeps its session"));
    log("== the old leader comes back and is rolled back ==");
    for node in nodes[1..].iter() {
        demo.hub.reconnect(old, node.server());
    }
    nodes[0] = demo.start(old)?;
    let reader = demo.client(&nodes[..1])?;
    let names = reader.children("/app").linearizable().await?.names;
    log(&format!("the old leader has {names:?}: its uncommitted write is gone"));
    log("== all servers stop, and recover everything from disk ==");
    let before = reader.get("/app").linearizable().await?;
    join_all(nodes.iter().map(Node::stop)).await;
    let nodes = [demo.start(servers[0])?, demo.start(servers[1])?, demo.start(servers[2])?];
    let client = demo.client(&nodes)?;
    let after = client.get("/app").linearizable().await?;
    assert_eq!(before, after, "data and stat have not changed");
    log(&format!("/app is {:?} at version {}, as before", after.bytes(), after.stat.version));
    let zxid = client.sync().await?;
    let all = try_join_all(nodes.iter().map(|node| node.until(|status| status.applied >= zxid))).await?;
    let states = all.iter().map(|status| format!("{} with digest {:016x}", status.applied, status.digest));
    for state in states {
        log(&format!("at zxid {state}"));
    }
    join_all(nodes.iter().map(Node::stop)).await;
    Ok(())
}

fn main() -> Result<()> {
    let given = std::env::args().skip_while(|arg| arg != "--dir").nth(1).map(PathBuf::from);
    let temporary = std::env::temp_dir().join(format!("quorate-{}", std::process::id()));
    let dir = given.clone().unwrap_or_else(|| temporary.clone());
    let (hub, clock, pool) = (Hub::new(ClusterId::new(7)), Arc::new(SystemClock::new()?), ThreadPool::new()?);
    block_on(run(&Arc::new(Demo { dir, hub, clock, pool })))?;
    Ok(given.map_or_else(|| std::fs::remove_dir_all(temporary), |_| Ok(()))?)
}
