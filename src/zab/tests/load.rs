//! Heavy load: long histories, learners that lag, requests that must wait.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;

use crate::types::{LeadershipId, LogEntry, PersistId};
use crate::zab::{Body, ForwardError, ZabOutput};

use super::net::{Net, sid, zx};

const LARGE: usize = 100_000;

/// Passes the waiting messages of one server to another, without carrying out the receiver's outputs and without
/// advancing the clock.
fn pass_messages(net: &mut Net, from: u64, to: u64) {
    let now = net.now;
    for message in net.hold_messages(from, to) {
        net.zab(to).handle_message(now, sid(from), message);
    }
}

/// Commits the proposals of leader 1 with follower 2, without advancing the clock. The follower has not received the commit yet.
fn commit_at_once(net: &mut Net) {
    net.sync_all(1);
    pass_messages(net, 1, 2);
    net.drain(2);
    if !net.server(2).writes.is_empty() {
        net.sync_all(2);
    }
    pass_messages(net, 2, 1);
    net.drain(1);
}

#[test]
fn learner_that_applies_slowly_makes_its_leader_wait() {
    let mut net = Net::with(2, 0, 1, |config| config.chunk = 1 << 16);
    net.form(1, &[2]);
    let leadership = LeadershipId::new(1);
    let payload = Bytes::from(vec![0; 1 << 20]);
    // The clock stands still, so the follower can deliver only the entries of one step.
    for _ in 0..30 {
        let zxid = net.zab(1).propose(payload.clone()).unwrap();
        net.record_proposed(&LogEntry { zxid, leadership, payload: payload.clone() });
        net.drain(1);
        commit_at_once(&mut net);
    }
    assert_eq!(net.zab(2).tip(), zx(1, 17), "S2 has delivered one entry, and has a backlog of 16 MiB");
    net.commit(1, 1, &[1, 2]);
}

/// Proposes `count` entries of 5 kB at leader 1.
fn propose_pages(net: &mut Net, count: usize) {
    let leadership = LeadershipId::new(1);
    let payload = Bytes::from(vec![0; 5_000]);
    for _ in 0..count {
        let zxid = net.zab(1).propose(payload.clone()).unwrap();
        net.record_proposed(&LogEntry { zxid, leadership, payload: payload.clone() });
    }
    net.drain(1);
}

#[test]
fn follower_with_many_entries_to_apply_delays_its_acknowledgements() {
    let mut net = Net::with(2, 0, 1, |config| config.chunk = 1 << 20);
    net.form(1, &[2]);
    // The clock stands still, so the follower can deliver only the entries of one step.
    for _ in 0..25 {
        propose_pages(&mut net, 20);
        commit_at_once(&mut net);
    }
    let waiting = net.zab(1).committed().counter() - net.zab(2).delivered().counter();
    assert!((257..300).contains(&waiting), "{waiting}");
    net.commit(1, 1, &[1, 2]);
}

#[test]
fn follower_that_lags_counts_as_behind_while_it_makes_progress() {
    let mut net = Net::with(3, 0, 1, |config| config.chunk = 1 << 20);
    net.form(1, &[2, 3]);
    net.isolate(3);
    for (count, is_behind) in [(250, false), (10, true)] {
        propose_pages(&mut net, count);
        net.commit(1, 1, &[1, 2]);
        assert_eq!(net.zab(1).has_follower_behind(), is_behind);
    }
    net.run(Duration::from_millis(750));
    assert!(net.counts(1, 3) && !net.zab(1).has_follower_behind());
}

#[test]
fn learner_steps_down_without_waiting_for_its_backlog() {
    let mut net = Net::new(2, 0, 1);
    net.form(1, &[2]);
    net.propose(1, 10);
    commit_at_once(&mut net);
    pass_messages(&mut net, 1, 2);
    let now = net.now;
    let follower = net.zab(2);
    follower.handle_peer_gone(now, sid(1));
    let outputs = std::iter::from_fn(|| follower.poll_output());
    let later = outputs.skip_while(|output| !matches!(output, ZabOutput::SteppedDown { .. }));
    assert_eq!(later.filter(|output| matches!(output, ZabOutput::Deliver { .. })).count(), 10);
}

#[test]
fn leader_keeps_its_quorum_while_it_delivers_a_long_history() {
    let mut net = Net::new(3, 0, 1);
    let payload = Bytes::from(vec![0; 1_000]);
    let log: Vec<_> = (1..=3_000)
        .map(|counter| LogEntry {
            zxid: zx(1, counter),
            leadership: LeadershipId::new(1),
            payload: payload.clone(),
        })
        .collect();
    for number in 1..=3 {
        net.start_with_log(number, 1, 1, &log);
    }
    net.form(1, &[2, 3]);
    assert_eq!(net.zab(1).delivered(), zx(1, 3_000), "the leader delivers the whole history");
    net.commit(1, 1, &[1, 2, 3]);
}

/// Makes the leader propose a megabyte.
fn propose_much(net: &mut Net) {
    let payload = Bytes::from(vec![0; LARGE]);
    for _ in 0..10 {
        let zxid = net.zab(1).propose(payload.clone()).unwrap();
        net.record_proposed(&LogEntry { zxid, leadership: LeadershipId::new(1), payload: payload.clone() });
    }
    net.drain(1);
    net.run(Duration::from_millis(10));
}

/// Slows the disk of server 3, so that it writes less than half of what [`propose_much`] proposes. `delayed` is the
/// last write that was delayed.
fn delay_writes(net: &mut Net, delayed: &mut Option<PersistId>) {
    for (time, ticket, _) in &mut net.server(3).writes {
        if Some(*ticket) > *delayed {
            *time += Duration::from_millis(20);
            *delayed = Some(*ticket);
        }
    }
}

#[test]
fn returning_server_syncs_although_proposals_outpace_its_disk() {
    let mut net = Net::new(3, 0, 2);
    net.form(1, &[2]);
    for _ in 0..10 {
        propose_much(&mut net);
    }
    let began = net.now;
    net.follow(3, 1);
    let mut delayed = None;
    while !net.zab(3).is_synced() {
        assert!(net.now.since(began) < Duration::from_secs(5), "{}", net.describe());
        delay_writes(&mut net, &mut delayed);
        propose_much(&mut net);
    }
    assert!(net.zab(3).tip() < net.zab(1).tip(), "S3 is synced although it still lags");
}

/// Each read of the log waits for the leader's other work. So a learner must catch up with few reads, even if messages are small.
#[test]
fn follower_catches_up_with_few_reads_of_the_log() {
    let mut net = Net::with(3, 0, 5, |config| config.chunk = 1_000);
    let log: Vec<_> = (1..=1_000)
        .map(|counter| LogEntry {
            zxid: zx(1, counter),
            leadership: LeadershipId::new(1),
            payload: Bytes::from(vec![0; 68]),
        })
        .collect();
    net.start_with_log(1, 1, 1, &log);
    net.start_with_log(2, 1, 1, &log);
    net.form(1, &[2]);
    net.read_delay = Duration::from_millis(10);
    net.keep_trace = true;
    let began = net.now;
    net.follow(3, 1);
    net.until("S3 is synchronised", |net| net.zab(3).is_synced());
    assert!(net.now.since(began) < Duration::from_millis(500), "{:?}", net.now.since(began));
    let largest = net.bodies(1, 3).into_iter().map(|body| match body {
        Body::Propose { entries, .. } => entries.len(),
        _ => 0,
    });
    assert_eq!(largest.max(), Some(10));
}

#[test]
fn returning_follower_counts_as_behind_for_a_limited_time() {
    for is_slow in [false, true] {
        let mut net = Net::new(3, 0, 6);
        net.form(1, &[2]);
        assert!(!net.zab(1).has_follower_behind());
        for _ in 0..10 {
            propose_much(&mut net);
        }
        net.follow(3, 1);
        net.until("S3 counts as behind", |net| net.zab(1).has_follower_behind());
        let began = net.now;
        let mut delayed = None;
        while net.zab(1).has_follower_behind() {
            if is_slow {
                delay_writes(&mut net, &mut delayed);
                propose_much(&mut net);
            }
            net.run(Duration::from_millis(10));
        }
        let waited = net.now.since(began);
        assert_eq!(waited >= Duration::from_secs(2), is_slow, "{waited:?}");
    }
}

#[test]
fn requests_wait_on_their_server_while_the_leader_holds_them() {
    let mut net = Net::new(3, 0, 3);
    net.form(1, &[2, 3]);
    net.zab(1).hold_requests(true);
    net.keep_trace = true;
    assert!(net.zab(2).can_forward());
    let request = |number: u8| Bytes::from(vec![number; LARGE]);
    for number in 0..100 {
        net.zab(2).forward(request(number)).unwrap();
    }
    net.zab(2).forward_urgent(Bytes::from_static(b"alive")).unwrap();
    net.drain(2);
    net.run(Duration::from_secs(20));
    assert!(!net.zab(2).can_forward());
    assert_eq!(
        net.server(1).forwarded,
        [(sid(2), Bytes::from_static(b"alive"))],
        "only the urgent request is processed"
    );
    let sent = net.bodies(2, 1).into_iter().map(|body| match body {
        Body::Forward { payloads } => payloads.len(),
        _ => 0,
    });
    assert!((2..4).contains(&sent.sum::<usize>()), "128 KiB are in flight, and the rest waits");
    net.zab(3).forward(request(200)).unwrap();
    net.drain(3);
    net.run(Duration::from_secs(1));
    net.zab(1).hold_requests(false);
    net.until("all requests have arrived", |net| net.server(1).forwarded.len() == 102);
    let of_two = net.server(1).forwarded.iter().filter(|(from, _)| *from == sid(2)).skip(1);
    assert!(of_two.map(|(_, payload)| payload[0]).eq(0..100), "S2's requests arrive in order");
    net.until("S2 can forward again", |net| net.zab(2).can_forward());
    assert_eq!((net.server(2).links_lost, net.server(3).links_lost), (0, 0));
}

#[test]
fn leader_with_a_backlog_of_deliveries_still_processes_requests() {
    let mut net = Net::new(2, 0, 1);
    net.form(1, &[2]);
    let leadership = LeadershipId::new(1);
    let payload = Bytes::from(vec![0; 300_000]);
    // The clock stands still, so the leader can deliver only one entry.
    for _ in 0..5 {
        let zxid = net.zab(1).propose(payload.clone()).unwrap();
        net.record_proposed(&LogEntry { zxid, leadership, payload: payload.clone() });
        net.drain(1);
        commit_at_once(&mut net);
    }
    net.zab(2).forward(Bytes::from_static(b"request")).unwrap();
    net.drain(2);
    pass_messages(&mut net, 2, 1);
    let later = net.now + Duration::from_millis(20);
    let leader = net.zab(1);
    leader.handle_timeout(later);
    let mut outputs = std::iter::from_fn(|| leader.poll_output());
    let first =
        outputs.find(|output| matches!(output, ZabOutput::Deliver { .. } | ZabOutput::Forwarded { .. }));
    assert_matches!(first, Some(ZabOutput::Forwarded { .. }));
    assert!(outputs.any(|output| matches!(output, ZabOutput::Deliver { .. })));
}

#[test]
fn forward_fails_when_too_many_requests_wait() {
    let mut net = Net::new(3, 0, 4);
    net.form(1, &[2, 3]);
    net.zab(1).hold_requests(true);
    let payload = Bytes::from(vec![0; 1 << 20]);
    let refused = (0..100).map(|_| net.zab(2).forward(payload.clone())).find(Result::is_err);
    assert_eq!(refused, Some(Err(ForwardError::Full)));
}
