//! What the replicas must achieve, and by when.

use std::time::Duration;

use quorate::peer::EnsembleProblem;
use quorate::recipes::Route;
use quorate::types::{ServerId, SessionId};

use super::Excused;
use super::draws::{millis, seconds};
use super::replica::Order;
use super::service::{Service, State};
use crate::CoveragePoint;
use crate::soak::deployment::Deployment as _;

/// How long healed replicas may take to become ready.
const RECOVERY_TIME: Duration = seconds(60);

/// How long replicas that may have lost their quorum are watched.
const HOPELESS_TIME: Duration = seconds(12);

/// How long the votes may take to move. A voter may be absent for five seconds.
const MOVE_TIME: Duration = seconds(12);

/// How long the votes may take to come home. They wait for a calm minute.
const HOME_TIME: Duration = seconds(90);

/// The longest time without an acknowledged write during a planned change. A replica writes every 1.5 s or sooner.
const WRITE_PAUSE: Duration = seconds(4);

/// Returns the time for something that takes `time` if names resolve at once.
pub(super) fn with_names(service: &Service, time: Duration) -> Duration {
    time + 6 * service.conditions.name_latency + 2 * service.conditions.name_lag
}

/// Heals the service. All replicas must then become ready, and a write must succeed, unless a quorum of the voters has lost its disks.
pub(super) async fn recovery(service: &Service) -> Result<(), Excused> {
    let began = service.world.now();
    let earlier_writes = service.ledger.lock().begun;
    // A replica may not have noticed the last fault yet. Only a new write shows that there is a quorum.
    let has_recovered =
        |state: &State| state.is_ready() && service.ledger.lock().acknowledged.last() > Some(&earlier_writes);
    loop {
        service.heal_all();
        if service.within(seconds(2), has_recovered).await {
            return Ok(());
        }
        let waited = service.world.now().since(began);
        if waited >= with_names(service, HOPELESS_TIME) && !has_quorum(service) {
            service.world.inner().coverage.sometimes(CoveragePoint::QuorumOfDisksLost);
            service.note("excused", || "no quorum of the voters has kept its disks".to_owned());
            return Err(Excused);
        }
        if waited >= with_names(service, RECOVERY_TIME) {
            service.violated(
                "Recovers",
                &format!("a quorum has kept its disks, but not all are ready after {waited:?}"),
            );
        }
    }
}

/// Returns whether a quorum of the voters runs on its own disks.
fn has_quorum(service: &Service) -> bool {
    missing_quorum(service).is_none()
}

/// Describes the voters, unless a quorum of them runs on its own disks.
fn missing_quorum(service: &Service) -> Option<String> {
    let state = service.lock();
    let Some(cluster) = state.foundings.serving() else {
        let lost = state.lost_while_founding;
        return (2 * lost > state.setting).then(|| format!("{lost} founders may have lost their disks"));
    };
    let intact = state.replicas.iter().filter(|replica| !replica.is_restored);
    let running: Vec<ServerId> = intact.filter_map(|replica| replica.running_in(cluster)).collect();
    let checks = service.world.inner().hosts.checks_of(cluster)?;
    checks.checker.with_cluster(|known| {
        let quorum =
            known.quorum().filter(|quorum| !quorum.is_reached(|server| running.contains(&server)))?;
        Some(format!(
            "the voters are {:?}, and the servers {running:?} run",
            quorum.voters().collect::<Vec<_>>()
        ))
    })
}

/// Checks that a quorum of the voters runs on its own disks.
pub(super) fn quorum_is_left(service: &Service) {
    if let Some(missing) = missing_quorum(service) {
        service.violated("QuorumStays", &format!("a planned change has ended the quorum: {missing}"));
    }
}

/// Returns how long a stop may take that begins now. A voter may wait for an observer that has ended or is cut off.
pub(super) fn stop_time(service: &Service) -> Duration {
    let state = service.lock();
    let may_have_observers =
        state.replicas.len() > state.voters || state.last_mishap.is_some() || !service.setup.has_disks;
    drop(state);
    let drain = if service.setup.is_whole {
        service.setup.drain_pause + service.setup.shard_grace() + seconds(2)
    } else {
        Duration::ZERO
    };
    if may_have_observers && !service.is_undisturbed() { seconds(27) } else { seconds(5) + drain }
}

/// Demands that the replicas of a whole service whose handlers are available own all shards.
pub(super) async fn shards_are_served(service: &Service, limit: Duration) {
    let are_served = |state: &State| {
        let routers: Vec<_> =
            state.replicas.iter().filter_map(|replica| replica.process.handle.current().ok()).collect();
        // These keys cover all shards.
        (0..16).all(|key| routers.iter().any(|router| matches!(router.route([key]), Route::Mine(_))))
    };
    if service.setup.is_whole && !service.within(limit, are_served).await {
        service.violated("ShardsAreServed", &format!("a shard has had no owner that serves for {limit:?}"));
    }
}

/// Checks that a quorum runs and acknowledges writes, until the future is dropped.
pub(super) async fn quorum_stays(service: &Service) -> ! {
    let began = service.world.now();
    loop {
        quorum_is_left(service);
        let pause = service.world.now().since(service.ledger.lock().last_acknowledged.max(began));
        if pause > with_names(service, WRITE_PAUSE) {
            service.violated("QuorumStays", &format!("a planned change has paused the writes for {pause:?}"));
        }
        service.world.sleep(millis(20)).await;
    }
}

/// Demands that the right number of running replicas votes.
pub(super) async fn votes_move(service: &Service) {
    let have_moved = |state: &State| {
        let running =
            state.replicas.iter().filter(|replica| replica.is_desired && replica.host.is_running()).count();
        let present = state.present().iter().filter(|(.., votes)| *votes).count();
        let leader = state.foundings.serving().and_then(|cluster| state.leader_of(cluster));
        let all = leader
            .map_or_default(|(_, members)| members.members().filter(|(_, member)| member.voting).count());
        present == state.voters.min(running) && all <= state.voters
    };
    if !service.within(with_names(service, MOVE_TIME), have_moved).await {
        violated_by_votes(service, "VotesMove");
    }
}

/// Checks a replica that has just become ready in a calm world: it votes, or all voters run.
pub(super) fn next_may_go(service: &Service, index: usize) {
    let state = service.lock();
    let present = state.present();
    let leader = state.foundings.serving().and_then(|cluster| state.leader_of(cluster));
    let voters =
        leader.map_or_default(|(_, members)| members.members().filter(|(_, member)| member.voting).count());
    drop(state);
    let is_observer = present.iter().any(|(own, _, votes)| *own == index && !votes);
    let missing = voters - present.iter().filter(|(.., votes)| *votes).count().min(voters);
    if service.setup.is_calm && service.setup.replace_after.is_some() && is_observer && missing > 0 {
        service.violated(
            "NextMayGo",
            &format!("replica {index} is ready as an observer, while {missing} voters are down"),
        );
    }
}

/// Checks a replica that resumes `session`: no other process may have a lease on it, not even a paused one.
pub(super) fn lease_is_kept(service: &Service, index: usize, session: SessionId) {
    let cluster_of = |index| service.with(index, |replica| replica.member).map(|(cluster, _)| cluster);
    for other in service.running() {
        let leased = service.with(other, |replica| replica.process.handle.client().ok()?.session_id());
        if other != index && leased == Some(session) && cluster_of(other) == cluster_of(index) {
            service.violated(
                "LeaseIsKept",
                &format!("replica {index} takes session {session}, on which replica {other} has a lease"),
            );
        }
    }
}

/// Checks that no replica is a member that has left.
pub(super) fn leavers_stay_out(service: &Service) {
    let state = service.lock();
    let leader = state.foundings.serving().and_then(|cluster| state.leader_of(cluster));
    let mut left =
        state.replicas.iter().filter(|replica| replica.process.has_left).filter_map(|replica| replica.member);
    let listed =
        left.find(|(_, server)| leader.is_some_and(|(_, members)| members.member(*server).is_some()));
    drop(state);
    if let Some((_, server)) = listed {
        service.violated("LeaversStayOut", &format!("S{server} has left, but is a member again"));
    }
}

/// Demands that the votes are spread evenly over the zones, and that the oldest members of each zone vote.
pub(super) async fn votes_come_home(service: &Service) {
    let are_home = |state: &State| {
        let present = state.present();
        let (voters, observers): (Vec<_>, Vec<_>) = present.into_iter().partition(|(.., votes)| *votes);
        let votes_in = |zone| voters.iter().filter(|(index, ..)| service.zone_of(*index) == zone).count();
        let is_in_place = |(voter, voter_id, _): &(usize, ServerId, bool)| {
            observers.iter().all(|(observer, observer_id, _)| {
                let own = service.zone_of(*voter);
                let other = service.zone_of(*observer);
                if own == other { voter_id < observer_id } else { votes_in(own) <= votes_in(other) + 1 }
            })
        };
        !voters.is_empty() && voters.iter().all(is_in_place)
    };
    if !service.within(HOME_TIME, are_home).await {
        violated_by_votes(service, "VotesComeHome");
    }
}

fn violated_by_votes(service: &Service, invariant: &'static str) {
    let state = service.lock();
    let leader = state.foundings.serving().and_then(|cluster| state.leader_of(cluster));
    let what = format!(
        "{} should vote, but the members are {:?}",
        state.voters,
        leader.map(|(_, members)| members.to_string())
    );
    drop(state);
    service.violated(invariant, &what);
}

/// Demands that each replica has all acknowledged writes.
pub(super) async fn writes_are_kept(service: &Service) {
    let desired = service.desired();
    for index in desired.iter() {
        service.with(*index, |replica| replica.order(Order::FindWrites));
    }
    let have_found = |state: &State| {
        state.replicas.iter().all(|replica| !replica.is_desired || replica.process.has_found_writes)
    };
    if !service.within(with_names(service, seconds(30)), have_found).await {
        service.violated("Recovers", "a ready replica does not answer its client");
    }
}

/// Heals the service. If both of its ensembles have a leader, each must then report a problem.
pub(super) async fn both_ensembles_report(service: &Service) {
    service.heal_all();
    let end = service.world.now() + with_names(service, RECOVERY_TIME);
    let clusters = service.lock().foundings.all_serving().to_vec();
    for cluster in clusters.iter().copied() {
        loop {
            service.world.sleep(seconds(1)).await;
            let leader = {
                let state = service.lock();
                let all_lead = clusters.iter().all(|cluster| state.leader_of(*cluster).is_some());
                if all_lead { state.leader_of(cluster).map(|(index, _)| index) } else { None }
            };
            let node = leader.and_then(|index| {
                service.with(index, |replica| replica.process.server.as_ref()?.1.upgrade())
            });
            let Some(node) = node else { return };
            let problems = node.problems().await.unwrap_or_default();
            if problems.iter().any(|problem| matches!(problem, EnsembleProblem::SecondEnsemble { .. })) {
                break;
            }
            if service.world.now() >= end {
                service.violated(
                    "SecondEnsembleIsReported",
                    &format!("the leader S{} reports no problem", node.server()),
                );
            }
        }
    }
}
