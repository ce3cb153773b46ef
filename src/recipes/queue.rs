use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{Either, select};

use crate::client::{Client, ClientError, Multi, WatchItem, WatchStream};
use crate::types::{
    AclEntry, CreateMode, ErrorCode, ExpectedVersion, PathError, WatchEventKind, Write, ZnodePath, Zxid,
};

use super::line::{Line, local_turn};
use super::place::{Place, if_readable, names};
use super::{Guard, RecipeError};

/// The priority of items for which none is set, as in kazoo.
const DEFAULT_PRIORITY: u8 = 100;

/// The longest sleep while waiting for a delayed item. It is limited because the wall clock may be adjusted meanwhile.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// A queue of items that are each processed at least once, in the order of their priority and arrival.
///
/// An item stays in the queue until it has been processed. If its consumer fails, another consumer takes the item.
/// Processes that use kazoo's `LockingQueue` at the same path can add and process items too, but ignore delays.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{Queue, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let queue = Queue::new(&client, "/jobs")?;
/// queue.put("resize 7").await?;
/// queue.with_priority(1).put("resize 8").await?;
///
/// let mut consumer = queue.consumer();
/// let item = consumer.take().await?;
/// println!("{:?}", item.data());
/// item.done().await
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("work_queue", "DistributedQueue"))]
pub struct Queue {
    client: Client,
    /// The parent of the items' nodes.
    entries: ZnodePath,
    /// The parent of the claims. A consumer claims an item by creating an ephemeral child with the item's name.
    taken: ZnodePath,
    path: ZnodePath,
    priority: u8,
    delay: Duration,
    bound: Option<u32>,
}

impl Queue {
    /// Creates a queue at `path`. Does not contact the servers. The node and its parents are created as containers when
    /// they are needed.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>) -> Result<Self, PathError> {
        let path = ZnodePath::parse(path)?;
        Ok(Self {
            client: client.clone(),
            entries: path.join("entries")?,
            taken: path.join("taken")?,
            path,
            priority: DEFAULT_PRIORITY,
            delay: Duration::ZERO,
            bound: None,
        })
    }

    /// Returns a handle to the same queue that adds items with this priority. Smaller numbers are processed first; the
    /// default is 100.
    #[must_use]
    pub fn with_priority(&self, priority: u8) -> Self {
        Self { priority, ..self.clone() }
    }

    /// Returns a handle to the same queue that adds items with this delay: no consumer takes an item before its delay
    /// has passed. The delay is measured with the wall clocks of the producer and the consumer.
    #[must_use]
    pub fn with_delay(&self, delay: Duration) -> Self {
        Self { delay, ..self.clone() }
    }

    /// Returns a handle to the same queue that adds no item if the queue already contains `bound` items, including
    /// those that are being processed. All clients that add items must set a bound.
    #[must_use]
    pub fn with_bound(&self, bound: u32) -> Self {
        Self { bound: Some(bound), ..self.clone() }
    }

    /// Adds an item.
    ///
    /// The call survives a reconnect or a failover by itself. **Do not retry it after a timeout,** because the first attempt may still
    /// be executed, which adds the item twice. Keep waiting instead: `pin!` the future, and pass `&mut` it to the timeout.
    ///
    /// # Errors
    ///
    /// Returns [`Full`](RecipeError::Full) if the queue has as many items as its bound allows. Returns an error if the
    /// session ends or the servers refuse a request.
    pub async fn put(&self, data: impl AsRef<[u8]>) -> Result<(), RecipeError> {
        let path = self.new_entry(self.priority.into(), self.delay)?;
        let Some(bound) = self.bound else {
            return Ok(self
                .client
                .create_with_containers(&path, data.as_ref(), CreateMode::PERSISTENT_SEQUENTIAL)
                .await?);
        };
        let _turn = local_turn(&self.client, &self.entries).await?;
        let mut line = Line::new(&self.client, &self.entries)?;
        loop {
            let (stat, is_contended) = line.look_during(self.client.exists(&self.entries)).await;
            let stat = stat?;
            if i64::from(stat.map_or(0, |stat| stat.num_children)) >= i64::from(bound) {
                return Err(RecipeError::Full(self.path.clone()));
            }
            if is_contended && !line.has_joined() {
                line.join_and_wait().await;
                continue;
            }
            // Either transaction fails if another client has added an item since the items were counted.
            let multi = self.client.multi();
            let multi = match stat {
                Some(stat) => multi
                    .set(&self.entries, "", ExpectedVersion::Exactly(stat.version))
                    .if_created_at(stat.czxid),
                None => match self.client.missing_parents(&self.entries).await? {
                    parents if parents.is_empty() => continue,
                    parents => parents.into_iter().fold(multi, Multi::write),
                },
            };
            match multi.create(&path, &data, CreateMode::PERSISTENT_SEQUENTIAL).await {
                Err(error) if error.is(ErrorCode::NoNode) || error.is(ErrorCode::BadVersion) => {}
                Err(error) if error.is(ErrorCode::NodeExists) && stat.is_none() => {}
                outcome => {
                    outcome?;
                    line.leave().await;
                    return Ok(());
                }
            }
            line.join_and_wait().await;
        }
    }

    /// Returns a consumer. No request is sent until its first use.
    #[must_use]
    pub fn consumer(&self) -> Consumer {
        Consumer {
            queue: self.clone(),
            watch: None,
            must_list: true,
            is_contended: false,
            entries: BTreeSet::new(),
            taken: BTreeSet::new(),
        }
    }

    /// Returns the path for a new item, without its sequence number.
    fn new_entry(&self, priority: u16, delay: Duration) -> Result<ZnodePath, PathError> {
        let due = match millis(delay) {
            0 => String::new(),
            delay => format!("{}-", self.now().saturating_add(delay)),
        };
        self.entries.join(&format!("entry-{priority:03}-{due}"))
    }

    /// Returns the wall clock, in milliseconds since 1970.
    fn now(&self) -> i64 {
        self.client.clock().now().wall.as_millis()
    }
}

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
    entries: BTreeSet<Entry>,
    /// The names of the items that consumers have claimed.
    taken: BTreeSet<Box<str>>,
}

/// An item's name and the fields in it. Entries sort in processing order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Entry {
    priority: u16,
    number: u64,
    /// When the item may be taken, in milliseconds since 1970.
    due: i64,
    name: Box<str>,
}

impl Entry {
    /// Parses a node name. Returns `None` if it is not the name of an item.
    fn parse(name: &str) -> Option<Self> {
        let (priority, rest) = name.strip_prefix("entry-")?.split_once('-')?;
        let (due, number) = rest.split_once('-').unwrap_or(("0", rest));
        Some(Self {
            priority: priority.parse().ok()?,
            number: number.parse().ok()?,
            due: due.parse().ok()?,
            name: name.into(),
        })
    }
}

impl Consumer {
    /// Waits until an item is due and no other consumer holds it, then takes it. If the future is dropped, no item is taken.
    /// So keep the future across the turns of a `select!` loop: each new one needs two round trips.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends or the servers refuse a request.
    pub async fn take(&mut self) -> Result<Item, RecipeError> {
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
            match self.next_free(now).cloned() {
                // Without an item, the first in line is idle, not stalled. So all keep their places.
                Some(entry) if entry.due <= now && line.must_wait() => {
                    select(pin!(line.wait()), pin!(self.wait_until_none_is_due())).await;
                }
                Some(entry) if entry.due <= now => {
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

    /// Returns the first unclaimed item that is due, or else the one that is due next.
    fn next_free(&self, now: i64) -> Option<&Entry> {
        let free = self.entries.iter().filter(|entry| !self.taken.contains(&entry.name));
        free.clone().find(|entry| entry.due <= now).or_else(|| free.min_by_key(|entry| entry.due))
    }

    /// Handles changes until no unclaimed item is due, or the watch has ended.
    async fn wait_until_none_is_due(&mut self) {
        let is_due = |this: &Self, now| this.next_free(now).is_some_and(|entry| entry.due <= now);
        while self.watch.is_some() && is_due(self, self.queue.now()) {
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
                self.entries.remove(&entry)
            } else {
                self.entries.insert(entry)
            };
        }
    }

    /// Takes this item. Returns `None` if another consumer holds it or has already processed it, or if this client may
    /// not read it.
    async fn claim(&mut self, entry: Entry) -> Result<Option<Item>, RecipeError> {
        let Entry { name, priority, .. } = entry;
        let Queue { client, entries, taken, .. } = &self.queue;
        let place = Place::claim(client, taken, &name, "").await?;
        let path = entries.join(&name)?;
        // The watch reports when the item is free again.
        self.taken.insert(name.clone());
        let Some(place) = place else { return Ok(None) };
        let Some(found) = if_readable(client.get(&path).await)? else {
            // Forget the item. Otherwise this client would keep claiming an item that it is not allowed to read.
            self.entries.retain(|entry| entry.name != name);
            return Ok(None);
        };
        Ok(Some(Item {
            guard: Guard::new(place),
            queue: self.queue.clone(),
            priority,
            path,
            created: found.stat.czxid,
            data: found.bytes(),
        }))
    }
}

/// An item that this client is processing. If it is dropped, the item returns to its original position in the queue, and
/// is taken again at once. So call [`retry_after`](Self::retry_after) for an item that has failed.
#[derive(Debug)]
#[must_use = "dropping the item returns it to the queue"]
pub struct Item {
    guard: Guard,
    queue: Queue,
    priority: u16,
    path: ZnodePath,
    /// The zxid that created the item's node. The path does not identify the item: the numbers of items start again when
    /// their empty parent is deleted.
    created: Zxid,
    data: Bytes,
}

impl Item {
    /// Returns the data of the item.
    #[must_use]
    pub fn data(&self) -> &Bytes {
        &self.data
    }

    /// Returns the guard that keeps other consumers from taking the item. If the guard is [lost](Guard::lost), another consumer
    /// may process the item too.
    pub fn guard(&self) -> &Guard {
        &self.guard
    }

    /// Deletes the item from the queue, because it was processed.
    ///
    /// # Errors
    ///
    /// Returns [`Removed`](RecipeError::Removed) if another client has deleted the guard's node. Returns an error if the
    /// session has ended or the servers refuse a request. The item then returns to the queue, unless it was already
    /// deleted: by another consumer, or by this call just before the session ended.
    #[doc(alias("ack"))]
    pub async fn done(self) -> Result<(), RecipeError> {
        self.done_with(|multi| multi).await
    }

    /// Deletes the item and writes its results, in one transaction. So the results are written exactly once, even if
    /// several consumers have processed the item.
    ///
    /// ```
    /// # use quorate::ExpectedVersion;
    /// # use quorate::recipes::{Item, RecipeError};
    /// # async fn example(item: Item) -> Result<(), RecipeError> {
    /// item.done_with(|multi| multi.set("/sizes/7", "640x480", ExpectedVersion::Any)).await
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`done`](Self::done).
    pub async fn done_with(self, add: impl FnOnce(Multi) -> Multi) -> Result<(), RecipeError> {
        self.guard.write(|multi| self.delete_in(add(multi))).await.map(drop)
    }

    /// Puts the item back with a [delay](Queue::with_delay), in one transaction, so that other items are processed meanwhile.
    /// The item keeps its data, ACL and priority, and counts as a new arrival. This also works in a full queue.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`done`](Self::done). Fails with [`NoAuth`](ErrorCode::NoAuth) if this client may not add
    /// items, or cannot copy the item's ACL: one with `digest` identities needs the permission ADMIN.
    #[doc(alias("nack", "requeue"))]
    pub async fn retry_after(self, delay: Duration) -> Result<(), RecipeError> {
        let (acl, _) = self.queue.client.acl(&self.path).await?;
        if acl.entries().iter().any(is_redacted) {
            return Err(ClientError::from(ErrorCode::NoAuth).into());
        }
        let path = (&self.queue.new_entry(self.priority, delay)?).into();
        let again = Write::Create {
            path,
            data: Some(self.data.clone()),
            acl,
            mode: CreateMode::PERSISTENT_SEQUENTIAL,
        };
        // The deletion comes first, so that a quota has space for the copy.
        self.guard.write(|multi| self.delete_in(multi).write(again)).await.map(drop)
    }

    fn delete_in(&self, multi: Multi) -> Multi {
        multi.delete(&self.path, ExpectedVersion::Any).if_created_at(self.created)
    }
}

/// Returns whether the servers have hidden the hash of a password.
fn is_redacted(entry: &AclEntry) -> bool {
    &*entry.identity.scheme == "digest" && entry.identity.id.ends_with(":x")
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
