//! Operators' mistakes that must not lead to a second ensemble, or to one that lacks acknowledged writes.

use std::assert_matches;
use std::time::Duration;

use futures::executor::block_on;

use super::basics::{five_empty, give_history};
use super::cluster::{Cluster, sid};
use super::members::{change, list, voter};
use crate::consensus::epoch_by_clock;
use crate::peer::{Ensemble, EnsembleProblem, MemberChange, Peer, PeerConfig, PeerError, PeerEvent};
use crate::storage::{MemoryStorage, Storage};
use crate::types::{
    ClusterId, CreateMode, EnsembleId, Epoch, LogOp, Membership, ServerId, VoterList, WriteBatch,
};

/// Longer than any wait or timeout of an election.
const LONG: Duration = Duration::from_secs(15);

/// Replaces the disk of a server by a restored copy with the nodes `/n1` to `/n<nodes>`.
fn give_copy(cluster: &mut Cluster, server: u64, nodes: u32) {
    cluster.set_disk(sid(server), MemoryStorage::new());
    give_history(cluster, sid(server), nodes);
    turn_into_copy(cluster, server, nodes);
}

/// Marks the data of a stopped server as the copy with this number.
fn turn_into_copy(cluster: &mut Cluster, server: u64, number: u32) {
    let membership = Membership {
        ensemble: Some(EnsembleId::of_copy(u64::from(number) << 32)),
        voters: list(&[1, 2, 3]),
        previous: Some(VoterList::default()),
        ..Membership::default()
    };
    let epoch = Epoch::new(9).after_restore();
    let ops = vec![LogOp::AcceptedEpoch(epoch), LogOp::Membership(membership), LogOp::CurrentEpoch(epoch)];
    block_on(cluster.disk(sid(server)).write(WriteBatch { ops })).unwrap();
}

fn start(cluster: &mut Cluster, servers: &[u64]) {
    for server in servers.iter() {
        cluster.start(sid(*server));
    }
}

fn stop(cluster: &mut Cluster, servers: &[u64]) {
    for server in servers.iter() {
        cluster.stop(sid(*server));
    }
}

fn sids(servers: &[u64]) -> Vec<ServerId> {
    servers.iter().copied().map(sid).collect()
}

/// Returns those of `servers` that serve after a long time.
fn serving(cluster: &mut Cluster, servers: &[u64]) -> Vec<u64> {
    cluster.run_for(LONG);
    servers.iter().copied().filter(|server| cluster.status(sid(*server)).serving).collect()
}

fn ensemble(cluster: &Cluster, server: u64) -> Option<EnsembleId> {
    cluster.peer(sid(server)).ensemble_id()
}

fn problems(cluster: &Cluster, server: u64) -> Vec<EnsembleProblem> {
    cluster.peer(sid(server)).problems(cluster.clock())
}

fn has(cluster: &Cluster, server: u64, path: &str) -> bool {
    cluster.peer(sid(server)).state().unwrap().tree.lookup(path).is_some()
}

fn create(cluster: &mut Cluster, server: u64, path: &str) {
    let client = cluster.connect(sid(server));
    cluster.create(client, path, CreateMode::PERSISTENT);
    cluster.run_for(Duration::from_millis(500));
}

#[test]
fn member_that_is_configured_to_run_alone_does_not_start() {
    let mut cluster = Cluster::running(3);
    cluster.stop(sid(1));
    let mut config = PeerConfig::new(ClusterId::new(7), sid(1), voter(1), [0; 32]);
    config.standalone = true;
    let recovered = block_on(cluster.disk(sid(1)).recover()).unwrap();
    let refusal = Peer::new(config, recovered, cluster.clock()).unwrap_err();
    assert_eq!(refusal, PeerError::NotAlone(sids(&[2, 3])));
}

#[test]
fn member_that_lists_only_itself_does_not_serve_alone() {
    let mut cluster = Cluster::running(3);
    cluster.stop(sid(1));
    cluster.isolate(sid(1));
    cluster.lists.insert(sid(1), voter(1));
    cluster.start(sid(1));
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [2, 3]);
}

#[test]
fn removed_and_emptied_servers_found_no_ensemble() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(3).seeded(seed).run();
        let admin = cluster.connect_admin(sid(1));
        change(&mut cluster, admin, MemberChange::remove(sids(&[2, 3]))).unwrap();
        stop(&mut cluster, &[2, 3]);
        for server in [2, 3] {
            cluster.set_disk(sid(server), MemoryStorage::new());
        }
        // Their first requests are lost.
        cluster.isolate(sid(1));
        start(&mut cluster, &[2, 3]);
        cluster.run_for(Duration::from_millis(200));
        cluster.heal();
        cluster.run_for(LONG);
        for server in [2, 3] {
            assert!([None, ensemble(&cluster, 1)].contains(&ensemble(&cluster, server)), "seed {seed}");
        }
    }
}

#[test]
fn new_servers_found_nothing_after_they_have_heard_of_an_ensemble() {
    let mut cluster = Cluster::running(3);
    create(&mut cluster, 1, "/a");
    stop(&mut cluster, &[1, 2, 3]);
    for server in [2, 3] {
        cluster.set_disk(sid(server), MemoryStorage::new());
    }
    start(&mut cluster, &[1, 2, 3]);
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [0; 0]);
    assert_eq!(problems(&cluster, 1), [EnsembleProblem::Emptied { servers: sids(&[2, 3]) }]);
    cluster.stop(sid(1));
    assert_eq!(serving(&mut cluster, &[2, 3]), [0; 0]);
    assert_eq!(problems(&cluster, 2), [EnsembleProblem::EnsembleExists { servers: sids(&[1]) }]);
}

#[test]
fn late_voter_that_starts_as_new_again_does_not_count() {
    let mut cluster = Cluster::new(3);
    start(&mut cluster, &[1, 3]);
    cluster.await_serving();
    cluster.start(sid(2));
    cluster.await_serving();
    cluster.run_for(Duration::from_millis(10));
    cluster.stop(sid(1));
    create(&mut cluster, 2, "/a");
    stop(&mut cluster, &[2, 3]);
    cluster.set_disk(sid(2), MemoryStorage::new());
    start(&mut cluster, &[1, 2]);
    assert_eq!(serving(&mut cluster, &[1, 2]), [0; 0]);
    cluster.start(sid(3));
    cluster.run_for(LONG);
    assert!(!cluster.status(sid(2)).serving || has(&cluster, 2, "/a"));
    assert!(has(&cluster, 1, "/a"));
}

#[test]
fn copies_of_one_backup_form_one_ensemble_once_a_majority_runs() {
    let mut cluster = Cluster::new(3);
    for server in 1..=3 {
        give_copy(&mut cluster, server, 5);
    }
    cluster.start(sid(1));
    assert_eq!(serving(&mut cluster, &[1]), [0; 0]);
    cluster.start(sid(2));
    assert_eq!(serving(&mut cluster, &[1, 2]), [1, 2]);
    create(&mut cluster, 1, "/a");
    cluster.start(sid(3));
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [1, 2, 3]);
    assert!(has(&cluster, 3, "/n5") && has(&cluster, 3, "/a"));
    assert_eq!(ensemble(&cluster, 3), ensemble(&cluster, 1));
    assert_eq!(cluster.peer(sid(3)).core.protocol.zab().membership().voters, list(&[1, 2, 3]));
}

#[test]
fn later_restore_of_the_same_backup_has_another_id_and_a_later_epoch() {
    let mut cluster = Cluster::new(3);
    // The test cluster's clock starts in 2023.
    cluster.clock_offset = Duration::from_secs(4 * 365 * 24 * 60 * 60);
    let mut restore = || {
        stop(&mut cluster, &[1, 2, 3]);
        for server in 1..=3 {
            give_copy(&mut cluster, server, 5);
        }
        cluster.start_all();
        assert_eq!(serving(&mut cluster, &[1, 2, 3]), [1, 2, 3]);
        (ensemble(&cluster, 1), cluster.status(sid(1)).epoch)
    };
    let first = restore();
    let second = restore();
    assert!(first.0 != second.0 && first.1 < second.1, "{first:?} {second:?}");
}

#[test]
fn copy_and_servers_that_lost_their_data_found_an_ensemble_whenever_one_crashes() {
    for (crashing, micros) in (1..=3).flat_map(|server| (0..15_000).step_by(500).map(move |at| (server, at)))
    {
        let mut cluster = Cluster::new(3);
        give_copy(&mut cluster, 1, 5);
        cluster.set_disk(sid(2), MemoryStorage::with_lost_data());
        give_copy(&mut cluster, 3, 5);
        cluster.start_all();
        cluster.run_until("an election", |c| {
            c.events.iter().any(|(_, e)| matches!(e, PeerEvent::Elected { .. }))
        });
        cluster.run_for(Duration::from_micros(micros));
        cluster.stop(sid(crashing));
        cluster.run_for(Duration::from_secs(if micros % 1_000 == 0 { 0 } else { 4 }));
        cluster.start(sid(crashing));
        cluster.await_serving();
        create(&mut cluster, 2, "/a");
        for server in 1..=3 {
            assert!(has(&cluster, server, "/n5") && has(&cluster, server, "/a"), "{crashing} at {micros}");
        }
    }
}

#[test]
fn copies_that_differ_never_both_serve_and_name_the_newest() {
    let mut cluster = Cluster::new(3);
    give_copy(&mut cluster, 1, 6);
    give_copy(&mut cluster, 3, 5);
    start(&mut cluster, &[1, 3]);
    assert_eq!(serving(&mut cluster, &[1, 3]), [0; 0]);
    assert_eq!(
        problems(&cluster, 1),
        [EnsembleProblem::CopiesDiffer { servers: sids(&[3]), newest: sid(1) }]
    );
    assert_eq!(
        problems(&cluster, 3),
        [EnsembleProblem::CopiesDiffer { servers: sids(&[1]), newest: sid(1) }]
    );

    cluster.set_disk(sid(2), MemoryStorage::with_lost_data());
    cluster.start(sid(2));
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [1, 2]);
    assert_eq!(problems(&cluster, 3), [EnsembleProblem::EnsembleExists { servers: sids(&[1, 2]) }]);
}

#[test]
fn copy_founds_nothing_while_a_server_has_the_old_data() {
    let mut cluster = Cluster::running(3);
    create(&mut cluster, 1, "/old");
    stop(&mut cluster, &[1, 2]);
    cluster.run_for(LONG);
    give_copy(&mut cluster, 1, 5);
    cluster.set_disk(sid(2), MemoryStorage::with_lost_data());
    start(&mut cluster, &[1, 2]);
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [0; 0]);
    assert_eq!(problems(&cluster, 1), [EnsembleProblem::EnsembleExists { servers: sids(&[3]) }]);

    cluster.stop(sid(3));
    cluster.set_disk(sid(3), MemoryStorage::with_lost_data());
    cluster.start(sid(3));
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [1, 2, 3]);
    assert!(has(&cluster, 3, "/n5"));
}

#[test]
fn copy_without_a_vote_does_not_keep_the_others_from_founding() {
    let mut cluster = Cluster::new(3);
    for server in 1..=3 {
        give_copy(&mut cluster, server, 5);
    }
    cluster.releases.insert(sid(3), |config| config.set_waits_for_sync(true));
    cluster.start_all();
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [1, 2, 3]);
}

#[test]
fn history_without_an_id_outranks_empty_servers_and_copies() {
    for has_copy in [false, true] {
        let mut cluster = Cluster::new(3);
        give_history(&mut cluster, sid(1), 7);
        cluster.lost_disks.insert(sid(1));
        if has_copy {
            give_copy(&mut cluster, 2, 5);
        }
        cluster.start_all();
        assert_eq!(serving(&mut cluster, &[1, 2, 3]), [0; 0]);
        assert_eq!(problems(&cluster, 2), [EnsembleProblem::EnsembleExists { servers: sids(&[1]) }]);
    }
}

#[test]
fn first_leader_that_is_cut_off_does_not_take_its_followers_for_emptied() {
    let mut cluster = Cluster::running(3);
    create(&mut cluster, 1, "/a");
    cluster.isolate(sid(3));
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [1, 2]);
    assert_matches!(
        problems(&cluster, 3)[..],
        [EnsembleProblem::NotServing { .. }],
        "only its outage is a problem"
    );
}

#[test]
fn restored_servers_use_their_own_addresses_and_not_those_in_the_backup() {
    let at = |host: &str| -> Ensemble {
        (1..=3).map(|n| format!("server.{n}={host}{n}:1:2,")).collect::<String>().parse().unwrap()
    };
    let mut cluster = Cluster::of(at("first")).run();
    cluster.run_for(LONG);
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::add(at("moved"))).unwrap();
    stop(&mut cluster, &[1, 2, 3]);
    turn_into_copy(&mut cluster, 1, 7);
    for server in 1..=3 {
        cluster.lists.insert(sid(server), at("new"));
    }
    for server in [2, 3] {
        cluster.set_disk(sid(server), MemoryStorage::with_lost_data());
    }
    cluster.start_all();
    cluster.run_until("the new list is stored", |cluster| {
        let members = [1, 2, 3].map(|server| cluster.status(sid(server)).members.to_string());
        assert!(members.iter().all(|list| !list.contains("moved")), "{members:?}");
        cluster.peer(sid(2)).core.members.current.is_some()
    });
}

#[test]
fn ensemble_that_is_split_already_says_so_on_every_server() {
    let mut alone = Cluster::running(1);
    let mut cluster = Cluster::new(3);
    start(&mut cluster, &[2, 3]);
    cluster.await_serving();
    cluster.set_disk(sid(1), alone.disk(sid(1)));
    cluster.start(sid(1));
    cluster.run_for(LONG * 10);
    assert_eq!(problems(&cluster, 1), [EnsembleProblem::OtherEnsemble { servers: sids(&[2, 3]) }]);
    for server in [2, 3] {
        assert_eq!(problems(&cluster, server), [EnsembleProblem::OtherEnsemble { servers: sids(&[1]) }]);
    }
    cluster.stop(sid(1));
    cluster.run_for(LONG * 3);
    assert_eq!(problems(&cluster, 2), []);
}

/// Returns a stopped ensemble in which servers 1 and 2 have acknowledged `/late` while server 3 was down. Server 2 then
/// has its disk from before that write.
fn with_older_image() -> Cluster {
    let mut cluster = Cluster::running(3);
    create(&mut cluster, 1, "/early");
    let image = cluster.image(sid(2));
    cluster.stop(sid(3));
    assert_eq!(serving(&mut cluster, &[1, 2]), [1, 2]);
    create(&mut cluster, 1, "/late");
    stop(&mut cluster, &[1, 2]);
    cluster.set_disk(sid(2), image);
    cluster
}

#[test]
fn restarted_servers_wait_for_a_voter_that_starts_a_little_later() {
    let mut cluster = with_older_image();
    start(&mut cluster, &[2, 3]);
    cluster.run_for(Duration::from_millis(500));
    cluster.start(sid(1));
    cluster.await_serving();
    assert!(has(&cluster, 3, "/late"));
}

#[test]
fn server_that_is_started_without_a_vote_waits_for_the_newer_data() {
    let mut cluster = with_older_image();
    cluster.releases.insert(sid(2), |config| config.set_waits_for_sync(true));
    start(&mut cluster, &[2, 3]);
    assert_eq!(serving(&mut cluster, &[2, 3]), [0; 0]);
    cluster.start(sid(1));
    cluster.await_serving();
    assert!(has(&cluster, 2, "/late"));
    cluster.run_for(LONG);
    cluster.stop(sid(1));
    assert_eq!(serving(&mut cluster, &[2, 3]), [2, 3], "it votes again");
}

#[test]
fn saved_record_of_acknowledgements_exposes_an_older_image_after_a_restart_of_all() {
    let mut cluster = Cluster::running(3);
    let image = cluster.image(sid(2));
    create(&mut cluster, 1, "/a");
    let record = cluster.peer(sid(3)).acknowledged().unwrap();
    stop(&mut cluster, &[1, 2, 3]);
    cluster.set_disk(sid(2), image);
    block_on(cluster.disk(sid(3)).save_acknowledged(record)).unwrap();
    start(&mut cluster, &[2, 3]);
    assert_eq!(serving(&mut cluster, &[2, 3]), [0; 0]);
    assert!(cluster.events.iter().any(|(_, event)| matches!(event, PeerEvent::PeerLostWrites { .. })));
}

#[test]
fn voter_that_has_promised_an_epoch_from_its_clock_can_join_a_leader_that_has_not() {
    let mut cluster = Cluster::new(3);
    cluster.clock_offset = Duration::from_secs(5 * 365 * 24 * 60 * 60);
    let mut cluster = cluster.run();
    cluster.stop(sid(1));
    let promise = vec![LogOp::AcceptedEpoch(epoch_by_clock(cluster.clock().wall))];
    block_on(cluster.disk(sid(1)).write(WriteBatch { ops: promise })).unwrap();
    cluster.start(sid(1));
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [1, 2, 3]);
}

/// Returns three servers whose disks are empty, and which cannot know whether they ever had data.
fn three_empty() -> Cluster {
    let mut cluster = Cluster::new(3).tuned(|config| config.set_founds_when_all_are_new(true));
    for server in 1..=3 {
        cluster.replace_disk(sid(server));
    }
    cluster
}

#[test]
fn empty_servers_found_once_all_voters_run() {
    let mut cluster = three_empty();
    start(&mut cluster, &[1, 2]);
    assert!(serving(&mut cluster, &[1, 2]).is_empty());
    start(&mut cluster, &[3]);
    assert_eq!(serving(&mut cluster, &[1, 2, 3]), [1, 2, 3]);
}

#[test]
fn empty_servers_do_not_found_again_while_one_voter_has_data_or_is_down() {
    let mut cluster = three_empty();
    start(&mut cluster, &[1, 2, 3]);
    cluster.await_serving();
    create(&mut cluster, 1, "/kept");
    stop(&mut cluster, &[1, 2, 3]);
    for server in [2, 3] {
        cluster.replace_disk(sid(server));
    }
    start(&mut cluster, &[2, 3]);
    assert!(serving(&mut cluster, &[2, 3]).is_empty());
    start(&mut cluster, &[1]);
    assert!(serving(&mut cluster, &[1, 2, 3]).is_empty());
}

#[test]
fn wiped_voter_of_five_does_not_help_two_outdated_voters_to_lead() {
    let mut cluster = five_empty();
    start(&mut cluster, &[1, 2, 3]);
    cluster.await_serving();
    create(&mut cluster, 3, "/a");
    stop(&mut cluster, &[1, 2]);
    start(&mut cluster, &[4, 5]);
    assert_eq!(serving(&mut cluster, &[3, 4, 5]), [0; 0], "1 and 2 could not tell a wiped 4 from a new one");
    stop(&mut cluster, &[3, 4, 5]);
    cluster.replace_disk(sid(4));
    start(&mut cluster, &[1, 2, 4]);
    assert_eq!(serving(&mut cluster, &[1, 2, 4]), [0; 0]);
    start(&mut cluster, &[3, 5]);
    cluster.await_serving();
    assert!(has(&cluster, 4, "/a"));
}

#[test]
fn empty_voters_wait_for_a_silent_observer_and_name_it() {
    for voters in [1, 3] {
        let ids = Vec::from_iter(1..=voters);
        let observer = voters + 1;
        let members = Ensemble::majority(sids(&ids)).with_observers([sid(observer)]);
        let mut cluster = Cluster::of(members).tuned(|config| config.set_founds_when_all_are_new(true));
        for server in 1..=observer {
            cluster.replace_disk(sid(server));
        }
        start(&mut cluster, &ids);
        assert_eq!(serving(&mut cluster, &ids), [0; 0]);
        let reason = cluster.peer(sid(1)).why_not_serving(cluster.clock()).unwrap().to_string();
        assert!(reason.contains(&format!("so start server {observer}")), "{reason}");
        start(&mut cluster, &[observer]);
        assert_eq!(serving(&mut cluster, &ids), ids);
    }
}

#[test]
fn single_empty_voter_founds_at_once() {
    let mut cluster = Cluster::new(1).tuned(|config| config.set_founds_when_all_are_new(true));
    cluster.replace_disk(sid(1));
    start(&mut cluster, &[1]);
    assert_eq!(serving(&mut cluster, &[1]), [1]);
}

#[test]
fn empty_server_follows_a_founder_that_was_interrupted_before_it_learned_of_its_success() {
    let mut cluster = Cluster::new(3);
    for (server, previous) in [(1, None), (3, Some(VoterList::default()))] {
        let ensemble = Some(EnsembleId::draw(None, 7));
        let membership = Membership { ensemble, voters: list(&[1, 2, 3]), previous, ..Membership::default() };
        let epoch = Epoch::new(1);
        let ops =
            vec![LogOp::AcceptedEpoch(epoch), LogOp::Membership(membership), LogOp::CurrentEpoch(epoch)];
        // Server 1 knows that the ensemble exists, but its data may be damaged, so it does not vote.
        if server == 1 {
            cluster.replace_disk(sid(server));
        }
        block_on(cluster.disk(sid(server)).write(WriteBatch { ops })).unwrap();
    }
    start(&mut cluster, &[1, 2, 3]);
    cluster.await_serving();
}
