//! Reads many nodes in few round trips, without delaying the session's heartbeats.
//!
//! The answers to heartbeats wait behind all other answers. So a walk learns the size of each node before it reads the data, and
//! has only a *window* of bytes under way. The window starts small, and follows the speed at which the answers arrive.
//!
//! Each request is a multi-read. Unlike a page of entries, that can span many parents, and distinguishes no data from empty data.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::future::join_all;

use super::{Client, ClientError, NodeData};

use crate::types::{ChildCursor, ErrorCode, Query, Read, ReadResult, Refusal, Stat, Time, ZnodePath};

/// The first and smallest window, in bytes.
const MIN_WINDOW: usize = 32 << 10;

/// The largest window, in bytes.
const MAX_WINDOW: usize = 32 << 20;

/// By which factor a window may exceed the largest step so far.
const MAX_GROWTH: usize = 16;

/// How many requests share the window. A server seems silent during one long answer.
const REQUESTS: usize = 16;

/// By which factor the number of reads in a request shrinks after a refusal, and grows again with each step.
const BATCH_FACTOR: usize = 4;

/// The bytes that a child's name is assumed to have.
const NAME_LEN: usize = 32;

/// A read of nodes at or below a root. The nodes may show different moments, so register a watch first.
///
/// A node that the client may not read counts as missing, because no watch reports its changes. An unreadable root is an error.
pub(super) struct Walk<'a> {
    client: &'a Client,
    root: &'a ZnodePath,
    unread: VecDeque<Visit>,
    pace: &'a mut Pace,
    /// How many reads each request of the next step may have.
    batch: usize,
    nodes: BTreeMap<ZnodePath, NodeData>,
}

/// What the answers so far have shown about the speed of a link.
pub(super) struct Pace {
    /// How many bytes the next step may ask for. It exceeds that by less than one node.
    window: usize,
    /// The time of the quickest step, which is about that of a round trip.
    quickest: Duration,
}

impl Pace {
    pub(super) const fn new() -> Self {
        Self { window: MIN_WINDOW, quickest: Duration::MAX }
    }

    pub(super) const fn window(&self) -> usize {
        self.window
    }

    /// Adapts the window to a step that `began` at this time, and has now received `arrived` bytes.
    pub(super) fn record(&mut self, client: &Client, began: Time, arrived: usize) {
        let now = client.clock().now().time;
        let lease = client.valid_until().map_or_default(|until| until.since(now));
        self.quickest = self.quickest.min(now.since(began));
        // A step should take a fifth of what is left of the lease. But on a long link, it must be allowed more than its round trip.
        let allowed = (self.quickest * 2).clamp(lease / 5, lease / 2);
        self.window = next_window(self.window, arrived, now.since(began), allowed);
    }
}

/// One read of a walk.
struct Visit {
    path: ZnodePath,
    part: Part,
    /// How many levels below `path` the walk continues.
    levels: usize,
}

enum Part {
    Stat,
    Data { len: usize },
    Children { after: Option<ChildCursor>, count: usize },
}

impl<'a> Walk<'a> {
    /// Prepares to read `root`, and this many levels below it.
    pub(super) fn of_tree(
        client: &'a Client,
        root: &'a ZnodePath,
        levels: usize,
        pace: &'a mut Pace,
    ) -> Self {
        let mut walk = Self::of_nodes(client, root, Vec::new(), pace);
        walk.unread.push_back(Visit { path: root.clone(), part: Part::Data { len: 0 }, levels: 0 });
        if levels > 0 {
            let part = Part::Children { after: None, count: 0 };
            walk.unread.push_back(Visit { path: root.clone(), part, levels });
        }
        walk
    }

    /// Prepares to read these nodes at or below `root`, without their children.
    pub(super) fn of_nodes(
        client: &'a Client,
        root: &'a ZnodePath,
        paths: Vec<ZnodePath>,
        pace: &'a mut Pace,
    ) -> Self {
        let unread = paths.into_iter().map(|path| Visit { path, part: Part::Stat, levels: 0 }).collect();
        Self { client, root, unread, pace, batch: Query::PAGE_ITEMS, nodes: BTreeMap::new() }
    }

    /// Reads the rest, and returns all nodes.
    pub(super) async fn finish(mut self) -> Result<BTreeMap<ZnodePath, NodeData>, ClientError> {
        while !self.is_done() {
            self.step().await?;
        }
        Ok(self.nodes)
    }

    /// Reads one window, in one round trip.
    pub(super) async fn step(&mut self) -> Result<(), ClientError> {
        let batches = self.take_batches();
        let began = self.client.clock().now().time;
        let answers = join_all(batches.iter().map(|visits| read_together(self.client, visits))).await;

        self.batch = (self.batch * BATCH_FACTOR).min(Query::PAGE_ITEMS);
        let mut arrived = 0;
        for (visits, answer) in batches.into_iter().zip(answers) {
            match answer {
                Err(error) if visits.len() > 1 && error.may_be_too_large() => {
                    self.batch = self.batch.min(visits.len().div_ceil(BATCH_FACTOR));
                    self.unread.extend(visits);
                }
                results => {
                    for (visit, result) in visits.into_iter().zip(results?) {
                        arrived += visit.len();
                        self.record(visit, result)?;
                    }
                }
            }
        }
        self.pace.record(self.client, began, arrived);
        Ok(())
    }

    /// Takes the reads of the next step, grouped into requests.
    fn take_batches(&mut self) -> Vec<Vec<Visit>> {
        // A step reads at least one node, so the size of the only one does not matter.
        if self.unread.len() == 1
            && let Some(Visit { part: part @ Part::Stat, .. }) = self.unread.front_mut()
        {
            *part = Part::Data { len: 0 };
        }
        let mut batches = Vec::new();
        let mut total = 0;
        while batches.len() < REQUESTS && total < self.pace.window && !self.is_done() {
            let mut visits = Vec::new();
            let mut len = 0;
            while visits.len() < self.batch
                && len < self.pace.window / REQUESTS
                && total + len < self.pace.window
                && let Some(visit) = self.unread.pop_front()
            {
                len += visit.len();
                visits.push(visit);
            }
            total += len;
            batches.push(visits);
        }
        batches
    }

    fn record(&mut self, visit: Visit, result: Result<ReadResult, ErrorCode>) -> Result<(), ClientError> {
        let Visit { path, levels, .. } = visit;
        match result {
            Ok(ReadResult::Stat(stat)) => {
                self.add_children(&path, &stat, levels);
                let len = usize::try_from(stat.data_length).unwrap_or(0);
                self.unread.push_back(Visit { path, part: Part::Data { len }, levels: 0 });
            }
            Ok(ReadResult::Data { data, stat }) => {
                self.add_children(&path, &stat, levels);
                self.nodes.insert(path, NodeData { data, stat });
            }
            Ok(ReadResult::ChildrenPage { names, next, stat }) => {
                // Each page needs the one before it, so it must not wait for the window.
                if next.is_some() {
                    let part = Part::Children { after: next, count: page_items(&stat) };
                    self.unread.push_front(Visit { path: path.clone(), part, levels });
                }
                let levels = levels.saturating_sub(1);
                let child = |name| Visit { path: path.child(name), part: Part::Stat, levels };
                self.unread.extend(names.iter().map(|name| child(name)));
            }
            Ok(_) => return Err(ClientError::UnexpectedAnswer),
            Err(ErrorCode::NoNode) => {}
            Err(ErrorCode::NoAuth) if path != *self.root => {}
            Err(code) => return Err(code.into()),
        }
        Ok(())
    }

    fn add_children(&mut self, parent: &ZnodePath, stat: &Stat, levels: usize) {
        if levels > 0 && stat.num_children > 0 {
            let part = Part::Children { after: None, count: page_items(stat) };
            self.unread.push_back(Visit { path: parent.clone(), part, levels });
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.unread.is_empty()
    }
}

impl Visit {
    fn read(&self) -> Read {
        let path = (&self.path).into();
        match self.part {
            Part::Stat => Read::Exists { path },
            Part::Data { .. } => Read::Get { path },
            Part::Children { after, .. } => {
                Read::ChildrenPage { path, after, limit: Query::PAGE_ITEMS as u32 }
            }
        }
    }

    /// Returns the expected bytes of the read and its result.
    fn len(&self) -> usize {
        let contents = match self.part {
            Part::Stat => 0,
            Part::Data { len } => len,
            Part::Children { count, .. } => count * NAME_LEN,
        };
        self.path.as_str().len() + Query::NODE_LEN + contents
    }
}

/// Returns how many names a page of this node's children has at most.
fn page_items(stat: &Stat) -> usize {
    usize::try_from(stat.num_children).unwrap_or(0).min(Query::PAGE_ITEMS)
}

/// Returns the window after a step in which `arrived` bytes `took` this long, so that the next step takes about the `allowed` time.
fn next_window(window: usize, arrived: usize, took: Duration, allowed: Duration) -> usize {
    let fits = arrived as u128 * allowed.as_micros() / took.as_micros().max(1);
    let fits = usize::try_from(fits).unwrap_or(usize::MAX);
    // A quick step that did not fill the window shows only the round trip, and is no reason to shrink.
    let next = if took > allowed { fits } else { fits.min(arrived * MAX_GROWTH).max(window) };
    next.clamp(MIN_WINDOW, MAX_WINDOW)
}

/// Returns the result of each read. A single read is sent by itself, so that no limit for multi-reads applies.
async fn read_together(
    client: &Client,
    visits: &[Visit],
) -> Result<Vec<Result<ReadResult, ErrorCode>>, ClientError> {
    match visits {
        [visit] => match client.read(visit.read()).await {
            Err(ClientError::Refused(Refusal { code, .. }) | ClientError::TooLarge { code, .. }) => {
                Ok(vec![Err(code)])
            }
            found => Ok(vec![Ok(found?)]),
        },
        _ => match client.read(Read::Multi(visits.iter().map(Visit::read).collect())).await? {
            ReadResult::Multi(results) if results.len() == visits.len() => Ok(results),
            _ => Err(ClientError::UnexpectedAnswer),
        },
    }
}
