//! Reads whose results have many nodes with their data.

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};

use super::{RequestPath, Stat, ZnodePath, Zxid};

/// A read of many nodes with their data, or a query for a machine. Nodes that the client may not read are left out.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Query {
    /// The children of a node with their data, in the byte order of their names.
    Entries {
        /// The parent.
        path: RequestPath,
        /// The page has only larger names than this one.
        after: Box<str>,
        /// The largest number of entries.
        limit: u32,
    },
    /// The changes of a node and its descendants, with the new data. The answer is `Compacted` if the server no longer
    /// remembers them, or if the client has gained or lost READ permission for one of these nodes since.
    Changes {
        /// The top of the subtree.
        path: RequestPath,
        /// The page has only changes after this zxid.
        since: Zxid,
    },
    /// A query for a [machine](crate::machine).
    Machine {
        /// The machine's node.
        path: RequestPath,
        /// The query as MessagePack.
        query: Bytes,
    },
    /// The current state of each node that was created, written or deleted after a zxid. The answer shows one moment, so it has no pages:
    /// it is refused with `TooExpensive` if it would exceed `max_len` or the limits of a multi-read. It is `Compacted` in the same cases as
    /// [`Changes`](Self::Changes).
    ChangedNodes {
        /// The top of the subtree.
        path: RequestPath,
        /// How many levels below `path` are included.
        levels: u32,
        /// The answer has only nodes that changed after this zxid.
        since: Zxid,
        /// The largest size of the answer in bytes, without the data of its largest node.
        max_len: u32,
    },
}

impl Query {
    /// The size in bytes at which a page ends.
    pub(crate) const PAGE_LEN: usize = 1 << 20;

    /// The number of nodes or changes at which a page ends.
    pub(crate) const PAGE_ITEMS: usize = 1_000;

    /// The bytes that an answer needs for a node beside its path and data: mostly the stat.
    pub(crate) const NODE_LEN: usize = 80;

    /// Returns the node that the query is about.
    #[must_use]
    pub const fn path(&self) -> &RequestPath {
        match self {
            Self::Entries { path, .. }
            | Self::Changes { path, .. }
            | Self::Machine { path, .. }
            | Self::ChangedNodes { path, .. } => path,
        }
    }
}

/// A child of a node, with its data.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChildEntry {
    /// The name of the child.
    pub name: Box<str>,
    /// The data; empty if the node has none.
    #[serde(deserialize_with = "super::shared::bytes")]
    pub data: Bytes,
    /// The stat of the child.
    pub stat: Stat,
}

/// Some children of a node, as they were at one moment.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EntryPage {
    /// The children, in the byte order of their names.
    pub entries: Vec<ChildEntry>,
    /// The name after which the next page begins, or `None` if this is the last page.
    pub next: Option<Box<str>>,
}

/// A change of one node, with its data.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeChange {
    /// The transaction that made the change.
    pub zxid: Zxid,
    /// The node.
    pub path: ZnodePath,
    /// The data after the change, or `None` if the node was deleted. A node without data has empty data here.
    #[serde(deserialize_with = "super::shared::optional_bytes")]
    pub data: Option<Bytes>,
    /// Whether this is the last change of its transaction that the reader gets. A copy that applies the changes shows a state that the tree has
    /// had only after such a change.
    #[serde(skip)]
    pub ends_transaction: bool,
}

/// The changes of whole transactions, in order.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChangePage {
    /// The changes.
    #[serde(deserialize_with = "whole_transactions")]
    pub changes: Vec<NodeChange>,
    /// The page has all changes up to this zxid.
    pub through: Zxid,
}

/// Decodes the changes of a page. The ends of its transactions are not sent, because the zxids show them.
fn whole_transactions<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<NodeChange>, D::Error> {
    let mut changes = Vec::<NodeChange>::deserialize(input)?;
    for transaction in changes.chunk_by_mut(|one, next| one.zxid == next.zxid) {
        if let Some(last) = transaction.last_mut() {
            last.ends_transaction = true;
        }
    }
    Ok(changes)
}
