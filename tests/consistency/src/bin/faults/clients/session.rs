//! The same calls in both protocols: with quorate's client, and with the crate `zookeeper-client`.

use std::error::Error;
use std::time::Duration;

use quorate::remote::ConnectOptions;
use quorate::{Client, ErrorCode};
use zookeeper_client as zk;

use crate::history::{Protocol, WriteResult};

/// Shorter than the longer faults, so that sessions expire.
const SESSION_TIMEOUT: Duration = Duration::from_millis(2_500);

/// A value is padded to this length, so that the log soon needs another page of the disk.
const VALUE_LEN: usize = 200;

pub type Failure = Box<dyn Error + Send + Sync>;

pub enum Session {
    Native(Client),
    ZooKeeper(zk::Client),
}

impl Session {
    pub async fn open(protocol: Protocol, servers: &str) -> Result<Self, Failure> {
        Ok(match protocol {
            Protocol::Native => Self::Native(connect(servers).await?),
            Protocol::ZooKeeper => {
                let connector = zk::Client::connector().with_session_timeout(SESSION_TIMEOUT);
                Self::ZooKeeper(connector.connect(servers).await?)
            }
        })
    }

    pub fn has_ended(&self) -> bool {
        match self {
            Self::Native(client) => client.state().is_final(),
            Self::ZooKeeper(client) => client.state().is_terminated(),
        }
    }

    /// Returns the value and the version of a register, from a linearizable read.
    pub async fn read(&self, register: u32) -> Result<(u64, i32), Failure> {
        let path = path_of(register);
        let (data, version) = match self {
            Self::Native(client) => {
                let node = client.get(path).linearizable().await?;
                (node.bytes().to_vec(), node.stat.version)
            }
            // A quorum confirms the `sync` of quorate, so the read after it is linearizable.
            Self::ZooKeeper(client) => {
                client.sync(&path).await?;
                client.get_data(&path).await.map(|(data, stat)| (data, stat.version))?
            }
        };
        // No client writes `u64::MAX`, so the check finds damaged data.
        Ok((String::from_utf8_lossy(&data).parse().unwrap_or(u64::MAX), version))
    }

    pub async fn write(&self, register: u32, value: u64, expected: Option<i32>) -> WriteResult {
        let path = path_of(register);
        let data = format!("{value:0VALUE_LEN$}");
        match self {
            Self::Native(client) => {
                let mut set = client.set(path, data);
                if let Some(version) = expected {
                    set = set.version(version);
                }
                match set.await {
                    Ok(stat) => WriteResult::Written(stat.version),
                    Err(error) if error.is(ErrorCode::BadVersion) => WriteResult::BadVersion,
                    Err(error) if error.is(ErrorCode::DiskFull) => WriteResult::DiskFull,
                    Err(_) => WriteResult::Unknown,
                }
            }
            Self::ZooKeeper(client) => match client.set_data(&path, data.as_bytes(), expected).await {
                Ok(stat) => WriteResult::Written(stat.version),
                Err(zk::Error::BadVersion) => WriteResult::BadVersion,
                Err(zk::Error::QuotaExceeded) => WriteResult::DiskFull,
                Err(_) => WriteResult::Unknown,
            },
        }
    }
}

pub async fn connect(servers: &str) -> Result<Client, Failure> {
    let mut options = ConnectOptions::new()?;
    options.client.session_timeout = SESSION_TIMEOUT;
    Ok(Client::connect_with(servers, options).await?)
}

pub fn path_of(register: u32) -> String {
    format!("/register-{register}")
}
