//! Model checking of the production election, of the production ZAB and of whole peers, with bounds so small that each search
//! takes seconds. `long_searches.rs` and `tests/tools/src/bin/model_check.rs` have larger bounds, which
//! internals/model-checking.md lists.

mod holds;

use holds::assert_holds;
use quorate_sim::model::{
    ElectionBounds, ElectionFlaw, ModelReport, PeerBounds, PeerFlaw, ZabBounds, ZabFlaw,
};
use quorate_sim::{CoveragePoint, Sweep, SweepReport, World, learner_scenario, quorum_scenario};

#[track_caller]
fn assert_violates(report: &ModelReport, property: &str) {
    let violation = report.violation.as_ref().expect("the search must find a violation");
    assert_eq!(violation.property, property, "{violation}");
}

fn three() -> ElectionBounds {
    ElectionBounds::new([(1, 1), (1, 1), (1, 1)])
}

fn two_elections() -> ZabBounds {
    ZabBounds { leads: 2, follows: 4, proposals: 1, ..ZabBounds::new(3) }
}

#[test]
fn election_of_three_is_correct_in_every_message_order() {
    assert_holds(&three().check(), 2_000);
}

#[test]
fn election_of_three_with_different_histories_is_correct_with_a_timeout_at_any_time() {
    let bounds = ElectionBounds { deadlines: 1, ..ElectionBounds::new([(2, 1), (1, 5), (1, 3)]) };
    assert_holds(&bounds.check(), 1_000);
}

#[test]
fn election_of_three_is_correct_with_a_crash_at_any_time() {
    assert_holds(&ElectionBounds { crashes: 1, ..three() }.check(), 3_000);
}

#[test]
fn election_of_three_ends_if_a_leader_sits_out_and_another_server_crashes() {
    assert_holds(&ElectionBounds { role_ends: 1, crashes: 1, delays: Some(1), ..three() }.check(), 1_000);
}

#[test]
fn election_of_five_is_correct_whichever_message_is_delayed() {
    let bounds = ElectionBounds { in_flight: 4, delays: Some(1), ..ElectionBounds::new(vec![(1, 1); 5]) };
    assert_holds(&bounds.check(), 2_000);
}

/// The election alone does not guarantee a single leader, which is why ZAB has a discovery phase.
#[test]
fn two_servers_may_decide_to_lead_in_one_election_round() {
    let bounds = ElectionBounds { deadlines: 2, demand_one_leader_per_round: true, ..three() };
    assert_violates(&bounds.check(), "OneLeaderPerRound");
}

#[test]
fn candidate_that_overstates_its_history_is_detected() {
    let bounds = ElectionBounds { flaw: Some(ElectionFlaw::OverstatedHistory), ..three() };
    assert_violates(&bounds.check(), "VotesAreHonest");
}

#[test]
fn server_that_counts_itself_as_a_quorum_is_detected() {
    let bounds = ElectionBounds { flaw: Some(ElectionFlaw::SingleQuorum), ..three() };
    assert_violates(&bounds.check(), "LeadersAreBacked");
}

#[test]
fn zab_is_correct_with_two_competing_leaders() {
    assert_holds(&two_elections().check(), 1_000);
}

#[test]
fn zab_is_correct_with_two_transactions_in_one_epoch() {
    assert_holds(&ZabBounds { proposals: 2, ..ZabBounds::new(3) }.check(), 3_000);
}

#[test]
fn zab_is_correct_with_a_crash_at_any_time() {
    assert_holds(&ZabBounds { proposals: 1, crashes: 1, follows: 3, ..ZabBounds::new(3) }.check(), 5_000);
}

#[test]
fn reduced_search_visits_fewer_states() {
    let reduced = two_elections();
    let full = ZabBounds { reduced: false, ..two_elections() };
    let (reduced, full) = (reduced.check(), full.check());
    assert_holds(&reduced, 1_000);
    assert_holds(&full, 5_000);
    assert!(reduced.states < full.states);
}

#[test]
fn disk_that_reports_writes_too_early_is_detected() {
    let bounds = ZabBounds { flaw: Some(ZabFlaw::PersistedTooEarly), ..two_elections() };
    assert_violates(&bounds.check(), "AcknowledgedIsDurable");
}

#[test]
fn disk_that_writes_an_epoch_before_its_history_is_detected() {
    let bounds = ZabBounds { flaw: Some(ZabFlaw::EpochBeforeHistory), ..two_elections() };
    assert_violates(&bounds.check(), "AppliedIsDurable");
}

#[test]
fn quorum_of_a_single_server_is_detected() {
    let bounds = ZabBounds { flaw: Some(ZabFlaw::SingleQuorum), ..two_elections() };
    assert_violates(&bounds.check(), "OneLeaderPerEpoch");
}

#[test]
fn three_peers_are_correct_with_any_two_delays() {
    assert_holds(&PeerBounds { delays: Some(2), ..PeerBounds::new(3) }.check(), 2_000);
}

#[test]
fn three_peers_are_correct_with_an_early_timeout_at_any_time() {
    assert_holds(&PeerBounds { deadlines: 1, ..PeerBounds::new(3) }.check(), 1_500);
}

#[test]
fn three_peers_are_correct_with_a_crash_at_any_time() {
    assert_holds(&PeerBounds { crashes: 1, ..PeerBounds::new(3) }.check(), 2_500);
}

#[test]
fn repeated_search_of_peers_visits_the_same_states() {
    let bounds = PeerBounds { delays: Some(3), ..PeerBounds::new(3) };
    assert_eq!(bounds.check(), bounds.check());
}

/// A random value in the `Debug` output of a peer would make equal states look different. This search would then find about
/// 40,000 per-server states instead of 1,200.
#[test]
fn equal_peers_count_as_one_state() {
    let report = PeerBounds { delays: Some(3), ..PeerBounds::new(3) }.check();
    assert_holds(&report, 10_000);
    assert!(report.local_states < 5_000, "too many per-server states: {}", report.local_states);
}

#[test]
fn five_peers_are_correct_with_any_one_delay() {
    assert_holds(&PeerBounds { delays: Some(1), ..PeerBounds::new(5) }.check(), 2_000);
}

#[test]
fn disk_that_reports_writes_of_a_peer_too_early_is_detected() {
    let bounds = PeerBounds { crashes: 2, flaw: Some(PeerFlaw::PersistedTooEarly), ..PeerBounds::new(3) };
    assert_violates(&bounds.check(), "CommittedIsDurable");
}

#[test]
fn peers_that_never_start_to_serve_are_detected() {
    let bounds = PeerBounds { flaw: Some(PeerFlaw::NeverPersisted), ..PeerBounds::new(3) };
    assert_violates(&bounds.check(), "PeersRecover");
}

#[test]
fn quorum_survives_a_fault_at_any_sampled_point() {
    let sweep = Sweep { stride: 211, ..Sweep::default() };
    assert_survives(&sweep.run(quorum_scenario).expect("the scenario must pass without a fault"));
}

#[test]
fn lagging_learners_survive_a_fault_at_any_sampled_point() {
    let mut sweep = Sweep { stride: 211, ..Sweep::default() };
    sweep.config.observers = 1;
    let world = World::with(sweep.seed, sweep.config.clone());
    world.run(learner_scenario(world.clone())).expect("the scenario must pass without a fault");
    let reached =
        |wanted| world.counters().coverage.iter().any(|(point, hits)| *point == wanted && *hits > 0);
    assert!(
        reached(CoveragePoint::SyncSnapshot)
            && reached(CoveragePoint::SyncDiff)
            && reached(CoveragePoint::JoinSuspect)
    );
    world.end();
    assert_survives(&sweep.run(learner_scenario).expect("the scenario must pass without a fault"));
}

#[track_caller]
fn assert_survives(report: &SweepReport) {
    if let Some((point, failure)) = report.failures.first() {
        panic!("{point}: {failure}");
    }
    assert!(report.points >= 10, "{report:?}");
    assert_eq!(report.reached, report.points, "{report:?}");
}
