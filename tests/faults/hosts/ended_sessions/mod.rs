//! Every recipe, with every source of a client, through three events: the lease ends but the session survives, the session
//! expires, and the server stops. After the first two, each [program](programs) must work again. None may ever spin.
//!
//! The same test runs in the simulator and on a real single-threaded runtime, because their orders of tasks differ.

mod meter;
mod programs;

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use quorate::client::ClientOptions;
use quorate::peer::Detail;
use quorate::recipes::across_sessions;
use quorate::remote::{ConnectOptions, RemoteClients};
use quorate::service::{BoxError, ServiceError, ServiceHandle, SessionScope};
use quorate::storage::MemoryStorage;
use quorate::transport::Hub;
use quorate::transport::streams::Streams;
use quorate::{Client, ClusterId, Node, Server, ServerBuilder, ServerId};
use quorate_sim::World;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::compat::TokioAsyncReadCompatExt as _;

use self::meter::Meter;
use super::support::{check, seconds};

const SESSION_TIMEOUT: Duration = seconds(3);

/// Long enough for a busy machine.
const PATIENCE: Duration = seconds(120);

/// Where the programs get their clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Source {
    Coordinate,
    Service,
    /// This and the others are the `open` function of `across_sessions`.
    ServerClient,
    SharedClient,
    Remote,
}

/// The tasks that run the programs. Each returns whether it has reported that the server stopped.
type Runners = Vec<JoinHandle<bool>>;

fn builder(hub: &Hub, own: u64) -> ServerBuilder {
    // A server with its own storage does not create the directory.
    Server::builder(format!("unused-{own}"))
        .members(own, [(1, ""), (2, ""), (3, "")])
        .transport(Arc::new(hub.join(ServerId::new(own))))
        .storage(Arc::new(MemoryStorage::new()))
        .session_timeout(SESSION_TIMEOUT)
}

/// Starts all programs as the tasks of one service.
async fn start_service(builder: ServerBuilder, meters: &[Meter]) -> (Node, Runners) {
    let (service, meters) = (ServiceHandle::new(), meters.to_vec());
    let set_up = move |session: SessionScope| {
        for meter in &meters {
            session.spawn(meter.run(session.client().clone()));
        }
        ready(Ok(()))
    };
    let own = service.clone();
    let runner =
        async move { matches!(own.run(builder, pending(), set_up).await, Err(ServiceError::Stopped(_))) };
    let runners = vec![tokio::spawn(runner)];
    until("the service has started", || service.node().is_ok()).await;
    (service.node().unwrap(), runners)
}

async fn run_program(source: Source, server: Arc<Server>, meter: Meter) -> bool {
    let work = |client| meter.run(client);
    match source {
        Source::Coordinate => return server.coordinate(work).await.is_err(),
        Source::ServerClient => drop(across_sessions(|| ready(server.client()), work).await),
        Source::SharedClient => drop(across_sessions(|| server.shared_client(), work).await),
        Source::Remote => drop(across_sessions(|| connect(server.node().clone()), work).await),
        Source::Service => unreachable!("a service runs all programs together"),
    }
    false
}

/// Connects a remote client to `node`, without a port.
async fn connect(node: Node) -> Result<Client, BoxError> {
    let open = move |_| {
        let (near, far) = tokio::io::duplex(64 << 10);
        let clients = RemoteClients::new(&node);
        tokio::spawn(async move { clients.serve_stream(far.compat(), Vec::new()).await });
        ready(Ok(near.compat()))
    };
    let mut options = ConnectOptions::new()?;
    options.client = ClientOptions { session_timeout: SESSION_TIMEOUT, ..options.client };
    Ok(Client::connect_over(&Streams::new(open), "127.0.0.1:1", options).await?)
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    for _ in 0..PATIENCE.as_millis() / 100 {
        if holds() {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("timed out while waiting until {what}");
}

/// Waits until each program has taken further steps, in its session number `session` or a later one.
async fn assert_all_work(meters: &[Meter], session: u32, after: &str) {
    let before: Vec<_> = meters.iter().map(Meter::steps).collect();
    for (meter, before) in meters.iter().zip(before) {
        let what = format!("`{}` works after {after}", meter.name());
        until(&what, || meter.sessions() >= session && meter.steps() > before + 1).await;
    }
}

/// Disconnects these pairs of servers until `duration` completes.
async fn partition(hub: &Hub, pairs: Vec<[u64; 2]>, duration: impl Future<Output = ()>) {
    let pairs: Vec<_> = pairs.into_iter().map(|pair| pair.map(ServerId::new)).collect();
    for &[one, other] in pairs.iter() {
        hub.disconnect(one, other);
    }
    duration.await;
    for &[one, other] in pairs.iter() {
        hub.reconnect(one, other);
    }
}

async fn until_no_session_is_left(node: Node) {
    while !node.inspect(Detail::Lists).await.unwrap().sessions.is_empty() {
        sleep(Duration::from_millis(100)).await;
    }
}

/// Returns how many sessions each program has had after the end of its lease.
async fn put_through_all_events(source: Source) -> Vec<u32> {
    let (hub, meters) =
        (Hub::new(ClusterId::new(1)), Vec::from_iter(programs::all().into_iter().map(Meter::new)));
    let others = [builder(&hub, 2).start().await.unwrap(), builder(&hub, 3).start().await.unwrap()];
    let (node, runners) = if source == Source::Service {
        start_service(builder(&hub, 1), &meters).await
    } else {
        let server = Arc::new(builder(&hub, 1).start().await.unwrap());
        let start = |meter: &Meter| tokio::spawn(run_program(source, Arc::clone(&server), meter.clone()));
        (server.node().clone(), meters.iter().map(start).collect())
    };
    assert_all_work(&meters, 1, "its start").await;

    partition(&hub, vec![[1, 2], [1, 3], [2, 3]], sleep(SESSION_TIMEOUT)).await;
    assert_all_work(&meters, 1, "the end of its lease").await;
    let sessions = meters.iter().map(Meter::sessions).collect();

    partition(&hub, vec![[1, 2], [1, 3]], until_no_session_is_left(others[0].node().clone())).await;
    assert_all_work(&meters, 2, "an expiry").await;
    assert!(!runners.iter().any(JoinHandle::is_finished), "a program has ended");

    node.stop().await;
    // A remote client keeps waiting for its server.
    if source != Source::Remote {
        for runner in runners {
            let has_reported_the_stop = timeout(PATIENCE, runner).await.unwrap().unwrap();
            assert_eq!(has_reported_the_stop, matches!(source, Source::Coordinate | Source::Service));
        }
    }
    let spinning: Vec<_> = meters.iter().filter(|meter| meter.has_spun()).map(Meter::name).collect();
    assert_eq!(spinning, [""; 0], "these programs did not yield");
    sessions
}

fn check_source(source: Source) {
    check(0..1, async |world: World| {
        let main = move |_| {
            put_through_all_events(source).map(|sessions| {
                assert!(sessions.iter().all(|sessions| *sessions == 1), "a session expired with its lease");
                Ok::<_, BoxError>(())
            })
        };
        world.host("app", main).exited().await;
    });
    // On a busy machine, a session can expire at any time, which the programs must survive too.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(put_through_all_events(source));
}

#[test]
fn programs_survive_in_coordinate() {
    check_source(Source::Coordinate);
}

#[test]
fn programs_survive_in_a_service() {
    check_source(Source::Service);
}

#[test]
fn programs_survive_across_the_sessions_of_a_server() {
    check_source(Source::ServerClient);
}

#[test]
fn programs_survive_across_shared_sessions() {
    check_source(Source::SharedClient);
}

#[test]
fn programs_survive_across_remote_sessions() {
    check_source(Source::Remote);
}
