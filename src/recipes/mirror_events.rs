//! The nodes of a mirror that its watch has reported as changed.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};

use futures::StreamExt as _;

use crate::client::{Client, ClientError, WatchBacklog, WatchItem, WatchStream};
use crate::types::{WatchEvent, WatchEventKind, ZnodePath, Zxid};

/// The watch events that have not been handled yet. Only the latest event of each node is kept, so events do not pile
/// up during a slow read.
pub(super) struct LatestEvents {
    watch: WatchStream,
    root: ZnodePath,
    levels: usize,
    latest: BTreeMap<ZnodePath, LatestEvent>,
    /// All unhandled events are later than this zxid.
    since: Zxid,
    /// The zxid of the last event that concerned the mirror.
    newest: Zxid,
    /// Whether events were lost, so that everything must be read again.
    has_gap: bool,
}

#[derive(Clone, Copy)]
pub(super) struct LatestEvent {
    pub(super) zxid: Zxid,
    pub(super) is_deletion: bool,
}

impl LatestEvents {
    /// Watches `root`, and this many levels below it.
    pub(super) async fn watch(client: &Client, root: &ZnodePath, levels: usize) -> Result<Self, ClientError> {
        let watch = client.watch(root).for_cache();
        let watch = if levels == 0 { watch } else { watch.recursive() }.await?;
        Ok(Self {
            watch,
            root: root.clone(),
            levels,
            latest: BTreeMap::new(),
            since: Zxid::ZERO,
            newest: Zxid::ZERO,
            has_gap: false,
        })
    }

    pub(super) const fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Returns whether there is nothing to handle.
    pub(super) fn is_empty(&self) -> bool {
        self.latest.is_empty() && !self.has_gap
    }

    /// Returns a zxid before all unhandled events, if there are any.
    pub(super) fn since(&self) -> Option<Zxid> {
        (!self.latest.is_empty()).then_some(self.since)
    }

    pub(super) const fn newest(&self) -> Zxid {
        self.newest
    }

    pub(super) fn backlog(&self) -> WatchBacklog {
        self.watch.backlog()
    }

    pub(super) fn take(&mut self) -> BTreeMap<ZnodePath, LatestEvent> {
        std::mem::take(&mut self.latest)
    }

    /// Forgets the events up to `zxid`.
    pub(super) fn forget_through(&mut self, zxid: Zxid) {
        self.since = self.since.max(zxid);
        self.latest.retain(|_, event| event.zxid > zxid);
    }

    /// Forgets the events that a read has already seen. `written_at` returns the `mzxid` of a node as it was last read.
    pub(super) fn forget_read(&mut self, written_at: impl Fn(&ZnodePath) -> Option<Zxid>) {
        self.latest.retain(|path, event| written_at(path).is_none_or(|zxid| zxid < event.zxid));
    }

    /// Receives all events that have arrived.
    pub(super) fn receive(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(item) = self.watch.poll_next_unpin(context) {
            match item {
                Some(WatchItem::Event(event)) => self.add(event),
                Some(WatchItem::Lost { .. }) => self.has_gap = true,
                // The session has ended, or a server had too many watches to register this one again.
                None => {
                    self.has_gap = true;
                    break;
                }
            }
        }
    }

    /// Awaits `work`, and meanwhile receives all events that arrive.
    pub(super) async fn receive_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let done = work.as_mut().poll(context);
            self.receive(context);
            done
        })
        .await
    }

    fn add(&mut self, WatchEvent { zxid, kind, path }: WatchEvent) {
        // The children have events of their own.
        if kind == WatchEventKind::ChildrenChanged || path.levels_below(&self.root) > self.levels {
            return;
        }
        if self.latest.is_empty() {
            self.since = Zxid::from_u64(zxid.as_u64().saturating_sub(1));
        }
        self.newest = zxid;
        self.latest.insert(path, LatestEvent { zxid, is_deletion: kind == WatchEventKind::Deleted });
    }
}
