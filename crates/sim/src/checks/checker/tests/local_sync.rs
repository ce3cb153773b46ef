//! Servers that answer before their own disk has synced.

use super::*;

/// Like [`committed`]. B has 1.1 on its disk, and 1.2 is durable on `holders`.
fn with_second_entry(holders: &[ServerId], b_has_setting: bool) -> Script {
    let script = committed();
    script.checker.change_view(B, |view| view.settings.answers_before_local_sync = b_has_setting);
    script.persists(C, &epochs(1));
    script.persists(C, &[LogOp::Append(vec![entry(1, 1)])]);
    for server in holders {
        script.persists(*server, &[LogOp::Append(vec![entry(1, 2)])]);
    }
    script.expect_sound();
    script
}

/// Lets B report that it has applied 1.2 ahead of its disk.
fn applies_second_entry(script: &Script) {
    let status = Status { logged: zxid(1, 1), ..status(B, Role::Following, 1, zxid(1, 2), 8) };
    script.event(B, &ServerEvent::Status(&status));
}

#[test]
fn only_a_server_with_the_setting_may_apply_an_entry_ahead_of_its_disk() {
    let script = with_second_entry(&[A, C], true);
    script.event(B, &ServerEvent::Shown(zxid(1, 2)));
    applies_second_entry(&script);
    script.expect_sound();

    let script = with_second_entry(&[A, C], false);
    applies_second_entry(&script);
    script.expect_violation("Agreement");
}

#[test]
fn answer_ahead_of_the_disk_that_no_quorum_has_is_found() {
    for (holders, invariant) in [(&[][..], "Agreement"), (&[A], "CommittedDurability")] {
        let script = with_second_entry(holders, true);
        script.event(B, &ServerEvent::Shown(zxid(1, 2)));
        script.expect_violation(invariant);
    }
}

#[test]
fn answer_ahead_of_the_disk_without_the_setting_is_found() {
    let script = with_second_entry(&[A, C], false);
    script.writes(B, &[LogOp::Append(vec![entry(1, 2)])]);
    script.event(B, &ServerEvent::Shown(zxid(1, 2)));
    script.expect_violation("ShownIsStored");
}

#[test]
fn clean_stop_that_does_not_wait_for_the_disk_is_found() {
    let script = with_second_entry(&[A, C], true);
    script.writes(B, &[LogOp::Append(vec![entry(1, 2)])]);
    script.event(B, &ServerEvent::Shown(zxid(1, 2)));
    script.event(B, &ServerEvent::StoppedCleanly);
    script.expect_violation("ShownIsStored");
}

#[test]
fn backup_without_an_answered_write_is_found() {
    let script = committed();
    script.event(B, &ServerEvent::BackedUp { shown: zxid(1, 1), last: zxid(1, 1) });
    script.expect_sound();
    script.event(B, &ServerEvent::BackedUp { shown: zxid(1, 2), last: zxid(1, 1) });
    script.expect_violation("ShownIsStored");
}
