//! The lines that a peer logs. They never influence it.

use std::fmt::Display;

use crate::types::ServerId;

use super::Ensemble;

pub(super) fn not_serving(server: ServerId, reason: &impl Display) {
    tracing::warn!(%server, "the server does not serve: {reason}");
}

pub(super) fn members_differ(server: ServerId, members: &Ensemble) {
    tracing::warn!(
        %server,
        members = %members.to_string().replace('\n', ", "),
        "this server's configured membership differs from the members currently in effect. If you intended a membership change, \
         restart all servers with the new list, or request the change with a command such as `quorate join`. Otherwise copy the \
         current membership (the `members` field) into this server's configuration"
    );
}

pub(super) fn verdict(server: ServerId, is_missing: bool) {
    if is_missing {
        tracing::warn!(
            %server,
            "this server is accepting clients although its state machines have not been verified, because the comparison took \
             over a minute. It will be compared again, and will stop if its state has diverged"
        );
    } else {
        tracing::info!(%server, "this server's state machines have now been compared with a quorum's");
    }
}
