//! Translates paths for a client with a chroot, which sees one subtree as the whole tree.

use crate::machine::name_in;
use crate::node::Delivery;
use crate::peer::{Answer, Request, WatchRequest};
use crate::types::{LINES, LINES_IN_CHROOT};
use crate::types::{Query, Read, ReadResult, RequestPath, WatchEvent, Write, WriteResult, ZnodePath};

/// The node that a client sees as the root.
#[derive(Clone, Debug)]
pub(super) struct Chroot(ZnodePath);

impl Chroot {
    pub(super) fn new(root: ZnodePath) -> Self {
        Self(root)
    }

    /// Prepends the chroot to the paths in a request.
    pub(super) fn enter(&self, request: &mut Request) {
        if self.0.is_root() {
            return;
        }
        match request {
            Request::ConditionalWrite(command) if command.conditions.has_command() => {
                if let Write::Multi(writes) = &mut command.write {
                    for check in writes.iter_mut().rev().skip(1) {
                        self.enter_write(check);
                    }
                }
            }
            Request::Read { read: Read::Exists { path }, .. } => self.enter_watched(path),
            Request::Write { write, .. } => self.enter_write(write),
            Request::ConditionalWrite(conditional) => self.enter_write(&mut conditional.write),
            Request::Read { read, .. } => self.enter_read(read),
            Request::Query(
                Query::Entries { path, .. } | Query::Changes { path, .. } | Query::ChangedNodes { path, .. },
                _,
            ) => self.enter_path(path),
            Request::Watch(watch) => match watch {
                WatchRequest::Add { path, .. } | WatchRequest::Resume { path, .. } => self.enter_path(path),
                WatchRequest::Remove { path, .. } | WatchRequest::Check { path, .. } => {
                    self.enter_watched(path)
                }
                WatchRequest::Restore { data, exist, child, persistent, recursive, .. } => {
                    for path in [data, exist].into_iter().flatten() {
                        self.enter_watched(path);
                    }
                    for path in [child, persistent, recursive].into_iter().flatten() {
                        self.enter_path(path);
                    }
                }
            },
            _ => {}
        }
    }

    /// Strips the chroot from the paths in a delivery.
    pub(super) fn leave(&self, delivery: &mut Delivery) {
        if self.0.is_root() {
            return;
        }
        match delivery {
            Delivery::Watch(event) => self.leave_event(event),
            Delivery::Reply(reply) => match &mut reply.result {
                Ok(Answer::Written(written)) => self.leave_written(written),
                Ok(Answer::Found(found)) => self.leave_found(found),
                Ok(Answer::Changes(page)) => {
                    for change in page.changes.iter_mut() {
                        self.leave_path(&mut change.path);
                    }
                }
                Ok(Answer::ChangedNodes(nodes)) => {
                    for (path, _) in nodes.iter_mut() {
                        self.leave_path(path);
                    }
                }
                Ok(Answer::Resumed { missed }) => {
                    for event in missed.iter_mut() {
                        self.leave_event(event);
                    }
                }
                _ => {}
            },
            Delivery::Connected(_) | Delivery::Closed(_) => {}
        }
    }

    fn enter_write(&self, write: &mut Write) {
        match write {
            Write::Create { path, .. }
            | Write::Delete { path, .. }
            | Write::DeleteTree { path, .. }
            | Write::SetData { path, .. }
            | Write::SetAcl { path, .. }
            | Write::Check { path, .. } => self.enter_path(path),
            Write::Multi(writes) => {
                for write in writes.iter_mut() {
                    self.enter_write(write);
                }
            }
        }
    }

    fn enter_read(&self, read: &mut Read) {
        match read {
            Read::Get { path }
            | Read::Exists { path }
            | Read::Children { path }
            | Read::ChildrenPage { path, .. }
            | Read::Acl { path }
            | Read::CountDescendants { path } => self.enter_path(path),
            // A prefix is plain text and need not end with a whole name. The slash keeps `/app` from matching `/apple`.
            Read::Ephemerals { prefix } => match prefix.as_str() {
                "" | "/" => *prefix = format!("{}/", self.0).into(),
                _ => self.enter_path(prefix),
            },
            Read::Multi(reads) => {
                for read in reads.iter_mut() {
                    self.enter_read(read);
                }
            }
        }
    }

    /// Like `enter_path`, for the requests by which a client watches a machine. Machines are the same for all clients.
    fn enter_watched(&self, path: &mut RequestPath) {
        if name_in(path.as_str()).is_none() {
            self.enter_path(path);
        }
    }

    /// Prepends the chroot to `path`. Leaves a relative path unchanged, so that the servers still refuse it.
    fn enter_path(&self, path: &mut RequestPath) {
        if path.as_str() == "/" {
            *path = (&self.0).into();
        } else if let Some(line) = with_top_replaced(path.as_str(), LINES_IN_CHROOT, LINES) {
            *path = line.into();
        } else if path.as_str().starts_with('/') {
            *path = format!("{}{}", self.0, path.as_str()).into();
        }
    }

    fn leave_written(&self, written: &mut WriteResult) {
        match written {
            WriteResult::Created { path, .. } => self.leave_path(path),
            WriteResult::Multi(results) => {
                for result in results.iter_mut() {
                    self.leave_written(result);
                }
            }
            _ => {}
        }
    }

    fn leave_found(&self, found: &mut ReadResult) {
        match found {
            ReadResult::Ephemerals(paths) => {
                for path in paths.iter_mut() {
                    self.leave_path(path);
                }
            }
            ReadResult::Multi(results) => {
                for result in results.iter_mut().flatten() {
                    self.leave_found(result);
                }
            }
            _ => {}
        }
    }

    fn leave_event(&self, event: &mut WatchEvent) {
        self.leave_path(&mut event.path);
    }

    fn leave_path(&self, path: &mut ZnodePath) {
        let own = path.as_str().strip_prefix(self.0.as_str());
        if let Some(own) =
            own.map(|own| if own.is_empty() { "/" } else { own }).and_then(|own| ZnodePath::parse(own).ok())
        {
            *path = own;
        } else if let Some(line) = with_top_replaced(path.as_str(), LINES, LINES_IN_CHROOT)
            && let Ok(line) = ZnodePath::parse(line)
        {
            *path = line;
        }
    }
}

/// Returns `path` with `new` in the place of `old`, if it is at or below `old`.
fn with_top_replaced(path: &str, old: &str, new: &str) -> Option<String> {
    let rest = path.strip_prefix(old)?;
    (rest.is_empty() || rest.starts_with('/')).then(|| format!("{new}{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Condition, Conditions, ExpectedVersion};

    #[test]
    fn only_a_command_leaves_the_root_for_the_node_of_a_machine() {
        let chroot = Chroot::new(ZnodePath::parse("/app").unwrap());
        let set =
            |path: &str| Write::SetData { path: path.into(), data: None, expected: ExpectedVersion::Any };
        let command = Conditions::default().with(0, Condition::Command);
        for (conditions, sent) in
            [(command, "/zookeeper/machines/m"), (Conditions::default(), "/app/zookeeper/machines/m")]
        {
            let mut request = Request::write_if(set("/zookeeper/machines/m"), conditions, None);
            chroot.enter(&mut request);
            assert_eq!(request.as_write(), Some(&set(sent)));
        }
    }

    #[test]
    fn prefix_of_ephemerals_matches_nothing_beside_the_root() {
        let chroot = Chroot::new(ZnodePath::parse("/app").unwrap());
        for (own, sent) in [("", "/app/"), ("/", "/app/"), ("/n-", "/app/n-"), ("le", "le")] {
            let mut read = Read::Ephemerals { prefix: own.into() };
            chroot.enter_read(&mut read);
            assert_eq!(read, Read::Ephemerals { prefix: sent.into() });
        }
    }
}
