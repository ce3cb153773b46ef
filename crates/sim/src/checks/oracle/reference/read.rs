//! Computes the expected results of reads.

use quorate::tree::TreeLimits;
use quorate::types::{
    Acl, AclEntry, Caller, ChildCursor, ErrorCode, Identity, Permissions, Read, ReadResult, RequestPath, Zxid,
};

use super::tree::{ReferenceNode, ReferenceTree};

impl ReferenceTree {
    /// Returns the expected result of a read by `caller` in the state at `zxid`. Returns `None` for a read of a quota's
    /// usage, because every server computes the usage locally.
    pub(super) fn read(
        &self,
        caller: &Caller,
        zxid: Zxid,
        read: &Read,
    ) -> Option<Result<ReadResult, ErrorCode>> {
        Some(match read {
            Read::Get { path } if is_quota_usage(path) => return None,
            Read::Exists { path } | Read::Acl { path } if is_quota_usage(path) => return None,
            Read::Get { path } => self
                .readable(caller, zxid, path, Permissions::READ)
                .map(|node| ReadResult::Data { data: node.data.clone(), stat: node.stat }),
            Read::Exists { path } => {
                self.readable(caller, zxid, path, Permissions::READ).map(|node| ReadResult::Stat(node.stat))
            }
            Read::Children { path } => self.readable(caller, zxid, path, Permissions::READ).map(|node| {
                let children = self.children_at(path.as_str(), zxid);
                ReadResult::Children {
                    names: children.into_iter().map(|(_, name)| name).collect(),
                    stat: node.stat,
                }
            }),
            Read::ChildrenPage { limit: 0, .. } => Err(ErrorCode::BadArguments),
            Read::ChildrenPage { path, after, limit } => {
                self.readable(caller, zxid, path, Permissions::READ).map(|node| {
                    let after = after.map(ChildCursor::ordinal);
                    let mut children = self.children_at(path.as_str(), zxid);
                    children.retain(|(ordinal, _)| after.is_none_or(|after| *ordinal > after));
                    let all = children.len();
                    children.truncate(*limit as usize);
                    let more = children.len() < all;
                    let next = if more {
                        children.last().map(|(ordinal, _)| ChildCursor::new(*ordinal))
                    } else {
                        None
                    };
                    let names = children.into_iter().map(|(_, name)| name).collect();
                    ReadResult::ChildrenPage { names, next, stat: node.stat }
                })
            }
            Read::Acl { path } => {
                self.readable(caller, zxid, path, Permissions::READ | Permissions::ADMIN).map(|node| {
                    ReadResult::Acl { acl: without_hashes(&node.acl, &caller.identities), stat: node.stat }
                })
            }
            Read::Ephemerals { prefix } => {
                let paths = self.ephemerals_at(caller.session, zxid).into_iter();
                let paths = paths.filter(|path| path.starts_with(prefix.as_str()));
                Ok(ReadResult::Ephemerals(paths.filter_map(|path| path.parse().ok()).collect()))
            }
            Read::CountDescendants { path } => self
                .readable(caller, zxid, path, Permissions::READ)
                .map(|_| ReadResult::Count(self.count_below(path.as_str(), zxid) as u64)),
            Read::Multi(reads) if reads.len() > TreeLimits::default().multi_reads => {
                Err(ErrorCode::BadArguments)
            }
            Read::Multi(reads) => {
                let found = reads.iter().map(|read| match read {
                    Read::Multi(_) => Some(Err(ErrorCode::BadArguments)),
                    read => self.read(caller, zxid, read),
                });
                let found: Vec<Result<ReadResult, ErrorCode>> = found.collect::<Option<_>>()?;
                let bytes: usize = found.iter().flatten().map(size).sum();
                // The servers run with this limit. No configuration changes it.
                if bytes > TreeLimits::default().multi_read_bytes {
                    Err(ErrorCode::BadArguments)
                } else {
                    Ok(ReadResult::Multi(found))
                }
            }
        })
    }

    fn readable(
        &self,
        caller: &Caller,
        zxid: Zxid,
        path: &RequestPath,
        wanted: Permissions,
    ) -> Result<&ReferenceNode, ErrorCode> {
        if path.as_str().contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let node = self.at(path.as_str(), zxid).ok_or(ErrorCode::NoNode)?;
        if node.acl.permits(wanted, &caller.identities) { Ok(node) } else { Err(ErrorCode::NoAuth) }
    }
}

/// Returns the size of a result in bytes, as it is counted against `TreeLimits::multi_read_bytes`.
fn size(found: &ReadResult) -> usize {
    let list = |lengths: &mut dyn Iterator<Item = usize>| lengths.map(|length| length + 16).sum::<usize>();
    match found {
        ReadResult::Data { data, .. } => data.as_ref().map_or_default(|data| data.len()),
        ReadResult::Children { names, .. } => list(&mut names.iter().map(str::len)),
        ReadResult::ChildrenPage { names, .. } => list(&mut names.iter().map(|name| name.len())),
        ReadResult::Acl { acl, .. } => {
            list(&mut acl.entries().iter().map(|entry| entry.identity.scheme.len() + entry.identity.id.len()))
        }
        ReadResult::Ephemerals(paths) => list(&mut paths.iter().map(|path| path.as_str().len())),
        ReadResult::Stat(_) | ReadResult::Count(_) | ReadResult::Multi(_) => 0,
    }
}

fn is_quota_usage(path: &RequestPath) -> bool {
    path.as_str().starts_with("/zookeeper/quota/") && path.as_str().ends_with("/zookeeper_stats")
}

/// Masks the password hashes of `digest` entries, unless the caller has the ADMIN permission.
fn without_hashes(acl: &Acl, caller: &[Identity]) -> Acl {
    if acl.permits(Permissions::ADMIN, caller) {
        return acl.clone();
    }
    let entries = acl.entries().iter().map(|entry| match entry.identity.id.split_once(':') {
        Some((user, _)) if &*entry.identity.scheme == "digest" => {
            AclEntry { identity: Identity::new("digest", &format!("{user}:x")), ..*entry }
        }
        _ => entry.clone(),
    });
    Acl::new(entries.collect::<Vec<_>>())
}
