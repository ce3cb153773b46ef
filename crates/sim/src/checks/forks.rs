//! The situations in which no quorum can prevent a second history, because the servers that elect a leader cannot know of
//! the first one.

use quorate::types::{ServerId, Zxid};

use crate::checks::{Cluster, Reach, Replacement, ServerView};

/// Returns whether an operator's mistake may make `leader` start a second history. That is so in three cases:
///
/// * An emptied server runs, and the leader neither has nor reaches any data.
/// * A server runs from an older image, and the leader does not reach the newest copy.
/// * An emptied server runs, the leader has never learned the id of that server's earlier data, and it does not reach
///   the newest copy. The leader cannot tell such a server from a new one.
pub(super) fn is_unavoidable(cluster: &Cluster, reach: &Reach, leader: ServerId) -> bool {
    let Some(own) = cluster.servers.get(&leader).map(|view| &view.requested) else { return false };
    let mut running = cluster.servers.iter().filter(|(_, view)| view.status.is_some());
    running.any(|(server, view)| match view.replacement {
        Some(Replacement::Emptied) if own.tip() == Zxid::ZERO => !reaches_data(cluster, reach, leader),
        Some(Replacement::Emptied) if own.membership.disks.contains_key(server) => false,
        Some(Replacement::Emptied | Replacement::OlderImage) => !reaches_newest_copy(cluster, reach, leader),
        Some(Replacement::Copy(_)) | None => false,
    })
}

/// Returns whether `server` reaches another server that has data.
pub(super) fn reaches_data(cluster: &Cluster, reach: &Reach, server: ServerId) -> bool {
    cluster
        .servers
        .iter()
        .any(|(other, view)| view.durable.tip() > Zxid::ZERO && reach.reaches(server, *other))
}

/// Returns whether `server` is or reaches a voter that has the most recent history, with everything that is committed, and
/// a voter that knows every epoch that had a leader.
fn reaches_newest_copy(cluster: &Cluster, reach: &Reach, server: ServerId) -> bool {
    let recency = |view: &ServerView| (view.durable.current, view.durable.tip());
    let intact = || cluster.servers.iter().filter(|(_, view)| view.voting && !view.damaged);
    let newest =
        intact().map(|(_, view)| recency(view)).max().filter(|(_, tip)| *tip >= cluster.ghost.last());
    let reached = || intact().filter(|(other, _)| reach.reaches(server, **other)).map(|(_, view)| view);
    reached().any(|view| Some(recency(view)) == newest)
        && reached().any(|view| view.durable.accepted >= cluster.largest_led_epoch)
}

#[cfg(test)]
mod tests {
    use quorate::types::{Epoch, SeededRng};

    use super::*;
    use crate::{Executor, KeptEvents, Network, Trace};

    #[test]
    fn epoch_that_only_replaced_disks_knew_may_be_led_again() {
        let (rng, leader) = (|| SeededRng::seed_from_u64(0), ServerId::new(1));
        let executor = Executor::new(rng(), false);
        let reach =
            Reach::new(executor.clone(), Network::new(executor, Trace::new(KeptEvents::Nothing), rng()));
        let mut cluster = Cluster::default();
        let view = cluster.servers.entry(leader).or_default();
        (view.voting, view.durable.accepted) = (true, Epoch::new(4));
        for (led, is_known) in [(4, true), (5, false)] {
            cluster.largest_led_epoch = Epoch::new(led);
            assert_eq!(reaches_newest_copy(&cluster, &reach, leader), is_known);
        }
    }
}
