//! The counter from which sequential nodes get their numbers. No request sets it: it counts the children that were ever created.

use std::collections::BTreeMap;

use quorate::client::ClientError;
use quorate::types::Write;
use quorate::{Acl, Client, CreateMode, ExpectedVersion, Stat};

use super::line::Line;

/// How many children one multi creates and deletes.
const BATCH: u64 = 2_000;

/// Returns the counter of a node. Its `cversion` counts creations and deletions.
pub(super) fn counter(stat: &Stat) -> u64 {
    (u64::from(stat.cversion.cast_unsigned()) + u64::from(stat.num_children.cast_unsigned())) / 2
}

/// Returns whether a child may have got the number at the end of its name from this counter.
pub(super) fn is_numbered(name: &str, counter: u64) -> bool {
    let digits = name.get(name.len().saturating_sub(10)..).filter(|digits| digits.len() == 10);
    digits.and_then(|digits| digits.parse::<u64>().ok()).is_some_and(|number| number < counter)
}

/// The counters of a dump, each with whether a loaded child has a number from it. The others need not be set.
#[derive(Default)]
pub(super) struct Counters(BTreeMap<String, (u64, bool)>);

impl Counters {
    pub(super) fn note(&mut self, line: &Line) -> Result<(), String> {
        if let Some(next) = line.sequence {
            i32::try_from(next)
                .map_err(|_| format!("the sequence counter is above the limit of {}", i32::MAX))?;
            self.0.insert(line.path.trim_end_matches('/').to_owned(), (next, false));
        }
        if let Some((parent, name)) = line.path.rsplit_once('/')
            && let Some((next, is_needed)) = self.0.get_mut(parent)
        {
            *is_needed |= line.ephemeral.is_none() && is_numbered(name, *next);
        }
        Ok(())
    }

    pub(super) async fn advance(self, client: &Client) -> Result<(), String> {
        for (path, (next, _)) in self.0.iter().filter(|(_, (_, is_needed))| *is_needed) {
            let path = if path.is_empty() { "/" } else { path };
            let advanced = advance(client, path, *next).await;
            advanced.map_err(|error| format!("the sequence counter of {path} cannot be set: {error}"))?;
        }
        Ok(())
    }
}

/// Raises the counter of `path` to `target`, by creating and deleting a child again and again.
async fn advance(client: &Client, path: &str, target: u64) -> Result<(), ClientError> {
    let child = format!("{}/.quorate-load", path.trim_end_matches('/'));
    let create = Write::Create {
        path: child.as_str().into(),
        data: None,
        acl: Acl::open(),
        mode: CreateMode::PERSISTENT,
    };
    let pair = [create, Write::Delete { path: child.as_str().into(), expected: ExpectedVersion::Any }];
    // A multi of long paths must still fit into a request.
    let batch = BATCH.min((200_000 / child.len() as u64).max(1));
    let mut left = client.exists(path).await?.map_or_default(|stat| target.saturating_sub(counter(&stat)));
    while left > 0 {
        let count = left.min(batch);
        client.write(Write::Multi((0..count).flat_map(|_| pair.clone()).collect())).await?;
        left -= count;
    }
    Ok(())
}
