use std::pin::pin;

use futures::future::{Either, select, try_join3};

use crate::client::{Client, ClientError, NodeData, ParentKind};
use crate::types::{ErrorCode, PathError, Read, ReadResult, ZnodePath, Zxid};

use super::RecipeError;
use super::place::{MEMBER, Place, if_exists, names, sequence, sorted, wait_until_deleted};
use super::recheck::changed;

/// A barrier for a group of clients that start and finish something together.
///
/// As soon as `count` clients wait, they enter as a group. Further clients wait for the next group, which enters after the
/// first one has left.
///
/// A member whose session expires is treated as having left, so the others continue without it. Use one path for all rounds, or store the
/// round's number in the tree. With a path from a local counter, a restarted member waits one round behind the others, indefinitely.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{DoubleBarrier, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let member = DoubleBarrier::new(&client, "/app/round", 3)?.enter().await?;
/// println!("all three have arrived");
/// member.leave().await?;
/// println!("all three have finished");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct DoubleBarrier {
    client: Client,
    path: ZnodePath,
    count: usize,
}

impl DoubleBarrier {
    /// Creates a handle to the barrier at `path`, for groups of `count` clients. All clients must use the same `count`;
    /// 0 counts as 1. Does not contact the servers. The node and its parents are created as containers when they are needed.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>, count: usize) -> Result<Self, PathError> {
        let path = ZnodePath::parse(path)?;
        Ok(Self { client: client.with_parent_kind(ParentKind::WrittenContainer(path.clone())), path, count })
    }

    /// Waits until the group is complete. Dropping the future cancels the attempt, and leaves no ephemeral node or watch behind.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, if another client deletes the member's node, or if the barrier's node has data
    /// that this recipe did not write.
    pub async fn enter(&self) -> Result<BarrierMember, RecipeError> {
        let Self { client, path, count } = self;
        let place = Place::join(client, path, MEMBER, "").await?;
        let removed = || RecipeError::Removed(place.path().clone());
        let (_, own) = sequence(place.path().name()).ok_or_else(removed)?;
        loop {
            // The barrier's node is read and watched first. If a group enters before the other reads, the watch reports it.
            let node = client.get(path).watch().into_future();
            let exists = client.exists(place.path()).into_future();
            let (node, _, first) = if_exists(try_join3(node, exists, self.first_members()).await)?
                .filter(|(_, exists, _)| exists.is_some())
                .ok_or_else(removed)?;
            let last_entered = self.last_entered(&node.value)?;
            if let Some(last) = last_entered.filter(|last| own <= *last) {
                return Ok(BarrierMember {
                    place,
                    barrier: self.clone(),
                    created: node.value.stat.czxid,
                    last,
                });
            }
            // Only a member with enough numbers before its own can complete a group, so the others need not list it.
            let lowest =
                first.members.first().map(|(number, _)| *number).max(last_entered.map(|last| last + 1));
            if own.saturating_sub(lowest.unwrap_or(0)) + 1 < *count as u64 {
                changed(client, node.watch).await?;
                continue;
            }
            let names = names(client, path).await?;
            let members = sorted(&names, MEMBER);
            let (inside, waiting) =
                members.split_at(members.partition_point(|(number, _)| Some(*number) <= last_entered));
            match (waiting.get(count.saturating_sub(1)), inside.last()) {
                // Too few members are waiting. The member that completes the group will write the barrier's node, which
                // fires this watch.
                (None, _) => drop(changed(client, node.watch).await?),
                (Some(_), Some((_, name))) => {
                    drop(node.watch);
                    wait_until_deleted(client, &path.join(name)?).await?;
                }
                // The last member of the next group admits it. If that member is gone first, another one takes its place.
                (Some((last, name)), None) if own > *last => {
                    let last = path.join(name)?;
                    match select(pin!(changed(client, node.watch)), pin!(wait_until_deleted(client, &last)))
                        .await
                    {
                        Either::Left((admitted, _)) => drop(admitted?),
                        Either::Right((deleted, _)) => deleted?,
                    }
                }
                (Some((last, _)), None) => {
                    let set = client.compare_and_set(path, &node.value.stat, last.to_string()).await;
                    // `BadVersion` means that another member has already admitted the group. `NoNode` means that this
                    // member was removed, which the next turn reports.
                    if let Err(error) = set
                        && !error.is(ErrorCode::BadVersion)
                        && !error.is(ErrorCode::NoNode)
                    {
                        return Err(error.into());
                    }
                }
            }
        }
    }

    async fn first_members(&self) -> Result<FirstMembers, ClientError> {
        let mut first = FirstMembers::default();
        let mut after = None;
        while let Some(ReadResult::ChildrenPage { names, next, stat }) = if_exists(
            self.client.read(Read::ChildrenPage { path: (&self.path).into(), after, limit: 2 }).await,
        )? {
            first.members.extend(
                sorted(&names, MEMBER).into_iter().map(|(number, name)| (number, self.path.child(name))),
            );
            first.barrier_created = stat.czxid;
            after = next;
            if first.members.len() >= 2 || after.is_none() {
                break;
            }
        }
        Ok(first)
    }

    /// Returns the sequence number of the last member that has entered. The number is stored in the barrier's node.
    ///
    /// This number only grows, and members that arrive later have larger sequence numbers. So the stored number need not be reset
    /// between two groups. It is lost only when the barrier's node is deleted, which also restarts the sequence
    /// numbers.
    fn last_entered(&self, node: &NodeData) -> Result<Option<u64>, RecipeError> {
        let foreign = || RecipeError::ForeignData(self.path.clone());
        match node.text().map_err(|_| foreign())? {
            "" => Ok(None),
            text => text.parse().map(Some).map_err(|_| foreign()),
        }
    }
}

/// The two oldest members of a barrier, with their sequence numbers.
#[derive(Default)]
struct FirstMembers {
    members: Vec<(u64, ZnodePath)>,
    barrier_created: Zxid,
}

/// A member of a group that has entered a [`DoubleBarrier`]. Dropping it leaves the barrier without waiting for the others.
#[derive(Debug)]
#[must_use = "dropping the member leaves the barrier"]
pub struct BarrierMember {
    place: Place,
    barrier: DoubleBarrier,
    /// The transaction that created the barrier's node. In a later node, the numbers start again.
    created: Zxid,
    /// The sequence number of the group's last member.
    last: u64,
}

impl BarrierMember {
    /// Leaves the barrier, and waits until all other members have left it or have lost their sessions.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn leave(self) -> Result<(), RecipeError> {
        let Self { place, barrier, created, last } = self;
        let own = place.path().clone();
        let mut place = Some(place);
        loop {
            let FirstMembers { members, barrier_created } = barrier.first_members().await?;
            let mut group = members
                .iter()
                .filter(|(number, _)| barrier_created == created && *number <= last)
                .map(|(_, path)| path);
            let first = group.next();
            let second = group.next();
            // The first member stays until the others have left. The others all wait for the first member's node. The
            // first member waits for their nodes, one at a time.
            let stays = first == Some(&own) && second.is_some();
            if let Some(place) = place.take_if(|_| !stays) {
                place.leave().await?;
            }
            let awaited = if stays { second } else { first };
            match awaited {
                Some(next) if *next != own => wait_until_deleted(&barrier.client, next).await?,
                _ => return Ok(()),
            }
        }
    }
}
