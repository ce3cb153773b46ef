use std::path::PathBuf;

use crate::network::Machine;
use crate::schedule::Target;
use crate::server::Server;
use crate::system::{Outcome, until};

/// The smallest number of members, and the first.
pub const MIN_MEMBERS: usize = 3;

/// The servers of a run.
pub struct Ensemble {
    pub program: PathBuf,
    /// The members. During a change, also the server that joins, which is the last.
    pub servers: Vec<Server>,
    /// The leader and its epoch when the ensemble was last healthy.
    pub leader: u64,
    pub epoch: u64,
    last_id: u64,
}

impl Ensemble {
    pub fn new(program: PathBuf) -> Self {
        Self { program, servers: Vec::new(), leader: 0, epoch: 0, last_id: 0 }
    }

    /// Starts the first members.
    pub fn found(&mut self) -> Outcome {
        for _ in 0..MIN_MEMBERS {
            self.install()?;
        }
        let lines = self.lines(None);
        self.servers.iter().try_for_each(|server| server.configure(&lines))?;
        self.await_health(|_, _| false)
    }

    /// Adds a server with a new id on a free machine. It is neither configured nor started.
    pub fn install(&mut self) -> Outcome<u64> {
        let is_free = |machine: &Machine| self.servers.iter().all(|server| server.machine != *machine);
        let machine = Machine::ALL.into_iter().find(is_free).ok_or("no machine is free")?;
        self.last_id += 1;
        self.servers.push(Server::install(self.last_id, machine)?);
        Ok(self.last_id)
    }

    /// Returns the `server.` lines of all servers except one.
    pub fn lines(&self, except: Option<u64>) -> String {
        let listed = self.servers.iter().filter(|server| Some(server.id) != except);
        listed.map(|server| server.line() + "\n").collect()
    }

    /// Returns the ids of the servers that `target` stands for.
    pub fn ids(&self, target: Target) -> Vec<u64> {
        let all = self.servers.iter().map(|server| server.id);
        let followers: Vec<_> = all.clone().filter(|id| *id != self.leader).collect();
        let follower = |number: u8| followers[usize::from(number) % followers.len()];
        match target {
            Target::Leader => vec![self.leader],
            Target::Follower(number) => vec![follower(number)],
            Target::LeaderAndFollower(number) => vec![self.leader, follower(number)],
            Target::All => all.collect(),
        }
    }

    pub fn select(&mut self, ids: &[u64]) -> impl Iterator<Item = &mut Server> {
        self.servers.iter_mut().filter(|server| ids.contains(&server.id))
    }

    /// Starts the servers that are down. Fails if one has stopped by itself, unless `may_stop` accepts its id and its last words.
    pub fn restart(&mut self, may_stop: impl Fn(u64, &str) -> bool) -> Outcome {
        for server in &mut self.servers {
            if let Some(words) = server.take_last_words()?
                && !may_stop(server.id, &words)
            {
                return Err(format!("server {} has stopped by itself with {words}", server.id).into());
            }
            server.start(&self.program)?;
        }
        Ok(())
    }

    /// Waits until all servers serve clients, and one of them leads.
    pub fn await_health(&mut self, may_stop: impl Fn(u64, &str) -> bool) -> Outcome {
        (self.leader, self.epoch) = until("all servers serve, and one leads", || {
            self.restart(&may_stop)?;
            let statuses = self.servers.iter().map(|server| Some((server.id, server.process.status()?)));
            let mut statuses = statuses.collect::<Option<Vec<_>>>().unwrap_or_default();
            statuses.retain(|(_, status)| status.mode == "leader");
            Ok(if let [(id, status)] = &statuses[..] { Some((*id, status.epoch)) } else { None })
        })?;
        Ok(())
    }
}
