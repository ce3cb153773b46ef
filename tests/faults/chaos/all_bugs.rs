//! `explore` finds each planted bug, the report is shrunk, and the correct twin passes. With `--nocapture`, the tests print the reports.
//!
//! They take some minutes, so they run only on request: `cargo long-tests --test all_bugs`.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod apps;
mod child;
mod stage;

use stage::{App, Home, assert_found, check};

const SEEDS: u64 = 40;

macro_rules! planted {
    ($($work:ident: $check:ident,)+) => {$(
        mod $work {
            use super::*;

            const APP: App = App {
                faults: |world, duration| Box::pin(world.explore(duration)),
                work: |stage, index, client| Box::pin(apps::$work(stage, index, client)),
                check: |stage, client| Box::pin(apps::$check(stage, client)),
            };

            #[test]
            fn is_found_in_processes() {
                assert_found(SEEDS, APP, Home::Processes);
            }

            #[test]
            fn is_found_on_hosts() {
                assert_found(SEEDS, APP, Home::Hosts);
            }

            #[test]
            fn twin_passes_in_processes() {
                check(3, APP, Home::Processes, false);
            }

            #[test]
            fn twin_passes_on_hosts() {
                check(2, APP, Home::Hosts, false);
            }

            #[test]
            fn twin_passes_on_replicas() {
                check(1, APP, Home::Replicas, false);
            }
        }
    )+};
}

planted! {
    watch_after_read: cache_is_current,
    write_without_version: nothing,
    stale_read: nothing,
    leader_that_ignores_its_loss: nothing,
    retry_that_is_not_idempotent: jobs_are_unique,
    ephemeral_of_the_last_session: both_are_members,
    transfer_in_two_steps: sum_is_unchanged,
    timeout_taken_for_a_refusal: no_ticket_was_refunded,
    position_saved_before_the_work: no_job_was_skipped,
    marker_that_outlives_its_process: nobody_is_busy,
    one_event_taken_for_one_change: all_changes_are_counted,
    takeover_that_works_only_once: nothing,
    listed_member_taken_to_exist: nothing,
    lock_without_fencing: nothing,
}

/// Only hosts get signals.
#[test]
fn shutdown_that_drops_its_batch_is_found_and_its_twin_passes() {
    let app = App {
        faults: |world, duration| Box::pin(world.explore(duration)),
        work: |stage, index, client| Box::pin(apps::shutdown_that_drops_its_batch(stage, index, client)),
        check: |stage, client| Box::pin(apps::no_job_was_skipped(stage, client)),
    };
    assert_found(SEEDS, app, Home::Hosts);
    check(3, app, Home::Hosts, false);
}
