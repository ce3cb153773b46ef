//! Tests a user's own state machine, and the rollout of its releases, in the worlds of the soak's mode `machines`.

use std::sync::Arc;

use quorate::machine::Machine;
use quorate::types::SeededRng;

use crate::Release;
use crate::search::runner::chosen_seeds;
use crate::soak::check_seed;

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
