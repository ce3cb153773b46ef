//! Backups and clean stops of a server that answers writes before its own disk has them.

use futures::TryStreamExt as _;
use futures::lock::OwnedMutexGuard;

use super::*;

/// Returns a server that has answered two writes, and the zxid of the second. Its disk waits until the guard is dropped.
fn ahead_of_its_disk() -> (World, Zxid, OwnedMutexGuard<()>) {
    let pool = LocalPool::new();
    let clock = ManualClock::default();
    let hub = Hub::new(ClusterId::new(1));
    let servers = [1, 2, 3].map(ServerId::new);
    let [(node, end, transport, storage), others @ ..] = servers.map(|server| {
        let mut config =
            PeerConfig::new(hub.cluster(), server, Ensemble::majority(servers), [server.number() as u8; 32]);
        config.set_answers_before_local_sync(true);
        let transport = Arc::new(hub.join(server));
        let storage = FaultyStorage::default();
        let (node, driver) = Node::start(
            NodeConfig::new(config),
            Arc::clone(&transport) as _,
            Arc::new(storage.clone()),
            Arc::new(clock.clone()),
        )
        .unwrap();
        (node, pool.spawner().spawn_local_with_handle(driver).unwrap(), transport, storage)
    });
    pool.spawner().spawn_local(std::future::pending().map(move |()| drop(others))).unwrap();
    let mut world = World { pool, clock, node, end, transport, storage };
    world.settle();
    let mut connection = world.node.open(session_request()).unwrap();
    world.settle();
    let closed_gate = world.storage.gate.try_lock_owned().unwrap();
    for (tag, path) in [(1, "/in-the-first-batch"), (2, "/in-no-batch-yet")] {
        world.send(&mut connection, tag, create(path));
        world.run_for(5);
    }
    let [Delivery::Connected(_), Delivery::Reply(_), Delivery::Reply(last)] =
        &deliveries(&mut connection)[..]
    else {
        panic!("both writes must be answered");
    };
    (world, last.zxid, closed_gate)
}

#[test]
fn clean_stop_stores_every_answered_write() {
    let (mut world, answered, closed_gate) = ahead_of_its_disk();
    world.node.shutdown();
    assert_eq!(world.end(), None);
    drop(closed_gate);
    assert_eq!(world.end(), Some(Ok(())));
    let recovered = futures::executor::block_on(world.storage.recover()).unwrap();
    assert_eq!((recovered.committed, recovered.tip()), (answered, answered));
}

#[test]
fn backup_has_every_answered_write() {
    let (mut world, answered, closed_gate) = ahead_of_its_disk();
    let node = world.node.clone();
    let backup = async move {
        let backup = node.backup().await.unwrap();
        let zxid = backup.facts().zxid;
        backup.try_collect::<Vec<_>>().await.map(|_| zxid)
    };
    let backup = world.pool.spawner().spawn_local_with_handle(backup).unwrap();
    world.pool.run_until_stalled();
    drop(closed_gate);
    world.settle();
    assert_eq!(backup.now_or_never().unwrap().unwrap(), answered);
}
