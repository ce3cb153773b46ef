//! Each planted bug is found and shrunk, and its correct twin passes. With `--nocapture`, the tests print the reports.

use super::stage::{App, Home, check};
use super::{apps, report_of};

fn assert_found(app: App, home: Home) {
    let Some(report) = report_of("bug", || check(100, app, home, true)) else { return };
    println!("{report}");
    let headline = report.lines().find(|line| line.starts_with("seed ")).unwrap();
    assert!(headline.contains("apps.rs"), "{headline}");
    assert!(report.matches("FAULT").count() <= 3);
}

macro_rules! planted {
    ($($work:ident: $check:ident,)+) => {$(
        mod $work {
            use super::*;

            pub(super) const APP: App = App {
                work: |stage, index, client| Box::pin(apps::$work(stage, index, client)),
                check: |stage, client| Box::pin(apps::$check(stage, client)),
            };

            #[test]
            fn is_found_in_processes() {
                assert_found(APP, Home::Processes);
            }

            #[test]
            fn is_found_on_hosts() {
                assert_found(APP, Home::Hosts);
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
    lock_without_fencing: nothing,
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
}

#[test]
fn bug_that_needs_an_expiry_is_found_on_replicas() {
    assert_found(leader_that_ignores_its_loss::APP, Home::Replicas);
}

/// Only hosts get signals.
mod shutdown_that_drops_its_batch {
    use super::*;

    const APP: App = App {
        work: |stage, index, client| Box::pin(apps::shutdown_that_drops_its_batch(stage, index, client)),
        check: |stage, client| Box::pin(apps::no_job_was_skipped(stage, client)),
    };

    #[test]
    fn is_found_on_hosts() {
        assert_found(APP, Home::Hosts);
    }

    #[test]
    fn twin_passes_on_hosts() {
        check(2, APP, Home::Hosts, false);
    }
}
