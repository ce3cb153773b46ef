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
            Request::Query(
                Query::Entries { path, .. } | Query::Changes { path, .. } | Query::ChangedNodes { path, .. },
                _,
            )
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
            other => {
                if let Some(write) = other.as_write() {
                    Self::of_write(write, visit);
                }
            }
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
            Read::Multi(reads) => {
                for read in reads.iter() {
                    Self::of_read(read, visit);
                }
            }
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
            Write::Multi(writes) => {
                for write in writes.iter() {
                    Self::of_write(write, visit);
                }
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::peer::ReadLevel;
    use crate::types::{Acl, CreateMode, ExpectedVersion};

    /// Parses a request such as `get /a`.
    pub(crate) fn request(text: &str) -> Request {
        let (name, path) = text.split_once(' ').unwrap_or((text, ""));
        let path = RequestPath::from(path);
        let expected = ExpectedVersion::Any;
        let read = |read| Request::Read { read, level: ReadLevel::Session, watch: false };
        let write = |write| Request::Write { write: Write::Multi(vec![write]), number: None };
        match name {
            "get" => read(Read::Get { path }),
            "list" => read(Read::Multi(vec![Read::Children { path }])),
            "count" => read(Read::CountDescendants { path }),
            "ephemerals" => read(Read::Ephemerals { prefix: path }),
            "local" => Request::Read { read: Read::Get { path }, level: ReadLevel::Local, watch: false },
            "query" => Request::Query(Query::Machine { path, query: "".into() }, ReadLevel::Session),
            "set" => write(Write::SetData { path, data: None, expected }),
            "check" => write(Write::Check { path, expected }),
            "delete" => write(Write::Delete { path, expected }),
            "sequential" => write(Write::Create {
                path,
                data: None,
                acl: Acl::open(),
                mode: CreateMode::PERSISTENT_SEQUENTIAL,
            }),
            "prune" => write(Write::DeleteTree { path, limit: 10 }),
            "close" => Request::CloseSession,
            _ => panic!("unknown request {name}"),
        }
    }
}
