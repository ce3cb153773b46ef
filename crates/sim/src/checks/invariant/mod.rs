//! The invariants, one per file. If the published TLA+ specifications of ZAB or ZooKeeper have the same invariant, it
//! has the same name here, so that results can be compared. The `SCN-` numbers refer to `tests/docs/scenarios.txt`.

mod ack_consistent;
mod ack_durable;
mod ack_owed;
mod agreement;
mod applied_monotonic;
mod commit_legal;
mod committed_durability;
mod epoch_durable;
mod history_before_epoch;
mod history_order;
mod integrity;
mod leader_completeness;
mod leadership;
mod no_ghost_writer;
mod primary_integrity;
mod promise_once;
mod proposal_consistent;
mod quorums_overlap;
mod recovery_honest;
mod replica_equality;
mod serves_after_leader;
mod shown_is_stored;
mod vote_honesty;

use quorate::types::ServerId;

use super::cluster::ServerEventKind;
use crate::checks::{Cluster, ServerEvent};

/// A property that must always hold. It is checked incrementally: after each event, only the affected state is checked.
pub(crate) trait Invariant: Send {
    /// Returns the name from the literature, or our own if there is none.
    fn name(&self) -> &'static str;

    /// Returns whether the invariant assumes that all servers share one history. Otherwise it holds for each server or link
    /// by itself, whatever operators do to directories.
    fn needs_one_history(&self) -> bool {
        true
    }

    /// Returns whether events of this kind must be checked.
    fn handles(&self, kind: ServerEventKind) -> bool;

    /// Checks an event before `cluster` is updated with it.
    fn before(
        &mut self,
        _server: ServerId,
        _event: &ServerEvent<'_>,
        _cluster: &Cluster,
    ) -> Result<(), String> {
        Ok(())
    }

    /// Checks an event after `cluster` was updated with it.
    fn after(
        &mut self,
        _server: ServerId,
        _event: &ServerEvent<'_>,
        _cluster: &mut Cluster,
    ) -> Result<(), String> {
        Ok(())
    }

    /// Checks, at the end of a run, what the checks of single events leave out.
    fn at_end(&mut self, _cluster: &Cluster) -> Result<(), String> {
        Ok(())
    }
}

/// Returns all invariants.
pub(crate) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(recovery_honest::RecoveryHonest),
        Box::new(epoch_durable::EpochDurable),
        Box::new(history_order::HistoryOrder),
        Box::new(integrity::Integrity::default()),
        Box::new(agreement::Agreement),
        Box::new(committed_durability::CommittedDurability::default()),
        Box::new(leadership::Leadership::default()),
        Box::new(quorums_overlap::QuorumsOverlap),
        Box::new(leader_completeness::LeaderCompleteness),
        Box::new(serves_after_leader::ServesAfterLeader),
        Box::new(applied_monotonic::AppliedMonotonic::default()),
        Box::new(replica_equality::ReplicaEquality::default()),
        Box::new(vote_honesty::VoteHonesty),
        Box::new(ack_durable::AckDurable),
        Box::new(promise_once::PromiseOnce::default()),
        Box::new(history_before_epoch::HistoryBeforeEpoch::default()),
        Box::new(primary_integrity::PrimaryIntegrity::default()),
        Box::new(commit_legal::CommitLegal::default()),
        Box::new(proposal_consistent::ProposalConsistent::default()),
        Box::new(ack_consistent::AckConsistent::default()),
        Box::new(ack_owed::AckOwed::default()),
        Box::new(no_ghost_writer::NoGhostWriter::default()),
        Box::new(shown_is_stored::ShownIsStored),
    ]
}
