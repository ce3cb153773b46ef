use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::stream::{self, Stream};
use parking_lot::Mutex;

use crate::client::{Client, FrozenWarning, NodeData, SessionState, UpdateGuard};
use crate::node::SpinGuard;
use crate::types::ZnodePath;

use super::RecipeError;
use super::mirror_copy::{MirrorChange, MirrorCopy, Pass};
use super::mirror_updater::{Scope, Updater};

/// A local cache of one node, of a node and its children, or of a whole subtree. Reading from the cache sends no
/// request to the servers.
///
/// [`MirrorChanges`] keeps the copy up to date, but only while you poll that stream. The root of the copy need not exist, and can
/// be deleted and created again. The client must be allowed to read the root; other nodes that it may not read are left
/// out. The copy follows changes of these permissions. If the root becomes unreadable, the stream ends with an error.
///
/// The copy freezes when its session ends, and the next read logs a warning. So create a mirror in each session.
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
        Self::open(client, ZnodePath::parse(path)?, 0).await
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
        Self::open(client, ZnodePath::parse(path)?, 1).await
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
        Self::open(client, ZnodePath::parse(path)?, usize::MAX).await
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
    ///
    /// This does not detect that nobody polls the [`MirrorChanges`]: the copy is then stale although this returns `true`. Give the
    /// stream a task that loops over it for as long as you use the mirror.
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.copy.lock().is_synced && self.client.state() == SessionState::Connected
    }

    /// Makes the mirror's warnings name the recipe that contains it.
    pub(super) fn within(self, recipe: &'static str, path: &ZnodePath) -> Self {
        Self { frozen: FrozenWarning::new(&self.client, recipe, path), ..self }
    }

    /// Returns the pass that will handle the events that have arrived by now.
    pub(super) fn next_pass(&self) -> Pass {
        self.copy.lock().started.next()
    }

    /// Returns whether the copy contains the events that were waiting for `pass`, even if more have arrived since. Also returns
    /// `true` while the client is disconnected, because no events can arrive.
    pub(super) fn has_caught_up(&self, pass: Pass) -> bool {
        let copy = self.copy.lock();
        let is_current = copy.is_idle || (copy.is_synced && copy.completed >= pass);
        drop(copy);
        is_current || self.client.state() != SessionState::Connected
    }

    async fn open(
        client: &Client,
        root: ZnodePath,
        levels: usize,
    ) -> Result<(Self, MirrorChanges), RecipeError> {
        let copy = Arc::new(Mutex::new(MirrorCopy::default()));
        let frozen = FrozenWarning::new(client, "Mirror", &root);
        let scope = Scope { client: client.without_timeout(), root, levels };
        let updater = Updater::start(scope, Arc::clone(&copy)).await?;
        let changes = stream::try_unfold(updater, async |mut updater| {
            let change = updater.next().await?;
            Ok(Some((change, updater)))
        });
        let changes = MirrorChanges {
            changes: Box::pin(changes),
            spin_guard: SpinGuard::default(),
            _guard: UpdateGuard(Arc::clone(&frozen)),
        };
        Ok((Self { client: client.clone(), copy, frozen }, changes))
    }
}

/// A `Stream` of the changes of a [`Mirror`] since it was opened. Each change is applied to the mirror before the stream
/// reports it.
///
/// The stream ends with an error, usually because the session has ended. The mirror then keeps its last state. Dropping
/// the stream removes its watch, and reading the mirror more than a second after that logs a warning.
#[must_use = "the mirror is only updated while its changes are polled"]
pub struct MirrorChanges {
    changes: Pin<Box<dyn Stream<Item = Result<MirrorChange, RecipeError>> + Send>>,
    spin_guard: SpinGuard,
    _guard: UpdateGuard,
}

impl MirrorChanges {
    /// Returns the next change, or `None` after an error. Dropping the future loses no change.
    pub async fn next(&mut self) -> Option<Result<MirrorChange, RecipeError>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for MirrorChanges {
    type Item = Result<MirrorChange, RecipeError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let change = ready!(self.changes.as_mut().poll_next(context));
        self.spin_guard.poll_item(context, change)
    }
}

impl fmt::Debug for MirrorChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorChanges").finish_non_exhaustive()
    }
}
