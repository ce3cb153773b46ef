//! `end_previous_session`: a start ends an earlier session only if its process has certainly ended.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::client::ClientError;
use quorate::storage::fs::FileSystem as _;
use quorate::{Client, Server};
use quorate_sim::World;
use quorate_sim::disk::{DiskFault, OperationKind, SimDisk};

use super::support::{Replica, check, seconds};

/// Starts the only server of an ensemble, with the option.
fn start(world: &World) -> Replica {
    Replica::with(world, "app-0.app", |builder| builder.voters(1).end_previous_session(true))
}

/// Creates an ephemeral node in a session of `coordinate`. The returned client outlives that call.
async fn hold_at(server: &Server) -> Client {
    let (sender, mut clients) = tokio::sync::mpsc::unbounded_channel();
    let sender = &sender;
    let work = move |client: Client| async move {
        client.create("/held", "").ephemeral().await?;
        sender.send(client).unwrap();
        pending::<Result<(), ClientError>>().await
    };
    tokio::select! {
        biased;
        ended = server.coordinate(work) => unreachable!("{ended:?}"),
        client = clients.recv() => client.unwrap(),
    }
}

async fn hold(replica: &Replica) -> Client {
    replica
        .take(|server| async {
            let client = hold_at(&server).await;
            (Some(server), client)
        })
        .await
}

async fn is_held_after_restart(world: &World, replica: &Replica) -> bool {
    replica.host.restart();
    let client = replica.client().await;
    client.connected().await.unwrap();
    world.sleep(seconds(2)).await;
    client.exists("/held").await.unwrap().is_some()
}

fn session_files(replica: &Replica) -> Vec<String> {
    replica.files().into_iter().filter(|name| name.starts_with("session-")).collect()
}

#[test]
fn restart_ends_the_session_only_if_both_processes_have_the_option() {
    for (before, after) in [(true, true), (true, false), (false, true)] {
        check(0..1, async |world: World| {
            let option = Arc::new(AtomicBool::new(before));
            let setting = Arc::clone(&option);
            let replica = Replica::with(&world, "app-0.app", move |builder| {
                let builder = builder.voters(1);
                if setting.load(Ordering::Relaxed) { builder.end_previous_session(true) } else { builder }
            });
            let _client = hold(&replica).await;
            option.store(after, Ordering::Relaxed);
            assert_eq!(is_held_after_restart(&world, &replica).await, !(before && after));
            assert_eq!(session_files(&replica).is_empty(), after);
        });
    }
}

#[test]
fn start_that_crashes_without_a_quorum_leaves_the_session_to_the_next_one() {
    check(0..1, async |world: World| {
        let [replica, ..] = &["app-0.app", "app-1.app", "app-2.app"]
            .map(|name| Replica::with(&world, name, |builder| builder.end_previous_session(true)));
        let _client = hold(replica).await;
        replica.host.isolate();
        replica.host.restart();
        world.sleep(seconds(1)).await;
        replica.host.rejoin();
        assert!(!is_held_after_restart(&world, replica).await);
    });
}

#[test]
fn damaged_or_copied_file_ends_no_session_and_is_removed() {
    let changes: [fn(&SimDisk, &str); 6] = [
        |disk, name| disk.put_file(name, &disk.contents(name).unwrap()),
        |disk, name| assert!(disk.flip_bit(name, 0, 0)),
        |disk, name| assert!(disk.flip_bit(name, 16, 0)),
        |disk, name| disk.open(name).unwrap().set_len(0).unwrap(),
        |disk, name| disk.open(name).unwrap().set_len(1_000).unwrap(),
        |disk, name| disk.rename(name, "session-0000000000000000").unwrap(),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        check(0..1, async |world: World| {
            let replica = start(&world);
            let _client = hold(&replica).await;
            replica.host.crash();
            let disk = replica.host.disk("data");
            change(&disk, &session_files(&replica)[0]);
            disk.put_file("session-1", b"a file of the host");
            assert!(is_held_after_restart(&world, &replica).await, "change {index}");
            assert_eq!(session_files(&replica), ["session-1"], "change {index}");
        });
    }
}

#[test]
fn file_from_before_a_reboot_ends_no_session() {
    check(0..1, async |world: World| {
        let replica = start(&world);
        let _client = hold(&replica).await;
        let disk = replica.host.disk("data");
        disk.open(&session_files(&replica)[0]).unwrap().sync_data().unwrap();
        disk.sync_dir().unwrap();
        replica.host.power_loss();
        assert!(is_held_after_restart(&world, &replica).await);
    });
}

#[test]
fn second_server_of_a_living_process_ends_no_session() {
    for (pause, removal_fails) in [(0, false), (1, false), (1, true)] {
        check(0..1, async |world: World| {
            let replica = start(&world);
            let _client = hold(&replica).await;
            let disk = replica.host.disk("data");
            let restart = async move |server: Server| {
                server.stop().await;
                if removal_fails {
                    disk.fail_next(&[OperationKind::Metadata], DiskFault::Error);
                }
                tokio::time::sleep(seconds(pause)).await;
                let builder = Server::builder("data").address("app-0.app:7100").seeds(["app:7100"]).voters(1);
                (Some(builder.secret([7; 32]).end_previous_session(true).start().await.unwrap()), ())
            };
            replica.take(restart).await;
            world.sleep(seconds(3)).await;
            assert!(replica.client().await.exists("/held").await.unwrap().is_some());
        });
    }
}

#[test]
fn dropped_client_closes_its_session_and_removes_its_file() {
    check(0..1, async |world: World| {
        let replica = start(&world);
        let client = hold(&replica).await;
        assert_eq!(session_files(&replica).len(), 1);
        drop(client);
        world.sleep(seconds(1)).await;
        assert!(session_files(&replica).is_empty());
        assert!(replica.client().await.exists("/held").await.unwrap().is_none());
    });
}
