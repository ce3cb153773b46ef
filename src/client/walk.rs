//! Reads many nodes in few requests.
//!
//! Each request is a multi-read. Unlike a page of entries, that can span many parents, and distinguishes no data from empty data.

use std::collections::{BTreeMap, VecDeque};

use futures::future::join_all;

use super::{Client, ClientError, NodeData};

use crate::types::{ChildCursor, ErrorCode, Query, Read, ReadResult, ZnodePath};

/// How many reads the first request has. The sizes of the nodes are unknown then.
const FIRST_BATCH: usize = 32;

/// By which factor the requests grow from step to step, or shrink after a refusal.
const GROWTH: usize = 4;

/// How many requests are under way at a time.
const REQUESTS: usize = 16;

/// A read of nodes at or below a root. The nodes may show different moments, so register a watch first.
///
/// A node that the client may not read counts as missing, because no watch reports its changes. An unreadable root is an error.
pub(crate) struct Walk<'a> {
    client: &'a Client,
    root: &'a ZnodePath,
    unread: VecDeque<Visit>,
    /// How many reads the next request may have.
    batch: usize,
    nodes: BTreeMap<ZnodePath, NodeData>,
}

/// One read of a walk.
struct Visit {
    path: ZnodePath,
    part: Part,
    /// How many levels below `path` the walk continues.
    levels: usize,
}

enum Part {
    Data,
    Children { after: Option<ChildCursor> },
}

impl<'a> Walk<'a> {
    /// Prepares to read `root`, and this many levels below it.
    pub(crate) fn of_tree(client: &'a Client, root: &'a ZnodePath, levels: usize) -> Self {
        let mut walk = Self::of_nodes(client, root, vec![root.clone()]);
        if levels > 0 {
            walk.unread.push_back(Visit { path: root.clone(), part: Part::Children { after: None }, levels });
        }
        walk
    }

    /// Prepares to read these nodes, without their children.
    pub(crate) fn of_nodes(client: &'a Client, root: &'a ZnodePath, paths: Vec<ZnodePath>) -> Self {
        let unread = paths.into_iter().map(|path| Visit { path, part: Part::Data, levels: 0 }).collect();
        Self { client, root, unread, batch: FIRST_BATCH, nodes: BTreeMap::new() }
    }

    /// Reads the rest, and returns all nodes.
    pub(crate) async fn finish(mut self) -> Result<BTreeMap<ZnodePath, NodeData>, ClientError> {
        while !self.is_done() {
            self.step().await?;
        }
        Ok(self.nodes)
    }

    /// Reads as much as one round trip allows.
    pub(super) async fn step(&mut self) -> Result<(), ClientError> {
        let count = self.batch.min(self.unread.len());
        let requests = (self.unread.len() / self.batch).clamp(1, REQUESTS);
        let batches: Vec<Vec<_>> = (0..requests).map(|_| self.unread.drain(..count).collect()).collect();
        let answers = join_all(batches.iter().map(|visits| read_together(self.client, visits))).await;
        self.batch = self.batch.max(count * GROWTH).min(Query::PAGE_ITEMS);
        for (visits, answer) in batches.into_iter().zip(answers) {
            let results = match answer {
                Err(error) if count > 1 && error.may_be_too_large() => {
                    self.batch = self.batch.min(count.div_ceil(GROWTH));
                    self.unread.extend(visits);
                    continue;
                }
                results => results?,
            };
            // A server seems silent during a long answer, so the next ones should be no longer than a page.
            let len: usize = results.iter().flatten().map(len_of).sum();
            self.batch = self.batch.min(count * Query::PAGE_LEN / len.max(1)).max(1);
            for (visit, result) in visits.into_iter().zip(results) {
                self.record(visit, result)?;
            }
        }
        Ok(())
    }

    fn record(&mut self, visit: Visit, result: Result<ReadResult, ErrorCode>) -> Result<(), ClientError> {
        let Visit { path, levels, .. } = visit;
        match result {
            Ok(ReadResult::Data { data, stat }) => {
                if levels > 0 && stat.num_children > 0 {
                    self.unread.push_back(Visit {
                        path: path.clone(),
                        part: Part::Children { after: None },
                        levels,
                    });
                }
                self.nodes.insert(path, NodeData { data, stat });
            }
            Ok(ReadResult::ChildrenPage { names, next, .. }) => {
                if next.is_some() {
                    self.unread.push_back(Visit {
                        path: path.clone(),
                        part: Part::Children { after: next },
                        levels,
                    });
                }
                let levels = levels.saturating_sub(1);
                self.unread.extend(names.iter().map(|name| Visit {
                    path: path.child(name),
                    part: Part::Data,
                    levels,
                }));
            }
            Ok(_) => return Err(ClientError::UnexpectedAnswer),
            Err(ErrorCode::NoNode) => {}
            Err(ErrorCode::NoAuth) if path != *self.root => {}
            Err(code) => return Err(code.into()),
        }
        Ok(())
    }

    pub(super) fn is_done(&self) -> bool {
        self.unread.is_empty()
    }
}

impl Visit {
    fn read(&self) -> Read {
        let path = (&self.path).into();
        match self.part {
            Part::Data => Read::Get { path },
            Part::Children { after } => Read::ChildrenPage { path, after, limit: Query::PAGE_ITEMS as u32 },
        }
    }
}

/// Returns the result of each read. A single read is sent by itself, so that no limit for multi-reads applies.
async fn read_together(
    client: &Client,
    visits: &[Visit],
) -> Result<Vec<Result<ReadResult, ErrorCode>>, ClientError> {
    match visits {
        [visit] => match client.read(visit.read()).await {
            Err(ClientError::Refused(refusal)) => Ok(vec![Err(refusal.code)]),
            found => Ok(vec![Ok(found?)]),
        },
        _ => match client.read(Read::Multi(visits.iter().map(Visit::read).collect())).await? {
            ReadResult::Multi(results) if results.len() == visits.len() => Ok(results),
            _ => Err(ClientError::UnexpectedAnswer),
        },
    }
}

/// Returns the bytes of the data or the names in a result.
fn len_of(result: &ReadResult) -> usize {
    match result {
        ReadResult::Data { data: Some(data), .. } => data.len(),
        ReadResult::ChildrenPage { names, .. } => names.iter().map(|name| name.len()).sum(),
        _ => 0,
    }
}
