//! Messages between the servers, over TCP. Each lane to each server has its own queue, thread and connection, so nothing waits for a
//! slow server, and no heartbeat waits for a snapshot.
//!
//! A connection begins with the sender's id, which nothing verifies. So this network listens only on a loopback address. On a real
//! network, authenticate the sender, for example with TLS.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use quorate::peer::{Input, Message};
use quorate::{Lane, ServerId, codec};

use crate::Result;
use crate::server::Event;

/// How many messages may wait for one connection. The peer retransmits those that are dropped.
const QUEUE_LEN: usize = 1_024;

/// How long a connection may be blocked or silent before it is closed.
const TIMEOUT: Duration = Duration::from_secs(10);

pub struct Network {
    own: ServerId,
    links: BTreeMap<ServerId, Link>,
}

/// The queues for one server. Dropping them ends their threads.
struct Link {
    address: String,
    urgent: SyncSender<Message>,
    bulk: SyncSender<Message>,
}

impl Network {
    /// Passes the messages that arrive at `address` on to the server's loop.
    pub fn listen(own: ServerId, address: SocketAddr, events: SyncSender<Event>) -> Result<Self> {
        if !address.ip().is_loopback() {
            return Err(
                format!("{address} is no loopback address, and this example authenticates nobody").into()
            );
        }
        let listener = TcpListener::bind(address)?;
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let events = events.clone();
                thread::spawn(move || receive(stream, &events));
            }
        });
        Ok(Self { own, links: BTreeMap::new() })
    }

    /// Keeps the links to servers whose address is unchanged.
    pub fn set_peers(&mut self, peers: BTreeMap<ServerId, String>) {
        self.links.retain(|server, link| peers.get(server) == Some(&link.address));
        for (server, address) in peers {
            self.links.entry(server).or_insert_with(|| Link {
                urgent: start_sender(self.own, address.clone()),
                bulk: start_sender(self.own, address.clone()),
                address,
            });
        }
    }

    /// Never blocks.
    pub fn send(&self, to: ServerId, lane: Lane, message: Message) {
        let Some(link) = self.links.get(&to) else { return };
        let queue = match lane {
            Lane::Urgent => &link.urgent,
            Lane::Bulk => &link.bulk,
        };
        drop(queue.try_send(message));
    }
}

fn start_sender(own: ServerId, address: String) -> SyncSender<Message> {
    let (sender, queue) = sync_channel(QUEUE_LEN);
    thread::spawn(move || {
        while let Ok(first) = queue.recv() {
            if let Err(error) = send_all(own, &address, first, &queue) {
                tracing::debug!(address, error, "a connection failed");
            }
        }
    });
    sender
}

/// Connects, and sends messages until the connection fails or the lane is idle.
fn send_all(own: ServerId, address: &str, first: Message, queue: &Receiver<Message>) -> Result<()> {
    let mut stream = TcpStream::connect_timeout(&address.parse()?, TIMEOUT)?;
    stream.set_nodelay(true)?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.write_all(&own.number().to_be_bytes())?;
    let mut next = Some(first);
    while let Some(message) = next {
        stream.write_all(&codec::encode_frame(&message)?)?;
        next = queue.recv_timeout(TIMEOUT / 2).ok();
    }
    Ok(())
}

fn receive(stream: TcpStream, events: &SyncSender<Event>) -> Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut stream = BufReader::new(stream);
    let mut id = [0; 8];
    stream.read_exact(&mut id)?;
    let from = ServerId::new(u64::from_be_bytes(id));
    loop {
        // The header has the length of the frame.
        let mut frame = vec![0; codec::HEADER_LEN];
        stream.read_exact(&mut frame)?;
        frame.resize(codec::frame_len(&frame)?, 0);
        stream.read_exact(&mut frame[codec::HEADER_LEN..])?;
        let input = Input::Message { from, message: codec::decode_frame(&frame)? };
        events.send(Event::Input(input)).map_err(|_| io::Error::other("the server has stopped"))?;
    }
}
