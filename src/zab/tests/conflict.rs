//! More data is lost than ZAB tolerates: a majority loses its data, or data is replaced by an older copy. Then there are
//! two histories, and neither may be removed.

use crate::types::{LogEntry, Zxid};
use crate::zab::{Body, StepDownReason, ZabEvent, ZabMessage};

use super::net::{Net, entry, sid, zx};

/// Creates two histories. While S3 is down, S1 and S2 go through `epochs` more epochs and commit more entries. Then S1's
/// data is replaced by an older copy, and S1 and S3 continue from S3's history without S2. Also returns the log that only
/// S2 has.
fn two_histories(epochs: u32) -> (Net, Vec<LogEntry>) {
    let mut net = Net::new(3, 0, 40);
    net.form(1, &[2, 3]);
    net.commit(1, 2, &[1, 2, 3]);
    let older = net.server(1).disk.clone();
    net.crash(3);
    for _ in 0..epochs {
        net.step_down(1);
        net.step_down(2);
        net.run(std::time::Duration::from_millis(50));
        net.form(1, &[2]);
    }
    net.commit(1, 5, &[1, 2]);
    net.commit(1, 1, &[1, 2]);
    net.crash(1);
    net.crash(2);
    let log = net.server(2).disk.log.clone();
    assert_eq!(log.len(), 8);
    net.server(1).disk = older;
    net.fork_history(2, 2);
    net.start(1);
    net.start(3);
    net.form(3, &[1]);
    net.commit(3, 4, &[1, 3]);
    (net, log)
}

fn has_given_up(net: &mut Net, number: u64) -> bool {
    matches!(net.server(number).ended[..], [.., StepDownReason::Conflict(_)])
}

#[test]
fn entries_committed_before_a_restart_are_not_removed() {
    let (mut net, log) = two_histories(0);
    net.start(2);
    assert_eq!(net.zab(2).committed(), zx(1, 7), "the commit point is in the log");
    net.follow(2, 3);
    net.until("S2 gives up", |net| has_given_up(net, 2));
    assert!(net.server(2).disk.conflict, "the conflict is recorded on disk");
    assert_eq!(net.server(2).disk.log, log);
    let StepDownReason::Conflict(conflict) = net.server(2).ended[0] else {
        panic!("{:?}", net.server(2).ended)
    };
    assert_eq!((conflict.peer, conflict.common), (sid(3), Some(zx(1, 2))));
    assert!(
        net.server(3).events.iter().any(|event| matches!(event, ZabEvent::Conflict(_))),
        "the leader reports the conflict too"
    );
    net.commit(3, 1, &[1, 3]);
}

#[test]
fn histories_with_the_same_zxids_are_distinguished() {
    let (mut net, log) = two_histories(1);
    let zxids = |entries: &[LogEntry]| entries.iter().map(|entry| entry.zxid).collect::<Vec<_>>();
    let other = net.server(3).disk.log.clone();
    assert_eq!(zxids(&log)[..other.len()], zxids(&other), "S1 and S3 have reused the epoch of S2's log");
    net.start(2);
    net.follow(2, 3);
    net.until("S2 gives up", |net| has_given_up(net, 2));
    assert_eq!(net.server(2).disk.log, log);
    let StepDownReason::Conflict(conflict) = net.server(2).ended[0] else {
        panic!("{:?}", net.server(2).ended)
    };
    assert_eq!(conflict.common, Some(zx(1, 2)));
    net.commit(3, 1, &[1, 3]);
}

#[test]
fn server_with_a_newer_epoch_than_the_quorum_stops_instead_of_waiting() {
    let (mut net, log) = two_histories(2);
    net.start(2);
    assert!(net.zab(2).current_epoch() > net.zab(3).current_epoch());
    net.follow(2, 3);
    net.until("the learner leaves, because the leader may be outdated", |net| {
        net.server(2).ended == [StepDownReason::LeaderNotLeading]
    });
    net.run(std::time::Duration::from_millis(500));
    net.follow(2, 3);
    net.until("S2 gives up", |net| has_given_up(net, 2));
    assert_eq!(net.server(2).disk.log, log);
    net.commit(3, 1, &[1, 3]);
}

#[test]
fn leader_contradicted_by_a_quorum_stops_and_the_quorum_continues() {
    let (mut net, log) = two_histories(2);
    let kept = net.server(3).disk.log.clone();
    net.start(2);
    net.step_down(1);
    net.step_down(3);
    net.lead(2);
    net.follow(1, 2);
    net.follow(3, 2);
    net.until("S2 gives up", |net| has_given_up(net, 2));
    assert!(net.server(2).disk.conflict);
    assert_eq!([2, 3].map(|number| net.server(number).disk.log.clone()), [log, kept]);
    net.until("S1 and S3 no longer follow S2", |net| {
        [1, 3].iter().all(|number| net.zab(*number).leader().is_none())
    });
    net.form(3, &[1]);
    net.commit(3, 1, &[1, 3]);
}

#[test]
fn without_a_quorum_both_sides_wait_and_keep_their_histories() {
    let (mut net, log) = two_histories(2);
    let kept = net.server(3).disk.log.clone();
    net.crash(1);
    net.start(2);
    net.step_down(3);
    net.lead(2);
    net.follow(3, 2);
    net.until("the bid fails", |net| net.server(2).ended == [StepDownReason::NoQuorum]);
    assert_eq!([2, 3].map(|number| net.server(number).disk.log.clone()), [log, kept]);
    assert!(!net.server(2).disk.conflict && !net.server(3).disk.conflict, "neither side has a quorum");
}

#[test]
fn learner_that_reports_a_false_conflict_only_loses_its_link() {
    let mut net = Net::new(3, 0, 41);
    net.keep_trace = true;
    net.form(1, &[2, 3]);
    net.commit(1, 3, &[1, 2, 3]);
    let last_message = net
        .trace
        .iter()
        .rev()
        .find(|(from, to, message)| (*from, *to) == (sid(3), sid(1)) && message.sequence > 0);
    let (link, sequence) = last_message.map(|(.., message)| (message.link, message.sequence + 1)).unwrap();
    let committed = net.zab(3).lineage(zx(1, 2));
    let body = Body::Conflict { epoch: entry(1, 1).zxid.epoch(), committed, common: Some(Zxid::ZERO) };
    net.inject(sid(3), sid(1), ZabMessage { link, sequence, body });
    net.until("S3's link is reset", |net| net.server(3).links_lost == 1);
    net.until("S3 is synced again", |net| net.zab(3).is_synced());
    net.commit(1, 1, &[1, 2, 3]);
}
