use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::channel::{mpsc, oneshot};
use futures::stream::Stream;
use parking_lot::Mutex;

use super::background::Background;
use super::frozen::FrozenWarning;
use crate::client::{Client, ClientError, NodeData, SessionState};
use crate::node::SpinGuard;
use crate::types::{ErrorCode, ZnodePath, Zxid};

use super::RecipeError;
use super::mirror_copy::{MirrorChange, MirrorCopy};
use super::mirror_updater::{Updater, Waiter};

/// A local cache of one node, of a node and its children, or of a whole subtree. Reading from the cache sends no
/// request to the servers.
///
/// The copy shows only states that the tree has had: it never has part of a transaction, or a write without the earlier ones. It may
/// skip states. To read several nodes from one state, use [`nodes`](Self::nodes). To read your own write, [wait for it](Self::wait_for).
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
    waiters: mpsc::UnboundedSender<Waiter>,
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

    /// Returns all nodes, as they were at one moment. This is cheap, because the map is copy-on-write. Do not keep the view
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

    /// Waits until the copy includes all transactions up to `zxid`, also those that have changed none of its nodes. For a write of this
    /// client, pass [`Client::last_seen`] after that write. For a write of a different client, pass the `mzxid` from its result.
    ///
    /// Sends no request if the copy is that recent already. While the client is disconnected, waits for the next connection. Cancel-safe.
    ///
    /// ```
    /// # use quorate::recipes::Mirror;
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> { futures::executor::block_on(async {
    /// # let ensemble = quorate::LocalEnsemble::start(1)?;
    /// # let client = ensemble.client()?;
    /// let (mirror, _) = Mirror::of_tree(&client, "/app").await?;
    /// client.put("/app", "on").await?;
    /// mirror.wait_for(client.last_seen()).await?;
    /// assert!(mirror.get("/app").is_some_and(|node| node.bytes() == "on"));
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns the error that has frozen the copy, or `BadArguments` if `zxid` is later than all committed transactions.
    pub async fn wait_for(&self, zxid: Zxid) -> Result<(), RecipeError> {
        if self.copy.lock().zxid >= zxid {
            return Ok(());
        }
        if self.client.last_seen() < zxid && self.client.sync().await? < zxid {
            return Err(ClientError::from(ErrorCode::BadArguments).into());
        }
        self.catch_up(zxid).await
    }

    /// Waits until the copy includes `zxid`, which the client has seen, and all events that have arrived.
    pub(super) async fn catch_up(&self, zxid: Zxid) -> Result<(), RecipeError> {
        let (done, released) = oneshot::channel();
        if self.waiters.unbounded_send(Waiter { zxid, done }).is_ok() && released.await.is_ok() {
            return Ok(());
        }
        self.client.yield_after_failure().await;
        let end = self.copy.lock().end.clone();
        Err(end.unwrap_or(ClientError::Stopped).into())
    }

    /// Returns whether the copy includes all events that have arrived.
    pub(super) fn has_caught_up(&self) -> bool {
        self.copy.lock().has_caught_up()
    }

    async fn with_levels(
        client: &Client,
        root: ZnodePath,
        levels: usize,
    ) -> Result<(Self, MirrorChanges), RecipeError> {
        Self::open(client, FrozenWarning::new(client, "Mirror", &root), root, levels).await
    }

    /// Opens a mirror of `root` and this many levels below it. Its warning may name the recipe that contains it.
    pub(super) async fn open(
        client: &Client,
        frozen: Arc<FrozenWarning>,
        root: ZnodePath,
        levels: usize,
    ) -> Result<(Self, MirrorChanges), RecipeError> {
        let (waiters, new_waiters) = mpsc::unbounded();
        let updater = Updater::start(client, root, levels, new_waiters).await?;
        let copy = updater.copy();
        let warning = Arc::clone(&frozen);
        let updating = client.in_background(async move { warning.fail(updater.run().await) });
        let mirror = Self { client: client.clone(), copy, frozen, waiters, _updating: Arc::new(updating) };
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
