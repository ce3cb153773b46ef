//! Shards: who owns what while members come, go and fail.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::channel::oneshot;
use futures::{FutureExt as _, future};

use quorate::client::ClientOptions;
use quorate::recipes::{RecipeError, Shard, Shards, across_sessions};
use quorate::{ExpectedVersion, SeededRng, Zxid};
use quorate_sim::{JoinHandle, Process, World};

use super::support::{FEW_SEEDS, SEEDS, TIMEOUT, check, inject_fault, open, options};

const COUNT: u32 = 10;

/// Records whose work runs for each shard. Panics if two run at once, or a token does not grow.
#[derive(Clone, Default)]
struct Owners(Arc<Mutex<OwnersState>>);

#[derive(Default)]
struct OwnersState {
    running: BTreeMap<u32, String>,
    tokens: BTreeMap<u32, Zxid>,
    starts: usize,
}

struct Running(Owners, u32);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.0.lock().unwrap().running.remove(&self.1);
    }
}

impl Owners {
    async fn work(self, address: &str, shard: Shard) {
        let (other, before) = {
            let mut state = self.0.lock().unwrap();
            state.starts += 1;
            let other = state.running.insert(shard.number(), address.to_owned());
            (other, state.tokens.insert(shard.number(), shard.token()))
        };
        assert_eq!(other, None, "shard {} has two owners", shard.number());
        assert!(before < Some(shard.token()));
        let _running = Running(self, shard.number());
        pending::<()>().await;
    }

    fn starts(&self) -> usize {
        self.0.lock().unwrap().starts
    }

    /// Waits until the members have these numbers of shards, in any order.
    async fn settle(&self, world: &World, expected: &[usize]) {
        loop {
            let mut counts = BTreeMap::<String, usize>::new();
            for owner in self.0.lock().unwrap().running.values() {
                *counts.entry(owner.clone()).or_default() += 1;
            }
            let mut counts: Vec<_> = counts.into_values().collect();
            counts.sort_unstable();
            if counts == expected {
                return;
            }
            world.sleep(Duration::from_millis(1)).await;
        }
    }
}

struct Member {
    process: Process,
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), RecipeError>>,
}

/// Starts a member that outlives its sessions.
fn start(world: &World, owners: &Owners, address: &'static str) -> Member {
    let (process, owners, (stop, stopped)) = (world.process(), owners.clone(), oneshot::channel());
    let (open, stopped) = (open(&process), stopped.shared());
    let work = move |client| {
        let (owners, stopped) = (owners.clone(), stopped.clone());
        async move {
            let work = |shard| owners.clone().work(address, shard);
            Shards::new(&client, "/shards", COUNT)?.serve_until(address, stopped.map(drop), work).await
        }
    };
    let ended = process.spawn(async move { across_sessions(open, work).await? });
    Member { process, stop, ended }
}

#[test]
fn only_the_shards_of_a_member_that_comes_or_goes_move_and_none_waits_for_a_timeout() {
    check(FEW_SEEDS, async |world: World| {
        let owners = Owners::default();
        let planner = start(&world, &owners, "a");
        owners.settle(&world, &[10]).await;
        let _other = start(&world, &owners, "b");
        owners.settle(&world, &[5, 5]).await;
        let (starts, _third) = (owners.starts(), start(&world, &owners, "c"));
        owners.settle(&world, &[3, 3, 4]).await;
        assert_eq!(owners.starts(), starts + 3);

        let (starts, began) = (owners.starts(), world.now());
        let own = owners.0.lock().unwrap().running.values().filter(|owner| *owner == "a").count();
        planner.stop.send(()).unwrap();
        planner.ended.await.unwrap().unwrap();
        owners.settle(&world, &[5, 5]).await;
        assert_eq!(owners.starts(), starts + own);
        assert!(world.now().since(began) < TIMEOUT / 10);
    });
}

#[test]
fn no_shard_has_two_owners_under_faults_and_all_get_one_again() {
    check(SEEDS, async |world: World| {
        let (owners, mut rng) = (Owners::default(), SeededRng::seed_from_u64(world.seed()));
        let members = ["a", "b", "c"].map(|address| start(&world, &owners, address));
        for _ in 0..8 {
            world.sleep(Duration::from_millis(rng.below(800))).await;
            inject_fault(&world, &members[rng.below(3) as usize].process, &mut rng).await;
        }
        owners.settle(&world, &[3, 3, 4]).await;
        members[0].process.kill();
        owners.settle(&world, &[5, 5]).await;
    });
}

#[test]
fn wrong_target_and_deleted_nodes_are_repaired_without_a_second_owner() {
    check(FEW_SEEDS, async |world: World| {
        let (owners, operator) = (Owners::default(), world.client());
        let _members = ["a", "b"].map(|address| start(&world, &owners, address));
        owners.settle(&world, &[5, 5]).await;
        for target in ["nonsense", r#"{"members":[],"owners":[7]}"#] {
            operator.set("/shards/target", target).await.unwrap();
            world.sleep(TIMEOUT).await;
            owners.settle(&world, &[5, 5]).await;
        }
        for name in operator.children("/shards/members").await.unwrap().names {
            operator.delete(format!("/shards/members/{name}")).await.unwrap();
        }
        world.sleep(TIMEOUT).await;
        owners.settle(&world, &[5, 5]).await;
    });
}

#[test]
fn deleted_path_is_created_again() {
    check(FEW_SEEDS, async |world: World| {
        let (operator, tokens) = (world.client(), Arc::new(Mutex::new(BTreeMap::new())));
        let _members = ["a", "b"].map(|address| {
            let (shards, tokens) =
                (Shards::new(&world.client(), "/shards", COUNT).unwrap(), Arc::clone(&tokens));
            world.spawn(async move {
                let work = |shard: Shard| {
                    future::ready(_ = tokens.lock().unwrap().insert(shard.number(), shard.token()))
                };
                shards.serve(address, work).await.unwrap();
            })
        });
        world.sleep(TIMEOUT).await;
        let before = operator.sync().await.unwrap();
        operator.delete_tree("/shards").await.unwrap();
        world.sleep(TIMEOUT).await;
        assert_eq!(tokens.lock().unwrap().values().filter(|token| **token > before).count(), COUNT as usize);
        assert_eq!(operator.get("/shards/count").await.unwrap().text().unwrap(), "10");
    });
}

#[test]
fn blocked_planner_goes_on_planning_and_is_passed_over_until_it_runs_again() {
    check(FEW_SEEDS, async |world: World| {
        let (owners, shards) = (Owners::default(), Shards::new(&world.client(), "/shards", COUNT).unwrap());
        let mut blocked = Box::pin(shards.serve("a", |shard| owners.clone().work("a", shard)));
        future::select(&mut blocked, Box::pin(owners.settle(&world, &[10]))).await;
        let [_healthy, dying] = ["b", "c"].map(|address| start(&world, &owners, address));
        future::select(&mut blocked, Box::pin(owners.settle(&world, &[3, 3, 4]))).await;

        // From here, nothing polls the first member.
        let kept = owners.0.lock().unwrap().running.values().filter(|owner| *owner == "a").count();
        dying.process.kill();
        owners.settle(&world, &[kept, 10 - kept]).await;
        future::select(&mut blocked, Box::pin(owners.settle(&world, &[5, 5]))).await;
    });
}

#[test]
fn router_follows_the_owners_until_its_session_ends() {
    check(FEW_SEEDS, async |world: World| {
        let (owners, client) = (Owners::default(), world.client());
        let shards = Shards::new(&client, "/shards", COUNT).unwrap();
        let router = shards.router().await.unwrap();
        assert_eq!(router.owner_of("key"), None);
        let _members = ["a", "b"].map(|address| start(&world, &owners, address));
        owners.settle(&world, &[5, 5]).await;
        world.sleep(TIMEOUT).await;
        let running = owners.0.lock().unwrap().running.clone();
        assert!(running.iter().all(|(shard, owner)| router.owner(*shard).as_ref() == Some(owner)));
        assert_eq!(router.owner_of("key").as_ref(), running.get(&shards.shard_of("key")));
        client.close().await.unwrap();
        assert_eq!(router.owner_of("key"), None);
    });
}

#[test]
fn shard_of_a_key_never_changes() {
    check(0..1, async |world: World| {
        // XXH3 of no bytes is 0x2d06800538d394c2.
        assert_eq!(Shards::new(&world.client(), "/shards", 65_536).unwrap().shard_of(""), 0x94c2);
    });
}

#[test]
fn work_can_write_during_its_grace_but_not_afterwards() {
    check(FEW_SEEDS, async |world: World| {
        let (client, kept) = (world.process().client_with(options()), Mutex::new(None));
        let shards = Shards::new(&client, "/shards", 1).unwrap().grace(TIMEOUT);
        let work = |shard: Shard| {
            *kept.lock().unwrap() = Some(shard.clone());
            async move {
                shard.moving().await;
                shard.write(|multi| multi.put("/saved", "in time")).await.unwrap();
            }
        };
        shards.serve_until("a", world.sleep(2 * TIMEOUT), work).await.unwrap();
        let old = kept.into_inner().unwrap().unwrap();
        let late = old.write(|multi| multi.set("/saved", "late", ExpectedVersion::Any)).await;
        assert_matches!(late, Err(RecipeError::Removed(_)));
        assert_eq!(client.get("/saved").await.unwrap().bytes(), "in time");
    });
}

#[test]
fn wrong_counts_and_an_invalid_strategy_are_errors() {
    check(0..1, async |world: World| {
        let client = world.client();
        for count in [0, Shards::MAX_COUNT + 1] {
            assert_matches!(Shards::new(&client, "/shards", count), Err(RecipeError::ShardCount { .. }));
        }
        let shards =
            Shards::new(&client, "/shards", COUNT).unwrap().strategy(|_, owners| vec![1; owners.len()]);
        let failed = shards.serve("a", |_| future::ready(())).await;
        assert_matches!(failed, Err(RecipeError::InvalidAssignment(_)));
        let failed = Shards::new(&client, "/shards", 11).unwrap().serve("a", |_| future::ready(())).await;
        assert_matches!(failed, Err(RecipeError::OtherShardCount { own: 11, stored: 10, .. }));
    });
}

#[test]
fn small_sets_of_a_member_that_leaves_spread_over_the_others() {
    check(0..1, async |world: World| {
        let working = Arc::new(Mutex::new(BTreeSet::new()));
        let mut clients = Vec::new();
        for address in ["a", "b", "c", "d"] {
            let client = world.client();
            for set in 0..12 {
                let shards = Shards::new(&client, format!("/set-{set}"), 1).unwrap();
                let working = Arc::clone(&working);
                let work = move |_| {
                    working.lock().unwrap().insert(address);
                    pending()
                };
                world.spawn(async move { shards.serve(address, work).await });
            }
            clients.push(client);
            world.sleep(TIMEOUT).await;
        }
        assert_eq!(working.lock().unwrap().len(), 1, "a placed shard has moved");
        clients[0].close().await.unwrap();
        world.sleep(TIMEOUT).await;
        assert_eq!(working.lock().unwrap().len(), 4);
    });
}

#[test]
fn stopping_member_gets_its_grace_although_the_planner_has_just_died() {
    check(FEW_SEEDS, async |world: World| {
        let (planner, client) = (world.process(), world.client());
        let patient =
            ClientOptions { session_timeout: Duration::from_secs(30), ..ClientOptions::new([1; 32]) };
        let first = Shards::new(&planner.client_with(patient), "/shards", COUNT).unwrap();
        planner.spawn(async move { first.serve("first", |_| pending()).await });
        world.sleep(Duration::from_secs(5)).await;
        let third = Shards::new(&world.client(), "/shards", COUNT).unwrap();
        world.spawn(async move { third.serve("third", |_| pending()).await });

        client.create("/saved", "").await.unwrap();
        let save = |shard: Shard| async move {
            shard.moving().await;
            shard.write(|multi| multi.put(format!("/saved/{}", shard.number()), "")).await.unwrap();
        };
        let second = Shards::new(&client, "/shards", COUNT).unwrap().grace(Duration::from_secs(1));
        let stop = world.sleep(Duration::from_secs(5)).map(|()| planner.kill());
        second.serve_until("second", stop, save).await.unwrap();
        assert!(client.children("/saved").await.unwrap().names.len() >= COUNT as usize / 3);
    });
}

#[test]
fn members_that_stop_together_do_not_wait_for_a_dead_planner() {
    check(FEW_SEEDS, async |world: World| {
        let owners = Owners::default();
        let planner = start(&world, &owners, "a");
        owners.settle(&world, &[10]).await;
        let others = ["b", "c"].map(|address| start(&world, &owners, address));
        owners.settle(&world, &[3, 3, 4]).await;

        planner.process.kill();
        let began = world.now();
        let stop = async |member: Member| {
            member.stop.send(()).unwrap();
            member.ended.await.unwrap().unwrap();
        };
        future::join_all(others.map(stop)).await;
        assert!(world.now().since(began) < TIMEOUT / 10);
    });
}

#[test]
fn stopping_member_with_a_long_grace_keeps_its_shards_until_a_new_planner_assigns_them() {
    check(FEW_SEEDS, async |world: World| {
        let (planner, seconds) = (world.process(), Duration::from_secs);
        let patient = ClientOptions { session_timeout: seconds(30), ..ClientOptions::new([1; 32]) };
        let first = Shards::new(&planner.client_with(patient), "/shards", COUNT).unwrap();
        planner.spawn(async move { first.serve("first", |_| pending()).await });
        world.sleep(seconds(5)).await;
        let successor = world.process();
        let second = Shards::new(&successor.client(), "/shards", COUNT).unwrap();
        successor.spawn(async move { second.serve("second", |_| pending()).await });

        let third = Shards::new(&world.client(), "/shards", COUNT).unwrap().grace(seconds(60));
        let began = world.now();
        let stop = world.sleep(seconds(5)).map(|()| planner.kill());
        third.serve_until("third", stop, async |shard: Shard| shard.moving().await).await.unwrap();
        let took = world.now().since(began);
        assert!(seconds(25) < took && took < seconds(45), "{took:?}");
    });
}
