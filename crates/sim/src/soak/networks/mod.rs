//! Networks on which each frame has its own delay, below a heartbeat. Half of them also lose up to a fifth of all frames.

mod trial;

use std::time::Duration;

use quorate::SeededRng;
use quorate::peer::Limits;

use self::trial::Trial;
use super::story;
use crate::{Case, Latency, LinkFaults, Mode, Rate, Swarm, SwarmReport, World, WorldConfig};

const HEARTBEAT: Duration = Duration::from_millis(100);

/// The servers take a snapshot after at most this many transactions, and purge their logs up to the previous one.
const SNAPSHOT_EVERY: u64 = 64;

impl Case {
    /// Returns the case, in one of five seeds of the mode `safety` on such a network.
    #[must_use]
    pub fn with_drawn_network(mut self) -> Self {
        let mut rng = rng_of(self.seed);
        if self.mode == Mode::Safety && rng.chance(1, 5) {
            self.plan.links = draw(&mut rng, self.plan.links);
        }
        self
    }
}

impl Swarm {
    /// Runs the world of `Consensus` of this seed, in one of three seeds on such a network.
    #[must_use]
    pub fn run_consensus(&self, seed: u64) -> SwarmReport {
        let mut rng = rng_of(seed);
        let links =
            if rng.chance(1, 3) { draw(&mut rng, LinkFaults::default()) } else { LinkFaults::default() };
        self.run_consensus_on(seed, links)
    }

    /// Runs whole servers on such a network. It is never healed.
    #[must_use]
    pub fn run_networks(&self, seed: u64) -> SwarmReport {
        let mut rng = rng_of(seed);
        let voters = if rng.chance(1, 2) { 3 } else { 5 };
        let observers = rng.below(2);
        let config = WorldConfig {
            voters,
            observers,
            limits: Limits { snapshot_every: SNAPSHOT_EVERY, log_window: 4, ..Limits::default() },
            disk_latency: Latency::fixed(Duration::from_micros(500)),
            time_limit: Duration::from_secs(600),
            keep: self.keep,
            ..WorldConfig::default()
        };
        let world = World::with(seed, config);
        let links = draw(&mut rng, LinkFaults::default());
        world.network().set_all_faults(links);
        let max_len = draw_max_len(&mut rng, links);
        // From 40 to 160 Mbit/s.
        let shared_bytes_per_milli = rng.chance(1, 2).then(|| 5_000 << rng.below(3));
        world.network().carry_messages(max_len, shared_bytes_per_milli);
        // A server wraps its transport when it starts.
        for server in world.servers().iter() {
            server.bounce();
        }
        story::run(&world, (voters, observers), Trial::new(&world, rng, links).run())
    }
}

fn rng_of(seed: u64) -> SeededRng {
    SeededRng::seed_from_u64(seed ^ 0x4e65_7477_6f72_6b73)
}

fn draw(rng: &mut SeededRng, others: LinkFaults) -> LinkFaults {
    let latency = Latency { min: Duration::ZERO, spread: HEARTBEAT / (1 << rng.below(7)), tail: Rate::NEVER };
    let percent = if rng.chance(1, 2) { 0 } else { 1 + rng.below(20) as u32 };
    LinkFaults { latency, drop: Rate::percent(percent), reorder: Rate::ALWAYS, ..others }
}

/// Draws the length above which `Fragmenting` splits a frame, if the servers use it.
fn draw_max_len(rng: &mut SeededRng, links: LinkFaults) -> Option<usize> {
    match rng.below(8) {
        // One lost fragment loses its frame, so no large frame would arrive on a lossy network.
        0 if links.drop == Rate::NEVER => Some(1_200),
        0 | 1 => Some(16_000),
        2 => Some(64_000),
        _ => None,
    }
}
