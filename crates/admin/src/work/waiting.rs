//! Finds the item of a queue that has been due for the longest time.
//!
//! The server only shares its list of names, which it need not copy, and looks up a few items at a time. The caller's task searches
//! the list. That search normally ends at the first item, and visits all names only if the items are delayed.

use quorate::node::{Node, NodeStopped};
use quorate::{WallTime, ZnodePath};

use super::nodes::{Access, Nodes, read};

/// How many items one read looks up at most. In a busy queue, the first ones are gone by then.
const BATCH: usize = 100;

/// An item that is due. It may be in progress.
pub(super) struct DueItem {
    pub(super) name: String,
    /// When it was added or its delay ended, whichever was later, in milliseconds since 1970.
    pub(super) since: i64,
}

/// Returns the oldest due item, whatever its ACL. The caller must check that the names of the items are public before it shows one.
pub(super) async fn oldest_due(
    node: &Node,
    queue: &ZnodePath,
    now: WallTime,
) -> Result<Option<DueItem>, NodeStopped> {
    let names = read(node, queue, Access::Superuser, |nodes| nodes.item_names()).await?.unwrap_or_default();
    let mut items = names.iter().filter_map(|name| Some((name, due_time(name)?)));
    let mut oldest: Option<DueItem> = None;
    loop {
        let limit = oldest.as_ref().map_or(now.as_millis(), |oldest| oldest.since);
        let candidates = items.by_ref().filter(|(_, due)| *due < limit).take(BATCH);
        let batch: Vec<_> = candidates.map(|(name, due)| (name.to_owned(), due)).collect();
        if batch.is_empty() {
            return Ok(oldest);
        }
        let look_up = move |nodes: &Nodes<'_>| {
            for (name, due) in batch {
                let Some(added) = nodes.item_added(&name)? else { continue };
                let added = added.as_millis();
                let since = added.max(due);
                match &oldest {
                    // The names are in the order of creation, so no later item can be older.
                    Some(older) if older.since <= added => return Ok(Search::Finished(oldest)),
                    Some(older) if older.since <= since => {}
                    _ => oldest = Some(DueItem { name, since }),
                }
            }
            Ok(Search::Continues(oldest))
        };
        match read(node, queue, Access::Superuser, look_up).await? {
            Some(Search::Continues(so_far)) => oldest = so_far,
            Some(Search::Finished(found)) => return Ok(found),
            None => return Ok(None),
        }
    }
}

/// The oldest item after a batch.
enum Search {
    Continues(Option<DueItem>),
    Finished(Option<DueItem>),
}

/// Parses `entry-PRIORITY-DUE-NUMBER`, or `entry-PRIORITY-NUMBER` as due at 0. Consumers ignore all other names.
fn due_time(name: &str) -> Option<i64> {
    let (priority, rest) = name.strip_prefix("entry-")?.split_once('-')?;
    let (due, number) = rest.split_once('-').unwrap_or(("0", rest));
    priority.parse::<u16>().ok()?;
    number.parse::<u64>().ok()?;
    due.parse().ok()
}
