//! Tests of the storage's contents after a clean shutdown.

use super::*;

#[test]
fn shutdown_records_that_the_last_write_is_committed() {
    let mut world = World::new(config());
    let mut connection = world.connect();
    world.send(&mut connection, 1, create("/a"));
    let committed = world.pool.run_until(world.node.status()).unwrap().committed;
    world.node.shutdown();
    assert_eq!(world.end(), Some(Ok(())));
    let recovered = futures::executor::block_on(world.storage.recover()).unwrap();
    assert_eq!((recovered.committed, recovered.tip()), (committed, committed));
}
