//! Collects the watch events of a transaction in one list for each client.
//!
//! Many clients often watch the same nodes, and then share one list. With a separate list for each client, the events
//! that wait for slow clients would take hundreds of megabytes, and copying and freeing them would take most of the
//! server's time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::types::{ClientId, WatchEvent};

/// The events of one transaction, and the clients that receive them.
#[derive(Default)]
pub(super) struct EventLists {
    events: Vec<WatchEvent>,
    /// The clients that receive `events[run_start..]`. These events are not in `runs` yet.
    run_clients: Vec<ClientId>,
    run_start: usize,
    /// The parts of `events` that each client receives.
    runs: BTreeMap<ClientId, Vec<Range<usize>>>,
}

impl EventLists {
    /// Adds the next event for these clients.
    pub(super) fn push(&mut self, clients: &[ClientId], event: WatchEvent) {
        if self.run_clients != clients {
            self.end_run();
            self.run_clients.extend_from_slice(clients);
        }
        self.events.push(event);
    }

    /// Calls `emit` with each client and its events, in the order of the client ids. Consecutive clients with the same
    /// events share one list.
    pub(super) fn finish(mut self, mut emit: impl FnMut(ClientId, Arc<[WatchEvent]>)) {
        self.end_run();
        let mut last = None;
        for (client, runs) in self.runs {
            let list: Arc<[_]> = match last {
                Some((last_runs, list)) if last_runs == runs => list,
                _ => runs.iter().filter_map(|run| self.events.get(run.clone())).flatten().cloned().collect(),
            };
            emit(client, Arc::clone(&list));
            last = Some((runs, list));
        }
    }

    fn end_run(&mut self) {
        let run = self.run_start..self.events.len();
        self.run_start = run.end;
        for client in self.run_clients.drain(..) {
            let runs = self.runs.entry(client).or_default();
            match runs.last_mut() {
                Some(last) if last.end == run.start => last.end = run.end,
                _ => runs.push(run.clone()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{WatchEventKind, ZnodePath, Zxid};

    /// Returns the lists of the clients. The event at index `n` has the zxid `n`, and is for the clients `events[n]`.
    fn lists_for(events: &[&[u64]]) -> BTreeMap<u64, Arc<[WatchEvent]>> {
        let mut lists = EventLists::default();
        for (number, clients) in (0..).zip(events) {
            let clients: Vec<_> = clients.iter().copied().map(ClientId::new).collect();
            let zxid = Zxid::from_u64(number);
            lists.push(&clients, WatchEvent { zxid, kind: WatchEventKind::Created, path: ZnodePath::root() });
        }
        let mut found = BTreeMap::new();
        lists.finish(|client, events| assert!(found.insert(client.number(), events).is_none()));
        found
    }

    #[test]
    fn each_client_gets_its_events_in_order() {
        let lists = lists_for(&[&[1, 2], &[1, 2], &[2, 3], &[1], &[1, 2, 3]]);
        let numbers = |client| lists[&client].iter().map(|event| event.zxid.as_u64()).collect::<Vec<_>>();
        assert_eq!([1, 2, 3].map(numbers), [vec![0, 1, 3, 4], vec![0, 1, 2, 4], vec![2, 4]]);
    }

    #[test]
    fn clients_with_the_same_events_share_a_list() {
        let lists = lists_for(&[&[1, 2, 3], &[3], &[1, 2]]);
        assert!(Arc::ptr_eq(&lists[&1], &lists[&2]));
        assert_ne!(lists[&2], lists[&3]);
    }
}
