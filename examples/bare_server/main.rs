//! Runs three servers of `server.rs` in one thread, on a clock of its own. All restart from their snapshots, one is wiped, and a
//! session expires.

mod server;

use std::time::Duration;

use quorate::consensus::{ConsensusConfig, ConsensusInput};
use quorate::node::entropy;
use quorate::storage::MemoryStorage;
use quorate::types::{ClientId, Now, Password, WatchEventKind, Write};
use quorate::{Acl, CreateMode, ExpectedVersion, ServerId, SessionId, Time, WallTime, ZnodePath};

use server::{Output, Request, Result, Server};

const IDS: [ServerId; 3] = [ServerId::new(1), ServerId::new(2), ServerId::new(3)];

/// A real client would draw its id and its password at random.
const SESSION: SessionId = SessionId::from_u64(1);

struct Cluster {
    servers: Vec<Server>,
    now: Now,
}

fn start(id: ServerId, storage: MemoryStorage, now: Now) -> Result<Server> {
    let mut config = ConsensusConfig::new(id, IDS, entropy()?);
    config.snapshot_every = 50;
    config.founds_when_all_are_new = true;
    Server::start(config, storage, now)
}

impl Cluster {
    /// Runs for some milliseconds, and returns the outputs that are not messages.
    fn run(&mut self, millis: u128) -> Result<Vec<Output>> {
        let mut outputs = Vec::new();
        for _ in 0..millis {
            self.now.time += Duration::from_millis(1);
            for (index, from) in IDS.into_iter().enumerate() {
                for output in self.servers[index].step(self.now)? {
                    match output {
                        Output::Send(to, message) => {
                            let receiver = &mut self.servers[to.number() as usize - 1].consensus;
                            receiver.handle_input(self.now, ConsensusInput::Message { from, message });
                        }
                        other => outputs.push(other),
                    }
                }
            }
        }
        Ok(outputs)
    }

    fn call(&mut self, request: Request) -> Result<()> {
        self.servers[0].request(self.now, SESSION, request)?;
        assert!(matches!(self.run(6)?[..], [Output::Reply(SESSION, Ok(_))]));
        Ok(())
    }

    fn storages(&self) -> Vec<MemoryStorage> {
        self.servers.iter().map(|server| server.storage.clone()).collect()
    }

    /// Restarts the first servers with these storages. Returns the length of the longest snapshot from which one has started.
    fn restart(&mut self, storages: Vec<MemoryStorage>) -> Result<usize> {
        let digests = |server: &Server| (server.tree.digest(), server.sessions.digest());
        let before = digests(&self.servers[0]);
        for (server, storage) in self.servers.iter_mut().zip(storages) {
            *server = start(server.id, storage, self.now)?;
        }
        let restored = self
            .run(3_000)?
            .into_iter()
            .filter_map(|it| if let Output::Restored(len) = it { Some(len) } else { None });
        assert!(self.servers.iter().all(|server| digests(server) == before));
        Ok(restored.max().ok_or("no snapshot was used")?)
    }
}

fn main() -> Result<()> {
    let now = Now { time: Time::ZERO, wall: WallTime::from_millis(0) };
    let servers =
        IDS.into_iter().map(|id| start(id, MemoryStorage::with_lost_data(), now)).collect::<Result<_>>()?;
    let mut cluster = Cluster { servers, now };
    cluster.run(3_000)?;
    cluster.call(Request::Open(Password::new([7; 16])))?;
    let (path, expected) = ("/worker", ExpectedVersion::Any);
    cluster.call(Request::Write(Write::Create {
        path: path.into(),
        data: None,
        acl: Acl::open(),
        mode: CreateMode::EPHEMERAL,
    }))?;
    let set = || Request::Write(Write::SetData { path: path.into(), data: Some("busy".into()), expected });

    (0..500).try_for_each(|_| cluster.call(set()))?;
    let first = cluster.restart(cluster.storages())?;
    println!("after 500 writes, all have restarted from snapshots of {first} bytes");

    (0..4_500).try_for_each(|_| cluster.call(set()))?;
    let second = cluster.restart(cluster.storages())?;
    println!("after 5,000 writes, all have restarted from snapshots of {second} bytes");
    assert!(second < first + 16);

    cluster.call(set())?;
    let sent = cluster.restart(vec![MemoryStorage::with_lost_data()])?;
    println!("a wiped server has caught up by a snapshot of {sent} bytes");

    cluster.servers[1].watches.watch_data(ClientId::new(2), &ZnodePath::parse(path)?);
    let outputs = cluster.run(server::SESSION_TIMEOUT.as_millis())?;
    assert!(outputs.iter().any(
        |it| matches!(it, Output::Notify(to, event) if to.len() == 1 && event.kind == WatchEventKind::Deleted)
    ));
    println!("the silent session has expired, and the watch on {path} has fired");
    Ok(())
}
