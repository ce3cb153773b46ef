//! Worlds that are steered into situations which random faults hardly ever produce.
//!
//! A server whose clock almost stands still never times out. It keeps its role while the others move on.

use std::time::Duration;

use quorate::client::{Client, ClientOptions};
use quorate::types::Epoch;

use crate::checks::ServerEvent;
use crate::{Fault, Impairment, Latency, LinkFaults, Rate, SimServer, World, WorldConfig, check_with};

const SECOND: Duration = Duration::from_secs(1);

/// Clock rates, in millionths.
const FROZEN: u64 = 1_000;
const SLOW: u64 = 100_000;

/// Runs a test in worlds whose disks are slow enough to act between the start and the end of a write.
fn check(test: impl AsyncFn(&World)) {
    check_without(&[], test);
}

/// Like [`check`], in worlds where the servers `absent` have never run.
fn check_without(absent: &[u64], test: impl AsyncFn(&World)) {
    let config = WorldConfig {
        disk_latency: Latency::fixed(Duration::from_millis(4)),
        time_limit: 120 * SECOND,
        ..WorldConfig::default()
    };
    check_with(0..3, &config, async |world: World| {
        for server in absent.iter() {
            world.server(*server).crash();
        }
        world.client().create("/value", "old").await.unwrap();
        world.sleep(SECOND).await;
        test(&world).await;
        let all: Vec<_> = world.servers().iter().map(SimServer::id).collect();
        world.heal(&all);
        world.demand_progress(&all, 30 * SECOND).await.unwrap();
    });
}

async fn wait_until(world: &World, is_done: impl Fn() -> bool) {
    while !is_done() {
        world.sleep(Duration::from_millis(1)).await;
    }
}

/// Returns a client of these servers that sends no heartbeat during a test.
async fn quiet_client(world: &World, servers: &[&SimServer]) -> Client {
    let servers: Vec<_> = servers.iter().map(|server| server.id()).collect();
    let options = ClientOptions { session_timeout: 60 * SECOND, ..world.client_options() };
    let client = world.process().client_of(&servers, options);
    client.connected().await.unwrap();
    client
}

/// Returns the leader and its two followers.
async fn roles(world: &World) -> [SimServer; 3] {
    let leader = world.leader().await.id();
    let mut servers = world.servers();
    servers.sort_by_key(|server| server.id() != leader);
    servers.try_into().unwrap()
}

fn serves(server: &SimServer) -> bool {
    server.status().is_some_and(|status| status.serving)
}

/// Isolates the leader when all its heartbeats are answered, and lets the others write with a new leader.
async fn replace_leader(world: &World, [leader, one, other]: &[SimServer; 3], rate: u64) {
    world.apply(Fault::ClockRate(leader.id(), rate));
    world.sleep(Duration::from_millis(200)).await;
    leader.isolate();
    wait_until(world, || world.current_leader().is_some_and(|new| new.id() != leader.id())).await;
    quiet_client(world, &[one, other]).await.set("/value", "new").await.unwrap();
    assert!(serves(leader), "the old leader has not noticed anything");
}

#[test]
fn replaced_leader_answers_no_linearizable_read() {
    check(async |world| {
        let servers = roles(world).await;
        let reader = quiet_client(world, &[&servers[0]]).await;
        replace_leader(world, &servers, FROZEN).await;
        let read = world.timeout(2 * SECOND, async { reader.get("/value").linearizable().await }).await;
        assert!(read.is_none(), "{read:?}");
    });
}

#[test]
fn server_with_an_empty_disk_gives_a_replaced_leader_no_quorum() {
    // The old leader has never seen this server, so only the server's own report shows that it has lost data.
    check_without(&[1], async |world| {
        let servers = roles(world).await;
        let [leader, emptied, other] = &servers;
        let writer = quiet_client(world, &[leader]).await;
        emptied.partition(leader);
        emptied.restart();
        replace_leader(world, &servers, SLOW).await;
        emptied.wipe_disk();
        emptied.partition(other);
        world.apply(Fault::Repair(emptied.id(), leader.id()));
        emptied.restart();
        let write = world.timeout(4 * SECOND, async { writer.set("/value", "stale").await }).await;
        assert!(!matches!(write, Some(Ok(_))), "{write:?}");
        assert_eq!(
            emptied.status().unwrap().leader,
            Some(leader.id()),
            "the server has found the old leader"
        );
    });
}

#[test]
fn server_with_a_damaged_log_does_not_lead() {
    check(async |world| {
        let [behind, complete, damaged] = [1, 2, 3].map(|number| world.server(number));
        let client = quiet_client(world, &[&damaged]).await;
        world.sleep(SECOND).await;
        behind.crash();
        client.create("/only-on-two", "").await.unwrap();
        world.sleep(SECOND).await;
        complete.crash();
        damaged.crash();
        let disk = world.with_machine(damaged.id(), |machine| machine.disk.clone()).unwrap();
        let record = disk.durable_files().into_iter().find_map(|(file, bytes)| {
            Some((file, bytes.windows(12).position(|name| name == b"/only-on-two")?))
        });
        let (file, offset) = record.unwrap();
        disk.flip_bit(&file, offset as u64, 0);
        world.inner().checker().handle_event(world.now(), damaged.id(), &ServerEvent::Damaged);
        behind.restart();
        damaged.restart();
        world.sleep(10 * SECOND).await;
        assert!(damaged.is_running() && !serves(&damaged) && !serves(&behind));
    });
}

/// Returns the last epoch that the server has begun to promise.
fn promised(world: &World, server: &SimServer) -> Epoch {
    world.inner().checker().with_cluster(|cluster| cluster.servers[&server.id()].requested.accepted)
}

/// Lets server 2 choose an epoch, which it cannot announce. Server 1 promises `rivals` epochs to server 3, beginning
/// with the same one. Then it returns to server 2, whose bid must fail.
async fn return_to_an_overtaken_bid(world: &World, rivals: u32) {
    let [voter, overtaken, rival] = [1, 2, 3].map(|number| world.server(number));
    let before = promised(world, &voter);
    for server in world.servers().iter() {
        server.crash();
    }
    rival.isolate();
    voter.restart();
    overtaken.restart();
    wait_until(world, || promised(world, &overtaken) > before).await;
    overtaken.isolate();
    world.apply(Fault::ClockRate(overtaken.id(), FROZEN));
    let epoch = promised(world, &overtaken);

    for _ in 0..rivals {
        let before = promised(world, &voter);
        world.apply(Fault::Repair(voter.id(), rival.id()));
        voter.bounce();
        rival.restart();
        wait_until(world, || promised(world, &voter) > before).await;
        // The promise arrives, but the voter receives nothing more.
        world.apply(Fault::PartitionOneway(rival.id(), voter.id()));
        world.sleep(Duration::from_millis(100)).await;
        rival.crash();
    }
    assert_eq!(promised(world, &voter).number(), epoch.number() + rivals - 1);

    world.apply(Fault::Repair(voter.id(), overtaken.id()));
    voter.bounce();
    wait_until(world, || voter.status().is_some_and(|status| status.leader == Some(overtaken.id()))).await;
    world.sleep(SECOND).await;
    assert_ne!(overtaken.status().unwrap().epoch, epoch);
}

#[test]
fn epoch_that_was_promised_to_another_bid_is_not_promised_again() {
    check(async |world| return_to_an_overtaken_bid(world, 1).await);
}

#[test]
fn epoch_before_the_last_promised_one_is_not_promised() {
    check(async |world| return_to_an_overtaken_bid(world, 2).await);
}

#[test]
fn leader_that_has_lost_its_quorum_sits_out() {
    check(async |world| {
        let [leader, one, other] = roles(world).await;
        for follower in [one, other] {
            world.apply(Fault::PartitionOneway(follower.id(), leader.id()));
        }
        wait_until(world, || !serves(&leader)).await;
        leader.rejoin();
        world.sleep(SECOND).await;
        assert!(world.leader().await.id() != leader.id(), "the failed leader has won again");
    });
}

#[test]
fn voter_that_has_failed_more_often_returns_later() {
    check(async |world| {
        let mut failures = Vec::new();
        for _ in 0..5 {
            let [leader, one, other] = roles(world).await;
            for follower in [one, other] {
                world.apply(Fault::PartitionOneway(follower.id(), leader.id()));
            }
            wait_until(world, || !serves(&leader)).await;
            failures.push(leader.id());
            leader.rejoin();
            world.sleep(2 * SECOND).await;
        }
        let is_streak = |three: &[_]| three.iter().all(|leader| *leader == three[0]);
        assert!(!failures.windows(3).any(is_streak), "one voter fails again and again: {failures:?}");
    });
}

#[test]
fn leader_with_lossy_links_is_replaced_once() {
    check(async |world| {
        let [leader, one, other] = roles(world).await;
        let lossy = LinkFaults { drop: Rate::percent(8), ..LinkFaults::default() };
        for follower in [one, other] {
            world.apply(Fault::Link(leader.id(), follower.id(), lossy));
        }
        world.sleep(60 * SECOND).await;
        assert!(world.leader().await.id() != leader.id(), "the leader with lossy links has stayed");
        assert_eq!(world.counters().epochs, 2);
    });
}

#[test]
fn voter_with_bad_links_makes_no_bid() {
    check_with(0..3, &WorldConfig { voters: 5, ..WorldConfig::default() }, async |world: World| {
        let leader = world.leader().await;
        let favourite = world.server(4);
        world.sleep(2 * SECOND).await;
        for other in world.servers() {
            world.apply(Fault::Impair(favourite.id(), other.id(), Impairment::LosesBulk));
        }
        world.sleep(3 * SECOND).await;
        leader.crash();
        let bids = || favourite.status().unwrap().leader == Some(favourite.id());
        wait_until(&world, || bids() || world.current_leader().is_some()).await;
        assert!(!bids(), "a voter with bad links was elected");
    });
}

#[test]
fn leader_gives_way_despite_a_short_interruption_of_another_link() {
    check(async |world| {
        let [leader, one, other] = roles(world).await;
        leader.partition(&one);
        world.sleep(SECOND / 2).await;
        leader.rejoin();
        leader.partition(&other);
        world.sleep(5 * SECOND).await;
        assert_eq!(world.leader().await.id(), one.id());
    });
}

#[test]
fn leader_gives_way_to_no_link_that_is_unusually_slow() {
    check(async |world| {
        let [leader, one, other] = roles(world).await;
        let slow = LinkFaults { latency: Latency::fixed(SECOND / 4), ..LinkFaults::default() };
        world.apply(Fault::Link(one.id(), other.id(), slow));
        world.sleep(5 * SECOND).await;
        leader.partition(&other);
        world.sleep(10 * SECOND).await;
        assert!(world.counters().epochs == 1, "the leader has given way to a slow link");
    });
}

#[test]
fn voter_that_sits_out_returns_once_it_is_needed() {
    check(async |world| {
        let [leader, one, other] = roles(world).await;
        other.pause();
        leader.partition(&one);
        wait_until(world, || !serves(&leader)).await;
        leader.rejoin();
        world.sleep(3 * SECOND).await;
        assert!(serves(&one), "a voter that is needed still sits out");
    });
}

/// Lets `sender` lose a probe to each of the `receivers`.
async fn lose_probes(world: &World, sender: &SimServer, receivers: &[&SimServer]) {
    for receiver in receivers {
        world.apply(Fault::Impair(sender.id(), receiver.id(), Impairment::LosesBulk));
        world.sleep(Duration::from_millis(450)).await;
        world.apply(Fault::Repair(sender.id(), receiver.id()));
        world.sleep(SECOND).await;
    }
}

#[test]
fn lossy_leader_is_replaced_although_it_has_just_given_way() {
    check(async |world| {
        let [leader, one, other] = roles(world).await;
        let leads = |server: &SimServer| world.current_leader().is_some_and(|it| it.id() == server.id());
        leader.partition(&other);
        wait_until(world, || leads(&one)).await;
        leader.rejoin();
        world.sleep(2 * SECOND).await;
        one.crash();
        wait_until(world, || leads(&leader)).await;
        one.restart();
        world.sleep(2 * SECOND).await;
        lose_probes(world, &leader, &[&one, &other, &one, &other]).await;
        world.sleep(3 * SECOND).await;
        assert!(!leads(&leader), "the leader with lossy links has stayed");
    });
}

#[test]
fn lossy_leader_stays_if_the_other_link_had_a_loss_too() {
    check(async |world| {
        let [leader, one, other] = roles(world).await;
        lose_probes(world, &one, &[&other]).await;
        lose_probes(world, &other, &[&one]).await;
        world.sleep(35 * SECOND).await;
        lose_probes(world, &leader, &[&one, &other, &one, &other]).await;
        world.sleep(3 * SECOND).await;
        assert!(world.counters().epochs == 1, "losses on all links have changed the leader");
    });
}

#[test]
fn probes_that_are_lost_behind_a_backlog_change_no_leader() {
    check(async |world| {
        let [leader, one, other] = roles(world).await;
        let client = quiet_client(world, &[&leader]).await;
        for follower in [&one, &other, &one, &other] {
            let narrow = LinkFaults { bytes_per_milli: 100, ..LinkFaults::default() };
            world.apply(Fault::Link(leader.id(), follower.id(), narrow));
            client.set("/value", vec![0; 100_000]).await.unwrap();
            lose_probes(world, &leader, &[follower]).await;
            world.apply(Fault::Link(leader.id(), follower.id(), LinkFaults::default()));
        }
        world.sleep(3 * SECOND).await;
        assert!(world.counters().epochs == 1, "load has changed the leader");
    });
}
