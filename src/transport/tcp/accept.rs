use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::greeting::GREETING_LEN;
use super::guests::{MAX_GUESTS, may_be_guest};
use super::hello::{self, Hello};
use super::link::Stream;
use super::traffic::receive_frames;
use super::{ConnectionRefusal, LinkError, Shared, Task};
use crate::types::{Lane, ServerId};

/// How long to wait when accepting fails, for example because no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How many bytes are read and discarded after a peer was refused. Closing a connection with unread bytes resets it, and the
/// peer might never receive the refusal.
const DRAIN_LEN: u64 = 4096;

/// Accepts the connections that peers open, and receives frames on them.
pub(super) struct Acceptor {
    shared: Arc<Shared>,
    handshakes: JoinSet<Result<PeerConnection, RejectedConnection>>,
    /// The running `handshakes`, the oldest first.
    order: VecDeque<AbortHandle>,
    /// The last logged reason for refusing a server. A refused server keeps trying, so the same reason is not logged again.
    last_problem: Option<String>,
}

/// A connection after a successful handshake.
struct PeerConnection {
    from: ServerId,
    lane: Lane,
    stream: Box<dyn Stream>,
    may_be_guest: bool,
}

/// A connection whose handshake failed.
struct RejectedConnection {
    address: SocketAddr,
    error: LinkError,
    /// Why the connecting server was refused. `None` if the handshake failed before that server sent its id.
    problem: Option<String>,
}

impl Acceptor {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, handshakes: JoinSet::new(), order: VecDeque::new(), last_problem: None }
    }

    /// Runs until the listener is closed or the future is dropped.
    pub(super) async fn run(mut self) {
        loop {
            tokio::select! {
                accepted = accept(&self.shared) => match accepted {
                    None => return,
                    Some(Ok((stream, address))) => self.start_handshake(stream, address),
                    Some(Err(error)) => {
                        tracing::warn!(server = %self.shared.server, %error, "cannot accept connections");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(done) = self.handshakes.join_next() => {
                    self.order.retain(|handshake| !handshake.is_finished());
                    match done {
                        Ok(Ok(connection)) => start_reader(&self.shared, connection),
                        Ok(Err(rejected)) => self.log_rejected(rejected),
                        // The handshake was aborted to make room for a newer one.
                        Err(_) => {}
                    }
                }
            }
        }
    }

    fn start_handshake(&mut self, stream: TcpStream, address: SocketAddr) {
        if self.order.len() >= self.shared.limits.handshakes
            && let Some(oldest) = self.order.pop_front()
        {
            oldest.abort();
        }
        let shared = Arc::clone(&self.shared);
        self.order.push_back(self.handshakes.spawn(async move {
            let limit = shared.limits.handshake;
            let mut problem = None;
            let outcome = timeout(limit, handshake(&shared, stream, &mut problem))
                .await
                .unwrap_or(Err(LinkError::Timeout("the handshake")));
            outcome.map_err(|error| {
                shared.count_refused();
                RejectedConnection { address, error, problem }
            })
        }));
    }

    fn log_rejected(&mut self, RejectedConnection { address, error, problem }: RejectedConnection) {
        let server = self.shared.server;
        match &problem {
            // A probe has found the server that it looked for.
            None if error == LinkError::Refused(ConnectionRefusal::SameId) => {}
            Some(_) if self.last_problem == problem => {}
            Some(problem) => tracing::warn!(%server, %address, "refused a connection: {problem}"),
            None => tracing::warn!(%server, %address, %error, "refused a connection"),
        }
        self.last_problem = problem.or(self.last_problem.take());
    }
}

impl Drop for Acceptor {
    /// Closes the inbox: nothing can arrive any more, because the transport was closed or its runtime has ended.
    fn drop(&mut self) {
        self.shared.inbox.close();
    }
}

/// Starts to use a connection. Closes it instead if the list of servers has changed since the handshake, and the server
/// is no longer accepted.
fn start_reader(shared: &Arc<Shared>, PeerConnection { from, lane, stream, may_be_guest }: PeerConnection) {
    if may_be_guest && !shared.peers.contains(from) {
        return shared.peers.accept_guest(shared, from, lane, stream);
    }
    shared.peers.set_reader(from, lane, |older| {
        let shared = Arc::clone(shared);
        let inbound = shared.gone_peers.accepted(from);
        Task(tokio::spawn(async move {
            if let Some(mut older) = older {
                // Receive the remaining frames of the older connection first. The wait has a timeout, because that
                // connection may have broken without an error.
                drop(timeout(shared.limits.ping, &mut older.0).await);
            }
            let error = receive_frames(&shared, from, lane, stream).await;
            // All frames of this connection are in the inbox now, so the peer may be reported as gone.
            drop(inbound);
            tracing::debug!(server = %shared.server, peer = %from, ?lane, %error, "a connection ended");
        }))
    });
}

/// Returns the next connection, or `None` when the listener is closed.
async fn accept(shared: &Shared) -> Option<std::io::Result<(TcpStream, SocketAddr)>> {
    poll_fn(|context| match &*shared.listener.lock() {
        Some(listener) => listener.poll_accept(context).map(Some),
        None => Poll::Ready(None),
    })
    .await
}

/// Identifies the connecting server, and replies with an acceptance or a refusal. Does not change the transport's state.
/// Sets `problem` to the reason when a server is refused.
async fn handshake(
    shared: &Shared,
    stream: TcpStream,
    problem: &mut Option<String>,
) -> Result<PeerConnection, LinkError> {
    let closed = |error: std::io::Error| LinkError::Handshake(error.to_string());
    stream.set_nodelay(true).map_err(closed)?;
    let (mut stream, identity): (Box<dyn Stream>, _) = match &shared.tls {
        Some(tls) => tls.accept(stream).await.map(|(stream, identity)| (stream, Some(identity)))?,
        None => (Box::new(stream), None),
    };
    let mut greeting = [0; GREETING_LEN];
    stream.read_exact(&mut greeting).await.map_err(closed)?;
    let versions = hello::PROTOCOL
        .decode(&greeting)
        .ok_or_else(|| LinkError::Handshake("it uses another protocol".to_owned()))?;
    let may_be_guest = may_be_guest(&shared.security, versions);
    let answer = match hello::PROTOCOL.versions.common_with(versions) {
        None => Err(ConnectionRefusal::Version),
        Some(_) => {
            let mut rest = [0; Hello::LEN - GREETING_LEN];
            stream.read_exact(&mut rest).await.map_err(closed)?;
            Hello::decode(&rest).and_then(|hello| {
                // The certificate must be valid for the server that the hello names.
                let is_proven = || identity.as_ref().is_none_or(|identity| identity.is(hello.from));
                let answer = check_hello(shared, &hello, may_be_guest).and_then(|()| {
                    if is_proven() { Ok(hello) } else { Err(ConnectionRefusal::WrongCertificate) }
                });
                let is_probe = |refusal| refusal == ConnectionRefusal::SameId && hello.to == hello.from;
                *problem = answer
                    .err()
                    .filter(|refusal| !is_probe(*refusal))
                    .map(|refusal| explain(shared, &hello, refusal));
                answer
            })
        }
    };
    stream.write_all(&hello::encode_answer(versions, answer.map(|_| ()))).await.map_err(closed)?;
    stream.flush().await.map_err(closed)?;
    match answer {
        Ok(Hello { from, lane, .. }) => Ok(PeerConnection { from, lane, stream, may_be_guest }),
        Err(refusal) => {
            stream.shutdown().await.map_err(closed)?;
            // Closing a connection with unread bytes resets it, and the peer might never receive the refusal.
            let mut rest = stream.take(DRAIN_LEN);
            tokio::io::copy(&mut rest, &mut tokio::io::sink()).await.map_err(closed)?;
            Err(LinkError::Refused(refusal))
        }
    }
}

fn check_hello(shared: &Shared, hello: &Hello, may_be_guest: bool) -> Result<(), ConnectionRefusal> {
    if hello.cluster != shared.cluster {
        Err(ConnectionRefusal::Cluster)
    } else if hello.from == shared.server {
        Err(ConnectionRefusal::SameId)
    } else if hello.to != shared.server {
        Err(ConnectionRefusal::WrongServer)
    } else if shared.peers.contains(hello.from) || may_be_guest && shared.peers.has_room_for_guest(hello.from)
    {
        Ok(())
    } else {
        Err(ConnectionRefusal::Unknown)
    }
}

/// Returns the log message that explains why this server refuses a connecting server.
pub(super) fn explain(shared: &Shared, hello: &Hello, refusal: ConnectionRefusal) -> String {
    let Hello { from, to, .. } = hello;
    match refusal {
        ConnectionRefusal::Unknown => {
            let servers: BTreeSet<_> = shared.peers.ids().into_iter().chain([shared.server]).collect();
            let servers: Vec<_> = servers.iter().map(ToString::to_string).collect();
            let servers = servers.join(", ");
            format!(
                "server {from} is not in this server's list ({servers}), and either runs an older release or exceeds the \
                 limit of {MAX_GUESTS} such servers: stop it if it was removed, or give all servers the same list"
            )
        }
        ConnectionRefusal::WrongServer => {
            format!("server {from} expects server {to} at this address; correct its list of servers")
        }
        _ => format!("server {from}: {refusal}"),
    }
}
