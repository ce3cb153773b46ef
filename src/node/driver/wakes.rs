//! Wakes clients in batches when one change fires the watches of many clients.
//!
//! Executors run tasks in the order in which they were woken. If 10,000 connections were woken at once, the next reply to
//! any other client would wait until all of them have sent their events. Only the wake-up is delayed. The events are
//! queued at once, so their order relative to replies is preserved. If a client that was not woken yet gets another delivery, it
//! is woken at once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::node::{Outbound, Undeliverable};
use crate::types::{ClientId, Time, WatchEvent};

/// How many clients are woken at once.
const BATCH: usize = 256;

/// How often the driver checks whether the last client of a batch has taken its events.
const CHECK_INTERVAL: Duration = Duration::from_micros(250);

/// How long to wait for the last client of a batch before waking the next batch anyway. That client may never take its events.
const MAX_WAIT: Duration = Duration::from_millis(10);

/// The clients that have events, but were not woken yet.
#[derive(Default)]
pub(super) struct DelayedWakes {
    order: VecDeque<ClientId>,
    /// The queued clients as a set, for fast lookup.
    waiting: BTreeSet<ClientId>,
    /// How many clients were woken for events in this turn of the driver.
    woken: usize,
    /// The last client of the previous batch, and when it was woken.
    last: Option<(ClientId, Time)>,
    check_at: Time,
}

impl DelayedWakes {
    /// Queues events for a client, and wakes it now or later.
    pub(super) fn deliver(
        &mut self,
        client: ClientId,
        outbound: &mut Outbound,
        events: Arc<[WatchEvent]>,
    ) -> Result<(), Undeliverable> {
        if self.woken >= BATCH && self.waiting.insert(client) {
            self.order.push_back(client);
            return outbound.queue_events(events);
        }
        self.woken += 1;
        outbound.queue_events(events).inspect(|()| outbound.wake())
    }

    /// Wakes the next batch once the last client of the previous batch has taken its events, or `MAX_WAIT` has passed.
    /// The driver calls this once per turn.
    pub(super) fn begin_turn(&mut self, now: Time, clients: &BTreeMap<ClientId, Outbound>) {
        self.woken = 0;
        if self.next_check().is_none_or(|check| now < check) {
            return;
        }
        self.check_at = now + CHECK_INTERVAL;
        if let Some((client, woken_at)) = self.last
            && now < woken_at + MAX_WAIT
            && clients.get(&client).is_some_and(|outbound| outbound.unsent() > 0)
        {
            return;
        }
        for client in self.order.drain(..BATCH.min(self.order.len())) {
            self.waiting.remove(&client);
            if let Some(outbound) = clients.get(&client) {
                outbound.wake();
                self.last = Some((client, now));
            }
        }
    }

    /// Returns when the next turn is needed, or `None` if no client waits.
    pub(super) fn next_check(&self) -> Option<Time> {
        (!self.order.is_empty()).then_some(self.check_at)
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use futures::executor::LocalPool;
    use futures::task::SpawnExt as _;

    use super::*;
    use crate::node::Connection;
    use crate::types::{WatchEventKind, ZnodePath, Zxid};

    /// Four batches of waiting clients, after a change that all of them watch.
    #[derive(Default)]
    struct Watchers {
        wakes: DelayedWakes,
        clients: BTreeMap<ClientId, Outbound>,
        tasks: LocalPool,
    }

    impl Watchers {
        fn new() -> Self {
            let mut watchers = Self::default();
            for client in (0..4 * BATCH as u64).map(ClientId::new) {
                let (connection, end) = Connection::pair(client, 4, 4);
                watchers.tasks.spawner().spawn(connection.split().1.for_each(async |_| {})).unwrap();
                watchers.clients.insert(client, end.outbound);
            }
            watchers.run();
            watchers.change();
            watchers
        }

        fn change(&mut self) {
            let event =
                WatchEvent { zxid: Zxid::ZERO, kind: WatchEventKind::DataChanged, path: ZnodePath::root() };
            for (client, outbound) in &mut self.clients {
                self.wakes.deliver(*client, outbound, vec![event.clone()].into()).unwrap();
            }
        }

        fn turn_at(&mut self, millis: u64) {
            self.wakes.begin_turn(Time::from_millis(millis), &self.clients);
        }

        /// Runs the woken clients. Returns how many have taken all their events.
        fn run(&mut self) -> usize {
            self.tasks.run_until_stalled();
            self.clients.values().filter(|outbound| outbound.unsent() == 0).count()
        }
    }

    #[test]
    fn next_batch_is_woken_when_the_previous_one_has_run() {
        let mut watchers = Watchers::new();
        assert_eq!(watchers.run(), BATCH);
        for batch in 2..=4 {
            watchers.turn_at(2 * batch);
            watchers.turn_at(2 * batch + 1);
            assert_eq!(watchers.run(), batch as usize * BATCH);
        }
        assert_eq!(watchers.wakes.next_check(), None);
    }

    #[test]
    fn client_that_does_not_run_delays_the_others_only_briefly() {
        let mut watchers = Watchers::new();
        for millis in [0, 10, 20] {
            watchers.turn_at(millis);
        }
        assert_eq!(watchers.run(), 4 * BATCH);
    }

    #[test]
    fn second_event_wakes_a_client_before_its_queue_can_fill() {
        let mut watchers = Watchers::new();
        watchers.change();
        assert_eq!(watchers.run(), 4 * BATCH);
    }
}
