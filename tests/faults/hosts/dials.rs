//! Remote workers that reach their servers through names and load balancers, while servers or the name service fail.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::channel::oneshot;
use futures::future::{join, join_all, pending};
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use quorate::Client;
use quorate::client::{ClientError, SessionState};
use quorate::hooks::{
    Incoming, Platform, Stream, StreamNetwork, connect_in_turn, simulated_platform, substitute_platform,
};
use quorate::node::Clock;
use quorate::recipes::Lock;
use quorate::remote::{ClientBuilder, ConnectError, worker_secret};
use quorate::service::BoxError;
use quorate::storage::fs::FileSystem;
use quorate::transport::streams::Streams;
use quorate::transport::tcp::TransportError;
use quorate_sim::{Host, Latency, World, WorldConfig, check_with, net};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, copy, copy_bidirectional, split};
use tokio::time::{Instant, sleep, timeout};

use super::support::{Replica, check, seconds};
use super::work::support::Log;

const SERVERS: [&str; 3] = ["app-0.app", "app-1.app", "app-2.app"];

/// A host name whose connections never get a response.
const DEAD: &str = "dead";

/// The size of a client's greeting, in bytes.
const GREETING_LEN: u64 = 12;

/// The workers' view of the network. A test changes it while they are running.
#[derive(Clone, Default)]
struct Routes(Arc<Mutex<RouteTable>>);

#[derive(Default)]
struct RouteTable {
    /// The addresses of each name. Any other name resolves to itself.
    names: BTreeMap<&'static str, Vec<&'static str>>,
    /// The hosts that receive the connections to an address, in turn. Any other address is the name of a host.
    balancers: BTreeMap<&'static str, VecDeque<&'static str>>,
    lookups: Lookups,
    connections: usize,
}

#[derive(Clone, Copy, Default)]
enum Lookups {
    #[default]
    Prompt,
    /// Slightly slower than a dial waits.
    Slow,
    Late,
    Failing,
}

impl Routes {
    fn set_name(&self, name: &'static str, addresses: &[&'static str]) {
        self.0.lock().names.insert(name, addresses.to_vec());
    }

    fn set_balancer(&self, address: &'static str, hosts: &[&'static str]) {
        self.0.lock().balancers.insert(address, hosts.iter().copied().collect());
    }

    fn set_lookups(&self, lookups: Lookups) {
        self.0.lock().lookups = lookups;
    }

    /// Connects a client that uses these routes. Call it on a host.
    async fn connect(&self, builder: ClientBuilder) -> Result<Client, ConnectError> {
        let platform = Arc::new(Routed { host: simulated_platform().unwrap(), routes: self.clone() });
        let mut connecting = builder.into_future();
        std::future::poll_fn(|context| {
            let host = substitute_platform(Some(platform.clone()));
            let polled = connecting.poll_unpin(context);
            substitute_platform(host);
            polled
        })
        .await
    }
}

/// A host behind [`Routes`].
#[derive(Clone)]
struct Routed {
    host: Arc<dyn Platform>,
    routes: Routes,
}

impl Platform for Routed {
    fn clock(&self) -> io::Result<Arc<dyn Clock>> {
        self.host.clock()
    }

    fn entropy(&self) -> io::Result<[u8; 32]> {
        self.host.entropy()
    }

    fn directory(&self, path: &Path) -> io::Result<Arc<dyn FileSystem>> {
        self.host.directory(path)
    }

    fn network(&self) -> Arc<dyn StreamNetwork> {
        Arc::new(self.clone())
    }

    fn listen(&self, address: SocketAddr) -> Result<Incoming, TransportError> {
        self.host.listen(address)
    }
}

#[async_trait]
impl StreamNetwork for Routed {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        let lookups = self.routes.0.lock().lookups;
        match lookups {
            Lookups::Prompt => {}
            Lookups::Slow => sleep(Duration::from_millis(300)).await,
            Lookups::Late => sleep(seconds(9)).await,
            Lookups::Failing => return Err(io::Error::other("the name service is down")),
        }
        let (name, port) = address.split_once(':').unwrap();
        let found = self.routes.0.lock().names.get(name).cloned().unwrap_or(vec![name]);
        Ok(found.iter().map(|address| format!("{address}:{port}")).collect())
    }

    async fn connect(&self, resolved: &str) -> io::Result<Box<dyn Stream>> {
        let (mut host, port) = resolved.split_once(':').unwrap();
        {
            let mut table = self.routes.0.lock();
            table.connections += 1;
            if let Some(hosts) = table.balancers.get_mut(host) {
                host = hosts[0];
                hosts.rotate_left(1);
            }
        }
        if host == DEAD {
            return pending().await;
        }
        connect_in_turn(&*self.host.network(), &format!("{host}:{port}"), 0).await
    }
}

/// Starts an ensemble whose replicas accept clients at port 2181, and waits until all are ready.
async fn ensemble(world: &World, names: &[&str]) -> Vec<Replica> {
    let voters = names.len();
    let start = |name: &&str| {
        Replica::with(world, name, move |builder| builder.voters(voters).open_clients("0.0.0.0:2181"))
    };
    let replicas: Vec<_> = names.iter().map(start).collect();
    join_all(replicas.iter().map(|replica| replica.ready(world))).await;
    replicas
}

/// Starts a host that runs `work` once. The returned future yields the result, and the host's tasks keep running.
fn on_host<T: Send + 'static>(
    world: &World,
    work: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = T> {
    let (sender, result) = oneshot::channel();
    let once = Mutex::new(Some(work.map(|value| drop(sender.send(value)))));
    world.host("workers", move |_| once.lock().take().unwrap().then(|()| pending::<Result<(), BoxError>>()));
    result.map(Result::unwrap)
}

/// Starts workers that each hold a lock, with their heartbeats spread evenly. Checks that none loses it because of `fault`.
async fn assert_locks_survive(
    world: &World,
    routes: &Routes,
    servers: &'static str,
    workers: u32,
    fault: impl Future<Output = ()>,
) {
    let routes = routes.clone();
    let start_workers = async move {
        let mut holders = Vec::new();
        for number in 0..workers {
            let client = routes.connect(Client::builder(servers)).await.unwrap();
            let guard = Lock::new(&client, format!("/lock-{number}")).unwrap().acquire().await.unwrap();
            holders.push(tokio::spawn(async move { guard.lost().await }));
            sleep(seconds(4) / workers).await;
        }
        holders
    };
    let holders = on_host(world, start_workers).await;
    fault.await;
    world.sleep(seconds(12)).await;
    assert_eq!(holders.iter().filter(|holder| holder.is_finished()).count(), 0, "locks were lost");
}

/// Connects one client, whose driver runs on a host.
async fn client(world: &World, routes: &Routes, servers: &'static str) -> Client {
    let routes = routes.clone();
    on_host(world, async move { routes.connect(Client::builder(servers)).await.unwrap() }).await
}

/// Starts a host that passes each connection to port 2181 to `serve`, with its number.
fn relay<F>(world: &World, name: &str, serve: fn(usize, DuplexStream) -> F) -> Host
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    world.host(name, move |_| async move {
        let mut connections = net::listen(2181)?.enumerate();
        while let Some((number, connection)) = connections.next().await {
            tokio::spawn(serve(number, connection?));
        }
        Ok::<_, BoxError>(())
    })
}

/// Connects a worker's connection to the ensemble.
async fn forward(mut worker: DuplexStream) -> io::Result<()> {
    copy_bidirectional(&mut worker, &mut net::connect("app:2181").await?).await.map(drop)
}

/// Like [`forward`], but the session request never arrives.
async fn forward_only_the_greeting(worker: DuplexStream) -> io::Result<()> {
    let (from_worker, mut to_worker) = split(worker);
    let mut server = net::connect("app:2181").await?;
    copy(&mut from_worker.take(GREETING_LEN), &mut server).await?;
    copy(&mut server, &mut to_worker).await.map(drop)
}

#[test]
fn client_whose_first_dial_is_answered_promptly_opens_one_connection() {
    check(0..1, async |world: World| {
        let (_replicas, routes) = (ensemble(&world, &SERVERS).await, Routes::default());
        let _client = client(&world, &routes, "app-0.app,app-1.app,app-2.app").await;
        world.sleep(seconds(12)).await;
        assert_eq!(routes.0.lock().connections, 1);
    });
}

#[test]
fn workers_over_http_spread_their_first_dials_over_the_addresses_of_a_name() {
    check(0..1, async |world: World| {
        let dialled = Arc::new(Mutex::new(BTreeSet::new()));
        for name in SERVERS {
            let dialled = Arc::clone(&dialled);
            world.host(name, move |_| {
                let dialled = Arc::clone(&dialled);
                async move {
                    let record = |_: &_| _ = dialled.lock().insert(name);
                    let _unanswered: Vec<_> = net::listen(80)?.inspect(record).collect().await;
                    Ok::<_, BoxError>(())
                }
            });
        }
        world.sleep(seconds(1)).await;
        let worker = |_| Client::builder("app:80").streams(Streams::over_http("/quorum")).into_future();
        let workers = join_all((0..30).map(worker));
        on_host(&world, async { drop(timeout(Duration::from_millis(200), workers).await) }).await;
        assert_eq!(*dialled.lock(), SERVERS.into());
    });
}

#[test]
fn workers_with_one_name_keep_their_locks_when_the_machine_of_the_leader_is_lost() {
    check(0..2, async |world: World| {
        let (_replicas, routes) = (ensemble(&world, &SERVERS).await, Routes::default());
        routes.set_name("app", &SERVERS);
        let fault = async { world.leading_host().await.isolate() };
        assert_locks_survive(&world, &routes, "app", 12, fault).await;
    });
}

#[test]
fn worker_keeps_its_lock_although_a_balancer_chooses_a_dead_server_seven_times() {
    check(0..1, async |world: World| {
        let (replicas, routes) = (ensemble(&world, &SERVERS).await, Routes::default());
        let leader = world.leading_host().await;
        let follower = replicas.iter().position(|replica| replica.host.name() != leader.name()).unwrap();
        routes.set_balancer("service", &[SERVERS[follower]]);
        let fault = async {
            routes.set_balancer("service", &[[DEAD; 7].as_slice(), &[SERVERS[(follower + 1) % 3]]].concat());
            replicas[follower].host.isolate();
        };
        assert_locks_survive(&world, &routes, "service", 1, fault).await;
    });
}

#[test]
fn worker_leaves_a_server_that_answers_the_greeting_but_not_the_session_request() {
    check(0..1, async |world: World| {
        let (_replicas, routes) = (ensemble(&world, &SERVERS[..1]).await, Routes::default());
        let first = relay(&world, "first", |_, worker| forward(worker));
        relay(&world, "hung", |_, worker| forward_only_the_greeting(worker));
        routes.set_balancer("service", &["first", "hung", SERVERS[0]]);
        assert_locks_survive(&world, &routes, "service", 1, async { first.crash() }).await;
    });
}

#[test]
fn worker_with_one_name_leaves_such_a_server_in_time_to_pass_several_dead_ones() {
    check(0..1, async |world: World| {
        let (_replicas, routes) = (ensemble(&world, &SERVERS[..1]).await, Routes::default());
        let first = relay(&world, "first", |_, worker| forward(worker));
        relay(&world, "hung", |_, worker| forward_only_the_greeting(worker));
        // Both addresses lead to one balancer, which fixes the order of the servers.
        routes.set_name("pods", &["service", "service"]);
        routes.set_balancer("service", &[["first", "hung"].as_slice(), &[DEAD; 7], &SERVERS[..1]].concat());
        assert_locks_survive(&world, &routes, "pods", 1, async { first.crash() }).await;
    });
}

#[test]
fn worker_keeps_its_lock_although_the_first_twenty_addresses_of_its_name_are_dead() {
    check(0..1, async |world: World| {
        let (_replicas, routes) = (ensemble(&world, &SERVERS[..1]).await, Routes::default());
        let first = relay(&world, "first", |_, worker| forward(worker));
        routes.set_name("pods", &["service"; 21]);
        routes.set_balancer("service", &[["first"].as_slice(), &[DEAD; 20], &SERVERS[..1]].concat());
        assert_locks_survive(&world, &routes, "pods", 1, async { first.crash() }).await;
    });
}

#[test]
fn worker_with_one_address_waits_for_a_server_that_is_slow_to_resume_its_session() {
    check(0..1, async |world: World| {
        let (_replicas, routes) = (ensemble(&world, &SERVERS[..1]).await, Routes::default());
        let first = relay(&world, "first", |_, worker| forward(worker));
        relay(&world, "slow", |_, mut worker| async move {
            let mut server = net::connect("app:2181").await?;
            copy(&mut (&mut worker).take(GREETING_LEN), &mut server).await?;
            let mut answer = [0; 64];
            let len = server.read(&mut answer).await?;
            worker.write_all(&answer[..len]).await?;
            sleep(Duration::from_millis(4_500)).await;
            copy_bidirectional(&mut worker, &mut server).await.map(drop)
        });
        routes.set_balancer("service", &["first"]);
        let fault = async {
            routes.set_balancer("service", &["slow"]);
            first.crash();
        };
        assert_locks_survive(&world, &routes, "service", 1, fault).await;
    });
}

#[test]
fn workers_keep_their_locks_when_a_server_stops_while_lookups_are_late_or_fail() {
    for lookups in [Lookups::Late, Lookups::Failing] {
        check(0..1, async |world: World| {
            let (replicas, routes) = (ensemble(&world, &SERVERS).await, Routes::default());
            let fault = async {
                routes.set_lookups(lookups);
                replicas[0].stop().await;
            };
            assert_locks_survive(&world, &routes, "app-0.app,app-1.app,app-2.app", 12, fault).await;
        });
    }
}

#[test]
fn different_ensemble_at_a_remembered_address_does_not_end_the_session() {
    for lookups in [Lookups::Late, Lookups::Failing] {
        check(0..1, async |world: World| {
            let (own, routes) = (ensemble(&world, &SERVERS[..1]).await, Routes::default());
            let _other = ensemble(&world, &["other-0.other"]).await;
            routes.set_name("app", &["old"]);
            routes.set_balancer("old", &[SERVERS[0]]);
            let client = client(&world, &routes, "app").await;

            routes.set_lookups(lookups);
            routes.set_name("app", &[SERVERS[0]]);
            routes.set_balancer("old", &["other-0.other"]);
            own[0].host.crash();
            world.sleep(seconds(5)).await;
            assert_eq!(client.state(), SessionState::Disconnected);
            assert!(routes.0.lock().connections > 2, "the client has dialled the remembered address");

            own[0].host.restart();
            routes.set_lookups(Lookups::Prompt);
            assert_eq!(client.sync().await.map(drop), Ok(()));
        });
    }
}

#[test]
fn client_learns_that_its_session_has_expired_although_every_lookup_is_late() {
    check(0..1, async |world: World| {
        let (_replicas, routes) = (ensemble(&world, &SERVERS[..1]).await, Routes::default());
        let proxy = relay(&world, "proxy", |_, worker| forward(worker));
        let client = client(&world, &routes, "proxy").await;
        routes.set_lookups(Lookups::Late);
        proxy.crash();
        world.sleep(seconds(12)).await;
        proxy.restart();
        let outcome = world.timeout(seconds(10), client.sync().into_future()).await;
        assert_eq!(outcome.map(Result::err), Some(Some(ClientError::SessionExpired)));
    });
}

#[test]
fn client_learns_that_its_session_has_expired_although_every_second_dial_gets_no_response() {
    for servers in ["name", "balancer"] {
        for lookups in [Lookups::Prompt, Lookups::Slow] {
            check(0..3, async |world: World| {
                let (_replicas, routes) = (ensemble(&world, &SERVERS[..1]).await, Routes::default());
                let proxy = relay(&world, "proxy", |_, worker| forward(worker));
                routes.set_name("name", &["proxy", DEAD]);
                routes.set_balancer("balancer", &["proxy", DEAD]);
                let client = client(&world, &routes, servers).await;
                routes.set_lookups(lookups);
                proxy.isolate();
                world.sleep(seconds(15 + world.seed())).await;
                proxy.crash();
                proxy.restart();
                proxy.rejoin();
                let outcome = world.timeout(seconds(30), client.sync().into_future()).await;
                assert_eq!(outcome.map(Result::err), Some(Some(ClientError::SessionExpired)), "{servers}");
            });
        }
    }
}

#[test]
fn session_ends_after_its_timeout_if_it_reaches_only_a_different_history() {
    for second in ["other-0.other", DEAD] {
        check(0..1, async |world: World| {
            let (own, routes) = (ensemble(&world, &SERVERS[..1]).await, Routes::default());
            let _other = ensemble(&world, &["other-0.other"]).await;
            routes.set_name("one", &[SERVERS[0]]);
            routes.set_name("two", &[SERVERS[0]]);
            let client = client(&world, &routes, "one,two").await;

            routes.set_name("one", &["other-0.other"]);
            routes.set_name("two", &[second]);
            own[0].host.crash();
            let began = world.now();
            assert_eq!(client.sync().await.err(), Some(ClientError::OtherHistory));
            let took = world.now().since(began);
            assert!((10..12).contains(&took.as_secs()), "{took:?}");
        });
    }
}

/// Returns a world without servers, in which a dial with a secret takes three of these round trips.
fn with_round_trip(millis: u64) -> WorldConfig {
    let mut config = WorldConfig::without_servers();
    config.links.latency = Latency::fixed(Duration::from_millis(millis / 2));
    config
}

#[test]
fn wrong_secret_is_reported_within_seconds_also_when_dials_overlap() {
    for round_trip in [2, 300] {
        check_with(0..1, &with_round_trip(round_trip), async |world: World| {
            let _replicas = ensemble(&world, &SERVERS[..1]).await;
            let builder = Client::builder("app:7100").secret(worker_secret([8; 32]).unwrap());
            let connect = async { timeout(seconds(5), builder).await };
            let error = on_host(&world, connect).await.unwrap().unwrap_err();
            assert_matches!(error, ConnectError::OtherSecret { .. });
        });
    }
}

#[test]
fn slow_server_that_allows_one_connection_is_not_mistaken_for_a_different_protocol() {
    check(0..1, async |world: World| {
        let _replicas = ensemble(&world, &SERVERS[..1]).await;
        relay(&world, "strict", |number, mut worker| async move {
            if number > 0 {
                return worker.read(&mut [0; 64]).await.map(drop);
            }
            sleep(seconds(6)).await;
            forward(worker).await
        });
        client(&world, &Routes::default(), "strict").await;
    });
}

#[test]
fn client_outwaits_a_proxy_that_holds_and_closes_connections_until_its_server_has_started() {
    check(0..1, async |world: World| {
        let routes = Routes::default();
        let _replicas = ensemble(&world, &SERVERS[..1]).await;
        relay(&world, "waiting", |_, mut worker| async move {
            worker.read_exact(&mut [0; GREETING_LEN as usize]).await?;
            sleep(seconds(5)).await;
            Ok(())
        });
        routes.set_balancer("proxy", &["waiting"]);
        let server_starts = async {
            world.sleep(seconds(12)).await;
            routes.set_balancer("proxy", &[SERVERS[0]]);
        };
        let (client, ()) = join(client(&world, &routes, "proxy"), server_starts).await;
        assert_eq!(client.state(), SessionState::Connected);
    });
}

/// The replicas' port runs at most 128 handshakes, and closes the oldest to make room.
#[test]
fn crowd_is_served_although_its_overlapping_dials_exceed_the_limit_of_handshakes() {
    check_with(0..1, &with_round_trip(600), async |world: World| {
        let _replicas = ensemble(&world, &SERVERS[..1]).await;
        let crowd = async {
            let worker =
                |_| Client::builder("app:7100").secret(worker_secret([7; 32]).unwrap()).into_future();
            let began = Instant::now();
            let connected = timeout(seconds(20), join_all((0..120).map(worker))).await;
            (connected.map(|all| all.into_iter().find_map(Result::err)), began.elapsed())
        };
        let (failure, took) = on_host(&world, crowd).await;
        assert_eq!(failure, Ok(None));
        assert!(took < seconds(10), "{took:?}");
    });
}

#[test]
fn worker_outlasts_a_balancer_that_accepts_and_closes_and_says_what_it_gets() {
    for (secret, port, message) in
        [(Some([7; 32]), 7100, "ended during the TLS handshake"), (None, 2181, "without an answer")]
    {
        check(0..1, async |world: World| {
            let log = Log::start(tracing::Level::WARN);
            let servers = ensemble(&world, &SERVERS[..1]).await;
            servers[0].host.crash();
            world.host("balancer", move |_| async move {
                let mut connections = net::listen(port)?;
                while let Some(mut front) = connections.next().await.transpose()? {
                    tokio::spawn(async move {
                        let mut back = net::connect(&format!("{}:{port}", SERVERS[0])).await?;
                        copy_bidirectional(&mut front, &mut back).await
                    });
                }
                Ok::<_, BoxError>(())
            });
            let connected = on_host(&world, async move {
                let builder = Client::builder(format!("balancer:{port}"));
                match secret {
                    Some(secret) => builder.secret(secret).await.map(drop),
                    None => builder.await.map(drop),
                }
            });
            world.sleep(seconds(30)).await;
            assert!(log.count(&["a client cannot connect", message]) > 0);
            servers[0].host.restart();
            assert_eq!(connected.await, Ok(()));
        });
    }
}
