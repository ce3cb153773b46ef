//! Many handlers of one queue, on several replicas and alongside other consumers.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::peer::Detail;
use quorate::recipes::{Item, Queue};
use quorate::service::{BoxError, SessionScope};
use quorate::{Acl, AclEntry, Client, ErrorCode, ExpectedVersion, Identity, Permissions};
use quorate_sim::{Latency, World, WorldConfig, check_with};
use tokio::time::sleep;
use tracing::Level;

use super::super::support::Replica;
use super::support::{App, Log, check, seconds, start, until};

const FOR_EVER: Duration = Duration::from_secs(3_600);

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// The numbers of the items that some handlers have begun, in that order.
#[derive(Clone, Default)]
struct Begun(Arc<Mutex<Vec<usize>>>);

impl Begun {
    /// Adds `count` handlers that each take the time `work`.
    fn consume(&self, session: &SessionScope, client: &Client, count: usize, work: Duration) {
        for _ in 0..count {
            let begun = self.clone();
            session.consume(queue(client), move |item| {
                begun.note(&item);
                async move {
                    if !work.is_zero() {
                        sleep(work).await;
                    }
                    Ok(())
                }
            });
        }
    }

    fn consume_on_each(&self, sessions: &[SessionScope], count: usize, work: Duration) {
        for session in sessions.iter() {
            self.consume(session, session.client(), count, work);
        }
    }

    fn note(&self, item: &Item) {
        self.0.lock().push(std::str::from_utf8(item.data()).unwrap().parse().unwrap());
    }

    fn len(&self) -> usize {
        self.0.lock().len()
    }

    fn sorted(&self) -> Vec<usize> {
        let mut numbers = self.0.lock().clone();
        numbers.sort_unstable();
        numbers
    }
}

fn queue(client: &Client) -> Queue {
    Queue::new(client, "/q").unwrap()
}

/// Starts replicas without handlers, and returns their sessions in the same order.
async fn replicas<const N: usize>(world: &World) -> ([App; N], [SessionScope; N]) {
    let scopes = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&scopes);
    let keep = move |session: SessionScope| {
        shared.lock().push(session);
        async { Ok(()) }
    };
    let apps: [App; N] = start(world, keep).await;
    let scopes = std::mem::take(&mut *scopes.lock());
    let sessions = apps.each_ref().map(|app| {
        let is_own = |scope: &&SessionScope| scope.client().session_id() == app.client().session_id();
        scopes.iter().find(is_own).unwrap().clone()
    });
    (apps, sessions)
}

async fn fill(client: &Client, numbers: impl Iterator<Item = usize>) {
    let (queue, numbers) = (queue(client), Vec::from_iter(numbers));
    for numbers in numbers.chunks(100) {
        numbers
            .iter()
            .fold(client.multi(), |multi, number| multi.enqueue(&queue, number.to_string()))
            .await
            .unwrap();
    }
}

async fn until_empty(world: &World, client: &Client) {
    while queue(client).len().await.unwrap() > 0 {
        world.sleep(millis(5)).await;
    }
}

async fn claims(client: &Client) -> usize {
    client.children("/q/taken").linearizable().await.unwrap().names.len()
}

fn anyone_may(permissions: Permissions) -> Acl {
    Acl::new([AclEntry { permissions, identity: Identity::new("world", "anyone") }])
}

/// Runs `test` in a world in which a round trip takes 1 ms, and so does a sync.
fn check_in_one_zone(test: impl AsyncFn(World)) {
    let mut config = WorldConfig::without_servers();
    config.links.latency = Latency::fixed(Duration::from_micros(500));
    config.disk_latency = Latency::fixed(millis(1));
    check_with(0..1, &config, |world| test(world));
}

#[test]
fn rate_follows_the_number_of_handlers() {
    // A consumer that claims one item in each turn manages fewer than 200 items a second here.
    for (handlers, work, items, rate) in
        [(10, Duration::ZERO, 900, 3_000.0), (100, millis(200), 1_500, 1_200.0)]
    {
        check_in_one_zone(async |world| {
            let (_apps, sessions) = replicas::<3>(&world).await;
            fill(sessions[0].client(), 0..items).await;
            let (begun, began) = (Begun::default(), world.now());
            begun.consume_on_each(&sessions, handlers, work);
            until_empty(&world, sessions[0].client()).await;
            let reached = items as f64 / world.now().since(began).as_secs_f64();
            println!("3 × {handlers} handlers of {work:?}: {reached:.0} items a second");
            assert!(reached >= rate);
            assert_eq!(begun.sorted(), Vec::from_iter(0..items));
        });
    }
}

#[test]
fn busy_handlers_hold_the_oldest_items_and_share_one_watch() {
    check(0..2, async |world: World| {
        let (apps, sessions) = replicas::<3>(&world).await;
        fill(sessions[0].client(), 0..100).await;
        let begun = Begun::default();
        begun.consume_on_each(&sessions, 10, FOR_EVER);
        world.sleep(seconds(2)).await;
        assert_eq!(begun.sorted(), Vec::from_iter(0..30));
        assert_eq!(claims(sessions[0].client()).await, 30);
        for app in &apps {
            let watches = app.service.node().unwrap().inspect(Detail::Lists).await.unwrap().watches;
            let paths = watches.iter().flat_map(|watch| &watch.paths);
            assert_eq!(paths.filter(|path| path.is_within("/q")).count(), 1);
        }
    });
}

#[test]
fn single_handler_keeps_the_exact_order_also_for_an_urgent_item_that_it_adds() {
    check(0..2, async |world: World| {
        let (_apps, [producer, session, _]) = replicas(&world).await;
        fill(producer.client(), (0..50).filter(|number| *number != 21)).await;
        let (begun, urgent) = (Begun::default(), queue(session.client()).with_priority(1));
        let shared = begun.clone();
        session.consume(queue(session.client()), move |item| {
            shared.note(&item);
            let urgent = urgent.clone();
            async move { if item.data() == "20" { Ok(urgent.put("21").await?) } else { Ok(()) } }
        });
        fill(producer.client(), 50..100).await;
        until_empty(&world, producer.client()).await;
        assert_eq!(*begun.0.lock(), Vec::from_iter(0..100));
    });
}

#[test]
fn plain_consumer_gets_its_turns_alongside_many_handlers() {
    check_in_one_zone(async |world| {
        let (_apps, sessions) = replicas::<3>(&world).await;
        fill(sessions[0].client(), 0..2_000).await;
        let (begun, plain) = (Begun::default(), Begun::default());
        begun.consume_on_each(&sessions, 10, Duration::ZERO);
        let (mut consumer, shared) = (queue(sessions[1].client()).consumer(), plain.clone());
        sessions[1].spawn(async move {
            loop {
                let item = consumer.take().await?;
                shared.note(&item);
                item.done().await?;
            }
        });
        until_empty(&world, sessions[0].client()).await;
        println!("the plain consumer got {} items, and each handler {}", plain.len(), begun.len() / 30);
        assert!(plain.len() * 3 >= begun.len() / 30);
        assert_eq!(begun.len() + plain.len(), 2_000);
    });
}

#[test]
fn hung_handler_holds_up_only_its_item_and_a_different_handler_takes_the_rest() {
    check(0..1, async |world: World| {
        let (_apps, [session]) = replicas(&world).await;
        let (hung, healthy) = (Begun::default(), Begun::default());
        hung.consume(&session, session.client(), 1, FOR_EVER);
        healthy.consume(&session, session.client(), 1, Duration::ZERO);
        fill(session.client(), 0..50).await;
        world.sleep(seconds(2)).await;
        assert_eq!((hung.len(), healthy.len()), (1, 49));
        assert_eq!(queue(session.client()).len().await, Ok(1));
    });
}

#[test]
fn items_that_a_paused_or_dead_replica_has_announced_go_to_the_others() {
    for stop in [quorate_sim::Host::pause, quorate_sim::Host::crash] {
        check(0..2, async |world: World| {
            let (apps, sessions) = replicas::<3>(&world).await;
            let leader = world.leading_host().await;
            let victim = apps.iter().position(|app| app.host.name() != leader.name()).unwrap();
            let client = sessions[(victim + 1) % 3].client();
            let begun = Begun::default();
            begun.consume_on_each(&sessions, 20, Duration::ZERO);
            // The replicas collide at the first items, and then wait in line for more.
            fill(client, 0..200).await;
            until_empty(&world, client).await;
            world.sleep(seconds(1)).await;
            let lines = client.children("/zookeeper/turns").await.unwrap().names;
            let places = client.children(format!("/zookeeper/turns/{}", lines[0])).await.unwrap().names;
            assert_eq!(places.len(), 3);
            stop(&apps[victim].host);
            fill(client, 200..400).await;
            world.timeout(seconds(2), until_empty(&world, client)).await.unwrap();
            assert_eq!(begun.sorted(), Vec::from_iter(0..400));
        });
    }
}

#[test]
fn handlers_continue_through_a_failover_without_repeating_an_item() {
    check(0..2, async |world: World| {
        let (apps, sessions) = replicas::<3>(&world).await;
        let leader = world.leading_host().await;
        let survivors = apps.iter().zip(sessions).filter(|(app, _)| app.host.name() != leader.name());
        let sessions = Vec::from_iter(survivors.map(|(_, session)| session));
        fill(sessions[0].client(), 0..500).await;
        let begun = Begun::default();
        begun.consume_on_each(&sessions, 10, millis(10));
        until(&world, || begun.len() > 100).await;
        leader.crash();
        until_empty(&world, sessions[0].client()).await;
        assert_eq!(begun.sorted(), Vec::from_iter(0..500));
        assert_eq!(claims(sessions[0].client()).await, 0);
    });
}

#[test]
fn draining_replica_finishes_its_items_and_claims_no_more() {
    check(0..2, async |world: World| {
        let (apps, sessions) = replicas::<3>(&world).await;
        let (leaving, staying) = (Begun::default(), Begun::default());
        leaving.consume_on_each(&sessions[..1], 10, seconds(1));
        fill(sessions[1].client(), 0..100).await;
        until(&world, || leaving.len() == 10).await;
        staying.consume_on_each(&sessions[1..], 2, millis(200));
        apps[0].shut_down().await;
        until_empty(&world, sessions[1].client()).await;
        assert_eq!(leaving.sorted(), Vec::from_iter(0..10));
        assert_eq!(staying.sorted(), Vec::from_iter(10..100));
    });
}

#[test]
fn expiry_cancels_the_handlers_and_the_next_session_takes_their_items() {
    check(0..1, async |world: World| {
        let begun = Begun::default();
        let shared = begun.clone();
        let set_up = move |session: SessionScope| {
            shared.consume(&session, session.client(), 3, FOR_EVER);
            async { Ok(()) }
        };
        let apps: [App; 3] = start(&world, set_up).await;
        fill(&apps[0].client(), 0..9).await;
        until(&world, || begun.len() == 9).await;
        let session = apps[0].client().session_id();
        apps[0].host.isolate();
        while claims(&apps[1].client()).await > 6 {
            world.sleep(seconds(1)).await;
        }
        apps[0].host.rejoin();
        until(&world, || begun.len() == 12).await;
        assert_ne!(apps[0].client().session_id(), session);
        assert_eq!(claims(&apps[1].client()).await, 9);
    });
}

#[test]
fn deleted_claim_cancels_its_handler_although_the_watch_has_overflowed() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let store =
            Replica::with(&world, "one.app", |builder| builder.voters(1).open_clients("0.0.0.0:2181"));
        let admin = store.client().await;
        fill(&admin, 0..2).await;
        let begun = Begun::default();
        let shared = begun.clone();
        run_beside(&world, async move |session| {
            let mut options = quorate::remote::ConnectOptions::new()?;
            options.client.watch_buffer = 1;
            let client = Client::builder("one.app:2181").options(options).await?;
            shared.consume(&session, &client, 2, FOR_EVER);
            Ok(())
        });
        until(&world, || begun.len() == 2).await;
        let flood =
            (2..50).fold(admin.multi(), |multi, number| multi.enqueue(&queue(&admin), number.to_string()));
        flood.delete("/q/taken/entry-100-0000000001", ExpectedVersion::Any).await.unwrap();
        world.sleep(seconds(2)).await;
        log.assert_count(&["lost the claim"], 1);
        assert_eq!(begun.sorted(), [0, 1, 1]);
    });
}

/// Runs a service whose own ensemble is not the one at `one.app`.
fn run_beside<F>(world: &World, set_up: impl FnOnce(SessionScope) -> F + Clone + Send + Sync + 'static)
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    world.host("worker.other", move |_| {
        let builder = quorate::Server::builder("data").address("worker.other:7100").seeds(["other:7100"]);
        let (builder, set_up) = (builder.voters(1).secret([8; 32]), set_up.clone());
        async move {
            quorate::service::ServiceHandle::new()
                .run(builder, pending(), move |session| set_up.clone()(session))
                .await
        }
    });
}

#[test]
fn handlers_in_different_chroots_get_only_the_items_of_their_own_queue() {
    check(0..1, async |world: World| {
        let store =
            Replica::with(&world, "one.app", |builder| builder.voters(1).open_clients("0.0.0.0:2181"));
        let admin = store.client().await;
        let roots = [("/a", 0..30, Begun::default()), ("/b", 30..60, Begun::default())];
        for (root, ..) in &roots {
            admin.create(*root, "").await.unwrap();
        }
        let shared = roots.clone();
        run_beside(&world, async move |session| {
            let outside = Client::connect("one.app:2181").await?;
            for (root, numbers, begun) in shared {
                let servers = format!("one.app:2181{root}");
                let inside = [Client::connect(&servers).await?, Client::connect(&servers).await?];
                for client in inside.iter() {
                    begun.consume(&session, client, 3, millis(10));
                }
                fill(&inside[0], numbers).await;
                let misplaced = outside.multi().enqueue(&queue(&inside[0]), "99").await;
                assert_eq!(misplaced.unwrap_err().code(), Some(ErrorCode::BadArguments));
            }
            Ok(())
        });
        until(&world, || roots.iter().all(|(.., begun)| begun.len() == 30)).await;
        for (_, numbers, begun) in roots {
            assert_eq!(begun.sorted(), Vec::from_iter(numbers));
        }
    });
}

#[test]
fn each_claim_has_the_default_acl_of_its_own_handler() {
    check(0..1, async |world: World| {
        let (_apps, [session]) = replicas(&world).await;
        let (client, begun) = (session.client(), Begun::default());
        let restricted = anyone_may(Permissions::READ | Permissions::CREATE | Permissions::DELETE);
        begun.consume(&session, client, 1, FOR_EVER);
        begun.consume(&session, &client.with_default_acl(restricted.clone()), 1, FOR_EVER);
        fill(client, 0..5).await;
        until(&world, || begun.len() == 2).await;
        let mut acls = Vec::new();
        for name in client.children("/q/taken").await.unwrap().names.iter() {
            acls.push(client.acl(format!("/q/taken/{name}")).await.unwrap().0);
        }
        assert!(acls.contains(&restricted) && acls.contains(&Acl::open()), "{acls:?}");
    });
}

#[test]
fn refused_claims_and_an_unreadable_item_do_not_stall_the_other_handlers() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let (_apps, [session]) = replicas(&world).await;
        let (client, refused, begun) = (session.client(), Begun::default(), Begun::default());
        fill(client, 0..200).await;
        client.set_acl("/q/entries/entry-100-0000000003", anyone_may(Permissions::ADMIN)).await.unwrap();
        // The client is not authenticated, so the servers reject this ACL.
        refused.consume(&session, &client.with_default_acl(Acl::creator_only()), 20, Duration::ZERO);
        begun.consume(&session, client, 5, millis(10));
        world.sleep(seconds(3)).await;
        assert_eq!(begun.sorted(), Vec::from_iter((0..200).filter(|number| *number != 3)));
        assert_eq!(refused.len(), 0);
        log.assert_count(&["failed to take an item"], 50);
    });
}

#[test]
fn handlers_that_may_not_delete_claims_still_remove_their_items() {
    check(0..1, async |world: World| {
        let (_apps, [session]) = replicas(&world).await;
        let (client, begun) = (session.client(), Begun::default());
        fill(client, 0..10).await;
        client.create("/q/taken", "").acl(anyone_may(Permissions::READ | Permissions::CREATE)).await.unwrap();
        begun.consume(&session, client, 2, Duration::ZERO);
        until_empty(&world, client).await;
        assert_eq!(begun.sorted(), Vec::from_iter(0..10));
    });
}

#[test]
fn handlers_wait_quietly_while_the_disks_are_full() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let (apps, sessions) = replicas::<3>(&world).await;
        let (client, begun) = (sessions[0].client(), Begun::default());
        fill(client, 0..100).await;
        begun.consume_on_each(&sessions, 5, seconds(2));
        until(&world, || begun.len() == 15).await;
        for app in &apps {
            let disk = app.host.disk("data");
            let used: usize = disk.files().iter().map(|name| disk.contents(name).unwrap().len()).sum();
            disk.limit(Some(used as u64 + 10_000));
        }
        while client.put("/ballast", [1; 2_000]).await.is_ok() {}
        world.sleep(seconds(10)).await;
        assert_eq!((begun.len(), queue(client).len().await), (15, Ok(85)));
        log.assert_count(&["WARN", "recipes::queue"], 0);
        for app in apps.iter() {
            app.host.disk("data").limit(None);
        }
        until_empty(&world, client).await;
        assert_eq!(BTreeSet::from_iter(begun.sorted()).len(), begun.len());
    });
}
