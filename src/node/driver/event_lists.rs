//! Lets clients that get the same events share one list of them.
//!
//! Many clients often watch the same nodes. With a list for each, the events that wait for slow clients would take hundreds of
//! megabytes, and it would take long to free them when these clients are disconnected.

use std::sync::{Arc, Weak};

use crate::types::WatchEvent;

/// The list of events that was queued last, as long as a client has not taken it.
#[derive(Default)]
pub(super) struct EventLists {
    last: Weak<Vec<WatchEvent>>,
}

impl EventLists {
    /// Returns the previous list if it has the same events, and otherwise a new one.
    pub(super) fn share(&mut self, events: Vec<WatchEvent>) -> Arc<Vec<WatchEvent>> {
        if let Some(last) = self.last.upgrade()
            && last.len() == events.len()
            && last.iter().zip(&events).all(|(one, other)| is_copy(one, other))
        {
            return last;
        }
        let events = Arc::new(events);
        self.last = Arc::downgrade(&events);
        events
    }
}

/// Compares the addresses of the paths, because their text may have a megabyte.
fn is_copy(one: &WatchEvent, other: &WatchEvent) -> bool {
    (one.zxid, one.kind) == (other.zxid, other.kind) && std::ptr::eq(one.path.as_str(), other.path.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{WatchEventKind, ZnodePath, Zxid};

    #[test]
    fn only_the_same_events_are_shared() {
        let event = WatchEvent { zxid: Zxid::ZERO, kind: WatchEventKind::Created, path: ZnodePath::root() };
        let mut lists = EventLists::default();
        let first = lists.share(vec![event.clone()]);
        assert!(Arc::ptr_eq(&lists.share(vec![event.clone()]), &first));

        for other in [
            vec![event.clone(), event.clone()],
            vec![WatchEvent { zxid: Zxid::MAX, ..event.clone() }],
            vec![WatchEvent { kind: WatchEventKind::Deleted, ..event.clone() }],
            vec![WatchEvent { path: ZnodePath::parse("/other").unwrap(), ..event.clone() }],
        ] {
            let _waiting = lists.share(vec![event.clone()]);
            assert_eq!(*lists.share(other.clone()), other);
        }
    }
}
