use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::SystemTime;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::words::{ConnectionReport, ServerReport};
use crate::{Activity, ClientConnection};
use quorate::peer::Connected;
use quorate::types::{SessionId, Time};

use super::long_requests::LongRequests;

/// The connections of one or several listeners, with their counters. The connections of quorate's own clients are
/// included. Their requests are counted when they are answered, and have no latency.
#[derive(Debug)]
pub struct ConnectionRegistry {
    started: Instant,
    state: Mutex<RegistryState>,
    /// Total length of the outstanding requests on all connections, in bytes.
    outstanding_len: AtomicUsize,
    pub(super) long_requests: LongRequests,
}

#[derive(Debug, Default)]
struct RegistryState {
    /// The id of the next connection.
    next: u64,
    connections: BTreeMap<u64, Arc<ConnectionEntry>>,
    by_address: BTreeMap<IpAddr, usize>,
    /// The tasks of the connections that have no session yet, oldest first.
    sessionless: BTreeMap<u64, AbortHandle>,
    activity: Activity,
    /// Number of outstanding requests on all connections. The total is stored here so that a report need not lock every
    /// connection.
    outstanding: usize,
    rejected: u64,
}

/// The registry's entry for one connection.
#[derive(Debug)]
pub(super) struct ConnectionEntry {
    address: SocketAddr,
    is_secure: AtomicBool,
    established_millis: i64,
    /// Wakes the connection's task when the listener stops.
    pub(super) waker: AtomicWaker,
    counters: Mutex<ConnectionCounters>,
}

#[derive(Clone, Copy, Debug)]
struct ConnectionCounters {
    session: SessionId,
    timeout_millis: u32,
    outstanding: usize,
    outstanding_len: usize,
    activity: Activity,
}

/// The registration of one connection. Dropping it removes the connection from the registry.
#[derive(Debug)]
pub(super) struct Registration {
    registry: Arc<ConnectionRegistry>,
    number: u64,
    pub(super) entry: Arc<ConnectionEntry>,
}

impl ConnectionRegistry {
    /// Creates a registry without connections. The uptime in reports is measured from this call.
    #[must_use]
    pub fn new() -> Self {
        Self {
            started: Instant::now(),
            state: Mutex::default(),
            outstanding_len: AtomicUsize::new(0),
            long_requests: LongRequests::default(),
        }
    }

    /// Returns the number of connections.
    #[must_use]
    pub fn len(&self) -> usize {
        self.state.lock().connections.len()
    }

    /// Returns whether there are no connections.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the total counters of all connections since the start, or since the last [`reset`](Self::reset).
    #[must_use]
    pub fn activity(&self) -> Activity {
        self.state.lock().activity
    }

    /// Returns a report on each connection, oldest first.
    #[must_use]
    pub fn connections(&self) -> Vec<ConnectionReport> {
        let entries: Vec<_> = self.state.lock().connections.values().cloned().collect();
        let started = self.started_millis();
        entries.iter().map(|entry| entry.report(started)).collect()
    }

    /// Resets the total counters. The counters of each connection are not reset.
    pub fn reset(&self) {
        let mut state = self.state.lock();
        state.activity = Activity::default();
        state.rejected = 0;
    }

    /// Resets the counters of each connection. The total counters are not reset.
    pub fn reset_connections(&self) {
        let entries: Vec<_> = self.state.lock().connections.values().cloned().collect();
        for entry in entries {
            entry.counters.lock().activity = Activity::default();
        }
    }

    /// Returns the time since the registry was created. All connections use this as their clock.
    pub(super) fn now(&self) -> Time {
        Time::from_micros(u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Returns the total length of the outstanding requests on all connections, in bytes.
    pub(super) fn outstanding_len(&self) -> usize {
        self.outstanding_len.load(Ordering::Relaxed)
    }

    /// Sets the total counters in `report`, and also the list of connections if `lists_connections` is true.
    pub(super) fn fill(&self, report: &mut ServerReport, lists_connections: bool) {
        report.uptime = self.started.elapsed();
        let entries: Option<Vec<_>> = {
            let state = self.state.lock();
            report.activity = state.activity;
            report.connection_count = state.connections.len();
            report.outstanding = state.outstanding;
            report.rejected = state.rejected;
            lists_connections.then(|| state.connections.values().cloned().collect())
        };
        if let Some(entries) = entries {
            let started = self.started_millis();
            report.connections = entries.iter().map(|entry| entry.report(started)).collect();
        }
    }

    /// Registers a connection from `address`. Returns `None` if there are too many from this address. If there are too many in
    /// total, closes the oldest connection that has no session, so that silent connections do not keep clients
    /// out. If there is no such connection to close, returns `None`.
    pub(super) fn register(
        self: &Arc<Self>,
        address: SocketAddr,
        is_secure: bool,
        max_per_address: usize,
        max_total: usize,
    ) -> Option<Registration> {
        let established_millis = wall_millis();
        let mut state = self.state.lock();
        let from_address = state.by_address.get(&address.ip()).copied().unwrap_or(0);
        let is_full = |limit: usize, count: usize| limit != 0 && count >= limit;
        if is_full(max_per_address, from_address) {
            state.rejected += 1;
            return None;
        }
        if is_full(max_total, state.connections.len()) {
            state.rejected += 1;
            if !state.close_oldest_sessionless() {
                return None;
            }
        }
        let number = state.next;
        state.next += 1;
        *state.by_address.entry(address.ip()).or_default() += 1;
        let entry = Arc::new(ConnectionEntry {
            address,
            is_secure: is_secure.into(),
            established_millis,
            waker: AtomicWaker::new(),
            counters: Mutex::new(ConnectionCounters {
                session: SessionId::NONE,
                timeout_millis: 0,
                outstanding: 0,
                outstanding_len: 0,
                activity: Activity::default(),
            }),
        });
        state.connections.insert(number, Arc::clone(&entry));
        Some(Registration { registry: Arc::clone(self), number, entry })
    }

    /// Closes up to `count` connections that have no session, oldest first. Returns how many it closed.
    pub(super) fn close_sessionless(&self, count: usize) -> usize {
        let mut state = self.state.lock();
        (0..count).take_while(|_| state.close_oldest_sessionless()).count()
    }

    /// Sets the task that runs the connection `number`, so that the task can be aborted while the connection has no session.
    pub(super) fn set_task(&self, number: u64, task: AbortHandle) {
        let mut state = self.state.lock();
        // The task is already running. The connection may have a session by now, or be closed.
        let is_sessionless = |entry: &Arc<ConnectionEntry>| entry.counters.lock().session == SessionId::NONE;
        if state.connections.get(&number).is_some_and(is_sessionless) {
            state.sessionless.insert(number, task);
        }
    }

    pub(super) fn wake_all(&self) {
        let entries: Vec<_> = self.state.lock().connections.values().cloned().collect();
        for entry in entries {
            entry.waker.wake();
        }
    }

    /// Returns when the registry was created, in milliseconds since 1970.
    fn started_millis(&self) -> i64 {
        wall_millis() - i64::try_from(self.started.elapsed().as_millis()).unwrap_or(0)
    }
}

impl RegistryState {
    /// Closes the oldest connection that has no session. Returns whether there was one.
    fn close_oldest_sessionless(&mut self) -> bool {
        let Some((number, task)) = self.sessionless.pop_first() else { return false };
        self.remove(number);
        task.abort();
        true
    }

    /// Removes a connection, if it was not removed before.
    fn remove(&mut self, number: u64) {
        self.sessionless.remove(&number);
        let Some(entry) = self.connections.remove(&number) else { return };
        let address = entry.address.ip();
        if let Some(count) = self.by_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.by_address.remove(&address);
            }
        }
    }
}

impl Default for ConnectionRegistry {
    fn default() -> Self {
        Self::new()
    }
}

impl Registration {
    /// Returns the connection's id.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Records the session of a client that uses quorate's own protocol. For ZooKeeper clients, `update` does this.
    pub(super) fn set_session(&self, connected: &Connected) {
        let mut counters = self.entry.counters.lock();
        counters.session = connected.session;
        counters.timeout_millis = connected.timeout_millis;
        drop(counters);
        self.registry.state.lock().sessionless.remove(&self.number);
    }

    /// Counts the traffic of a client that uses quorate's own protocol.
    pub(super) fn count(&self, replies: u64, events: u64) {
        let activity = Activity { received: replies, sent: replies + events, ..Activity::default() };
        self.entry.counters.lock().activity.add(&activity);
        self.registry.state.lock().activity.add(&activity);
    }

    pub(super) fn is_secure(&self) -> bool {
        self.entry.is_secure.load(Ordering::Relaxed)
    }

    /// Records that the client of a port with TLS does not use it.
    pub(super) fn set_plain(&self) {
        self.entry.is_secure.store(false, Ordering::Relaxed);
    }

    /// Updates the registry with the connection's current state, and its activity since the last call.
    pub(super) fn update(&self, connection: &mut ClientConnection) {
        let activity = connection.take_activity();
        let outstanding = connection.outstanding();
        let session = connection.session();
        let (before, has_new_session) = {
            let mut counters = self.entry.counters.lock();
            counters.activity.add(&activity);
            counters.timeout_millis = connection.timeout_millis();
            let has_new_session = std::mem::replace(&mut counters.session, session) != session;
            // Add the new length before subtracting the old one, so that the total never goes below zero.
            let len = connection.outstanding_len();
            self.registry.outstanding_len.fetch_add(len, Ordering::Relaxed);
            let before = std::mem::replace(&mut counters.outstanding_len, len);
            self.registry.outstanding_len.fetch_sub(before, Ordering::Relaxed);
            (std::mem::replace(&mut counters.outstanding, outstanding), has_new_session)
        };
        if !activity.is_empty() || before != outstanding || has_new_session {
            let mut state = self.registry.state.lock();
            if has_new_session {
                state.sessionless.remove(&self.number);
            }
            state.activity.add(&activity);
            state.outstanding = state.outstanding - before + outstanding;
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let ConnectionCounters { outstanding, outstanding_len, .. } = *self.entry.counters.lock();
        self.registry.outstanding_len.fetch_sub(outstanding_len, Ordering::Relaxed);
        let mut state = self.registry.state.lock();
        state.outstanding -= outstanding;
        state.remove(self.number);
    }
}

impl ConnectionEntry {
    /// Returns a report on the connection. `started_millis` is the time at which the registry was created, in milliseconds since 1970.
    fn report(&self, started_millis: i64) -> ConnectionReport {
        let ConnectionCounters { session, timeout_millis, outstanding, activity, .. } = *self.counters.lock();
        let answered = activity.last.map(|last| last.answered.as_micros() / 1_000);
        ConnectionReport {
            address: self.address,
            session,
            timeout_millis,
            outstanding,
            activity,
            established_millis: self.established_millis,
            answered_millis: answered
                .map_or_default(|millis| started_millis.saturating_add(i64::try_from(millis).unwrap_or(0))),
            is_secure: self.is_secure.load(Ordering::Relaxed),
        }
    }
}

fn wall_millis() -> i64 {
    #[expect(clippy::disallowed_methods, reason = "the wall-clock time is used only in reports")]
    let wall = SystemTime::now();
    let since = wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
