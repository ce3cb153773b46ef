//! What a user's processes did, and what was done to them. The trace has the side of the servers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};

use quorate::types::{SessionId, Time};

use crate::{Actor, Executor};

/// How many entries are kept for each process.
const KEPT: usize = 20_000;

/// A clone is another handle to the same timeline.
#[derive(Clone, Debug)]
pub(crate) struct Timeline {
    executor: Executor,
    state: Arc<Mutex<TimelineState>>,
}

#[derive(Debug, Default)]
pub(crate) struct TimelineState {
    /// Whether entries are kept. The clients and the sessions are always followed.
    is_recording: bool,
    /// Whether a fault is being injected that has its entry already. Only its losses are added then.
    is_muted: bool,
    /// The names of hosts, and of the servers on them.
    pub(crate) names: BTreeMap<Actor, Arc<str>>,
    /// The process whose code runs now.
    pub(crate) running: Option<Actor>,
    /// The host that has failed the world by using a thread, and how it did. The failure has no field for that.
    pub(crate) thread_use: Option<(Actor, &'static str)>,
    pub(crate) clients: BTreeMap<u64, ClientView>,
    /// The sessions that the quorum still has.
    pub(crate) sessions: BTreeMap<SessionId, SessionView>,
    /// The sessions that a leader has found to be expired, each with the number of commits that did not close it.
    pub(crate) expiring: BTreeMap<SessionId, usize>,
    /// The entries that have not ended, by their numbers.
    pub(crate) open: BTreeMap<u64, Entry>,
    ended: BTreeMap<Actor, VecDeque<Entry>>,
    last_number: u64,
    /// The tasks that wait for the next expiry.
    expiry_listeners: Vec<oneshot::Sender<()>>,
}

/// A client that has not ended.
#[derive(Debug)]
pub(crate) struct ClientView {
    pub(crate) process: Actor,
    pub(crate) session: Option<SessionId>,
    pub(crate) is_connected: bool,
    /// The watched paths, each with whether its watch is persistent.
    pub(crate) watches: BTreeSet<(String, bool)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionView {
    pub(crate) process: Actor,
    pub(crate) timeout: Duration,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) number: u64,
    pub(crate) actor: Actor,
    pub(crate) kind: EntryKind,
    pub(crate) began: Time,
    pub(crate) ended: Option<Time>,
    pub(crate) text: String,
    /// Whether a task or a method of a recipe has made this call.
    pub(crate) is_of_recipe: bool,
}

/// Returns whether an entry is a recipe's own call, or is about the node of a lock.
pub(super) fn is_of_recipe(entry: &Entry) -> bool {
    // The user's fenced writes begin with a check of that node.
    let is_of_lock = entry.text.contains("/_c_") && !entry.text.starts_with("multi [check");
    entry.is_of_recipe || is_of_lock && entry.kind != EntryKind::Log
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::IntoStaticStr)]
pub(crate) enum EntryKind {
    Call,
    FailedCall,
    Fault,
    /// A fault that the trace has too.
    TracedFault,
    /// The start or the end of a session.
    Session,
    /// A watch has fired, or a connection has changed.
    Notice,
    /// A line of `tracing`.
    Log,
    /// The user's code has opened or closed a connection.
    Socket,
    /// The user's code has changed the name or the length of a file.
    File,
    /// What a power cut has done to a file of the user's code.
    Loss,
}

impl Timeline {
    pub(crate) fn new(executor: Executor, is_recording: bool) -> Self {
        Self {
            executor,
            state: Arc::new(Mutex::new(TimelineState { is_recording, ..TimelineState::default() })),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, TimelineState> {
        self.state.lock()
    }

    /// Adds an entry that lasts until [`end`](Self::end), and returns its number.
    pub(crate) fn begin(&self, actor: Actor, kind: EntryKind, text: impl FnOnce() -> String) -> u64 {
        let mut state = self.lock();
        let number = state.next_number();
        if state.is_recording && (!state.is_muted || kind == EntryKind::Loss) {
            let entry = Entry {
                number,
                actor,
                kind,
                began: self.executor.now(),
                ended: None,
                text: text(),
                is_of_recipe: false,
            };
            state.open.insert(number, entry);
        }
        number
    }

    /// Marks an entry that has not ended as the call of a recipe.
    pub(crate) fn attribute_to_recipe(&self, number: u64) {
        if let Some(entry) = self.lock().open.get_mut(&number) {
            entry.is_of_recipe = true;
        }
    }

    pub(crate) fn end(&self, number: u64, complete: impl FnOnce(&mut Entry)) {
        let mut state = self.lock();
        let Some(mut entry) = state.open.remove(&number) else { return };
        entry.ended = Some(self.executor.now());
        complete(&mut entry);
        let entries = state.ended.entry(entry.actor).or_default();
        entries.push_back(entry);
        if entries.len() > KEPT {
            entries.pop_front();
        }
    }

    /// Adds an entry that takes no time.
    pub(crate) fn add(&self, actor: Actor, kind: EntryKind, text: impl FnOnce() -> String) {
        self.end(self.begin(actor, kind, text), |_| ());
    }

    /// Runs `action`, and begins no entry for what it does, except for the data that it destroys.
    pub(crate) fn without_entries(&self, action: impl FnOnce()) {
        let was_muted = std::mem::replace(&mut self.lock().is_muted, true);
        action();
        self.lock().is_muted = was_muted;
    }

    /// Runs code of a process. Its lines of `tracing` get the name of the process and the virtual time.
    pub(crate) fn as_process<T>(&self, process: Actor, code: impl FnOnce() -> T) -> T {
        let name = || self.lock().name(process);
        let _span = tracing::error_span!("simulated", host = name(), time = %self.executor.now()).entered();
        let outer = self.lock().running.replace(process);
        let result = code();
        self.lock().running = outer;
        result
    }

    /// Records that the expiry of a session is committed.
    pub(crate) fn expire(&self, session: SessionId) {
        self.lock().expiring.remove(&session);
        let Some(SessionView { process, .. }) = self.lock().sessions.remove(&session) else { return };
        self.add(process, EntryKind::Session, || {
            format!("the quorum expires session {session}, and deletes its ephemeral nodes")
        });
        self.lock().expiry_listeners.clear();
    }

    /// Returns a future that completes when the next expiry is committed.
    pub(crate) fn next_expiry(&self) -> impl Future<Output = ()> + Unpin + use<> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.lock();
        state.expiry_listeners.retain(|listener| !listener.is_canceled());
        state.expiry_listeners.push(sender);
        receiver.map(drop)
    }
}

impl TimelineState {
    pub(crate) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(crate) fn name(&self, actor: Actor) -> String {
        self.names.get(&actor).map_or_else(|| actor.to_string(), ToString::to_string)
    }

    /// Returns the entries in the order of their beginnings.
    pub(crate) fn entries(&self) -> Vec<Entry> {
        let mut entries: Vec<_> = self.ended.values().flatten().chain(self.open.values()).cloned().collect();
        entries.sort_by_key(|entry| entry.number);
        entries
    }
}
