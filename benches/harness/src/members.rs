//! The ids, ports and configuration files of servers on the loopback address.

use std::fmt::Write as _;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};

pub const HOST: &str = "127.0.0.1";

/// A block of free ports, below the range for outgoing connections.
///
/// Its first port stays bound until this is dropped, so that no other ensemble picks the same block.
pub struct Ports {
    first: u16,
    _reservation: TcpListener,
}

impl Ports {
    const BLOCK: u16 = 100;
    const MAX_MEMBERS: usize = Self::BLOCK as usize / 3 - 1;

    pub fn reserve() -> Result<Self> {
        let bind = |port| TcpListener::bind((HOST, port));
        for first in (23_100..30_000).step_by(Self::BLOCK.into()) {
            let Ok(reservation) = bind(first) else { continue };
            if (first + 1..first + Self::BLOCK).all(|port| bind(port).is_ok()) {
                return Ok(Self { first, _reservation: reservation });
            }
        }
        bail!("no {} consecutive ports are free between 23100 and 30000", Self::BLOCK)
    }

    /// Returns the port with this number, from 1 to 99.
    pub fn get(&self, number: u16) -> u16 {
        self.first + number
    }

    /// Divides the ports among the voters, whose ids begin with 1, and the observers after them.
    pub fn members(&self, voters: usize, observers: usize) -> Result<Vec<Member>> {
        ensure!(voters + observers <= Self::MAX_MEMBERS, "use at most {} servers", Self::MAX_MEMBERS);
        let member = |id: usize| {
            let port = self.get(3 * id as u16);
            Member {
                id: id as u64,
                is_observer: id > voters,
                client_port: port,
                peer_port: port + 1,
                election_port: port + 2,
            }
        };
        Ok((1..=voters + observers).map(member).collect())
    }
}

/// A server's id, role and ports.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    pub is_observer: bool,
    pub client_port: u16,
    pub peer_port: u16,
    pub election_port: u16,
}

impl Member {
    pub fn client_address(&self) -> String {
        format!("{HOST}:{}", self.client_port)
    }

    pub fn peer_address(&self) -> String {
        format!("{HOST}:{}", self.peer_port)
    }

    /// Creates `dir/data` and `dir/zoo.cfg` for ZooKeeper or the `quorate` binary, and returns the path of the configuration.
    ///
    /// `settings` are further lines for it.
    pub fn configure(&self, dir: &Path, members: &[Self], settings: &str) -> Result<PathBuf> {
        let data = dir.join("data");
        fs::create_dir_all(&data)?;
        fs::write(data.join("myid"), self.id.to_string())?;
        let mut config = format!("tickTime=2000\nmaxClientCnxns=0\n{settings}");
        writeln!(config, "dataDir={}", data.display())?;
        writeln!(config, "clientPortAddress={HOST}\nclientPort={}", self.client_port)?;
        if self.is_observer {
            config.push_str("peerType=observer\n");
        }
        if members.len() > 1 {
            config.push_str("standaloneEnabled=false\n");
            for Self { id, is_observer, peer_port, election_port, .. } in members {
                let role = if *is_observer { "observer" } else { "participant" };
                writeln!(config, "server.{id}={HOST}:{peer_port}:{election_port}:{role}")?;
            }
        }
        let path = dir.join("zoo.cfg");
        fs::write(&path, config)?;
        Ok(path)
    }
}

/// Returns the id and the peer address of each member, as quorate's `Server::builder` takes them.
pub fn peer_addresses(members: &[Member]) -> Vec<(u64, String)> {
    members.iter().map(|member| (member.id, member.peer_address())).collect()
}
