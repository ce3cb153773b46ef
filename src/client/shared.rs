use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};

use super::ClientError;
use super::callers::{CallId, Caller, Callers};
use super::ensemble_time::Sample;
use super::mailbox::Mailbox;
use super::queued_call::{CallOutcome, QueuedCall};
use super::state::{STATES_CAPACITY, SessionState, SessionStates};
use super::unawaited::free_driver;
use super::window::CallWindow;

use crate::load::limits::{DIRECT_READ_WORK, TIME_SLICE};
use crate::load::{Budget, Load};
use crate::node::work::OwnClient;
use crate::node::{Clock, DirectReader};
use crate::peer::{ReadLevel, Reply, Request};
use crate::types::{ErrorCode, Password, SessionId, Time, Zxid};

/// State that the handles of a client share with its driver: the window of calls, and the state of the session.
#[derive(Debug)]
pub(super) struct Shared {
    inner: Mutex<SharedState>,
    callers: Callers,
    /// The error of all calls, once the session has ended. It is set under the lock, but each read of a cached value checks it without.
    ended: OnceLock<ClientError>,
    time_sample: Mutex<Option<Sample>>,
}

#[derive(Debug)]
struct SharedState {
    window: CallWindow,
    next_number: u64,
    abandoned: bool,
    driver: Option<Waker>,
    state: SessionState,
    session: Option<(SessionId, Password)>,
    last_seen: Zxid,
    valid_until: Option<Time>,
    listeners: Vec<StateListener>,
    /// The tasks that wait for a connection.
    connecting: BTreeMap<u64, Waker>,
    next_connecting: u64,
    direct: Option<DirectAccess>,
    /// The work that direct reads may still do before the driver has run again.
    direct_budget: Budget,
    /// The time of the first direct read since the driver has run, or of the last one whose task has yielded.
    direct_since: Option<Time>,
}

/// The result of a direct read.
pub(super) struct DirectRead {
    pub(super) outcome: CallOutcome,
    /// Whether the task should let others run. Its own work between the reads may have kept its thread for long.
    pub(super) should_yield: bool,
}

/// A connection to a server in this process whose identities and watches are restored.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct DirectAccess {
    pub(super) reader: DirectReader,
    /// How many watch events of the connection have reached their watches.
    pub(super) events: u64,
}

/// New work for the driver, collected from the client's handles.
#[derive(Debug)]
pub(super) struct DriverWork {
    pub(super) entered: VecDeque<QueuedCall>,
    /// Whether the last handle was dropped and no call waits for space in the window.
    pub(super) abandoned: bool,
}

/// A reader of the session's states.
#[derive(Clone, Debug)]
struct StateListener {
    mailbox: Mailbox<SessionState>,
    /// Whether the reader is also woken when `valid_until` moves to an earlier time.
    follows_validity: bool,
}

impl OwnClient for Shared {
    fn live_session(&self) -> Option<SessionId> {
        let (session, _) = self.session()?;
        self.ended().is_none().then_some(session)
    }
}

impl Shared {
    pub(super) fn new(window: Load, callers: Callers) -> Self {
        let inner = Mutex::new(SharedState {
            window: CallWindow::new(window),
            next_number: 0,
            abandoned: false,
            driver: None,
            state: SessionState::Connecting,
            session: None,
            last_seen: Zxid::ZERO,
            valid_until: None,
            listeners: Vec::new(),
            connecting: BTreeMap::new(),
            next_connecting: 0,
            direct: None,
            direct_budget: Budget::new(0),
            direct_since: None,
        });
        Self { inner, callers, ended: OnceLock::new(), time_sample: Mutex::default() }
    }

    pub(super) const fn callers(&self) -> &Callers {
        &self.callers
    }

    /// Issues a call; calls are sent in the order of issue. Returns the call's id, for [`withdraw`](Self::withdraw).
    pub(super) fn issue(&self, caller: Caller, mut call: QueuedCall) -> Result<CallId, ClientError> {
        let mut inner = self.inner.lock();
        if let Some(error) = self.ended.get() {
            return Err(error.clone());
        }
        let ticket = self.callers.begin(caller, call.kind());
        let id = ticket.id;
        call.ticket = Some(ticket);
        inner.window.issue(id.1, call);
        let driver = if inner.window.has_entered() { inner.driver.take() } else { None };
        drop(inner);
        if let Some(waker) = driver {
            waker.wake();
        }
        Ok(id)
    }

    /// Answers a read on this thread, if the answer is one that the server could have sent now. That is not the case while a watch
    /// event is under way, or after the lease has ended. Only a local read may overtake an earlier call, or the deletion of a dropped node.
    pub(super) fn read_directly(&self, clock: &dyn Clock, request: &Request) -> Option<DirectRead> {
        let is_local = matches!(
            request,
            Request::Read { level: ReadLevel::Local, .. } | Request::Query(_, ReadLevel::Local)
        );
        let inner = self.inner.lock();
        let is_first = inner.window.is_empty() && !self.callers.has_releases();
        let is_allowed = (is_first || is_local) && !inner.direct_budget.is_spent();
        if !is_allowed {
            return None;
        }
        let access = inner.direct.as_ref()?.clone();
        let valid_until = inner.valid_until?;
        // The host's code runs during the read, and may use this client.
        drop(inner);
        let now = clock.now().time;
        if valid_until <= now {
            return None;
        }
        let (Reply { zxid, result, .. }, work) = access.reader.read(access.events, request)?;
        // Only the driver knows the limits that such a refusal names.
        if matches!(&result, Err(refusal) if matches!(refusal.code, ErrorCode::BadArguments | ErrorCode::CommandTooLarge))
        {
            return None;
        }
        let mut inner = self.inner.lock();
        // If the connection was lost meanwhile, the next server may have accepted the client with an older zxid.
        inner.direct.as_ref().filter(|current| current.reader == access.reader)?;
        inner.direct_budget.spend(work);
        inner.last_seen = inner.last_seen.max(zxid);
        let should_yield = inner.direct_since.take_if(|since| *since + TIME_SLICE <= now).is_some();
        inner.direct_since.get_or_insert(now);
        Some(DirectRead {
            outcome: CallOutcome { zxid, result, excess: None, watch: None, owned: None },
            should_yield,
        })
    }

    pub(super) fn set_direct(&self, direct: Option<DirectAccess>) {
        self.inner.lock().direct = direct;
    }

    /// Withdraws a call whose caller has stopped waiting. It is never sent if it has not entered the window yet.
    pub(super) fn withdraw(&self, id: CallId) {
        self.callers.abandon(id);
        let mut inner = self.inner.lock();
        let call = inner.window.withdraw(id.1);
        // Wake the driver: if all handles were dropped, this call may have been the last reason to keep the session
        // open.
        let driver = if call.is_some() { inner.driver.take() } else { None };
        // Dropping the call wakes its task, which may call a method of `self`, so the lock must be free.
        drop(inner);
        drop(call);
        if let Some(waker) = driver {
            waker.wake();
        }
        // The call may have been issued in this same poll.
        free_driver();
    }

    /// Returns a new id, unique within this client.
    pub(super) fn unused_number(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.next_number += 1;
        inner.next_number
    }

    pub(super) fn abandon(&self) {
        let mut inner = self.inner.lock();
        inner.abandoned = true;
        let driver = inner.driver.take();
        drop(inner);
        if let Some(waker) = driver {
            waker.wake();
        }
        free_driver();
    }

    /// Waits until the client is connected to a server and has a session.
    pub(super) fn connected(self: &Arc<Self>) -> WaitConnected {
        WaitConnected { shared: Arc::clone(self), number: None }
    }

    pub(super) fn state(&self) -> SessionState {
        self.inner.lock().state
    }

    /// Returns the error of all calls, once the session has ended.
    pub(super) fn ended(&self) -> Option<&ClientError> {
        self.ended.get()
    }

    pub(super) fn session(&self) -> Option<(SessionId, Password)> {
        self.inner.lock().session
    }

    pub(super) fn last_seen(&self) -> Zxid {
        self.inner.lock().last_seen
    }

    pub(super) fn time_sample(&self) -> Option<Sample> {
        *self.time_sample.lock()
    }

    pub(super) fn set_time_sample(&self, sample: Sample) {
        *self.time_sample.lock() = Some(sample);
    }

    pub(super) fn valid_until(&self) -> Option<Time> {
        self.inner.lock().valid_until
    }

    pub(super) fn set_valid_until(&self, valid_until: Option<Time>) {
        let mut inner = self.inner.lock();
        let before = std::mem::replace(&mut inner.valid_until, valid_until);
        if valid_until < before {
            let state = inner.state;
            let listeners = inner.listeners.clone();
            drop(inner);
            // Wakes the tasks that wait for the end of the session.
            let waiting = listeners.iter().filter(|listener| listener.follows_validity);
            for listener in waiting {
                listener.mailbox.push(state, |latest| latest);
            }
        }
    }

    pub(super) fn states(&self) -> SessionStates {
        self.listen(false)
    }

    /// Like `states`, but repeats the current state whenever `valid_until` becomes earlier.
    pub(super) fn states_and_validity(&self) -> SessionStates {
        self.listen(true)
    }

    fn listen(&self, follows_validity: bool) -> SessionStates {
        let mailbox = Mailbox::new(STATES_CAPACITY);
        let mut inner = self.inner.lock();
        if inner.state.is_final() {
            mailbox.push(inner.state, |latest| latest);
            mailbox.close();
        } else {
            // A sweep leaves room for as many listeners again, so each costs a constant time.
            if inner.listeners.len() == inner.listeners.capacity() {
                inner.listeners.retain(|listener| !listener.mailbox.is_orphaned());
                let len = inner.listeners.len();
                inner.listeners.reserve(len);
            }
            inner.listeners.push(StateListener { mailbox: mailbox.clone(), follows_validity });
        }
        SessionStates { mailbox }
    }

    /// Takes the new work, and registers the driver to be woken when there is more.
    pub(super) fn take_work(&self, context: &mut Context<'_>) -> DriverWork {
        let mut inner = self.inner.lock();
        inner.driver = Some(context.waker().clone());
        inner.direct_budget = Budget::new(DIRECT_READ_WORK);
        inner.direct_since = None;
        DriverWork {
            entered: inner.window.take_entered(),
            abandoned: inner.abandoned && !inner.window.has_waiting(),
        }
    }

    /// Frees the window space of calls that were answered, and records the largest zxid that the driver has seen. Call this before
    /// a caller gets its answer, so that its next read can be a direct one.
    pub(super) fn record_answered(&self, answered: Load, zxid: Zxid) {
        let mut inner = self.inner.lock();
        inner.window.free(answered);
        inner.last_seen = inner.last_seen.max(zxid);
    }

    pub(super) fn set_state(&self, state: SessionState, session: Option<(SessionId, Password)>) {
        let mut inner = self.inner.lock();
        inner.session = session.or(inner.session);
        Self::change_state(inner, state);
    }

    fn change_state(mut inner: MutexGuard<'_, SharedState>, state: SessionState) {
        if inner.state == state {
            return;
        }
        inner.state = state;
        inner.listeners.retain(|listener| !listener.mailbox.is_orphaned());
        let listeners = inner.listeners.clone();
        let connecting = std::mem::take(&mut inner.connecting);
        drop(inner);
        for listener in listeners {
            listener.mailbox.push(state, |latest| latest);
            if state.is_final() {
                listener.mailbox.close();
            }
        }
        for waker in connecting.into_values() {
            waker.wake();
        }
    }

    /// Makes every call fail from now on. Returns the calls that the driver has not taken yet.
    pub(super) fn end(
        &self,
        state: SessionState,
        error: ClientError,
    ) -> impl Iterator<Item = QueuedCall> + use<> {
        let mut inner = self.inner.lock();
        self.ended.get_or_init(|| error);
        inner.valid_until = Some(Time::ZERO);
        inner.direct = None;
        let late = inner.window.take_all();
        // Under the same lock, so that a caller who gets the error also sees the final state.
        Self::change_state(inner, state);
        late
    }
}

/// A future that resolves when the client is connected to a server and has a session.
#[derive(Debug)]
pub(super) struct WaitConnected {
    shared: Arc<Shared>,
    number: Option<u64>,
}

impl Future for WaitConnected {
    type Output = Result<SessionId, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let shared = Arc::clone(&self.shared);
        let mut inner = shared.inner.lock();
        if let Some(error) = shared.ended.get() {
            return Poll::Ready(Err(error.clone()));
        }
        if let (SessionState::Connected, Some((session, _))) = (inner.state, inner.session) {
            return Poll::Ready(Ok(session));
        }
        let number = *self.number.get_or_insert_with(|| {
            inner.next_connecting += 1;
            inner.next_connecting
        });
        inner.connecting.insert(number, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for WaitConnected {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            // The waker must be dropped outside of the lock: it may own a task that owns a client handle.
            let waker = self.shared.inner.lock().connecting.remove(&number);
            drop(waker);
        }
    }
}
