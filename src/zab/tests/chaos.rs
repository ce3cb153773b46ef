//! Random crashes, losses and elections: the histories must always agree.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::zab::{StepDownReason, SyncMode, ZabEvent, ZabRole};

use super::net::{Faults, Net, sid};

/// One run: random faults, then everything is healed and the cluster must make progress.
fn run(seed: u64, seen: &mut BTreeSet<&'static str>) {
    let voters = [3, 3, 5, 1, 4][seed as usize % 5];
    let observers = seed % 2;
    let all = voters + observers;
    let mut net = Net::with(voters, observers, seed, |config| {
        config.window = 1 + (seed % 7) as usize;
        config.chunk = 40 + (seed % 200) as usize;
        config.last_counter = if seed.is_multiple_of(3) { 7 } else { u32::MAX };
    });
    net.disk_delay = Duration::from_micros([50, 1_000, 20_000][seed as usize % 3]);
    for _ in 0..100 {
        let number = 1 + net.rng.below(all);
        match net.rng.below(20) {
            0 | 1 if net.is_up(number) => net.crash(number),
            0..=3 if !net.is_up(number) => net.start(number),
            4 => {
                let lose = [0, 0, 20, 200][net.rng.below(4) as usize];
                let jitter = [0, 0, 3_000, 300_000][net.rng.below(4) as usize];
                net.faults = Faults { lose, duplicate: lose, jitter };
            }
            5 => net.isolate(number),
            6 => {
                let other = 1 + net.rng.below(all);
                net.blocked.insert((sid(number), sid(other)));
            }
            7 | 8 => net.heal(),
            9..=12 if net.is_up(number) => net.snapshot(number),
            13 => {
                // A leader proposes an entry that reaches no other server.
                let leader =
                    (1..=voters).find(|number| net.is_up(*number) && net.zab(*number).next_zxid().is_some());
                if let Some(leader) = leader {
                    net.isolate(leader);
                    net.propose(leader, 1);
                    net.run(Duration::from_millis(100));
                    net.crash(leader);
                    net.heal();
                }
            }
            14 if net.is_up(number) => net.step_down(number),
            15 if net.is_up(number) && seed.is_multiple_of(4) && number > 1 && voters > 1 => {
                net.request_snapshot(number);
            }
            16 if net.is_up(number) => {
                // Report a random server as gone, even if it still runs.
                let (now, other) = (net.now, sid(1 + net.rng.below(all)));
                net.zab(number).handle_peer_gone(now, other);
                net.drain(number);
            }
            _ => {}
        }
        assign(&mut net, all, voters, false);
        let millis = [1, 5, 20, 50, 100, 400][net.rng.below(6) as usize];
        for _ in 0..4 {
            for leader in 1..=voters {
                if net.is_up(leader) && net.zab(leader).next_zxid().is_some() {
                    let count = 1 + net.rng.below(5) as usize;
                    for _ in 0..count {
                        if net.zab(leader).next_zxid().is_some() {
                            net.propose(leader, 1);
                        }
                    }
                }
            }
            net.run(Duration::from_millis(millis));
        }
    }
    net.heal();
    net.faults = Faults::default();
    for number in 1..=all {
        if !net.is_up(number) {
            net.start(number);
        }
    }
    let end = net.now + Duration::from_secs(120);
    loop {
        assert!(net.now < end, "seed {seed}: no progress after all was healed\n{}", net.describe());
        assign(&mut net, all, voters, true);
        net.run(Duration::from_millis(50));
        // Take the snapshots that were requested, as the caller of `Zab` does.
        for number in 1..=all {
            if net.is_up(number)
                && let Some(needed) = net.server(number).snapshots_needed.pop()
            {
                assert!(net.zab(number).delivered() >= needed);
                net.snapshot(number);
            }
        }
        let Some(leader) = (1..=voters).find(|number| net.zab(*number).next_zxid().is_some()) else {
            continue;
        };
        if (1..=all).all(|number| number == leader || net.zab(number).is_synced()) {
            let last = net.propose(leader, 1)[0];
            net.run(Duration::from_millis(500));
            if (1..=all).all(|number| net.zab(number).delivered() >= last) {
                break;
            }
        }
    }
    for server in net.servers.values() {
        for event in &server.events {
            match event {
                ZabEvent::LearnerSync { mode, .. } => seen.insert(match mode {
                    SyncMode::Diff(_) => "diff",
                    SyncMode::Truncate(_) => "truncate",
                    SyncMode::Snapshot(_) => "snapshot",
                }),
                ZabEvent::LinkReset { reason, .. } => seen.insert(*reason),
                ZabEvent::Conflict(conflict) => panic!("seed {seed}: {conflict}"),
                ZabEvent::RolledBack { .. } => seen.insert("rolled back"),
                ZabEvent::NewVoters(_) => seen.insert("new voters"),
                ZabEvent::PeerLostWrites { .. } => panic!("seed {seed}: no disk was restored: {event:?}"),
                ZabEvent::BecameStandalone(_) => {
                    panic!("seed {seed}: no server is configured to stand alone")
                }
                ZabEvent::Misbehaved { what, .. } => {
                    panic!(
                        "seed {seed}: a peer of {server:?} misbehaved: {what}",
                        server = server.config.server
                    )
                }
            };
        }
        for ended in &server.ended {
            seen.insert(match ended {
                StepDownReason::NoQuorum => "no quorum",
                StepDownReason::QuorumLost | StepDownReason::NoProgress => "quorum lost",
                StepDownReason::LessRecent(_) => "less recent",
                StepDownReason::LeaderSilent => "leader silent",
                StepDownReason::LeaderNotLeading => "leader not leading",
                StepDownReason::LeaderProcessEnded => "leader process ended",
                other => panic!("seed {seed}: {other:?}"),
            });
        }
    }
    let truth = net.ghost.committed.clone();
    for number in 1..=all {
        assert_eq!(net.server(number).applied, truth, "seed {seed}: S{number}");
    }
}

/// Stands in for the election: gives every idle server a role. If `choose_best`, the best candidate leads and the
/// others follow it; otherwise any server may be chosen to lead.
fn assign(net: &mut Net, all: u64, voters: u64, choose_best: bool) {
    let leading: Vec<_> = (1..=voters)
        .filter(|number| net.is_up(*number) && net.zab(*number).role() == ZabRole::Leader)
        .collect();
    let best = (1..=voters)
        .filter_map(|number| {
            let zab = net.servers[&sid(number)].zab.as_ref()?;
            zab.candidate().map(|candidate| (candidate, number))
        })
        .max();
    for number in 1..=all {
        if !net.is_up(number) || net.zab(number).role() != ZabRole::Idle || !net.zab(number).is_settled() {
            continue;
        }
        let chosen = if choose_best {
            let established = leading.iter().find(|leader| net.zab(**leader).is_established());
            established.copied().or(best.map(|(_, number)| number))
        } else {
            match net.rng.below(6) {
                0 => Some(1 + net.rng.below(voters)),
                1 | 2 => best.map(|(_, number)| number),
                _ => leading.last().copied().or(best.map(|(_, number)| number)),
            }
        };
        let Some(chosen) = chosen else { continue };
        if number > voters {
            net.follow(number, chosen);
        } else if number == chosen {
            net.lead(number);
        } else {
            net.follow(number, chosen);
        }
    }
}

/// Runs 60 seeds, or the number in `QUORATE_SEEDS`.
#[test]
fn histories_agree_under_random_faults_and_the_healed_quorum_works() {
    let seeds = std::env::var("QUORATE_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(60);
    let mut seen = BTreeSet::new();
    for seed in 0..seeds {
        run(seed, &mut seen);
    }
    let expected = [
        "diff",
        "truncate",
        "snapshot",
        "rolled back",
        "no quorum",
        "quorum lost",
        "less recent",
        "the next epoch begins",
        "leader silent",
        "leader not leading",
        "the test wants a snapshot",
    ];
    for what in expected {
        assert!(seen.contains(what), "no seed covers: {what}; covered: {seen:?}");
    }
}
