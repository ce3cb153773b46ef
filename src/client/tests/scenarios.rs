//! Scenarios that broke other systems. Each test runs a whole ensemble, and checks the outcome through a client.

use std::future::{Future as _, IntoFuture as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use futures::task::LocalSpawnExt as _;

use super::super::{Client, ClientOptions, SessionState, WatchItem};
use super::ensemble::World;

use crate::node::{Clock as _, Connector, NodeStopped};
use crate::types::{Acl, CreateMode, WatchEventKind, Write, Zxid};

#[test]
pub(super) fn scn_46_a_leader_whose_disk_fails_stops_at_once_and_another_takes_over() {
    let mut world = World::new(3);
    let leader = world.leader();
    let client = world.client((leader + 1) % 3, 16);
    let writer = client.clone();
    world.run(async move { writer.create("/n", "0").await }).unwrap();
    world.stores[leader].broken.store(true, Ordering::Relaxed);
    let writer = client.clone();
    let clock = world.clock.clone();
    let took = world.run(async move {
        let since = clock.now().time;
        writer.set("/n", "1").await.unwrap();
        clock.now().time.since(since)
    });
    // The old leader cannot commit, so it has stopped: its driver has ended and reported the cause.
    let node = world.slots[leader].node().unwrap();
    assert_eq!(world.run(async move { node.status().await.map(drop) }), Err(NodeStopped));
    assert_ne!(world.leader(), leader);
    assert!(took < Duration::from_secs(3), "{took:?}");
    // Once the disk has space again, the server can be restarted.
    world.stores[leader].broken.store(false, Ordering::Relaxed);
    world.start(leader);
    let reader = world.client(leader, 16);
    let value = world.run(async move { reader.get("/n").linearizable().await });
    assert_eq!(value.unwrap().text(), Ok("1"));
}

#[test]
pub(super) fn scn_57_a_megabyte_of_watches_moves_to_another_server() {
    let mut world = World::new(3);
    let leader = world.leader();
    let client = world.client((leader + 1) % 3, 256);
    let parent = format!("/{}", "w".repeat(500));
    let watcher = client.clone();
    let below = parent.clone();
    let watches = world.run(async move {
        watcher.create(below.as_str(), "").await.unwrap();
        let watch = |number| watcher.exists(format!("{below}/{}-{number}", "x".repeat(500))).watch();
        try_join_all((0..1_500).map(watch)).await.unwrap()
    });
    let mut states = client.states();
    world.crash((leader + 1) % 3);
    let writer = world.client(leader, 256);
    let events = world.run(async move {
        while states.next().await != Some(SessionState::Connected) {}
        for number in 0..1_500 {
            let path = format!("{parent}/{}-{number}", "x".repeat(500));
            writer.create(path, "").await.unwrap();
        }
        let events = join_all(watches.into_iter().map(|watched| watched.watch)).await;
        // Restoring so many watches must not cause the server to disconnect the client.
        assert!(futures::poll!(Box::pin(states.next())).is_pending());
        events
    });
    assert!(events.iter().all(|event| event.as_ref().unwrap().kind == WatchEventKind::Created));
}

#[test]
pub(super) fn dropped_watches_are_removed_at_the_server() {
    let mut world = World::new(1);
    let client = world.client(0, 16);
    let node = world.slots[0].node().unwrap();
    let status = world.run(async move {
        for job in 0..200 {
            drop(client.exists(format!("/job/{job}")).watch().await.unwrap());
        }
        client.sync().await.unwrap();
        node.status().await.unwrap()
    });
    assert_eq!(status.watches, 0);
}

#[test]
pub(super) fn client_with_a_large_window_respects_the_servers_limit() {
    let mut world = World::new(3);
    let client = world.client(0, 5_000);
    let writer = client.clone();
    let mut states = client.states();
    world.run(async move {
        writer.create("/n", "").await.unwrap();
        while states.next().await != Some(SessionState::Connected) {}
        let stats = try_join_all((0..3_000).map(|_| writer.set("/n", "x").into_future())).await.unwrap();
        assert!((1..).zip(stats).all(|(version, stat)| stat.version == version));
        // The server's request limit also applies to persistent watches. Request more watches than the server accepts at a time.
        let watches = (0..1_500).map(|number| writer.watch(format!("/w{number}")).into_future());
        let watches = try_join_all(watches).await.unwrap();
        assert!(
            futures::poll!(Box::pin(states.next())).is_pending(),
            "the connection was closed as overloaded"
        );
        drop(watches);
    });
}

#[test]
pub(super) fn scn_63_watch_never_repeats_or_silently_loses_an_event() {
    let mut world = World::new(3);
    let leader = world.leader();
    let watcher = world.client((leader + 1) % 3, 16);
    let writer = world.client(leader, 16);
    let first = watcher.clone();
    let creator = writer.clone();
    let mut stream = world.run(async move {
        creator.create("/w", "").await.unwrap();
        first.watch("/w").recursive().await.unwrap()
    });
    let mut expected = Vec::new();
    for round in 0..60 {
        // The watcher's server crashes and restarts with a gap in its history of events. Every 20 rounds, the same
        // happens to the next server.
        let server = (leader + 1 + round / 20) % 3;
        match round % 20 {
            5 => world.crash(server),
            15 => world.start(server),
            _ => {}
        }
        let writer = writer.clone();
        expected.push(world.run(async move { writer.set("/w", "x").await }).unwrap().mzxid);
    }
    let count = expected.len();
    let events = world.run(async move {
        let mut events = Vec::new();
        while events.len() < count {
            match stream.next().await {
                Some(WatchItem::Event(event)) => events.push(event.zxid),
                other => panic!("{other:?}"),
            }
        }
        events
    });
    assert_eq!(events, expected, "the watch must report each write exactly once, in order");

    // A watch that starts at a future zxid reports only the events after that zxid.
    let newest = *expected.last().unwrap();
    let future = Zxid::new(newest.epoch(), newest.counter() + 3);
    let after = world.run(async move {
        let mut ahead = watcher.watch("/w").since(future).await.unwrap();
        let mut zxid = Zxid::ZERO;
        while zxid <= future {
            zxid = writer.set("/w", "y").await.unwrap().mzxid;
        }
        match ahead.next().await {
            Some(WatchItem::Event(event)) => (event.zxid, future),
            other => panic!("{other:?}"),
        }
    });
    assert!(after.0 > after.1, "{after:?}");
}

#[test]
pub(super) fn watch_reports_both_of_two_equal_events_that_it_missed() {
    let mut world = World::new(3);
    let leader = world.leader();
    let away = (leader + 1) % 3;
    let watcher = world.client(away, 16);
    let writer = world.client(leader, 16);
    let first = watcher.clone();
    let creator = writer.clone();
    let mut stream = world.run(async move {
        creator.create("/w", "").await.unwrap();
        first.watch("/w").await.unwrap()
    });
    world.crash(away);
    let events = world.run(async move {
        let children = writer.multi().create("/w/a", "", CreateMode::PERSISTENT);
        children.create("/w/b", "", CreateMode::PERSISTENT).await.unwrap();
        writer.set("/w", "").await.unwrap();
        let mut events = Vec::new();
        while events.last() != Some(&WatchEventKind::DataChanged) {
            match stream.next().await {
                Some(WatchItem::Event(event)) => events.push(event.kind),
                other => panic!("{other:?}"),
            }
        }
        events
    });
    let children = WatchEventKind::ChildrenChanged;
    let data = WatchEventKind::DataChanged;
    assert_eq!(events, [children, children, data]);
}

#[test]
pub(super) fn scn_65_fencing_token_stops_a_client_that_has_lost_its_lock() {
    /// The resource that the lock protects, outside of the quorum. It refuses every token that is older than the
    /// newest one it has seen.
    #[derive(Default)]
    struct Resource(Zxid);
    impl Resource {
        fn accepts(&mut self, token: Zxid) -> bool {
            let newest = token >= self.0;
            self.0 = self.0.max(token);
            newest
        }
    }
    let mut world = World::new(3);
    world.leader();
    let mut resource = Resource::default();
    let clock = world.clock.clone();
    let slots = world.slots.iter().map(|slot| Arc::new(slot.clone()) as Arc<dyn Connector>);
    let (first, driver) = Client::new(slots, Arc::new(clock), ClientOptions::new([1; 32])).unwrap();
    // The whole client can be paused, as by a long garbage collection.
    let paused = Arc::new(AtomicBool::new(false));
    let pause = Arc::clone(&paused);
    let mut driver = Box::pin(driver);
    let driver = std::future::poll_fn(move |context| {
        if pause.load(Ordering::Relaxed) { Poll::Pending } else { driver.as_mut().poll(context) }
    });
    world.spawner.spawn_local(driver).unwrap();
    let owner = first.clone();
    let lock = world.run(async move { owner.create("/lock", "first").ephemeral().await }).unwrap();
    assert!(resource.accepts(lock.stat.czxid));
    paused.store(true, Ordering::Relaxed);

    let second = world.client(1, 16);
    let taken = world.run(async move {
        loop {
            match second.exists("/lock").watch().await?.watch.await {
                Ok(_) => match second.create("/lock", "second").ephemeral().if_absent().await? {
                    Some(lock) => return Ok(lock),
                    None => continue,
                },
                Err(error) => return Err(error),
            }
        }
    });
    let taken = taken.unwrap();
    // Both clients believe that they hold the lock: the first was paused and could not be notified.
    assert_eq!(first.state(), SessionState::Connected);
    assert!(taken.stat.czxid > lock.stat.czxid);
    assert!(resource.accepts(taken.stat.czxid));
    assert!(!resource.accepts(lock.stat.czxid), "the late write of the first client is refused");
    assert!(resource.accepts(taken.stat.czxid));
}

#[test]
fn write_behind_a_large_multi_is_not_throttled() {
    let mut world = World::new(1);
    let client = world.client(0, 16);
    world.run(async move {
        // The servers keep more than a megabyte for the answer to this multi.
        let prefix = format!("/{}", "n".repeat(400));
        let acl = Acl::open();
        let mode = CreateMode { sequential: true, ..CreateMode::PERSISTENT };
        let multi = Write::Multi(vec![Write::Create { path: prefix.into(), data: None, acl, mode }; 2_500]);
        let (large, small) =
            futures::join!(client.write(multi).into_future(), client.set("/", "x").into_future());
        assert_eq!((large.err(), small.err()), (None, None));
    });
}
