//! Runs a host's own state machine in random worlds, and rolls out its releases.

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

use crate::search::runner::chosen_seeds;
use crate::{Swarm, SwarmReport};

pub use release::Release;

/// The name of the machine in these worlds.
const NAME: &str = "machine";

/// Tests a machine under all faults, in one random world for each seed. `command` draws a command.
///
/// The servers run each command on copies of the state first, some of them restored from a snapshot. They compare their states
/// after each one. Sessions end at random, too. No command may be refused for its type or size, and each reply must arrive.
/// [`check_releases`] also draws queries. `QUORATE_SEED` and `QUORATE_SEEDS` work as for [`check`](crate::check).
///
/// # Panics
///
/// Panics if a world fails. The message has the seed, the zxid and the likely cause.
#[track_caller]
pub fn check_machine<M: Machine>(
    seeds: impl IntoIterator<Item = u64>,
    command: impl Fn(&mut SeededRng) -> M::Command + Clone + Send + Sync + 'static,
) {
    check_releases(seeds, &[Release::without_queries::<M>(Arc::new(command))]);
}

/// Tests each release of a machine like [`check_machine`], with queries. If there are several, it also tests their rollout in this
/// order, one server after the other. For each seed, it checks that:
///
/// * **The states of the servers never differ** in a rollout under load. This finds an `apply` that has changed without a branch on
///   the version, and a conversion that gives a list the order of a hash set. Replies may differ.
/// * **Every command and query that the previous release draws succeeds,** during the rollout and after it. Such a command must
///   also succeed when the new build sends it, which finds a new field without `skip_serializing_if`. Only a command that uses a new
///   variant or field may be rejected with `OtherTypes`.
/// * **A release with a higher `VERSION` can be rolled back** while that version is [held](quorate::machine::Machines::holding).
///   This finds a new variant or field that already has an effect in the old version.
///
/// # Panics
///
/// Panics if a world fails. The message has the seed, the zxid or the request, and the likely cause.
#[track_caller]
#[expect(clippy::panic, reason = "a failed world must fail the calling test")]
pub fn check_releases(seeds: impl IntoIterator<Item = u64>, releases: &[Release]) {
    for seed in chosen_seeds(seeds) {
        if let Err(failure) = check_seed(seed, releases) {
            panic!("seed {seed}: {failure}");
        }
    }
}

fn check_seed(seed: u64, releases: &[Release]) -> Result<(), String> {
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
