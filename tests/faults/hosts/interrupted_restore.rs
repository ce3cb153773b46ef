//! A founder that crashes at any moment of `found_from` completes the restore at its next start.

use std::future::ready;
use std::sync::Arc;

use quorate::peer::{Limits, Timing};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty};
use quorate_sim::World;
use quorate_sim::disk::{DiskFault, SimDisk};

use super::support::{Replica, check, seconds};

const FILE: &str = "old.backup";
const NODES: usize = 30;

/// Returns a backup with entries. Before those, it has a snapshot if `snapshot_every` is small.
async fn backup(world: &World, snapshot_every: u64) -> Vec<u8> {
    let old = Replica::with(world, "old.old", move |builder| {
        builder.voters(1).limits(Limits { snapshot_every, ..Limits::default() })
    });
    let client = old.client().await;
    for number in 0..NODES {
        client.create(format!("/app/{number}"), "").with_parents().await.unwrap();
    }
    old.take(|server| async move { (None, server.node().backup().await.unwrap().save(FILE).await.unwrap()) })
        .await;
    old.host.disk(".").contents(FILE).unwrap()
}

/// Starts a founder, and returns it with the disk of its storage.
fn founder(world: &World, name: &str, has_own_storage: bool) -> (Replica, SimDisk) {
    let own_disk = SimDisk::new();
    let files = Arc::new(own_disk.clone());
    let replica = Replica::with(world, name, move |builder| {
        let timing = Timing { session_max: seconds(2), ..Timing::default() };
        let (builder, files) = (builder.voters(1).timing(timing).found_from(FILE), Arc::clone(&files));
        let open = move |cluster, server| {
            let usual = FileStorageOptions::new(cluster, server, IfEmpty::SyncBeforeVoting);
            ready(FileStorage::open_inline(
                files.clone(),
                FileStorageOptions { preallocate: 512, reserve: 0, ..usual },
            ))
        };
        if has_own_storage { builder.open_storage(open) } else { builder }
    });
    let disk = if has_own_storage { own_disk } else { replica.host.disk("data") };
    (replica, disk)
}

fn crash_at_each_operation(has_own_storage: bool) {
    for snapshot_every in [20, 1_000] {
        check(0..1, async |world: World| {
            let backup = backup(&world, snapshot_every).await;
            for operation in 1.. {
                let (replica, disk) = founder(&world, &format!("new.new-{operation}"), has_own_storage);
                replica.host.disk(".").put_file(FILE, &backup);
                disk.fail_at(operation, DiskFault::CrashBefore);
                if world.timeout(seconds(10), replica.host.exited()).await.is_none() {
                    // This operation comes after the start.
                    assert!(operation > 10);
                    return;
                }
                disk.kill();
                replica.host.restart();
                let nodes = async { replica.client().await.children("/app").await.unwrap().names.len() };
                assert_eq!(
                    world.timeout(seconds(30), nodes).await,
                    Some(NODES),
                    "after a crash at operation {operation}"
                );
                replica.host.crash();
            }
        });
    }
}

#[test]
fn restore_into_files_continues() {
    crash_at_each_operation(false);
}

#[test]
fn restore_into_an_own_storage_continues() {
    crash_at_each_operation(true);
}
