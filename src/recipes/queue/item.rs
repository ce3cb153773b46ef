use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;

use crate::client::{ClientError, Created, Multi, NodeData, OwnedNode};
use crate::recipes::context::Permit;
use crate::types::{AclEntry, CreateMode, ErrorCode, ExpectedVersion, Stat, Write, WriteResult, ZnodePath};

use super::super::completion::Completion;
use super::super::retry_delay::{FIRST_DELAY, LONGEST_DELAY};
use super::super::{Guard, RecipeError};
use super::Queue;
use super::entry::{Attempt, Entry};

/// An item that this client is processing. If it is dropped, the item returns to its original position in the queue, and
/// is taken again at once. So call [`retry_after`](Self::retry_after) for an item that has failed.
///
/// In a handler of `SessionScope::consume`, the handler's result decides instead: `Ok` removes the item, and an error retries it later.
///
/// An item whose attempts keep ending with their sessions, as when it kills its process, is put back with a delay that doubles from a
/// second up to five minutes. It keeps its place after one crash, and often after two. With a consumer inside a job or
/// a shard, it always does, and waits there.
///
/// An item can be processed more than once, each time with a new fencing token. If you need an idempotency key, put it into the item's data.
#[derive(Debug)]
#[must_use = "dropping the item returns it to the queue"]
pub struct Item {
    pub(super) claim: Arc<Claim>,
    pub(super) completion: Completion,
    /// Keeps the drain of a service waiting for an item from a `Consumer`.
    pub(super) _permit: Option<Permit>,
}

/// An item's node, and the guard for it. A supervisor shares it with the handler, so that it outlives a handler that fails.
#[derive(Debug)]
pub(super) struct Claim {
    /// The node that [counts](super::crashes) this attempt. It comes first, so that it is deleted before the claim is released.
    pub(super) counter: Option<OwnedNode>,
    pub(super) guard: Guard,
    pub(super) queue: Queue,
    pub(super) entry: Entry,
    pub(super) path: ZnodePath,
    pub(super) stat: Stat,
    data: Bytes,
}

impl Item {
    pub(super) fn new(claim: Claim) -> Self {
        Self { claim: Arc::new(claim), completion: Completion::default(), _permit: None }
    }

    /// Returns the data of the item.
    #[must_use]
    pub fn data(&self) -> &Bytes {
        &self.claim.data
    }

    /// Returns the guard that keeps other consumers from taking the item. If the guard is [lost](Guard::lost), another consumer
    /// may process the item too.
    pub fn guard(&self) -> &Guard {
        &self.claim.guard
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
        // The box keeps the depth of this future out of the caller's recursion limit.
        self.remove().boxed().await
    }

    async fn remove(self) -> Result<(), RecipeError> {
        let Self { claim, completion, _permit } = self;
        match Arc::try_unwrap(claim) {
            Ok(claim) => {
                if claim.remove_and_release().await? {
                    claim.guard.forget();
                }
            }
            // The handler continues, so its supervisor keeps the claim.
            Err(claim) => completion.commit(claim.remove_with(|multi| multi)).await?,
        }
        Ok(())
    }

    /// Deletes the item and writes its results, in one transaction. So the results are written exactly once, even if
    /// several consumers have processed the item. The transaction can write only to the tree, and not to a
    /// [state machine](crate::client::MachineClient::send).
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
        self.completion.commit(self.claim.remove_with(add)).await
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
        self.completion.commit(self.claim.put_back(delay)).await
    }
}

impl Claim {
    pub(super) fn new(guard: Guard, queue: Queue, entry: Entry, path: ZnodePath, node: &NodeData) -> Self {
        Self { counter: None, guard, queue, entry, path, stat: node.stat, data: node.bytes() }
    }

    /// Doubles the delay with which a retry was added. So all consumers continue one backoff, and the item needs no counter for that.
    pub(super) fn next_delay(&self) -> Duration {
        let delay = self.entry.due.saturating_sub(self.stat.ctime.as_millis());
        let millis = if self.entry.attempt == Attempt::Retry { u64::try_from(delay).unwrap_or(0) } else { 0 };
        Duration::from_secs((millis + 500) / 1_000 * 2).clamp(FIRST_DELAY, LONGEST_DELAY)
    }

    pub(super) async fn remove_with(&self, add: impl FnOnce(Multi) -> Multi) -> Result<(), RecipeError> {
        self.guard.write(|multi| self.delete_in(add(multi))).await.map(drop)
    }

    /// Deletes the item and its claim in one transaction, or only the item if the client may not delete claims. Returns whether the
    /// claim was deleted.
    pub(super) async fn remove_and_release(&self) -> Result<bool, RecipeError> {
        // The item comes first. Otherwise a consumer could find it free between the two events.
        match self
            .guard
            .write(|multi| self.delete_in(multi).delete(self.guard.path(), ExpectedVersion::Any))
            .await
        {
            Err(RecipeError::Client(error)) if error.is(ErrorCode::NoAuth) => {
                self.remove_with(|multi| multi).await.map(|()| false)
            }
            removed => removed.map(|_| true),
        }
    }

    /// Replaces the item by a delayed copy, and returns the copy.
    pub(super) async fn put_back(&self, delay: Duration) -> Result<Created, RecipeError> {
        let (acl, _) = self.queue.client.acl(&self.path).await?;
        if acl.entries().iter().any(is_redacted) {
            return Err(ClientError::from(ErrorCode::NoAuth).into());
        }
        let path = (&self.queue.new_entry(self.entry.priority, delay, Attempt::Retry)).into();
        let again = Write::Create {
            path,
            data: Some(self.data.clone()),
            acl,
            mode: CreateMode::PERSISTENT_SEQUENTIAL,
        };
        // The deletion comes first, so that a quota has space for the copy.
        let results = self.guard.write(|multi| self.delete_in(multi).write(again)).await?;
        match results.last() {
            Some(WriteResult::Created { path, stat }) => Ok(Created { path: path.clone(), stat: *stat }),
            _ => Err(ClientError::UnexpectedAnswer.into()),
        }
    }

    fn delete_in(&self, multi: Multi) -> Multi {
        // The path does not identify the item: the numbers of items start again if the queue is deleted and created again.
        multi.delete(&self.path, ExpectedVersion::Any).if_created_at(self.stat.czxid)
    }
}

/// Returns whether the servers have hidden the hash of a password.
fn is_redacted(entry: &AclEntry) -> bool {
    &*entry.identity.scheme == "digest" && entry.identity.id.ends_with(":x")
}
