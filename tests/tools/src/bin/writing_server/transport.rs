//! A transport as a host would write it: one TCP connection for each server and lane, without any of quorate's links.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, PoisonError};

use async_trait::async_trait;
use bytes::Bytes;
use quorate::transport::Transport;
use quorate::{Lane, ServerId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// How many frames may wait in each queue.
const CAPACITY: usize = 1_024;

pub(crate) struct CustomTransport {
    own: ServerId,
    /// The urgent and the bulk queue to each server.
    outboxes: Mutex<BTreeMap<ServerId, [Sender<Bytes>; 2]>>,
    inbox: tokio::sync::Mutex<Receiver<(ServerId, Bytes)>>,
}

impl CustomTransport {
    pub(crate) async fn listen(own: ServerId, peers: &BTreeMap<ServerId, String>) -> io::Result<Self> {
        let address = peers.get(&own).ok_or(io::Error::other("the server is not among the members"))?;
        let listener = TcpListener::bind(address).await?;
        let (arrivals, inbox) = channel(CAPACITY);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(read_frames(stream, arrivals.clone()));
            }
        });
        let transport = Self { own, outboxes: Mutex::default(), inbox: inbox.into() };
        transport.set_peers(peers);
        Ok(transport)
    }

    fn open_lane(&self, address: String) -> Sender<Bytes> {
        let (own, (outbox, mut frames)) = (self.own, channel(CAPACITY));
        tokio::spawn(async move {
            while let Some(first) = frames.recv().await {
                // After an error, the next frame opens a new connection.
                drop(write_frames(own, &address, first, &mut frames).await);
            }
        });
        outbox
    }
}

#[async_trait]
impl Transport for CustomTransport {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        if let Some([urgent, bulk]) = self.outboxes.lock().unwrap_or_else(PoisonError::into_inner).get(&to) {
            let outbox = if lane == Lane::Urgent { urgent } else { bulk };
            drop(outbox.try_send(frame));
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.inbox.lock().await.recv().await
    }

    fn set_peers(&self, peers: &BTreeMap<ServerId, String>) {
        let mut outboxes = self.outboxes.lock().unwrap_or_else(PoisonError::into_inner);
        for (server, address) in peers {
            outboxes.entry(*server).or_insert_with(|| [(); 2].map(|()| self.open_lane(address.clone())));
        }
    }
}

async fn write_frames(own: ServerId, to: &str, first: Bytes, rest: &mut Receiver<Bytes>) -> io::Result<()> {
    let mut stream = TcpStream::connect(to).await?;
    stream.set_nodelay(true)?;
    stream.write_u64(own.number()).await?;
    let mut next = Some(first);
    while let Some(frame) = next {
        stream.write_u32(frame.len() as u32).await?;
        stream.write_all(&frame).await?;
        next = rest.recv().await;
    }
    Ok(())
}

async fn read_frames(mut stream: TcpStream, arrivals: Sender<(ServerId, Bytes)>) -> io::Result<()> {
    let from = ServerId::new(stream.read_u64().await?);
    loop {
        let mut frame = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut frame).await?;
        arrivals.send((from, frame.into())).await.map_err(io::Error::other)?;
    }
}
