use std::assert_matches;

use futures::executor::block_on;

use super::*;

use crate::backup::Survivor;
use crate::peer::PeerEvent;
use crate::storage::MemoryStorage;
use crate::types::VoterList;

#[test]
fn one_of_three_servers_continues_with_everything_and_refuses_the_old_members() {
    let dir = TempDir::new();
    let servers = Servers::new();
    let all = [1, 2, 3];
    FileStorage::format(dir.path("1"), &options(1)).unwrap();
    let first = servers.start(1, &all, open(dir.path("1"), 1));
    let lost = [MemoryStorage::new(), MemoryStorage::new()];
    let [second, third] = [2, 3].map(|server| servers.start(server, &all, lost[server as usize - 2].clone()));
    let client = servers.client(&first);
    block_on(async {
        for number in 0..20 {
            client.create(format!("/{number}"), "x").await.unwrap();
        }
        third.until(|status| status.serving).await.unwrap();
        for server in [third, second, first] {
            server.stop().await;
        }
    });

    let before = contents(&dir.path("1"));
    let survivor = Survivor::open(dir.files("1"), &options(1)).unwrap();
    assert_eq!((survivor.last(), survivor.damage()), (client.last_seen(), None));
    let [one, two, three] = all.map(ServerId::new);
    let alone = without_wait().voters(VoterList::equal([one]));
    let refusal = survivor.recover_with(dir.files("new"), &alone.clone().lost([two]));
    assert_eq!(refusal, Err(BackupError::OmittedVoters(vec![three])));
    survivor.recover_with(dir.files("new"), &alone.lost([two, three])).unwrap();
    drop(survivor);
    assert_eq!(contents(&dir.path("1")), before);

    let first = servers.start(1, &all, open(dir.path("new"), 1));
    let client = servers.client(&first);
    block_on(async {
        for number in 0..20 {
            assert_eq!(client.get(format!("/{number}")).await.unwrap().bytes(), "x");
        }
        let mut events = first.events();
        let second = servers.start(2, &all, lost[0].clone());
        while !matches!(events.next().await, Some(PeerEvent::OtherEnsemble { .. })) {}
        client.create("/after", "").await.unwrap();
        assert!(!second.status().await.unwrap().serving);
        // Two old members are a quorum of the old ensemble, but they cannot change the new one.
        let third = servers.start(3, &all, lost[1].clone());
        servers.client(&third).create("/old", "").await.unwrap();
        assert!(client.exists("/old").linearizable().await.unwrap().is_none());
        assert!(client.exists("/after").await.unwrap().is_some());
        for server in [third, second, first] {
            server.stop().await;
        }
    });
}

#[test]
fn record_of_acknowledgements_is_on_disk_after_a_stop_and_ignored_if_damaged() {
    let dir = TempDir::new();
    let servers = Servers::new();
    let all = [1, 2];
    FileStorage::format(dir.path("1"), &options(1)).unwrap();
    let nodes =
        [servers.start(1, &all, open(dir.path("1"), 1)), servers.start(2, &all, MemoryStorage::new())];
    let client = servers.client(&nodes[0]);
    block_on(async {
        let empty = crate::codec::encode_frame(&bytes::Bytes::new()).unwrap();
        while fs::read(dir.path("1/acknowledged")).unwrap_or_default().len() <= empty.len() {
            client.create("/n-", "").sequential().await.unwrap();
        }
        for node in nodes {
            node.stop().await;
        }
        assert!(open(dir.path("1"), 1).acknowledged().await.is_some_and(|record| !record.is_empty()));
        fs::write(dir.path("1/acknowledged"), "something else").unwrap();
        let storage = open(dir.path("1"), 1);
        storage.recover().await.unwrap();
        assert_eq!(storage.acknowledged().await, Some(bytes::Bytes::new()));
    });
}

#[test]
fn damaged_directory_is_recovered_up_to_the_damage_and_not_changed() {
    let dir = TempDir::new();
    let servers = Servers::new();
    FileStorage::format(dir.path("1"), &options(1)).unwrap();
    let node = servers.start(1, &[1], open(dir.path("1"), 1));
    let client = servers.client(&node);
    let middle = block_on(async {
        client.create("/a", "x").await.unwrap();
        let middle = client.create("/damaged", "here").await.unwrap().stat.czxid;
        client.create("/b", "x").await.unwrap();
        node.stop().await;
        middle
    });
    let log = dir.path("1/log-0000000000000001");
    let mut bytes = fs::read(&log).unwrap();
    let at = bytes.windows(8).position(|bytes| bytes == b"/damaged").unwrap();
    bytes[at] ^= 1;
    fs::write(&log, bytes).unwrap();
    fs::write(dir.path("1/conflict"), "the quorum has another history").unwrap();

    let before = contents(&dir.path("1"));
    let survivor = Survivor::open(dir.files("1"), &options(1)).unwrap();
    assert_eq!(survivor.last().next(), Some(middle));
    assert!(survivor.damage().unwrap().contains("log-0000000000000001"));
    survivor.recover_with(dir.files("new"), &without_wait()).unwrap();
    drop(survivor);
    assert_eq!(contents(&dir.path("1")), before);
    let node = servers.start(1, &[1], open(dir.path("new"), 1));
    let client = servers.client(&node);
    block_on(async {
        assert!(client.exists("/a").await.unwrap().is_some());
        assert!(client.exists("/damaged").await.unwrap().is_none());
        node.stop().await;
    });
}

#[test]
fn snapshot_is_recovered_if_the_log_is_lost() {
    let dir = TempDir::new();
    let servers = Servers::new();
    FileStorage::format(dir.path("1"), &options(1)).unwrap();
    let node = servers.start_with(1, &[1], open(dir.path("1"), 1), |config| {
        config.peer.limits.snapshot_every = 5;
    });
    let client = servers.client(&node);
    let saved = block_on(async {
        let mut events = node.events();
        client.create("/a", "x").await.unwrap();
        for _ in 0..5 {
            client.set("/a", "y").await.unwrap();
        }
        let saved = loop {
            if let Some(PeerEvent::SnapshotSaved { zxid, .. }) = events.next().await {
                break zxid;
            }
        };
        node.stop().await;
        saved
    });
    for name in ["control", "log-0000000000000001"] {
        fs::remove_file(dir.path("1").join(name)).unwrap();
    }
    let survivor = Survivor::open(dir.files("1"), &options(1)).unwrap();
    assert_eq!(survivor.last(), saved);
    assert!(survivor.damage().is_some());
    survivor.recover_with(dir.files("new"), &without_wait()).unwrap();
    let node = servers.start(1, &[1], open(dir.path("new"), 1));
    let client = servers.client(&node);
    block_on(async {
        assert!(client.exists("/a").await.unwrap().is_some());
        node.stop().await;
    });
}

#[test]
fn directory_in_use_or_without_data_is_refused() {
    let dir = TempDir::new();
    let error = Survivor::open(dir.files("empty"), &options(1)).unwrap_err();
    assert_matches!(error, BackupError::NoData(_));
    FileStorage::format(dir.path("1"), &options(1)).unwrap();
    let error = Survivor::open(dir.files("1"), &options(1)).unwrap_err();
    assert_matches!(error, BackupError::NoData(_));
    let _server = open(dir.path("1"), 1);
    let error = Survivor::open(dir.files("1"), &options(1)).unwrap_err();
    assert_matches!(error, BackupError::Storage(crate::storage::StorageError::Locked(_)));
}
