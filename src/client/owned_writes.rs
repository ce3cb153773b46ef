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

    /// Deletes `old`, and creates `parents` and a node that is deleted when the result is dropped.
    pub(super) fn replace_owned(
        &self,
        old: &OwnedNode,
        parents: Vec<Write>,
        path: RequestPath,
        data: &[u8],
        mode: CreateMode,
    ) -> Call<OwnedNode> {
        let (delete, conditions) = old.deletion();
        self.own(
            Write::Multi(
                [delete].into_iter().chain(parents).chain([create(self, path, data, mode)]).collect(),
            ),
            conditions,
        )
    }

    /// Executes `write`, and owns the last node that it creates.
    pub(super) fn own(&self, write: Write, conditions: Conditions) -> Call<OwnedNode> {
        let operation = Operation::Own(Request::write_if(write, conditions, None));
        Call::new(self.clone(), operation, |mut outcome| {
            let owned = outcome.owned.take();
            outcome.accepted().and(owned.ok_or(ClientError::UnexpectedAnswer))
        })
    }
}

/// Returns one write that creates `parents`, and then `node`.
pub(super) fn after_parents(parents: Vec<Write>, node: Write) -> Write {
    if parents.is_empty() { node } else { Write::Multi(parents.into_iter().chain([node]).collect()) }
}

fn create(client: &Client, path: RequestPath, data: &[u8], mode: CreateMode) -> Write {
    Write::Create { path, data: Some(Bytes::copy_from_slice(data)), acl: client.default_acl(), mode }
}
