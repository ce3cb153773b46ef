//! Creates a recipe's node and its missing parents in one transaction.
//!
//! The servers never delete a container that has had no child. So a parent with a write of its own would stay for ever if the
//! caller gave up after that write.

use std::future::IntoFuture;
use std::pin::pin;

use futures::future::{Either, join, poll_immediate, select};

use super::{Client, ClientError, Multi, OwnedNode};

use crate::types::{CreateMode, ErrorCode, Refusal, Write, ZnodePath};

/// Limits the attempts to create a node whose parents are deleted again and again.
const MAX_ATTEMPTS: usize = 10;

impl Client {
    /// Creates the node at `path`. Missing parents become containers, unless the client has
    /// [persistent parents](Self::with_persistent_parents).
    pub(crate) async fn create_with_containers(
        &self,
        path: &ZnodePath,
        data: &[u8],
        mode: CreateMode,
    ) -> Result<(), ClientError> {
        let create = |parents: Vec<Write>| {
            parents.into_iter().fold(self.multi(), Multi::write).create(path, data, mode)
        };
        self.retry_with_parents(path, create).await.map(drop)
    }

    /// Like [`create_with_containers`](Self::create_with_containers), for an ephemeral node that is deleted when the result is
    /// dropped. Needs one round trip to a quorum, unless others change the parents meanwhile.
    pub(crate) async fn own_with_containers(
        &self,
        path: &ZnodePath,
        data: &[u8],
        mode: CreateMode,
    ) -> Result<OwnedNode, ClientError> {
        let create = |parents| self.create_owned(parents, path.into(), data, mode);
        let mut missing = pin!(self.missing_parents(path));
        let first = match poll_immediate(&mut missing).await {
            Some(parents) => create(parents.unwrap_or_default()).await,
            // The read was not direct. Usually the parents exist, so the write does not wait for it.
            None => match select(create(Vec::new()), missing).await {
                Either::Left((Err(error), missing)) if error.is(ErrorCode::NoNode) => {
                    create(missing.await?).await
                }
                Either::Left((alone, _)) => alone,
                Either::Right((Ok(parents), alone)) if !parents.is_empty() => {
                    let (alone, with_parents) = join(alone, create(parents)).await;
                    alone.or(with_parents)
                }
                Either::Right((_, alone)) => alone.await,
            },
        };
        match first {
            // The server's view of the parents may have been stale.
            Err(ClientError::Refused(
                Refusal { code: ErrorCode::NoNode, .. } | Refusal { operation: Some(_), .. },
            )) => self.retry_with_parents(path, create).await,
            first => first,
        }
    }

    /// Calls `create` with the writes that must precede the creation of `path`: first with none, then with those that are needed.
    async fn retry_with_parents<T, F>(
        &self,
        path: &ZnodePath,
        create: impl Fn(Vec<Write>) -> F,
    ) -> Result<T, ClientError>
    where
        F: IntoFuture<Output = Result<T, ClientError>>,
    {
        let mut parents = Vec::new();
        // Each parent can also cost an attempt because another client creates it first.
        for _ in 0..MAX_ATTEMPTS + path.elements().count() {
            let has_parents = !parents.is_empty();
            parents = match create(parents).await {
                Err(error)
                    if error.is(ErrorCode::NoNode) || (has_parents && error.is(ErrorCode::NodeExists)) =>
                {
                    self.missing_parents(path).await?
                }
                // The index of the operation means nothing to the caller.
                Err(ClientError::Refused(refusal)) => return Err(refusal.code.into()),
                outcome => return outcome,
            };
        }
        Err(ErrorCode::NoNode.into())
    }

    /// Returns the writes that create the ancestors of `path` which the client's server lacks, from the top down.
    pub(crate) async fn missing_parents(&self, path: &ZnodePath) -> Result<Vec<Write>, ClientError> {
        let mode = if self.keeps_parents { CreateMode::PERSISTENT } else { CreateMode::CONTAINER };
        let (mut writes, mut next) = (Vec::new(), path.parent());
        while let Some(parent) = next.filter(|parent| !parent.is_root()) {
            match self.exists(&parent).local().await {
                Ok(None) => writes.push(Write::Create {
                    path: (&parent).into(),
                    data: None,
                    acl: self.default_acl(),
                    mode,
                }),
                Err(error) if !error.is(ErrorCode::NoAuth) => return Err(error),
                Ok(Some(_)) | Err(_) => break,
            }
            next = parent.parent();
        }
        writes.reverse();
        Ok(writes)
    }
}
