//! Runs a state machine in random worlds, and rolls out its releases. The machine is the simulator's, or a user's.

mod accounts;
mod ballast;
mod comparisons;
mod compatibility;
mod hash_keys;
mod release;
mod requests;
mod rollout;

use std::sync::Arc;

use quorate::machine::Machine;
use quorate::types::SeededRng;

use crate::{Swarm, SwarmReport};

pub use release::Release;

/// The name of the machine in these worlds.
const NAME: &str = "machine";

/// Runs the worlds of [`check_releases`](crate::check_releases) for one seed.
pub(crate) fn check_seed(seed: u64, releases: &[Release]) -> Result<(), String> {
    // The scripted rollouts come first, because they are much faster than the random worlds.
    for (old, new) in releases.iter().zip(releases.iter().skip(1)) {
        compatibility::check(seed, old, new)?;
    }
    for releases in releases.chunks(1).chain((releases.len() > 1).then_some(releases)) {
        if let Some(failure) = Swarm::default().run_releases(seed, releases, false).failure {
            return Err(failure.to_string());
        }
    }
    Ok(())
}

impl Swarm {
    /// Like [`run`](Self::run), with a machine on each server, and further clients that send it commands. `command` draws one.
    #[must_use]
    pub fn run_machine<M: Machine>(
        &self,
        seed: u64,
        command: impl Fn(&mut SeededRng) -> M::Command + Send + Sync + 'static,
    ) -> SwarmReport {
        self.run_releases(seed, &[Release::without_queries::<M>(Arc::new(command))], false)
    }

    /// Like [`run`](Self::run), with a machine of the simulator whose releases are rolled out, held back, rolled back or removed.
    /// Some releases drop old code, and some make a server diverge. Its clients know which replies and answers they must get.
    /// One world in eight also has a machine of more than 1 MiB.
    ///
    /// One world in five tests the comparison of the machines instead. Its servers take up to minutes to hash and encode them, and
    /// diverged servers start during membership changes, elections and restarts.
    #[must_use]
    pub fn run_rollout(&self, seed: u64) -> SwarmReport {
        if seed % 5 == 4 {
            return self.run_comparisons(seed);
        }
        hash_keys::HashKeys::restart(seed);
        let mut releases =
            accounts::draw_releases(&mut SeededRng::seed_from_u64(seed ^ 0x526f_6c6c_6f75_7400));
        if seed % 8 == 7 {
            releases = releases.into_iter().map(ballast::add).collect();
        }
        self.run_releases(seed, &releases, true)
    }
}
