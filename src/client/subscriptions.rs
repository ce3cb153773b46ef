use std::collections::BTreeMap;

use super::subscription::Subscription;
use crate::types::LINES_IN_CHROOT;

use crate::types::{RequestPath, WatchEvent, WatchTarget, Zxid, self_and_ancestors};

/// The persistent watches of a session. The cost of an event depends on the depth of its path and on the watches that
/// match it, not on the total number of watches.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    all: BTreeMap<u64, Subscription>,
    /// The ids of the watches at each path.
    by_path: BTreeMap<RequestPath, Vec<u64>>,
}

impl Subscriptions {
    pub(super) fn insert(&mut self, id: u64, subscription: Subscription) {
        self.by_path.entry(subscription.path.clone()).or_default().push(id);
        self.all.insert(id, subscription);
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<Subscription> {
        let subscription = self.all.remove(&id)?;
        if let Some(ids) = self.by_path.get_mut(&subscription.path) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.by_path.remove(&subscription.path);
            }
        }
        Some(subscription)
    }

    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut Subscription> {
        self.all.get_mut(&id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u64> {
        self.all.keys().copied()
    }

    /// Returns whether one of these watches needs the server's watch of kind `target` at `path`.
    pub(super) fn has(&self, target: WatchTarget, path: &RequestPath) -> bool {
        let here = self.by_path.get(path).into_iter().flatten();
        here.filter_map(|id| self.all.get(id)).any(|subscription| subscription.target() == target)
    }

    /// Passes an event to the watches at its path and at all paths above it.
    pub(super) fn offer(&mut self, event: &WatchEvent) {
        // The lines are outside a chroot, so a watch of its whole tree must not report them.
        if self.all.is_empty() || event.path.as_str().starts_with(LINES_IN_CHROOT) {
            return;
        }
        for id in ids_at_and_above(&self.by_path, event.path.as_str()) {
            if let Some(subscription) = self.all.get_mut(&id) {
                subscription.offer(event);
            }
        }
    }

    /// Handles the loss of the connection. All events up to `events_through` had arrived on it.
    pub(super) fn disconnected(&mut self, events_through: Zxid) {
        for subscription in self.all.values_mut() {
            subscription.disconnected(events_through);
        }
    }

    /// Reports a gap to all streams: up to `now`, they have missed the events that only the new identity may see.
    pub(super) fn identity_added(&mut self, now: Zxid) {
        let live = self.all.values_mut().filter(|subscription| subscription.is_live());
        for subscription in live {
            subscription.restarted(now);
        }
    }

    /// Ends all streams.
    pub(super) fn end(&mut self) {
        self.by_path.clear();
        for subscription in std::mem::take(&mut self.all).into_values() {
            subscription.end();
        }
    }
}

fn ids_at_and_above(by_path: &BTreeMap<RequestPath, Vec<u64>>, path: &str) -> impl Iterator<Item = u64> {
    self_and_ancestors(path).filter_map(|path| by_path.get(path)).flatten().copied()
}

#[cfg(test)]
mod tests {
    use super::super::mailbox::Mailbox;
    use super::*;
    use crate::types::WatchMode;

    #[test]
    fn event_is_offered_only_to_the_watches_at_and_above_its_path() {
        let mut subscriptions = Subscriptions::default();
        let paths =
            ["/".to_owned(), "/a".to_owned()].into_iter().chain((2..1_000).map(|id| format!("/a/{id}")));
        for (id, path) in (0..).zip(paths) {
            let mode = WatchMode::PersistentRecursive;
            subscriptions.insert(id, Subscription::new(path.into(), mode, Zxid::ZERO, Mailbox::new(1)));
        }
        assert_eq!(ids_at_and_above(&subscriptions.by_path, "/a/7/b").collect::<Vec<_>>(), [7, 1, 0]);
    }
}
