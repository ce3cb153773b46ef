use std::collections::BTreeMap;
use std::future::{Future, IntoFuture as _, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::StreamExt as _;
use parking_lot::Mutex;

use crate::client::{Client, ClientError, NodeData, SessionState, SessionStates, WatchItem, WatchStream};
use crate::types::{WatchEvent, WatchEventKind, ZnodePath};

use super::mirror_copy::{FoundNodes, MirrorCopy, Unreported};

/// Keeps the copy of a [`Mirror`](super::Mirror) up to date.
pub(super) struct Updater {
    scope: Scope,
    copy: Arc<Mutex<MirrorCopy>>,
    events: LatestEvents,
    states: SessionStates,
    /// Why the updates have failed.
    failure: Option<ClientError>,
}

impl Updater {
    /// Reads all nodes into a new copy, which then collects its changes.
    pub(super) async fn start(scope: Scope) -> Result<Self, ClientError> {
        let states = scope.client.states();
        let (events, nodes) = scope.watch_and_read().await?;
        let copy = Arc::new(Mutex::new(MirrorCopy { nodes: Arc::new(nodes), ..MirrorCopy::default() }));
        let mut updater = Self { scope, copy, events, states, failure: None };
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
        if self.events.has_gap {
            self.set_synced(false);
            let reading = self.scope.watch_and_read();
            let (events, mut nodes) =
                self.events.remove_deleted_during(&self.scope, &self.copy, &[], reading).await?;
            self.events = events;
            // The read may be older than a deletion that was applied meanwhile.
            nodes.retain(|path, _| {
                self.events.latest.get(path).is_none_or(|event| event.kind != WatchEventKind::Deleted)
            });
            let known = self.copy.lock().nodes.keys().cloned().collect();
            self.update(known, nodes);
        } else if !self.is_synced() {
            // Two round trips are needed after a reconnect. By the time `exists` is answered, the client has learned
            // whether the watch could be resumed. If it could not, the client registers the watch again before sending
            // `sync`. So any gap in the events is reported before `sync` returns.
            let Self { scope, copy, events, .. } = self;
            events
                .remove_deleted_during(scope, copy, &[], scope.client.exists(&scope.root).into_future())
                .await?;
            events.remove_deleted_during(scope, copy, &[], scope.client.sync()).await?;
            self.handle_events().await?;
            if !self.events.has_gap {
                self.set_synced(true);
            }
        } else if !self.events.latest.is_empty() {
            self.handle_events().await?;
        } else {
            self.wait().await;
        }
        Ok(())
    }

    /// Makes one pass: updates the nodes that have events.
    async fn handle_events(&mut self) -> Result<(), ClientError> {
        let pass = self.copy.lock().started.next();
        self.copy.lock().started = pass;
        let (mut outdated, mut unread) = (Vec::new(), Vec::new());
        for (path, event) in std::mem::take(&mut self.events.latest) {
            let known = self.copy.lock().nodes.get(&path).map(|node| node.stat.mzxid);
            match event.kind {
                _ if !self.scope.includes(&path) => {}
                WatchEventKind::Deleted => outdated.push(path),
                // An earlier read has already found this change.
                _ if known.is_some_and(|known| known >= event.zxid) => {}
                _ => unread.push(path),
            }
        }
        let walk = self.scope.client.read_nodes(&self.scope.root, unread.clone());
        let known: Vec<_> =
            unread.iter().filter(|path| self.copy.lock().nodes.contains_key(*path)).cloned().collect();
        let mut nodes = self.events.remove_deleted_during(&self.scope, &self.copy, &outdated, walk).await?;
        // The read may be older than a deletion that was applied meanwhile.
        for path in known.iter().filter(|path| !self.copy.lock().nodes.contains_key(*path)) {
            nodes.remove(path);
        }
        outdated.extend_from_slice(&unread);
        // If a node has vanished during the read, the next pass may still have to add the node that replaced it.
        let is_complete = unread.iter().all(|path| nodes.contains_key(path));
        self.update(outdated, nodes);
        if is_complete {
            self.copy.lock().completed = pass;
        }
        Ok(())
    }

    /// Waits for an event or a change of the session's state.
    async fn wait(&mut self) {
        let mut is_connected = true;
        poll_fn(|context| {
            let has_events = self.events.receive(context);
            let state = self.states.poll_next_unpin(context);
            let is_idle = state.is_pending() && !has_events;
            self.copy.lock().is_idle = is_idle;
            if let Poll::Ready(state) = state {
                is_connected = state == Some(SessionState::Connected);
            }
            if is_idle { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
        if !is_connected {
            self.set_synced(false);
        }
    }

    /// Puts `nodes` into the copy, and removes the other `outdated` ones.
    fn update(&mut self, outdated: Vec<ZnodePath>, nodes: BTreeMap<ZnodePath, NodeData>) {
        let mut found: FoundNodes = outdated.into_iter().map(|path| (path, None)).collect();
        found.extend(nodes.into_iter().map(|(path, node)| (path, Some(node))));
        if !found.is_empty() {
            let mut copy = self.copy.lock();
            copy.update(found);
            MirrorCopy::publish(copy);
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
        let error = self.failure.take().unwrap_or_else(|| self.scope.client.final_error());
        if let Some(unreported) = &mut self.copy.lock().unreported {
            unreported.end = Some(error);
        }
        self.set_synced(false);
    }
}

/// The nodes that a mirror copies.
pub(super) struct Scope {
    client: Client,
    root: ZnodePath,
    /// How many levels below the root belong to the copy.
    levels: usize,
}

impl Scope {
    pub(super) fn new(client: &Client, root: ZnodePath, levels: usize) -> Self {
        Self { client: client.without_timeout(), root, levels }
    }

    fn includes(&self, path: &ZnodePath) -> bool {
        path.elements().skip(self.root.elements().count()).count() <= self.levels
    }

    /// Registers a watch and then reads all nodes. So no change is missed: the read sees it, or the watch reports it,
    /// or both.
    async fn watch_and_read(&self) -> Result<(LatestEvents, BTreeMap<ZnodePath, NodeData>), ClientError> {
        let watch = self.client.watch(&self.root).for_cache();
        let watch = if self.levels == 0 { watch } else { watch.recursive() }.await?;
        let mut events =
            LatestEvents { watch, states: self.client.states(), latest: BTreeMap::new(), has_gap: false };
        let nodes = events.receive_during(self.client.read_tree(&self.root, self.levels)).await?;
        Ok((events, nodes))
    }
}

/// The watch events that have not been handled yet. Only the latest event of each node is kept, so events do not pile
/// up during a slow read.
struct LatestEvents {
    watch: WatchStream,
    /// Only wakes a read when the connection is lost.
    states: SessionStates,
    latest: BTreeMap<ZnodePath, WatchEvent>,
    /// Whether events were lost, so that everything must be read again.
    has_gap: bool,
}

impl LatestEvents {
    /// Receives all events that have arrived. Returns whether there is something to handle.
    fn receive(&mut self, context: &mut Context<'_>) -> bool {
        while let Poll::Ready(item) = self.watch.poll_next_unpin(context) {
            match item {
                // The children have events of their own.
                Some(WatchItem::Event(event)) if event.kind == WatchEventKind::ChildrenChanged => {}
                Some(WatchItem::Event(event)) => drop(self.latest.insert(event.path.clone(), event)),
                Some(WatchItem::Lost { .. }) => self.has_gap = true,
                // The session has ended, or a server had too many watches to register this one again.
                None => {
                    self.has_gap = true;
                    break;
                }
            }
        }
        self.has_gap || !self.latest.is_empty()
    }

    /// Like [`receive_during`](Self::receive_during). Without a connection `work` may take long, so the nodes that are `deleted`, or
    /// that later events report as deleted, then leave the copy at once. Otherwise they leave it together with their replacements.
    async fn remove_deleted_during<T>(
        &mut self,
        scope: &Scope,
        copy: &Mutex<MirrorCopy>,
        deleted: &[ZnodePath],
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let done = work.as_mut().poll(context);
            self.receive(context);
            while let Poll::Ready(Some(_)) = self.states.poll_next_unpin(context) {}
            if done.is_pending() && scope.client.state() != SessionState::Connected {
                let later = self
                    .latest
                    .values()
                    .filter(|event| event.kind == WatchEventKind::Deleted)
                    .map(|event| &event.path);
                let mut copy = copy.lock();
                let gone: FoundNodes = deleted
                    .iter()
                    .chain(later)
                    .filter(|path| copy.nodes.contains_key(*path))
                    .map(|path| (path.clone(), None))
                    .collect();
                if !gone.is_empty() {
                    copy.update(gone);
                    MirrorCopy::publish(copy);
                }
            }
            done
        })
        .await
    }

    /// Awaits `work`, and meanwhile receives all events that arrive.
    async fn receive_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let done = work.as_mut().poll(context);
            self.receive(context);
            done
        })
        .await
    }
}
