//! `chaos` finds some planted bugs, and their correct twins pass. `all_bugs.rs` has the full table, for `explore`.

use super::apps;
use super::stage::{App, Home, assert_found, check};

macro_rules! planted {
    ($($work:ident: $check:ident in $home:ident,)+) => {$(
        mod $work {
            use super::*;

            const APP: App = App {
                faults: |world, duration| Box::pin(world.chaos(duration)),
                work: |stage, index, client| Box::pin(apps::$work(stage, index, client)),
                check: |stage, client| Box::pin(apps::$check(stage, client)),
            };

            #[test]
            fn is_found() {
                assert_found(100, APP, Home::$home);
            }

            #[test]
            fn twin_passes() {
                check(2, APP, Home::$home, false);
            }
        }
    )+};
}

planted! {
    one_event_taken_for_one_change: all_changes_are_counted in Processes,
    position_saved_before_the_work: no_job_was_skipped in Hosts,
    ephemeral_of_the_last_session: both_are_members in Processes,
    leader_that_ignores_its_loss: nothing in Replicas,
    takeover_that_works_only_once: nothing in Processes,
    shutdown_that_drops_its_batch: no_job_was_skipped in Hosts,
}
