use futures::channel::oneshot;

use super::callers::Callers;
use super::queued_call::OutcomeSender;
use super::unawaited::ToDriver;
use super::watch::Dropped;
use super::{ClientError, Created};

use crate::peer::Request;
use crate::types::{Condition, Conditions, ExpectedVersion, Write};

/// An ephemeral or TTL node that is deleted when this value is dropped. Get one from [`Multi::own`](super::Multi::own), to build a recipe of your own.
///
/// The client's driver deletes the node, in the background and exactly once. If the client is disconnected, the driver
/// continues after it has reconnected. The driver keeps trying as long as the session lives. The end of the session
/// deletes an ephemeral node anyway.
///
/// If a call that creates such a node is dropped before it has an answer, the node is deleted as well.
#[derive(Debug)]
pub struct OwnedNode {
    created: Created,
    /// `None` once the deletion was requested.
    dropped: Option<ToDriver<Dropped>>,
    callers: Callers,
}

impl OwnedNode {
    pub(super) fn new(created: Created, dropped: ToDriver<Dropped>, callers: Callers) -> Self {
        Self { created, dropped: Some(dropped), callers }
    }

    /// Returns the path and the stat of the node, as it was created.
    #[must_use]
    pub fn created(&self) -> &Created {
        &self.created
    }

    /// Deletes the node, and waits until that is done. The node is deleted even if the caller stops waiting.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends first (which also deletes the node), or if the quorum refuses. The code is
    /// [`NoNode`](crate::ErrorCode::NoNode) if another client has deleted the node.
    pub async fn delete(mut self) -> Result<(), ClientError> {
        let (done, deleted) = oneshot::channel();
        self.release(Some(done));
        deleted.await.unwrap_or(Err(ClientError::Stopped))?.accepted().map(|_| ())
    }

    /// Drops the handle without deleting the node.
    pub fn forget(mut self) {
        self.dropped = None;
    }

    /// Returns the write that deletes this node, and its conditions. Another client may have deleted the node and taken its
    /// path, and that client's node must stay.
    pub(super) fn deletion(&self) -> (Write, Conditions) {
        let Created { path, stat } = &self.created;
        let delete = Write::Delete { path: path.into(), expected: ExpectedVersion::Any };
        (delete, Conditions::default().with(0, Condition::CreatedAt(stat.czxid)))
    }

    fn release(&mut self, done: Option<OutcomeSender>) {
        if let Some(dropped) = self.dropped.take() {
            let (delete, conditions) = self.deletion();
            let delete = Request::write_if(delete, conditions, None);
            dropped.send(Dropped::Node { delete, done, pending: self.callers.begin_release() });
        }
    }
}

impl Drop for OwnedNode {
    fn drop(&mut self) {
        self.release(None);
    }
}
