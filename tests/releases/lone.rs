//! Opens the directory of a lone server, with its file `acknowledged`.
//!
//! `QUORATE_WRITE_RELEASE=COMMIT` adds the directory of this release.

use std::assert_matches;
use std::path::Path;
use std::time::Duration;

use quorate::peer::{Ensemble, Halt, Input, Output, Peer, PeerConfig, PeerError, StorageTask};
use quorate::storage::{FileStorage, Storage as _, perform};
use quorate::types::{Now, Recovered, Time, WallTime, Zxid};
use quorate::{Server, ServerId};

use super::place::{Place, fixtures, new_fixture};
use super::{CLUSTER, options};

const SUBNET: &str = "192.0.2";

async fn start(place: &Place) -> Server {
    place.builder(1).cluster(CLUSTER).members(1, [(1, place.address(1))]).start().await.unwrap()
}

/// Writes the fixture of this release.
async fn write(out: &Path) {
    let place = Place::new("new-lone", SUBNET);
    let server = start(&place).await;
    server.client().unwrap().put("/written", "alone").await.unwrap();
    // The server saves its record once a second.
    tokio::time::sleep(Duration::from_secs(3)).await;
    place.save(&[server], out);
}

/// Asserts that a peer concludes from the record in `dir` that an empty log has lost writes.
async fn assert_record_is_understood(dir: &Path) {
    let storage = FileStorage::open(dir, options(1)).unwrap();
    let recovered = storage.recover().await.unwrap();
    let records = perform(&storage, StorageTask::ReadRecords).await.unwrap();
    storage.close().await;

    let server = ServerId::new(1);
    let config = PeerConfig::new(CLUSTER, server, Ensemble::majority([server]), [1; 32]);
    let now = Now { time: Time::ZERO, wall: WallTime::default() };
    let without_log = Recovered {
        committed: Zxid::ZERO,
        snapshot: None,
        epoch_ends: Vec::new(),
        log: Vec::new(),
        ..recovered
    };
    let mut peer = Peer::new(config, without_log, now).unwrap();
    while peer.poll_output().is_some() {}
    peer.handle_input(now, Input::Stored(records));
    let output = peer.poll_output();
    assert_matches!(output, Some(Output::Halt(Halt::NotStarted(PeerError::WritesLost { .. }))));
}

#[tokio::test]
async fn lone_servers_keep_their_record_of_acknowledgements() {
    if let Some(out) = new_fixture("lone") {
        write(&out).await;
    }
    for fixture in fixtures("lone") {
        let place = Place::new("lone", SUBNET).with(&fixture);
        assert_record_is_understood(&place.dir.join("1")).await;
        let server = start(&place).await;
        assert_eq!(server.client().unwrap().get("/written").await.unwrap().bytes(), "alone");
        server.stop().await;
    }
}
