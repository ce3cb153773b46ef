//! The protocol between the leader and its callers. It has no authentication, so use it only on a trusted network.

use std::time::Duration;

use quorate::codec;
use quorate::service::BoxError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::io::net::TcpStream;
use crate::log::Record;

/// After a power cut or across a partition, a connection is only silent.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// A client appends a value.
    Append(String),
    /// A client reads acknowledged records from this offset on.
    Read(usize),
    Fetch(Fetch),
}

/// A follower asks for the next records. That also acknowledges its earlier ones.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Fetch {
    pub broker: u64,
    /// The epoch of the leader that it follows.
    pub epoch: u64,
    /// The end of its durable log, and the epoch of its last record.
    pub end: usize,
    pub last_epoch: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Response {
    /// All brokers that are in sync have the value at this offset.
    Appended(usize),
    Records(Vec<Record>),
    /// The follower's records from this offset on are not the leader's.
    Truncate(usize),
}

pub struct Connection(pub TcpStream);

impl Connection {
    pub async fn open(address: &str) -> Result<Self, BoxError> {
        let stream = timeout(CALL_TIMEOUT, TcpStream::connect(address)).await??;
        stream.set_nodelay(true)?;
        Ok(Self(stream))
    }

    pub async fn call(&mut self, request: &Request) -> Result<Response, BoxError> {
        let exchange = async {
            self.send(request).await?;
            self.receive().await
        };
        timeout(CALL_TIMEOUT, exchange).await?
    }

    pub async fn send(&mut self, message: &(impl Serialize + Sync)) -> Result<(), BoxError> {
        Ok(self.0.write_all(&codec::encode_frame(message)?).await?)
    }

    pub async fn receive<T: DeserializeOwned>(&mut self) -> Result<T, BoxError> {
        let mut frame = vec![0; codec::HEADER_LEN];
        self.0.read_exact(&mut frame).await?;
        frame.resize(codec::frame_len(&frame)?, 0);
        self.0.read_exact(&mut frame[codec::HEADER_LEN..]).await?;
        Ok(codec::decode_frame(&frame)?)
    }
}
