//! Comparisons whose hashing takes long enough for other things to happen. The servers 4 and 5 begin as observers.

use std::assert_matches;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cluster::{Cluster, sid};
use super::machines::{command, snapshots, use_machines};
use super::members::{list, voters};
use super::releases::{Before, Program, add, machine, problems};
use crate::machine::{Context, Machine, MachineError, Machines};
use crate::peer::{Ensemble, EnsembleProblem, Halt, MemberChange, PeerConfig, PeerEvent, Request};

machine!(Good {}, 1, |it, _, _| it.sum += 1, Before => ());
machine!(Careless {}, 1, |it, _, _| it.sum += 2, Before => ());

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn with<M: Machine>(config: &mut PeerConfig) {
    use_machines(config, Machines::new().with::<M>("sum"));
    config.limits.snapshot_every = 1_000;
}

fn members(voters: [u64; 3]) -> Ensemble {
    Ensemble::majority(voters.map(sid)).with_observers((1..=5).filter(|it| !voters.contains(it)).map(sid))
}

/// Returns five servers that have executed some commands, and from now on take this many seconds for each task. Server 3 leads.
fn fleet(program: Program, task_times: [u64; 5]) -> Cluster {
    let mut cluster = Cluster::of(members([1, 2, 3])).tuned(program).run();
    cluster.run_until("the machine is in effect", |c| c.peer(sid(2)).machines()[0].version.is_some());
    add(&mut cluster, 3);
    cluster.run_for(seconds(1));
    cluster.events.clear();
    cluster.task_times.extend((1..).map(sid).zip(task_times.map(seconds)));
    cluster
}

/// Restarts a server, and runs until its comparison has begun.
fn begin_start(cluster: &mut Cluster, server: u64, program: Program) {
    cluster.stop(sid(server));
    cluster.releases.insert(sid(server), program);
    cluster.start(sid(server));
    cluster.run_until("it is compared", |c| c.peer(sid(server)).keeper.comparison.is_in_full_round());
}

fn request_voters(cluster: &mut Cluster, voters: [u64; 3]) {
    let admin = cluster.connect_admin(sid(3));
    cluster.send(admin, Request::ChangeMembers(MemberChange::replace_all(members(voters))));
}

fn has_served(cluster: &Cluster, server: u64) -> bool {
    cluster.events.iter().any(|(at, event)| *at == sid(server) && matches!(event, PeerEvent::Serving { .. }))
}

fn has_diverged(cluster: &Cluster) -> bool {
    matches!(cluster.halted, Some(Halt::Machine(MachineError::Diverged { .. })))
}

#[test]
fn diverged_server_never_serves_although_the_voters_change_during_its_comparison() {
    let mut cluster = fleet(with::<Good>, [5, 5, 5, 5, 2]);
    cluster.may_halt = Some(sid(5));
    begin_start(&mut cluster, 5, with::<Careless>);
    request_voters(&mut cluster, [2, 3, 4]);
    cluster.run_for(seconds(6));
    assert_eq!(voters(&cluster, 3), list(&[2, 3, 4]));
    assert!(has_diverged(&cluster) && !has_served(&cluster, 5));
}

#[test]
fn starting_server_asks_again_after_it_had_no_room_for_a_third_task() {
    let mut cluster = fleet(with::<Good>, [2, 2, 2, 2, 20]);
    // Neither a further server nor a write causes a round after the one that is skipped.
    cluster.stop(sid(4));
    begin_start(&mut cluster, 5, with::<Good>);
    for _ in 0..2 {
        add(&mut cluster, 1);
        cluster.run_for(seconds(6));
        cluster.reset_link(sid(5));
    }
    cluster.run_for(seconds(20));
    assert!(!has_served(&cluster, 5));
    cluster.run_for(seconds(15));
    assert!(has_served(&cluster, 5));
}

/// Makes a snapshot due on all servers.
fn fill_logs(cluster: &mut Cluster) {
    let client = cluster.connect(sid(3));
    for _ in 0..10 {
        cluster.ask(client, command(&Before::Add)).unwrap();
    }
}

#[test]
fn state_that_takes_minutes_to_encode_is_saved() {
    let mut cluster = fleet(super::machines::with::<Good>, [130, 140, 100, 150, 170]);
    fill_logs(&mut cluster);
    cluster.run_for(seconds(180));
    assert_eq!((snapshots(&cluster), problems(&cluster)), (5, vec![]));
}

#[test]
fn leader_reports_comparisons_that_keep_timing_out_until_one_succeeds() {
    let mut cluster = fleet(super::machines::with::<Good>, [500, 500, 1, 1, 1]);
    fill_logs(&mut cluster);
    cluster.run_for(seconds(65));
    assert_eq!(problems(&cluster), []);
    cluster.run_for(seconds(60));
    assert_eq!(problems(&cluster), [EnsembleProblem::ComparisonsTimeOut { servers: vec![sid(1), sid(2)] }]);
    assert_eq!(snapshots(&cluster), 0);

    cluster.task_times.insert(sid(1), seconds(1));
    begin_start(&mut cluster, 1, super::machines::with::<Good>);
    cluster.run_for(seconds(65));
    assert_eq!(problems(&cluster), []);
    assert!(snapshots(&cluster) > 0);
}

#[test]
fn follower_that_never_answers_delays_no_snapshot_and_no_start() {
    let mut cluster = fleet(super::machines::with::<Good>, [1_000_000, 1, 1, 1, 1]);
    for _ in 0..3 {
        cluster.events.clear();
        fill_logs(&mut cluster);
        cluster.run_for(seconds(2));
        assert!(snapshots(&cluster) >= 4);
    }
    cluster.run_for(seconds(2));
    cluster.events.clear();
    begin_start(&mut cluster, 4, super::machines::with::<Good>);
    cluster.run_for(seconds(2));
    assert!(has_served(&cluster, 4));
}

/// Starts both observers with this program, and asks to make them a quorum of the voters.
fn promote_starting_observers(program: Program, task_times: [u64; 5]) -> Cluster {
    let mut cluster = fleet(with::<Good>, task_times);
    cluster.may_all_halt = true;
    for server in [4, 5] {
        cluster.stop(sid(server));
        cluster.releases.insert(sid(server), program);
        cluster.start(sid(server));
    }
    cluster.run_for(seconds(1));
    request_voters(&mut cluster, [3, 4, 5]);
    cluster.run_for(seconds(1));
    assert_eq!(voters(&cluster, 3), list(&[1, 2, 3]));
    cluster
}

#[test]
fn diverged_observers_do_not_become_a_quorum() {
    for task_times in [[5, 5, 5, 3, 3], [3, 3, 3, 20, 20], [3, 3, 3, 100, 100]] {
        let mut cluster = promote_starting_observers(with::<Careless>, task_times);
        cluster.run_for(seconds(task_times[4] + 30));
        assert_eq!([1, 2, 3, 4, 5].map(|it| cluster.peer(sid(it)).halted), [false, false, false, true, true]);
        assert_eq!(voters(&cluster, 3), list(&[1, 2, 3]));
    }
}

#[test]
fn healthy_observers_become_a_quorum_once_both_have_passed() {
    for (task_times, wait) in [([3, 3, 3, 10, 20], 22), ([3, 3, 3, 100, 100], 102)] {
        let mut cluster = promote_starting_observers(with::<Good>, task_times);
        cluster.run_for(seconds(wait));
        assert_eq!(voters(&cluster, 3), list(&[3, 4, 5]));
    }
}

#[test]
fn hurried_change_waits_for_no_comparison() {
    let mut cluster = promote_starting_observers(with::<Good>, [40; 5]);
    cluster.peer_mut(sid(3)).hurry_member_change();
    cluster.run_for(seconds(1));
    assert_eq!(voters(&cluster, 3), list(&[3, 4, 5]));
}

#[test]
fn server_with_a_slow_comparison_reports_its_wait_and_serves_only_after_the_verdict() {
    for (task_times, awaited) in [([1, 1, 1, 1, 100], "hashing its own"), ([100, 100, 100, 1, 1], "server 3")]
    {
        for (program, diverges) in [(with::<Good> as Program, false), (with::<Careless>, true)] {
            let mut cluster = fleet(with::<Good>, task_times);
            cluster.may_halt = Some(sid(5));
            let reported = |cluster: &Cluster| cluster.peer(sid(5)).problems(cluster.clock());
            begin_start(&mut cluster, 5, program);
            cluster.run_for(seconds(50));
            assert_eq!(reported(&cluster), []);
            cluster.run_for(seconds(40));
            assert!(!has_served(&cluster, 5));
            let found = reported(&cluster);
            assert_matches!(&found[..], [EnsembleProblem::NotServing { reason }] if reason.contains(awaited),
                "{found:?}");
            cluster.run_for(seconds(15));
            assert_eq!((has_diverged(&cluster), has_served(&cluster, 5)), (diverges, !diverges));
        }
    }
}

#[test]
fn starter_gets_its_verdict_under_load_although_the_followers_are_minutes_slower_than_the_leader() {
    let mut cluster = fleet(with::<Good>, [200, 200, 1, 1, 1]);
    begin_start(&mut cluster, 5, with::<Good>);
    for _ in 0..50 {
        add(&mut cluster, 1);
        cluster.run_for(seconds(20));
    }
    assert!(has_served(&cluster, 5));
}

#[test]
fn slow_starter_does_not_spend_all_its_tasks_on_rounds_that_time_out() {
    let mut cluster = fleet(with::<Good>, [100, 100, 1, 1, 200]);
    begin_start(&mut cluster, 5, with::<Good>);
    for _ in 0..50 {
        add(&mut cluster, 1);
        cluster.run_for(seconds(20));
    }
    assert!(has_served(&cluster, 5));
}
