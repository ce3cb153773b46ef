//! Clients that behave like ZooKeeper's Java client, and often move to a different server.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate::node::{Connection, Delivery};
use quorate::peer::{CloseReason, ReadLevel, Reply, Request, SessionRequest, WatchRequest};
use quorate::types::{
    Acl, CreateMode, ExpectedVersion, Password, Read, SeededRng, ServerId, SessionId, Time, WatchMode, Write,
    Zxid,
};

use crate::checks::{UNNUMBERED_NODE, WriteId};
use crate::{CoveragePoint, Failure, Process, World};

/// How many requests may be unanswered on one connection.
const MAX_UNANSWERED: usize = 24;

/// How many abandoned connections stay open. Their servers close most of them much earlier, because the session has moved.
const MAX_ABANDONED: usize = 8;

/// How long the client waits for a server to grant its session.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);

/// A client without request numbers. It pipelines writes, and never sends one again, so the outcome of an unanswered write
/// is unknown to it. It can abandon a connection without closing it, as after a timeout on a broken network path.
///
/// The oracle checks its writes, reads and watch events.
pub(crate) struct Roamer {
    world: World,
    process: u64,
    rng: SeededRng,
    session: Option<(SessionId, Password)>,
    session_timeout: Duration,
    last_seen: Zxid,
    link: Option<Link>,
    /// The connections that are still open, although the client no longer reads them.
    abandoned: VecDeque<Connection>,
}

/// A connection that has the session.
struct Link {
    server: ServerId,
    connection: Connection,
    last_tag: u64,
    unanswered: BTreeMap<u64, Sent>,
    /// When the server last answered a heartbeat, or else when it granted the session.
    confirmed_at: Time,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sent {
    Write(WriteId),
    Heartbeat,
    Other,
}

impl World {
    /// Starts a new process, in which a [`Roamer`] works for `duration`.
    pub(crate) fn roam(&self, duration: Duration) {
        let process = self.process();
        let mut rng = self.fork_rng();
        let session_timeout = Duration::from_millis(1_000 << rng.below(4));
        let mut roamer = Roamer::new(&process, rng, session_timeout);
        process.spawn(async move { roamer.roam_for(duration).await });
    }
}

impl Roamer {
    pub(crate) fn new(process: &Process, rng: SeededRng, session_timeout: Duration) -> Self {
        Self {
            world: process.world.clone(),
            process: process.number(),
            rng,
            session: None,
            session_timeout,
            last_seen: Zxid::ZERO,
            link: None,
            abandoned: VecDeque::new(),
        }
    }

    /// Sends random requests for `duration`. Now and then it abandons its connection, and resumes the session at any server.
    pub(crate) async fn roam_for(&mut self, duration: Duration) {
        let end = self.world.now() + duration;
        while self.world.now() < end {
            if self.link.is_none() {
                self.connect_elsewhere(None).await;
            }
            self.send_requests().await;
            self.pause().await;
            if self.rng.chance(1, 25) {
                self.send_writes().await;
                self.abandon();
            }
        }
    }

    /// Like [`connect`](Self::connect), to a random server other than `avoided`.
    pub(crate) async fn connect_elsewhere(&mut self, avoided: Option<ServerId>) -> bool {
        let others =
            self.world.servers().into_iter().map(|server| server.id()).filter(|id| Some(*id) != avoided);
        let Some(server) = others.min_by_key(|_| self.rng.next_u64()) else { return false };
        self.connect(server).await
    }

    /// Abandons the current connection, and resumes or opens the session at `server`. Returns whether the server granted it.
    pub(crate) async fn connect(&mut self, server: ServerId) -> bool {
        self.abandon();
        let request = SessionRequest {
            resume: self.session,
            timeout_millis: u32::try_from(self.session_timeout.as_millis()).unwrap_or(u32::MAX),
            last_seen: self.last_seen,
            identities: Vec::new(),
            accepts_read_only: false,
        };
        let Some(links) = self.world.client_links(self.process) else { return false };
        let Some(mut connection) = links.request_session(server, request) else { return false };
        match self.world.timeout(CONNECT_TIMEOUT, connection.next()).await.flatten() {
            Some(Delivery::Connected(connected)) => {
                self.session = Some((connected.session, connected.password));
                let confirmed_at = self.world.now();
                self.link =
                    Some(Link { server, connection, last_tag: 0, unanswered: BTreeMap::new(), confirmed_at });
                self.prepare(connected.resumed).await;
            }
            Some(delivery) => self.receive(delivery),
            // The request may still reach the leader, even after the next one.
            None => self.leave_open(connection),
        }
        self.link.is_some()
    }

    /// Sends a few writes without waiting for their replies. Some expect a wrong version.
    pub(crate) async fn send_writes(&mut self) {
        for _ in 0..=self.rng.below(3) {
            if self.has_room() {
                let expected =
                    if self.rng.chance(1, 10) { ExpectedVersion::Exactly(0) } else { ExpectedVersion::Any };
                let id = self.world.inner().oracle.next_unnumbered_write();
                self.send(Sent::Write(id), Request::Write { write: id.write(expected), number: None }).await;
            }
        }
    }

    /// Handles what the server sends for `duration`, and keeps the session alive.
    pub(crate) async fn listen(&mut self, duration: Duration) {
        let end = self.world.now() + duration;
        self.keep_alive().await;
        while let Some(link) = &mut self.link {
            match self.world.timeout(end.since(self.world.now()), link.connection.next()).await {
                Some(Some(delivery)) => self.receive(delivery),
                Some(None) => self.link = None,
                None => return,
            }
        }
        self.world.sleep_until(end).await;
    }

    /// Stops using the connection, without its server noticing. The requests in flight still arrive.
    fn abandon(&mut self) {
        let Some(link) = self.link.take() else { return };
        if link.unanswered.values().any(|sent| matches!(sent, Sent::Write(_))) {
            self.world.inner().coverage.sometimes(CoveragePoint::WritesAbandoned);
        }
        self.leave_open(link.connection);
    }

    fn leave_open(&mut self, connection: Connection) {
        self.abandoned.push_back(connection);
        if self.abandoned.len() > MAX_ABANDONED {
            self.abandoned.pop_front();
        }
    }

    /// Sends the first requests of a connection. A resumed session sends no write here, because its first write would close
    /// the abandoned connection.
    async fn prepare(&mut self, is_resumed: bool) {
        if !is_resumed {
            let write = Write::Create {
                path: UNNUMBERED_NODE.into(),
                data: None,
                acl: Acl::open(),
                mode: CreateMode::PERSISTENT,
            };
            self.send(Sent::Other, Request::Write { write, number: None }).await;
        }
        let watch = WatchRequest::Add { path: UNNUMBERED_NODE.into(), mode: WatchMode::Persistent };
        self.send(Sent::Other, Request::Watch(watch)).await;
    }

    async fn send_requests(&mut self) {
        let read =
            |level, watch| Request::Read { read: Read::Get { path: UNNUMBERED_NODE.into() }, level, watch };
        let request = match self.rng.below(8) {
            0 => Request::Sync,
            1 => read(ReadLevel::Linearizable, false),
            2 | 3 => read(ReadLevel::Session, true),
            _ => return self.send_writes().await,
        };
        if self.has_room() {
            self.send(Sent::Other, request).await;
        }
    }

    /// Listens for up to 256 ms. Short pauses are more likely than long ones.
    async fn pause(&mut self) {
        let micros = self.rng.below(256_000) >> self.rng.below(6);
        self.listen(Duration::from_micros(1 + micros)).await;
    }

    /// Sends a heartbeat if one is due. Like ZooKeeper's client, it gives up on a server after two thirds of the timeout.
    async fn keep_alive(&mut self) {
        let Some(link) = &self.link else { return };
        let silence = self.world.now().since(link.confirmed_at);
        if silence > self.session_timeout * 2 / 3 {
            self.abandon();
        } else if silence > self.session_timeout / 8
            && !link.unanswered.values().any(|sent| *sent == Sent::Heartbeat)
        {
            self.send(Sent::Heartbeat, Request::Heartbeat).await;
        }
    }

    fn has_room(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.unanswered.len() < MAX_UNANSWERED)
    }

    async fn send(&mut self, sent: Sent, request: Request) {
        let Some(link) = &mut self.link else { return };
        link.last_tag += 1;
        link.unanswered.insert(link.last_tag, sent);
        let _reported_by_the_last_delivery = link.connection.send(link.last_tag, request).await;
    }

    fn receive(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Reply(reply) => self.receive_reply(&reply),
            Delivery::Watch(event) => self.last_seen = self.last_seen.max(event.zxid),
            Delivery::Closed(reason) => {
                self.link = None;
                if matches!(reason, CloseReason::Expired | CloseReason::OtherHistory) {
                    self.session = None;
                    self.last_seen = Zxid::ZERO;
                }
            }
            Delivery::Connected(_) => {}
        }
    }

    fn receive_reply(&mut self, reply: &Reply) {
        let (Some(link), inner) = (&mut self.link, self.world.inner()) else { return };
        self.last_seen = self.last_seen.max(reply.zxid);
        match link.unanswered.remove(&reply.tag) {
            Some(Sent::Write(id)) => {
                if let Err((invariant, what)) = inner.oracle.unnumbered_reply(id, reply) {
                    let what = format!("C{} at S{}: {what}", self.process, link.server);
                    inner.checker().fail(Failure::Violated { at: self.world.now(), invariant, what });
                }
            }
            Some(Sent::Heartbeat) => link.confirmed_at = self.world.now(),
            Some(Sent::Other) | None => {}
        }
    }
}
