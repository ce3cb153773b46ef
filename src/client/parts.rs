//! The parts of the tree that a request reads or changes.

use crate::peer::{Request, WatchRequest};
use crate::types::{Query, Read, RequestPath, Write};

#[derive(Debug)]
pub(crate) enum Part {
    /// The data, ACL and stat of a node, and the names of its children.
    Node(RequestPath),
    /// A node that is created or deleted, which also changes its parent.
    Child(RequestPath),
    Subtree(RequestPath),
}

impl Part {
    /// Visits what `request` reads.
    pub(crate) fn each_read(request: &Request, visit: &mut impl FnMut(Self)) {
        match request {
            Request::Read { read, .. } => Self::of_read(read, visit),
            Request::Query(Query::Machine { path, .. }, _) => visit(Self::Node(path.clone())),
            // A watch that is registered too late misses the events of the writes behind it.
            Request::Query(Query::Entries { path, .. } | Query::Changes { path, .. }, _)
            | Request::Watch(WatchRequest::Add { path, .. } | WatchRequest::Resume { path, .. }) => {
                visit(Self::Subtree(path.clone()));
            }
            _ => {}
        }
    }

    /// Visits what `request` changes.
    pub(crate) fn each_changed(request: &Request, visit: &mut impl FnMut(Self)) {
        match request {
            Request::CloseSession | Request::ChangeMembers(_) => visit(Self::Subtree("/".into())),
            other => other.as_write().into_iter().for_each(|write| Self::of_write(write, visit)),
        }
    }

    fn of_read(read: &Read, visit: &mut impl FnMut(Self)) {
        match read {
            Read::Get { path }
            | Read::Exists { path }
            | Read::Children { path }
            | Read::ChildrenPage { path, .. }
            | Read::Acl { path } => visit(Self::Node(path.clone())),
            Read::CountDescendants { path } => visit(Self::Subtree(path.clone())),
            Read::Ephemerals { prefix } => visit(Self::Subtree(prefix.parent_str().unwrap_or("/").into())),
            Read::Multi(reads) => reads.iter().for_each(|read| Self::of_read(read, visit)),
        }
    }

    fn of_write(write: &Write, visit: &mut impl FnMut(Self)) {
        match write {
            Write::SetData { path, .. } | Write::SetAcl { path, .. } => visit(Self::Node(path.clone())),
            Write::Create { path, .. } | Write::Delete { path, .. } => visit(Self::Child(path.clone())),
            Write::DeleteTree { path, .. } => {
                visit(Self::Child(path.clone()));
                visit(Self::Subtree(path.clone()));
            }
            Write::Check { .. } => {}
            Write::Multi(writes) => writes.iter().for_each(|write| Self::of_write(write, visit)),
        }
    }
}
