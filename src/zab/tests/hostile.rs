//! Invalid messages change nothing, and at worst reset the sender's link (SCN-09, SCN-12).

use std::time::Duration;

use bytes::Bytes;

use crate::types::{
    DiskId, EnsembleId, EntryId, Epoch, LeadershipId, Lineage, LogEntry, Membership, SnapshotChunk,
    VersionRange, VoterList, Zxid,
};
use crate::zab::{
    AckEpoch, Body, Join, JoinRefusal, LinkId, Promise, StepDownReason, SyncMode, Timeouts, ZabEvent,
    ZabMessage,
};

use super::net::{Net, entry, sid, zx};

/// Returns the link between a learner and its leader, and how many numbered messages were sent on it from `from` to
/// `to`.
fn link(net: &Net, from: u64, to: u64) -> (LinkId, u64) {
    let of = net.trace.iter().rev().filter(|(a, b, _)| (*a, *b) == (sid(from), sid(to)));
    let mut numbered = of.filter(|(_, _, message)| message.sequence > 0);
    let last = &numbered.next().expect("the trace has a numbered message on this link").2;
    (last.link, last.sequence)
}

#[test]
fn rejecting_a_payload_resets_the_link() {
    for (rejecting, peer) in [(1, 2), (2, 1)] {
        let mut net = Net::new(3, 0, 11);
        net.form(1, &[2, 3]);
        net.commit(1, 2, &[1, 2, 3]);
        let now = net.now;
        let lost = net.server(2).links_lost;
        net.zab(rejecting).reject(now, sid(peer), "an invalid payload".to_owned());
        net.drain(rejecting);
        net.until("the learner loses its link", |net| net.server(2).links_lost == lost + 1);
        net.until("S2 is synced again", |net| net.zab(2).is_synced());
        net.commit(1, 1, &[1, 2, 3]);
        assert_eq!(net.server(3).links_lost, 0, "the other learner is not affected");
    }
}

fn all_bodies() -> Vec<Body> {
    let far = zx(900, 7);
    let chunk = SnapshotChunk { zxid: far, offset: 3, bytes: Bytes::from_static(b"x"), last: true };
    let disk = DiskId::new(1);
    let join = Join {
        disk,
        levels: VersionRange::new(1, 1),
        membership: Membership::default(),
        observer: false,
        may_have_lost_data: false,
        needs_snapshot: false,
        accepted: Epoch::new(1),
        timeouts: Timeouts::default(),
        history_epoch: Epoch::ZERO,
    };
    let lineage = |tip| {
        let mut lineage = Lineage::default();
        lineage.push(EntryId { zxid: tip, leadership: LeadershipId::new(1) });
        lineage
    };
    let ack = |current, tip| AckEpoch {
        epoch: Epoch::new(1),
        promise: Promise::Given,
        current,
        lineage: lineage(tip),
    };
    vec![
        Body::Join(Box::new(join)),
        Body::LeaderInfo {
            epoch: Epoch::new(0),
            leadership: LeadershipId::new(1),
            disk,
            history_epoch: Epoch::ZERO,
        },
        Body::LeaderInfo {
            epoch: Epoch::new(900),
            leadership: LeadershipId::new(1),
            disk,
            history_epoch: Epoch::ZERO,
        },
        Body::AckEpoch(ack(Epoch::new(900), far)),
        Body::AckEpoch(ack(Epoch::new(1), zx(1, 1))),
        Body::Sync(SyncMode::Diff(far)),
        Body::Sync(SyncMode::Truncate(Zxid::ZERO)),
        Body::Sync(SyncMode::Snapshot(far)),
        Body::Chunk(chunk),
        Body::ChunkSaved { zxid: far, through: u64::MAX },
        Body::Conflict { epoch: Epoch::new(1), committed: lineage(zx(1, 1)), common: None },
        Body::Propose { entries: Vec::new(), committed: Zxid::MAX },
        Body::Propose { entries: vec![entry(1, 9)], committed: Zxid::ZERO },
        Body::Propose { entries: vec![entry(900, 1)], committed: Zxid::ZERO },
        Body::Propose { entries: vec![entry(1, 4), entry(1, 6)], committed: Zxid::ZERO },
        Body::Inform { entries: vec![entry(1, 4)] },
        Body::Ack { zxid: far },
        Body::Ack { zxid: Zxid::MAX },
        Body::NewLeader { epoch: Epoch::new(900), tip: far },
        Body::NewLeader { epoch: Epoch::new(1), tip: zx(1, 3) },
        Body::AckNewLeader { epoch: Epoch::new(900) },
        Body::Ping {
            round: u64::MAX,
            received: u64::MAX,
            processed: u64::MAX,
            timeouts: Timeouts::default(),
        },
        Body::Pong { round: u64::MAX, received: u64::MAX },
        Body::SentCount { sent: u64::MAX },
        Body::Acknowledged([(sid(3), Zxid::MAX), (sid(99), Zxid::MAX)].into()),
        Body::ForwardUrgent { payload: Bytes::from_static(b"x") },
        Body::Reset,
        Body::NotLeading,
        Body::Refused(JoinRefusal::Ensemble),
    ]
}

#[test]
fn scn_09_leader_survives_any_message_of_one_learner() {
    for numbered in [true, false] {
        for body in all_bodies() {
            let mut net = Net::new(3, 0, 9);
            net.keep_trace = true;
            net.form(1, &[2, 3]);
            net.commit(1, 3, &[1, 2, 3]);
            let (id, sent) = link(&net, 3, 1);
            let sequence = if numbered { sent + 1 } else { 0 };
            net.inject(sid(3), sid(1), ZabMessage { link: id, sequence, body: body.clone() });
            net.run(Duration::from_millis(100));
            assert!(net.zab(1).is_established(), "{body:?}");
            assert_eq!(net.zab(1).accepted_epoch(), Epoch::new(1), "{body:?}");
            net.commit(1, 1, &[1, 2]);
            let last = net.propose(1, 1)[0];
            net.until("S3 has all entries again", |net| {
                // This test has no election, so make S3 follow the leader again.
                if net.zab(3).leader().is_none() {
                    net.follow(3, 1);
                }
                net.zab(3).delivered() == last
            });
            assert_eq!(last, zx(1, 5), "{body:?}");
        }
    }
}

#[test]
fn learner_logs_no_entry_of_another_leadership_in_the_same_epoch() {
    let other = |epoch, counter| LogEntry { leadership: LeadershipId::new(2), ..entry(epoch, counter) };
    for (committed, entries) in [(3, vec![other(1, 4)]), (0, vec![entry(1, 1), other(1, 2)])] {
        let mut net = Net::new(3, 0, 12);
        net.keep_trace = true;
        net.form(1, &[2, 3]);
        net.propose(1, committed);
        net.run(Duration::from_millis(50));
        let log = net.server(3).disk.history();
        let (id, sent) = link(&net, 1, 3);
        let body = Body::Propose { entries, committed: Zxid::ZERO };
        net.inject(sid(1), sid(3), ZabMessage { link: id, sequence: sent + 1, body });
        net.run(Duration::from_millis(50));
        assert_eq!(net.server(3).disk.history(), log);
    }
}

#[test]
fn scn_12_learner_logs_only_entries_that_follow_its_tip() {
    for numbered in [true, false] {
        for body in all_bodies() {
            let mut net = Net::new(3, 0, 12);
            net.keep_trace = true;
            net.form(1, &[2, 3]);
            net.commit(1, 3, &[1, 2, 3]);
            let log = net.server(3).disk.history();
            let (id, sent) = link(&net, 1, 3);
            let sequence = if numbered { sent + 1 } else { 0 };
            net.inject(sid(1), sid(3), ZabMessage { link: id, sequence, body: body.clone() });
            net.run(Duration::from_millis(50));
            assert_eq!(net.server(3).disk.history(), log, "{body:?}");
            assert_eq!(net.server(3).disk.accepted, Epoch::new(1), "{body:?}");
            if net.zab(3).leader().is_none() {
                net.follow(3, 1);
            }
            net.until("S3 is synced", |net| net.zab(3).is_synced());
            net.commit(1, 1, &[1, 2, 3]);
        }
    }
}

#[test]
fn messages_of_other_servers_and_earlier_links_change_nothing() {
    let mut net = Net::new(3, 0, 13);
    net.keep_trace = true;
    net.form(1, &[2, 3]);
    net.commit(1, 3, &[1, 2, 3]);
    let (id, sent) = link(&net, 1, 3);
    let forged = |body: &Body| ZabMessage { link: id, sequence: sent + 1, body: body.clone() };
    for body in all_bodies() {
        // From a server that is not the leader, and from one that is not a member.
        net.inject(sid(2), sid(3), forged(&body));
        net.inject(sid(77), sid(3), forged(&body));
        net.inject(sid(77), sid(1), forged(&body));
    }
    let old = net.trace.clone();
    for (from, to, message) in old {
        // Replay every message sent so far.
        net.inject(from, to, message);
    }
    net.run(Duration::from_millis(30));
    net.commit(1, 3, &[1, 2, 3]);
    assert_eq!((net.server(2).links_lost, net.server(3).links_lost), (0, 0));
    assert_eq!(net.zab(1).epoch(), Some(Epoch::new(1)));
    assert!(net.zab(1).learners().count() == 2);
}

#[test]
fn leader_refuses_invalid_joins() {
    for (from, change, refusal) in [
        (
            3,
            (|join: &mut Join| join.levels = VersionRange::new(2, 3)) as fn(&mut Join),
            JoinRefusal::FeatureLevel(1),
        ),
        (3, |join| join.membership = of_ensemble(2), JoinRefusal::Ensemble),
        (3, |join| join.accepted = Epoch::new(u32::MAX), JoinRefusal::Epoch),
        (3, |join| join.accepted = Epoch::new(1 << 25), JoinRefusal::Epoch),
        (9, |_| (), JoinRefusal::NotAMember),
    ] {
        let mut net = Net::new(3, 1, 14);
        net.join_ensemble(1, 1);
        net.keep_trace = true;
        net.lead(1);
        let mut join = Join {
            disk: DiskId::new(1),
            levels: VersionRange::new(1, 1),
            membership: of_ensemble(1),
            observer: false,
            may_have_lost_data: false,
            needs_snapshot: false,
            accepted: Epoch::ZERO,
            timeouts: Timeouts::default(),
            history_epoch: Epoch::ZERO,
        };
        change(&mut join);
        let id = LinkId { incarnation: 5, number: 1 };
        net.inject(sid(from), sid(1), ZabMessage { link: id, sequence: 1, body: Body::Join(Box::new(join)) });
        net.run(Duration::from_millis(50));
        assert_eq!(net.zab(1).epoch(), None, "{refusal:?}: a refused learner must not complete a quorum");
        assert!(net.bodies(1, from).contains(&&Body::Refused(refusal)));
        assert!(net.server(1).events.iter().any(|event| matches!(event, ZabEvent::Misbehaved { .. })));
        net.form(1, &[2]);
        assert_eq!(net.zab(1).epoch(), Some(Epoch::new(1)));
    }
}

#[test]
fn scn_32_servers_of_different_ensembles_do_not_link() {
    let mut net = Net::new(3, 0, 15);
    net.join_ensemble(1, 1);
    net.join_ensemble(3, 4);
    net.form(1, &[2]);
    net.follow(3, 1);
    net.until("S3 is refused", |net| net.server(3).ended == [StepDownReason::Refused(JoinRefusal::Ensemble)]);
    assert_eq!(
        net.zab(2).ensemble(),
        Some(EnsembleId::new(1)),
        "a server without an ensemble joins the leader's ensemble"
    );
    assert_eq!(net.zab(3).ensemble(), Some(EnsembleId::new(4)), "the refused server keeps its ensemble");
}

fn of_ensemble(number: u64) -> Membership {
    Membership {
        ensemble: Some(EnsembleId::new(number)),
        voters: VoterList::equal([1, 2, 3].map(sid)),
        previous: None,
        ..Membership::default()
    }
}

#[test]
fn more_recent_observer_does_not_end_a_bid() {
    let mut net = Net::new(3, 1, 16);
    net.start_with_log(4, 1, 1, &[entry(1, 1), entry(1, 2)]);
    net.lead(1);
    net.follow(4, 1);
    net.follow(2, 1);
    net.until("all are synced", |net| net.zab(1).is_established() && net.zab(4).is_synced());
    assert_eq!(net.zab(4).tip(), Zxid::ZERO);
}

#[test]
fn gap_in_the_log_counts_as_possible_data_loss() {
    let mut net = Net::new(1, 0, 17);
    let recovered = crate::types::Recovered {
        accepted_epoch: Epoch::new(1),
        current_epoch: Epoch::new(1),
        membership: Default::default(),
        committed: Zxid::ZERO,
        epoch_ends: Vec::new(),
        snapshot: None,
        log_start: Zxid::ZERO,
        log: vec![
            entry(1, 1),
            LogEntry { zxid: zx(1, 3), leadership: LeadershipId::new(1), payload: Bytes::new() },
        ],
        disk_state: crate::types::DiskState::Intact,
    };
    let config = net.server(1).config.clone();
    let zab = crate::zab::Zab::new(
        config,
        recovered,
        Lineage::default(),
        crate::types::SeededRng::seed_from_u64(1),
    );
    assert_eq!((zab.tip(), zab.candidate()), (zx(1, 1), None));
}
