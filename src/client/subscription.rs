use super::mailbox::Mailbox;

use crate::types::{RequestPath, WatchEvent, WatchEventKind, WatchMode, WatchTarget, Zxid};

/// An item of a [`WatchStream`](super::WatchStream).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchItem {
    /// A change.
    Event(WatchEvent),
    /// Events up to the zxid `through` may be missing: the client was disconnected for longer than the servers remember
    /// changes, the reader was too slow, the client has gained or lost READ permission for a watched node, or it has
    /// added credentials. Read the state again. The stream continues with the events after `through`.
    Lost {
        /// The last zxid whose events may be missing.
        through: Zxid,
    },
}

/// A persistent watch: which events its stream has received, and which it still needs.
#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) path: RequestPath,
    pub(super) mode: WatchMode,
    mailbox: Mailbox<WatchItem>,
    /// The stream has received all events up to this zxid.
    since: Zxid,
    /// The most recently delivered events, which all belong to one transaction after `since`. That transaction may have
    /// more events that have not arrived yet.
    newest: Vec<WatchEvent>,
    /// Whether the watch is registered at the server that the client is connected to.
    is_live: bool,
}

impl Subscription {
    /// Creates a watch whose stream needs the events after `since`.
    pub(super) fn new(path: RequestPath, mode: WatchMode, since: Zxid, mailbox: Mailbox<WatchItem>) -> Self {
        Self { path, mode, mailbox, since, newest: Vec::new(), is_live: false }
    }

    /// Returns the zxid after which the stream needs events.
    pub(super) fn since(&self) -> Zxid {
        self.since
    }

    pub(super) fn is_live(&self) -> bool {
        self.is_live
    }

    /// Returns the kind of server-side watch that implements this subscription.
    pub(super) fn target(&self) -> WatchTarget {
        match self.mode {
            WatchMode::Persistent => WatchTarget::Persistent,
            WatchMode::PersistentRecursive => WatchTarget::PersistentRecursive,
        }
    }

    /// Handles an event from the server, which may be for another watch.
    pub(super) fn offer(&mut self, event: &WatchEvent) {
        if !self.is_live || event.zxid <= self.since || !self.matches(event) {
            return;
        }
        if self.newest.first().is_some_and(|newest| newest.zxid != event.zxid) {
            self.newest.clear();
        }
        self.newest.push(event.clone());
        self.deliver(event.clone());
    }

    /// Handles the loss of the connection. All events up to `events_through` had arrived on it.
    pub(super) fn disconnected(&mut self, events_through: Zxid) {
        if !std::mem::replace(&mut self.is_live, false) {
            return;
        }
        self.mailbox.set_delayed(true);
        self.since = self.since.max(events_through);
        // Events arrive in order: when the first event of a transaction has arrived, so have all events of earlier
        // transactions.
        match self.newest.first().and_then(|event| event.zxid.as_u64().checked_sub(1)) {
            Some(before) if before >= self.since.as_u64() => self.since = Zxid::from_u64(before),
            _ => self.newest.clear(),
        }
    }

    /// Handles the server's answer that the watch is registered again. `missed` are all events after
    /// [`since`](Self::since), up to `now`.
    pub(super) fn resumed(&mut self, missed: Vec<WatchEvent>, now: Zxid) {
        // The stream already has the events in `newest`, so they are skipped. `missed` usually begins with them, in the
        // same order. `known` is reversed so that a match is usually its last element, which is cheap to remove.
        let mut known: Vec<_> = std::mem::take(&mut self.newest).into_iter().rev().collect();
        for event in missed {
            let is_of_newest = known.first().is_some_and(|known| known.zxid == event.zxid);
            let known_at = if is_of_newest { known.iter().rposition(|known| *known == event) } else { None };
            match known_at {
                Some(at) => drop(known.remove(at)),
                None => self.deliver(event),
            }
        }
        self.started(now);
    }

    /// Handles the server's answer that the watch is registered. The stream needs only the events after `now`.
    pub(super) fn started(&mut self, now: Zxid) {
        self.since = self.since.max(now);
        self.newest.clear();
        self.is_live = true;
        self.mailbox.set_delayed(false);
    }

    /// Like [`started`](Self::started), but reports to the stream that events up to `now` may be missing.
    pub(super) fn restarted(&mut self, now: Zxid) {
        self.mailbox.push(WatchItem::Lost { through: now }, |item| item);
        self.started(now);
    }

    /// Ends the stream.
    pub(super) fn end(&self) {
        self.mailbox.close();
    }

    fn matches(&self, event: &WatchEvent) -> bool {
        match self.mode {
            WatchMode::Persistent => event.path.as_str() == self.path.as_str(),
            WatchMode::PersistentRecursive => {
                event.kind != WatchEventKind::ChildrenChanged && event.path.is_within(self.path.as_str())
            }
        }
    }

    fn deliver(&self, event: WatchEvent) {
        self.mailbox.push(WatchItem::Event(event), |item| match item {
            WatchItem::Event(event) => WatchItem::Lost { through: event.zxid },
            lost @ WatchItem::Lost { .. } => lost,
        });
    }
}
