//! The lines that a peer logs. They never influence it.

use std::fmt::Display;

use crate::consensus::{Founders, loss_to_report};
use crate::machine::MachineError;
use crate::types::{ClusterId, DiskState, Epoch, Recovered, ServerId, Zxid};

use super::{Ensemble, PeerConfig};

pub(super) fn start(config: &PeerConfig, recovered: &Recovered) {
    let server = config.server;
    if let Some(cause) = loss_to_report(recovered, config.founding) {
        tracing::warn!(%server, "this server may have lost data, so it does not vote until a leader has synchronised it: {cause}");
    }
    tracing::info!(
        %server,
        snapshot = ?recovered.snapshot,
        tip = %recovered.tip(),
        epoch = %recovered.current_epoch,
        disk_state = ?recovered.disk_state,
        "the storage is open",
    );
    empty_start(config, recovered);
}

/// Logs when a voter without data will vote.
fn empty_start(config: &PeerConfig, recovered: &Recovered) {
    let server = config.server;
    let voters = config.ensemble.members().filter(|(_, member)| member.voting).count();
    let is_new = recovered.tip() == Zxid::ZERO && recovered.current_epoch == Epoch::ZERO;
    let votes = config.ensemble.member(server).is_some_and(|member| member.voting);
    if !is_new || !votes || config.founding.has_lost_writes {
        return;
    }
    match (config.founding.founders, &recovered.disk_state) {
        (Founders::Nobody, _) | (Founders::Declared, DiskState::MaybeLost(_)) => tracing::warn!(
            %server,
            "this server has no data, and does not vote until it has synchronised with the other servers. Nothing was deleted. If it \
             previously had data, check that its data directory is mounted"
        ),
        _ if voters == 1 => {}
        // A replica that has lost its directory has lost its id too, and so its vote.
        (_, DiskState::Intact) if config.has_seeds => {
            tracing::info!(%server, "this replica is bootstrapping a new ensemble");
        }
        (_, DiskState::Intact) => tracing::warn!(
            %server,
            "this server has no data, and votes in elections, which is expected only in a new ensemble. If this server previously had \
             data, the ensemble could lose acknowledged writes: stop the server and check that its data directory is mounted"
        ),
        (Founders::AllVoters | Founders::LowestVoters, DiskState::MaybeLost(_)) => tracing::info!(
            %server,
            "this server has no data; it will synchronise from the other servers, or bootstrap a new ensemble once they are running and \
             none of them has data"
        ),
    }
}

pub(super) fn other_cluster(config: &PeerConfig, peer: ServerId, other: ClusterId) {
    tracing::warn!(
        server = %config.server, %peer,
        "refused a server with a different cluster id: it has {other}, and this server has {}. Correct its address, or configure the \
         same cluster id on all servers of the ensemble",
        config.cluster
    );
}

pub(super) fn replay_differs(server: ServerId, error: &MachineError) {
    tracing::error!(%server, "this server neither votes nor serves, because {error}");
}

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

pub(super) fn record_not_saved(server: ServerId, cause: &str) {
    tracing::warn!(%server, "the record of the state machines could not be saved, so a start after a crash cannot verify them: {cause}");
}
