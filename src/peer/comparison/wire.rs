//! The messages of a round. A summary and a verdict each have three forms, because earlier releases understand less:
//!
//! | feature level | form |
//! |---|---|
//! | below 5 | only the digest |
//! | 5 | the summary, which separates the machines' states from their replies |
//! | 6 | the summary, and the hashes of each machine's fields |
//!
//! A server sends the simplest form that carries all that it has, and that the receiver understands.

use crate::types::Zxid;

use super::super::leader_messages::{LeaderReply, LeaderRequest};
use super::super::levels::{FIELDS_LEVEL, PROGRAMS_LEVEL};
use super::summary::{Scope, Summary};

pub(super) const fn request(zxid: Zxid, scope: Scope) -> LeaderReply {
    match scope {
        Scope::Routine => LeaderReply::SendDigest { zxid },
        Scope::Full => LeaderReply::SendFullDigest { zxid },
    }
}

/// Returns the message with a server's summary, for a leader with this feature level.
pub(super) fn summary(level: u16, zxid: Zxid, summary: Summary) -> LeaderRequest {
    if level < PROGRAMS_LEVEL || !summary.has_parts() {
        LeaderRequest::Digest { zxid, digest: summary.digest }
    } else if level >= FIELDS_LEVEL && summary.has_fields() {
        LeaderRequest::SummaryWithFields { zxid, fields: summary.fields(), summary }
    } else {
        LeaderRequest::Summary { zxid, summary }
    }
}

/// Returns the message with a verdict, for a server with this feature level. A server below level 5 halts if its digest differs at
/// all, so it receives a verdict only if a quorum has exactly that digest.
pub(super) fn verdict(
    level: u16,
    zxid: Zxid,
    verdict: &Summary,
    quorum_has_digest: bool,
) -> Option<LeaderReply> {
    if level >= FIELDS_LEVEL && verdict.has_fields() {
        Some(LeaderReply::QuorumSummaryWithFields {
            zxid,
            summary: verdict.clone(),
            fields: verdict.fields(),
        })
    } else if level >= PROGRAMS_LEVEL && verdict.has_parts() {
        Some(LeaderReply::QuorumSummary { zxid, summary: verdict.clone() })
    } else {
        quorum_has_digest.then_some(LeaderReply::QuorumDigest { zxid, digest: verdict.digest })
    }
}

/// Returns whether a request shows that the previous full round was split, for a server that answered in it and received no verdict.
/// A full request shows nothing, because the leader also repeats a round that has timed out or lost a voter.
pub(super) fn implies_split(request: Scope) -> bool {
    request == Scope::Routine
}
