//! The writes that create an [`OwnedNode`].

use bytes::Bytes;

use super::call::Call;
use super::queued_call::Operation;
use super::{Client, ClientError, OwnedNode};

use crate::peer::Request;
use crate::types::{Conditions, CreateMode, RequestPath, Write};

impl Client {
    /// Returns a new id, unique within this client.
    pub(crate) fn unused_number(&self) -> u64 {
        self.shared().unused_number()
    }

    /// Creates `parents`, and a node that is deleted when the result is dropped. `mode` is one of the ephemeral modes.
    pub(super) fn create_owned(
        &self,
        parents: Vec<Write>,
        path: RequestPath,
        data: &[u8],
        mode: CreateMode,
    ) -> Call<OwnedNode> {
        self.own(after_parents(parents, create(self, path, data, mode)), Conditions::default())
    }

    /// Executes `write`, and owns the last node that it creates.
    pub(super) fn own(&self, write: Write, conditions: Conditions) -> Call<OwnedNode> {
        let operation = Operation::Own(Request::write_if(write, conditions, None));
        Call::new(self.clone(), operation, |outcome| match (outcome.result, outcome.owned) {
            (Ok(_), Some(owned)) => Ok(owned),
            (Err(refusal), _) => Err(refusal.into()),
            (Ok(_), None) => Err(ClientError::UnexpectedAnswer),
        })
    }
}

impl OwnedNode {
    /// Replaces the node with a new ephemeral node at `path`, in one transaction. If this fails, or the caller stops
    /// waiting, neither the old node nor the new node remains.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the quorum refuses. It refuses with
    /// [`NoNode`](crate::ErrorCode::NoNode) if another client has deleted the node.
    pub(crate) async fn replace(
        self,
        client: &Client,
        path: RequestPath,
        data: &[u8],
    ) -> Result<Self, ClientError> {
        let (delete, conditions) = self.deletion();
        let create = create(client, path, data, CreateMode::EPHEMERAL);
        let new = client.own(Write::Multi(vec![delete, create]), conditions).await?;
        // The transaction has already deleted the old node.
        self.forget();
        Ok(new)
    }
}

/// Returns one write that creates `parents`, and then `node`.
pub(super) fn after_parents(parents: Vec<Write>, node: Write) -> Write {
    if parents.is_empty() { node } else { Write::Multi(parents.into_iter().chain([node]).collect()) }
}

fn create(client: &Client, path: RequestPath, data: &[u8], mode: CreateMode) -> Write {
    Write::Create { path, data: Some(Bytes::copy_from_slice(data)), acl: client.default_acl(), mode }
}
