use futures::channel::mpsc::UnboundedSender;
use futures::channel::oneshot;

use super::queued_call::OutcomeSender;
use super::watch::Dropped;
use super::{ClientError, Created};

use crate::types::RequestPath;

/// An ephemeral node that is deleted when this value is dropped.
///
/// The client's driver deletes the node, in the background and exactly once. If the client is disconnected, the driver
/// continues after it has reconnected. The driver keeps trying as long as the session lives. The end of the session
/// deletes the node anyway.
///
/// If a call that creates such a node is dropped before it has an answer, the node is deleted as well.
#[derive(Debug)]
pub(crate) struct OwnedNode {
    created: Created,
    /// `None` once the deletion was requested.
    dropped: Option<UnboundedSender<Dropped>>,
}

impl OwnedNode {
    pub(super) fn new(created: Created, dropped: UnboundedSender<Dropped>) -> Self {
        Self { created, dropped: Some(dropped) }
    }

    /// Returns the path and the stat of the node, as it was created.
    pub(crate) fn created(&self) -> &Created {
        &self.created
    }

    /// Deletes the node, and waits until that is done. The node is deleted even if the caller stops waiting.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends first (which also deletes the node), or if the quorum refuses. The code is
    /// [`NoNode`](crate::ErrorCode::NoNode) if another client has deleted the node.
    pub(crate) async fn delete(mut self) -> Result<(), ClientError> {
        let (done, deleted) = oneshot::channel();
        self.release(Some(done));
        deleted.await.unwrap_or(Err(ClientError::Stopped))?.accepted().map(|_| ())
    }

    /// Drops the handle without deleting the node.
    pub(super) fn forget(mut self) {
        self.dropped = None;
    }

    fn release(&mut self, done: Option<OutcomeSender>) {
        if let Some(dropped) = self.dropped.take() {
            let path = RequestPath::from(&self.created.path);
            // Fails only if the driver was dropped. Then the session expires by itself.
            let _sent = dropped.unbounded_send(Dropped::Node { path, done });
        }
    }
}

impl Drop for OwnedNode {
    fn drop(&mut self) {
        self.release(None);
    }
}
