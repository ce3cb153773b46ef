//! The reads by which a cache fills and updates its copy of a subtree.

use std::collections::BTreeMap;

use super::call::Call;
use super::queued_call::{CallOutcome, Operation};
use super::walk::{Pace, Walk};
use super::{Client, ClientError, NodeData};

use crate::peer::{Answer, ReadLevel, Request};
use crate::types::{ErrorCode, NodeChange, Query, ReadResult, SessionId, Stat, WallTime, ZnodePath, Zxid};

/// The result of reading each path; `None` where no node exists, or the client may not read it.
pub(crate) type FoundNodes = BTreeMap<ZnodePath, Option<NodeData>>;

/// Reads a root and some levels below it, at the [pace](Pace) of the client's link.
pub(crate) struct NodeReader {
    client: Client,
    root: ZnodePath,
    levels: usize,
    pace: Pace,
}

/// The nodes that have changed after some zxid, as they were at `zxid`.
pub(crate) struct Update {
    pub(crate) nodes: FoundNodes,
    pub(crate) zxid: Zxid,
}

/// The answer to a question for the changed nodes.
pub(crate) enum Changed {
    Nodes(Update),
    /// They do not fit into one answer, or the server has forgotten some changes.
    TooMany,
    /// The server runs 0.2.0.
    Unsupported,
}

impl NodeReader {
    pub(crate) fn new(client: &Client, root: &ZnodePath, levels: usize) -> Self {
        Self { client: client.clone(), root: root.clone(), levels, pace: Pace::new() }
    }

    /// Reads all nodes. They may show different moments.
    pub(crate) async fn read_all(&mut self) -> Result<BTreeMap<ZnodePath, NodeData>, ClientError> {
        Walk::of_tree(&self.client, &self.root, self.levels, &mut self.pace).finish().await
    }

    /// Reads these nodes, without their children. They may show different moments.
    pub(crate) async fn read_nodes(
        &mut self,
        paths: Vec<ZnodePath>,
    ) -> Result<BTreeMap<ZnodePath, NodeData>, ClientError> {
        Walk::of_nodes(&self.client, &self.root, paths, &mut self.pace).finish().await
    }

    /// Reads the nodes that have changed after `since`, in one round trip.
    pub(crate) async fn read_changed(&mut self, since: Zxid) -> Result<Changed, ClientError> {
        let query = Query::ChangedNodes {
            path: (&self.root).into(),
            levels: u32::try_from(self.levels).unwrap_or(u32::MAX),
            since,
            max_len: u32::try_from(self.pace.window()).unwrap_or(u32::MAX),
        };
        let request = Operation::Request(Request::Query(query, ReadLevel::Session));
        let began = self.client.clock().now().time;
        let with_zxid = |outcome: CallOutcome| Ok((outcome.zxid, outcome.accepted()?));
        let (zxid, results) = match Call::new(self.client.clone(), request, with_zxid).await {
            Ok((zxid, Answer::ChangedNodes(results))) => (zxid, results),
            Ok((_, Answer::Compacted { .. })) => return Ok(Changed::TooMany),
            Ok(_) => return Err(ClientError::UnexpectedAnswer),
            Err(error) if error.may_be_too_large() => return Ok(Changed::TooMany),
            Err(error) if error.is(ErrorCode::Unimplemented) => return Ok(Changed::Unsupported),
            Err(error) => return Err(error),
        };
        let mut nodes = Vec::new();
        let mut arrived = 0;
        for (path, result) in results {
            let node = match result {
                Ok(ReadResult::Data { data, stat }) => Some(NodeData { data, stat }),
                Ok(_) => return Err(ClientError::UnexpectedAnswer),
                Err(_) => None,
            };
            arrived += Query::NODE_LEN
                + path.as_str().len()
                + node.as_ref().map_or_default(|node| node.bytes().len());
            nodes.push((path, node));
        }
        self.pace.record(&self.client, began, arrived);
        Ok(Changed::Nodes(Update { nodes: FoundNodes::from_iter(nodes), zxid }))
    }
}

/// Serves only the rollout from 0.2.0.
impl NodeReader {
    /// Does the work of [`read_changed`](Self::read_changed) with pages of changes. `known` returns the stat of a node as it was last read.
    ///
    /// The pages have no times and no owners, so a read supplies them. If a node has changed again by then, its `mtime` is that of the later write.
    /// If a new node is already gone, its times and its owner stay zero.
    pub(crate) async fn replay_changes(
        &mut self,
        since: Zxid,
        known: impl Fn(&ZnodePath) -> Option<Stat>,
    ) -> Result<Option<Update>, ClientError> {
        let seen = self.client.last_seen();
        let mut update = Update { nodes: FoundNodes::new(), zxid: since };
        while update.zxid < seen {
            let query = Query::Changes { path: (&self.root).into(), since: update.zxid };
            let Answer::Changes(page) = self.client.query(query, ReadLevel::Session).await? else {
                return Ok(None);
            };
            update.zxid = page.through;
            for change in page.changes {
                let read = known(&change.path);
                let is_read = read.is_some_and(|stat| stat.mzxid >= change.zxid);
                if !is_read && change.path.levels_below(&self.root) <= self.levels {
                    let before =
                        update.nodes.get(&change.path).map_or(read, |node| Some(node.as_ref()?.stat));
                    update.nodes.insert(change.path.clone(), node_after(change, before));
                }
            }
        }
        let existing = update.nodes.iter().filter(|(_, node)| node.is_some()).map(|(path, _)| path.clone());
        for (path, later) in self.read_nodes(existing.collect()).await? {
            match update.nodes.get_mut(&path) {
                Some(Some(node)) if node.stat.mzxid == later.stat.mzxid => *node = later,
                Some(Some(NodeData { stat, .. })) if stat.czxid == later.stat.czxid => {
                    *stat = Stat {
                        mzxid: stat.mzxid,
                        version: stat.version,
                        data_length: stat.data_length,
                        ..later.stat
                    };
                }
                _ => {}
            }
        }
        Ok(Some(update))
    }
}

/// Returns a node after `change`, as far as its stat `before` that change shows.
fn node_after(NodeChange { zxid, data, .. }: NodeChange, before: Option<Stat>) -> Option<NodeData> {
    let data_length = i32::try_from(data.as_ref()?.len()).unwrap_or(i32::MAX);
    let stat = match before {
        Some(stat) => Stat { mzxid: zxid, version: stat.version.wrapping_add(1), data_length, ..stat },
        None => Stat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: WallTime::from_millis(0),
            mtime: WallTime::from_millis(0),
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: SessionId::NONE,
            data_length,
            num_children: 0,
        },
    };
    Some(NodeData { data, stat })
}
