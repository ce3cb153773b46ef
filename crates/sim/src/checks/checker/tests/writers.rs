//! Tests the invariants that a log has one writer, and that its writes stay durable.

use super::*;

fn recovers_with_snapshot(script: &Script, snapshot: Option<Zxid>, disk_state: DiskState) {
    let recovered = Recovered {
        accepted_epoch: Epoch::new(1),
        current_epoch: Epoch::new(1),
        membership: Default::default(),
        committed: Zxid::ZERO,
        epoch_ends: Vec::new(),
        snapshot,
        log_start: Zxid::ZERO,
        log: Vec::new(),
        disk_state,
    };
    script.event(B, &ServerEvent::Recovered(&recovered));
    script.expect_sound();
}

#[test]
fn second_write_before_the_first_completes_is_found() {
    let script = committed();
    script.writes(A, &[LogOp::Append(vec![entry(1, 2)])]);
    script.expect_sound();
    script.writes(A, &[LogOp::Append(vec![entry(1, 3)])]);
    script.expect_violation("NoGhostWriter");
}

#[test]
fn a_write_of_a_process_that_has_ended_is_found() {
    let appends = [LogOp::Append(vec![entry(1, 2)])];
    let script = committed();
    script.event(A, &ServerEvent::Down);
    script.writes(A, &appends);
    script.expect_violation("NoGhostWriter");
    // The write began before the process ended, and completes after another process has recovered the log.
    let script = committed();
    script.writes(A, &appends);
    script.event(A, &ServerEvent::Down);
    script.recovers(A, 1, &[entry(1, 1)]);
    script.expect_sound();
    script.event(A, &ServerEvent::Written);
    script.expect_violation("NoGhostWriter");
}

#[test]
fn server_that_starts_before_its_snapshot_is_found() {
    for applied in [zxid(1, 1), Zxid::ZERO] {
        let script = committed();
        script.event(B, &ServerEvent::SnapshotSaved(zxid(1, 1)));
        script.event(B, &ServerEvent::Down);
        recovers_with_snapshot(&script, Some(zxid(1, 1)), DiskState::Intact);
        script.reports_applied(B, zxid(1, 1), applied);
        if applied == zxid(1, 1) {
            script.expect_sound();
        } else {
            script.expect_violation("AppliedMonotonic");
        }
    }
}

/// B has lost a committed entry. Then it writes its current epoch, so the checker treats it as synced although the
/// entry is still missing.
fn committed_on_one() -> Script {
    let script = committed();
    script.event(B, &ServerEvent::Damaged);
    script.event(B, &ServerEvent::Down);
    recovers_with_snapshot(&script, None, DiskState::MaybeLost("wiped".to_owned()));
    script.checker.finish(Time::ZERO);
    script.expect_sound();
    script.persists(B, &epochs(1));
    script.expect_sound();
    script
}

#[test]
fn a_committed_entry_that_only_a_minority_still_has_is_found_at_the_end() {
    let script = committed_on_one();
    script.checker.finish(Time::ZERO);
    script.expect_violation("CommittedDurability");
}

#[test]
fn a_committed_entry_that_only_a_minority_still_has_is_found_in_time() {
    let script = committed_on_one();
    for _ in 0..1_000 {
        script.reports(A, Role::Leading, 1, zxid(1, 1), 7);
    }
    script.expect_violation("CommittedDurability");
}

#[test]
fn purge_of_a_committed_entry_without_a_snapshot_is_found() {
    for has_snapshot in [true, false] {
        let script = committed();
        for server in [A, B] {
            if has_snapshot {
                script.event(server, &ServerEvent::SnapshotSaved(zxid(1, 1)));
            }
            script.persists(server, &[LogOp::PurgeUpTo(zxid(1, 1))]);
        }
        script.checker.finish(Time::ZERO);
        if has_snapshot {
            script.expect_sound();
        } else {
            script.expect_violation("CommittedDurability");
        }
    }
}

#[test]
fn purged_entry_that_is_still_in_the_log_replaces_a_damaged_snapshot() {
    let script = committed();
    for server in [A, B] {
        script.event(server, &ServerEvent::SnapshotSaved(zxid(1, 1)));
        script.persists(server, &[LogOp::PurgeUpTo(zxid(1, 1))]);
    }
    script.event(B, &ServerEvent::Damaged);
    script.event(B, &ServerEvent::Down);
    script.recovers(B, 1, &[entry(1, 1)]);
    script.persists(B, &epochs(1));
    script.checker.finish(Time::ZERO);
    script.expect_sound();
}

#[test]
fn server_keeps_its_older_history_if_a_reset_was_lost() {
    let script = committed();
    script.event(B, &ServerEvent::SnapshotSaved(zxid(1, 1)));
    script.event(B, &ServerEvent::SnapshotSaved(zxid(1, 2)));
    script.writes(B, &[LogOp::ResetTo(zxid(1, 2))]);
    script.event(B, &ServerEvent::Down);
    recovers_with_snapshot(&script, Some(zxid(1, 1)), DiskState::Intact);
    script.event(B, &ServerEvent::Damaged);
    script.event(B, &ServerEvent::Down);
    script.recovers(B, 1, &[entry(1, 1)]);
    script.expect_sound();
}
