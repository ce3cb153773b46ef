//! Tests with clients that read their replies too slowly, or write more than the server has capacity for.

use std::assert_matches;

use super::*;

/// Starts a server whose root has 1,000 children with names of 100 bytes.
fn with_long_list(config: NodeConfig) -> World {
    let mut world = World::new(config);
    let mut writer = world.connect();
    world.send(&mut writer, 0, multi((0..1_000).map(|number| create_write(&format!("/{number:0100}")))));
    world
}

fn list() -> Request {
    let read = Read::Children { path: "/".into() };
    Request::Read { read, level: ReadLevel::Session, watch: false }
}

#[test]
fn requests_of_a_client_that_leaves_long_lists_waiting_are_delayed() {
    let mut world = with_long_list(config());
    let mut slow = world.connect();
    for tag in 0..30 {
        world.send(&mut slow, tag, list());
    }
    let first = deliveries(&mut slow);
    assert!((1..15).contains(&first.len()), "{} replies of 100 kB each were queued", first.len());
    world.pool.run_until_stalled();
    let all: Vec<_> = first.into_iter().chain(deliveries(&mut slow)).collect();
    let is_list = |delivery: &Delivery| matches!(delivery, Delivery::Reply(reply) if reply.result.is_ok());
    assert!(all.len() == 30 && all.iter().all(is_list), "the client stays connected and receives all lists");
}

#[test]
fn clients_with_the_most_waiting_bytes_are_cut_off_at_the_limit() {
    let mut config = config();
    // Enough for three lists, but not for four.
    config.unsent_len = 400_000;
    let mut world = with_long_list(config);
    let mut modest = world.connect();
    world.send(&mut modest, 0, Request::Ping);
    let mut greedy: Vec<_> = (0..10).map(|_| world.connect()).collect();
    for connection in &mut greedy {
        world.send(connection, 0, list());
        world.send(connection, 1, Request::Ping);
    }
    let taken: Vec<_> = greedy.iter_mut().map(deliveries).collect();
    let (served, cut_off): (Vec<_>, Vec<_>) = taken.iter().partition(|taken| taken.len() == 2);
    assert!((1..=3).contains(&served.len()), "{}", served.len());
    for taken in cut_off {
        assert_eq!(taken[..], [Delivery::Closed(CloseReason::Overloaded)]);
    }
    assert_matches!(deliveries(&mut modest)[..], [Delivery::Reply(_)], "`modest` still gets its reply");
    // Dropping these connections frees the memory of their unread deliveries.
    drop(greedy);
    let mut late = world.connect();
    world.send(&mut late, 0, list());
    assert_matches!(deliveries(&mut late)[..], [Delivery::Reply(_)]);
}

#[test]
fn writes_beyond_the_capacity_wait_and_are_not_refused() {
    let mut config = config();
    config.peer.limits.outstanding = 8;
    let mut world = World::new(config);
    let mut clients: Vec<_> = (0..30).map(|_| world.connect()).collect();
    // Send all writes at once, so that far more than the limit arrive before the first one is durable.
    for (number, client) in clients.iter_mut().enumerate() {
        for tag in 0..5 {
            let request = create(&format!("/{number}-{tag}"));
            client.send(tag, request).now_or_never().expect("the queue has space").unwrap();
        }
    }
    world.pool.run_until_stalled();
    for client in &mut clients {
        let answers = deliveries(client);
        let is_done =
            |delivery: &Delivery| matches!(delivery, Delivery::Reply(reply) if reply.result.is_ok());
        assert!(answers.len() == 5 && answers.iter().all(is_done), "{answers:?}");
    }
}

#[test]
fn held_write_is_dropped_when_its_client_disconnects() {
    struct Data {
        _held: Arc<()>,
    }
    impl AsRef<[u8]> for Data {
        fn as_ref(&self) -> &[u8] {
            b"data"
        }
    }

    let mut config = config();
    config.peer.limits.outstanding = 2;
    let mut world = World::new(config);
    let clients: Vec<_> = (0..20).map(|_| world.connect()).collect();
    world.storage.hung.store(true, Ordering::Relaxed);
    let held = Arc::new(());
    for (number, mut client) in clients.into_iter().enumerate() {
        let Request::Write { write: Write::Create { path, acl, mode, .. }, .. } =
            create(&format!("/{number}"))
        else {
            unreachable!()
        };
        let data = Some(Bytes::from_owner(Data { _held: Arc::clone(&held) }));
        let write = Write::Create { path, data, acl, mode };
        world.send(&mut client, 0, Request::Write { write, number: None });
        drop(client);
        world.pool.run_until_stalled();
    }
    assert!(Arc::strong_count(&held) < 5, "{} writes are still in memory", Arc::strong_count(&held));
}

#[test]
fn small_write_overtakes_waiting_large_ones() {
    let mut config = config();
    config.peer.limits.request_work = 3_000;
    let mut world = World::new(config);
    let mut greedy: Vec<_> = (0..10).map(|_| world.connect()).collect();
    let mut modest = world.connect();
    for (number, client) in greedy.iter_mut().enumerate() {
        let request = multi((0..300).map(|child| create_write(&format!("/{number}-{child}"))));
        client.send(0, request).now_or_never().expect("the queue has space").unwrap();
    }
    modest.send(0, create("/small")).now_or_never().expect("the queue has space").unwrap();
    world.pool.run_until_stalled();
    let zxid = |client: &mut Connection| match &deliveries(client)[..] {
        [Delivery::Reply(reply)] if reply.result.is_ok() => reply.zxid,
        other => panic!("{other:?}"),
    };
    let small = zxid(&mut modest);
    let before = greedy.iter_mut().map(zxid).filter(|zxid| *zxid < small).count();
    assert!(before <= 2, "{before} large writes were executed before the small one");
}

#[test]
fn client_that_requests_many_very_long_lists_receives_them_all() {
    let mut config = config();
    config.outbound_len = 12 << 20;
    let mut world = World::new(config);
    let mut client = world.connect();
    // The names add up to a million bytes. Replies share them with the tree instead of copying them.
    for part in 0..10 {
        let long = |number| create_write(&format!("/{part}{number:01000}"));
        world.send(&mut client, 0, multi((0..100).map(long)));
        world.settle();
    }
    assert_eq!(deliveries(&mut client).len(), 10);
    for tag in 0..30 {
        client.send(tag, list()).now_or_never().expect("the queue has space").unwrap();
    }
    let mut lists = 0;
    for _ in 0..100 {
        world.pool.run_until_stalled();
        for delivery in deliveries(&mut client) {
            assert_matches!(delivery, Delivery::Reply(reply) if reply.result.is_ok());
            lists += 1;
        }
    }
    assert_eq!(lists, 30);
}
