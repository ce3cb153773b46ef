//! Each mistake of an operator, in a world without other faults. Random worlds only check that nothing bad happens. These
//! tests also check that the ensemble serves afterwards, and that the exemptions apply only where they must.

use std::assert_matches;
use std::time::Duration;

use quorate::peer::Status;
use quorate::types::{ServerId, Zxid};

use crate::checks::ServerEvent;
use crate::{CoveragePoint, Failure, Fault, Recipe, SimServer, Swarm, World, WorldConfig, check};

const SECOND: Duration = Duration::from_secs(1);
const ALL: [ServerId; 3] = [ServerId::new(1), ServerId::new(2), ServerId::new(3)];

/// Runs a test while two clients compete for a lock, and others write at each server. `/kept` exists from the start.
fn run(test: impl AsyncFn(&World)) {
    check(0..2, async |world: World| {
        for process in 0..2 {
            world.apply(Fault::Contend(process, Recipe::Lock, 60 * SECOND));
        }
        world.write_at_each_server(world.now() + 60 * SECOND);
        world.client().create("/kept", "").await.unwrap();
        world.sleep(SECOND).await;
        test(&world).await;
    });
}

/// Applies the faults, starts all servers, and waits.
async fn restart_after(world: &World, faults: impl IntoIterator<Item = Fault>) {
    for fault in faults {
        world.apply(fault);
    }
    for server in world.servers().iter() {
        server.restart();
    }
    world.sleep(5 * SECOND).await;
}

async fn back_up(world: &World) {
    world.apply(Fault::Backup(ALL[0]));
    world.sleep(SECOND).await;
}

/// Checks that all servers have `/kept`, that this many ensembles have served, and that no exemption was needed.
async fn assert_serves(world: &World, ensembles: usize) {
    for server in ALL {
        let client = world.process().client_of(&[server], world.client_options());
        let found = world.timeout(5 * SECOND, async { client.exists("/kept").linearizable().await }).await;
        assert_matches!(found, Some(Ok(Some(_))), "S{server}: {found:?}");
    }
    assert_eq!(world.inner().ensembles.count(), ensembles);
    assert!(!world.inner().checker().has_forked() && world.hits(CoveragePoint::FoundedUnaware) == 0);
}

#[test]
fn server_that_has_lost_its_list_founds_nothing() {
    run(async |world| {
        restart_after(world, [Fault::Standalone(ALL[0]), Fault::LoseList(ALL[1])]).await;
        assert!(world.hits(CoveragePoint::StandaloneRefused) > 0);
        restart_after(world, ALL.map(Fault::RestoreList)).await;
        assert_serves(world, 1).await;
    });
}

#[test]
fn restores_of_one_backup_form_one_ensemble() {
    let restore = |server| Fault::Restore(server, ALL[0], 0);
    for others in [restore, Fault::Format, Fault::WipeDisk] {
        run(async |world| {
            back_up(world).await;
            restart_after(world, [restore(ALL[0]), others(ALL[1]), others(ALL[2])]).await;
            assert_serves(world, 2).await;
        });
    }
}

#[test]
fn second_restore_with_a_minimum_epoch_keeps_tokens_growing() {
    run(async |world| {
        back_up(world).await;
        for min_epoch in [0, 1 << 22] {
            restart_after(world, ALL.map(|server| Fault::Restore(server, ALL[0], min_epoch))).await;
        }
        assert_serves(world, 3).await;
        assert!(world.leader().await.status().unwrap().epoch.number() >= 1 << 22);
    });
}

#[test]
fn recovered_survivor_serves_with_emptied_servers() {
    run(async |world| {
        restart_after(world, [Fault::Format(ALL[0]), Fault::Recover(ALL[1], 0), Fault::Format(ALL[2])]).await;
        assert_serves(world, 2).await;
    });
}

#[test]
fn removed_and_emptied_servers_found_nothing_while_they_reach_data() {
    run(async |world| {
        world.apply(Fault::RemoveMembers(0b1100));
        world.sleep(2 * SECOND).await;
        assert_eq!(world.server(1).status().unwrap().members.voters().len(), 1);
        restart_after(world, [Fault::Format(ALL[1]), Fault::Format(ALL[2])]).await;
        assert_eq!(world.inner().ensembles.count(), 1);
    });
}

#[test]
fn emptied_majority_that_reaches_no_data_is_exempt() {
    run(async |world| {
        world.server(1).isolate();
        restart_after(world, [Fault::Format(ALL[1]), Fault::Format(ALL[2])]).await;
        assert_eq!((world.inner().ensembles.count(), world.hits(CoveragePoint::FoundedUnaware)), (2, 1));
    });
}

#[test]
fn older_image_forks_the_history_only_while_the_newer_copy_is_out_of_reach() {
    for is_out_of_reach in [false, true] {
        run(async |world| {
            world.server(3).crash();
            world.apply(Fault::CopyDirectory(ALL[1]));
            world.sleep(3 * SECOND).await;
            if is_out_of_reach {
                world.server(1).isolate();
            }
            restart_after(world, [Fault::RestoreDirectory(ALL[1])]).await;
            assert_eq!(world.inner().checker().has_forked(), is_out_of_reach);
        });
    }
}

/// Returns whether a fork is excused after `history`. Its sign is a server that has a state which was never committed.
fn is_fork_excused(voters: u64, history: impl AsyncFn(&World)) -> bool {
    let world = World::with(1, WorldConfig { voters, ..WorldConfig::default() });
    let ran = world.run(async {
        world.client().create("/kept", "").await.unwrap();
        history(&world).await;
        let status = Status { applied: Zxid::MAX, ..world.leader().await.status().unwrap() };
        world.inner().checker().handle_event(world.now(), status.server, &ServerEvent::Status(&status));
    });
    assert_eq!(world.hits(CoveragePoint::HistoryForks), u64::from(ran.is_ok()), "{ran:?}");
    world.end();
    ran.is_ok()
}

/// Saves an image of `server`, and puts it back after another write.
async fn go_back(world: &World, server: &SimServer) {
    world.apply(Fault::CopyDirectory(server.id()));
    world.client().put("/kept", "").await.unwrap();
    world.sleep(SECOND).await;
    world.apply(Fault::RestoreDirectory(server.id()));
}

#[test]
fn older_image_outside_the_quorum_excuses_nothing() {
    assert!(!is_fork_excused(5, async |world| {
        let leader = world.leader().await.id();
        let follower = world.servers().into_iter().find(|server| server.id() != leader).unwrap();
        go_back(world, &follower).await;
        follower.isolate();
        follower.restart();
        world.sleep(SECOND / 2).await;
        let client = world.process().client_of(&[leader], world.client_options());
        for _ in 0..20 {
            client.put("/kept", "").await.unwrap();
        }
    }));
}

#[test]
fn excuse_for_an_election_ends_if_it_has_lost_nothing() {
    assert!(!is_fork_excused(3, async |world| {
        let leader = world.leader().await;
        let followers: Vec<_> =
            world.servers().into_iter().filter(|server| server.id() != leader.id()).collect();
        let client = world.process().client_of(&[leader.id()], world.client_options());
        client.connected().await.unwrap();
        world.sleep(SECOND).await;
        world.apply(Fault::CopyDirectory(followers[0].id()));
        // The newest copy is out of reach, but its last entry is not committed.
        leader.isolate();
        assert!(world.timeout(SECOND / 10, async { client.put("/kept", "").await }).await.is_none());
        leader.crash();
        world.apply(Fault::RestoreDirectory(followers[0].id()));
        followers[0].restart();
        world.sleep(5 * SECOND).await;
    }));
}

#[test]
fn emptied_single_voter_forks_the_history_before_its_first_write() {
    let world = World::with(1, WorldConfig { voters: 1, ..WorldConfig::default() });
    let ran = world.run(async {
        world.client().create("/kept", "").await.unwrap();
        for process in world.processes().iter() {
            process.kill();
        }
        restart_after(&world, [Fault::Format(ALL[0])]).await;
    });
    assert_eq!((ran, world.hits(CoveragePoint::HistoryForks)), (Ok(()), 1));
    world.end();
}

#[test]
fn restore_does_not_excuse_a_failure_that_needs_no_history() {
    let world = World::new(1);
    world.inner().checker().end_history();
    world.inner().checker().fail(Failure::Misused("planted".to_owned()));
    assert_eq!(world.run_for(SECOND), Err(Failure::Misused("planted".to_owned())));
    world.end();
}

#[test]
fn random_worlds_make_each_mistake_on_several_servers() {
    let plans: Vec<_> = (0..400).map(|seed| Swarm::default().case(seed).plan).collect();
    for name in ["lose_list", "standalone", "format", "restore", "recover", "contend"] {
        let count = |faults: &[(_, Fault)]| faults.iter().filter(|(_, fault)| fault.name() == name).count();
        assert!(plans.iter().any(|plan| count(&plan.faults) > 2), "{name}");
    }
}
