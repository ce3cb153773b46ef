//! The schedule of the random faults. They hit one at a time.

use std::time::Duration;

use super::site::Site;
use crate::soak::deployment::Deployment as _;
use crate::soak::deployment::faults::{crash_loop, hit};

/// Injects faults whenever the operator allows them, until the future is dropped.
pub(super) async fn inject(site: &Site) -> ! {
    let world = &site.world;
    let mut rng = site.world.fork_rng();
    let longest_gap = 250 << rng.below(4);
    loop {
        world.sleep(Duration::from_millis(1 + rng.below(longest_gap))).await;
        if site.lock().allows_faults
            && let Some(victim) = site.running().into_iter().min_by_key(|_| rng.next_u64())
        {
            site.lock().has_fault = true;
            if rng.chance(1, 12) {
                crash_loop(site, &mut rng, victim).await;
            } else {
                let duration = Duration::from_millis(rng.below(6_000) >> rng.below(4));
                hit(site, &mut rng, victim, duration).await;
            }
            site.lock().has_fault = false;
        }
    }
}
