//! Three servers from `Election` and `Zab`. They commit an entry, their leader crashes, the others commit a second entry, and the
//! old leader returns and catches up.
//!
//! The network is a queue, and the clock a variable. These servers take no snapshots, so their logs only grow.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::executor::block_on;
use quorate::election::{Election, ElectionConfig, ElectionOutput, Notification, Vote};
use quorate::storage::{MemoryStorage, Storage};
use quorate::types::{Lineage, WriteBatch};
use quorate::zab::{Zab, ZabConfig, ZabMessage, ZabOutput};
use quorate::{SeededRng, ServerId, Time, Zxid};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The messages in flight, each with its sender and its receiver.
type Network = Vec<(ServerId, ServerId, Message)>;

const VOTERS: [ServerId; 3] = [ServerId::new(1), ServerId::new(2), ServerId::new(3)];

enum Message {
    Election(Notification),
    Zab(ZabMessage),
}

struct Server {
    id: ServerId,
    election: Election,
    zab: Zab,
    storage: MemoryStorage,
    wants_election: bool,
    /// The replicated state: all delivered entries.
    state: Vec<Bytes>,
}

impl Server {
    /// Starts or restarts a server. Each start needs other random numbers.
    fn start(id: ServerId, storage: MemoryStorage, rng: &mut SeededRng) -> Result<Self> {
        let recovered = block_on(storage.recover())?;
        let zab = Zab::new(ZabConfig::majority(id, VOTERS), recovered, Lineage::default(), rng.fork());
        let election = Election::new(ElectionConfig::majority(id, VOTERS), rng.fork());
        Ok(Self { id, election, zab, storage, wants_election: true, state: Vec::new() })
    }

    fn receive(&mut self, now: Time, from: ServerId, message: Message) {
        match message {
            Message::Election(notification) => self.election.handle_notification(now, from, notification),
            Message::Zab(message) => self.zab.handle_message(now, from, message),
        }
    }

    /// Does what is due, until neither part has an output.
    fn step(&mut self, now: Time, network: &mut Network) -> Result<()> {
        self.election.handle_timeout(now);
        self.zab.handle_timeout(now);
        loop {
            if let Some(output) = self.election.poll_output() {
                self.handle_election_output(now, output, network);
            } else if let Some(output) = self.zab.poll_output() {
                self.handle_zab_output(now, output, network)?;
            } else if self.wants_election && self.zab.is_settled() {
                // A vote names the end of the log, so no write may be in progress.
                let vote = self.zab.candidate().map(|(epoch, zxid)| Vote { epoch, zxid, sid: self.id });
                self.election.start(now, vote);
                self.wants_election = false;
            } else {
                return Ok(());
            }
        }
    }

    fn handle_election_output(&mut self, now: Time, output: ElectionOutput, network: &mut Network) {
        match output {
            ElectionOutput::Send { to, notification } => {
                network.push((self.id, to, Message::Election(notification)));
            }
            ElectionOutput::Decided { leader, .. } if leader == self.id => self.zab.lead(now),
            ElectionOutput::Decided { leader, .. } => self.zab.follow(now, leader),
            ElectionOutput::Started { .. } | ElectionOutput::VoteChanged { .. } => {}
        }
    }

    fn handle_zab_output(&mut self, now: Time, output: ZabOutput, network: &mut Network) -> Result<()> {
        match output {
            ZabOutput::Send { to, message, .. } => network.push((self.id, to, Message::Zab(message))),
            ZabOutput::Persist { id, op } => {
                block_on(self.storage.write(WriteBatch { ops: vec![op] }))?;
                self.zab.handle_persisted(now, id);
            }
            ZabOutput::ReadLog { after, limit } => {
                self.zab.handle_log_read(now, after, block_on(self.storage.read_log(after, limit))?);
            }
            ZabOutput::Deliver { payload, .. } => self.state.push(payload),
            ZabOutput::Established { epoch } | ZabOutput::Synced { epoch } => {
                // All servers report the same vote, so a server that starts later finds a quorum for this leader.
                if let Some(leader) = self.zab.leader() {
                    self.election.update_vote(Vote { epoch, zxid: Zxid::new(epoch, 0), sid: leader });
                    println!("server {} serves in epoch {epoch}, and server {leader} leads", self.id);
                }
            }
            ZabOutput::SteppedDown { reason } if reason.is_fatal() => return Err(reason.into()),
            ZabOutput::SteppedDown { reason } => {
                println!("server {} looks for a leader: {reason}", self.id);
                self.election.stop();
                self.wants_election = true;
            }
            ZabOutput::SnapshotNeeded { .. } => return Err("this host takes no snapshots".into()),
            _ => {}
        }
        Ok(())
    }
}

struct Ensemble {
    servers: BTreeMap<ServerId, Server>,
    network: Network,
    now: Time,
}

impl Ensemble {
    /// Runs until `is_done` holds for all servers. A real host sleeps until a message arrives, or a `poll_timeout` is due.
    fn run_until(&mut self, is_done: impl Fn(&Server) -> bool) -> Result<()> {
        while !self.servers.values().all(&is_done) {
            self.now += Duration::from_millis(1);
            assert!(self.now < Time::from_millis(60_000), "the ensemble makes no progress");
            for (from, to, message) in self.network.drain(..) {
                if let Some(server) = self.servers.get_mut(&to) {
                    server.receive(self.now, from, message);
                }
            }
            for server in self.servers.values_mut() {
                server.step(self.now, &mut self.network)?;
            }
        }
        Ok(())
    }

    /// Waits until all servers serve, and commits an entry. Returns the leader.
    fn commit(&mut self, payload: &'static str) -> Result<ServerId> {
        self.run_until(|server| server.zab.is_established() || server.zab.is_synced())?;
        let leader = self.servers.values_mut().find(|it| it.zab.is_established()).ok_or("no leader")?;
        let (id, zxid) = (leader.id, leader.zab.propose(payload.into())?);
        self.run_until(|server| server.zab.delivered() >= zxid)?;
        Ok(id)
    }
}

fn main() -> Result<()> {
    let mut rng = SeededRng::seed_from_u64(7);
    let mut ensemble = Ensemble { servers: BTreeMap::new(), network: Network::new(), now: Time::ZERO };
    for id in VOTERS {
        ensemble.servers.insert(id, Server::start(id, MemoryStorage::new(), &mut rng)?);
    }
    let leader = ensemble.commit("first")?;

    println!("server {leader} crashes, and only its storage is left");
    let storage = ensemble.servers.remove(&leader).ok_or("no such server")?.storage;
    ensemble.run_until(|server| server.zab.leader() != Some(leader))?;
    ensemble.commit("second")?;

    ensemble.servers.insert(leader, Server::start(leader, storage, &mut rng)?);
    ensemble.run_until(|server| server.state == ["first", "second"])?;
    println!("server {leader} has restarted, and all servers have both entries");
    Ok(())
}
