//! Tests of direct reads: those that a client answers on its own thread. No driver runs during such a read.

use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::future::IntoFuture;
use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::super::{Client, ClientDriver, ClientOptions, WatchItem};
use super::ensemble::{ServerSlot, World};

use crate::load::limits::TIME_SLICE;
use crate::machine::{Context, Machine, Machines};
use crate::node::manual_clock::ManualClock;
use crate::node::{Connection, Connector, OpenError};
use crate::peer::{ReadLevel, Request, SessionRequest};
use crate::types::{Acl, CreateMode, ErrorCode, Read, Zxid};

/// Returns the result of a call if it is answered without any other task.
fn at_once<T>(call: impl IntoFuture<Output = T>) -> Option<T> {
    call.into_future().now_or_never()
}

/// A server that records the last zxid that its clients report as seen.
struct Recording(ServerSlot, Mutex<Zxid>);

impl Connector for Recording {
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError> {
        *self.1.lock() = request.last_seen;
        self.0.open(request)
    }
}

/// A server with the node `/a`, and a client whose driver runs only when the test lets it.
struct Reader {
    world: World,
    server: Arc<Recording>,
    client: Client,
    driver: ClientDriver,
}

impl Reader {
    fn new(world: World) -> Self {
        let server = Arc::new(Recording(world.slots[0].clone(), Mutex::default()));
        let servers = [server.clone() as Arc<dyn Connector>];
        let clock = Arc::new(world.clock.clone());
        let (client, driver) = Client::new(servers, clock, ClientOptions::new([1; 32])).unwrap();
        let mut reader = Self { world, server, client, driver };
        reader.finish(reader.client.create("/a", "first")).unwrap();
        reader
    }

    fn finish<T>(&mut self, call: impl IntoFuture<Output = T>) -> T {
        let mut call = pin!(call.into_future());
        let mut step = || {
            self.world.run_for(Duration::from_millis(1));
            (&mut self.driver).now_or_never();
            call.as_mut().now_or_never()
        };
        (0..10_000).find_map(|_| step()).expect("the call was not answered")
    }

    /// Sets `/a` through another client, without running the driver of this one. Returns the zxid of the write.
    fn set_elsewhere(&mut self, data: &'static str) -> Zxid {
        let other = self.world.client(0, 1);
        self.world.run(async move { other.set("/a", data).await }).unwrap().mzxid
    }

    fn text(&self) -> Option<String> {
        at_once(self.client.get("/a")).map(|node| node.unwrap().text().unwrap().to_owned())
    }
}

#[test]
fn plain_reads_are_direct_and_obey_the_acl() {
    let mut reader = Reader::new(World::new(1));
    assert_eq!(reader.text().unwrap(), "first");
    let other = reader.world.client(0, 1);
    reader.world.run(async move {
        other.add_auth("digest", "owner:secret").await.unwrap();
        other.create("/c", "").acl(Acl::creator_only()).await.unwrap();
    });
    let client = &reader.client;
    assert_eq!(at_once(client.exists("/none").local()), Some(Ok(None)));
    assert_eq!(at_once(client.children("/")).unwrap().unwrap().names.len(), 3);
    assert!(at_once(client.get("/c")).unwrap().unwrap_err().is(ErrorCode::NoAuth));
}

#[test]
fn watched_and_linearizable_reads_are_sent() {
    assert!(at_once(Reader::new(World::new(1)).client.get("/a").watch()).is_none());
    assert!(at_once(Reader::new(World::new(1)).client.get("/a").linearizable()).is_none());
}

#[test]
fn read_waits_for_an_open_write_of_its_client() {
    let mut reader = Reader::new(World::new(1));
    assert!(at_once(reader.client.set("/a", "second")).is_none());
    assert_eq!(reader.text(), None);
    reader.finish(reader.client.sync()).unwrap();
    assert_eq!(reader.text().unwrap(), "second");
}

#[test]
fn local_read_overtakes_an_open_write_of_its_client() {
    let mut reader = Reader::new(World::new(3));
    assert!(at_once(reader.client.set("/a", "second")).is_none());
    let text = |client: &Client| at_once(client.get("/a").local()).map(|node| node.unwrap().data.unwrap());
    assert_eq!(text(&reader.client).unwrap(), "first");
    // The server has the write too, but no quorum for it.
    for other in 1..3 {
        reader.world.crash(other);
    }
    (&mut reader.driver).now_or_never();
    reader.world.run_for(Duration::ZERO);
    assert_eq!(text(&reader.client).unwrap(), "first");
}

#[test]
fn server_can_forbid_direct_reads() {
    let mut reader = Reader::new(World::tuned(1, |config| config.set_direct_reads(false)));
    assert_eq!(reader.text(), None);
    assert_eq!(reader.finish(reader.client.get("/a")).unwrap().text(), Ok("first"));
}

#[cfg(target_os = "linux")]
#[test]
fn thread_with_a_lower_priority_sends_its_read() {
    use rustix::process::{getpriority_process, nice};
    let reader = Reader::new(World::new(1));
    for increment in [0, 1] {
        let client = reader.client.clone();
        let read = thread::spawn(move || {
            // On Linux, each thread has its own value. The largest one cannot be raised.
            let is_lowered = getpriority_process(None).unwrap() < nice(increment).unwrap();
            assert_eq!(at_once(client.get("/a")).is_none(), is_lowered);
        });
        read.join().unwrap();
    }
}

#[test]
fn read_is_sent_while_a_dropped_node_is_deleted() {
    let mut reader = Reader::new(World::new(1));
    drop(
        reader
            .finish(reader.client.create_owned(Vec::new(), "/b".into(), b"", CreateMode::EPHEMERAL))
            .unwrap(),
    );
    assert!(reader.text().is_none());
    reader.finish(reader.client.sync()).unwrap();
    reader.finish(reader.client.sync()).unwrap();
    assert_eq!(at_once(reader.client.exists("/b")), Some(Ok(None)));
}

#[test]
fn new_data_is_not_read_before_a_resumed_watch_reports_its_loss() {
    let mut reader = Reader::new(World::tuned(1, |config| config.limits.remembered_changes = 1));
    let mut watch = reader.finish(reader.client.watch("/a")).unwrap();
    reader.world.crash(0);
    reader.world.start(0);
    reader.set_elsewhere("second");
    reader.set_elsewhere("third");
    let client = reader.client.clone();
    let clock = reader.world.clock.clone();
    let get =
        Request::Read { read: Read::Get { path: "/a".into() }, level: ReadLevel::Session, watch: false };
    let item = reader.finish(std::future::poll_fn(|context| {
        let item = watch.poll_next_unpin(context);
        assert!(item.is_ready() || client.shared().read_directly(&clock, &get).is_none());
        item
    }));
    assert_matches!(item, Some(WatchItem::Lost { .. }));
}

#[test]
fn new_data_is_not_read_before_its_event_has_arrived() {
    let mut reader = Reader::new(World::new(1));
    let watch = reader.finish(reader.client.get("/a").watch()).unwrap().watch;
    reader.set_elsewhere("second");
    assert_eq!(reader.text(), None);
    reader.finish(reader.client.sync()).unwrap();
    assert!(at_once(watch).is_some());
    assert_eq!(reader.text().unwrap(), "second");
}

#[test]
fn next_server_must_have_what_a_direct_read_has_seen() {
    let mut reader = Reader::new(World::new(1));
    let zxid = reader.set_elsewhere("second");
    assert_eq!(reader.text().unwrap(), "second");
    reader.world.crash(0);
    assert_eq!(reader.text(), None, "a server that has stopped");
    reader.world.start(0);
    let server = reader.server.clone();
    reader.finish(std::future::poll_fn(|_| match *server.1.lock() {
        Zxid::ZERO => std::task::Poll::Pending,
        _ => std::task::Poll::Ready(()),
    }));
    assert!(*server.1.lock() >= zxid);
}

#[test]
fn read_after_the_end_of_the_lease_is_sent() {
    let reader = Reader::new(World::new(1));
    reader.world.clock.advance(ClientOptions::new([1; 32]).session_timeout);
    assert_eq!(reader.text(), None);
}

#[test]
fn readers_let_the_drivers_run() {
    let count = |client: &Client| (0..10_000).take_while(|_| at_once(client.get("/a")).is_some()).count();
    let mut reader = Reader::new(World::new(1));
    let other = reader.world.client(0, 1);
    reader.world.run(other.sync().into_future()).unwrap();
    reader.finish(reader.client.sync()).unwrap();
    let first = count(&other);
    assert!((100..1_000).contains(&first), "{first}");
    assert_eq!(count(&reader.client), 0, "the server's driver has not run");

    reader.finish(reader.client.sync()).unwrap();
    for _ in 0..first - 1 {
        assert!(reader.text().is_some());
    }
    reader.set_elsewhere("second");
    assert_eq!(count(&reader.client), 1, "the client's driver has not run");
}

#[test]
fn slow_loop_of_reads_yields_without_sending_them() {
    let reader = Reader::new(World::new(1));
    let yields = |_: &u32| {
        let mut call = reader.client.get("/a").into_future();
        let (yields, node) = match at_once(&mut call) {
            Some(node) => (false, node),
            None => (true, at_once(call).unwrap()),
        };
        assert_eq!(node.unwrap().text(), Ok("first"));
        reader.world.clock.advance(TIME_SLICE / 4);
        yields
    };
    assert_eq!(Vec::from_iter((0..10).filter(yields)), [4, 8]);
}

thread_local!(static CLOCK: RefCell<ManualClock> = RefCell::default());

/// A query is the number of milliseconds that it takes.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sleeper;

impl Machine for Sleeper {
    type Command = ();
    type Reply = ();
    type Query = u64;
    type Answer = u64;

    fn apply(&mut self, (): (), _: &Context) {}

    fn query(&self, millis: u64) -> u64 {
        CLOCK.with_borrow(|clock| clock.advance(Duration::from_millis(millis)));
        millis
    }
}

#[test]
fn query_is_direct_only_after_a_quick_one() {
    let world = World::tuned(1, |config| config.set_machines(Machines::new().with::<Sleeper>("sleeper")));
    CLOCK.set(world.clock.clone());
    let mut reader = Reader::new(world);
    let machine = reader.client.machine::<Sleeper>("sleeper");
    for (millis, is_next_direct) in [(0, true), (1, false), (0, true)] {
        reader.finish(machine.query(millis)).unwrap();
        reader.finish(reader.client.sync()).unwrap();
        assert_eq!(at_once(machine.query(0)).is_some(), is_next_direct, "after {millis} ms");
    }
}

thread_local!(static DURING_QUERY: Cell<Option<Box<dyn FnOnce()>>> = Cell::default());

/// A query runs what its thread has put into `DURING_QUERY`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Interrupted;

impl Machine for Interrupted {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {}

    fn query(&self, (): ()) {
        if let Some(run) = DURING_QUERY.take() {
            run();
        }
    }
}

#[test]
fn thread_reads_directly_while_another_one_does() {
    let world = World::tuned(1, |config| config.set_machines(Machines::new().with::<Interrupted>("machine")));
    let mut reader = Reader::new(world);
    let machine = reader.client.machine::<Interrupted>("machine");
    reader.finish(machine.query(())).unwrap();
    reader.finish(reader.client.sync()).unwrap();
    let other = machine.clone();
    let (sender, answers) = mpsc::channel();
    DURING_QUERY.set(Some(Box::new(move || {
        sender.send(thread::spawn(move || at_once(other.query(()))).join().unwrap()).unwrap();
    })));
    assert_eq!(at_once(machine.query(())), Some(Ok(())));
    assert_eq!(answers.try_recv(), Ok(Some(Ok(()))));
}
