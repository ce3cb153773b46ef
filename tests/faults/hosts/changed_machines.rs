//! New builds of a machine, on servers that have stopped, were killed, or were restored.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use parking_lot::Mutex;
use quorate::backup::{self, FoundingOptions, Survivor};
use quorate::hooks::restore_from_bytes;
use quorate::machine::{Context, Machine, Machines};
use quorate::peer::{Ensemble, PeerConfig};
use quorate::storage::{FileStorageOptions, IfEmpty};
use quorate::{ClusterId, Server, ServerBuilder, ServerId};
use quorate_sim::World;
use quorate_sim::disk::SimDisk;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::support::{Replica, check, seconds};

const NAME: &str = "points";
const RECORD: &str = "last-stop";

/// Defines a machine whose query returns its first field.
macro_rules! points {
    ($name:ident { $total:ident $(, $field:ident)* }, $oldest:literal..=$version:literal, $apply:expr) => {
        #[derive(Clone, Default, Serialize, Deserialize)]
        #[serde(default)]
        struct $name {
            $total: u64,
            $($field: u64),*
        }

        impl Machine for $name {
            const VERSION: u16 = $version;
            const OLDEST_VERSION: u16 = $oldest;
            type Command = u64;
            type Reply = ();
            type Query = ();
            type Answer = u64;

            fn apply(&mut self, points: u64, at: &Context) {
                let apply: fn(&mut Self, u64, &Context) = $apply;
                apply(self, points, at);
            }

            fn query(&self, (): ()) -> u64 {
                self.$total
            }
        }
    };
}

points!(Points { total }, 1..=1, |it, points, _| it.total += points);
points!(Doubled { total }, 1..=1, |it, points, _| it.total += 2 * points);
points!(Capped { total }, 1..=1, |it, points, _| it.total += points.min(100));
points!(Renamed { sum }, 1..=1, |it, points, _| it.sum += points);
points!(Wider { total, unused }, 1..=1, |it, points, _| it.total += points);
points!(Higher { total }, 1..=2, |it, points, at| it.total += points * u64::from(at.version));
points!(Converted { sum }, 2..=2, |it, points, _| it.sum += points);

impl From<Points> for Converted {
    fn from(Points { total }: Points) -> Self {
        Self { sum: total }
    }
}

type Build = fn(ServerBuilder) -> ServerBuilder;

fn with<M: Machine>(builder: ServerBuilder) -> ServerBuilder {
    builder.machine::<M>(NAME)
}

struct Service {
    world: World,
    replicas: Vec<Replica>,
    /// What the next process runs.
    build: Arc<Mutex<Build>>,
}

impl Service {
    /// Starts servers whose logs have commands for 50 points.
    async fn start(world: &World, voters: u64) -> Self {
        let build = Arc::new(Mutex::new(with::<Points> as Build));
        let start = |id| {
            let (build, members) =
                (Arc::clone(&build), (1..=voters).map(|id| (id, format!("s{id}.app:7100"))));
            Replica::custom(world, &format!("s{id}.app"), move |_| {
                build.lock()(Server::builder("data").members(id, members.clone()).secret([7; 32]))
            })
        };
        let replicas = (1..=voters).map(start).collect();
        let service = Self { world: world.clone(), replicas, build };
        for _ in 0..5 {
            service.add(10).await;
        }
        service.assert_total(50).await;
        service
    }

    async fn add(&self, points: u64) {
        self.replicas[0].client().await.machine::<Points>(NAME).send(points).await.unwrap();
    }

    async fn assert_total(&self, total: u64) {
        for replica in &self.replicas {
            replica.ready(&self.world).await;
            let points = replica.client().await.machine::<Points>(NAME);
            assert_eq!(points.query(()).linearizable().await.unwrap(), total);
        }
    }

    /// Asserts that no server serves, and that the first one says how to accept its replay.
    async fn assert_refused(&self) {
        let first = &self.replicas[0];
        if self.replicas.len() == 1 {
            return assert!(first.error().await.to_string().contains(RECORD));
        }
        self.world.sleep(seconds(30)).await;
        for replica in &self.replicas {
            assert!(!replica.node().await.is_ready().await.unwrap());
        }
        let problems = format!("{:?}", first.node().await.problems().await.unwrap());
        assert!(problems.contains(RECORD), "{problems}");
    }

    /// Keeps the simulator from reporting the wrong state, which the servers must find by themselves.
    fn expect_faulty_builds(&self) {
        for replica in self.replicas.iter() {
            replica.host.set_faulty_build(true);
        }
    }

    async fn stop(&self) {
        join_all(self.replicas.iter().map(Replica::stop)).await;
    }

    fn start_all(&self, build: Build) {
        *self.build.lock() = build;
        for replica in self.replicas.iter() {
            replica.host.restart();
        }
    }

    async fn roll(&self, replica: &Replica, build: Build) {
        replica.stop().await;
        *self.build.lock() = build;
        replica.host.restart();
        replica.ready(&self.world).await;
    }
}

#[test]
fn servers_that_all_get_a_changed_apply_wait_and_say_why_until_it_is_rolled_back() {
    check(0..2, async |world| {
        let service = Service::start(&world, 3).await;
        service.expect_faulty_builds();
        service.stop().await;
        service.start_all(with::<Doubled>);
        world.sleep(seconds(90)).await;
        for replica in &service.replicas {
            let node = replica.node().await;
            assert!(!node.is_ready().await.unwrap());
            let problems = format!("{:?}", node.problems().await.unwrap());
            assert!(problems.contains("`VERSION`") && problems.contains(RECORD), "{problems}");
        }
        service.stop().await;
        service.start_all(with::<Points>);
        service.assert_total(50).await;
    });
}

#[test]
fn only_voter_refuses_a_changed_apply_and_changes_no_file_until_the_record_is_deleted() {
    check(0..1, async |world| {
        let service = Service::start(&world, 1).await;
        service.stop().await;
        let (replica, disk) = (&service.replicas[0], service.replicas[0].host.disk("data"));
        let contents = || replica.files().iter().map(|name| disk.contents(name)).collect::<Vec<_>>();
        let before = contents();
        service.expect_faulty_builds();
        service.start_all(with::<Doubled>);
        assert!(replica.error().await.to_string().contains(RECORD));
        assert!(contents() == before);
        disk.lose_file(RECORD);
        service.start_all(with::<Doubled>);
        service.assert_total(100).await;
    });
}

#[test]
fn changed_apply_is_noticed_after_all_servers_were_killed() {
    for voters in [1, 3] {
        check(0..2, async |world| {
            let service = Service::start(&world, voters).await;
            world.sleep(seconds(2)).await;
            // The replay must continue beyond the record.
            for _ in 0..20 {
                service.replicas[0].client().await.put("/other", vec![0; 100_000]).await.unwrap();
            }
            service.expect_faulty_builds();
            service.start_all(with::<Doubled>);
            service.assert_refused().await;
            service.start_all(with::<Points>);
            service.assert_total(50).await;
        });
    }
}

#[test]
fn changed_apply_is_noticed_after_a_restore_of_a_backup_a_rescue_or_a_survivor() {
    for (voters, source) in [(1, "backup"), (3, "backup"), (1, "rescue"), (1, "survivor")] {
        check(0..1, async |world| {
            let service = Service::start(&world, voters).await;
            world.sleep(seconds(2)).await;
            let first = &service.replicas[0];
            let save = async move |server: Server| {
                match source {
                    "backup" => drop(server.node().backup().await.unwrap().save("saved").await.unwrap()),
                    _ => drop(backup::rescue("data", "saved").await.unwrap()),
                }
                (Some(server), ())
            };
            first.take(save).await;
            let (saved, old) = (first.host.disk(".").contents("saved").unwrap(), SimDisk::new());
            first.host.crash();
            old.swap(&first.host.disk("data"));
            for replica in service.replicas.iter() {
                replica.host.wipe_disk();
            }

            let into = Arc::new(first.host.disk("data"));
            let options = FileStorageOptions::new(ClusterId::new(1), ServerId::new(1), IfEmpty::Refuse);
            let founding = FoundingOptions::default().session_max(seconds(0));
            match source {
                "survivor" => Survivor::open(Arc::new(old), &options).unwrap().recover_with(into, &founding),
                _ => restore_from_bytes(&saved, into, &options, &founding),
            }
            .unwrap();
            service.expect_faulty_builds();
            service.start_all(with::<Doubled>);
            service.assert_refused().await;
            service.start_all(with::<Points>);
            service.assert_total(50).await;
        });
    }
}

#[test]
fn canary_that_has_recorded_a_wrong_state_recovers_when_it_is_rolled_back() {
    check(0..2, async |world| {
        let service = Service::start(&world, 3).await;
        let canary = &service.replicas[2];
        service.expect_faulty_builds();
        service.roll(canary, with::<Capped>).await;
        service.add(500).await;
        let points = canary.client().await.machine::<Points>(NAME);
        assert_eq!(points.query(()).linearizable().await.unwrap(), 150);
        service.roll(canary, with::<Points>).await;
        service.assert_total(550).await;
        service.stop().await;
        service.start_all(with::<Points>);
        service.assert_total(550).await;
    });
}

#[test]
fn missing_torn_or_outdated_record_keeps_no_correct_build_from_starting() {
    for voters in [1, 3] {
        check(0..1, async |world| {
            let service = Service::start(&world, voters).await;
            let disks: Vec<_> = service.replicas.iter().map(|replica| replica.host.disk("data")).collect();
            service.stop().await;
            let old = disks[0].contents(RECORD).unwrap();
            let flipped =
                old.iter().enumerate().map(|(at, byte)| byte ^ u8::from(at == old.len() - 1)).collect();
            let records =
                [Some(old.clone()), Some(old[..old.len() / 2].to_vec()), Some(flipped), None, Some(old)];
            for (total, record) in (50..).zip(records) {
                for disk in &disks {
                    disk.lose_file(RECORD);
                    for record in record.iter() {
                        disk.put_file(RECORD, record);
                    }
                }
                service.start_all(with::<Points>);
                service.assert_total(total).await;
                service.add(1).await;
                service.stop().await;
            }
        });
    }
}

#[test]
fn each_documented_change_works_in_a_rollout_and_when_all_restart_together() {
    let held: Build = |builder| with::<Higher>(builder).hold_machine(NAME);
    let converting: Build = |builder| with::<Points>(builder).machine_upgrade::<Points, Converted>(NAME);
    let histories: [&[Build]; 4] = [
        &[with::<Higher>, with::<Higher>],
        &[held, with::<Points>],
        &[with::<Wider>, with::<Points>],
        &[converting, converting],
    ];
    for builds in histories {
        for (voters, is_rolling) in [(3, true), (3, false), (1, false)] {
            check(0..1, async |world| {
                let service = Service::start(&world, voters).await;
                for build in builds {
                    if is_rolling {
                        for replica in &service.replicas {
                            service.roll(replica, *build).await;
                        }
                    } else {
                        service.stop().await;
                        service.start_all(*build);
                    }
                    service.assert_total(50).await;
                    world.sleep(seconds(3)).await;
                }
            });
        }
    }
}

#[test]
fn removed_machine_does_not_keep_the_servers_from_restarting_together() {
    check(0..1, async |world| {
        let service = Service::start(&world, 3).await;
        for _ in 0..2 {
            service.stop().await;
            service.start_all(|builder| with::<Points>(builder).remove_machine(NAME));
            join_all(service.replicas.iter().map(|replica| replica.ready(&world))).await;
            world.sleep(seconds(3)).await;
        }
        assert!(service.replicas[0].client().await.machine::<Points>(NAME).query(()).await.is_err());
    });
}

#[test]
fn build_that_would_drop_a_field_of_the_snapshot_does_not_start() {
    check(0..1, async |world| {
        let service = Service::start(&world, 1).await;
        // A new machine is saved after its first 100 commands.
        for _ in 0..150 {
            service.add(1).await;
        }
        world.sleep(seconds(3)).await;
        service.stop().await;
        service.start_all(with::<Renamed>);
        let error = service.replicas[0].error().await.to_string();
        assert!(error.contains("data in `total`"), "{error}");
        service.start_all(with::<Points>);
        service.assert_total(200).await;
    });
}

/// The release after `Points`. The command 0 fills its new field.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Extended<T> {
    total: u64,
    #[serde(default)]
    added: T,
}

trait Added: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    fn filled() -> Self;
}

impl Added for Option<u32> {
    fn filled() -> Self {
        Some(0)
    }
}

impl Added for BTreeMap<String, u64> {
    fn filled() -> Self {
        [("ann".to_owned(), 0)].into()
    }
}

impl<T: Added> Machine for Extended<T> {
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, points: u64, _: &Context) {
        self.total += points;
        if points == 0 {
            self.added = T::filled();
        }
    }

    fn query(&self, (): ()) -> u64 {
        self.total
    }
}

#[test]
fn rollback_is_refused_only_if_a_new_field_has_data_even_if_its_values_are_zero() {
    for build in [with::<Extended<Option<u32>>> as Build, with::<Extended<BTreeMap<String, u64>>>] {
        for is_filled in [false, true] {
            check(0..1, async |world| {
                let service = Service::start(&world, 1).await;
                service.roll(&service.replicas[0], build).await;
                service.add(u64::from(!is_filled)).await;
                // A new machine is saved after its first 100 commands.
                for _ in 0..150 {
                    service.add(1).await;
                }
                world.sleep(seconds(3)).await;
                service.stop().await;
                service.start_all(with::<Points>);
                if is_filled {
                    let error = service.replicas[0].error().await.to_string();
                    assert!(error.contains("data in `added`"), "{error}");
                } else {
                    service.assert_total(201).await;
                }
            });
        }
    }
}

#[test]
fn machines_of_the_builder_and_of_its_config_both_apply() {
    check(0..1, async |world| {
        let replica = Replica::custom(&world, "s1.app", |_| {
            let server = ServerId::new(1);
            let ensemble =
                Ensemble::majority([server]).with_address(server, "s1.app:7100:1".parse().unwrap());
            let mut config = PeerConfig::new(ClusterId::new(1), server, ensemble, [1; 32]);
            config.set_machines(Machines::new().with::<Higher>("configured"));
            let builder = Server::builder("data").config(config.into()).secret([7; 32]).may_found(true);
            with::<Higher>(builder).hold_machine("configured")
        });
        let client = replica.client().await;
        for (name, total) in [(NAME, 2), ("configured", 1)] {
            client.machine::<Higher>(name).send(1).await.unwrap();
            assert_eq!(client.machine::<Higher>(name).query(()).await.unwrap(), total, "{name}");
        }
    });
}
