//! Each way to synchronise a learner, and which servers count towards a quorum during the synchronisation.

use std::time::Duration;

use crate::types::{LogOp, Zxid};
use crate::zab::config::Patience;
use crate::zab::{Body, LinkId, Promise, StepDownReason, SyncMode, ZabEvent, ZabMessage};

use super::disk::Disk;
use super::net::{Faults, Net, entry, sid, zx};

/// Returns the mode of each synchronisation of `learner` by `leader`.
pub(super) fn modes(net: &mut Net, leader: u64, learner: u64) -> Vec<SyncMode> {
    let events = net.server(leader).events.iter();
    let mode = |event: &ZabEvent| match event {
        ZabEvent::LearnerSync { learner: server, mode } if *server == sid(learner) => Some(*mode),
        _ => None,
    };
    events.filter_map(mode).collect()
}

fn assert_applied_all(net: &mut Net, number: u64) {
    let truth = net.ghost.committed.clone();
    assert_eq!(net.server(number).applied, truth, "S{number}");
}

#[test]
fn equal_learner_gets_an_empty_diff() {
    let mut net = Net::new(3, 0, 1);
    for number in 1..=3 {
        net.start_with_log(number, 4, 4, &[entry(4, 1), entry(4, 2)]);
    }
    net.keep_trace = true;
    net.form(3, &[1, 2]);
    assert_eq!(modes(&mut net, 3, 1), [SyncMode::Diff(zx(4, 2))]);
    assert!(!net.bodies(3, 1).iter().any(|body| matches!(body, Body::Propose { .. })));
}

#[test]
fn lagging_learner_gets_missing_entries_from_memory_or_log() {
    for window in [2, 100] {
        let mut net = Net::with(3, 0, 2, |config| config.window = window);
        net.form(1, &[2, 3]);
        net.commit(1, 2, &[1, 2, 3]);
        net.crash(3);
        net.commit(1, 40, &[1, 2]);
        net.start(3);
        net.follow(3, 1);
        net.until("S3 is synced", |net| net.zab(3).is_synced());
        assert_eq!(modes(&mut net, 1, 3), [SyncMode::Diff(Zxid::ZERO), SyncMode::Diff(zx(1, 2))]);
        assert_applied_all(&mut net, 3);
    }
}

#[test]
fn learner_behind_a_lossy_link_is_not_sent_its_whole_backlog_again_and_again() {
    const BACKLOG: usize = 1_000;
    let synchronise = |lose| {
        let mut net = Net::with(1, 1, 2, |config| {
            config.window = 2 * BACKLOG;
            config.chunk = 1;
        });
        net.form(1, &[]);
        net.commit(1, BACKLOG, &[1]);
        net.keep_trace = true;
        net.faults.lose = lose;
        net.until("S2 is synced", |net| {
            if net.zab(2).leader().is_none() {
                net.follow(2, 1);
            }
            net.zab(2).is_synced()
        });
        let messages = net.bodies(1, 2).iter().filter(|body| matches!(body, Body::Inform { .. })).count();
        (modes(&mut net, 1, 2).len(), messages)
    };
    let (attempts, messages) = synchronise(30);
    assert!(attempts == 1 && messages < BACKLOG * 11 / 10, "{messages} messages in {attempts} attempts");
    // Here some messages run out of repetitions.
    let (attempts, messages) = synchronise(400);
    assert!(attempts > 1 && messages < 5 * BACKLOG, "{messages} messages in {attempts} attempts");
}

#[test]
fn bid_ends_if_one_kind_of_its_messages_is_always_lost() {
    let kinds: [fn(&Body) -> bool; 3] = [
        |body| matches!(body, Body::LeaderInfo { .. }),
        |body| matches!(body, Body::NewLeader { .. }),
        |body| matches!(body, Body::AckEpoch(_)),
    ];
    for (kind, loses) in kinds.into_iter().enumerate() {
        let mut net = Net::new(3, 0, 1);
        net.loses = loses;
        net.lead(3);
        net.follow(1, 3);
        net.follow(2, 3);
        let limit = 2 * net.server(3).config.init_timeout;
        net.run(limit);
        assert!(!net.server(3).ended.is_empty(), "kind {kind}");
    }
}

#[test]
fn message_that_is_always_lost_resets_its_link_and_names_its_sender() {
    let check = |loses: fn(&Body) -> bool, sender, receiver, reason| {
        let mut net = Net::new(3, 0, 1);
        net.form(1, &[2, 3]);
        net.loses = loses;
        net.propose(1, 1);
        net.run(Duration::from_millis(500));
        assert!(
            net.server(sender).events.contains(&ZabEvent::LinkReset { peer: sid(receiver), reason }),
            "{reason}"
        );
        net.loses = |_| false;
        net.commit(1, 1, &[1, 2, 3]);
    };
    check(|body| matches!(body, Body::Propose { .. }), 1, 2, "a message of the leader is missing");
    check(|body| matches!(body, Body::Ack { .. }), 2, 1, "a message of the learner is missing");
}

#[test]
fn learner_with_extra_entries_truncates_them_and_gets_the_rest() {
    let mut net = Net::new(3, 0, 3);
    net.start_with_log(1, 5, 1, &[entry(1, 1), entry(1, 2), entry(1, 3)]);
    net.start_with_log(2, 5, 5, &[entry(1, 1), entry(4, 1), entry(5, 1)]);
    net.start_with_log(3, 5, 5, &[entry(1, 1), entry(4, 1)]);
    net.form(2, &[1, 3]);
    assert_eq!(modes(&mut net, 2, 1), [SyncMode::Truncate(zx(1, 1))]);
    assert_eq!(modes(&mut net, 2, 3), [SyncMode::Diff(zx(4, 1))]);
    for number in 1..=3 {
        assert_eq!(net.server(number).applied.len(), 3);
    }
}

#[test]
fn learner_far_behind_gets_a_snapshot_in_chunks_and_then_entries() {
    let mut net = Net::with(3, 1, 4, |config| config.window = 2);
    net.form(1, &[2]);
    for _ in 0..3 {
        net.commit(1, 30, &[1, 2]);
        net.snapshot(1);
    }
    net.commit(1, 10, &[1, 2]);
    assert!(net.server(1).disk.log_start > Zxid::ZERO, "the log was purged");
    net.keep_trace = true;
    net.follow(3, 1);
    net.follow(4, 1);
    net.until("both learners are synced", |net| net.zab(3).is_synced() && net.zab(4).is_synced());
    for number in [3, 4] {
        assert_eq!(modes(&mut net, 1, number), [SyncMode::Snapshot(zx(1, 90))]);
        assert_applied_all(&mut net, number);
        let chunks = net.bodies(1, number).iter().filter(|body| matches!(body, Body::Chunk(_))).count();
        assert!(chunks > 5);
        // The received history is durable and survives a restart.
        net.crash_hard(number);
        net.start(number);
        assert_eq!(net.zab(number).tip(), zx(1, 100));
    }
}

#[test]
fn commits_continue_while_a_snapshot_is_sent() {
    let mut net = Net::with(3, 0, 5, |config| {
        config.window = 2;
        config.chunk = 16;
    });
    net.form(1, &[2]);
    net.commit(1, 300, &[1, 2]);
    net.snapshot(1);
    net.commit(1, 300, &[1, 2]);
    net.snapshot(1);
    net.follow(3, 1);
    let mut most = Duration::ZERO;
    let mut before = net.now;
    net.until("S3 is synced", |net| {
        if net.now.since(before) > Duration::from_millis(10) {
            let start = net.now;
            net.commit(1, 1, &[1, 2]);
            most = most.max(net.now.since(start));
            before = net.now;
            net.snapshot(1);
        }
        net.zab(3).is_synced()
    });
    assert_eq!(modes(&mut net, 1, 3).len(), 1, "newer snapshots do not restart the synchronisation");
    assert!(most < Duration::from_millis(20), "commits took up to {most:?}");
    assert_eq!(net.server(1).ended, []);
}

#[test]
fn snapshot_that_fails_to_restore_is_sent_again() {
    let mut net = Net::with(3, 0, 6, |config| config.window = 2);
    net.form(1, &[2]);
    for _ in 0..2 {
        net.commit(1, 30, &[1, 2]);
        net.snapshot(1);
    }
    net.keep_trace = true;
    net.follow(3, 1);
    net.until("a chunk is being saved", |net| {
        net.bodies(1, 3).iter().any(|body| matches!(body, Body::Chunk(_)))
            && net.zab(3).core.incoming.is_saving()
    });
    let now = net.now;
    net.zab(3).refuse_snapshot(now);
    net.drain(3);
    net.until("S3 is synced", |net| net.zab(3).is_synced());
    assert_applied_all(&mut net, 3);
    assert_eq!(modes(&mut net, 1, 3).len(), 2);
}

#[test]
fn learner_that_needs_a_snapshot_waits_until_one_exists() {
    let mut net = Net::new(3, 0, 7);
    net.form(1, &[2, 3]);
    net.commit(1, 5, &[1, 2, 3]);
    net.request_snapshot(3);
    net.until("the leader asks for a snapshot", |net| net.server(1).snapshots_needed == [zx(1, 5)]);
    assert_eq!(net.server(3).links_lost, 1);
    net.run(Duration::from_millis(500));
    assert!(!net.zab(3).is_synced());
    net.commit(1, 1, &[1, 2]);
    net.snapshot(1);
    net.until("S3 is synced", |net| net.zab(3).is_synced());
    assert_eq!(modes(&mut net, 1, 3).last(), Some(&SyncMode::Snapshot(zx(1, 6))));
    assert_applied_all(&mut net, 3);
}

#[test]
fn observer_gets_only_committed_entries_and_never_counts() {
    let mut net = Net::new(3, 2, 8);
    net.keep_trace = true;
    net.form(1, &[2, 3]);
    net.follow(4, 1);
    net.follow(5, 1);
    net.until("both learners are synced", |net| net.zab(4).is_synced() && net.zab(5).is_synced());
    net.commit(1, 20, &[1, 2, 3, 4, 5]);
    for number in [4, 5] {
        let bodies = net.bodies(1, number);
        assert!(bodies.iter().any(|body| matches!(body, Body::Inform { .. })));
        assert!(!bodies.iter().any(|body| matches!(body, Body::Propose { .. })));
    }
    // With only observers left, nothing is committed and the leader steps down.
    net.isolate(2);
    net.isolate(3);
    let committed = net.ghost.committed.len();
    net.propose(1, 1);
    net.until("the leader steps down", |net| !net.server(1).ended.is_empty());
    assert_eq!(net.ghost.committed.len(), committed);
    assert_eq!(net.zab(4).tip(), zx(1, 20), "an observer's log has only committed entries");
}

#[test]
fn observer_that_joins_first_waits_for_the_quorum() {
    let mut net = Net::new(3, 1, 9);
    net.lead(1);
    net.follow(4, 1);
    net.run(Duration::from_millis(300));
    assert!(!net.zab(1).is_established() && !net.zab(4).is_synced());
    net.follow(2, 1);
    net.until("all are synced", |net| net.zab(2).is_synced() && net.zab(4).is_synced());
}

#[test]
fn server_that_may_have_lost_data_counts_only_once_synced_with_an_established_leader() {
    let mut net = Net::new(3, 0, 10);
    net.crash(3);
    net.server(3).disk.may_have_lost_data = true;
    net.start(3);
    assert_eq!(net.zab(3).candidate(), None);
    net.lead(3);
    assert_eq!(net.server(3).ended, [StepDownReason::MustNotLead]);
    net.lead(1);
    net.follow(3, 1);
    net.until("the bid fails", |net| net.server(1).ended == [StepDownReason::NoQuorum]);
    net.form(1, &[2]);
    net.commit(1, 3, &[1, 2]);
    if net.zab(3).leader().is_none() {
        net.follow(3, 1);
    }
    net.until("S3 counts towards a quorum", |net| net.counts(1, 3));
    assert!(net.zab(3).candidate().is_some(), "S3's data counts as intact again");
    net.crash(2);
    net.commit(1, 1, &[1, 3]);
}

#[test]
fn scn_16_server_that_lost_its_disk_does_not_help_a_replaced_leader() {
    let mut net = Net::new(3, 0, 13);
    net.form(3, &[1, 2]);
    net.commit(3, 2, &[1, 2, 3]);
    // 1 and 2 start a newer epoch. The old leader does not know of it.
    net.isolate(3);
    net.step_down(1);
    net.step_down(2);
    net.form(1, &[2]);
    let newer = net.zab(1).epoch();
    net.crash(2);
    net.server(2).disk = Disk { may_have_lost_data: true, ..Disk::default() };
    net.start(2);
    net.heal();
    net.isolate(1);
    assert!(net.zab(3).is_established() && newer > net.zab(3).epoch());
    net.follow(2, 3);
    net.propose(3, 1);
    net.until("the old leader steps down", |net| !net.server(3).ended.is_empty());
    assert!(!net.zab(2).is_synced());
    assert_eq!(net.ghost.committed.len(), 2, "nothing was committed");
    // Once the newer leader has a quorum with server 3, which has lost nothing, server 2 can count again.
    net.heal();
    for server in [1, 2] {
        net.step_down(server);
    }
    net.form(1, &[3]);
    net.follow(2, 1);
    net.until("S2 counts towards a quorum again", |net| net.counts(1, 2));
    net.crash(3);
    net.commit(1, 1, &[1, 2]);
}

#[test]
fn learner_that_promised_a_newer_epoch_syncs_but_does_not_count() {
    let mut net = Net::new(3, 0, 11);
    net.form(1, &[2]);
    net.commit(1, 2, &[1, 2]);
    let epoch = net.zab(1).epoch().unwrap();
    net.start_with_log(3, epoch.number() + 4, 0, &[]);
    net.keep_trace = true;
    net.follow(3, 1);
    net.until("S3 is synced", |net| net.zab(3).is_synced());
    assert!(
        net.bodies(3, 1)
            .iter()
            .any(|body| matches!(body, Body::AckEpoch(ack) if ack.promise == Promise::Newer))
    );
    net.crash(2);
    net.propose(1, 1);
    net.until("the leader steps down", |net| !net.server(1).ended.is_empty());
    assert_eq!(net.ghost.committed.len(), 2, "S3's acknowledgement did not commit anything");
    net.run(Duration::from_secs(2));
    net.form(1, &[3]);
    assert_eq!(net.zab(1).epoch().unwrap().number(), epoch.number() + 5);
}

#[test]
fn follower_of_a_newer_epoch_refuses_a_replaced_leader() {
    let mut net = Net::new(3, 0, 12);
    net.form(1, &[2, 3]);
    net.commit(1, 1, &[1, 2, 3]);
    net.isolate(1);
    net.step_down(2);
    net.step_down(3);
    net.form(3, &[2]);
    net.commit(3, 2, &[2, 3]);
    net.heal();
    assert!(net.zab(1).is_established(), "S1 does not know yet that it was replaced");
    let now = net.now;
    net.zab(2).follow(now, sid(1));
    net.drain(2);
    net.until("S2 refuses to follow S1", |net| net.server(2).ended == [StepDownReason::LeaderNotLeading]);
    assert_eq!(net.zab(2).tip(), zx(2, 2));
}

#[test]
fn learner_waits_for_a_successor_that_starts_later() {
    let mut net = Net::new(3, 0, 13);
    net.form(3, &[1, 2]);
    let now = net.now;
    assert_eq!(net.zab(3).hand_over(now), Some(sid(2)));
    net.drain(3);
    net.until("S1 is notified", |net| net.server(1).ended == [StepDownReason::HandedOver(sid(2))]);
    net.follow(1, 2);
    net.run(Duration::from_millis(700));
    net.lead(2);
    net.until("the learner is synced", |net| net.zab(1).is_synced());
    net.follow(3, 1);
    net.until("S3 gives up", |net| net.server(3).ended == [StepDownReason::LeaderNotLeading]);
}

#[test]
fn learner_that_joined_its_successor_too_early_does_not_wait_for_further_round_trips() {
    let mut net = Net::new(3, 0, 13);
    net.form(3, &[1, 2]);
    let now = net.now;
    assert_eq!(net.zab(3).hand_over(now), Some(sid(2)));
    net.drain(3);
    net.until("S1 is notified", |net| net.server(1).ended == [StepDownReason::HandedOver(sid(2))]);
    net.zab(1).set_patience(Patience { round_trip: Duration::from_millis(500), failures: Some(0) });
    net.follow(1, 2);
    net.run(Duration::from_millis(100));
    net.lead(2);
    net.run(Duration::from_millis(300));
    assert!(net.zab(1).is_synced());
}

#[test]
fn learner_waits_for_a_successor_whose_answer_to_an_earlier_join_arrives() {
    let mut net = Net::new(3, 0, 13);
    net.form(3, &[1, 2]);
    let now = net.now;
    assert_eq!(net.zab(3).hand_over(now), Some(sid(2)));
    net.drain(3);
    net.until("S1 is notified", |net| net.server(1).ended == [StepDownReason::HandedOver(sid(2))]);
    net.isolate(2);
    net.zab(1).set_patience(Patience { round_trip: Duration::ZERO, failures: Some(0) });
    net.follow(1, 2);
    let now = net.now;
    let earlier = LinkId { incarnation: 5, number: 1 };
    let late = ZabMessage { link: earlier, sequence: 0, body: Body::NotLeading };
    net.zab(1).handle_message(now, sid(2), late);
    net.run(Duration::from_millis(700));
    net.heal();
    net.lead(2);
    net.until("the learner is synced", |net| net.zab(1).is_synced());
}

#[test]
fn hand_over_that_arrives_before_the_last_proposal_waits_for_it() {
    let mut net = Net::new(3, 0, 13);
    net.form(3, &[1, 2]);
    let zxid = net.propose(3, 1)[0];
    let now = net.now;
    let successor = net.zab(3).hand_over(now).unwrap();
    net.drain(3);
    for learner in [1, 2] {
        for message in net.hold_messages(3, learner).into_iter().rev() {
            net.zab(learner).handle_message(now, sid(3), message);
            net.drain(learner);
        }
        assert_eq!(net.server(learner).ended, [StepDownReason::HandedOver(successor)]);
        assert_eq!(net.zab(learner).tip(), zxid);
    }
}

#[test]
fn hand_over_behind_a_lost_proposal_takes_effect_before_the_sync_timeout() {
    let mut net = Net::new(3, 0, 13);
    net.form(3, &[1, 2]);
    net.propose(3, 1);
    let now = net.now;
    let successor = net.zab(3).hand_over(now).unwrap();
    net.drain(3);
    let hand_over = net.hold_messages(3, 1).into_iter().last().unwrap();
    net.zab(1).handle_message(now, sid(3), hand_over);
    net.drain(1);
    assert_eq!(net.server(1).ended, []);
    net.run(Duration::from_millis(300));
    assert_eq!(net.server(1).ended, [StepDownReason::HandedOver(successor)]);
}

#[test]
fn heartbeats_reveal_a_lost_last_message() {
    let mut net = Net::new(3, 0, 14);
    net.form(1, &[2, 3]);
    net.blocked.insert((sid(1), sid(3)));
    let zxid = net.propose(1, 1)[0];
    net.run(Duration::from_millis(20));
    net.heal();
    net.until("S3 delivers the entry", |net| net.zab(3).delivered() == zxid);
    assert_eq!(net.server(3).links_lost, 0);
    assert_eq!((net.server(1).ended.len(), net.server(3).ended.len()), (0, 0), "no election was needed");
    // The other direction: an acknowledgement is lost.
    net.isolate(2);
    net.blocked.insert((sid(3), sid(1)));
    let zxid = net.propose(1, 1)[0];
    net.run(Duration::from_millis(20));
    net.heal();
    net.isolate(2);
    net.until("the entry is committed", |net| net.zab(1).delivered() == zxid);
    assert_eq!(net.server(1).ended, []);
}

#[test]
fn learner_that_misses_a_message_finds_out_that_its_link_has_ended() {
    let mut net = Net::new(3, 0, 14);
    net.form(1, &[2, 3]);
    // S3 sees a gap. Its request is lost, and so is the leader's `Reset`.
    net.blocked.insert((sid(1), sid(3)));
    net.commit(1, 1, &[1, 2]);
    net.heal();
    net.blocked.insert((sid(3), sid(1)));
    net.commit(1, 1, &[1, 2]);
    net.isolate(3);
    net.zab(1).reset_learner(sid(3), "a test");
    net.drain(1);
    net.run(Duration::from_millis(200));
    net.heal();
    let now = net.now;
    net.zab(3).handle_timeout(now);
    net.zab(3).check_link();
    net.drain(3);
    net.commit(1, 1, &[1, 2, 3]);
    assert_eq!(net.server(3).ended, []);
}

#[test]
fn links_survive_duplicates_reordering_and_losses() {
    for seed in 0..10 {
        let mut net = Net::new(3, 0, seed);
        net.faults = Faults { lose: 0, duplicate: 300, jitter: 0 };
        net.form(1, &[2, 3]);
        net.commit(1, 10, &[1, 2, 3]);
        assert_eq!((net.server(2).links_lost, net.server(3).links_lost), (0, 0));
        net.faults = Faults { lose: 10, duplicate: 100, jitter: 2_000 };
        let mut committed = 0;
        for _ in 0..30 {
            if net.zab(1).next_zxid().is_some() {
                net.propose(1, 2);
                committed += 2;
            }
            net.run(Duration::from_millis(30));
        }
        net.faults = Faults::default();
        assert_eq!(committed, 60, "the leader keeps leading");
        let last = net.propose(1, 1)[0];
        net.until("all entries are delivered everywhere", |net| {
            (1..=3).all(|number| net.zab(number).delivered() == last)
        });
        assert_eq!((net.server(2).links_lost, net.server(3).links_lost), (0, 0));
    }
}

#[test]
fn log_purged_during_a_synchronisation_leads_to_a_snapshot() {
    let mut net = Net::with(3, 0, 15, |config| {
        config.window = 1;
        config.chunk = 40;
    });
    net.form(1, &[2]);
    net.commit(1, 100, &[1, 2]);
    net.snapshot(1);
    net.keep_trace = true;
    net.follow(3, 1);
    net.until("S3 catches up", |net| net.zab(3).tip() > zx(1, 10));
    // An operator may purge the log without the leader's knowledge.
    net.server(1).disk.apply(LogOp::PurgeUpTo(zx(1, 100)));
    net.until("S3 is synced", |net| net.zab(3).is_synced());
    let syncs = net.bodies(1, 3).into_iter().filter_map(|body| match body {
        Body::Sync(mode) => Some(*mode),
        _ => None,
    });
    assert_eq!(syncs.collect::<Vec<_>>(), [SyncMode::Diff(Zxid::ZERO), SyncMode::Snapshot(zx(1, 100))]);
    net.commit(1, 1, &[1, 2, 3]);
}

#[test]
fn entries_durable_together_with_the_epoch_are_acknowledged_too() {
    let mut net = Net::new(3, 0, 11);
    net.keep_trace = true;
    net.form(1, &[3]);
    net.commit(1, 2, &[1, 3]);
    // On a slow disk, proposals after NEWLEADER are queued together with the epoch record, and one fsync makes both
    // durable.
    net.disk_delay = Duration::from_millis(80);
    net.follow(2, 1);
    let waits =
        |net: &mut Net, wanted: fn(&LogOp) -> bool| net.server(2).writes.iter().any(|(.., op)| wanted(op));
    net.until("S2 is writing the epoch", |net| waits(net, |op| matches!(op, LogOp::CurrentEpoch(_))));
    let last = *net.propose(1, 1).last().unwrap();
    net.until("S2 has received the proposal", |net| net.zab(2).tip() == last);
    assert!(waits(&mut net, |op| matches!(op, LogOp::CurrentEpoch(_))));

    net.sync_all(2);
    assert!(net.bodies(2, 1).iter().any(|body| matches!(body, Body::Ack { zxid } if *zxid == last)));
}

#[test]
fn snapshot_of_an_earlier_link_is_reported_only_once_it_has_replaced_the_log() {
    let mut net = Net::with(3, 0, 4, |config| config.window = 2);
    net.form(1, &[2]);
    for _ in 0..3 {
        net.commit(1, 30, &[1, 2]);
        net.snapshot(1);
    }
    net.follow(3, 1);
    net.until("S3 saves the last chunk", |net| net.delay_last_chunk(3));
    net.follow(3, 1);
    net.keep_trace = true;
    net.delay_write(3, |op| matches!(op, LogOp::ResetTo(_)));
    let has_reported = |net: &Net| net.bodies(3, 1).iter().any(|body| matches!(body, Body::AckEpoch(_)));
    assert!(!has_reported(&net));
    net.until("S3 is synced", |net| net.zab(3).is_synced());
    assert!(has_reported(&net));
}

#[test]
fn power_cut_during_a_catch_up_leaves_no_commit_point_beyond_the_log() {
    for seed in 0..10 {
        let mut net = Net::new(3, 0, seed);
        net.form(3, &[2]);
        net.commit(3, 30, &[2, 3]);
        net.disk_delay = Duration::from_millis(20);
        net.follow(1, 3);
        net.until("S1 knows of commits that are not on its disk", |net| {
            net.zab(1).committed() > net.zab(1).durable_tip() && net.server(1).writes.len() > 2
        });
        net.crash(1);
        let disk = &net.server(1).disk;
        assert!(disk.committed <= disk.tip(), "seed {seed}");
    }
}
