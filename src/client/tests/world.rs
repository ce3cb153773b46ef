use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::IntoFuture;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::{LocalPool, LocalSpawner};
use futures::task::LocalSpawnExt as _;
use parking_lot::Mutex;

use super::super::{Client, ClientOptions};

use crate::node::manual_clock::ManualClock;
use crate::node::{Clock, Connection, Connector, Delivery, OpenError, ServerEnd};
use crate::peer::{Answer, CloseReason, Connected, Reply, Request, SessionRequest};
use crate::types::{
    ClientId, Epoch, ErrorCode, NumberedRequest, Password, RequestId, SessionId, Stat, WallTime, WatchEvent,
    WatchEventKind, Write, WriteResult, ZnodePath, Zxid,
};

/// The session timeout that the scripted server grants.
pub(super) const TIMEOUT: Duration = Duration::from_secs(9);

/// A scripted server: the test provides its answers.
#[derive(Clone, Default)]
pub(super) struct Server {
    ends: Arc<Mutex<VecDeque<(SessionRequest, ServerEnd)>>>,
    pub(super) down: Arc<AtomicBool>,
}

impl Connector for Server {
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError> {
        if self.down.load(Ordering::Relaxed) {
            return Err(OpenError::Stopped);
        }
        let (connection, end) = Connection::pair(ClientId::new(1), 512, 512);
        self.ends.lock().push_back((request, end));
        Ok(connection)
    }
}

impl Server {
    /// Returns the next attempt of a client to connect. The test has to answer it.
    pub(super) fn attempt(&self) -> Option<(SessionRequest, ServerLink)> {
        let (request, end) = self.ends.lock().pop_front()?;
        Some((request, ServerLink { end: Some(end), zxid: 0 }))
    }
}

/// A client with its scripted servers, its clock and its executor.
pub(super) struct World {
    pub(super) pool: LocalPool,
    pub(super) spawner: LocalSpawner,
    pub(super) clock: ManualClock,
    pub(super) servers: Vec<Server>,
    pub(super) client: Client,
}

impl World {
    pub(super) fn new() -> Self {
        Self::with(1, ClientOptions { session_timeout: TIMEOUT, ..ClientOptions::new([7; 32]) })
    }

    pub(super) fn with(servers: usize, options: ClientOptions) -> Self {
        let pool = LocalPool::new();
        let spawner = pool.spawner();
        let clock = ManualClock::default();
        let servers: Vec<Server> = (0..servers).map(|_| Server::default()).collect();
        let connectors = servers.iter().map(|server| Arc::new(server.clone()) as Arc<dyn Connector>);
        let shared_clock: Arc<dyn Clock> = Arc::new(clock.clone());
        let (client, driver) = Client::new(connectors, shared_clock, options).unwrap();
        spawner.spawn_local(driver).unwrap();
        Self { pool, spawner, clock, servers, client }
    }

    /// Runs all tasks until none can make progress.
    pub(super) fn run(&mut self) {
        self.pool.run_until_stalled();
    }

    /// Runs all tasks, moves the clock, and runs all tasks again.
    pub(super) fn advance(&mut self, duration: Duration) {
        self.run();
        self.clock.advance(duration);
        self.run();
    }

    /// Returns the next attempt of the client to connect to server `index`. The test has to answer it.
    pub(super) fn attempt(&mut self, index: usize) -> Option<(SessionRequest, ServerLink)> {
        self.run();
        self.servers[index].attempt()
    }

    /// Lets server 0 accept the client, with session 0x77.
    pub(super) fn attach(&mut self) -> ServerLink {
        self.attach_to(0)
    }

    pub(super) fn attach_to(&mut self, index: usize) -> ServerLink {
        let (request, mut link) = self.attempt(index).expect("the client must try to connect to this server");
        link.connect(&request);
        self.run();
        link
    }

    /// Issues a call now. The returned [`Outcome`] shows its result later.
    pub(super) fn issue<T: 'static>(
        &mut self,
        call: impl IntoFuture<Output = T, IntoFuture: 'static>,
    ) -> Outcome<T> {
        let call = call.into_future();
        let outcome = Outcome(Rc::new(RefCell::new(None)));
        let result = outcome.clone();
        self.spawner.spawn_local(async move { *result.0.borrow_mut() = Some(call.await) }).unwrap();
        self.run();
        outcome
    }
}

/// The result of a call, once there is one.
pub(super) struct Outcome<T>(Rc<RefCell<Option<T>>>);

impl<T> Clone for Outcome<T> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<T> Outcome<T> {
    pub(super) fn take(&self) -> Option<T> {
        self.0.borrow_mut().take()
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.borrow().is_none()
    }
}

/// The server's end of a connection, and the server's current zxid.
pub(super) struct ServerLink {
    end: Option<ServerEnd>,
    pub(super) zxid: u32,
}

impl ServerLink {
    pub(super) fn connect(&mut self, request: &SessionRequest) {
        let resumed = request.resume.is_some();
        self.deliver(Delivery::Connected(Connected {
            client: ClientId::new(1),
            session: SessionId::from_u64(0x77),
            password: Password::new([9; 16]),
            timeout_millis: TIMEOUT.as_millis() as u32,
            resumed,
        }));
    }

    /// Returns the requests that have arrived.
    pub(super) fn requests(&mut self) -> Vec<(u64, Request)> {
        let inbound = &mut self.end.as_mut().expect("the link is open").inbound;
        std::iter::from_fn(|| inbound.next().now_or_never().flatten()).collect()
    }

    /// Returns whether the client has dropped the connection.
    pub(super) fn is_dropped(&mut self) -> bool {
        let inbound = &mut self.end.as_mut().expect("the link is open").inbound;
        inbound.next().now_or_never() == Some(None)
    }

    pub(super) fn deliver(&mut self, delivery: Delivery) {
        self.end.as_mut().expect("the link is open").outbound.deliver(delivery).unwrap();
    }

    /// Answers with the server's current zxid.
    pub(super) fn answer(&mut self, tag: u64, answer: Answer) {
        self.reply(tag, Ok(answer));
    }

    pub(super) fn refuse(&mut self, tag: u64, code: ErrorCode) {
        self.reply(tag, Err(code));
    }

    pub(super) fn event(&mut self, at: Zxid, kind: WatchEventKind, path: &str) {
        self.deliver(Delivery::Watch(event(at, kind, path)));
    }

    pub(super) fn close(&mut self, reason: CloseReason) {
        self.end.take().expect("the link is open").outbound.close(reason);
    }

    pub(super) fn reply(&mut self, tag: u64, result: Result<Answer, ErrorCode>) {
        let result = result.map_err(Into::into);
        let zxid = zxid(self.zxid);
        self.deliver(Delivery::Reply(Reply { client: ClientId::new(1), tag, zxid, result }));
    }
}

pub(super) fn zxid(counter: u32) -> Zxid {
    if counter == 0 { Zxid::ZERO } else { Zxid::new(Epoch::new(1), counter) }
}

pub(super) fn event(at: Zxid, kind: WatchEventKind, path: &str) -> WatchEvent {
    WatchEvent { zxid: at, kind, path: ZnodePath::parse(path).unwrap() }
}

pub(super) fn stat() -> Stat {
    Stat {
        czxid: zxid(1),
        mzxid: zxid(1),
        pzxid: zxid(1),
        ctime: WallTime::default(),
        mtime: WallTime::default(),
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner: SessionId::NONE,
        data_length: 0,
        num_children: 0,
    }
}

/// Returns the answer to a `set`.
pub(super) fn set() -> Answer {
    Answer::Written(WriteResult::DataSet(stat()))
}

/// Returns the path and the request id of a `set`.
pub(super) fn set_of(request: &Request) -> (String, NumberedRequest) {
    match request {
        Request::Write { write: Write::SetData { path, .. }, number: Some(number) } => {
            (path.as_str().to_owned(), *number)
        }
        other => panic!("expected a `SetData` write with a request id: {other:?}"),
    }
}

pub(super) fn number(id: u64, acknowledged_below: u64) -> NumberedRequest {
    NumberedRequest { id: RequestId::new(id), acknowledged_below: RequestId::new(acknowledged_below) }
}
