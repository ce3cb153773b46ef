//! Which calls wait while the disks are full, and which fail.

use std::assert_matches;
use std::time::Duration;

use futures::future::join;
use quorate::recipes::{Lock, MultiLock, Queue, RecipeError, RwLock, Semaphore};
use quorate::{Client, ErrorCode};
use quorate_sim::{Fault, World};

use super::support::check;

const LONG: Duration = Duration::from_secs(5);

/// Returns a client whose items in `/jobs` have filled all disks.
async fn fill_disks(world: &World) -> Client {
    let client = world.client();
    let queue = Queue::new(&client, "/jobs").unwrap();
    queue.put("").await.unwrap();
    for server in world.servers() {
        world.apply(Fault::DiskFull(server.id(), 10_000));
    }
    while queue.put([1; 2_000]).await.is_ok() {}
    client
}

async fn is_refused<T>(world: &World, call: impl Future<Output = Result<T, RecipeError>>) -> bool {
    matches!(world.timeout(LONG, call).await, Some(Err(RecipeError::Client(error))) if error.is(ErrorCode::DiskFull))
}

#[test]
fn no_try_waits_for_space() {
    check(0..1, async |world: World| {
        let client = fill_disks(&world).await;
        let shared = RwLock::new(&client, "/shared").unwrap();
        assert!(is_refused(&world, Lock::new(&client, "/lock").unwrap().try_acquire()).await);
        assert!(is_refused(&world, shared.try_read()).await);
        assert!(is_refused(&world, shared.try_write()).await);
        assert!(is_refused(&world, Semaphore::new(&client, "/permits", 2).unwrap().try_acquire()).await);
        assert!(is_refused(&world, MultiLock::new(&client, ["/a", "/b"]).unwrap().try_acquire()).await);
    });
}

#[test]
fn acquire_and_take_wait_for_space_unless_their_client_has_a_timeout() {
    check(0..1, async |world: World| {
        let client = fill_disks(&world).await;
        let acquire = async |client: &Client| Lock::new(client, "/lock").unwrap().acquire().await;
        let take = async |client: &Client| Queue::new(client, "/jobs").unwrap().consumer().take().await;
        assert!(is_refused(&world, acquire(&client.with_timeout(LONG))).await);
        assert!(is_refused(&world, take(&client.with_timeout(LONG))).await);
        let mut both = Box::pin(join(acquire(&client), take(&client)));
        assert!(world.timeout(LONG, &mut both).await.is_none());
        for server in world.servers() {
            world.apply(Fault::RepairDisk(server.id()));
        }
        assert_matches!(both.await, (Ok(_), Ok(_)));
    });
}
