//! Which members can answer requests. A member counts as ready unless it has a node in `unready`. Members of 0.1.4 have none.

use std::collections::BTreeSet;
use std::future::{IntoFuture as _, pending};

use bytes::Bytes;
use futures::future::join_all;

use super::super::RecipeError;
use super::super::place::{MEMBER, Place, if_exists, names, retry_until_capacity};
use super::Shards;

impl Shards {
    /// Marks the member at `address` as unready, until the future is dropped. Returns only with an error.
    pub(crate) async fn stay_unready(&self, address: &str) -> Result<(), RecipeError> {
        let parent = self.node("unready")?;
        let _mark =
            retry_until_capacity(&self.client, || Place::join(&self.client, &parent, MEMBER, address))
                .await?;
        pending().await
    }

    /// Returns whether a member with another address than `own` is ready.
    pub(crate) async fn has_other_ready_member(&self, own: &str) -> Result<bool, RecipeError> {
        let members = self.addresses_in("members").await?;
        let unready = self.addresses_in("unready").await?;
        Ok(members.difference(&unready).any(|address| address != own))
    }

    async fn addresses_in(&self, name: &str) -> Result<BTreeSet<Bytes>, RecipeError> {
        let parent = self.node(name)?;
        let names = names(&self.client, &parent).await?;
        let mut addresses = BTreeSet::new();
        for node in join_all(names.iter().map(|name| self.client.get(parent.child(name)).into_future())).await
        {
            addresses.extend(if_exists(node)?.map(|node| node.bytes()));
        }
        Ok(addresses)
    }
}
