//! Finds the replicas that can renew a session.
//!
//! `Status::serving` alone does not show that, because a server keeps serving until it notices that its quorum is gone.

use std::collections::BTreeSet;

use quorate::peer::Ensemble;
use quorate::types::ServerId;

use super::super::service::Service;
use crate::Host;

/// A server that is serving, and whose process is not paused.
struct Serving<'a> {
    id: ServerId,
    host: &'a Host,
    leader: ServerId,
    members: &'a Ensemble,
}

/// Returns the hosts of the servers that reach a leader which has a quorum.
pub(super) fn available_hosts(service: &Service) -> Vec<Host> {
    let now = service.world.now();
    let state = service.lock();
    let Some(cluster) = state.foundings.serving() else { return Vec::new() };
    let awake = state.replicas.iter().filter(|replica| replica.paused_until <= now);
    let servers: Vec<_> = awake
        .filter_map(|replica| {
            let (leader, members) = replica.process.serves_under.as_ref()?;
            Some(Serving { id: replica.running_in(cluster)?, host: &replica.host, leader: *leader, members })
        })
        .collect();
    for leader in servers.iter().filter(|server| server.id == server.leader) {
        let is_led = |server: &&Serving<'_>| server.leader == leader.id && server.host.reaches(leader.host);
        let led: BTreeSet<_> = servers.iter().filter(is_led).map(|server| server.id).collect();
        let voters: Vec<_> = leader.members.members().filter(|(_, member)| member.voting).collect();
        if 2 * voters.iter().filter(|(id, _)| led.contains(id)).count() > voters.len() {
            return servers.iter().filter(is_led).map(|server| server.host.clone()).collect();
        }
    }
    Vec::new()
}
