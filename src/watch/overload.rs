//! Limits how many events one transaction causes.
//!
//! The number of events is the number of changes times the number of their watchers. The leader cannot limit it, because
//! each server knows only its own watches.

use std::collections::BTreeMap;

use hashbrown::{HashMap, HashSet};

use crate::types::{Change, ChangeKind, ClientId, ZnodePath};

use super::Watches;
use super::tables::WatchKind;

/// A client that receives at most this many events from a transaction is never disconnected, even if the total exceeds
/// the limit. So all watchers of a small transaction receive their events.
const FEW_EVENTS: usize = 4;

/// How often the changes of a transaction trigger the watches of each kind at each path. Keys compare the path's length
/// before its text, so that a long path is not compared byte by byte with each of its ancestors.
type Triggers = BTreeMap<(WatchKind, usize, ZnodePath), usize>;

/// An incremental search for clients that would receive too many events. Such clients are *forgotten*: they lose all
/// their watches, and the caller disconnects them. The search visits each matching watch twice, one path at a time: first
/// to count the events, then to remove the watches of the forgotten clients.
#[derive(Debug)]
pub(crate) struct EventLimiter {
    limit: usize,
    spared: Option<ClientId>,
    uncounted: Triggers,
    /// The paths whose events have been counted. The watches of forgotten clients still have to be removed from these paths.
    counted: Vec<(WatchKind, ZnodePath)>,
    events: HashMap<ClientId, usize>,
    /// The clients to forget, once all events are counted.
    busiest: Vec<ClientId>,
    is_busiest: HashSet<ClientId>,
}

impl EventLimiter {
    /// Visits the watchers of the next path. Returns how many there are, or `None` if no path is left.
    ///
    /// Between two calls, the caller may forget clients and clean up their watches, but must not register or fire watches.
    pub(crate) fn visit_next(&mut self, watches: &mut Watches) -> Option<usize> {
        if let Some(((kind, _, path), times)) = self.uncounted.pop_first() {
            let visited = watches.table(kind).count(path.as_str());
            let clients = watches.table(kind).get(path.as_str()).into_iter().flatten();
            for client in clients {
                *self.events.entry(client).or_default() += times;
            }
            self.counted.push((kind, path));
            if self.uncounted.is_empty() {
                self.choose_busiest(watches);
            }
            return Some(visited);
        }
        // Remove the triggered watches of the busiest clients now, so that `fire` does not visit them. The other watches
        // of these clients are cleaned up later.
        let (kind, path) = self.counted.pop()?;
        if self.busiest.is_empty() {
            return None;
        }
        let visited = watches.table(kind).count(path.as_str());
        watches.table_mut(kind).retain(path.as_str(), |client| !self.is_busiest.contains(&client));
        Some(visited)
    }

    /// Forgets the busiest clients and returns them. All paths must have been visited.
    pub(crate) fn finish(self, watches: &mut Watches) -> Vec<ClientId> {
        for client in self.busiest.iter() {
            watches.forget_client_lazily(*client);
        }
        self.busiest
    }

    fn choose_busiest(&mut self, watches: &Watches) {
        let mut total: usize = self.events.values().sum();
        // Clients that have already disconnected, but still have watches in the tables, are chosen first.
        let mut candidates: Vec<_> = self
            .events
            .drain()
            .map(|(client, events)| (watches.count_of(client) == 0, events, client))
            .filter(|&(is_gone, events, client)| {
                is_gone || (events > FEW_EVENTS && Some(client) != self.spared)
            })
            .collect();
        candidates.sort_unstable();
        while total > self.limit
            && let Some((_, events, client)) = candidates.pop()
        {
            total -= events;
            self.busiest.push(client);
            self.is_busiest.insert(client);
        }
    }
}

/// # Overload
impl Watches {
    /// Forgets clients, with all their watches, until these changes cause at most `limit` events. The client with the
    /// most events is forgotten first; in a tie, the newest client is chosen. Keeps the client `spared` and all clients
    /// with only a few events, even above the limit. Returns the forgotten clients; already disconnected clients that
    /// still have watches are chosen before all others. The caller must disconnect them, and [clean up](Self::clean_up)
    /// their watches.
    ///
    /// An event counts once for each watch that it matches, even if the client may not read the node. The cost is
    /// proportional to the number of matching watches, however often each one matches.
    pub fn limit_events(
        &mut self,
        changes: &[Change],
        limit: usize,
        spared: Option<ClientId>,
    ) -> Vec<ClientId> {
        let Some(mut limiter) = self.event_limiter(changes, limit, spared) else { return Vec::new() };
        while limiter.visit_next(self).is_some() {}
        limiter.finish(self)
    }

    /// Begins the work of [`limit_events`](Self::limit_events), for a caller that splits it into steps. Returns `None` if
    /// the changes stay within the limit.
    pub(crate) fn event_limiter(
        &self,
        changes: &[Change],
        limit: usize,
        spared: Option<ClientId>,
    ) -> Option<EventLimiter> {
        self.may_exceed(changes, limit).then(|| EventLimiter {
            limit,
            spared,
            uncounted: self.triggers(changes),
            counted: Vec::new(),
            events: HashMap::new(),
            busiest: Vec::new(),
            is_busiest: HashSet::new(),
        })
    }

    /// Returns `false` if the changes cannot cause more than `limit` events. Uses only the watcher count of each path.
    fn may_exceed(&self, changes: &[Change], limit: usize) -> bool {
        // A change triggers a watch at most once, so watches times changes is an upper bound. But `count` omits the
        // remaining watches of disconnected clients, so this shortcut is valid only if there are none.
        if self.count().saturating_mul(changes.len()) <= limit && !self.needs_clean_up() {
            return false;
        }
        let mut events = 0;
        self.visit_passes(changes, |kind, path| events += self.table(kind).count(path));
        events > limit
    }

    fn triggers(&self, changes: &[Change]) -> Triggers {
        let mut triggers = Triggers::new();
        self.visit_passes(changes, |kind, path| {
            let Some(key) = self.table(kind).key(path) else { return };
            let times = triggers.entry((kind, path.len(), key.clone())).or_default();
            *times = if matches!(kind, WatchKind::Data | WatchKind::Child) { 1 } else { *times + 1 };
        });
        triggers
    }

    /// Calls `visit` with each watch kind and path that these changes can trigger.
    fn visit_passes(&self, changes: &[Change], mut visit: impl FnMut(WatchKind, &str)) {
        for Change { path, kind, .. } in changes {
            visit(WatchKind::Data, path.as_str());
            visit(WatchKind::Persistent, path.as_str());
            for ancestor in self.table(WatchKind::Recursive).possible_ancestors(path.as_str()) {
                visit(WatchKind::Recursive, ancestor);
            }
            if matches!(kind, ChangeKind::Deleted { .. }) {
                visit(WatchKind::Child, path.as_str());
            }
            if let Some(parent) = path.parent_str()
                && !matches!(kind, ChangeKind::DataChanged)
            {
                visit(WatchKind::Child, parent);
                visit(WatchKind::Persistent, parent);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::watch::tests::{ANN, BOB, Model, Watch, created, data_set, deleted, fire, register};

    fn creations(count: usize) -> Vec<Change> {
        (0..count).map(|number| created(1, &format!("/a/{number}"))).collect()
    }

    #[test]
    fn clients_with_the_most_events_are_forgotten_and_among_equals_the_newest() {
        let mut watches = Watches::new();
        for client in 2..=5 {
            register(&mut watches, ClientId::new(client), "/", Watch::Recursive);
        }
        for number in 0..10 {
            register(&mut watches, ANN, &format!("/a/{number}"), Watch::Data);
        }
        assert_eq!(watches.limit_events(&creations(20), 90, None), []);
        assert_eq!(
            watches.limit_events(&creations(20), 69, Some(ClientId::new(4))),
            [5, 3].map(ClientId::new)
        );
        assert_eq!(fire(&mut watches, &creations(20)).len(), 50);
    }

    #[test]
    fn small_transaction_reaches_any_number_of_watchers() {
        let mut watches = Watches::new();
        for client in 1..=100 {
            register(&mut watches, ClientId::new(client), "/a", Watch::Persistent);
        }
        assert_eq!(watches.limit_events(&creations(FEW_EVENTS), 10, None), []);
    }

    #[test]
    fn watches_on_all_ancestors_count_for_a_single_change() {
        let mut watches = Watches::new();
        for depth in 1..=20 {
            register(&mut watches, ANN, &"/a".repeat(depth), Watch::Recursive);
        }
        assert_eq!(watches.limit_events(&[data_set(1, &"/a".repeat(20))], 19, None), [ANN]);
    }

    #[test]
    fn remaining_watches_of_a_disconnected_client_harm_no_other() {
        let mut watches = Watches::new();
        for number in 0..1_500 {
            register(&mut watches, BOB, &format!("/a/{number}"), Watch::Data);
        }
        register(&mut watches, ANN, "/", Watch::Recursive);
        watches.forget_client(BOB);
        assert_eq!(watches.limit_events(&creations(1_500), 1_500, None), [BOB]);
        assert_eq!(fire(&mut watches, &creations(1_500)).len(), 1_500);
    }

    proptest! {
        #[test]
        fn other_clients_receive_all_their_events_within_the_limit(
            registered in prop::collection::vec((1..6_u64, 0..4_usize, 0..4_usize), 0..30),
            changed in prop::collection::vec((1..4_usize, 0..3_usize), 1..30),
            limit in 5 * FEW_EVENTS..60,
        ) {
            let paths = ["/", "/a", "/a/b", "/c"];
            let (mut watches, mut model) = (Watches::new(), Model::default());
            for (client, path, kind) in registered {
                let kind = [Watch::Data, Watch::Child, Watch::Persistent, Watch::Recursive][kind];
                register(&mut watches, ClientId::new(client), paths[path], kind);
                model.0.insert((ClientId::new(client), paths[path].to_owned(), kind));
            }
            let changes: Vec<_> =
                changed.iter().map(|&(path, kind)| [created, deleted, data_set][kind](1, paths[path])).collect();
            let forgotten = watches.limit_events(&changes, limit, None);
            model.0.retain(|(client, ..)| !forgotten.contains(client));
            let events = fire(&mut watches, &changes);
            prop_assert!(events.len() <= limit);
            prop_assert_eq!(events, model.fire(&changes));
        }
    }
}
