use bytes::Bytes;
use futures::channel::mpsc::UnboundedSender;
use futures::channel::oneshot;

use super::call::Call;
use super::queued_call::Operation;
use super::watch::Dropped;
use super::{Client, ClientError, Created};

use crate::types::{Acl, CreateMode, ExpectedVersion, RequestPath, Write};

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
    /// Returns an error if the session ends first, which deletes the node too, or if the quorum refuses. It refuses with
    /// [`NoNode`](crate::ErrorCode::NoNode) if another client has deleted the node.
    pub(crate) async fn delete(mut self) -> Result<(), ClientError> {
        let (done, deleted) = oneshot::channel();
        self.release(Some(done));
        deleted.await.unwrap_or(Err(ClientError::Stopped))?.accepted().map(|_| ())
    }

    /// Replaces the node by another ephemeral one, at `path`, in one transaction. If this fails, or the caller stops
    /// waiting, neither node is left.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the quorum refuses. It refuses with
    /// [`NoNode`](crate::ErrorCode::NoNode) if another client has deleted the node.
    pub(crate) async fn replace(
        mut self,
        client: &Client,
        path: RequestPath,
        data: &[u8],
    ) -> Result<Self, ClientError> {
        let delete = Write::Delete { path: (&self.created.path).into(), expected: ExpectedVersion::Any };
        let create = create(path, data, CreateMode::EPHEMERAL);
        let new = client.own(Write::Multi(vec![delete, create])).await?;
        // The transaction has deleted the node.
        self.dropped = None;
        Ok(new)
    }

    fn release(&mut self, done: Option<super::queued_call::OutcomeSender>) {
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

impl Client {
    /// Returns a number that this client has not used yet.
    pub(crate) fn unused_number(&self) -> u64 {
        self.shared().unused_number()
    }

    /// Creates a node that is deleted when the result is dropped. `mode` is one of the ephemeral modes.
    pub(crate) fn create_owned(&self, path: RequestPath, data: &[u8], mode: CreateMode) -> Call<OwnedNode> {
        self.own(create(path, data, mode))
    }

    /// Executes `write`, which creates one node.
    fn own(&self, write: Write) -> Call<OwnedNode> {
        Call::new(self.clone(), Operation::Own(write), |outcome| match (outcome.result, outcome.owned) {
            (Ok(_), Some(owned)) => Ok(owned),
            (Err(refusal), _) => Err(refusal.into()),
            (Ok(_), None) => Err(ClientError::UnexpectedAnswer),
        })
    }
}

fn create(path: RequestPath, data: &[u8], mode: CreateMode) -> Write {
    Write::Create { path, data: Some(Bytes::copy_from_slice(data)), acl: Acl::open(), mode }
}
