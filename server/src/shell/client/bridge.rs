//! Lets the shell's client reach an embedded server, which lacks ZooKeeper's protocol. A task translates, as the program's own port
//! does for its node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use quorate::Time;
use quorate::hooks::{Dialler, Operator, Stream};
use quorate::node::Connection;
use quorate_zookeeper::{ClientConnection, ConnectionEvent, ConnectionOptions};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::Instant;

/// How many bytes the stream between the client and the task buffers.
const BUFFER_LEN: usize = 64 << 10;

/// How long a dial may take. Then the shell's client looks for a server again.
const DIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns a stream that speaks ZooKeeper's protocol.
pub(super) async fn open(server: &Operator) -> Result<Box<dyn Stream>, String> {
    let dialler = server.dialler().await?;
    let (near, far) = duplex(BUFFER_LEN);
    // The client sees any error as the end of its stream.
    tokio::spawn(translate(far, dialler));
    Ok(Box::new(near))
}

async fn translate(mut stream: DuplexStream, mut dialler: Box<dyn Dialler>) -> io::Result<()> {
    let began = Instant::now();
    let mut chunk = vec![0; BUFFER_LEN];
    let now = || Time::ZERO + began.elapsed();
    let mut client = ClientConnection::new(Arc::new(ConnectionOptions::default()), Vec::new());
    let mut session: Option<Connection> = None;
    loop {
        while let Some(event) = client.poll_event() {
            match (event, &mut session) {
                (ConnectionEvent::SessionRequest(request), _) => {
                    session =
                        Some(dialler.open(request, DIAL_TIMEOUT).await.ok_or(io::ErrorKind::NotConnected)?);
                    // Cancels the dials that overlapped.
                    dialler.handle_connected();
                }
                (ConnectionEvent::Request { tag, request }, Some(session)) => {
                    session.send(tag, request).await.map_err(io::Error::other)?;
                }
                _ => client.close(),
            }
        }
        if !client.output().is_empty() {
            stream.write_all_buf(client.output()).await?;
            client.handle_sent(now());
            continue;
        } else if client.is_closing() {
            return Ok(());
        }
        tokio::select! {
            Some(delivery) = OptionFuture::from(session.as_mut().map(Connection::next)) => {
                client.handle_delivery(now(), delivery.ok_or(io::ErrorKind::UnexpectedEof)?);
            }
            len = stream.read(&mut chunk), if client.wants_bytes() => match len? {
                0 => return Ok(()),
                len => client.handle_bytes(now(), chunk.get(..len).unwrap_or_default()),
            },
            else => return Ok(()),
        }
    }
}
