//! The random faults. They hit one host at a time, and lose no data that was synced.

use std::convert::Infallible;
use std::time::Duration;

use quorate::types::SeededRng;

use super::site::Site;
use crate::Host;

/// Injects faults whenever the operator allows them, until the future is dropped.
pub(super) async fn inject(site: &Site) -> Infallible {
    let (world, mut rng) = (&site.world, site.world.fork_rng());
    let longest_gap = 250 << rng.below(4);
    loop {
        world.sleep(Duration::from_millis(1 + rng.below(longest_gap))).await;
        if site.lock().allows_faults
            && let Some((victim, other)) = draw_host(site, &mut rng).zip(draw_host(site, &mut rng))
        {
            site.lock().has_fault = true;
            hit(site, &mut rng, victim, &other.1).await;
            site.lock().has_fault = false;
        }
    }
}

fn draw_host(site: &Site, rng: &mut SeededRng) -> Option<(u64, Host)> {
    let state = site.lock();
    let running = state.computers.iter().filter(|(_, computer)| computer.host.is_running());
    running.min_by_key(|_| rng.next_u64()).map(|(number, computer)| (*number, computer.host.clone()))
}

async fn hit(site: &Site, rng: &mut SeededRng, (number, host): (u64, Host), other: &Host) {
    let (name, fault): (_, fn(&Host, &Host)) = match rng.below(6) {
        0 => ("pause", |host, _| host.pause()),
        1 => ("isolate", |host, _| host.isolate()),
        2 => ("partition", Host::partition),
        3 => ("power_loss", |host, _| host.power_loss()),
        _ => ("crash", |host, _| host.crash()),
    };
    site.world.count_fault(name);
    fault(&host, other);
    site.world.sleep(Duration::from_millis(rng.below(6_000) >> rng.below(4))).await;
    host.resume();
    host.rejoin();
    if !host.is_running() && site.with(number, |computer| computer.is_desired) == Some(true) {
        host.restart();
    }
}
