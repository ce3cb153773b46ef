//! Waits in a semaphore's line, until the waiter may stand among the leases.
//!
//! A waiter needs only two numbers: the leases, and the waiters in front of it. Those at the front follow both through a watch. Each of
//! the others watches two waiters, so a release wakes a bounded number of them.

use std::pin::pin;

use futures::future::{select, try_join};

use super::super::RecipeError;
use super::super::place::{NameMarkers, Place, sequence, sorted, wait_until_deleted, within};
use super::super::recheck::INTERVAL;
use super::super::wait_span::WaitSpan;
use super::Semaphore;
use crate::client::{ClientError, WatchItem, WatchStream};
use crate::tree::cursor_before;
use crate::types::{ErrorCode, Read, ReadResult, WatchEvent, WatchEventKind, Zxid};

/// The marker in the node names of all waiters, also of Curator's.
const WAITER: NameMarkers = &["-lock-"];

/// How many waiters at most follow the leases. So many can get their permits at the same time.
const FRONT: usize = 16;

/// How many names a waiter reads at once.
const PAGE: u32 = 2 * FRONT as u32;

/// Among how many of the preceding numbers a waiter looks for the previous one.
const NEAR: u32 = 4;

/// A waiter's view of its semaphore.
struct Standing {
    leases: usize,
    /// How many waiters are in front, or more.
    in_front: usize,
    /// The last change that the numbers include.
    through: Zxid,
}

pub(super) async fn wait_for_room(semaphore: &Semaphore, place: &Place) -> Result<(), RecipeError> {
    let Semaphore { client, path, permits, .. } = semaphore;
    let (_, own) = sequence(place.path().name()).ok_or_else(|| place.removed())?;
    let front = FRONT.min(*permits).max(1);
    let mut changes = None;
    let mut span = None;
    let mut standing = Standing::read(semaphore, place, own).await?;
    while !standing.has_room(*permits) {
        span.get_or_insert_with(|| WaitSpan::begin(client, path));
        if standing.in_front >= front {
            // With many free permits, there is room long before the waiter reaches the front.
            let distance = permits.saturating_sub(standing.leases).max(front);
            within(client, INTERVAL, wait_for_others(semaphore, own, distance)).await?;
        } else if let Some(changes) = &mut changes {
            within(client, INTERVAL, standing.follow(semaphore, changes, own)).await?;
        } else {
            changes = Some(client.watch(path).recursive().await?);
        }
        standing = Standing::read(semaphore, place, own).await?;
    }
    Ok(())
}

/// Waits until the waiter `distance` places ahead has left. That one may be paused, so also returns once the previous waiter has left.
async fn wait_for_others(semaphore: &Semaphore, own: u64, distance: usize) -> Result<(), ClientError> {
    let Semaphore { client, line, .. } = semaphore;
    let names_from = async |number: u64, limit| {
        let after = Some(cursor_before(number));
        match client.read(Read::ChildrenPage { path: line.into(), after, limit }).local().await? {
            ReadResult::ChildrenPage { names, .. } => Ok(names),
            _ => Err(ClientError::UnexpectedAnswer),
        }
    };
    let (mut names, near) = try_join(
        names_from(own.saturating_sub(distance as u64), 1),
        names_from(own.saturating_sub(NEAR.into()), NEAR),
    )
    .await?;
    names.extend(near);
    if before(&names, own).is_empty() {
        names = super::names(client, line).await?;
    }
    let in_front = before(&names, own);
    let Some((ahead, previous)) = in_front.get(in_front.len().saturating_sub(distance)).zip(in_front.last())
    else {
        return Ok(());
    };
    let ahead = line.child(ahead);
    let previous = line.child(previous);
    select(pin!(wait_until_deleted(client, &ahead)), pin!(wait_until_deleted(client, &previous)))
        .await
        .factor_first()
        .0
}

/// Returns the waiters with smaller numbers than `own`, the nearest last.
fn before(names: &[Box<str>], own: u64) -> Vec<&str> {
    sorted(names, WAITER).into_iter().take_while(|(number, _)| *number < own).map(|(_, name)| name).collect()
}

impl Standing {
    /// Reads both numbers at one point in time. The server has applied the waiter's node, so the read need not wait for the client's writes.
    async fn read(semaphore: &Semaphore, place: &Place, own: u64) -> Result<Self, RecipeError> {
        let Semaphore { client, line, leases, .. } = semaphore;
        let reads = vec![
            Read::ChildrenPage { path: line.into(), after: None, limit: PAGE },
            Read::Exists { path: leases.into() },
            Read::Exists { path: place.path().into() },
        ];
        let ReadResult::Multi(results) = client.read(Read::Multi(reads)).local().await? else {
            return Err(ClientError::UnexpectedAnswer.into());
        };
        let (names, line, leases) = match <[_; 3]>::try_from(results) {
            Ok([_, _, Err(ErrorCode::NoNode)]) => return Err(place.removed()),
            Ok([Ok(ReadResult::ChildrenPage { names, stat, .. }), Ok(ReadResult::Stat(leases)), _]) => {
                (names, stat, Some(leases))
            }
            Ok([Ok(ReadResult::ChildrenPage { names, stat, .. }), Err(ErrorCode::NoNode), _]) => {
                (names, stat, None)
            }
            Ok([Err(code), ..] | [_, Err(code), _]) => return Err(ClientError::from(code).into()),
            _ => return Err(ClientError::UnexpectedAnswer.into()),
        };
        let is_on_page = names.iter().any(|name| **name == *place.path().name());
        let in_front = if is_on_page {
            before(&names, own).len()
        } else {
            let first = names.first().and_then(|name| sequence(name)).map_or_default(|(_, first)| first);
            own.saturating_sub(first).min(line.num_children.unsigned_abs().saturating_sub(1).into()) as usize
        };
        Ok(Self {
            leases: leases.map_or_default(|leases| leases.num_children.unsigned_abs() as usize),
            in_front,
            through: leases.map_or(Zxid::ZERO, |leases| leases.pzxid).max(line.pzxid),
        })
    }

    /// Returns whether the permits suffice for all up to this waiter, or it is the one that waits among the leases.
    const fn has_room(&self, permits: usize) -> bool {
        self.leases + self.in_front < permits || (self.in_front == 0 && self.leases <= permits)
    }

    /// Counts the changes until there seems to be room, or the waiter must read again.
    async fn follow(
        &mut self,
        semaphore: &Semaphore,
        changes: &mut WatchStream,
        own: u64,
    ) -> Result<(), ClientError> {
        while !self.has_room(semaphore.permits) {
            let WatchEvent { kind, path, zxid } = match changes.next().await {
                Some(WatchItem::Event(event)) => event,
                Some(WatchItem::Lost { .. }) => break,
                // The session has ended, or a server has refused to register the watch again.
                None => {
                    *changes = semaphore.client.watch(&semaphore.path).recursive().await?;
                    break;
                }
            };
            let is_below = |parent: &str| zxid > self.through && path.parent_str() == Some(parent);
            let is_lease = is_below(semaphore.leases.as_str());
            let is_waiter = is_below(semaphore.line.as_str());
            match (kind, sequence(path.name())) {
                (WatchEventKind::Created, _) if is_lease => self.leases += 1,
                (WatchEventKind::Deleted, _) if is_lease => self.leases = self.leases.saturating_sub(1),
                (WatchEventKind::Deleted, Some((_, number))) if is_waiter && number == own => break,
                (WatchEventKind::Deleted, Some((_, number))) if is_waiter && number < own => {
                    self.in_front = self.in_front.saturating_sub(1)
                }
                _ => {}
            }
        }
        Ok(())
    }
}
