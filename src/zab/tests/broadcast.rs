//! The guarantees of an established leader: the order of entries and replies, and confirmed leadership.

use std::time::Duration;

use bytes::Bytes;

use crate::types::{Epoch, LogOp};
use crate::zab::{Body, ForwardError, ProposeError, StepDownReason};

use super::net::{Net, sid, zx};

#[test]
fn pipelined_proposals_are_committed_in_order() {
    for seed in 0..10 {
        let mut net = Net::new(3, 0, seed);
        net.form(1, &[2, 3]);
        let mut all = Vec::new();
        for burst in 1..10 {
            all.extend(net.propose(1, burst));
            net.step();
        }
        net.until("all proposals are applied", |net| {
            (1..=3).all(|number| net.zab(number).delivered() == all[all.len() - 1])
        });
        let applied: Vec<_> = net.server(2).applied.iter().map(|(zxid, _)| *zxid).collect();
        assert_eq!(applied, all);
    }
}

#[test]
fn proposals_between_two_polls_share_one_message_and_one_write() {
    let mut net = Net::with(3, 0, 1, |config| config.chunk = 1 << 18);
    net.form(1, &[2, 3]);
    net.keep_trace = true;
    net.propose(1, 50);
    let bodies = net.bodies(1, 2);
    let [Body::Propose { entries, .. }] = bodies[..] else { panic!("{bodies:?}") };
    assert_eq!(entries.len(), 50);
    assert_eq!(net.server(1).writes.len(), 1);
}

#[test]
fn commit_does_not_wait_for_the_leaders_disk_but_its_delivery_does() {
    let mut net = Net::new(3, 0, 2);
    net.form(1, &[2, 3]);
    let zxid = net.propose(1, 1)[0];
    // The leader's own disk is the slow one.
    let late = net.now + Duration::from_millis(700);
    for write in &mut net.server(1).writes {
        write.0 = late;
    }
    net.until("the followers deliver the entry", |net| {
        net.zab(2).delivered() == zxid && net.zab(3).delivered() == zxid
    });
    assert!(net.now < late);
    assert_eq!(net.zab(1).committed(), zxid);
    assert!(net.zab(1).delivered() < zxid, "the entry is not durable on the leader yet");
    net.until("the leader delivers the entry", |net| net.zab(1).delivered() == zxid);
}

#[test]
fn only_established_leaders_propose_and_only_synced_learners_forward() {
    let mut net = Net::new(3, 0, 3);
    assert_eq!(net.zab(1).propose(Bytes::new()), Err(ProposeError::NotLeading));
    net.lead(1);
    assert_eq!(net.zab(1).propose(Bytes::new()), Err(ProposeError::NotLeading));
    net.follow(2, 1);
    assert_eq!(net.zab(2).forward(Bytes::new()), Err(ForwardError::NotSynced));
    assert_eq!(net.zab(1).forward(Bytes::new()), Err(ForwardError::NotSynced));
    net.until("S2 is synced", |net| net.zab(2).is_synced());
    assert_eq!(net.zab(2).forward(Bytes::new()), Ok(()));
}

#[test]
fn requests_arrive_in_order_and_replies_follow_earlier_commits() {
    let mut net = Net::new(3, 0, 4);
    net.form(1, &[2, 3]);
    net.disk_delay = Duration::from_millis(30);
    for number in 0..20_u8 {
        net.zab(2).forward(Bytes::from(vec![number])).unwrap();
        if number % 3 == 0 {
            net.drain(2);
        }
    }
    net.drain(2);
    net.until("all requests have arrived", |net| net.server(1).forwarded.len() == 20);
    let forwarded = std::mem::take(&mut net.server(1).forwarded);
    for (number, (from, payload)) in forwarded.into_iter().enumerate() {
        assert_eq!((from, &payload[..]), (sid(2), &[number as u8][..]));
        let zxid = net.propose(1, 1)[0];
        if number == 10 {
            net.until("the entry is committed", |net| net.zab(1).committed() >= zxid);
            // The reply may arrive before S2's disk is done.
            net.zab(1).reply(sid(2), Bytes::from(zxid.to_string()));
            net.drain(1);
        }
    }
    net.until("the reply arrives", |net| !net.server(2).replies.is_empty());
    let (delivered, payload) = net.server(2).replies[0].clone();
    assert!(delivered >= zx(1, 11), "the reply came after {delivered}");
    assert_eq!(payload, "1.11");
}

#[test]
fn reply_precedes_later_commits_even_if_one_sync_makes_both_durable() {
    let mut net = Net::new(3, 0, 4);
    net.form(1, &[2, 3]);
    let before = net.propose(1, 1)[0];
    net.delay_write(2, |op| matches!(op, LogOp::Append(_)));
    net.until("the entry is committed", |net| net.zab(1).committed() == before);
    net.zab(1).reply(sid(2), Bytes::from_static(b"denied"));
    net.drain(1);
    let after = net.propose(1, 5);
    net.until("S2 knows that the later entries are committed", |net| net.zab(2).committed() == after[4]);
    assert!(net.zab(2).delivered() < before);
    net.sync_all(2);
    assert_eq!(net.zab(2).delivered(), after[4]);
    assert_eq!(net.server(2).replies, [(before, Bytes::from_static(b"denied"))]);
}

#[test]
fn reply_precedes_later_commits_while_its_learner_joins_the_next_epoch() {
    let mut net = Net::with(3, 0, 4, |config| config.last_counter = 2);
    net.form(1, &[2, 3]);
    net.propose(1, 2);
    net.delay_write(2, |op| matches!(op, LogOp::AcceptedEpoch(_)));
    net.until("the next epoch begins without S2", |net| net.zab(1).next_zxid() == Some(zx(2, 1)));
    net.zab(1).reply(sid(2), Bytes::from_static(b"denied"));
    net.commit(1, 1, &[1, 2, 3]);
    net.until("the reply arrives", |net| !net.server(2).replies.is_empty());
    assert_eq!(net.server(2).replies, [(zx(1, 2), Bytes::from_static(b"denied"))]);
}

#[test]
fn reply_precedes_the_commits_of_a_later_uptodate() {
    let mut net = Net::with(3, 0, 4, |config| config.last_counter = 3);
    net.form(1, &[2, 3]);
    net.propose(1, 3);
    net.until("S2 enters the next epoch", |net| net.zab(2).current_epoch() == Epoch::new(2));
    net.sync_all(2);
    let late_ack = net.hold_messages(2, 1);
    net.until("the next epoch begins without S2", |net| net.zab(1).next_zxid() == Some(zx(2, 1)));
    let before = net.propose(1, 1)[0];
    net.delay_write(2, |op| matches!(op, LogOp::Append(_)));
    net.until("the entry is committed", |net| net.zab(1).committed() == before);
    net.zab(1).reply(sid(2), Bytes::from_static(b"denied"));
    net.commit(1, 1, &[1, 3]);
    for message in late_ack {
        net.inject(sid(2), sid(1), message);
    }
    net.run(Duration::from_millis(20));
    net.sync_all(2);
    assert_eq!(net.server(2).replies, [(before, Bytes::from_static(b"denied"))]);
}

#[test]
fn confirmation_needs_a_quorum_that_answers_after_the_request() {
    let mut net = Net::new(5, 0, 5);
    net.form(1, &[2, 3, 4, 5]);
    let now = net.now;
    let first = net.zab(1).confirm(now);
    let second = net.zab(1).confirm(now);
    net.keep_trace = true;
    net.drain(1);
    assert_eq!(net.bodies(1, 2).len(), 1, "one heartbeat serves both confirmations");
    assert_eq!(net.server(1).confirmed, []);
    net.until("the leadership is confirmed", |net| net.server(1).confirmed == [second]);
    assert!(net.now.since(now) < Duration::from_millis(5), "the leader must send a heartbeat at once");
    assert!(second > first);
    for number in [3, 4, 5] {
        net.isolate(number);
    }
    let now = net.now;
    net.zab(1).confirm(now);
    net.drain(1);
    net.until("the leader steps down", |net| !net.server(1).ended.is_empty());
    assert_eq!(net.server(1).confirmed, [second], "two of five voters are not a quorum");
}

#[test]
fn confirmation_involves_no_observer() {
    let mut net = Net::new(3, 1, 5);
    net.form(1, &[2, 3, 4]);
    let now = net.now;
    net.zab(1).confirm(now);
    net.keep_trace = true;
    net.drain(1);
    assert_eq!([2, 3, 4].map(|learner| net.bodies(1, learner).len()), [1, 1, 0]);
}

#[test]
fn lost_heartbeat_only_delays_a_confirmation() {
    let mut net = Net::new(3, 0, 6);
    net.form(1, &[2, 3]);
    net.isolate(1);
    let now = net.now;
    let requested = net.zab(1).confirm(now);
    net.drain(1);
    net.heal();
    // The heartbeats are still in flight. Keep the leader isolated until the network has dropped them.
    net.isolate(1);
    net.run(Duration::from_millis(10));
    assert_eq!(net.server(1).confirmed, []);
    net.heal();
    net.until("the leadership is confirmed", |net| net.server(1).confirmed == [requested]);
    assert_eq!(net.server(1).ended, []);
}

#[test]
fn single_voter_is_a_quorum() {
    let mut net = Net::new(1, 1, 7);
    net.form(1, &[]);
    net.commit(1, 3, &[1]);
    let now = net.now;
    let requested = net.zab(1).confirm(now);
    net.drain(1);
    assert_eq!(net.server(1).confirmed, [requested]);
    assert_eq!(net.now, now);
    net.follow(2, 1);
    net.until("the observer is synced", |net| net.zab(2).is_synced());
    net.crash_hard(1);
    net.start(1);
    assert_eq!(net.zab(1).tip(), zx(1, 3));
    net.form(1, &[]);
    assert_eq!(net.ghost.committed.len(), 3);
}

#[test]
fn follower_with_a_hung_disk_steps_down_without_delaying_the_others() {
    let mut net = Net::with(3, 0, 8, |config| config.window = 4);
    net.form(1, &[2, 3]);
    net.propose(1, 1);
    net.until("S3 has the entry", |net| net.zab(3).tip() == zx(1, 1));
    let late = net.now + Duration::from_secs(5);
    for write in &mut net.server(3).writes {
        write.0 = late;
    }
    net.until("S3 steps down", |net| net.server(3).ended == [StepDownReason::DiskHangs]);
    assert!(net.now < late);
    net.commit(1, 50, &[1, 2]);
    assert!(net.zab(1).learners().all(|learner| learner.server != sid(3)));
    net.until("S3's writes complete", |net| net.zab(3).is_settled());
    net.follow(3, 1);
    net.until("S3 is synced in the end", |net| net.zab(3).delivered() == zx(1, 51));
    assert_eq!(net.server(1).ended, []);
}

#[test]
fn same_seed_gives_same_messages() {
    let run = || {
        let mut net = Net::new(3, 1, 9);
        net.faults.jitter = 1_000;
        net.keep_trace = true;
        net.form(1, &[2, 3]);
        net.follow(4, 1);
        for _ in 0..5 {
            net.propose(1, 3);
            net.run(Duration::from_millis(40));
        }
        net.trace
    };
    assert_eq!(run(), run());
}

#[test]
fn follower_steps_down_at_once_only_if_its_own_leader_is_gone() {
    let mut net = Net::new(3, 0, 12);
    net.form(1, &[2, 3]);
    net.crash(1);
    let now = net.now;
    net.zab(2).handle_peer_gone(now, sid(3));
    net.drain(2);
    assert_eq!(net.server(2).ended, []);
    net.zab(2).handle_peer_gone(now, sid(1));
    net.drain(2);
    assert_eq!(net.server(2).ended, [StepDownReason::LeaderProcessEnded]);
    assert_eq!(net.server(3).ended, []);
}

#[test]
fn follower_steps_down_at_once_if_its_leader_is_a_candidate_again() {
    let mut net = Net::new(3, 0, 5);
    net.form(1, &[2, 3]);
    let now = net.now;
    net.zab(2).handle_candidate(now, sid(1), Epoch::ZERO);
    net.zab(2).handle_candidate(now, sid(3), Epoch::new(1));
    net.drain(2);
    assert_eq!(net.server(2).ended, [], "S2 ignores a stale vote from its leader, and any vote from S3");
    net.zab(2).handle_candidate(now, sid(1), Epoch::new(1));
    net.drain(2);
    assert_eq!(net.server(2).ended, [StepDownReason::LeaderNotLeading]);
}

#[test]
fn leader_survives_a_short_absence_of_its_followers() {
    let mut net = Net::new(3, 0, 13);
    net.form(1, &[2, 3]);
    for number in [2, 3] {
        net.crash(number);
        let now = net.now;
        net.zab(1).handle_peer_gone(now, sid(number));
        net.drain(1);
    }
    assert_eq!(net.zab(1).learners().count(), 0);
    assert!(net.zab(1).is_established());
    net.start(2);
    net.follow(2, 1);
    let zxid = net.propose(1, 1)[0];
    net.until("S2 is synced again", |net| net.zab(2).delivered() == zxid);
}
