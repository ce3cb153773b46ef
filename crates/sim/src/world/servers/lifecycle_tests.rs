use std::assert_matches;

use quorate::storage::fs::FileSystem as _;

use super::*;
use crate::{Fault, SimServer};

/// Returns the outcome of a world in which `action` stops a server whose disk works.
fn outcome_of(action: impl AsyncFnOnce(&World, &SimServer)) -> Result<(), Failure> {
    let world = World::new(11);
    let server = world.server(1);
    let ran = world.run(async {
        world.leader().await;
        action(&world, &server).await;
        world.sleep(std::time::Duration::from_millis(10)).await;
        assert!(!server.is_running());
    });
    world.end();
    ran
}

#[track_caller]
fn expect_violation(outcome: Result<(), Failure>) {
    assert_matches!(outcome, Err(Failure::Violated { invariant: "NodeRuns", .. }));
}

#[test]
fn requested_shutdown_is_no_failure() {
    assert_eq!(outcome_of(async |_, server| server.node().unwrap().shutdown()), Ok(()));
}

#[test]
fn server_that_stops_without_a_disk_fault_is_reported() {
    expect_violation(outcome_of(async |world, server| world.network().close(server.id())));
}

#[test]
fn server_that_cannot_open_an_intact_disk_is_reported() {
    expect_violation(outcome_of(async |world, server| {
        server.crash();
        let disk = world.with_machine(server.id(), |machine| machine.disk.clone()).unwrap();
        let _other_process = disk.lock("lock").unwrap();
        server.restart();
    }));
}

#[test]
fn disk_repair_cancels_planned_power_loss_even_after_a_disk_fault() {
    let world = World::new(11);
    let server = world.server(1);
    let ran = world.run(async {
        world.leader().await;
        let disk = world.with_machine(server.id(), |machine| machine.disk.clone()).unwrap();
        // `Fault::PowerLoss` cuts the power either now or during a later disk operation. Repeat until it does the latter.
        loop {
            server.restart();
            disk.limit(Some(0));
            assert!(disk.create_new("too much").unwrap().write_at(0, b"a").is_err());
            disk.remove("too much").unwrap();
            world.apply(Fault::PowerLoss(server.id()));
            if server.is_running() {
                break;
            }
        }
        world.apply(Fault::RepairDisk(server.id()));
        world.sleep(std::time::Duration::from_millis(200)).await;
        assert!(server.is_running());
    });
    assert_eq!(ran, Ok(()));
    world.end();
}
