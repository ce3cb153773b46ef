//! Recipes and ACLs.

use std::assert_matches;
use std::future::ready;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join;

use quorate::client::{Client, ClientError, WatchItem};
use quorate::recipes::{
    Barrier, Config, Counter, DoubleBarrier, Group, Lock, Loss, Mirror, MirrorChanges, Queue, RecipeError,
    Registration, RwLock, Semaphore,
};
use quorate::types::{AclEntry, Identity, Permissions, Write};
use quorate::{Acl, ErrorCode, ExpectedVersion, ZnodePath};
use quorate_sim::World;

use super::support::{SEEDS, check};

const SECOND: Duration = Duration::from_secs(1);

/// Returns a client with the credentials `user:secret`.
async fn client_of(world: &World, user: &str) -> Client {
    let client = world.client();
    client.add_auth("digest", &format!("{user}:secret")).await.unwrap();
    client
}

#[test]
fn every_node_of_every_recipe_has_the_default_acl() {
    check(SEEDS, async |world: World| {
        let owner = client_of(&world, "ann").await.with_default_acl(Acl::creator_only());
        let _lock = Lock::new(&owner, "/app/lock").unwrap().acquire().await.unwrap();
        let writer = RwLock::new(&owner, "/app/rw").unwrap().write().await.unwrap();
        let _reader = writer.downgrade().await.unwrap();
        let _permit = Semaphore::new(&owner, "/app/permits", 1).unwrap().acquire().await.unwrap();
        let _member = Group::new(&owner, "/app/group").unwrap().join(&1).await.unwrap();
        let _entered = DoubleBarrier::new(&owner, "/app/round", 1).unwrap().enter().await.unwrap();
        Barrier::new(&owner, "/app/gates/a").unwrap().create().await.unwrap();
        Counter::new(&owner, "/app/counters/a").unwrap().add(1).await.unwrap();
        let queue = Queue::new(&owner, "/app/jobs").unwrap();
        queue.put("private").await.unwrap();
        let _item = queue.consumer().take().await.unwrap();
        let own = client_of(&world, "ann").await.with_default_acl(Acl::creator_only());
        let open = move || ready(Ok::<_, ClientError>(own.clone()));
        let (registration, driver) = Registration::new(open, "/app/servers/a", "").unwrap();
        world.spawn(driver);
        registration.registered().await.unwrap();

        let stranger = world.client();
        stranger.sync().await.unwrap();
        owner.sync().await.unwrap();
        let (mut left, mut count) = (vec![ZnodePath::parse("/app").unwrap()], 0);
        while let Some(path) = left.pop() {
            assert!(stranger.get(&path).await.unwrap_err().is(ErrorCode::NoAuth), "{path}");
            let names = owner.children(&path).await.unwrap().names;
            left.extend(names.iter().map(|name| path.join(name).unwrap()));
            count += 1;
        }
        assert_eq!(count, 25);

        owner.create("/app/public", "").acl(Acl::open()).await.unwrap();
        stranger.get("/app/public").linearizable().await.unwrap();
    });
}

/// Applies the changes to a mirror until none has arrived for half a second.
async fn settle(world: &World, changes: &mut MirrorChanges) {
    while let Some(change) = world.timeout(SECOND / 2, changes.next()).await {
        change.unwrap().unwrap();
    }
}

#[test]
fn config_gets_a_value_that_was_set_while_it_was_unreadable() {
    check(SEEDS, async |world: World| {
        let (owner, process) = (client_of(&world, "ann").await, world.process());
        let (config, mut changes) = Config::open(&process.client(), "/config", 0).await.unwrap();
        owner.create("/config", "1").await.unwrap();
        changes.next().await.unwrap().unwrap();
        let set_acl = |acl| Write::SetAcl { path: "/config".into(), acl, expected: ExpectedVersion::Any };
        for (value, is_away) in [(2, false), (3, true)] {
            if is_away {
                process.cut_off();
                process.disconnect();
            }
            let hidden = owner.multi().write(set_acl(Acl::creator_only()));
            hidden
                .set("/config", value.to_string(), ExpectedVersion::Any)
                .write(set_acl(Acl::open()))
                .await
                .unwrap();
            process.reconnect();
            world.timeout(10 * SECOND, changes.next()).await.unwrap().unwrap().unwrap();
            assert_eq!(*config.get(), value);
        }
        owner.set_acl("/config", Acl::creator_only()).await.unwrap();
        let ended = world.timeout(SECOND, changes.next()).await.unwrap().unwrap();
        assert_matches!(&ended, Err(RecipeError::Client(error)) if error.is(ErrorCode::NoAuth));
    });
}

#[test]
fn mirror_has_the_nodes_that_its_client_may_read_now() {
    check(SEEDS, async |world: World| {
        let (owner, reader) = (client_of(&world, "ann").await, world.client());
        let (mirror, mut changes) = Mirror::of_tree(&reader, "/app").await.unwrap();
        owner.create("/app/a", "").with_parents().await.unwrap();
        for is_readable in [true, false, true, false] {
            let acl = if is_readable { Acl::open() } else { Acl::creator_only() };
            owner.set_acl("/app/a", acl).await.unwrap();
            settle(&world, &mut changes).await;
            assert_eq!(mirror.get("/app/a").is_some(), is_readable);
        }
        reader.add_auth("digest", "ann:secret").await.unwrap();
        settle(&world, &mut changes).await;
        assert!(mirror.get("/app/a").is_some() && mirror.is_synced());
    });
}

#[test]
fn members_include_those_that_new_credentials_have_made_readable() {
    check(SEEDS, async |world: World| {
        let (owner, reader) = (client_of(&world, "ann").await, world.client());
        owner.create("/group", "").await.unwrap();
        owner.create("/group/ann", "").acl(Acl::creator_only()).await.unwrap();
        let mut members = Group::new(&reader, "/group").unwrap().members();
        assert!(members.current().await.unwrap().is_empty());
        reader.add_auth("digest", "ann:secret").await.unwrap();
        assert_eq!(members.current().await.unwrap().len(), 1);
    });
}

#[test]
fn only_watches_that_may_have_missed_events_report_a_gap() {
    check(SEEDS, async |world: World| {
        let (owner, reader) = (client_of(&world, "ann").await, world.client());
        owner.create("/a", "").await.unwrap();
        reader.sync().await.unwrap();
        let mut states = owner.states();
        let mut of_owner = owner.watch("/a").await.unwrap();
        let (mut of_reader, mut elsewhere) =
            (reader.watch("/a").await.unwrap(), reader.watch("/b").await.unwrap());
        owner.set_acl("/a", Acl::creator_only()).await.unwrap();
        world.sleep(SECOND / 2).await;
        assert_matches!(of_reader.next().now_or_never(), Some(Some(WatchItem::Lost { .. })));
        // A reader without permission does not even learn that the node changes.
        owner.set_acl("/a", Acl::creator_only()).await.unwrap();
        owner.set("/a", "secret").await.unwrap();
        world.sleep(SECOND / 2).await;
        assert_eq!((of_reader.next().now_or_never(), elsewhere.next().now_or_never()), (None, None));
        assert_matches!(of_owner.next().await, Some(WatchItem::Event(_)));
        assert_eq!(states.next().now_or_never(), None);
    });
}

#[test]
fn holder_learns_of_the_removal_of_a_node_that_it_may_no_longer_read() {
    check(SEEDS, async |world: World| {
        let guard = Lock::new(&world.client(), "/lock").unwrap().acquire().await.unwrap();
        assert_eq!(world.timeout(SECOND / 10, guard.lost()).await, None);
        let other = world.client();
        let unreadable = AclEntry { permissions: Permissions::ADMIN, identity: Identity::anyone() };
        other.set_acl(guard.path(), Acl::new([unreadable])).await.unwrap();
        assert_eq!(world.timeout(SECOND / 10, guard.lost()).await, None);
        other.delete(guard.path()).await.unwrap();
        assert_eq!(world.timeout(SECOND, guard.lost()).await, Some(Loss::Removed));
    });
}

#[test]
fn contender_gets_its_turn_although_it_could_not_read_the_release() {
    check(SEEDS, async |world: World| {
        let (holder, waiter) = (client_of(&world, "ann").await, world.client());
        let guard = Lock::new(&holder, "/lock").unwrap().acquire().await.unwrap();
        let lock = Lock::new(&waiter, "/lock").unwrap();
        let mut waiting = Box::pin(lock.acquire());
        assert!(world.timeout(SECOND, &mut waiting).await.is_none());
        holder.set_acl(guard.path(), Acl::creator_only()).await.unwrap();
        guard.release().await.unwrap();
        assert_matches!(world.timeout(60 * SECOND, waiting).await, Some(Ok(_)));
    });
}

#[test]
fn many_changes_of_acls_disconnect_only_the_clients_that_watch_them() {
    check(0..1, async |world: World| {
        let (stranger, bystander) = (world.client(), world.client());
        let deep = "/x".repeat(10);
        stranger.create(&*deep, "").with_parents().await.unwrap();
        let mut watches = Vec::new();
        for client in [(); 5].map(|()| world.client()) {
            for depth in 1..=10 {
                watches.push((client.watch("/x".repeat(depth)).recursive().await.unwrap(), client.clone()));
            }
        }
        let _unrelated = bystander.watch("/other").await.unwrap();
        let admin = Acl::new([AclEntry { permissions: Permissions::ADMIN, identity: Identity::anyone() }]);
        let flip = |acl: &Acl| Write::SetAcl {
            path: deep.as_str().into(),
            acl: acl.clone(),
            expected: ExpectedVersion::Any,
        };
        let flips = [admin, Acl::open()].map(|acl| flip(&acl)).into_iter().cycle().take(500);
        let mut states = bystander.states();
        let _current = states.next().now_or_never();
        let multi = flips.fold(stranger.multi(), |multi, write| multi.write(write));
        let (written, change) = join(multi.into_future(), world.timeout(SECOND, states.next())).await;
        assert_eq!((written.map(drop), change), (Ok(()), None));
    });
}
