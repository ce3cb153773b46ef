//! Model checking of partitions, of two faults at once, and of membership changes. These searches take minutes, so they run only
//! on request: `cargo long-tests --test long_searches`.
#![allow(clippy::panic, reason = "a test fails by panicking")]

mod holds;

use holds::assert_holds;
use quorate_sim::model::{PeerBounds, ZabBounds};

#[test]
fn zab_is_correct_with_a_partition_at_any_time() {
    assert_holds(&ZabBounds { proposals: 1, partitions: 1, follows: 3, ..ZabBounds::new(3) }.check(), 5_000);
}

#[test]
fn zab_is_correct_with_a_crash_and_a_partition_at_any_time() {
    let faults = ZabBounds { proposals: 1, crashes: 1, partitions: 1, ..ZabBounds::new(3) };
    assert_holds(&faults.check(), 5_000);
}

fn change(voters: &[u64], new_voters: &[u64]) -> ZabBounds {
    let (voters, new_voters) = (voters.to_vec(), new_voters.to_vec());
    ZabBounds { voters, new_voters, leads: 1, follows: 1, crashes: 1, ..ZabBounds::new(3) }
}

#[test]
fn zab_replaces_a_voter_with_a_crash_at_any_time() {
    assert_holds(&ZabBounds { proposals: 1, ..change(&[1, 2], &[1, 3]) }.check(), 300_000);
}

/// Server 3 is a quorum of the new voters, and servers 1 and 2 are a quorum of the old ones. These quorums do not overlap, so
/// decisions during the change need a quorum of both lists.
#[test]
fn zab_changes_from_three_voters_to_one_with_a_crash_at_any_time() {
    assert_holds(&change(&[1, 2, 3], &[3]).check(), 100_000);
}

#[test]
fn peers_add_a_voter_with_a_crash_at_any_time() {
    let (voters, new_voters) = (vec![1, 2], vec![1, 2, 3]);
    assert_holds(&PeerBounds { voters, new_voters, crashes: 1, ..PeerBounds::new(3) }.check(), 20_000);
}
