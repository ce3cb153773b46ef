//! The life of an ensemble of identical replicas.

use std::assert_matches;

use futures::future::join_all;
use quorate::peer::MemberChange;
use quorate::{ReplicaError, Server, ServerId, StartError, StopReason};
use quorate_sim::World;

use super::support::{Replica, check, seconds};

const SEEDS: std::ops::Range<u64> = 0..2;

/// Starts three replicas and a fourth one, which becomes the observer 4.
async fn four(world: &World) -> [Replica; 4] {
    let [a, b, c] = Replica::three(world);
    a.client().await.put("/a", "x").await.unwrap();
    let d = Replica::start(world, 3);
    d.until_members(vec![1, 2, 3], vec![4]).await;
    [a, b, c, d]
}

async fn leave(replica: &Replica) -> Result<(), ReplicaError> {
    let left = replica.take(|server| async { (None, server.leave().await) }).await;
    replica.host.exited().await;
    left
}

#[test]
fn nothing_is_founded_until_all_voters_are_present() {
    check(SEEDS, async |world: World| {
        let (a, _b) = (Replica::start(&world, 0), Replica::start(&world, 1));
        let _forbidden = Replica::with(&world, "app-9.app", |builder| builder.may_found(false));
        world.sleep(seconds(8)).await;
        assert_eq!(a.files(), ["replica"]);
        let _c = Replica::start(&world, 2);
        a.until_members(vec![1, 2, 3], vec![4]).await;
    });
}

#[test]
fn majority_without_disks_founds_nothing_once_it_has_reached_a_member() {
    check(SEEDS, async |world: World| {
        let [a, b, c, d] = four(&world).await;
        for replica in [&a, &b, &c] {
            replica.host.wipe_disk();
        }
        for replica in [&a, &b, &c].iter() {
            replica.host.restart();
        }
        world.sleep(seconds(3)).await;
        d.host.crash();
        world.sleep(seconds(3)).await;
        assert_eq!([a, b, c].map(|replica| replica.files()), [["replica"]; 3]);
    });
}

#[test]
fn replicas_that_all_restart_at_new_addresses_find_each_other() {
    check(SEEDS, async |world: World| {
        let replicas = four(&world).await;
        for replica in replicas.iter() {
            replica.host.power_loss();
        }
        for replica in replicas.iter() {
            replica.host.restart();
        }
        let client = replicas[3].client().await;
        assert_eq!(client.get("/a").await.unwrap().bytes(), "x");
        world.sleep(seconds(3)).await;
        let listed = client.get("/zookeeper/config").await.unwrap();
        assert!(
            (5..=8).all(|last| listed.text().unwrap().contains(&format!("198.18.0.{last}:"))),
            "{listed:?}"
        );
    });
}

#[test]
fn replica_that_lost_its_disk_comes_back_without_any_timeout() {
    check(SEEDS, async |world: World| {
        let start = |name: &'static str| {
            Replica::with(&world, name, move |builder| {
                builder.address(format!("{name}:7100")).replace_after(None)
            })
        };
        let [a, _b, c] = ["app-0.app", "app-1.app", "app-2.app"].map(start);
        a.client().await.put("/a", "x").await.unwrap();
        c.host.wipe_disk();
        c.host.restart();
        c.until_members(vec![1, 2, 4], vec![]).await;
        assert_eq!(c.client().await.get("/a").await.unwrap().bytes(), "x");
    });
}

#[test]
fn observer_replaces_a_dead_voter_which_returns_as_an_observer() {
    check(SEEDS, async |world: World| {
        let [a, _b, _c, d] = four(&world).await;
        let (dead, since) = (a.id().await, world.now());
        a.host.power_loss();
        let voters: Vec<_> = (1..=4).filter(|id| *id != dead).collect();
        d.until_members(voters.clone(), vec![]).await;
        assert!((seconds(10)..seconds(16)).contains(&world.now().since(since)), "{}", world.now());
        a.host.restart();
        a.until_members(voters, vec![dead]).await;
    });
}

#[test]
fn dead_voter_stays_if_replacing_is_off() {
    check(0..1, async |world: World| {
        let start = |number| {
            Replica::with(&world, &format!("app-{number}.app"), |builder| builder.replace_after(None))
        };
        let [a, _b, _c] = [0, 1, 2].map(start);
        a.id().await;
        let d = start(3);
        d.until_members(vec![1, 2, 3], vec![4]).await;
        a.host.crash();
        world.sleep(seconds(70)).await;
        d.until_members(vec![1, 2, 3], vec![4]).await;
    });
}

#[test]
fn replica_that_an_operator_removed_stops_and_stays_out() {
    check(SEEDS, async |world: World| {
        let [a, _b, _c, d] = four(&world).await;
        world.sleep(seconds(1)).await;
        a.client().await.change_members(MemberChange::remove([ServerId::new(4)])).await.unwrap();
        let removed = ReplicaError::Removed(ServerId::new(4));
        assert_eq!(
            d.take(|server| async move { (None, server.stopped().await) }).await,
            StopReason::Replica(removed.clone())
        );
        d.host.restart();
        assert_matches!(d.error().await, StartError::Replica(error) if error == removed);
    });
}

#[test]
fn replica_returns_after_all_members_that_it_knows_have_left() {
    check(SEEDS, async |world: World| {
        let [a, b, c, d] = four(&world).await;
        leave(&d).await.unwrap();
        let new = [4, 5, 6].map(|number| Replica::start(&world, number));
        a.until_members(vec![1, 2, 3], vec![5, 6, 7]).await;
        assert_eq!(join_all([&a, &b, &c].map(leave)).await, [Ok(()), Ok(()), Ok(())]);
        new[0].until_members(vec![5, 6, 7], vec![]).await;
        d.host.restart();
        d.until_members(vec![5, 6, 7], vec![4]).await;
    });
}

#[test]
fn voter_returns_although_no_member_has_ever_listed_it() {
    check(SEEDS, async |world: World| {
        let [a, b, c, d] = four(&world).await;
        let away = a.id().await;
        leave(&a).await.unwrap();
        world.sleep(seconds(6)).await;
        let new = [4, 5, 6].map(|number| Replica::start(&world, number));
        d.until_members((1..=4).filter(|id| *id != away).collect(), vec![5, 6, 7]).await;
        assert_eq!(join_all([&b, &c, &d].map(leave)).await, [Ok(()), Ok(()), Ok(())]);
        new[0].until_members(vec![5, 6, 7], vec![]).await;
        world.sleep(seconds(6)).await;
        a.host.restart();
        assert!(world.timeout(seconds(10), a.until_members(vec![5, 6, 7], vec![away])).await.is_some());
    });
}

#[test]
fn number_of_voters_changes_with_a_call_and_the_last_member_cannot_leave() {
    check(SEEDS, async |world: World| {
        let [a, b, c, d] = four(&world).await;
        let set_voters = |voters| {
            d.take(move |server| async move {
                let set = server.set_voters(voters).await;
                (Some(server), set)
            })
        };
        assert_eq!(set_voters(0).await, Err(ReplicaError::VoterCount(0)));
        set_voters(5).await.unwrap();
        d.until_members(vec![1, 2, 3, 4], vec![]).await;
        for replica in [&a, &b, &c] {
            leave(replica).await.unwrap();
        }
        assert_eq!(d.client().await.get("/a").await.unwrap().bytes(), "x");
        assert_eq!(leave(&d).await, Err(ReplicaError::LastMember));
    });
}

#[test]
fn fixed_list_needs_no_first_start_and_survives_a_lost_disk() {
    check(SEEDS, async |world: World| {
        let start = |own: u64| {
            let members = [1, 2, 3].map(|id| (id, format!("app-{id}.app:7100")));
            Replica::custom(&world, &format!("app-{own}.app"), move |_| {
                Server::builder("data").members(own, members.clone()).secret([7; 32])
            })
        };
        let (a, b) = (start(1), start(2));
        let client = a.client().await;
        assert!(world.timeout(seconds(5), client.connected()).await.is_none());
        let c = start(3);
        client.put("/a", "x").await.unwrap();
        a.host.isolate();
        b.host.wipe_disk();
        c.host.wipe_disk();
        for replica in [&b, &c].iter() {
            replica.host.restart();
        }
        assert!(
            world.timeout(seconds(5), b.client().await.connected()).await.is_none(),
            "two empty servers have founded"
        );
    });
}

#[test]
fn leader_that_leaves_is_not_added_again() {
    check(SEEDS, async |world: World| {
        let replicas = four(&world).await;
        world.sleep(seconds(1)).await;
        let observer = replicas[3].node().await;
        let leader = observer.status().await.unwrap().leader.unwrap();
        for replica in &replicas[..3] {
            if replica.id().await == leader.number() {
                leave(replica).await.unwrap();
            }
        }
        world.sleep(seconds(2)).await;
        assert_eq!(observer.members().await.unwrap().member(leader), None);
    });
}

#[test]
fn all_replicas_can_leave_at_once() {
    check(0..4, async |world: World| {
        let replicas = four(&world).await;
        let left = join_all(replicas.iter().map(leave)).await;
        assert!(
            left.iter().filter(|left| left.is_ok()).count() == 3
                && left.contains(&Err(ReplicaError::LastMember)),
            "{left:?}"
        );
    });
}
