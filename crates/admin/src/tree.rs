//! The page's view of the tree. It reads the server's own copy like an unauthenticated client, so it shows only world-readable nodes.
//!
//! These reads need no session, and do not count as requests of clients. Each is bounded, because the server waits for it.

use std::cmp::Reverse;

use quorate::client::NodeData;
use quorate::hooks::{contenders_among, read_tree};
use quorate::node::{Node, NodeStopped};
use quorate::tree::Tree;
use quorate::types::{Caller, ChildCursor, ErrorCode, PathError, Read, ReadResult};
use quorate::{SessionId, ZnodePath};
use serde_json::{Value, json};

use crate::json::{self, SEMAPHORE_LISTS};
use crate::query::{MAX_ROWS, Selection};
use crate::values::{self, excerpt};

/// How many names of children the server copies in one step.
const NAMES_PER_STEP: u32 = 4_000;
/// How many children are searched for contenders, or compared by their sizes.
const MAX_COMPARED: u32 = 2_000;
/// How many of the largest subtrees are shown.
const MAX_SUBTREES: usize = 10;

/// Why a node cannot be shown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BrowseError {
    #[error(transparent)]
    Path(#[from] PathError),
    /// The node does not exist, or is not world-readable.
    #[error("{0}")]
    Refused(ErrorCode),
    /// Its tree may be stale or empty, and then has neither the current values nor the current ACLs.
    #[error("this server is not serving, so its copy of the tree may be outdated")]
    NotServing,
    #[error(transparent)]
    Stopped(#[from] NodeStopped),
}

/// Returns a node with the start of its data, its contenders, and the selected page of its children.
pub(crate) async fn node(
    server: &Node,
    path: &str,
    mut children: Selection<Box<str>>,
) -> Result<Value, BrowseError> {
    let path = ZnodePath::parse(path)?;
    let (found, acl, contenders) = read(server, &path, |tree, path| {
        let acl = match tree.read(&Read::Acl { path: path.into() }) {
            Ok(ReadResult::Acl { acl, .. }) => Some(acl),
            _ => None,
        };
        Ok((tree.get(path)?, acl, tree.contenders(path)))
    })
    .await?;
    let mut after = None;
    loop {
        let (names, next) =
            read(server, &path, move |tree, path| tree.children(path, after, NAMES_PER_STEP)).await?;
        for name in names {
            let is_match = children.matches(&name);
            children.offer(name, is_match);
        }
        after = next;
        if after.is_none() {
            break;
        }
    }
    children.sort_page();
    let (children, position) = children.page(|name| name.into_string().into());
    Ok(json!({
        "path": path,
        "stat": json::stat(&found.stat),
        "acl": acl.as_ref().map(json::acl),
        "data": found.data.as_deref().map(values::preview),
        "contenders": contenders,
        "children": children,
        "pages": {"children": position},
    }))
}

/// Returns all of a node's data.
pub(crate) async fn value(server: &Node, path: &str) -> Result<Value, BrowseError> {
    let found = read(server, &ZnodePath::parse(path)?, |tree, path| tree.get(path)).await?;
    Ok(json!({"hex": found.data.map(hex::encode)}))
}

/// Returns the children of `path` that have the most descendants.
pub(crate) async fn largest(server: &Node, path: &str) -> Result<Value, BrowseError> {
    let (mut sizes, hidden, has_more) = read(server, &ZnodePath::parse(path)?, |tree, path| {
        let (names, next) = tree.children(path, None, MAX_COMPARED)?;
        let mut sizes = Vec::new();
        for child in names.iter().filter_map(|name| path.join(name).ok()) {
            if let Ok(ReadResult::Count(count)) = tree.read(&Read::CountDescendants { path: (&child).into() })
            {
                sizes.push((Reverse(count + 1), child));
            }
        }
        let hidden = names.len() - sizes.len();
        Ok((sizes, hidden, next.is_some()))
    })
    .await?;
    let mut notes = Vec::new();
    if has_more {
        notes.push(format!("Only the {} oldest children were compared.", sizes.len() + hidden));
    }
    if sizes.len() > MAX_SUBTREES {
        notes.push(format!("These are the {MAX_SUBTREES} largest."));
    }
    if hidden > 0 {
        notes.push(format!("Children that are not public: {hidden}."));
    }
    sizes.sort_unstable();
    let rows =
        sizes.iter().take(MAX_SUBTREES).map(|(Reverse(nodes), path)| json!({"path": path, "nodes": nodes}));
    Ok(json!({"subtrees": Value::from_iter(rows), "note": notes.join(" ")}))
}

/// Runs `call` in one step of the server.
async fn read<T: Send + 'static>(
    server: &Node,
    path: &ZnodePath,
    call: impl FnOnce(PublicTree<'_>, &ZnodePath) -> Result<T, ErrorCode> + Send + 'static,
) -> Result<T, BrowseError> {
    if !server.status().await?.serving {
        return Err(BrowseError::NotServing);
    }
    let path = path.clone();
    read_tree(server, move |tree| call(PublicTree(tree), &path)).await?.map_err(BrowseError::Refused)
}

/// The tree, with the permissions of anyone.
#[derive(Clone, Copy)]
struct PublicTree<'a>(&'a Tree);

impl PublicTree<'_> {
    /// Returns the first contenders of the lock, semaphore or election at `path`, if there are any.
    fn contenders(self, path: &ZnodePath) -> Option<Value> {
        let (mut line, mut has_more) = self.line(path);
        let semaphore = json::semaphore_around(path, !line.is_empty());
        let [leases, waiters] = SEMAPHORE_LISTS.map(|name| semaphore.as_ref()?.join(name).ok());
        if let (Some(leases), Some(waiters)) = (leases, waiters)
            && let (leases, more_leases) = self.line(&leases)
            && leases.first().is_some_and(json::is_lease)
        {
            let (waiters, more_waiters) = self.line(&waiters);
            line = [leases, waiters].concat();
            has_more = more_leases || more_waiters;
        }
        if line.is_empty() {
            return None;
        }
        let doubtful = json::doubtful_lease(line.iter());
        let holders = json::holder_count(line.iter());
        let rows = line.iter().take(MAX_ROWS).enumerate().map(|(index, path)| {
            let client = self.get(path).ok().map(|node| {
                json!({
                    "name": excerpt(&node),
                    "session": json::hex(node.stat.ephemeral_owner.as_u64()),
                    "token": node.stat.czxid.to_string(),
                    "joined": node.stat.ctime,
                })
            });
            json!({"node": path, "holds": index < holders, "may_wait": doubtful == Some(index), "client": client})
        });
        Some(json!({
            "rows": Value::from_iter(rows),
            "has_more": has_more || line.len() > MAX_ROWS,
        }))
    }

    /// Returns the contenders among the oldest children, and whether there are further children.
    fn line(self, path: &ZnodePath) -> (Vec<ZnodePath>, bool) {
        let (names, next) = self.children(path, None, MAX_COMPARED).unwrap_or_default();
        (
            contenders_among(&names).into_iter().filter_map(|name| path.join(name).ok()).collect(),
            next.is_some(),
        )
    }

    fn get(self, path: &ZnodePath) -> Result<NodeData, ErrorCode> {
        match self.read(&Read::Get { path: path.into() })? {
            ReadResult::Data { data, stat } => Ok(NodeData { data, stat }),
            _ => Err(ErrorCode::BadArguments),
        }
    }

    /// Returns names in the order of their creation, and the cursor for the next ones.
    fn children(
        self,
        path: &ZnodePath,
        after: Option<ChildCursor>,
        limit: u32,
    ) -> Result<(Vec<Box<str>>, Option<ChildCursor>), ErrorCode> {
        match self.read(&Read::ChildrenPage { path: path.into(), after, limit })? {
            ReadResult::ChildrenPage { names, next, .. } => Ok((names, next)),
            _ => Err(ErrorCode::BadArguments),
        }
    }

    fn read(self, read: &Read) -> Result<ReadResult, ErrorCode> {
        self.0.read(&Caller { session: SessionId::NONE, identities: Vec::new() }, read)
    }
}
