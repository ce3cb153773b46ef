//! How long healthy servers cannot write after a fault, in simulated time. With `--nocapture`, the tests print their figures.

use std::assert_matches;
use std::time::Duration;

use quorate::client::{Client, ClientOptions};
use quorate::peer::{EnsembleProblem, Timing};
use quorate_sim::{
    CoveragePoint, Fault, Impairment, Latency, LinkFaults, Rate, SimServer, World, WorldConfig,
};

const SEEDS: std::ops::Range<u64> = 0..5;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn embedded(voters: u64) -> WorldConfig {
    let (client_latency, disk_latency) = (Latency::fixed(ms(0)), Latency::fixed(Duration::from_micros(100)));
    WorldConfig { voters, client_latency, disk_latency, time_limit: ms(4_000_000), ..WorldConfig::default() }
}

/// Returns the timing of a usual `zoo.cfg`.
fn stock(voters: u64) -> WorldConfig {
    WorldConfig { timing: Timing { tick: ms(2_000), ..Timing::default() }, ..embedded(voters) }
}

fn delayed(millis: u64) -> LinkFaults {
    LinkFaults { latency: Latency::fixed(ms(millis)), ..LinkFaults::default() }
}

fn lossy(percent: u32) -> LinkFaults {
    LinkFaults { drop: Rate::percent(percent), ..LinkFaults::default() }
}

/// A running ensemble, and a client that knows only its first follower.
struct Scene {
    world: World,
    leader: SimServer,
    others: Vec<SimServer>,
    client: Client,
}

impl Scene {
    fn run<T>(seed: u64, config: &WorldConfig, test: impl AsyncFnOnce(&Self) -> T) -> T {
        let world = World::with(seed, config.clone());
        let result = world.run(async {
            let (leader, mut others) = (world.leader().await, world.servers());
            others.retain(|server| server.id() != leader.id());
            let options = ClientOptions { session_timeout: ms(10_000), ..ClientOptions::new([1; 32]) };
            let client = world.process().client_of(&[others[0].id()], options);
            client.connected().await.unwrap();
            world.sleep(ms(3_000 + seed * 230)).await;
            test(&Self { world: world.clone(), leader, others, client }).await
        });
        world.end();
        result.unwrap()
    }

    /// Returns how long a write of 3 kB takes. It fails if the session has expired.
    async fn write(&self) -> Duration {
        let began = self.world.now();
        let write = self.world.timeout(ms(60_000), self.client.set("/", [0; 3_000]).into_future());
        write.await.expect("a write has no end").unwrap();
        self.world.now().since(began)
    }

    fn on_links_of_leader(&self, fault: impl Fn(quorate::ServerId, quorate::ServerId) -> Fault) {
        for other in self.others.iter() {
            self.world.apply(fault(self.leader.id(), other.id()));
        }
    }

    /// Checks that no link is bad. The leader would report one within these ten seconds, or give way.
    async fn assert_sound(&self, epochs: u64) {
        for _ in 0..10 {
            self.world.sleep(ms(1_000)).await;
            assert_eq!(self.problems().await, []);
        }
        assert_eq!(self.world.counters().epochs, epochs);
    }

    async fn problems(&self) -> Vec<EnsembleProblem> {
        let mut problems = Vec::new();
        for node in self.world.servers().iter().filter_map(SimServer::node) {
            problems.extend(node.problems().await.unwrap());
        }
        problems
    }
}

/// Checks the longest of the pauses that follow `fault`.
fn assert_pause(name: &str, config: &WorldConfig, limit: Duration, fault: impl AsyncFn(&Scene)) {
    let pause = async |scene: &Scene| {
        let began = scene.world.now();
        fault(scene).await;
        scene.write().await;
        scene.world.now().since(began)
    };
    let longest = SEEDS.map(|seed| Scene::run(seed, config, pause)).max().unwrap();
    println!("{name}, with a tick of {:?}: {longest:.2?}", config.timing.tick);
    assert!(longest <= limit, "{name}: {longest:?}");
}

#[test]
fn leader_that_vanishes_or_cannot_receive_is_replaced_after_the_sync_timeout() {
    for (config, limit) in [(embedded(3), ms(1_500)), (stock(3), ms(12_000))] {
        assert_pause("the leader vanishes", &config, limit, async |scene| scene.leader.isolate());
        assert_pause("it cannot receive", &config, limit, async |scene| {
            scene.on_links_of_leader(|leader, other| Fault::PartitionOneway(other, leader));
        });
    }
}

#[test]
fn leader_that_loses_large_frames_is_replaced() {
    for (config, limit) in [(embedded(3), ms(3_000)), (stock(3), ms(15_000))] {
        assert_pause("it loses large frames", &config, limit, async |scene| {
            scene.on_links_of_leader(|leader, other| {
                Fault::Impair(leader, other, Impairment::LosesAbove(1_400))
            });
        });
    }
}

#[test]
fn candidate_whose_bulk_frames_are_lost_makes_one_bid() {
    // Without measured round trips, a bid lasts for the whole init timeout of 2 s.
    assert_pause("all restart, and the favourite loses frames", &embedded(3), ms(4_000), async |scene| {
        let servers = scene.world.servers();
        for other in &servers[..2] {
            scene.world.apply(Fault::Impair(servers[2].id(), other.id(), Impairment::LosesBulk));
        }
        for server in servers.iter() {
            server.bounce();
        }
    });
}

#[test]
fn follower_without_a_link_to_the_leader_gets_another_leader() {
    assert_pause("one link breaks", &embedded(3), ms(4_000), async |scene| {
        scene.leader.partition(&scene.others[0])
    });
}

#[test]
fn slow_leader_is_reported_and_gives_way() {
    assert_pause("its links take 300 ms", &embedded(3), ms(60_000), async |scene| {
        scene.on_links_of_leader(|leader, other| Fault::Link(leader, other, delayed(300)));
        scene.on_links_of_leader(|leader, other| Fault::Link(other, leader, delayed(300)));
        let mut problems = Vec::new();
        while scene.write().await > ms(50) {
            problems.extend(scene.problems().await);
        }
        assert_matches!(problems[..], [EnsembleProblem::SlowLeader { .. }, ..], "{problems:?}");
    });
}

#[test]
fn dead_or_hung_successor_costs_about_a_tick() {
    for (config, limit) in [(embedded(5), ms(600)), (stock(5), ms(3_000))] {
        for (name, fail) in [("dead", SimServer::crash as fn(&SimServer)), ("hung", SimServer::hang_disk)] {
            assert_pause(&format!("its successor is {name}"), &config, limit, async |scene| {
                fail(&scene.others[3]);
                scene.leader.node().unwrap().shutdown();
                scene.world.sleep(ms(1)).await;
            });
        }
    }
}

#[test]
fn sessions_outlast_a_blackout() {
    for config in [embedded(3), stock(3)] {
        assert_pause("all links break for 15 s", &config, ms(19_000), async |scene| {
            for server in scene.world.servers().iter() {
                server.isolate();
            }
            scene.world.sleep(ms(15_000)).await;
            for server in scene.world.servers().iter() {
                server.rejoin();
            }
        });
    }
}

#[test]
fn lost_frame_costs_no_tick_if_another_frame_follows() {
    Scene::run(1, &stock(3), async |scene| {
        scene.world.apply(Fault::PartitionOneway(scene.others[0].id(), scene.leader.id()));
        let _lost = scene.world.spawn(scene.client.set("/", "").into_future());
        scene.world.sleep(ms(1)).await;
        scene.leader.rejoin();
        assert!(scene.write().await < ms(200));
    });
}

#[test]
fn reordered_and_lost_frames_interrupt_no_server() {
    let latency = Latency { min: ms(1), spread: ms(9), tail: Rate::NEVER };
    let reordering = LinkFaults { latency, reorder: Rate::ALWAYS, ..LinkFaults::default() };
    for (links, limit) in [(reordering, ms(50)), (lossy(1), ms(350))] {
        Scene::run(1, &embedded(3), async |scene| {
            scene.world.network().set_all_faults(links);
            for _ in 0..300 {
                assert!(scene.write().await < limit, "{links:?}");
            }
            assert!(scene.world.counters().coverage.contains(&(CoveragePoint::StopsServing, 0)), "{links:?}");
        });
    }
}

#[test]
fn lost_frames_of_a_megabyte_are_named_within_seconds() {
    for (seed, is_from_leader) in SEEDS.flat_map(|seed| [(seed, true), (seed, false)]) {
        Scene::run(seed, &embedded(3), async |scene| {
            scene.on_links_of_leader(|leader, other| {
                let (from, to) = if is_from_leader { (leader, other) } else { (other, leader) };
                Fault::Impair(from, to, Impairment::LosesAbove(1_400))
            });
            let began = scene.world.now();
            let _write = scene.world.spawn(scene.client.set("/", vec![0; 1_000_000]).into_future());
            while !scene
                .problems()
                .await
                .iter()
                .any(|it| matches!(it, EnsembleProblem::LargeFramesLost { .. }))
            {
                assert!(
                    scene.world.now() < began + ms(7_000),
                    "seed {seed}, from the leader: {is_from_leader}"
                );
                scene.world.sleep(ms(50)).await;
            }
        });
    }
}

#[test]
fn observer_notices_at_once_that_its_leader_has_restarted() {
    Scene::run(1, &WorldConfig { observers: 1, ..stock(3) }, async |scene| {
        scene.leader.bounce();
        scene.world.sleep(ms(500)).await;
        let [observer, voter] = [2, 0].map(|index| scene.others[index].status().unwrap());
        assert!(observer.serving && observer.epoch == voter.epoch && voter.epoch.number() > 1);
    });
}

#[test]
fn leader_that_sits_out_returns_if_the_others_are_no_quorum() {
    assert_pause("it is needed", &embedded(3), ms(2_500), async |scene| {
        scene.others[1].crash();
        scene.on_links_of_leader(|leader, other| Fault::Impair(leader, other, Impairment::LosesAbove(1_400)));
        let _lost = scene.world.spawn(scene.client.set("/", [0; 3_000]).into_future());
        while scene.leader.status().unwrap().serving {
            scene.world.sleep(ms(1)).await;
        }
        scene.leader.rejoin();
    });
}

#[test]
fn follower_that_receives_no_large_frames_reports_that() {
    Scene::run(1, &embedded(3), async |scene| {
        let ailing = scene.others[1].id();
        scene.world.apply(Fault::Impair(scene.leader.id(), ailing, Impairment::LosesAbove(1_400)));
        scene.write().await;
        scene.world.sleep(ms(3_000)).await;
        let problems = scene.problems().await;
        assert_matches!(problems[..], [EnsembleProblem::LargeFramesLost { to, .. }] if to == ailing,
            "{problems:?}");
        scene.world.sleep(ms(10_000)).await;
        assert_eq!(scene.world.counters().epochs, 1, "no other leader is known to do better");
    });
}

#[test]
fn jitter_and_distance_cause_no_election_and_no_problem() {
    let jitter = Latency { min: ms(1), spread: ms(60), tail: Rate::NEVER };
    let spikes = Latency { min: ms(1), spread: ms(1), tail: Rate::percent(2) };
    for (latency, minutes) in [(jitter, 15), (spikes, 10), (Latency::fixed(ms(150)), 10)] {
        let config = WorldConfig { links: LinkFaults { latency, ..LinkFaults::default() }, ..embedded(3) };
        Scene::run(1, &config, async |scene| {
            for _ in 0..minutes * 12 {
                scene.write().await;
                scene.world.sleep(ms(5_000)).await;
                assert_eq!(scene.problems().await, [], "{latency:?}");
            }
            assert_eq!(scene.world.counters().epochs, 1, "{latency:?}");
        });
    }
}

#[test]
fn distant_servers_replace_their_leader_at_the_first_attempt() {
    Scene::run(1, &WorldConfig { links: delayed(150), ..embedded(3) }, async |scene| {
        scene.leader.crash();
        assert!(scene.write().await < ms(6_000));
        assert_eq!(scene.others[0].status().unwrap().epoch.number(), 2);
    });
}

#[test]
fn linearizable_read_takes_one_round_trip_if_follower_and_leader_are_a_quorum() {
    for (voters, round_trips) in [(3, 1), (5, 2)] {
        Scene::run(1, &WorldConfig { links: delayed(10), ..embedded(voters) }, async |scene| {
            let began = scene.world.now();
            scene.client.get("/").linearizable().await.unwrap();
            assert_eq!(scene.world.now().since(began).as_millis() / 20, round_trips, "{voters} voters");
        });
    }
}

#[test]
fn leader_with_another_fault_on_each_link_is_replaced() {
    assert_pause("each of its links half works", &embedded(3), ms(4_000), async |scene| {
        let leader = scene.leader.id();
        scene.world.apply(Fault::Impair(scene.others[0].id(), leader, Impairment::LosesAbove(1_400)));
        scene.world.apply(Fault::Impair(leader, scene.others[1].id(), Impairment::LosesBulk));
    });
}

#[test]
fn equal_loss_on_all_links_changes_no_leader() {
    Scene::run(1, &WorldConfig { links: lossy(1), ..embedded(3) }, async |scene| {
        // At first, some link has not had a loss yet.
        scene.world.sleep(ms(120_000)).await;
        let epochs = scene.world.counters().epochs;
        scene.world.sleep(ms(480_000)).await;
        assert_eq!(scene.world.counters().epochs, epochs);
    });
}

#[test]
fn lossy_observer_changes_no_leader() {
    Scene::run(2, &WorldConfig { observers: 1, ..embedded(3) }, async |scene| {
        let observer = scene.others[2].id();
        for voter in &scene.world.servers()[..3] {
            scene.world.apply(Fault::Link(observer, voter.id(), lossy(40)));
            scene.world.apply(Fault::Link(voter.id(), observer, lossy(40)));
        }
        scene.world.sleep(ms(120_000)).await;
        assert_eq!(scene.world.counters().epochs, 1);
    });
}

#[test]
fn restarts_and_pauses_leave_no_link_bad() {
    Scene::run(1, &embedded(3), async |scene| {
        for server in scene.others.iter().cycle().take(4) {
            server.pause();
            scene.world.sleep(ms(3_000)).await;
            server.resume();
            scene.world.sleep(ms(1_000)).await;
            server.bounce();
            scene.world.sleep(ms(1_000)).await;
        }
        scene.leader.bounce();
        scene.assert_sound(2).await;
    });
}

#[test]
fn snapshot_on_a_narrow_link_makes_no_link_bad() {
    let mut config = embedded(3);
    config.limits.snapshot_every = 2;
    config.limits.log_window = 1;
    Scene::run(1, &config, async |scene| {
        let late = &scene.others[1];
        late.crash();
        for _ in 0..12 {
            scene.client.create("/part-", vec![1; 50_000]).sequential().await.unwrap();
            scene.world.sleep(ms(1_000)).await;
        }
        let narrow = LinkFaults { bytes_per_milli: 40, ..LinkFaults::default() };
        scene.world.apply(Fault::Link(scene.leader.id(), late.id(), narrow));
        late.restart();
        for has_arrived in [false, true] {
            scene.assert_sound(1).await;
            assert_eq!(late.status().unwrap().serving, has_arrived);
        }
    });
}

#[test]
fn problem_of_a_lost_quorum_ends_when_a_long_synchronisation_begins() {
    let mut config = embedded(3);
    config.limits.snapshot_every = 2;
    config.limits.log_window = 1;
    Scene::run(1, &config, async |scene| {
        let late = &scene.others[1];
        late.crash();
        for _ in 0..12 {
            scene.client.create("/part-", vec![1; 50_000]).sequential().await.unwrap();
            scene.world.sleep(ms(1_000)).await;
        }
        scene.others[0].crash();
        late.isolate();
        late.restart();
        scene.world.sleep(ms(15_000)).await;
        assert_eq!(scene.problems().await.len(), 2);

        late.rejoin();
        let narrow = LinkFaults { bytes_per_milli: 40, ..LinkFaults::default() };
        scene.world.apply(Fault::Link(scene.leader.id(), late.id(), narrow));
        scene.world.sleep(ms(5_000)).await;
        let mut seconds_without_service = 0;
        while !late.status().unwrap().serving {
            assert_eq!(scene.problems().await, [], "after {seconds_without_service} s");
            scene.world.sleep(ms(1_000)).await;
            seconds_without_service += 1;
        }
        assert!(seconds_without_service >= 5, "the synchronisation was too fast to show anything");
    });
}

#[test]
fn lasting_loss_of_the_quorum_is_a_problem() {
    Scene::run(1, &embedded(3), async |scene| {
        for server in scene.others.iter() {
            server.crash();
        }
        scene.world.sleep(ms(5_000)).await;
        assert_eq!(scene.problems().await, []);
        scene.world.sleep(ms(10_000)).await;
        let problems: Vec<_> = scene.problems().await.iter().map(ToString::to_string).collect();
        assert_eq!(
            problems,
            ["the server does not serve: there is no leader; no answer from: server 1, server 2"]
        );
        for server in scene.others.iter() {
            server.restart();
        }
        scene.assert_sound(2).await;
    });
}

#[test]
fn majority_writes_although_one_of_its_voters_gets_only_the_bulk_frames_of_the_old_leader() {
    for seed in 0..2 {
        let took = Scene::run(seed, &embedded(5), async |scene| {
            let (world, leader) = (&scene.world, scene.leader.id());
            let [first, second, third, outsider] = [0, 1, 2, 3].map(|index| scene.others[index].id());
            for voter in [first, second, third] {
                world.apply(Fault::Partition(outsider, voter));
            }
            world.apply(Fault::Link(third, leader, delayed(120)));
            world.apply(Fault::Impair(leader, third, Impairment::LosesUrgent));
            for _ in 0..10 {
                scene.write().await;
                world.sleep(ms(100)).await;
            }
            for voter in [first, second] {
                world.apply(Fault::Impair(voter, leader, Impairment::LosesBulk));
            }
            scene.write().await
        });
        assert!(took < ms(8_000), "seed {seed}: {took:?}");
    }
}

#[test]
fn holder_keeps_its_lock_through_a_change_of_the_voters_on_slow_disks() {
    for seed in 0..2 {
        Scene::run(seed, &WorldConfig { observers: 1, ..embedded(3) }, async |scene| {
            let world = &scene.world;
            let guard = quorate::recipes::Lock::new(&scene.client, "/lock").unwrap().acquire().await.unwrap();
            for server in world.servers() {
                world.apply(Fault::SlowDisk(server.id(), ms(1_500)));
            }
            let writer = scene.client.clone();
            drop(world.spawn(async move { while writer.put("/load", "").await.is_ok() {} }));
            world.sleep(ms(5_000)).await;

            // The first attempt can be undone, because the leader does not know yet how slow the observer has become.
            for _ in 0..2 {
                world.apply(Fault::ChangeMembers(0b1_1110 & !(1 << scene.others[1].id().number())));
                assert!(world.timeout(ms(30_000), guard.lost()).await.is_none(), "seed {seed}");
            }
            let members = world.leader().await.status().unwrap().members;
            assert!(members.member(world.server(4).id()).unwrap().voting);
        });
    }
}
