//! The replicated state: the deployments, and a feed of their last changes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use futures::{Stream, TryStreamExt as _, stream};
use quorate::client::{ClientError, MachineClient};
use quorate::machine::{Context, Machine};
use serde::{Deserialize, Serialize};

use crate::{Deployment, Listing};

/// How many changes a watcher may fall behind.
pub const KEPT: usize = 5_000;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Store {
    deployments: BTreeMap<String, Deployment>,
    changes: VecDeque<Deployment>,
    /// The revision of the last change that was discarded.
    discarded: String,
}

/// Asks for one page, because an answer may have at most 4 MiB.
#[derive(Serialize, Deserialize)]
pub enum Query {
    /// The deployments after this name.
    Deployments(String),
    /// The changes after this revision.
    Changes(String),
}

impl Machine for Store {
    type Command = Deployment;
    /// `None` if the deployment has a different revision than the command.
    type Reply = Option<Deployment>;
    type Query = Query;
    /// `None` if the feed does not have the revision.
    type Answer = Option<Listing>;

    fn apply(&mut self, mut new: Deployment, at: &Context) -> Option<Deployment> {
        if new.revision != self.deployments.get(&new.name).map_or("", |old| &old.revision) {
            return None;
        }
        // A counter would repeat after a restore, and a zxid alone in a different ensemble.
        new.revision = format!("{:016x}-{}", u64::from(at.zxid), at.time.as_millis());
        if new.is_applied && new.image.is_empty() {
            self.deployments.remove(&new.name);
        } else {
            self.deployments.insert(new.name.clone(), new.clone());
        }
        self.changes.push_back(new.clone());
        if self.changes.len() > KEPT {
            self.discarded = self.changes.pop_front()?.revision;
        }
        Some(new)
    }

    fn query(&self, query: Query) -> Option<Listing> {
        let page: Box<dyn Iterator<Item = _>> = match query {
            Query::Deployments(name) => {
                Box::new(self.deployments.range((Excluded(name), Unbounded)).map(|(_, one)| one))
            }
            Query::Changes(after) if after == self.discarded => Box::new(self.changes.iter()),
            Query::Changes(after) => {
                let index = self.changes.binary_search_by(|change| change.revision.cmp(&after)).ok()?;
                Box::new(self.changes.range(index + 1..))
            }
        };
        let revision = self.changes.back().map(|last| last.revision.clone()).unwrap_or_default();
        Some(Listing { deployments: page.take(100).cloned().collect(), revision })
    }
}

/// Returns the changes after a revision, and ends at a gap. Fetches a page only when the last one has been consumed.
pub fn follow(
    store: MachineClient<Store>,
    after: String,
) -> impl Stream<Item = Result<Deployment, ClientError>> {
    let pages = stream::try_unfold((store, after), async |(store, after)| {
        loop {
            let seen = store.query(Query::Changes(after.clone())).watch().await?;
            match seen.value.map(|page| (page.deployments.last().cloned(), page.deployments)) {
                Some((Some(last), page)) => {
                    return Ok(Some((stream::iter(page.into_iter().map(Ok)), (store, last.revision))));
                }
                Some((None, _)) => drop(seen.watch.await?),
                // This replica may only be behind the one that the revision came from.
                None if store.query(Query::Changes(after.clone())).linearizable().await?.is_some() => {}
                None => return Ok::<_, ClientError>(None),
            }
        }
    });
    pages.try_flatten()
}
