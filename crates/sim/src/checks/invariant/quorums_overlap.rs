use quorate::quorum::Quorum;
use quorate::types::{LogOp, ServerId};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// Every quorum of a leader's voters shares a server with every quorum of the previous membership. Otherwise the two
/// quorums could make different decisions. (ZAB paper: any two quorums intersect.)
#[derive(Default)]
pub(super) struct QuorumsOverlap;

impl Invariant for QuorumsOverlap {
    fn name(&self) -> &'static str {
        "QuorumsOverlap"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Writing | ServerEventKind::Status)
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let next = match event {
            ServerEvent::Writing(batch) if cluster.is_led_by(server) => {
                batch.ops.iter().rev().find_map(|op| match op {
                    LogOp::Membership(membership) => Some(Quorum::of(membership)),
                    _ => None,
                })
            }
            ServerEvent::Status(status) if cluster.establishes_leader(server, status) => {
                cluster.quorum_of(server)
            }
            _ => None,
        };
        match (cluster.quorum(), next) {
            (Some(before), Some(next)) if !overlap(before, &next) => Err(format!(
                "leads with quorums of {:?}, which do not all overlap with the earlier quorums of {:?}",
                next.voters().collect::<Vec<_>>(),
                before.voters().collect::<Vec<_>>()
            )),
            _ => Ok(()),
        }
    }
}

/// Returns whether every quorum of `one` shares a server with every quorum of `other`. Tries every subset of the
/// voters, which is cheap because simulated ensembles are small.
fn overlap(one: &Quorum, other: &Quorum) -> bool {
    let voters: Vec<ServerId> = one.voters().collect();
    (0..1u32 << voters.len()).all(|set| {
        let is_in =
            |server| voters.iter().position(|voter| *voter == server).is_some_and(|at| set >> at & 1 == 1);
        !(one.is_reached(is_in) && other.is_reached(|server| !is_in(server)))
    })
}
