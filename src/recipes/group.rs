use std::pin::pin;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{Either, select};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::{Client, NodeData, SessionState};
use crate::types::{PathError, SessionId, ZnodePath, Zxid};

use super::frozen::FrozenWarning;
use super::place::{MEMBER, Place};
use super::resumable::Resumable;
use super::{Guard, Mirror, MirrorChanges, RecipeError};

/// A group that clients can join, and whose members they can list. Each member has data, which serde writes as JSON.
///
/// A member leaves when its guard is dropped or its session ends. To stay a member after a session was lost, use a
/// [`Registration`](super::Registration) at a path below the group: every child of the group's node is a member.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{Group, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let group = Group::new(&client, "/workers")?;
/// let membership = group.join(&("worker 1", 8)).await?;
/// let mut members = group.members();
/// for member in members.changed().await? {
///     let (name, cores): (String, u32) = member.json()?;
///     println!("{name} has {cores} cores");
/// }
/// membership.release().await
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("group_membership", "presence"))]
pub struct Group {
    client: Client,
    path: ZnodePath,
}

impl Group {
    /// Creates a group at `path`. Does not contact the servers. The node and its parents are created as containers when
    /// they are needed.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>) -> Result<Self, PathError> {
        Ok(Self { client: client.clone(), path: ZnodePath::parse(path)? })
    }

    /// Joins the group. The guard is the membership: dropping it leaves the group.
    ///
    /// # Errors
    ///
    /// Returns an error if the session has ended, if the servers refuse a request, or if the data cannot be written as JSON.
    pub async fn join(&self, data: &impl Serialize) -> Result<Guard, RecipeError> {
        let data = serde_json::to_string(data).map_err(|error| RecipeError::NotJson(error.to_string()))?;
        Ok(Guard::new(Place::join(&self.client, &self.path, MEMBER, &data).await?))
    }

    /// Returns a view of the members. No request is sent until its first use.
    #[must_use]
    pub fn members(&self) -> Members {
        Members {
            client: self.client.clone(),
            path: self.path.clone(),
            mirror: None,
            opening: Resumable::default(),
            is_stale: false,
            members: Vec::new(),
        }
    }
}

/// A member of a [`Group`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct GroupMember {
    /// The member's node.
    pub path: ZnodePath,
    /// The member's data, as it is in the node.
    pub data: Bytes,
    /// The member's session.
    pub session: SessionId,
    /// The zxid at which the member joined.
    pub joined: Zxid,
}

impl GroupMember {
    fn new(path: &ZnodePath, node: &NodeData) -> Self {
        Self {
            path: path.clone(),
            data: node.bytes(),
            session: node.stat.ephemeral_owner,
            joined: node.stat.czxid,
        }
    }

    /// Returns whether a list from [`Members`] has this member, with the same data.
    pub(super) fn is_in(&self, members: &[Self]) -> bool {
        members.get(members.partition_point(|other| other.order() < self.order())) == Some(self)
    }

    /// Returns the key by which members are sorted.
    pub(super) const fn order(&self) -> (Zxid, &ZnodePath) {
        (self.joined, &self.path)
    }

    /// Returns the member's data.
    ///
    /// # Errors
    ///
    /// Returns [`Undecodable`](RecipeError::Undecodable) if the data is not valid JSON for `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, RecipeError> {
        serde_json::from_slice(&self.data).map_err(|error| RecipeError::undecodable(&self.path, error))
    }
}

/// The members of a [`Group`]. From its first use on, a [`Mirror`] keeps it up to date.
#[derive(Debug)]
pub struct Members {
    client: Client,
    path: ZnodePath,
    /// Caches the members' nodes. `None` before the first use, and after an error.
    mirror: Option<(Mirror, MirrorChanges)>,
    opening: Resumable<Result<(Mirror, MirrorChanges), RecipeError>>,
    /// Whether the mirror has changed since `members` was read from it.
    is_stale: bool,
    members: Vec<GroupMember>,
}

impl Members {
    /// Returns the members, in the order in which they joined. The list shows one moment, and includes all changes of which the client
    /// has heard. While the client is disconnected, returns the last known members.
    ///
    /// # Errors
    ///
    /// Returns an error if the session has ended or the servers refuse a request.
    pub async fn current(&mut self) -> Result<&[GroupMember], RecipeError> {
        self.update(Wait::No).await?;
        Ok(&self.members)
    }

    /// Waits until the member list differs from the last list returned, then returns the new list. The first call waits until
    /// there is a member. Dropping the future loses no change.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`current`](Self::current).
    pub async fn changed(&mut self) -> Result<&[GroupMember], RecipeError> {
        while !self.update(Wait::ForChange).await? {}
        Ok(&self.members)
    }

    /// Applies all changes that arrived before the call. Returns whether the members differ from before.
    pub(super) async fn update(&mut self, wait: Wait) -> Result<bool, RecipeError> {
        let (mirror, changes) = match &mut self.mirror {
            Some(mirror) => mirror,
            None => {
                self.is_stale = true;
                let open = || {
                    let client = self.client.clone();
                    let path = self.path.clone();
                    async move {
                        Mirror::open(&client, FrozenWarning::new(&client, "Members", &path), path, 1).await
                    }
                };
                self.mirror.insert(self.opening.run(open).await?)
            }
        };
        let received = async {
            if wait == Wait::ForChange && !self.is_stale {
                changes.next().await.transpose()?;
                self.is_stale = true;
            }
            catch_up(&self.client, mirror).await?;
            while let Some(Some(change)) = changes.next().now_or_never() {
                change?;
                self.is_stale = true;
            }
            Ok(())
        };
        if let Err(error) = received.await {
            self.mirror = None;
            return Err(error);
        }
        if !std::mem::take(&mut self.is_stale) {
            return Ok(false);
        }
        let nodes = mirror.nodes();
        let children = nodes.iter().filter(|(path, _)| **path != self.path);
        let mut members: Vec<_> = children.map(|(path, node)| GroupMember::new(path, node)).collect();
        members.sort_by(|one, other| one.order().cmp(&other.order()));
        let differs = members != self.members;
        self.members = members;
        Ok(differs)
    }

    /// Returns the cached members, without looking for changes.
    pub(super) fn known(&self) -> &[GroupMember] {
        &self.members
    }
}

/// Waits until the mirror includes the events that have arrived, or until it cannot read them because the client is disconnected.
async fn catch_up(client: &Client, mirror: &Mirror) -> Result<(), RecipeError> {
    if client.state().is_final() {
        return Err(client.final_error().into());
    }
    if mirror.has_caught_up() {
        return Ok(());
    }
    let mut states = client.states();
    let disconnected =
        async { while client.state() == SessionState::Connected && states.next().await.is_some() {} };
    match select(pin!(disconnected), pin!(mirror.catch_up(client.last_seen()))).await {
        Either::Left(_) => Ok(()),
        Either::Right((outcome, _)) => outcome,
    }
}

/// What an update of [`Members`] waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wait {
    No,
    ForChange,
}
