use std::sync::Arc;

use super::super::{Mirror, RecipeError};
use super::Shards;
use crate::client::Background;
use crate::types::ZnodePath;

/// A local copy of who owns each shard. It keeps itself up to date as long as the session lives, and a look-up sends no
/// request. Cheap to clone.
///
/// The copy lags a moment behind. So a process must check that it still owns the shard of a request that it receives.
#[derive(Clone, Debug)]
pub struct Router {
    shards: Shards,
    path: ZnodePath,
    owners: Mirror,
    _updating: Arc<Background>,
}

impl Shards {
    /// Returns a router. The process need not be a member.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, the path has another count, or the servers refuse a request.
    pub async fn router(&self) -> Result<Router, RecipeError> {
        self.prepare().await?;
        let path = self.node("owners")?;
        let (owners, mut changes) = Mirror::of_children(&self.client, &path).await?;
        let updating = self.client.in_background(async move {
            while let Some(change) = changes.next().await {
                if let Err(error) = change {
                    tracing::warn!(%error, "a router for shards is no longer updated");
                }
            }
        });
        Ok(Router { shards: self.clone(), path, owners, _updating: Arc::new(updating) })
    }
}

impl Router {
    /// Returns the address of the process that owns the [shard of this key](Shards::shard_of), like [`owner`](Self::owner).
    #[must_use]
    pub fn owner_of(&self, key: impl AsRef<[u8]>) -> Option<String> {
        self.owner(self.shards.shard_of(key))
    }

    /// Returns the address of the process that owns a shard. Returns `None` while the shard has no owner, and once the session
    /// has ended.
    #[must_use]
    pub fn owner(&self, shard: u32) -> Option<String> {
        let node = self.owners.get(self.path.child(&shard.to_string()).as_str());
        let node = node.filter(|_| !self.shards.client.state().is_final())?;
        Some(String::from_utf8_lossy(&node.bytes()).into_owned())
    }

    /// Returns whether the copy [is synced](Mirror::is_synced).
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.owners.is_synced()
    }
}
