use std::assert_matches;

use futures::StreamExt as _;
use futures::executor::block_on;

use super::*;

use crate::backup::BackupFile;
use crate::client::ClientError;
use crate::peer::PeerEvent;
use crate::storage::MemoryStorage;
use crate::types::Epoch;

#[test]
fn restored_ensemble_has_the_state_and_none_of_the_old_sessions() {
    let dir = TempDir::new();
    let servers = Servers::new();
    let old = servers.start(1, &[1], MemoryStorage::new());
    let connector = old.connector();
    let [client, witness] = [(); 2].map(|()| {
        let options = ClientOptions::new([0; 32]);
        let (client, driver) = Client::new([connector.clone()], servers.clock.clone(), options).unwrap();
        servers.pool.spawn_ok(driver);
        client
    });
    let facts = block_on(async {
        client.create("/a", "old").await.unwrap();
        witness.sync().await.unwrap();
        client.create("/mine", "").ephemeral().await.unwrap();
        let facts = old.backup().await.unwrap().save(dir.path("backup")).await.unwrap();
        witness.set("/a", "new").await.unwrap();
        old.stop().await;
        facts
    });
    assert_eq!((facts.sessions, facts.cluster), (2, CLUSTER));

    assert_eq!(restore(dir.path("backup"), dir.files("1"), &options(1)).unwrap(), facts);
    let new = servers.start(1, &[1], open(dir.path("1"), 1));
    connector.set_node(&new);
    block_on(async {
        for old in [client, witness] {
            assert_eq!(old.get("/a").await.map(drop), Err(ClientError::OtherHistory));
        }
        let client = servers.client(&new);
        assert_eq!(client.get("/a").await.unwrap().bytes(), "old");
        assert_eq!(client.exists("/mine").await.unwrap(), None);
        assert!(client.create("/b", "").await.unwrap().stat.czxid > facts.zxid);
        new.stop().await;
    });
}

#[test]
fn other_servers_get_the_restored_data_and_then_vote() {
    let dir = TempDir::new();
    let servers = Servers::new();
    let old = servers.start(1, &[1], MemoryStorage::new());
    let client = servers.client(&old);
    block_on(async {
        client.create("/a", "x").await.unwrap();
        old.backup().await.unwrap().save(dir.path("backup")).await.unwrap();
        old.stop().await;
    });
    restore(dir.path("backup"), dir.files("1"), &options(1)).unwrap();

    let all = [1, 2, 3];
    let first = servers.start(1, &all, open(dir.path("1"), 1));
    let second = servers.start(2, &all, MemoryStorage::with_lost_data());
    let third = servers.start(3, &all, MemoryStorage::with_lost_data());
    block_on(async {
        for node in [&second, &third] {
            node.until(|status| status.serving).await.unwrap();
        }
        first.stop().await;
        assert_eq!(servers.client(&second).get("/a").await.unwrap().bytes(), "x");
        second.stop().await;
        third.stop().await;
    });
}

#[test]
fn restores_of_one_backup_form_one_ensemble_that_starts_at_the_lowest_epoch() {
    let dir = TempDir::new();
    let servers = Servers::new();
    let all = [1, 2, 3];
    let old = servers.start(1, &[1], MemoryStorage::new());
    block_on(async {
        servers.client(&old).create("/a", "x").await.unwrap();
        old.backup().await.unwrap().save(dir.path("backup")).await.unwrap();
        old.stop().await;
    });
    let restore_at = |server: u64, epoch| {
        let founding = without_wait().min_epoch(Epoch::new(epoch));
        restore_with(dir.path("backup"), dir.files(&server.to_string()), &options(server), &founding)
    };
    assert_eq!(restore_at(1, u32::MAX), Err(BackupError::MinEpoch(Epoch::new(u32::MAX))));
    let nodes = all.map(|server| {
        restore_at(server, 1_500_000_000).unwrap();
        servers.start(server, &all, open(dir.path(&server.to_string()), server))
    });
    block_on(async {
        let created = servers.client(&nodes[0]).create("/b", "").await.unwrap().stat.czxid;
        assert!(created.epoch() >= Epoch::new(1_500_000_000), "{created}");
        for node in &nodes {
            assert!(servers.client(node).exists("/b").linearizable().await.unwrap().is_some());
        }
        for node in nodes {
            node.stop().await;
        }
    });
}

#[test]
fn slow_backup_is_complete_although_the_server_purges_its_log() {
    let dir = TempDir::new();
    let servers = Servers::new();
    FileStorage::format(dir.path("1"), &options(1)).unwrap();
    let node = servers.start_with(1, &[1], open(dir.path("1"), 1), |config| {
        config.peer.limits.snapshot_every = 20;
    });
    let client = servers.client(&node);
    block_on(async {
        let mut events = node.events();
        let mut saved = async |count| {
            for number in 0..count {
                client.create("/n-", [0; 500]).sequential().await.unwrap();
                if number % 20 == 19 {
                    while !matches!(events.next().await, Some(PeerEvent::SnapshotSaved { .. })) {}
                }
            }
        };
        saved(60).await;
        let mut backup = node.backup().await.unwrap();
        let facts = backup.facts().clone();
        let status = node.status().await.unwrap();
        let mut file = BackupFile::create(dir.path("backup")).unwrap();
        file.write(&backup.next().await.unwrap().unwrap()).unwrap();
        saved(200).await;
        while let Some(bytes) = backup.next().await {
            file.write(&bytes.unwrap()).unwrap();
        }
        assert_eq!(file.finish().unwrap().0, facts);
        drop(backup);
        node.stop().await;

        restore(dir.path("backup"), dir.files("new"), &options(1)).unwrap();
        let new = servers.start(1, &[1], open(dir.path("new"), 1));
        let restored = new.until(|status| status.serving).await.unwrap();
        assert_eq!((restored.digest, restored.znodes), (status.digest, status.znodes));
        new.stop().await;
    });
}

#[test]
fn server_without_a_quorum_makes_no_backup() {
    let servers = Servers::new();
    let node = servers.start(1, &[1, 2], MemoryStorage::new());
    block_on(async {
        assert_eq!(node.backup().await.unwrap_err(), BackupError::NotServing);
        node.stop().await;
        assert_matches!(node.backup().await, Err(BackupError::Stopped(_)));
    });
}
