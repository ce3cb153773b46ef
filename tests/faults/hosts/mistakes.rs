//! Replicas with wrong settings or directories get an error that names the cause, and change nothing.

use std::assert_matches;

use futures::TryStreamExt as _;
use quorate::node::EmbedError;
use quorate::storage::StorageError;
use quorate::transport::tcp::Security;
use quorate::{Client, ErrorCode, ReplicaError, Server, StartError};
use quorate_sim::disk::DiskFault;
use quorate_sim::{Failure, World, WorldConfig, net};

use super::support::{Replica, check, seconds};

/// Starts an ensemble, and waits until it has settled. Returns a client.
async fn settled(world: &World, replicas: &[Replica]) -> Client {
    let client = replicas[0].client().await;
    client.put("/a", "x").await.unwrap();
    world.sleep(seconds(2)).await;
    client
}

/// Awaits `mistake`, and checks that the ensemble writes nothing because of it.
async fn assert_unchanged<T>(world: &World, client: &Client, mistake: impl Future<Output = T>) -> T {
    let before = client.put("/a", "").await.unwrap().mzxid;
    let result = mistake.await;
    world.sleep(seconds(2)).await;
    assert_eq!(client.put("/a", "").await.unwrap().mzxid.as_u64(), before.as_u64() + 1);
    result
}

#[test]
fn seeds_of_two_ensembles() {
    check(0..2, async |world: World| {
        let replicas = ["app-0.app", "other-0.other"]
            .map(|name| Replica::with(&world, name, |builder| builder.voters(1)));
        let client = settled(&world, &replicas).await;
        let new = Replica::with(&world, "app-1.app", |builder| builder.seeds(["app:7100", "other:7100"]));
        let error = assert_unchanged(&world, &client, new.error()).await;
        assert_matches!(error, StartError::Replica(ReplicaError::TwoEnsembles { .. }));
        assert!(new.files().is_empty());
    });
}

#[test]
fn founders_that_disagree_about_the_voters() {
    check(0..2, async |world: World| {
        let _waiting = Replica::start(&world, 0);
        world.sleep(seconds(1)).await;
        let other = Replica::with(&world, "app-1.app", |builder| builder.voters(2));
        let error = other.error().await;
        assert_matches!(error, StartError::Replica(ReplicaError::VotersDiffer { own: 2, other: 3, .. }));
        assert!(other.files().is_empty());
    });
}

#[test]
fn two_processes_with_one_address() {
    check(0..2, async |world: World| {
        let replicas = Replica::three(&world);
        let client = settled(&world, &replicas).await;
        let twin = Replica::with(&world, "app-3.app", |builder| builder.address("198.18.0.2:7100"));
        let error = assert_unchanged(&world, &client, twin.error()).await;
        assert_matches!(error, StartError::Replica(ReplicaError::AddressInUse(_)));
        assert!(twin.files().is_empty());
    });
}

/// Starts a host with a copy of the directory of `original`.
fn copy_of(world: &World, original: &Replica) -> Replica {
    let (copy, disk) = (Replica::start(world, 9), original.host.disk("data"));
    for name in disk.files().iter() {
        copy.host.disk("data").put_file(name, &disk.contents(name).unwrap());
    }
    copy
}

#[test]
fn copied_directory_while_both_run() {
    check(0..3, async |world: World| {
        let replicas = Replica::three(&world);
        let client = settled(&world, &replicas).await;
        let error =
            assert_unchanged(&world, &client, async { copy_of(&world, &replicas[1]).error().await }).await;
        assert_matches!(error, StartError::Replica(ReplicaError::Copied(_)));
    });
}

#[test]
fn copy_that_starts_behind_a_partition_stops_when_that_ends() {
    check(0..3, async |world: World| {
        let replicas = Replica::three(&world);
        let client = settled(&world, &replicas).await;
        let copy = copy_of(&world, &replicas[1]);
        copy.host.isolate();
        copy.id().await;
        copy.host.rejoin();
        let reason = copy.take(|server| async move { (None, server.stopped().await) }).await;
        assert_matches!(reason, quorate::StopReason::Replica(ReplicaError::Copied(_)));
        client.put("/a", "y").await.unwrap();
        assert_eq!(replicas[1].client().await.get("/a").linearizable().await.unwrap().bytes(), "y");
    });
}

#[test]
fn full_or_unwritable_directory() {
    check(0..1, async |world: World| {
        let (full, unwritable) = (Replica::start(&world, 0), Replica::start(&world, 1));
        full.host.disk("data").limit(Some(0));
        unwritable.host.disk("data").fail_next(&[quorate_sim::disk::OperationKind::Write], DiskFault::Error);
        assert_matches!(
            full.error().await,
            StartError::Embed(EmbedError::Storage(StorageError::Full { .. }))
        );
        assert_matches!(
            unwritable.error().await,
            StartError::Embed(EmbedError::Storage(StorageError::Io { .. }))
        );
        assert!(full.files().is_empty() && unwritable.files().is_empty());
    });
}

#[test]
fn wrong_secret_gets_nothing() {
    check(0..1, async |world: World| {
        let replicas = Replica::three(&world);
        let client = settled(&world, &replicas).await;
        let stranger =
            Replica::with(&world, "x.other", |builder| builder.seeds(["app:7100"]).secret([8; 32]));
        assert_unchanged(&world, &client, world.sleep(seconds(5))).await;
        assert_eq!(stranger.files(), ["replica"]);
    });
}

#[test]
fn nodes_that_decide_the_members_cannot_be_overwritten() {
    check(0..1, async |world: World| {
        let replicas = Replica::three(&world);
        let superuser = settled(&world, &replicas).await;
        assert!(superuser.put("/zookeeper/config", "").await.unwrap_err().is(ErrorCode::BadArguments));
        let client = replicas[0].client_as(Vec::new()).await;
        assert!(client.put("/zookeeper/replicas", "").await.unwrap_err().is(ErrorCode::NoAuth));
        assert!(client.delete("/zookeeper/replicas").await.unwrap_err().is(ErrorCode::NoAuth));
    });
}

#[test]
fn replica_whose_seeds_omit_the_data_founds_a_second_ensemble_unless_that_is_forbidden() {
    let run = |may_found, is_listed| {
        let world = World::with(1, WorldConfig::without_servers());
        let ran = world.run(async {
            let start = |name, may_found| {
                Replica::with(&world, name, move |builder| builder.voters(1).may_found(may_found))
            };
            let first = [start("app-0.app", true)];
            settled(&world, &first).await;
            if is_listed {
                first[0].host.isolate()
            } else {
                first[0].host.crash()
            }
            let _second = start("app-1.app", may_found);
            world.sleep(seconds(5)).await;
        });
        world.end();
        ran
    };
    assert_matches!(run(true, false), Err(Failure::Violated { invariant: "OneEnsemble", .. }));
    assert_eq!([run(false, false), run(true, true)], [Ok(()), Ok(())]);
}

/// Returns whether a single replica founds an ensemble, although its seeds also lead to `old.app`.
async fn founds_beside_old_app(world: &World) -> bool {
    let new = Replica::with(world, "app-0.app", |builder| builder.seeds(["old.app:7100"]).voters(1));
    world.timeout(seconds(20), new.id()).await.is_some()
}

#[test]
fn server_with_a_fixed_list_blocks_a_founding_with_the_same_secret_or_without_any() {
    check(0..2, async |world: World| {
        let has_secret = world.seed() == 0;
        let old = Replica::custom(&world, "old.app", move |_| {
            let builder = Server::builder("data").members(1, [(1, "old.app:7100")]);
            if has_secret {
                builder.secret([7; 32])
            } else {
                builder.security(Security::InsecureTrustedNetwork)
            }
        });
        old.ready(&world).await;
        assert!(!founds_beside_old_app(&world).await);
    });
}

#[test]
fn proxy_without_a_backend_blocks_a_founding_like_any_silent_seed() {
    check(0..2, async |world: World| {
        world.host("old.app", async |_| net::listen(7100)?.try_for_each(async |_closed| Ok(())).await);
        world.sleep(seconds(1)).await;
        assert!(!founds_beside_old_app(&world).await);
    });
}
