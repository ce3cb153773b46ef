use std::collections::BTreeSet;

use crate::client::{Client, NodeData, ParentKind};
use crate::types::{ErrorCode, PathError, ZnodePath};

use super::RecipeError;
use super::place::{MEMBER, Place, if_exists, names, sorted, wait_until_deleted};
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
        loop {
            // Read and watch the barrier's node before listing its children. If a group enters between the two reads,
            // the watch reports it.
            let removed = || RecipeError::Removed(place.path().clone());
            let node = if_exists(client.get(path).watch().await)?.ok_or_else(removed)?;
            let last_entered = self.last_entered(&node.value)?;
            let names = names(client, path).await?;
            let members = sorted(&names, MEMBER);
            let own = members.iter().find(|(_, name)| *name == place.path().name()).ok_or_else(removed)?;
            let entered = members.partition_point(|(number, _)| Some(*number) <= last_entered);
            let (inside, waiting) = members.split_at(entered);
            if Some(own.0) <= last_entered {
                let group = inside.iter().map(|(_, name)| Box::from(*name)).collect();
                return Ok(BarrierMember { place, barrier: self.clone(), group });
            }
            match (waiting.get(count.saturating_sub(1)), inside.last()) {
                // Too few members are waiting. The member that completes the group will write the barrier's node, which
                // fires this watch.
                (None, _) => drop(changed(client, node.watch).await?),
                (Some(_), Some((_, name))) => {
                    drop(node.watch);
                    wait_until_deleted(client, &path.join(name)?).await?;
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

/// A member of a group that has entered a [`DoubleBarrier`]. Dropping it leaves the barrier without waiting for the others.
#[derive(Debug)]
#[must_use = "dropping the member leaves the barrier"]
pub struct BarrierMember {
    place: Place,
    barrier: DoubleBarrier,
    /// The names of the members that have not left, in the order of their arrival.
    group: Vec<Box<str>>,
}

impl BarrierMember {
    /// Leaves the barrier, and waits until all other members have left it or have lost their sessions.
    ///
    /// # Errors
    ///
    /// Returns an error if the session ends, or if the servers refuse a request.
    pub async fn leave(self) -> Result<(), RecipeError> {
        let Self { place, barrier: DoubleBarrier { client, path, .. }, mut group } = self;
        let own = Box::from(place.path().name());
        let mut place = Some(place);
        loop {
            let names = BTreeSet::from_iter(names(&client, &path).await?);
            group.retain(|member| names.contains(member));
            let (first, last) = (group.first(), group.last());
            // The first member stays until the others have left. The others all wait for the first member's node. The
            // first member waits for their nodes, one at a time.
            let stays = first == Some(&own) && last != first;
            if let Some(place) = place.take_if(|_| !stays) {
                place.leave().await?;
            }
            match if stays { last } else { first } {
                Some(next) if *next != own => wait_until_deleted(&client, &path.join(next)?).await?,
                _ => return Ok(()),
            }
        }
    }
}
