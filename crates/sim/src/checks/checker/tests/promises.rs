//! Promises of one epoch to two leaders.

use quorate::types::VersionRange;
use quorate::zab::{Join, Timeouts};

use super::*;

fn join(disk: u64) -> Body {
    Body::Join(Box::new(Join {
        disk: DiskId::new(disk),
        levels: VersionRange { lowest: 1, highest: 1 },
        membership: Membership::default(),
        observer: false,
        may_have_lost_data: false,
        needs_snapshot: false,
        accepted: Epoch::new(1),
        timeouts: Timeouts::default(),
        history_epoch: Epoch::new(1),
    }))
}

#[test]
fn a_promise_to_two_leaders_of_one_epoch_is_found_even_across_a_restart() {
    let script = committed();
    script.persists(B, &[LogOp::AcceptedEpoch(Epoch::new(2))]);
    script.sends(B, A, promise(2, 1));
    script.sends(B, A, promise(2, 1));
    script.expect_sound();
    script.event(B, &ServerEvent::Down);
    script.sends(B, C, promise(2, 1));
    script.expect_violation("PromiseOnce");
}

#[test]
fn server_with_new_data_may_promise_an_epoch_again_but_its_old_data_may_not() {
    let script = committed();
    script.persists(B, &[LogOp::AcceptedEpoch(Epoch::new(2))]);
    for (disk, leader) in [(1, A), (2, C)] {
        script.sends(B, leader, join(disk));
        script.sends(B, leader, promise(2, 1));
    }
    script.expect_sound();
    script.sends(B, C, join(1));
    script.sends(B, C, promise(2, 1));
    script.expect_violation("PromiseOnce");
}
