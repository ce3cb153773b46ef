//! Worlds in which an operator follows the manual. Each has one way to start the servers, and some operations.
//!
//! No random fault of these worlds loses data, and each one ends. So nothing excuses an operation that does not complete.
//!
//! | file | contents |
//! |---|---|
//! | `way`, `own_parts`, `release` | the program of a server: its settings, its own transport, and its machine |
//! | `site`, `faults` | the hosts, and when faults hit them |
//! | `operator` | the steps that operations share, and the checks between them |
//! | `operation`, `members`, `restores`, `backups`, `mishaps` | the operations |

mod backups;
mod faults;
mod members;
mod mishaps;
mod operation;
mod operator;
mod own_parts;
mod release;
mod restores;
mod site;
#[cfg(test)]
mod tests;
mod way;

use std::pin::pin;
use std::time::Duration;

use futures::future::select;
use strum::VariantArray as _;

use quorate::types::{ClusterId, SeededRng};

use self::operation::Operation;
use self::operator::Operator;
use self::site::Site;
use self::way::Way;
use crate::soak::draws::DrawnSettings;
use crate::world::host::Conditions;
use crate::{Failure, KeptEvents, Swarm, SwarmReport, World, WorldConfig};

const CLUSTER: ClusterId = ClusterId::new(1);

/// How often an idle host is polled, and how often the operator looks at what it waits for.
const TICK: Duration = Duration::from_millis(50);

/// What happens in a world.
#[derive(Debug)]
struct Story {
    way: Way,
    /// The numbers of voters and of observers at the start.
    servers: (u64, u64),
    has_machine: bool,
    operations: Vec<Operation>,
    has_faults: bool,
    drawn: DrawnSettings,
}

impl Swarm {
    /// Runs the world that this seed draws from all ways to start a server, and from the operations that the manual describes. Of
    /// the swarm's fields, only `keep` applies. Requires the feature `axum`.
    #[must_use]
    pub fn run_operations(&self, seed: u64) -> SwarmReport {
        Story::draw(seed).run(seed, self.keep)
    }
}

impl Story {
    fn draw(seed: u64) -> Self {
        let rng = &mut SeededRng::seed_from_u64(seed ^ 0x4f70_6572_6174_6500);
        let way = Way::draw(rng);
        // A mishap tests another rule with each way to start, so some worlds have only those.
        let all = if rng.chance(1, 4) { Operation::MISHAPS } else { Operation::VARIANTS };
        let offered: Vec<_> = all.iter().filter(|it| it.is_offered_by(way)).collect();
        let count = 1 + rng.below(3);
        let mut draw_operation = |_| offered.get(rng.below(offered.len() as u64) as usize).map(|it| **it);
        Self {
            way,
            operations: (0..count).filter_map(&mut draw_operation).collect(),
            servers: (if rng.chance(1, 6) { 5 } else { 3 }, u64::from(rng.chance(1, 4))),
            has_machine: rng.chance(1, 3),
            has_faults: rng.chance(7, 8),
            drawn: DrawnSettings::of(seed).unwrap_or_default(),
        }
    }

    fn run(&self, seed: u64, keep: KeptEvents) -> SwarmReport {
        self.run_under(seed, keep, faults::inject)
    }

    fn run_under(&self, seed: u64, keep: KeptEvents, faults: impl AsyncFnOnce(&Site) -> !) -> SwarmReport {
        let time_limit = Duration::from_secs(3_600);
        let world = World::with(seed, WorldConfig { keep, time_limit, ..WorldConfig::without_servers() });
        world.inner().hosts.set_conditions(Conditions { tick: TICK, ..Conditions::default() });
        let site = Site::new(&world);
        let story = async {
            site.note(|| format!("{self:?}"));
            if let Err(what) = Operator::new(&site, self).work(self).await {
                let what = format!("{what}; {self:?}; {}", site.describe());
                let failure = Failure::Violated { at: world.now(), invariant: "Operates", what };
                world.inner().checker().fail(failure);
            }
        };
        let report = SwarmReport::of_story(&world, self.servers, async {
            select(pin!(story), pin!(faults(&site))).await;
        });
        world.end();
        site.end();
        report
    }
}
