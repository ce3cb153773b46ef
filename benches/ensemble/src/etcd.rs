//! etcd's gRPC calls `Put` and `Range` (`etcdserverpb/rpc.proto`).

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use bench_harness::zookeeper::Operation;
use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use http::{Request, Uri};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

const PUT: &str = "http://127.0.0.1/etcdserverpb.KV/Put";
const RANGE: &str = "http://127.0.0.1/etcdserverpb.KV/Range";
/// `RangeRequest.serializable = true`: the server reads its own copy, as ZooKeeper does.
const SERIALIZABLE: [u8; 2] = [7 << 3, 1];
/// `RangeResponse.count = 1`, the last field of a reply that has found its key.
const ONE_KEY: [u8; 2] = [4 << 3, 1];
/// etcd refuses writes while too many committed entries are waiting to be applied. A client must try again later.
const OVERLOADED: &str = "etcdserver: too many requests";

pub struct EtcdConnection {
    sender: SendRequest<Bytes>,
    calls: JoinSet<Result<Instant>>,
}

impl EtcdConnection {
    pub async fn open(stream: TcpStream) -> Result<Self> {
        let (sender, driver) =
            Builder::new().initial_connection_window_size(1 << 24).handshake(stream).await?;
        // The driver ends when the sender is dropped. If the driver fails, the pending calls return its error.
        tokio::spawn(driver);
        Ok(Self { sender, calls: JoinSet::new() })
    }

    pub fn queue(&mut self, operation: Operation, key: &[u8], value: &[u8], due: Instant) {
        let mut message = Vec::with_capacity(16 + key.len() + value.len());
        // The gRPC message prefix: a compression flag (0), and four bytes for the length, which is filled in below.
        message.extend([0; 5]);
        put_field(&mut message, 1, key);
        let method = if operation == Operation::Get {
            message.extend(SERIALIZABLE);
            RANGE
        } else {
            put_field(&mut message, 2, value);
            PUT
        };
        let length = message.len() as u32 - 5;
        message[1..5].copy_from_slice(&length.to_be_bytes());
        let sender = self.sender.clone();
        self.calls.spawn(async move {
            let reply = call(sender, method, message.into()).await?;
            ensure!(operation != Operation::Get || reply.ends_with(&ONE_KEY), "a key was not found");
            Ok(due)
        });
    }

    pub fn in_flight(&self) -> usize {
        self.calls.len()
    }

    pub async fn exchange(&mut self, answered: &mut Vec<Instant>) -> Result<()> {
        answered.push(self.calls.join_next().await.context("no request is in flight")???);
        while let Some(call) = self.calls.try_join_next() {
            answered.push(call??);
        }
        Ok(())
    }
}

async fn call(mut sender: SendRequest<Bytes>, method: &'static str, message: Bytes) -> Result<Vec<u8>> {
    loop {
        let request = Request::post(Uri::from_static(method)).header("content-type", "application/grpc");
        sender = sender.ready().await?;
        let (response, mut stream) =
            sender.send_request(request.header("te", "trailers").body(())?, false)?;
        stream.send_data(message.clone(), true)?;
        let (head, mut body) = response.await?.into_parts();
        let mut reply = Vec::new();
        while let Some(chunk) = body.data().await.transpose()? {
            body.flow_control().release_capacity(chunk.len())?;
            reply.extend_from_slice(&chunk);
        }
        // A failed call may have its status in the headers.
        let status = body.trailers().await?.unwrap_or(head.headers);
        match (status.get("grpc-status"), status.get("grpc-message")) {
            (Some(code), _) if code == "0" => return Ok(reply),
            (_, Some(text)) if text == OVERLOADED => tokio::time::sleep(Duration::from_millis(50)).await,
            _ => bail!("a request failed: {status:?}"),
        }
    }
}

/// Appends a protobuf field of type `bytes`.
fn put_field(message: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    message.push(number << 3 | 2);
    let mut length = bytes.len();
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend_from_slice(bytes);
}
