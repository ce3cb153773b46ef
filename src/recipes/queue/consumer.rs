use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Either, select};

use crate::client::{ClientError, WatchItem, WatchStream};
use crate::types::WatchEventKind;

use super::super::line::Line;
use super::super::place::{Place, if_readable, names};
use super::super::{Guard, RecipeError};
use super::backlog::{Backlog, Entry};
use super::{Item, Queue};

/// The longest sleep while waiting for a delayed item. It is limited because the wall clock may be adjusted meanwhile.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// A consumer that takes items from a [`Queue`]. One watch keeps its list of items up to date.
///
/// Consumers that compete for items take turns.
#[derive(Debug)]
pub struct Consumer {
    queue: Queue,
    /// Reports all changes of the queue. `None` before it is registered.
    watch: Option<WatchStream>,
    /// Whether the items must be listed again, because the watch may have missed changes.
    must_list: bool,
    /// Whether the consumer has met others, and must join their line before its next claim.
    is_contended: bool,
    entries: Backlog,
    /// The names of the items that consumers have claimed.
    taken: BTreeSet<Box<str>>,
}

/// Which of the due items a consumer takes.
#[derive(Clone, Copy)]
pub(super) enum Order {
    /// By priority, and then by arrival.
    Usual,
    /// The same, but delayed items, which include all retries, come last.
    #[cfg_attr(
        not(feature = "tokio-no-provider"),
        expect(dead_code, reason = "only a service supervises items")
    )]
    UndelayedFirst,
}

impl Consumer {
    pub(super) fn new(queue: Queue) -> Self {
        Self {
            queue,
            watch: None,
            must_list: true,
            is_contended: false,
            entries: Backlog::default(),
            taken: BTreeSet::new(),
        }
    }

    /// Waits until an item is due and no other consumer holds it, then takes it. If the future is dropped, no item is taken.
    /// So keep the future across the turns of a `select!` loop: each new one needs two round trips.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends or the servers refuse a request.
    pub async fn take(&mut self) -> Result<Item, RecipeError> {
        self.take_in(Order::Usual).await
    }

    pub(super) async fn take_in(&mut self, order: Order) -> Result<Item, RecipeError> {
        let mut line = Line::new(&self.queue.client, &self.queue.taken)?;
        loop {
            self.receive().await?;
            if self.must_list {
                let (listed, is_contended) = line.look_during(self.list()).await;
                listed?;
                self.is_contended |= is_contended && !line.has_joined();
            }
            if std::mem::take(&mut self.is_contended) {
                line.join().await;
                continue;
            }
            let now = self.queue.now();
            match self.entries.next_free(now, &self.taken) {
                // Without an item, the first in line is idle, not stalled. So all keep their places.
                Some(entry) if entry.due <= now && line.must_wait() => {
                    select(pin!(line.wait()), pin!(self.wait_until_none_is_due())).await;
                }
                Some(entry) if entry.due <= now => {
                    let entry = match order {
                        Order::Usual => entry,
                        Order::UndelayedFirst => self.entries.next_undelayed(&self.taken).unwrap_or(entry),
                    };
                    let (item, is_contended) = line.look_during(self.claim(entry)).await;
                    self.is_contended = is_contended || matches!(item, Ok(None));
                    if let Some(item) = item? {
                        return Ok(item);
                    }
                }
                next => {
                    line.forget_wait();
                    self.wait(next.map(|entry| entry.due.abs_diff(now))).await;
                }
            }
        }
    }

    fn has_due_item(&mut self) -> bool {
        let now = self.queue.now();
        self.entries.next_free(now, &self.taken).is_some_and(|entry| entry.due <= now)
    }

    /// Handles changes until no unclaimed item is due, or the watch has ended.
    async fn wait_until_none_is_due(&mut self) {
        while self.watch.is_some() && self.has_due_item() {
            self.wait(None).await;
        }
    }

    /// Handles all changes that have arrived. Registers the watch first if it is missing.
    async fn receive(&mut self) -> Result<(), ClientError> {
        loop {
            let Some(watch) = &mut self.watch else {
                self.must_list = true;
                self.watch = Some(self.queue.client.watch(&self.queue.path).recursive().await?);
                continue;
            };
            let Some(item) = watch.next().now_or_never() else { return Ok(()) };
            self.handle(item);
        }
    }

    /// Waits for a change, but no longer than `millis` milliseconds or `MAX_SLEEP`.
    async fn wait(&mut self, millis: Option<u64>) {
        let Some(watch) = &mut self.watch else { return };
        let clock = self.queue.client.clock();
        let duration = millis.map_or(MAX_SLEEP, |millis| Duration::from_millis(millis).min(MAX_SLEEP));
        let deadline = clock.sleep_until(clock.now().time + duration);
        let item = match select(pin!(watch.next()), deadline).await {
            Either::Left((item, _)) => item,
            Either::Right(_) => return,
        };
        self.handle(item);
    }

    async fn list(&mut self) -> Result<(), RecipeError> {
        let Queue { client, entries, taken, .. } = &self.queue;
        let entries = names(client, entries).await?;
        self.taken = names(client, taken).await?.into_iter().collect();
        self.entries = entries.iter().filter_map(|name| Entry::parse(name)).collect();
        self.must_list = false;
        Ok(())
    }

    fn handle(&mut self, item: Option<WatchItem>) {
        let event = match item {
            Some(WatchItem::Event(event)) => event,
            Some(WatchItem::Lost { .. }) => {
                self.must_list = true;
                return;
            }
            // The session has ended, or a server has refused to register the watch again.
            None => {
                self.watch = None;
                return;
            }
        };
        let (name, is_gone) = (event.path.name(), event.kind == WatchEventKind::Deleted);
        let parent = event.path.parent();
        if parent.as_ref() == Some(&self.queue.taken) {
            if is_gone {
                self.taken.remove(name)
            } else {
                self.taken.insert(name.into())
            };
        } else if parent.as_ref() == Some(&self.queue.entries)
            && let Some(entry) = Entry::parse(name)
        {
            if is_gone {
                self.entries.remove(entry)
            } else {
                self.entries.insert(entry)
            };
        }
    }

    /// Takes this item. Returns `None` if another consumer holds it or has already processed it, or if this client may
    /// not read it.
    async fn claim(&mut self, entry: Entry) -> Result<Option<Item>, RecipeError> {
        let Entry { ref name, priority, .. } = entry;
        let Queue { client, entries, taken, .. } = &self.queue;
        let place = Place::claim(client, taken, name, "").await?;
        let path = entries.join(name)?;
        // The watch reports when the item is free again.
        self.taken.insert(name.clone());
        let Some(place) = place else { return Ok(None) };
        let Some(found) = if_readable(client.get(&path).await)? else {
            // Forget the item. Otherwise this client would keep claiming an item that it is not allowed to read.
            self.entries.remove(entry);
            return Ok(None);
        };
        Ok(Some(Item::new(Guard::new(place), self.queue.clone(), priority, path, &found)))
    }
}
