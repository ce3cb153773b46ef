//! Moves the copy of a mirror from one state of the tree to a later one.
//!
//! A watch reports that nodes have changed. One query then returns all changed nodes as they are at one moment, and the copy takes them together.
//!
//! If they do not fit into one answer, the updater reads them in many requests, and sets them aside, because they may show different
//! moments. They form one state if no node has changed meanwhile. Otherwise it tries the query again, now only for the changes during
//! those reads. So the copy advances as long as the client reads faster than the writers change different nodes.

use std::future::{IntoFuture as _, poll_fn};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::StreamExt as _;
use futures::channel::{mpsc, oneshot};
use parking_lot::Mutex;

use crate::client::{
    Changed, Client, ClientError, FoundNodes, NodeReader, SessionState, SessionStates, Update,
};
use crate::types::{Stat, ZnodePath, Zxid};

use super::mirror_copy::{MirrorCopy, Unreported};
use super::mirror_events::LatestEvents;

/// Keeps the copy of a [`Mirror`](super::Mirror) up to date.
pub(super) struct Updater {
    client: Client,
    root: ZnodePath,
    /// How many levels below the root belong to the copy.
    levels: usize,
    reader: NodeReader,
    events: LatestEvents,
    states: SessionStates,
    copy: Arc<Mutex<MirrorCopy>>,
    /// The nodes that were read, but that do not form one state with the copy yet.
    staged: FoundNodes,
    new_waiters: mpsc::UnboundedReceiver<Waiter>,
    waiters: Vec<Waiter>,
    /// Why the updates have failed.
    failure: Option<ClientError>,
}

/// A call that waits until the copy includes `zxid`. The client has already seen that zxid.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) zxid: Zxid,
    pub(super) done: oneshot::Sender<()>,
}

impl Updater {
    /// Reads all nodes into a new copy, which then collects its changes.
    pub(super) async fn start(
        client: &Client,
        root: ZnodePath,
        levels: usize,
        new_waiters: mpsc::UnboundedReceiver<Waiter>,
    ) -> Result<Self, ClientError> {
        let client = client.without_timeout();
        let states = client.states();
        let mut reader = NodeReader::new(&client, &root, levels);
        // The watch comes first, so no change is missed: the read sees it, or the watch reports it, or both.
        let mut events = LatestEvents::watch(&client, &root, levels).await?;
        let nodes = Arc::new(events.receive_during(reader.read_all()).await?);
        let mut updater = Self {
            client,
            root,
            levels,
            reader,
            events,
            states,
            copy: Arc::new(Mutex::new(MirrorCopy { nodes, ..MirrorCopy::default() })),
            staged: FoundNodes::new(),
            new_waiters,
            waiters: Vec::new(),
            failure: None,
        };
        while !updater.is_synced() {
            updater.advance().await?;
        }
        updater.copy.lock().unreported = Some(Unreported::default());
        Ok(updater)
    }

    pub(super) fn copy(&self) -> Arc<Mutex<MirrorCopy>> {
        Arc::clone(&self.copy)
    }

    /// Updates the copy until that fails.
    pub(super) async fn run(mut self) -> ClientError {
        loop {
            if let Err(error) = self.advance().await {
                return self.failure.insert(error).clone();
            }
        }
    }

    /// Performs the next step in updating the copy. If there is nothing to do, waits for events.
    async fn advance(&mut self) -> Result<(), ClientError> {
        poll_fn(|context| Poll::Ready(self.receive_waiters(context))).await;
        self.release_waiters();
        if self.events.has_gap() {
            self.set_synced(false);
            self.read_all().await?;
        } else if !self.is_synced() {
            self.events.receive_during(self.client.sync()).await?;
            if self.catch_up().await? {
                self.set_synced(true);
            }
        } else if self.events.is_empty() && self.staged.is_empty() && self.waiters.is_empty() {
            self.wait().await;
        } else {
            self.catch_up().await?;
        }
        Ok(())
    }

    /// Starts again with a new watch, and stages all nodes.
    async fn read_all(&mut self) -> Result<(), ClientError> {
        self.staged.clear();
        self.events = LatestEvents::watch(&self.client, &self.root, self.levels).await?;
        let nodes = self.events.receive_during(self.reader.read_all()).await?;
        self.staged = self.copy.lock().nodes.keys().map(|path| (path.clone(), None)).collect();
        self.staged.extend(nodes.into_iter().map(|(path, node)| (path, Some(node))));
        Ok(())
    }

    /// Makes one attempt to give the copy a state that includes all that the client has seen. Returns whether it has succeeded.
    async fn catch_up(&mut self) -> Result<bool, ClientError> {
        let seen = self.client.last_seen();
        let zxid = match self.query_changed().await? {
            Some(Update { nodes, zxid }) => {
                self.staged.extend(nodes);
                self.events.forget_through(zxid);
                zxid
            }
            None if self.read_reported().await? => seen,
            None => return Ok(false),
        };
        // After a gap, the client may be allowed to read other nodes than before.
        if self.events.has_gap() {
            return Ok(false);
        }
        let mut copy = self.copy.lock();
        copy.update(std::mem::take(&mut self.staged));
        copy.zxid = copy.zxid.max(zxid);
        MirrorCopy::publish(copy);
        Ok(true)
    }

    /// Asks for all changed nodes at once. Returns `None` if that is impossible, or if a plain read does the same.
    async fn query_changed(&mut self) -> Result<Option<Update>, ClientError> {
        if self.levels == 0 {
            return Ok(None);
        }
        let Some(since) = self.events.since() else { return Ok(None) };
        match self.events.receive_during(self.reader.read_changed(since)).await? {
            Changed::Nodes(update) => Ok(Some(update)),
            // Serves only the rollout from 0.2.0. Plain reads give exact stats, so they have the first attempt.
            Changed::Unsupported if !self.staged.is_empty() => {
                let known = |path: &ZnodePath| last_read(&self.staged, &self.copy, path);
                self.events.receive_during(self.reader.replay_changes(since, known)).await
            }
            Changed::Unsupported | Changed::TooMany => Ok(None),
        }
    }

    /// Stages the nodes that have events. Returns whether they form one state with the copy.
    async fn read_reported(&mut self) -> Result<bool, ClientError> {
        let mut unread = Vec::new();
        for (path, event) in self.events.take() {
            if !event.is_deletion {
                unread.push(path.clone());
            }
            self.staged.insert(path, None);
        }
        if unread.is_empty() {
            // Any response arrives after the events of all earlier transactions, so none of those is incomplete.
            self.events.receive_during(self.client.exists(&self.root).into_future()).await?;
        } else {
            let nodes = self.events.receive_during(self.reader.read_nodes(unread)).await?;
            self.staged.extend(nodes.into_iter().map(|(path, node)| (path, Some(node))));
            if self.levels == 0 {
                return Ok(true);
            }
        }
        // The order matters: the watch may become complete just after its events were received.
        let has_all_events = self.events.backlog().is_complete();
        self.events.receive_during(std::future::ready(())).await;
        self.events.forget_read(|path| Some(last_read(&self.staged, &self.copy, path)?.mzxid));
        Ok(has_all_events && self.events.is_empty())
    }

    /// Waits for an event, a waiter, or a change of the session's state.
    async fn wait(&mut self) {
        let mut is_connected = true;
        poll_fn(|context| {
            self.copy.lock().idle = None;
            self.events.receive(context);
            if let Poll::Ready(state) = self.states.poll_next_unpin(context) {
                is_connected = state == Some(SessionState::Connected);
            } else if !self.receive_waiters(context) && self.events.is_empty() {
                self.copy.lock().idle = Some(self.events.backlog());
                return Poll::Pending;
            }
            Poll::Ready(())
        })
        .await;
        if !is_connected {
            self.set_synced(false);
        }
    }

    /// Receives the new waiters, which also wait for the events that have arrived before them. Returns whether there were any.
    fn receive_waiters(&mut self, context: &mut Context<'_>) -> bool {
        let before = self.waiters.len();
        while let Poll::Ready(Some(Waiter { zxid, done })) = self.new_waiters.poll_next_unpin(context) {
            self.events.receive(context);
            self.waiters.push(Waiter { zxid: zxid.max(self.events.newest()), done });
        }
        self.waiters.len() > before
    }

    /// Wakes the calls whose zxid the copy includes, and forgets those that were dropped.
    fn release_waiters(&mut self) {
        // New credentials cause a gap without a new zxid.
        let included = (self.is_synced() && !self.events.has_gap()).then(|| self.copy.lock().zxid);
        for waiter in
            self.waiters.extract_if(.., |waiter| Some(waiter.zxid) <= included || waiter.done.is_canceled())
        {
            // The caller may have stopped waiting.
            let _sent = waiter.done.send(());
        }
    }

    fn is_synced(&self) -> bool {
        self.copy.lock().is_synced
    }

    fn set_synced(&self, is_synced: bool) {
        let mut copy = self.copy.lock();
        copy.is_synced = is_synced;
        if let Some(unreported) = &mut copy.unreported {
            unreported.has_synced = is_synced;
        }
        MirrorCopy::publish(copy);
    }
}

impl Drop for Updater {
    /// The driver drops its tasks when the session ends.
    fn drop(&mut self) {
        let error = self.failure.take().unwrap_or_else(|| self.client.final_error());
        self.copy.lock().end = Some(error);
        self.set_synced(false);
    }
}

/// Returns the stat of a node as it was last read.
fn last_read(staged: &FoundNodes, copy: &Mutex<MirrorCopy>, path: &ZnodePath) -> Option<Stat> {
    match staged.get(path) {
        Some(node) => node.as_ref().map(|node| node.stat),
        None => copy.lock().nodes.get(path).map(|node| node.stat),
    }
}
