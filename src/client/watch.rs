use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::channel::oneshot;
use futures::{FutureExt as _, Stream};

use super::callers::PendingRelease;
use super::mailbox::Mailbox;
use super::queued_call::OutcomeSender;
use super::unawaited::ToDriver;
use super::{ClientError, WatchItem};

use crate::peer::Request;
use crate::types::{RequestPath, WatchEvent, WatchEventKind, WatchTarget, Zxid};

/// A one-shot watch, as a future. It resolves with the first change after the read that registered it, and survives
/// reconnects. However, a watch on a missing node does not fire if the node is created and deleted again while the client is
/// disconnected.
///
/// Dropping it also removes the watch at the server.
#[derive(Debug)]
#[must_use = "a watch reports nothing unless it is awaited"]
pub struct OneShotWatch {
    event: oneshot::Receiver<Result<WatchEvent, ClientError>>,
    kind: OneShotKind,
    path: RequestPath,
    dropped: ToDriver<Dropped>,
}

impl Future for OneShotWatch {
    type Output = Result<WatchEvent, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.event.poll_unpin(context).map(|event| event.unwrap_or(Err(ClientError::Stopped)))
    }
}

impl Drop for OneShotWatch {
    fn drop(&mut self) {
        let still_waits = matches!(self.event.try_recv(), Ok(None));
        // Close the channel first, so that the driver sees that nobody waits any more.
        self.event.close();
        if still_waits {
            self.dropped.send(Dropped::OneShot(self.kind, self.path.clone()));
        }
    }
}

/// A persistent watch, as a `Stream`. After a reconnect it continues where it left off, without gaps or repeated
/// events. If that is impossible, it reports [`WatchItem::Lost`].
///
/// The stream ends with the session, or if a server refuses to register the watch again. Dropping the stream removes the watch.
///
/// A `while let` loop over it therefore ends without an error. Inside `coordinate` or
/// [`across_sessions`](crate::recipes::across_sessions), an expiry restarts the work. Anywhere else, treat the end as an error.
#[derive(Debug)]
pub struct WatchStream {
    pub(super) id: u64,
    pub(super) mailbox: Mailbox<WatchItem>,
    pub(super) dropped: ToDriver<Dropped>,
}

impl WatchStream {
    /// Returns the next item, or `None` when the stream has ended.
    pub async fn next(&mut self) -> Option<WatchItem> {
        std::future::poll_fn(|context| self.mailbox.poll_next(context)).await
    }

    pub(crate) fn backlog(&self) -> WatchBacklog {
        WatchBacklog(self.mailbox.clone())
    }
}

/// A view of the items that a [`WatchStream`] has yet to yield.
#[derive(Debug)]
pub(crate) struct WatchBacklog(Mailbox<WatchItem>);

impl WatchBacklog {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the backlog has the items for all changes that any response so far has shown. After a reconnect, responses
    /// can arrive before the watch is registered again.
    pub(crate) fn is_complete(&self) -> bool {
        !self.0.is_delayed()
    }
}

impl Stream for WatchStream {
    type Item = WatchItem;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<WatchItem>> {
        self.mailbox.poll_next(context)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.dropped.send(Dropped::Stream(self.id));
    }
}

/// A watch or node whose handle was dropped. The driver removes the watch or node at the server.
#[derive(Debug)]
pub(super) enum Dropped {
    /// One-shot watches of this kind at this path.
    OneShot(OneShotKind, RequestPath),
    /// The persistent watch with this id.
    Stream(u64),
    /// An [`OwnedNode`](super::owned_node::OwnedNode), with the request that deletes its node. `done` receives the outcome,
    /// if a caller waits.
    Node { delete: Request, done: Option<OutcomeSender>, pending: PendingRelease },
}

/// The kinds of one-shot watches. Which one a read registers depends on the read and its result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OneShotKind {
    Data,
    Exist,
    Child,
}

impl OneShotKind {
    /// Returns the kind of server-side watch that implements this kind of one-shot watch.
    pub(super) fn target(self) -> WatchTarget {
        match self {
            Self::Data | Self::Exist => WatchTarget::Data,
            Self::Child => WatchTarget::Children,
        }
    }
}

/// The one-shot watches of a session.
#[derive(Debug)]
pub(super) struct OneShots {
    data: OneShotTable,
    exist: OneShotTable,
    child: OneShotTable,
    dropped: ToDriver<Dropped>,
}

type OneShotTable = BTreeMap<RequestPath, Vec<OneShotEntry>>;

#[derive(Debug)]
struct OneShotEntry {
    /// The zxid of the read that registered the watch. The read's result includes all changes up to this zxid.
    since: Zxid,
    /// Whether the watch was registered on an earlier connection, and again on this one.
    is_restored: bool,
    fire: oneshot::Sender<Result<WatchEvent, ClientError>>,
}

impl OneShots {
    /// Creates the table. Its watches report to `dropped` when they are dropped.
    pub(super) fn new(dropped: ToDriver<Dropped>) -> Self {
        Self { data: OneShotTable::new(), exist: OneShotTable::new(), child: OneShotTable::new(), dropped }
    }

    pub(super) fn add(&mut self, kind: OneShotKind, path: RequestPath, since: Zxid) -> OneShotWatch {
        let (fire, event) = oneshot::channel();
        self.table(kind).entry(path.clone()).or_default().push(OneShotEntry {
            since,
            is_restored: false,
            fire,
        });
        OneShotWatch { event, kind, path, dropped: self.dropped.clone() }
    }

    /// Removes the dropped watches at a path. Returns whether there were any.
    pub(super) fn prune(&mut self, kind: OneShotKind, path: &RequestPath) -> bool {
        let table = self.table(kind);
        let Some(entries) = table.get_mut(path) else { return false };
        let before = entries.len();
        entries.retain(|entry| !entry.fire.is_canceled());
        let left = entries.len();
        if left == 0 {
            table.remove(path);
        }
        left < before
    }

    /// Returns whether one of these watches needs the server's watch of kind `target` at `path`.
    pub(super) fn has(&self, target: WatchTarget, path: &RequestPath) -> bool {
        match target {
            WatchTarget::Data => self.data.contains_key(path) || self.exist.contains_key(path),
            WatchTarget::Children => self.child.contains_key(path),
            _ => false,
        }
    }

    /// Fires the watches that match an event. An event at [`Zxid::ZERO`] reports a change that the client missed while it
    /// was disconnected, and fires only restored watches. Any other event fires the watches that were registered at an
    /// earlier zxid.
    pub(super) fn fire(&mut self, event: &WatchEvent) {
        use WatchEventKind::{ChildrenChanged, Created, DataChanged, Deleted};

        let kinds: &[OneShotKind] = match event.kind {
            Created | DataChanged => &[OneShotKind::Data, OneShotKind::Exist],
            Deleted => &[OneShotKind::Data, OneShotKind::Exist, OneShotKind::Child],
            ChildrenChanged => &[OneShotKind::Child],
        };
        let path = RequestPath::from(&event.path);
        for kind in kinds {
            let table = self.table(*kind);
            let Some(entries) = table.remove(&path) else { continue };
            let (due, early): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| {
                if event.zxid == Zxid::ZERO { entry.is_restored } else { event.zxid > entry.since }
            });
            if !early.is_empty() {
                table.insert(path.clone(), early);
            }
            for entry in due {
                // The receiver may have been dropped.
                drop(entry.fire.send(Ok(event.clone())));
            }
        }
    }

    /// Makes all watches fail.
    pub(super) fn fail(&mut self, error: &ClientError) {
        let tables = [&mut self.data, &mut self.exist, &mut self.child];
        for entry in tables.into_iter().flat_map(|table| std::mem::take(table).into_values()).flatten() {
            drop(entry.fire.send(Err(error.clone())));
        }
    }

    /// Returns the watches that are still awaited, to be registered again on a new connection.
    pub(super) fn restore(&mut self) -> Vec<(OneShotKind, RequestPath)> {
        let mut waiting = Vec::new();
        for kind in [OneShotKind::Data, OneShotKind::Exist, OneShotKind::Child] {
            let table = self.table(kind);
            table.retain(|_, entries| {
                entries.retain(|entry| !entry.fire.is_canceled());
                for entry in entries.iter_mut() {
                    entry.is_restored = true;
                }
                !entries.is_empty()
            });
            waiting.extend(table.keys().map(|path| (kind, path.clone())));
        }
        waiting
    }

    fn table(&mut self, kind: OneShotKind) -> &mut OneShotTable {
        match kind {
            OneShotKind::Data => &mut self.data,
            OneShotKind::Exist => &mut self.exist,
            OneShotKind::Child => &mut self.child,
        }
    }
}
