use quorate::client::WatchItem;
use quorate::types::{Identity, RequestPath, WatchEvent, WatchMode, Zxid};

use crate::checks::oracle::reference::{ReferenceHistory, just_before};
use crate::checks::oracle::watch_oracle::events_of_persistent_watch;

/// Checks the items that a program reads from one watch stream, across reconnects: the events are those of the committed
/// history, in order, each once, and without a gap unless the stream reports one.
///
/// A client's identities change over time. So an event may be missing if its node is not readable by everyone.
pub(crate) struct StreamItems {
    path: RequestPath,
    mode: WatchMode,
    /// The events up to this zxid may be missing.
    complete_after: Zxid,
    /// No event may be older than this zxid.
    position: Zxid,
    /// The events at `position` that were read.
    read: Vec<WatchEvent>,
}

impl StreamItems {
    /// Creates the check of a watch that was registered in a state between `earliest` and `latest`.
    pub(crate) fn new(path: RequestPath, mode: WatchMode, earliest: Zxid, latest: Zxid) -> Self {
        Self { path, mode, complete_after: latest, position: earliest, read: Vec::new() }
    }

    /// Checks the next item.
    ///
    /// # Errors
    ///
    /// Returns a description of the violation.
    pub(super) fn check(&mut self, item: &WatchItem, history: &ReferenceHistory) -> Result<(), String> {
        let event = match item {
            WatchItem::Event(event) => event,
            WatchItem::Lost { through } => {
                self.complete_after = self.complete_after.max(*through);
                return Ok(());
            }
        };
        let stream = format!("the stream of {}", self.path.as_str());
        if event.zxid < self.position {
            return Err(format!("{stream} yields {event:?} after {}", self.position));
        }
        let before = just_before(event.zxid);
        if event.zxid > self.position {
            let mut due =
                self.events(history, self.complete_after.max(just_before(self.position)), before, &[]);
            for read in self.read.drain(..) {
                due.iter().position(|due| *due == read).map(|place| due.remove(place));
            }
            if let Some(missing) = due.first() {
                return Err(format!("{stream} yields {event:?}, but has skipped {missing:?}"));
            }
            self.position = event.zxid;
        }
        self.read.push(event.clone());
        let count = |events: &[WatchEvent]| events.iter().filter(|other| *other == event).count();
        let possible = count(&self.events(history, before, event.zxid, &[Identity::new("super", "")]));
        if count(&self.read) > possible {
            return Err(format!("{stream} yields {event:?} more often than it happened ({possible} times)"));
        }
        Ok(())
    }

    /// Returns the events after `after` and up to `upto` that a client with these identities receives.
    fn events(
        &self,
        history: &ReferenceHistory,
        after: Zxid,
        upto: Zxid,
        of: &[Identity],
    ) -> Vec<WatchEvent> {
        let changes = history.between(after, upto).iter().flat_map(|entry| &entry.changes);
        events_of_persistent_watch(&self.path, self.mode, changes, of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::World;

    /// Changes a node three times, and checks the items that `select` makes of the three real ones.
    fn outcome(select: impl Fn([WatchItem; 3]) -> Vec<WatchItem>) -> Result<(), String> {
        let world = World::new(3);
        let outcome = world.run(async {
            let client = world.client();
            client.create("/a", "").await.unwrap();
            let mut stream = client.watch("/a").await.unwrap();
            let start = client.last_seen();
            let mut items = Vec::new();
            for _ in 0..3 {
                client.set("/a", "").await.unwrap();
                items.extend(stream.next().await);
            }
            let mut check = StreamItems::new("/a".into(), WatchMode::Persistent, start, start);
            let items = select(items.try_into().unwrap());
            items.iter().try_for_each(|item| world.inner().oracle.stream_item(&mut check, item))
        });
        world.end();
        outcome.unwrap()
    }

    #[test]
    fn stream_with_a_gap_or_a_repeated_or_late_event_is_found() {
        assert_eq!(outcome(|all| all.to_vec()), Ok(()));
        assert!(outcome(|[first, _, third]| vec![first, third]).unwrap_err().contains("has skipped"));
        assert!(outcome(|[_, second, _]| vec![second]).unwrap_err().contains("has skipped"));
        assert!(outcome(|[first, ..]| vec![first.clone(), first]).unwrap_err().contains("more often"));
        let late = outcome(|[first, second, _]| vec![first.clone(), second, first]);
        assert!(late.unwrap_err().contains("after"));
    }

    #[test]
    fn stream_may_skip_the_events_that_it_reports_as_lost() {
        let lost = |item| match item {
            WatchItem::Event(event) => WatchItem::Lost { through: event.zxid },
            lost @ WatchItem::Lost { .. } => lost,
        };
        assert_eq!(outcome(|[_, second, third]| vec![lost(second), third]), Ok(()));
        assert!(outcome(|[first, _, third]| vec![lost(first), third]).is_err());
    }
}
