//! A server's data is lost and replaced, and the old data comes back.

use std::time::Duration;

use crate::types::{Epoch, LogOp, Zxid};
use crate::zab::StepDownReason;

use super::disk::Disk;
use super::net::{Net, zx};

/// Replaces the data of server 2 by an empty disk, which server 1 fills again. Returns the old disk.
fn replace_disk(net: &mut Net) -> Disk {
    net.form(1, &[2, 3]);
    net.commit(1, 2, &[1, 2, 3]);
    net.crash(2);
    let old =
        std::mem::replace(&mut net.server(2).disk, Disk { may_have_lost_data: true, ..Disk::default() });
    net.start(2);
    net.follow(2, 1);
    net.until("the next epoch starts, and S2's new disk counts towards a quorum", |net| {
        net.zab(1).next_zxid() == Some(zx(2, 1)) && net.counts(1, 2) && net.counts(1, 3)
    });
    old
}

#[test]
fn new_disk_counts_once_a_quorum_of_the_others_knows_it() {
    let mut net = Net::new(3, 0, 50);
    replace_disk(&mut net);
    net.crash(3);
    net.commit(1, 2, &[1, 2]);
}

#[test]
fn old_disk_of_a_replaced_server_cannot_lose_newer_entries() {
    let mut net = Net::new(3, 0, 51);
    let old = replace_disk(&mut net);
    net.crash(3);
    let last = net.commit(1, 3, &[1, 2]);
    net.crash(1);
    net.crash(2);
    let new = std::mem::replace(&mut net.server(2).disk, old);
    net.start(2);
    net.start(3);

    net.lead(2);
    net.follow(3, 2);
    net.until("S3 refuses to follow S2", |net| net.server(3).ended == [StepDownReason::LeaderNotLeading]);
    net.step_down(2);
    net.lead(3);
    net.follow(2, 3);
    net.until("S3's bid with S2 fails", |net| net.server(3).ended.ends_with(&[StepDownReason::NoQuorum]));

    net.crash(2);
    // Put the new disk back. It is intact, because a leader has synchronised it.
    net.server(2).disk = Disk { may_have_lost_data: false, ..new };
    net.start(2);
    net.form(2, &[3]);
    assert!(net.zab(3).delivered() >= last.last().copied().unwrap_or(Zxid::MAX));
}

#[test]
fn synced_server_votes_even_if_its_link_ends_before_the_epoch_is_durable() {
    let mut net = Net::new(3, 0, 52);
    net.form(1, &[2, 3]);
    net.commit(1, 2, &[1, 2, 3]);
    net.crash(2);
    net.server(2).disk = Disk { may_have_lost_data: true, ..Disk::default() };
    net.start(2);
    net.follow(2, 1);
    net.delay_write(2, |op| matches!(op, LogOp::CurrentEpoch(_)));
    net.crash(1);
    net.step_down(2);
    assert!(net.zab(2).may_have_lost_data());
    net.sync_all(2);
    assert_eq!(net.zab(2).candidate(), Some((Epoch::new(1), zx(1, 2))));
    net.form(3, &[2]);
}

#[test]
fn emptied_server_that_started_as_new_does_not_vote_with_a_part_of_the_log() {
    let mut net = Net::new(3, 0, 54);
    net.form(1, &[2, 3]);
    net.commit(1, 2, &[1, 2, 3]);
    net.crash(3);
    net.commit(1, 3, &[1, 2]);
    net.crash(2);
    net.server(2).disk = Disk::default();
    net.start(2);
    net.follow(2, 1);
    net.until("S2 has entries", |net| net.server(2).disk.log.len() >= 2);
    net.crash(1);
    net.crash(2);
    // Only the first entries had arrived.
    let disk = &mut net.server(2).disk;
    disk.log.truncate(2);
    disk.committed = Zxid::ZERO;

    net.start(2);
    net.start(3);
    net.lead(3);
    net.follow(2, 3);
    net.until("S3's bid with S2 fails", |net| net.server(3).ended.ends_with(&[StepDownReason::NoQuorum]));
    net.step_down(2);
    assert!(net.zab(2).may_have_lost_data());

    net.start(1);
    net.form(1, &[2, 3]);
    net.until("S2 counts again", |net| net.counts(1, 2));
    assert!(net.zab(2).delivered() >= zx(1, 5) && !net.zab(2).may_have_lost_data());
}

#[test]
fn promise_does_not_count_if_its_disk_is_lost_before_a_quorum_has_promised() {
    let mut net = Net::new(5, 0, 53);
    net.form(1, &[2, 3, 4, 5]);
    net.lead(5);
    net.follow(3, 5);
    net.follow(4, 5);
    net.delay_write(3, |op| matches!(op, LogOp::AcceptedEpoch(_)));
    // Server 4 promises, and answers a heartbeat.
    net.run(Duration::from_millis(200));
    assert_eq!(net.server(4).disk.accepted, Epoch::new(2));
    net.crash(4);

    net.run(Duration::from_millis(200));
    assert_eq!(net.server(3).disk.accepted, Epoch::new(2));
    assert_eq!(
        net.zab(5).current_epoch(),
        Epoch::new(1),
        "S4 crashed before S3 promised, so their promises must not form a quorum"
    );

    net.follow(2, 5);
    net.until("S2 and S3 confirm their promises", |net| net.zab(5).next_zxid() == Some(zx(2, 1)));
}
