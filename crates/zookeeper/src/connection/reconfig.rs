//! Lets `BadVersion` come before `NoAuth` in the answer to a `reconfig`, as in ZooKeeper.
//!
//! The node checks the permission first. So the connection reads the current version just before such a request.

use quorate::peer::{Answer, Reply};
use quorate::types::{ErrorCode, ReadResult, Zxid};

use super::reply::ReplyKind;

/// Whether the `reconfig` that is answered next expects another version than the current one.
#[derive(Default)]
pub(super) struct VersionCheck {
    is_stale: bool,
}

impl VersionCheck {
    /// Returns the reply for the client, or `None` if this one only has the version.
    pub(super) fn filter(&mut self, mut reply: Reply, kind: &ReplyKind) -> Option<Reply> {
        if let ReplyKind::Version(expected) = kind {
            self.is_stale = version(&reply).is_some_and(|version| version != *expected);
            return None;
        }
        // Only the answer to a ping can come in between.
        let is_stale = matches!(kind, ReplyKind::Data) && std::mem::take(&mut self.is_stale);
        if is_stale && reply.result.as_ref().is_err_and(|refusal| refusal.code == ErrorCode::NoAuth) {
            reply.result = Err(ErrorCode::BadVersion.into());
        }
        Some(reply)
    }
}

fn version(reply: &Reply) -> Option<Zxid> {
    let Ok(Answer::Found(ReadResult::Data { data, .. })) = &reply.result else { return None };
    let text = str::from_utf8(data.as_deref().unwrap_or_default()).ok()?;
    // A new ensemble has no list yet.
    let digits = text.lines().find_map(|line| line.strip_prefix("version=")).unwrap_or("0");
    u64::from_str_radix(digits, 16).ok().map(Zxid::from_u64)
}
