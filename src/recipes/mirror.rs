use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::stream::Stream;
use parking_lot::Mutex;

use super::background::Background;
use super::frozen::FrozenWarning;
use crate::client::{Client, NodeData, SessionState};
use crate::node::SpinGuard;
use crate::types::ZnodePath;

use super::RecipeError;
use super::mirror_copy::{MirrorChange, MirrorCopy};
use super::mirror_updater::{Scope, Updater};

/// A local cache of one node, of a node and its children, or of a whole subtree. Reading from the cache sends no
/// request to the servers.
///
/// The copy keeps itself up to date. [`MirrorChanges`] reports its changes, and may be dropped. The root of the copy need not exist, and can
/// be deleted and created again. The client must be allowed to read the root; other nodes that it may not read are left
/// out. The copy follows changes of these permissions.
///
/// The copy freezes when its session ends, or when the root becomes unreadable. It is then not [synced](Self::is_synced), the stream
/// ends with an error, and the next read logs a warning. So create a mirror in each session.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{Mirror, MirrorChange, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let (mirror, mut changes) = Mirror::of_tree(&client, "/app").await?;
/// println!("{} nodes", mirror.nodes().len());
/// while let Some(change) = changes.next().await {
///     match change? {
///         MirrorChange::Created(path, node) | MirrorChange::Changed(path, node) => {
///             println!("{path}: {:?}", node.text());
///         }
///         MirrorChange::Deleted(path, _) => println!("{path} was deleted"),
///         MirrorChange::Synced => println!("{} nodes", mirror.nodes().len()),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("cache", "CuratorCache", "TreeCache"))]
pub struct Mirror {
    client: Client,
    copy: Arc<Mutex<MirrorCopy>>,
    frozen: Arc<FrozenWarning>,
    _updating: Arc<Background>,
}

impl Mirror {
    /// Copies one node.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid, the client may not read the node, or the session ends.
    pub async fn of_node(
        client: &Client,
        path: impl AsRef<str>,
    ) -> Result<(Self, MirrorChanges), RecipeError> {
        Self::with_levels(client, ZnodePath::parse(path)?, 0).await
    }

    /// Copies a node and its children.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`of_node`](Self::of_node).
    pub async fn of_children(
        client: &Client,
        path: impl AsRef<str>,
    ) -> Result<(Self, MirrorChanges), RecipeError> {
        Self::with_levels(client, ZnodePath::parse(path)?, 1).await
    }

    /// Copies a node and everything below it.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`of_node`](Self::of_node).
    pub async fn of_tree(
        client: &Client,
        path: impl AsRef<str>,
    ) -> Result<(Self, MirrorChanges), RecipeError> {
        Self::with_levels(client, ZnodePath::parse(path)?, usize::MAX).await
    }

    /// Returns the copy of a node; `None` if the node does not exist.
    ///
    /// Only changes of the data refresh the copy of a node. So the stat fields about the children and the ACL may
    /// be out of date.
    #[must_use]
    pub fn get(&self, path: &str) -> Option<NodeData> {
        self.frozen.check();
        self.copy.lock().nodes.get(path).cloned()
    }

    /// Returns a point-in-time view of all nodes. This is cheap, because the map is copy-on-write. Do not keep the view
    /// for long: while it exists, the next change has to copy the whole map.
    #[must_use]
    pub fn nodes(&self) -> Arc<BTreeMap<ZnodePath, NodeData>> {
        self.frozen.check();
        Arc::clone(&self.copy.lock().nodes)
    }

    /// Returns whether the client is connected and the copy has caught up with the servers since the client last connected. Later
    /// changes reach the copy a moment after they happen.
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.copy.lock().is_synced && self.client.state() == SessionState::Connected
    }

    async fn with_levels(
        client: &Client,
        root: ZnodePath,
        levels: usize,
    ) -> Result<(Self, MirrorChanges), RecipeError> {
        Self::open(client, FrozenWarning::new(client, "Mirror", &root), Scope::new(client, root, levels))
            .await
    }

    /// Opens a mirror whose warning may name the recipe that contains it.
    pub(super) async fn open(
        client: &Client,
        frozen: Arc<FrozenWarning>,
        scope: Scope,
    ) -> Result<(Self, MirrorChanges), RecipeError> {
        let (updater, warning) = (Updater::start(scope).await?, Arc::clone(&frozen));
        let copy = updater.copy();
        let updating = client.in_background(async move { warning.fail(updater.run().await) });
        let mirror = Self { client: client.clone(), copy, frozen, _updating: Arc::new(updating) };
        Ok((mirror.clone(), MirrorChanges { mirror, spin_guard: SpinGuard::default() }))
    }

    /// Warns once if the copy is no longer updated.
    pub(super) fn check(&self) {
        self.frozen.check();
    }
}

/// A `Stream` of the changes of a [`Mirror`] since it was opened. Each change is applied to the mirror before the stream
/// reports it, so a read of the mirror may already show later ones. While nobody polls the stream, it combines the changes of each node,
/// so its memory is bounded.
///
/// The stream ends with an error, usually because the session has ended. The mirror then keeps its last state. The watch is removed
/// once both the stream and the mirror are dropped.
pub struct MirrorChanges {
    mirror: Mirror,
    spin_guard: SpinGuard,
}

impl Drop for MirrorChanges {
    fn drop(&mut self) {
        // Its waker must be dropped outside the lock, because that may own a task.
        let unreported = self.mirror.copy.lock().unreported.take();
        drop(unreported);
    }
}

impl MirrorChanges {
    /// Returns the next change, or `None` after an error. Dropping the future loses no change.
    pub async fn next(&mut self) -> Option<Result<MirrorChange, RecipeError>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for MirrorChanges {
    type Item = Result<MirrorChange, RecipeError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let change = ready!(self.mirror.copy.lock().poll_change(context)).map(|change| Ok(change?));
        self.spin_guard.poll_item(context, change)
    }
}

impl fmt::Debug for MirrorChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorChanges").finish_non_exhaustive()
    }
}
