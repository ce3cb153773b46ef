//! What the start of one server costs the others, and what they still save and notice. The servers 4 and 5 are observers.

use std::assert_matches;
use std::cell::Cell;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::cluster::{Cluster, sid};
use super::machines::use_machines;
use super::members::{list, replace, voters};
use super::releases::{Before, Program, add, machine, problems, restart};
use crate::machine::{Context, Machine, MachineError, Machines};
use crate::peer::{Ensemble, EnsembleProblem, Halt, Input, PeerConfig, PeerEvent, Request};

thread_local! {
    static CLONES: Cell<usize> = const { Cell::new(0) };
    static DECODES: Cell<usize> = const { Cell::new(0) };
    static IS_READABLE: Cell<bool> = const { Cell::new(true) };
}

/// A field that takes `LEN` bytes in a snapshot, and counts what is done with it.
#[derive(Default)]
struct Ballast<const LEN: usize = { 1 << 20 }>;

impl<const LEN: usize> Clone for Ballast<LEN> {
    fn clone(&self) -> Self {
        CLONES.set(CLONES.get() + 1);
        Self
    }
}

impl<const LEN: usize> Serialize for Ballast<LEN> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&"x".repeat(LEN))
    }
}

impl<'de, const LEN: usize> Deserialize<'de> for Ballast<LEN> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        DECODES.set(DECODES.get() + 1);
        String::deserialize(deserializer)?;
        if IS_READABLE.get() { Ok(Self) } else { Err(de::Error::custom("unreadable")) }
    }
}

machine!(Small { ballast: Ballast<1> }, 1, |it, _, _| it.sum += 1, Before => ());
machine!(Large { ballast: Ballast }, 1, |it, _, _| it.sum += 1, Before => ());
machine!(Careless { ballast: Ballast }, 1, |it, _, _| it.sum += 2, Before => ());
machine!(Appends { ballast: Ballast, list: Vec<usize> }, 1, |it, _, _| it.list.push(it.list.len()), Before => ());
machine!(Prepends { ballast: Ballast, list: Vec<usize> }, 1, |it, _, _| it.list.insert(0, it.list.len()), Before => ());
machine!(Set { ballast: Ballast, set: rpds::HashTrieSetSync<usize> }, 1, |it, _, _| it.set.insert_mut(it.set.size()), Before => ());

fn every<M: Machine, const TRANSACTIONS: u64>(config: &mut PeerConfig) {
    use_machines(config, Machines::new().with::<M>("sum"));
    config.limits.snapshot_every = TRANSACTIONS;
}

fn with<M: Machine>(config: &mut PeerConfig) {
    every::<M, 1_000>(config);
}

/// Returns five servers that have executed this many commands.
fn fleet(program: Program, commands: u64) -> Cluster {
    let ensemble = Ensemble::majority([1, 2, 3].map(sid)).with_observers([4, 5].map(sid));
    let mut cluster = Cluster::of(ensemble).tuned(program).run();
    cluster.run_until("the machine is in effect", |c| c.peer(sid(2)).machines()[0].version.is_some());
    add(&mut cluster, commands);
    cluster.events.clear();
    CLONES.set(0);
    DECODES.set(0);
    cluster
}

fn roll(cluster: &mut Cluster, server: u64, program: Program) {
    restart(cluster, server, program);
    cluster.await_serving();
    cluster.run_for(Duration::from_secs(1));
}

/// Returns how many snapshots each server has saved.
fn saved(cluster: &Cluster) -> [usize; 5] {
    let all = || cluster.events.iter().filter(|(_, it)| matches!(it, PeerEvent::SnapshotSaved { .. }));
    [1, 2, 3, 4, 5].map(|server| all().filter(|(at, _)| *at == sid(server)).count())
}

#[test]
fn starter_saves_and_voters_hash_and_other_observers_do_nothing() {
    let with_copies: Program = |config| {
        use_machines(config, Machines::new().with::<Large>("sum").with_second_copies());
        config.limits.snapshot_every = 1_000;
    };
    for (program, clones) in [(with::<Large> as Program, 4), (with_copies, 1)] {
        let mut cluster = fleet(program, 3);
        roll(&mut cluster, 4, program);
        assert_eq!((saved(&cluster), CLONES.get(), DECODES.get()), ([0, 0, 0, 1, 0], clones, 1));
    }
}

#[test]
fn rollout_saves_one_snapshot_on_each_server() {
    let mut cluster = fleet(with::<Small>, 3);
    for server in 1..=5 {
        roll(&mut cluster, server, with::<Small>);
    }
    assert_eq!(saved(&cluster), [1; 5]);
}

#[test]
fn hashes_of_the_voters_halt_an_observer_that_starts_with_another_state() {
    let mut cluster = fleet(with::<Large>, 3);
    cluster.may_halt = Some(sid(4));
    restart(&mut cluster, 4, with::<Careless>);
    cluster.run_until("it halts or serves", |c| c.halted.is_some() || c.peer(sid(4)).accepts_clients());
    assert_matches!(cluster.halted, Some(Halt::Machine(MachineError::Diverged { .. })));
    assert_eq!(saved(&cluster), [0; 5]);
}

#[test]
fn observer_that_got_no_result_is_asked_again_when_a_voter_returns() {
    for has_election in [false, true] {
        let mut cluster = fleet(with::<Large>, 3);
        cluster.stop(sid(2));
        for server in [1, 4] {
            restart(&mut cluster, server, with::<Careless>);
            cluster.run_for(Duration::from_secs(5));
        }
        if has_election {
            cluster.isolate(sid(1));
            cluster.run_for(Duration::from_secs(3));
            cluster.heal();
            cluster.run_for(Duration::from_secs(5));
        }
        assert!([1, 4].iter().all(|server| !cluster.peer(sid(*server)).accepts_clients()));
        cluster.may_halt = Some(sid(4));
        cluster.may_all_halt = true;
        cluster.start(sid(2));
        cluster.run_for(Duration::from_secs(3));
        assert_matches!(cluster.halted, Some(Halt::Machine(MachineError::Diverged { .. })));
    }
}

#[test]
fn observer_keeps_saving_beside_crash_loops() {
    for (looping, least) in [(&[4][..], 4), (&[1, 2, 3], 1)] {
        let mut cluster = fleet(every::<Small, 20>, 0);
        for server in looping.iter().cycle().take(36) {
            add(&mut cluster, 1);
            roll(&mut cluster, *server, every::<Small, 20>);
        }
        assert!(saved(&cluster)[4] >= least, "{looping:?} restart: {:?}", saved(&cluster));
    }
}

#[test]
fn each_server_follows_its_own_limits() {
    let mut cluster = fleet(every::<Small, 10>, 0);
    roll(&mut cluster, 4, every::<Small, 60>);
    cluster.events.clear();
    add(&mut cluster, 50);
    assert_matches!(saved(&cluster), [(4..), (4..), (4..), 1, (4..)]);

    let mut cluster = fleet(with::<Small>, 0);
    roll(&mut cluster, 4, every::<Small, 10>);
    cluster.events.clear();
    add(&mut cluster, 30);
    assert_eq!(saved(&cluster), [0, 0, 0, 1, 0]);
}

#[test]
fn observer_with_a_filling_disk_saves_although_another_starts() {
    let mut cluster = fleet(with::<Small>, 60);
    cluster.stalled_tasks.push(sid(3));
    restart(&mut cluster, 1, with::<Small>);
    cluster.await_serving();
    // The leader is busy, so it finds the request and the next start together.
    let now = cluster.clock();
    cluster.peer_mut(sid(5)).handle_free_space(now, Some(1_500));
    restart(&mut cluster, 4, with::<Small>);
    cluster.run_for(Duration::from_secs(1));
    cluster.stalled_tasks.clear();
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(saved(&cluster), [1, 0, 0, 1, 1]);
}

#[test]
fn observer_gets_a_second_snapshot_in_a_minute_only_if_its_disk_was_full() {
    let mut cluster = fleet(with::<Small>, 0);
    for _ in 0..2 {
        add(&mut cluster, 45);
        let now = cluster.clock();
        cluster.peer_mut(sid(5)).handle_free_space(now, Some(1_500));
        cluster.run_for(Duration::from_secs(1));
    }
    assert_eq!(saved(&cluster), [0, 0, 0, 0, 1]);
    for is_full in [true, false] {
        cluster.input(sid(5), Input::DiskFull(is_full));
    }
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(saved(&cluster), [0, 0, 0, 0, 2]);
}

#[test]
fn voter_with_a_small_disk_skips_no_chance_to_save() {
    let mut cluster = fleet(with::<Small>, 60);
    let now = cluster.clock();
    for (server, free) in [(1, 20_000), (2, 20_000_000)] {
        cluster.peer_mut(sid(server)).handle_free_space(now, Some(free));
    }
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(saved(&cluster), [0; 5]);
    roll(&mut cluster, 4, with::<Small>);
    assert_eq!(saved(&cluster), [1, 0, 0, 1, 0]);
}

#[test]
fn snapshot_shows_another_order_and_hashes_do_not_clear_that_problem() {
    let mut cluster = fleet(with::<Appends>, 20);
    roll(&mut cluster, 1, every::<Prepends, 40>);
    for server in [2, 3] {
        roll(&mut cluster, server, every::<Appends, 40>);
    }
    for _ in 0..50 {
        if problems(&cluster).is_empty() {
            add(&mut cluster, 1);
        }
    }
    roll(&mut cluster, 4, with::<Appends>);
    assert_eq!(problems(&cluster), [EnsembleProblem::OrderDiffers { names: vec!["sum".to_owned()] }]);
}

#[test]
fn hashes_of_a_set_in_another_order_are_no_problem() {
    let mut cluster = fleet(with::<Set>, 20);
    // The leader and one voter decide, and both only hash.
    cluster.stalled_tasks.push(sid(1));
    restart(&mut cluster, 1, with::<Set>);
    cluster.run_for(Duration::from_secs(1));
    cluster.stalled_tasks.clear();
    cluster.await_serving();
    assert_eq!(problems(&cluster), []);
}

#[test]
fn start_of_another_server_shows_only_for_a_small_state_that_it_cannot_be_saved() {
    for (program, voters) in [(with::<Small> as Program, 3), (with::<Large>, 1)] {
        let mut cluster = fleet(program, 3);
        IS_READABLE.set(false);
        for server in [1, 4] {
            roll(&mut cluster, server, program);
            let found = problems(&cluster);
            assert!(found.iter().all(|it| matches!(it, EnsembleProblem::MachineNotSaved { .. })));
            assert_eq!(found.len(), voters);
        }
        IS_READABLE.set(true);
    }
}

#[test]
fn change_does_not_promote_an_unverified_server() {
    let mut cluster = fleet(with::<Large>, 3);
    cluster.stop(sid(2));
    cluster.stalled_tasks.push(sid(4));
    restart(&mut cluster, 4, with::<Careless>);
    cluster.run_for(Duration::from_secs(3));
    let admin = cluster.connect_admin(sid(1));
    cluster.send(admin, Request::ChangeMembers(replace(3, 4)));
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(voters(&cluster, 1), list(&[1, 2, 3]), "only server 1 of the new voters is verified");

    cluster.start(sid(2));
    cluster.run_for(Duration::from_secs(120));
    assert_eq!(voters(&cluster, 1), list(&[1, 2, 3]), "server 4 is still unverified");
}

#[test]
fn change_promotes_a_slow_starter_whose_summary_follows_a_later_verdict() {
    let mut cluster = fleet(with::<Large>, 3);
    cluster.stalled_tasks.push(sid(4));
    restart(&mut cluster, 4, with::<Large>);
    cluster.run_for(Duration::from_secs(3));
    add(&mut cluster, 1);
    restart(&mut cluster, 5, with::<Large>);
    cluster.run_for(Duration::from_secs(3));
    cluster.stalled_tasks.clear();
    cluster.await_serving();

    let admin = cluster.connect_admin(sid(1));
    cluster.send(admin, Request::ChangeMembers(replace(3, 4)));
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(voters(&cluster, 1), list(&[1, 2, 4]));
}
