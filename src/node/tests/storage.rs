//! Tests of how a server handles storage failures.

use super::*;

#[test]
fn failed_storage_stops_the_server_with_the_cause() {
    let mut config = config();
    // All connections are in use when the server stops. `open` must still fail with `Stopped`, not `Full`.
    config.connections = 1;
    let mut world = World::new(config);
    let mut connection = world.connect();
    world.storage.broken.store(true, Ordering::Relaxed);
    world.send(&mut connection, 1, create("/a"));
    assert_eq!(world.end(), Some(Err(NodeError::Storage(disk_full()))));
    assert_eq!(deliveries(&mut connection), [Delivery::Closed(CloseReason::NotServing)]);
    let node = world.node.clone();
    assert_eq!(world.pool.run_until(async move { node.status().await }), Err(NodeStopped));
    let request = SessionRequest {
        resume: None,
        timeout_millis: 1,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    };
    assert_eq!(world.node.open(request).unwrap_err(), OpenError::Stopped);
}

#[test]
fn hung_storage_stops_the_server_after_the_timeout() {
    for is_shutting_down in [false, true] {
        let mut config = config();
        config.storage_timeout = Duration::from_secs(3);
        let mut world = World::new(config);
        let mut connection = world.connect();
        world.storage.hung.store(true, Ordering::Relaxed);
        world.send(&mut connection, 1, create("/a"));
        if is_shutting_down {
            world.node.shutdown();
        }
        world.settle();
        assert_eq!(world.end(), None);
        world.settle();
        let hung = StorageError::Hung {
            operation: "writing the log in the storage".to_owned(),
            after: Duration::from_secs(3),
        };
        assert_eq!(world.end(), Some(Err(NodeError::Storage(hung))));
        assert_eq!(deliveries(&mut connection), [Delivery::Closed(CloseReason::NotServing)]);
    }
}

#[test]
fn snapshot_is_tried_again_after_a_lack_of_file_descriptors() {
    let mut config = config();
    config.peer.limits.snapshot_every = 20;
    let mut world = World::new(config);
    let mut connection = world.connect();
    for lacks_descriptors in [true, false] {
        world.storage.lacks_descriptors.store(lacks_descriptors, Ordering::Relaxed);
        for tag in 0..50 {
            world.send(&mut connection, tag, create(&format!("/{lacks_descriptors}-{tag}")));
        }
        world.settle();
        assert_eq!(world.end(), None);
        let recovered = futures::executor::block_on(world.storage.recover()).unwrap();
        assert_eq!(recovered.snapshot.is_none(), lacks_descriptors);
    }
}
