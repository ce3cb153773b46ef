//! A rollout that changes the timing of the servers.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::peer::Timing;
use quorate_sim::World;

use super::support::{Replica, check, seconds};

/// An idle leader rests for up to a tick. By the earlier tick, the checks would take that for a stall.
#[test]
fn expiry_after_a_restart_with_a_longer_tick_violates_nothing() {
    check(0..2, async |world: World| {
        let tick = Arc::new(Mutex::new(Duration::from_millis(50)));
        let setting = Arc::clone(&tick);
        let replica = Replica::with(&world, "app-0.app", move |builder| {
            builder.voters(1).timing(Timing { tick: *setting.lock(), ..Timing::default() })
        });
        replica.ready(&world).await;
        replica.stop().await;
        *tick.lock() = seconds(1);
        replica.host.restart();
        let owner = replica.client().await;
        owner.create("/owner", "").ephemeral().await.unwrap();
        replica.host.restart();
        let client = replica.client().await;
        while client.exists("/owner").await.unwrap().is_some() {
            world.sleep(seconds(5)).await;
        }
    });
}
