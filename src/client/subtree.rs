//! A subtree, and then every change with its data.
//!
//! A recursive watch reports that something has changed, and a query then fetches the changes with their data.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::try_join3;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, Stream, StreamExt as _};

use super::walk::{Pace, Walk};
use super::{Client, ClientError, WatchItem, WatchStream};

use crate::node::SpinGuard;
use crate::peer::{Answer, ReadLevel};
use crate::types::{ErrorCode, Identity, NodeChange, Query, RequestPath, ZnodePath, Zxid};

/// # Subtrees
impl Client {
    /// Returns a stream that gives the node at `path` with all its descendants, and then every change of these nodes with
    /// its data. The node need not exist.
    ///
    /// If the client may not read that node, the stream ends with `NoAuth`. Other nodes that it may not read are left out. Their
    /// descendants cannot be listed, so they appear only in changes.
    ///
    /// ```
    /// # use quorate::client::{Client, ClientError, SubtreeItem};
    /// # async fn example(client: Client) -> Result<(), ClientError> {
    /// let mut users = client.subtree("/users");
    /// while let Some(item) = users.next().await {
    ///     match item? {
    ///         SubtreeItem::Nodes(nodes) => println!("{} nodes", nodes.len()),
    ///         SubtreeItem::Changed(change) => println!("{}: {:?}", change.path, change.data),
    ///         _ => println!("changes were missed; all nodes follow again"),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn subtree(&self, path: impl Into<RequestPath>) -> Subtree {
        let start = (self.without_timeout(), path.into(), None);
        let items = stream::try_unfold(start, async |(client, path, follower)| {
            let (item, follower) = next_item(&client, &path, follower).await?;
            Ok(Some((item, (client, path, follower))))
        });
        Subtree { items: items.boxed(), spin_guard: SpinGuard::default() }
    }
}

/// A `Stream` of a subtree and its changes. It continues across reconnects, and ends after an error.
#[must_use = "nothing is read unless the stream is polled"]
pub struct Subtree {
    items: BoxStream<'static, Result<SubtreeItem, ClientError>>,
    spin_guard: SpinGuard,
}

/// An item of a [`Subtree`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum SubtreeItem {
    /// All nodes, as they were at one moment. This is the first item, and the one after each gap.
    Nodes(BTreeMap<ZnodePath, Value>),
    /// The next change. Changes come in the order of their transactions, and none is combined with another. The last one of each
    /// transaction is [marked](NodeChange::ends_transaction).
    Changed(NodeChange),
    /// Changes were missed: the reader or the connection fell further behind than the servers
    /// [remember](crate::peer::Limits::remembered_changes), or the client may read other nodes than before.
    Gap,
}

/// The data of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Value {
    /// The data; empty if the node has none.
    pub data: Bytes,
    /// The transaction that wrote the data, for [`if_modified_at`](super::SetData::if_modified_at).
    pub zxid: Zxid,
}

impl Subtree {
    /// Returns the next item, or `None` after an error. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Result<SubtreeItem, ClientError>> {
        std::future::poll_fn(|context| self.poll_next_unpin(context)).await
    }
}

impl Stream for Subtree {
    type Item = Result<SubtreeItem, ClientError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let item = ready!(self.items.poll_next_unpin(context));
        self.spin_guard.poll_item(context, item)
    }
}

impl fmt::Debug for Subtree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subtree").finish_non_exhaustive()
    }
}

/// Returns the next item, and the follower for the one after it. There is none at the start, and after a gap.
async fn next_item(
    client: &Client,
    path: &RequestPath,
    follower: Option<Follower>,
) -> Result<(SubtreeItem, Option<Follower>), ClientError> {
    if let Some(mut follower) = follower {
        return match follower.next_change().await {
            Ok(change) => Ok((SubtreeItem::Changed(change), Some(follower))),
            Err(Interruption::Gap) => Ok((SubtreeItem::Gap, None)),
            Err(Interruption::Failed(error)) => Err(error),
        };
    }
    let root = path.parse().map_err(|_| ErrorCode::BadArguments)?;
    loop {
        match Follower::start(client, &root).await {
            Ok((nodes, follower)) => return Ok((SubtreeItem::Nodes(nodes), Some(follower))),
            Err(Interruption::Gap) => {}
            Err(Interruption::Failed(error)) => return Err(error),
        }
    }
}

/// Follows the changes of a subtree until there is a gap.
struct Follower {
    client: Client,
    root: ZnodePath,
    watch: WatchStream,
    identities: Vec<Identity>,
    /// All changes up to this zxid were fetched.
    fetched: Zxid,
    /// The changes that were fetched, but not used yet.
    changes: VecDeque<NodeChange>,
}

enum Interruption {
    Gap,
    Failed(ClientError),
}

impl From<ClientError> for Interruption {
    fn from(error: ClientError) -> Self {
        Self::Failed(error)
    }
}

impl Follower {
    /// Reads all nodes. The answers show different moments, but with all changes since the start they show one.
    async fn start(
        client: &Client,
        root: &ZnodePath,
    ) -> Result<(BTreeMap<ZnodePath, Value>, Self), Interruption> {
        let mut pace = Pace::new();
        let mut walk = Walk::of_tree(client, root, usize::MAX, &mut pace);
        let watch = client.watch(root).recursive().call(|watch, zxid| (watch, zxid));
        // The three requests travel together, and are executed in this order.
        let (identities, (watch, fetched), ()) = try_join3(client.who_am_i(), watch, walk.step()).await?;
        let mut follower = Self {
            client: client.clone(),
            root: root.clone(),
            watch,
            identities,
            fetched,
            changes: VecDeque::new(),
        };
        while !walk.is_done() {
            follower.fetch_reported().await?;
            walk.step().await?;
        }
        // After a reconnect, the watch reports a gap only after one more round trip.
        client.sync().await?;
        follower.fetch_reported().await?;
        let found = walk.finish().await?.into_iter();
        let mut nodes: BTreeMap<_, _> =
            found.map(|(path, node)| (path, Value { data: node.bytes(), zxid: node.stat.mzxid })).collect();
        for NodeChange { zxid, path, data, .. } in follower.changes.drain(..) {
            match data {
                Some(data) => nodes.insert(path, Value { data, zxid }),
                None => nodes.remove(&path),
            };
        }
        Ok((nodes, follower))
    }

    async fn next_change(&mut self) -> Result<NodeChange, Interruption> {
        loop {
            if let Some(change) = self.changes.pop_front() {
                return Ok(change);
            }
            let item = self.watch.next().await;
            self.fetch(item).await?;
        }
    }

    /// Fetches the changes that the watch has reported so far.
    async fn fetch_reported(&mut self) -> Result<(), Interruption> {
        let seen = self.client.last_seen();
        while self.fetched < seen
            && let Some(item) = self.watch.next().now_or_never()
        {
            self.fetch(item).await?;
        }
        Ok(())
    }

    /// Fetches the changes up to an item of the watch, unless that was done before.
    async fn fetch(&mut self, item: Option<WatchItem>) -> Result<(), Interruption> {
        let needed = match item {
            Some(WatchItem::Event(event)) => {
                // The subtree has not changed in between, so the servers need not remember that far back.
                self.fetched = self.fetched.max(Zxid::from_u64(event.zxid.as_u64().saturating_sub(1)));
                event.zxid
            }
            Some(WatchItem::Lost { through }) if self.client.who_am_i().await? == self.identities => through,
            Some(WatchItem::Lost { .. }) => return Err(Interruption::Gap),
            // The watch has ended with the session, unless the call succeeds.
            None => {
                return Err(self
                    .client
                    .sync()
                    .await
                    .map_or_else(Interruption::Failed, |_| Interruption::Gap));
            }
        };
        while self.fetched < needed {
            let query = Query::Changes { path: (&self.root).into(), since: self.fetched };
            match self.client.query(query, ReadLevel::Session).await? {
                Answer::Changes(page) => {
                    self.changes.extend(page.changes);
                    self.fetched = page.through;
                }
                Answer::Compacted { .. } => return Err(Interruption::Gap),
                _ => return Err(ClientError::UnexpectedAnswer.into()),
            }
        }
        Ok(())
    }
}
