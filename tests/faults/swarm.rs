//! Random simulations from a fixed list of seeds: safety under faults, then liveness after a majority is healed. Every failure
//! names its seed, and `tests/tools/src/bin/soak/` reproduces it with a trace. The `SCN-` numbers are those of
//! `tests/docs/scenarios.txt`.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::client::ClientError;
use quorate::peer::EnsembleProblem;
use quorate::types::{Acl, CreateMode, ErrorCode, ExpectedVersion, Write};
use quorate_sim::{
    Case, CoreShape, Fault, FaultKind, KeptEvents, Mode, Outage, SimServer, Swarm, World, WorldConfig,
};

fn assert_survives(swarm: &Swarm, seeds: impl IntoIterator<Item = u64>) {
    let mut committed = 0;
    for seed in seeds {
        let report = swarm.run(seed);
        assert!(
            report.failure.is_none(),
            "seed {seed}, {:?}: {}",
            report.kinds,
            report.failure.map(|failure| failure.to_string()).unwrap_or_default()
        );
        committed += report.counters.committed;
    }
    assert!(committed > 0, "no simulation committed anything");
}

#[test]
fn ensembles_survive_network_faults() {
    use FaultKind::{
        Disconnect, Duplication, ExpireSession, Hold, Loss, Partition, Reordering, Reset, SlowNetwork,
        StaleFrames,
    };
    let kinds = vec![
        Partition,
        Hold,
        Reset,
        Loss,
        Duplication,
        Reordering,
        StaleFrames,
        SlowNetwork,
        Disconnect,
        ExpireSession,
    ];
    let swarm = Swarm { kinds, fault_duration: Duration::from_secs(4), ..Swarm::default() };
    assert_survives(&swarm, 1..6);
}

#[test]
fn ensembles_survive_crashes_and_power_cuts() {
    use FaultKind::{Bounce, Crash, FsyncError, IoError, Pause, PowerLoss, PowerLossOfAll, TornWrite};
    let kinds = vec![Bounce, Crash, FsyncError, IoError, Pause, PowerLoss, PowerLossOfAll, TornWrite];
    let swarm = Swarm { kinds, fault_duration: Duration::from_secs(4), ..Swarm::default() };
    assert_survives(&swarm, 100..105);
}

#[test]
fn ensembles_survive_hung_disks() {
    use FaultKind::{Crash, DiskHang, Pause, PowerLoss};
    let kinds = vec![DiskHang, Crash, Pause, PowerLoss];
    let swarm = Swarm { kinds, fault_duration: Duration::from_secs(4), ..Swarm::default() };
    assert_survives(&swarm, 200..205);
}

#[test]
fn remote_clients_keep_their_guarantees_under_all_faults() {
    let swarm = Swarm { remote_clients: true, fault_duration: Duration::from_secs(4), ..Swarm::default() };
    assert_survives(&swarm, 300..305);
    assert_eq!(swarm.run(300).hash, swarm.run(300).hash, "two runs with the same seed differ");
}

/// Every kind of fault must actually happen in at least one simulation, not merely be enabled.
#[test]
fn scn_66_simulations_cover_every_kind_of_fault() {
    let required = [
        "partition",
        "partition_oneway",
        "hold",
        "release",
        "repair",
        "reset",
        "link",
        "crash",
        "restart",
        "bounce",
        "pause",
        "resume",
        "power_loss",
        "clock_jump",
        "clock_rate",
        "wall_jump",
        "disk_full",
        "disk_hang",
        "io_error",
        "fsync_error",
        "torn_write",
        "bit_flip",
        "wipe_disk",
        "swap_disks",
        "disconnect",
        "expire_session",
        "reconnect",
    ];
    let swarm = Swarm { fault_duration: Duration::from_secs(2), ..Swarm::default() };
    let (mut drawn, mut injected, mut compared) = (Vec::new(), BTreeSet::new(), (0, 0));
    let (mut lost, mut duplicated, mut reordered) = (false, false, false);
    for seed in 1_000.. {
        let report = swarm.run(seed);
        assert!(report.failure.is_none(), "seed {seed}: {:?}", report.failure);
        injected
            .extend(report.counters.faults.iter().filter(|(_, count)| **count > 0).map(|(name, _)| *name));
        drawn.extend(report.kinds);
        let network = report.counters.network;
        lost |= network.dropped > 0;
        duplicated |= network.duplicated > 0;
        reordered |= network.reordered > 0;
        compared.0 += report.counters.oracle.reads + report.counters.oracle.writes;
        compared.1 += report.counters.oracle.events;
        let all_drawn = FaultKind::ALL.iter().all(|kind| drawn.contains(kind));
        let all_injected = required.iter().all(|name| injected.contains(name));
        if all_drawn
            && all_injected
            && lost
            && duplicated
            && reordered
            && compared.0 > 1_000
            && compared.1 > 100
        {
            break;
        }
        assert!(seed < 1_040, "40 seeds are not enough: injected {injected:?}, compared {compared:?}");
    }
}

#[test]
fn healed_quorum_recovers_despite_permanent_faults_around_it() {
    let swarm = Swarm { fault_duration: Duration::from_secs(2), ..Swarm::new(Mode::Liveness) };
    let mut shapes = Vec::new();
    for seed in 1..5 {
        let report = swarm.run(seed);
        let final_faults = report.final_faults.expect("liveness mode reports the final faults");
        assert_eq!(report.failure, None, "seed {seed}, {final_faults:?}");
        shapes.push(final_faults.shape);
    }
    assert!(shapes.contains(&CoreShape::Clique));
}

#[test]
fn leader_that_cannot_synchronise_one_follower_and_loses_the_requests_of_the_other_is_replaced() {
    let case = r#"
        mode = "liveness"
        seed = 3940827846
        clients = 1
        until = "583.735ms"
        work_until = "10.583735s"
        workload = { data_len = 1, pause = "160ms", pipeline = 8 }
        final_faults.outages = [[3, { impaired = { loses_above = 700 } }]]
        plan.faults = [["128.346ms", { io_error = 1 }]]
    "#;
    assert_eq!(case.parse::<Case>().unwrap().run(KeptEvents::Nothing).failure, None);
}

#[test]
fn healed_quorum_recovers_after_three_elected_leaders_fail_at_their_first_write() {
    let case = r#"
        mode = "liveness"
        seed = 1
        clients = 1
        until = "2s"
        work_until = "2s"
        config.voters = 9
        workload = { steps = 1, session_timeout = "400ms" }
        final_faults.core = [1, 2, 3, 4, 5]
        plan.faults = [
            ["2s", { crash = 9 }],
            ["2s", { torn_write = 8 }],
            ["2s", { torn_write = 7 }],
            ["2s", { torn_write = 6 }],
        ]
    "#;
    assert_eq!(case.parse::<Case>().unwrap().run(KeptEvents::Nothing).failure, None);
}

#[test]
fn sessions_of_random_clients_outlast_the_round_trip_to_a_slow_leader() {
    let swarm = Swarm::new(Mode::Liveness);
    let mut slow = 0;
    for case in (1..300).map(|seed| swarm.case(seed)) {
        for (_, outage) in case.final_faults.outages {
            let Outage::Slow(delay) = outage else { continue };
            assert!(delay * 16 <= case.workload.session_timeout, "seed {}", case.seed);
            slow += 1;
        }
    }
    assert!(slow > 10);
}

#[test]
fn healthy_ensemble_absorbs_every_kind_of_stress() {
    let swarm = Swarm::new(Mode::Stress);
    let mut kinds = Vec::new();
    for case in (1..300).map(|seed| swarm.case(seed)) {
        if !kinds.contains(&case.stress) {
            kinds.push(case.stress);
            assert_eq!(swarm.run(case.seed).failure, None, "seed {}", case.seed);
        }
    }
    assert_eq!(kinds.len(), 49);
}

fn five_servers() -> WorldConfig {
    WorldConfig { voters: 5, ..WorldConfig::default() }
}

/// Cuts all links between servers, except those for which `kept` returns true.
fn keep_links(world: &World, kept: impl Fn(&SimServer, &SimServer) -> bool) {
    let servers = world.servers();
    for (index, a) in servers.iter().enumerate() {
        for b in servers.iter().skip(index + 1) {
            if !kept(a, b) {
                a.partition(b);
            }
        }
    }
}

/// SCN-34: only one server, the hub, can reach a quorum. The old leader still reaches the hub, but must step down so that
/// the hub can lead.
#[test]
fn scn_34_only_server_that_reaches_a_quorum_becomes_leader() {
    quorate_sim::check_with(0..2, &five_servers(), async |world: World| {
        let old = world.leader().await;
        world.client().create("/before", "").await.unwrap();
        let hub = world.servers().into_iter().find(|server| server.id() != old.id()).unwrap();
        keep_links(&world, |a, b| a.id() == hub.id() || b.id() == hub.id());
        world.sleep(Duration::from_secs(10)).await;
        assert_eq!(world.leader().await.id(), hub.id());
        world.client().create("/after", "").await.unwrap();
    });
}

/// SCN-36: the servers form a line, and each reaches only its neighbours. Leadership must not flap forever.
#[test]
fn scn_36_servers_on_a_line_settle_on_one_leader() {
    quorate_sim::check_with(0..2, &five_servers(), async |world: World| {
        world.leader().await;
        keep_links(&world, |a, b| a.id().number().abs_diff(b.id().number()) == 1);
        world.sleep(Duration::from_secs(15)).await;
        let settled = world.leader().await.status().unwrap();
        world.client().create("/on-a-line", "").await.unwrap();
        world.sleep(Duration::from_secs(30)).await;
        let still = world.leader().await.status().unwrap();
        assert_eq!((still.server, still.epoch), (settled.server, settled.epoch));
    });
}

/// SCN-37: a server that can send but not receive keeps looking for a leader. The others keep their leader.
#[test]
fn scn_37_server_that_receives_nothing_does_not_disturb_the_leader() {
    quorate_sim::check_with(0..2, &WorldConfig::default(), async |world: World| {
        let leader = world.leader().await;
        let before = leader.status().unwrap();
        let send_only = world.servers().into_iter().find(|server| server.id() != leader.id()).unwrap();
        for other in world.servers() {
            if other.id() != send_only.id() {
                world.apply(Fault::PartitionOneway(other.id(), send_only.id()));
            }
        }
        world.sleep(Duration::from_secs(30)).await;
        let after = world.leader().await.status().unwrap();
        assert_eq!((after.server, after.epoch), (before.server, before.epoch));
        assert!(!send_only.status().unwrap().serving);
    });
}

/// Every step of a server takes virtual time here, and one client sends the most expensive requests. The writes of other clients must
/// stay fast, and the leader must not change.
#[test]
fn expensive_requests_do_not_block_other_writers() {
    // Slow the servers down, to simulate a tree ten times the size of the one in this test.
    let mut config = WorldConfig { work_time: Duration::from_micros(1), ..WorldConfig::default() };
    config.limits.request_work /= 10;
    quorate_sim::check_with(0..1, &config, async |world: World| {
        let (heavy, other) = (world.client(), world.client());
        other.create("/other", "").await.unwrap();
        let writer = world.spawn({
            let world = world.clone();
            async move {
                let mut longest = Duration::ZERO;
                while !matches!(other.exists("/done").await, Ok(Some(_))) {
                    let sent_at = world.now();
                    other.set("/other", "x").await.unwrap();
                    longest = longest.max(world.now().since(sent_at));
                    world.sleep(Duration::from_millis(20)).await;
                }
                longest
            }
        });
        let create =
            |path: String, mode| Write::Create { path: path.into(), data: None, acl: Acl::open(), mode };
        heavy.create("/flat", "").await.unwrap();
        for first in (0..20_000).step_by(1_000) {
            let nodes =
                (first..first + 1_000).map(|node| create(format!("/flat/{node}"), CreateMode::EPHEMERAL));
            heavy.write(Write::Multi(nodes.collect())).await.unwrap();
        }
        heavy.create("/zookeeper/quota/flat", "").await.unwrap();
        let limits = "/zookeeper/quota/flat/zookeeper_limits";
        let replacements = (0..500).flat_map(|_| {
            let delete = Write::Delete { path: limits.into(), expected: ExpectedVersion::Any };
            [create(limits.to_owned(), CreateMode::PERSISTENT), delete]
        });
        heavy.write(Write::Multi(replacements.collect())).await.unwrap();
        let all = heavy.delete_tree("/flat").limit(u32::MAX).await;
        assert_eq!(all, Err(ClientError::Refused(ErrorCode::TooExpensive.into())));
        heavy.close().await.unwrap();
        world.client().create("/done", "").await.unwrap();
        let longest = writer.await.unwrap();
        assert!(longest <= Duration::from_millis(250), "a write took {longest:?}");
        assert_eq!(world.counters().epochs, 1, "the leader must not change");
    });
}

#[test]
fn emptied_majority_founds_nothing_while_a_server_loads_its_data() {
    let mut config = WorldConfig::default();
    // Each chunk takes one read of the disk, so that the loading takes several seconds.
    (config.limits.snapshot_every, config.limits.snapshot_chunk) = (10, 8);
    config.disk_latency.min = Duration::from_millis(5);
    for (seed, head_start) in [(1, Duration::ZERO), (2, Duration::from_millis(500))] {
        let world = World::with(seed, config.clone());
        let ran = world.run(async {
            let client = world.client();
            for _ in 0..20 {
                client.put("/kept", vec![7; 8_000]).await.unwrap();
            }
            world.sleep(Duration::from_secs(30)).await;
            let [loading, emptied @ ..] = [1, 2, 3].map(|number| world.server(number));
            loading.crash();
            for server in emptied.iter() {
                world.apply(Fault::Format(server.id()));
            }
            loading.restart();
            world.sleep(head_start).await;
            for server in emptied.iter() {
                server.restart();
            }
            world.sleep(Duration::from_secs(2)).await;
            assert!(loading.is_running() && loading.status().is_none(), "seed {seed}: the loading has ended");
            for server in emptied {
                let problems = server.node().unwrap().problems().await.unwrap();
                let defers = |problem: &_| matches!(problem, EnsembleProblem::EnsembleExists { .. });
                assert!(problems.iter().any(defers), "seed {seed}: {problems:?}");
                assert!(!server.status().unwrap().serving, "seed {seed}");
            }
        });
        world.end();
        assert_eq!(ran, Ok(()), "seed {seed}");
    }
}

/// Nothing on any disk shows that the second epoch had a leader, so no protocol can avoid using it again.
#[test]
fn epoch_that_only_restored_directories_knew_is_led_again() {
    let world = World::new(1);
    let ran = world.run(async {
        let second = Duration::from_secs(1);
        let first = world.leader().await;
        let others: Vec<_> = world.servers().into_iter().filter(|server| server.id() != first.id()).collect();
        world.sleep(second).await;
        for server in others.iter() {
            world.apply(Fault::CopyDirectory(server.id()));
        }
        first.crash();
        world.sleep(5 * second).await;
        let forgotten = world.leader().await.status().unwrap();
        for server in others.iter() {
            world.apply(Fault::RestoreDirectory(server.id()));
        }
        for server in world.servers().iter() {
            server.restart();
        }
        world.sleep(5 * second).await;
        let repeated = world.leader().await.status().unwrap();
        assert_eq!((repeated.server, repeated.epoch), (first.id(), forgotten.epoch));
    });
    world.end();
    assert_eq!(ran, Ok(()));
}
