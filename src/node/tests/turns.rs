//! Tests of how a server spreads work over turns, the iterations of its main loop.

use super::*;

/// Advances the clock with each request, and records the sender of each request, grouped by turn.
struct RequestCost {
    clock: ManualClock,
    cost: Duration,
    turns: Mutex<Vec<Vec<ClientId>>>,
}

impl Monitor for RequestCost {
    fn input(&self, _now: Now, input: &Input) {
        let Input::Request(request) = input else { return };
        self.clock.advance(self.cost);
        let mut turns = self.turns.lock();
        if turns.is_empty() {
            turns.push(Vec::new());
        }
        turns.last_mut().unwrap().push(request.client);
    }

    fn output(&self, _now: Now, _output: &Output) {}

    fn turn(&self, _now: Now, _status: &Status) {
        self.turns.lock().push(Vec::new());
    }
}

impl RequestCost {
    /// Returns the turns that processed requests since the last call of this method.
    fn take_turns(&self) -> Vec<Vec<ClientId>> {
        let mut turns = std::mem::take(&mut *self.turns.lock());
        turns.retain(|turn| !turn.is_empty());
        turns
    }
}

impl World {
    /// Starts a server for which each request takes the time `cost`, and a monitor that records its turns.
    fn with_request_cost(config: NodeConfig, cost: Duration) -> (Self, Arc<RequestCost>) {
        let pool = LocalPool::new();
        let clock = ManualClock::default();
        let storage = FaultyStorage::default();
        let transport = Arc::new(Hub::new(ClusterId::new(1)).join(ServerId::new(1)));
        let monitor = Arc::new(RequestCost { clock: clock.clone(), cost, turns: Mutex::default() });
        let (node, driver) = Node::start_monitored(
            config,
            Arc::clone(&transport) as _,
            Arc::new(storage.clone()),
            Arc::new(clock.clone()),
            Arc::clone(&monitor) as _,
        )
        .unwrap();
        let end = pool.spawner().spawn_local_with_handle(driver).unwrap();
        let mut world = Self { pool, clock, node, end, transport, storage };
        world.settle();
        (world, monitor)
    }
}

#[test]
fn expensive_requests_are_spread_over_turns_and_clients() {
    let (mut world, monitor) = World::with_request_cost(config(), Duration::from_micros(700));
    let mut connections = [world.connect(), world.connect()];
    for tag in 0..30 {
        for connection in &mut connections {
            connection.send(tag, Request::Ping).now_or_never().expect("the queue has space").unwrap();
        }
    }
    world.pool.run_until_stalled();
    // Three requests use up the time slice of two milliseconds. The turn then ends, so that frames and timeouts can be processed.
    let turns = monitor.take_turns();
    assert_eq!(turns.iter().map(Vec::len).collect::<Vec<_>>(), [3; 20]);
    for turn in turns {
        assert!(turn.iter().any(|client| *client != turn[0]), "one client used a whole turn: {turn:?}");
    }
    for connection in &mut connections {
        assert_eq!(deliveries(connection).len(), 30, "all requests are answered without another wake-up");
    }
}

#[test]
fn request_that_takes_longer_than_a_slice_is_answered() {
    let (mut world, monitor) = World::with_request_cost(config(), Duration::from_millis(50));
    let mut connection = world.connect();
    for tag in 0..10 {
        connection.send(tag, Request::Ping).now_or_never().expect("the queue has space").unwrap();
    }
    world.pool.run_until_stalled();
    assert_eq!(monitor.take_turns().iter().map(Vec::len).collect::<Vec<_>>(), [1; 10]);
    assert_eq!(deliveries(&mut connection).len(), 10);
}

#[test]
fn cheap_requests_are_processed_in_one_turn() {
    let (mut world, monitor) = World::with_request_cost(config(), Duration::ZERO);
    let mut connection = world.connect();
    for tag in 0..60 {
        connection.send(tag, Request::Ping).now_or_never().expect("the queue has space").unwrap();
    }
    world.pool.run_until_stalled();
    assert_eq!(monitor.take_turns().iter().map(Vec::len).collect::<Vec<_>>(), [60]);
}

#[test]
fn expensive_reads_behind_a_write_are_answered_as_time_passes() {
    let mut world = World::new(config());
    let mut connection = world.connect();
    // Create so many children that listing them once uses up the peer's work budget for a step.
    world.send(&mut connection, 0, create("/a"));
    for part in 0..10 {
        let paths = (0..1_001).map(|number| format!("/a/{part}-{number}"));
        world.send(&mut connection, 0, multi(paths.map(|path| create_write(&path))));
    }
    let made = deliveries(&mut connection);
    let is_done = |delivery: &Delivery| matches!(delivery, Delivery::Reply(reply) if reply.result.is_ok());
    assert!(made.len() == 11 && made.iter().all(is_done));
    world.settle();
    connection.send(1, create("/b")).now_or_never().expect("the queue has space").unwrap();
    for tag in 2..12 {
        let read = Read::ChildrenPage { path: "/a".into(), after: None, limit: u32::MAX };
        let request = Request::Read { read, level: ReadLevel::Session, watch: false };
        connection.send(tag, request).now_or_never().expect("the queue has space").unwrap();
    }
    world.pool.run_until_stalled();
    let mut answered = deliveries(&mut connection).len();
    assert_eq!(answered, 2, "the first step answers only the write and one read");
    while answered < 11 {
        world.clock.advance(Duration::from_micros(1));
        world.pool.run_until_stalled();
        let more = deliveries(&mut connection).len();
        assert_eq!(more, 1, "each step answers one read; {answered} replies so far");
        answered += more;
    }
}
