use std::pin::pin;

use futures::future::{Either, select};

use crate::client::{Client, ClientError, Multi};
use crate::types::{ErrorCode, Refusal, WriteResult, ZnodePath, Zxid};

use super::RecipeError;
use super::place::{Place, wait_until_deleted};

/// Something that this client holds, such as a lock, a permit or a membership. Dropping the guard releases it: the
/// client's driver deletes the guard's node in the background, after reconnecting if necessary.
///
/// The guard belongs to the client's session, and is lost when the session ends.
#[derive(Debug)]
#[must_use = "dropping the guard releases what it holds"]
pub struct Guard {
    place: Place,
    token: Zxid,
}

/// Why a [`Guard`] was lost.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Loss {
    /// The session's [lease](Client::valid_until) has run out, or the session has ended. Another client may
    /// hold the lock now.
    Session,
    /// Another client has deleted the guard's node.
    Removed,
}

impl Guard {
    pub(super) fn new(place: Place) -> Self {
        Self { token: place.created_at(), place }
    }

    /// Replaces the guard's node by one with `to` instead of `from` in its name, in one transaction. The new node has
    /// the same place in line. The guard keeps its fencing token, which therefore stays smaller than the tokens of the
    /// waiting contenders.
    pub(super) async fn change_kind(self, from: &str, to: &str, name: &str) -> Result<Self, RecipeError> {
        Ok(Self { place: self.place.change_kind(from, to, name).await?, token: self.token })
    }

    /// Returns the fencing token, a number that is larger for each later holder.
    ///
    /// Pass the token to the resource that the lock protects. The resource must refuse tokens smaller than the largest it has
    /// seen. Then a holder that has lost the lock without noticing cannot do harm.
    ///
    /// ```
    /// # use quorate::Zxid;
    /// /// Something outside of the quorum that a lock protects.
    /// #[derive(Default)]
    /// struct Account {
    ///     balance: u32,
    ///     newest: Zxid,
    /// }
    ///
    /// impl Account {
    ///     fn set(&mut self, balance: u32, token: Zxid) -> Result<(), &'static str> {
    ///         if token < self.newest {
    ///             return Err("another client holds the lock now");
    ///         }
    ///         *self = Self { balance, newest: token };
    ///         Ok(())
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn token(&self) -> Zxid {
        self.token
    }

    /// Returns the path of the node that stands for this guard.
    #[must_use]
    pub fn path(&self) -> &ZnodePath {
        self.place.path()
    }

    /// Waits until the guard is lost. If no server answers, the guard is considered lost once the session timeout has
    /// passed on the client's clock. Stop working when this completes: from then on, another client may hold the lock.
    pub async fn lost(&self) -> Loss {
        let session = pin!(self.place.client().session_lost());
        let removed = pin!(self.removed());
        match select(session, removed).await {
            Either::Left(_) => Loss::Session,
            Either::Right((loss, _)) => loss,
        }
    }

    /// Writes in one transaction, only if the guard is still held.
    ///
    /// ```
    /// # use quorate::recipes::{Guard, RecipeError};
    /// # use quorate::ExpectedVersion;
    /// # async fn example(guard: Guard) -> Result<(), RecipeError> {
    /// guard.write(|multi| multi.set("/balance", "12", ExpectedVersion::Any)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`Removed`](RecipeError::Removed) if another client has deleted the guard's node. In that case nothing
    /// was written. If the session has ended, returns [`SessionExpired`](ClientError::SessionExpired); the write may
    /// have been executed before the session ended.
    pub async fn write(&self, add: impl FnOnce(Multi) -> Multi) -> Result<Vec<WriteResult>, RecipeError> {
        write_while_held(self.place.client(), &[self.path()], add).await
    }

    /// Releases the guard, and waits until its node is deleted. The node is deleted even if the caller stops waiting.
    ///
    /// # Errors
    ///
    /// Returns an error if the session has ended. The end of the session also releases the guard.
    pub async fn release(self) -> Result<(), RecipeError> {
        self.place.leave().await
    }

    async fn removed(&self) -> Loss {
        let client = self.place.client().without_timeout();
        if wait_until_deleted(&client, self.path()).await.is_ok() {
            return Loss::Removed;
        }
        // Watching the node has failed, so only the loss of the session can still be detected.
        client.session_lost().await;
        Loss::Session
    }
}

/// Writes in one transaction, only if all `nodes` exist. These are the nodes of the caller's guards.
pub(super) async fn write_while_held(
    client: &Client,
    nodes: &[&ZnodePath],
    add: impl FnOnce(Multi) -> Multi,
) -> Result<Vec<WriteResult>, RecipeError> {
    match add(client.multi()).only_if_exist(nodes).await {
        Ok(results) => Ok(results.into_iter().skip(nodes.len()).collect()),
        Err(ClientError::Refused(Refusal { code, operation: Some(operation) })) => {
            // The existence checks come first in the multi. The caller did not add them, so subtract their count from
            // the index of the failed operation.
            let operation = operation as usize;
            match nodes.get(operation) {
                Some(node) if code == ErrorCode::NoNode => Err(RecipeError::Removed((*node).clone())),
                _ => {
                    let operation = operation.checked_sub(nodes.len()).map(|operation| operation as u32);
                    Err(ClientError::Refused(Refusal { code, operation }).into())
                }
            }
        }
        Err(error) => Err(error.into()),
    }
}
