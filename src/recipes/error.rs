use thiserror::Error;

use crate::client::ClientError;
use crate::types::{PathError, ZnodePath};

/// Why a recipe failed. The recipe has cleaned up after itself, and can be used again if the session still exists.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum RecipeError {
    /// A call failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The path is invalid. Nothing was changed.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The node has data that this recipe did not write.
    #[error("{0} has data that this recipe did not write; use another path")]
    ForeignData(ZnodePath),
    /// Another client has deleted the node that represents this client as a holder or waiter, for example of a lock.
    /// Nothing was written.
    #[error(
        "{0} was deleted, so this client has lost what it held (such as a lock) or its place among the waiters; try again"
    )]
    Removed(ZnodePath),
    /// Another client has a node at this path, or a newer registration has replaced this one. That node was not changed.
    #[error("{0} belongs to another client; choose a different name, or delete the node")]
    Taken(ZnodePath),
    /// A registration could not open a client, because its `open` function failed. The registration's node no longer exists.
    #[error("failed to open a client for the registration ({0}); register again")]
    NoClient(String),
    /// The registration has ended, and its node is gone.
    #[error("the registration has ended; see its driver's result for the reason, then register again")]
    Ended,
    /// A lock or a permit was not free, or did not become free in time. This client holds nothing, and has left the line.
    #[error("{0} is busy; try again later, or wait for it without a timeout")]
    Busy(ZnodePath),
    /// The queue has as many items as its bound allows. Nothing was added.
    #[error("the queue {0} is full; retry after consumers have removed some items")]
    Full(ZnodePath),
    /// A node has data that the recipe cannot decode. Nothing was written.
    #[error("the data of {path} cannot be decoded ({reason}); correct the data, or use a different path")]
    Undecodable {
        /// The node.
        path: ZnodePath,
        /// What is wrong with the data.
        reason: String,
    },
    /// The sum does not fit into a 64-bit counter. Nothing was added.
    #[error("the counter at {0} would overflow; add a smaller amount, or reset the counter")]
    Overflow(ZnodePath),
    /// The data cannot be written as JSON. Nothing was written.
    #[error("the data cannot be serialised as JSON ({0}); use a type that JSON can represent")]
    NotJson(String),
    /// The number of shards is 0, or too large. Nothing was changed.
    #[error("invalid shard count {count}; it must be between 1 and {max}")]
    #[non_exhaustive]
    ShardCount {
        /// The number that was given.
        count: u32,
        /// The limit.
        max: u32,
    },
    /// The other users of the path have another number of shards. Nothing was changed.
    #[error(
        "{path} has {stored} shards, but this process is configured with {own}; use the same shard count. To change the count, stop all \
         processes that use the path, then start them with the new count and a new path. A rolling update would give some keys two \
         owners"
    )]
    #[non_exhaustive]
    OtherShardCount {
        /// The path of the shards.
        path: ZnodePath,
        /// The number that was given.
        own: u32,
        /// The number that the first user has stored.
        stored: u32,
    },
    /// A strategy for shards has returned an invalid assignment. The target was not changed.
    #[error(
        "the strategy for {0} returned an invalid assignment; it must return the index of a member for each shard"
    )]
    InvalidAssignment(ZnodePath),
    /// [`Term::every`](super::Term::every) was used incorrectly, as the text explains. No run was skipped.
    #[error("the periodic job cannot continue: {0}")]
    PeriodicJob(&'static str),
}

impl RecipeError {
    pub(super) fn undecodable(path: &ZnodePath, reason: impl ToString) -> Self {
        Self::Undecodable { path: path.clone(), reason: reason.to_string() }
    }
}
