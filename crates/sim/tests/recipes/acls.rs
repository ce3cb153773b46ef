//! Recipes and ACLs.

use std::future::ready;

use quorate::client::{Client, ClientError};
use quorate::recipes::{
    Barrier, Counter, DoubleBarrier, Group, Lock, Queue, Registration, RwLock, Semaphore,
};
use quorate::{Acl, ErrorCode, ZnodePath};
use quorate_sim::World;

use crate::support::{SEEDS, check};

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
        assert_eq!(count, 24);

        owner.create("/app/public", "").acl(Acl::open()).await.unwrap();
        stranger.get("/app/public").linearizable().await.unwrap();
    });
}
