//! A start with so much data that it is verified and decoded on several threads.

use std::sync::Arc;

use futures::executor::block_on;
use futures::future::join3;
use tempfile::TempDir;

use super::support::*;
use quorate::client::{Client, ClientOptions};
use quorate::node::{Node, SystemClock};
use quorate::peer::{Ensemble, PeerConfig};
use quorate::storage::{FileStorage, FileStorageOptions};
use quorate::transport::Hub;

/// Starts a server, creates this many nodes of 100 kB, and stops it. Returns the number of all nodes, and the digest.
fn run(dir: &TempDir, snapshot_every: u64, nodes: u8) -> (u64, u64) {
    let options = FileStorageOptions { segment_len: 1 << 20, ..options() };
    let (cluster, server, clock) = (options.cluster, options.server, Arc::new(SystemClock::new().unwrap()));
    let mut config = PeerConfig::new(cluster, server, Ensemble::majority([server]), [nodes; 32]);
    config.limits.snapshot_every = snapshot_every;
    let (transport, storage) =
        (Hub::new(cluster).join(server), FileStorage::open(dir.path(), options).unwrap());
    let (node, driver) =
        Node::start(config.into(), Arc::new(transport), Arc::new(storage), clock.clone()).unwrap();
    let (client, client_driver) = Client::new([&node], clock, ClientOptions::new([1; 32])).unwrap();
    let work = async {
        // Until the server serves, it has applied its log only up to the stored commit point.
        client.connected().await.unwrap();
        for number in 0..nodes {
            client
                .create(format!("/{}/{number}", number % 7), vec![number; 100_000])
                .with_parents()
                .await
                .unwrap();
        }
        client.close().await.unwrap();
        let status = node.status().await.unwrap();
        node.shutdown();
        (status.znodes, status.digest)
    };
    let (state, end, ()) = block_on(join3(work, driver, client_driver));
    end.unwrap();
    state
}

#[test]
fn large_log_and_large_snapshot_give_the_state_before_the_restart() {
    for snapshot_every in [100_000, 20] {
        let dir = TempDir::new().unwrap();
        FileStorage::format(dir.path(), &options()).unwrap();
        let before = run(&dir, snapshot_every, 200);
        assert_eq!(run(&dir, snapshot_every, 0), before);
    }
}
