//! Planned losses in worlds without other faults: only those that leave no quorum excuse a world from progress.

use std::assert_matches;

use quorate::types::{ServerId, Time};

use crate::{Case, CoveragePoint, Failure, Fault, FinalFaults, KeptEvents, Plan, SwarmReport, WorldConfig};

const fn server(number: u64) -> ServerId {
    ServerId::new(number)
}

/// Runs a case whose faults begin at the given milliseconds. All servers are healed after 4 s.
fn run((voters, observers): (u64, u64), faults: &[(u64, Fault)]) -> SwarmReport {
    let faults = faults.iter().map(|(at, fault)| (Time::from_millis(*at), *fault)).collect();
    let case = Case {
        config: WorldConfig { voters, observers, ..WorldConfig::default() },
        plan: Plan { faults, ..Plan::default() },
        until: Time::from_millis(4_000),
        final_faults: FinalFaults::healed((1..=voters + observers).map(server).collect()),
        ..Case::quiet(1)
    };
    case.run(KeptEvents::Nothing)
}

/// Returns the exemptions from progress that a passing case has needed.
fn excuses(voters: u64, faults: &[(u64, Fault)]) -> Vec<CoveragePoint> {
    let report = run((voters, 0), faults);
    assert_eq!(report.failure, None);
    let reached = report.counters.coverage.iter().filter(|(_, hits)| *hits > 0).map(|(point, _)| *point);
    let is_about_safety =
        |point: &CoveragePoint| matches!(point, CoveragePoint::HistoryRestored | CoveragePoint::HistoryForks);
    reached.filter(|point| point.is_exemption() && !is_about_safety(point)).collect()
}

fn formatted(at: u64, servers: &[u64]) -> Vec<(u64, Fault)> {
    let faults =
        servers.iter().flat_map(|number| [Fault::Format(server(*number)), Fault::Restart(server(*number))]);
    faults.map(|fault| (at, fault)).collect()
}

#[test]
fn loss_that_leaves_a_quorum_excuses_nothing() {
    assert_eq!(excuses(3, &formatted(2_000, &[1])), []);
    assert_eq!(excuses(3, &formatted(0, &[1, 2])), [], "the servers had no data");
    assert_eq!(excuses(3, &[formatted(1_000, &[1]), formatted(3_000, &[2])].concat()), [], "S1 was synced");
}

#[test]
fn quorum_that_makes_no_progress_after_a_harmless_loss_is_reported() {
    let paused = (1..=3).map(|number| (8_000, Fault::Pause(server(number))));
    let report = run((3, 0), &formatted(2_000, &[1]).into_iter().chain(paused).collect::<Vec<_>>());
    assert_matches!(report.failure, Some(Failure::TooSlow { .. }));
}

#[test]
fn loss_of_a_quorum_is_excused_with_its_reason() {
    for (voters, reason) in [(3, CoveragePoint::QuorumOfDisksLost), (4, CoveragePoint::HalfOfDisksLost)] {
        assert_eq!(excuses(voters, &formatted(2_000, &[1, 2])), [CoveragePoint::ProgressNotDemanded, reason]);
    }
}

#[test]
fn restored_ensemble_must_serve_unless_its_backups_differ() {
    let backups = [1, 2, 3].map(|number| (500 + 700 * number, Fault::Backup(server(number))));
    let restored_from = |sources: [u64; 3]| {
        let restores = (1..).zip(sources).map(|(to, of)| (3_500, Fault::Restore(server(to), server(of), 0)));
        excuses(3, &backups.into_iter().chain(restores).collect::<Vec<_>>())
    };
    assert_eq!(restored_from([1, 1, 1]), []);
    assert_eq!(restored_from([1, 1, 3]), [CoveragePoint::MemberHasOtherData]);
    assert_eq!(restored_from([1, 2, 3]), [CoveragePoint::ProgressNotDemanded, CoveragePoint::CopiesDiffer]);
}

#[test]
fn data_that_only_an_observer_has_is_recovered() {
    let faults = [(2_000, Fault::WipeDisk(server(1))), (2_000, Fault::Recover(server(2), 0))];
    let report = run((1, 1), &faults);
    assert_eq!(report.failure, None);
    assert!(report.counters.coverage.contains(&(CoveragePoint::RestoredEnsembleWrites, 1)));
}

/// Sets all voters back to older images, from which they write a second history. The last one then gets its newer disk back.
fn two_histories(voters: u64) -> Vec<(u64, Fault)> {
    let all = |at, fault: fn(ServerId) -> Fault| (1..=voters).map(move |number| (at, fault(server(number))));
    let last = server(voters);
    all(500, Fault::CopyDirectory)
        // Both histories reach the second epoch, so neither disk looks outdated.
        .chain(all(1_000, Fault::Bounce))
        .chain([(2_000, Fault::Unmount(last))])
        .chain(all(2_000, Fault::RestoreDirectory))
        .chain(all(2_000, Fault::Restart))
        // The old clients keep trying for their session timeout, so a new one writes the second history.
        .chain([(2_100, Fault::Roam(std::time::Duration::from_millis(800)))])
        .chain([(3_000, Fault::Mount(last)), (3_000, Fault::Restart(last))])
        .collect()
}

#[test]
fn two_histories_are_excused_only_while_neither_has_a_quorum() {
    let split = [CoveragePoint::ProgressNotDemanded, CoveragePoint::QuorumSplitByHistories];
    assert_eq!(excuses(2, &two_histories(2)), split);
    assert_eq!(excuses(3, &two_histories(3)), [CoveragePoint::MemberHasOtherData]);
    for (chosen, other) in [(1, 2), (2, 1)] {
        let choice = [Fault::Recover(server(chosen), 0), Fault::WipeDisk(server(other))];
        assert_eq!(excuses(2, &[two_histories(2), choice.map(|fault| (3_900, fault)).to_vec()].concat()), []);
    }
}
