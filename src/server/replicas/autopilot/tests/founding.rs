use std::assert_matches;
use std::time::Duration;

use super::super::record::State;
use super::super::report::BootstrapProposal;
use super::net::Net;
use crate::server::ReplicaError;
use crate::types::ClusterId;

const SECOND: Duration = Duration::from_secs(1);

fn net(seed: u64, count: usize, voters: usize, delay: Duration) -> Net {
    // The first one starts at once, because it may be the only seed.
    let mut net = Net::new(seed, Duration::ZERO);
    for _ in 0..count {
        net.add(voters);
        net.delay = delay;
    }
    net
}

fn promises(net: &Net) -> usize {
    net.replicas.iter().filter(|replica| matches!(replica.record.state, State::Promised(_))).count()
}

fn last_log(net: &Net, number: usize) -> &str {
    net.replicas[number].log.last().unwrap()
}

#[test]
fn replicas_that_reach_each_other_found_one_ensemble_however_many_and_slow_they_are() {
    for seed in 0..120 {
        let voters = [1, 1, 3][seed as usize % 3];
        let delay = [SECOND / 10, SECOND * 4][seed as usize % 2];
        let mut net = net(seed, 2 * voters + seed as usize % 4, voters, delay);
        // With one seed, the others are found through it.
        net.listed = [1, usize::MAX, usize::MAX, usize::MAX, usize::MAX][seed as usize % 5];
        net.run_until(delay * 200, |net| net.members().len() >= voters);
        net.run(delay * 5);
        assert_eq!((net.ensembles(), net.members().len()), (1, voters), "seed {seed}");
        assert!(net.replicas.iter().all(|replica| replica.halted.is_none()), "seed {seed}");
    }
}

#[test]
fn two_groups_that_have_promised_before_they_meet_found_one_ensemble() {
    for seed in 0..100 {
        let mut net = net(seed, 6, 3, SECOND / 10);
        for replica in net.replicas.iter_mut().skip(3) {
            replica.settings.seeds = vec!["app-3:1".to_owned()];
        }
        net.listed = 3;
        // Each group is killed as soon as two of its replicas have promised.
        let has_promised = |net: &Net, group: usize| {
            net.replicas[3 * group..][..3].iter().filter(|it| it.record.state != State::New).count() >= 2
        };
        net.run_until(60 * SECOND, |net| has_promised(net, 0) || has_promised(net, 1));
        let first = usize::from(has_promised(&net, 1));
        for number in 0..3 {
            net.kill(3 * first + number);
        }
        net.run_until(60 * SECOND, |net| has_promised(net, 1 - first));
        for number in 0..6 {
            net.kill(number);
        }
        assert_eq!((promises(&net), net.ensembles()), (4, 0), "seed {seed}");

        net.listed = 6;
        for number in 0..6 {
            net.replicas[number].settings.seeds = vec!["app:1".to_owned()];
            net.start(number);
        }
        net.run_until(60 * SECOND, |net| net.members().len() >= 3);
        net.run(SECOND);
        assert_eq!((net.ensembles(), net.members().len()), (1, 3), "seed {seed}");
        assert!(net.replicas.iter().all(|replica| replica.halted.is_none()), "seed {seed}");
    }
}

#[test]
fn founder_announces_its_withdrawal_until_that_is_durable() {
    let mut net = net(1, 2, 1, SECOND / 10);
    for (cluster, replica) in (1..).map(ClusterId::new).zip(&mut net.replicas) {
        let founders = vec![replica.record.replica.clone()];
        replica.record.state = State::Promised(BootstrapProposal { cluster, founders });
    }
    let withdraws = |net: &Net| net.replicas[1].report().is_some_and(|report| report.is_withdrawing);
    net.run_until(10 * SECOND, withdraws);
    assert!(withdraws(&net));
    net.run_until(10 * SECOND, |net| !withdraws(net));
    assert!(!withdraws(&net));
    assert_eq!(net.replicas[1].report().unwrap().promise(), None);
}

#[test]
fn founders_that_are_absent_for_long_leave_one_ensemble_that_can_serve() {
    let mut abandoned = 0;
    for seed in 0..90 {
        let mut net = net(seed, 4, 3, SECOND / 10);
        let wanted = 1 + seed as usize % 3;
        net.run_until(60 * SECOND, |net| promises(net) >= wanted);
        // One founder is away while the others start again.
        let absent = net.rng.below(3) as usize;
        let lead = Duration::from_millis(net.rng.below(150));
        net.run(lead);
        net.kill(absent);
        net.run(12 * SECOND);
        net.start(absent);
        net.run(3 * SECOND);
        assert!(net.ensembles() == 1 && net.members().len() >= 2, "seed {seed}: {:?}", net.members());
        abandoned += usize::from(net.replicas.iter().any(|replica| replica.record.replica.attempt > 0));
    }
    assert!(abandoned > 0, "no founding was given up");
}

#[test]
fn founder_waits_if_most_others_are_missing_and_is_advised_only_after_a_minute() {
    let mut net = net(1, 3, 3, SECOND / 10);
    net.run_until(60 * SECOND, |net| promises(net) == 1);
    for number in 1..3 {
        net.kill(number);
    }
    for _ in 0..2 {
        net.add(3);
    }
    net.run(50 * SECOND);
    assert!(
        last_log(&net, 0).ends_with("app-1:1, app-2:1. Keep all replicas running"),
        "{}",
        last_log(&net, 0)
    );
    net.run(30 * SECOND);
    assert!(last_log(&net, 0).contains("empty directory") && net.members().is_empty());
    assert_eq!(net.replicas[0].log.len(), 8);
}

#[test]
fn founders_are_spread_over_the_zones() {
    let mut net = Net::new(1, Duration::ZERO);
    for zone in ["x", "x", "x", "y", "y", "z"] {
        net.add(3).settings.zone = Some(zone.to_owned());
    }
    net.run(SECOND);
    let founders = net.replicas.iter().map(|replica| replica.identity.is_some());
    assert_eq!(Vec::from_iter(founders), [true, false, false, true, false, true]);
}

#[test]
fn seed_with_another_credential_or_name_blocks_a_founding_as_long_as_it_is_a_seed() {
    for has_other_name in [false, true] {
        let mut net = Net::new(1, Duration::ZERO);
        let stranger = net.add(1);
        stranger.is_stranger = !has_other_name;
        stranger.settings.name = Some("old".to_owned());
        net.add(1).settings.name = has_other_name.then(|| "new".to_owned());
        net.run(20 * SECOND);
        assert!(net.members().is_empty());
        assert!(last_log(&net, 1).contains("app-0:1 with a different `secret`"), "{}", last_log(&net, 1));
        net.replicas[0].is_stranger = false;
        net.kill(0);
        net.run(2 * SECOND);
        assert!(net.members().is_empty());
        // The seed now resolves to the new replica, and to an address that needs no answer.
        "127.0.0.1:1".clone_into(&mut net.replicas[0].settings.address);
        net.run(2 * SECOND);
        assert_eq!(net.members().len(), 1);
    }
}

#[test]
fn new_replicas_name_a_silent_seed_and_bootstrap_only_once_it_answers() {
    let mut net = net(1, 4, 3, Duration::ZERO);
    net.run_until(SECOND, |net| net.replicas[0].report().is_some());
    net.kill(0);
    net.run(20 * SECOND);
    assert_eq!((promises(&net), net.members().len()), (0, 0));
    assert!(last_log(&net, 1).contains("the seeds app:1 to resolve"), "{}", last_log(&net, 1));
    net.start(0);
    net.run(5 * SECOND);
    assert_eq!(net.members().len(), 3);
}

#[test]
fn founding_from_a_backup_waits_for_the_old_leases() {
    let mut net = Net::new(1, SECOND / 10);
    for _ in 0..3 {
        net.add(3).settings.old_leases = Some(30 * SECOND);
    }
    net.run(30 * SECOND);
    assert_eq!((promises(&net), net.members().len()), (0, 0));
    net.run(5 * SECOND);
    assert_eq!(net.members().len(), 3);
}

#[test]
fn exactly_one_of_two_copies_that_start_together_stops() {
    for seed in 0..100 {
        let mut net = net(seed, 1, 1, SECOND / 10);
        net.run(5 * SECOND);
        net.kill(0);
        let record = net.replicas[0].record.clone();
        net.add(1).record = record;
        net.start(0);
        net.run(5 * SECOND);
        let halted: Vec<_> = net.replicas.iter().filter_map(|replica| replica.halted.as_ref()).collect();
        assert_matches!(halted[..], [ReplicaError::Copied(_)], "seed {seed}: {halted:?}");
        // Its supervisor starts it again.
        let stays = usize::from(net.replicas[0].halted.is_some());
        net.start(1 - stays);
        net.run(5 * SECOND);
        assert_eq!(net.replicas[stays].halted, None, "seed {seed}");
    }
}
