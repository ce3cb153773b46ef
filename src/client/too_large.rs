//! Finds the limit that a refused request has exceeded. A refusal has only a code, which ZooKeeper's protocol shares among many causes.

use crate::codec::{self, MAX_BODY_LEN};
use crate::load::limits::MAX_WRITE_LEN;
use crate::node::SizeLimits;
use crate::peer::{Request, write_size};
use crate::tree::TreeLimits;
use crate::types::{Credentials, ErrorCode, Query, Read, RequestPath, Write};

impl SizeLimits {
    /// Returns the size and the limit because of which `request` was refused with `code`, if that was the cause.
    pub(super) fn exceeded_by(&self, request: &Request, code: ErrorCode) -> Option<String> {
        let fixed = TreeLimits::default();
        match code {
            ErrorCode::BadArguments | ErrorCode::CommandTooLarge => {}
            ErrorCode::InvalidAcl => {
                let longest = request.as_write()?.operations().iter().map(Write::acl_entries).max()?;
                return above("the ACL has", longest, "entries", fixed.acl_entries, "use fewer");
            }
            _ => return None,
        }
        let data = |what, len| {
            above(
                what,
                len,
                "bytes",
                self.data_len,
                "split it, or raise `jute.maxbuffer` (`Limits::data_len`)",
            )
        };
        let own = match request {
            Request::Authenticate(credentials) => above(
                "the credentials have",
                credentials.len(),
                "bytes",
                Credentials::MAX_LEN,
                "use shorter ones",
            ),
            Request::Query(Query::Machine { query, .. }, _) => data("the query has", query.len()),
            Request::Read { read: Read::Multi(reads), .. } => {
                above("the multi has", reads.len(), "reads", fixed.multi_reads, "split it")
            }
            request => request.as_write().and_then(|write| {
                let what = if request.is_command() { "the command has" } else { "the data has" };
                let operations = write.operations();
                above("the multi has", operations.len(), "operations", fixed.multi_ops, "split it")
                    .or_else(|| data(what, operations.iter().map(data_len).sum()))
                    .or_else(|| {
                        above(
                            "the write, with its paths and ACLs, counts as",
                            write_size(write, &[]),
                            "bytes",
                            MAX_WRITE_LEN,
                            "split it",
                        )
                    })
            }),
        };
        own.or_else(|| self.of_connection(request)).or_else(|| of_result(request, &fixed))
    }

    fn of_connection(&self, request: &Request) -> Option<String> {
        let (max_len, max_items) = self.remote?;
        let advice = "split it, or use an embedded client";
        above(
            "the request of a remote client has",
            request.items(),
            "operations, paths and ACL entries",
            max_items,
            advice,
        )
        .or_else(|| {
            above(
                "the request of a remote client has",
                codec::encode(request).ok()?.len(),
                "bytes",
                max_len,
                advice,
            )
        })
    }
}

/// Returns whether a write or a query is larger than any setting allows.
pub(super) fn is_oversized(request: &Request) -> bool {
    match request {
        Request::Query(Query::Machine { query, .. }, _) => query.len() > MAX_WRITE_LEN,
        request => request.as_write().is_some_and(|write| write_size(write, &[]) > MAX_WRITE_LEN),
    }
}

fn above(what: &str, size: usize, unit: &str, limit: usize, advice: &str) -> Option<String> {
    (size > limit).then(|| format!("{what} {size} {unit}, but the limit is {limit}; {advice}"))
}

/// Names the limit for a size that only the server knows.
fn of_result(request: &Request, fixed: &TreeLimits) -> Option<String> {
    let is_valid =
        |path: &RequestPath| path.parse().is_ok_and(|path| !path.is_root() && !path.is_within("/zookeeper"));
    match request {
        Request::Read { read: Read::Multi(_), .. } => Some(format!(
            "the results of the multi have more than the limit of {} bytes; split it",
            fixed.multi_read_bytes
        )),
        Request::Read { read: Read::Children { path }, .. } if is_valid(path) => Some(format!(
            "the names of the children have more than the limit of {MAX_BODY_LEN} bytes; use `child_pages`"
        )),
        Request::Write { write: Write::DeleteTree { path, limit }, .. } if is_valid(path) => Some(format!(
            "the subtree has more than the limit of {limit} nodes; raise it with `DeleteTree::limit`, whose documentation also shows how to \
             delete a larger one"
        )),
        _ => None,
    }
}

fn data_len(write: &Write) -> usize {
    match write {
        Write::Create { data, .. } | Write::SetData { data, .. } => {
            data.as_ref().map_or_default(|data| data.len())
        }
        _ => 0,
    }
}
