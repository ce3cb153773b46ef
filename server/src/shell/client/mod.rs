//! A blocking client of ZooKeeper's protocol. A thread keeps one session alive and connects to one of several servers. After a lost
//! connection it resumes the session, and sends the credentials and watches again.

mod bridge;
mod calls;
mod code;
mod driver;
#[cfg(test)]
mod driver_tests;
mod event;
mod path;
mod security;
mod servers;
mod status;
mod watches;
mod wire;
#[cfg(test)]
mod wire_tests;

use std::io;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_zookeeper::record::{Decoder, Record, RequestBody};
use tokio::sync::mpsc::UnboundedSender;

pub(crate) use calls::{CallError, CreateKind};
pub(crate) use code::KeeperCode;
pub(crate) use event::Event;
pub(crate) use path::BadPath;
pub(crate) use security::{ClientSecurity, Embedded};
pub(crate) use servers::{BadConnectString, ConnectString};
pub(crate) use status::{ClientState, Listener};
pub(crate) use watches::WatchTarget;

use driver::{Driver, DriverRequest, Settings};
use status::Status;

/// A session with an ensemble.
pub(crate) struct Client {
    connect: ConnectString,
    requests: UnboundedSender<DriverRequest>,
    status: Status,
    driver: Mutex<Option<JoinHandle<()>>>,
}

/// A handle for awaiting the answer to a submitted call.
#[must_use]
pub(crate) struct PendingReply(mpsc::Receiver<Result<Bytes, KeeperCode>>);

impl Client {
    /// Creates a client that connects in the background. `timeout` is the session timeout. Calls on the client wait for the
    /// connection, and fail once every server has been tried without success.
    ///
    /// # Errors
    ///
    /// Returns an error if the thread cannot be started.
    pub(crate) fn open(
        connect: ConnectString,
        timeout: Duration,
        read_only: bool,
        security: ClientSecurity,
        listener: Listener,
    ) -> io::Result<Self> {
        let (requests, receiver) = tokio::sync::mpsc::unbounded_channel();
        let status = Status::new(listener, connect.chroot.clone());
        let settings =
            Settings { servers: connect.servers.clone(), session_timeout: timeout, read_only, security };
        let driver = Driver::new(settings, receiver, status.clone());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let driver = std::thread::Builder::new()
            .name("session".into())
            .spawn(move || runtime.block_on(driver.run()))?;
        Ok(Self { connect, requests, status, driver: Mutex::new(Some(driver)) })
    }

    /// Returns the connection string.
    pub(crate) fn connect_string(&self) -> &ConnectString {
        &self.connect
    }

    /// Returns the current state.
    pub(crate) fn state(&self) -> ClientState {
        self.status.state()
    }

    /// Waits until the client is connected or closed, but not longer than `timeout`. Returns the state.
    pub(crate) fn await_connection(&self, timeout: Duration) -> ClientState {
        self.status.await_connection(timeout)
    }

    /// Closes the session, which deletes its ephemeral nodes. Later calls fail.
    pub(crate) fn close(&self) {
        self.end(DriverRequest::Close);
    }

    /// Ends the client without closing the session. The session and its ephemeral nodes stay until it times out.
    pub(crate) fn abandon(&self) {
        self.end(DriverRequest::Abandon);
    }

    fn submit(&self, call: RequestBody) -> PendingReply {
        let (answer, receiver) = mpsc::channel();
        // If the driver has ended, the request is dropped with its `answer`, and the receiver gets an error.
        let _ = self.requests.send(DriverRequest::Call(call, answer));
        PendingReply(receiver)
    }

    fn end(&self, request: DriverRequest) {
        // This fails only if the driver has ended already.
        let _ = self.requests.send(request);
        let driver = self.driver.lock().take();
        if let Some(driver) = driver {
            // `join` fails only if the driver panicked. Its thread has ended either way.
            let _ = driver.join();
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.end(DriverRequest::Close);
    }
}

impl PendingReply {
    /// Waits for the answer and returns its body.
    ///
    /// # Errors
    ///
    /// Returns the server's error code, or a client-side code such as `CONNECTION_LOSS` if no answer arrived.
    fn wait(self) -> Result<Bytes, KeeperCode> {
        self.0.recv().unwrap_or(Err(KeeperCode::CONNECTION_LOSS))
    }

    /// Waits for the answer and decodes its body.
    fn record<R: Record>(self) -> Result<R, KeeperCode> {
        let body = self.wait()?;
        R::decode(&mut Decoder::new(body)).map_err(|_| KeeperCode::MARSHALLING_ERROR)
    }
}
