use bytes::Bytes;

use quorate::election::{Notification, ServerState, Vote};
use quorate::peer::{Message, Role, Status};
use quorate::types::{
    DiskId, DiskState, Epoch, LeadershipId, Lineage, LogEntry, LogOp, Membership, Recovered, VoterList,
    WriteBatch, Zxid,
};
use quorate::zab::{AckEpoch, Body, LinkId, Promise, SyncMode, ZabMessage};

use super::*;

mod links;
mod local_sync;
mod promises;
mod writers;

const A: ServerId = ServerId::new(1);
const B: ServerId = ServerId::new(2);
const C: ServerId = ServerId::new(3);

/// An ensemble of three servers, driven by the test.
struct Script {
    checker: Checker,
}

impl Script {
    fn new() -> Self {
        let script = Self { checker: Checker::new([A, B, C].map(|server| (server, true))) };
        for server in [A, B, C] {
            script.recovers(server, 0, &[]);
        }
        script.expect_sound();
        script
    }

    fn event(&self, server: ServerId, event: &ServerEvent<'_>) {
        self.checker.handle_event(Time::ZERO, server, event);
    }

    fn recovers(&self, server: ServerId, epoch: u32, log: &[LogEntry]) {
        let recovered = Recovered {
            accepted_epoch: Epoch::new(epoch),
            current_epoch: Epoch::new(epoch),
            membership: Default::default(),
            committed: Zxid::ZERO,
            epoch_ends: Vec::new(),
            snapshot: None,
            log_start: Zxid::ZERO,
            log: log.to_vec(),
            disk_state: DiskState::Intact,
        };
        self.event(server, &ServerEvent::Recovered(&recovered));
    }

    fn writes(&self, server: ServerId, ops: &[LogOp]) {
        self.event(server, &ServerEvent::Writing(&WriteBatch { ops: ops.to_vec() }));
    }

    fn persists(&self, server: ServerId, ops: &[LogOp]) {
        self.writes(server, ops);
        self.event(server, &ServerEvent::Written);
    }

    fn sends(&self, server: ServerId, to: ServerId, body: Body) {
        self.sends_on(1, server, to, body);
    }

    fn sends_on(&self, number: u64, server: ServerId, to: ServerId, body: Body) {
        let link = LinkId { incarnation: 1, number };
        let message = Message::Zab(ZabMessage { link, sequence: 1, body });
        self.event(server, &ServerEvent::Sends { to, message: &message });
    }

    fn reports(&self, server: ServerId, role: Role, epoch: u32, committed: Zxid, digest: u64) {
        let status = status(server, role, epoch, committed, digest);
        self.event(server, &ServerEvent::Status(&status));
    }

    fn reports_applied(&self, server: ServerId, committed: Zxid, applied: Zxid) {
        let status = Status { applied, ..status(server, Role::Following, 1, committed, 7) };
        self.event(server, &ServerEvent::Status(&status));
    }

    #[track_caller]
    fn expect_sound(&self) {
        assert_eq!(self.checker.failure(), None);
    }

    #[track_caller]
    fn expect_violation(&self, expected: &str) {
        match self.checker.failure() {
            Some(Failure::Violated { invariant, .. }) => assert_eq!(invariant, expected),
            other => panic!("expected a violation of {expected}, but found {other:?}"),
        }
    }
}

fn status(server: ServerId, role: Role, epoch: u32, committed: Zxid, digest: u64) -> Status {
    Status {
        server,
        members: Default::default(),
        next_members: None,
        role,
        serving: true,
        read_only: false,
        missing: None,
        leader: None,
        epoch: Epoch::new(epoch),
        logged: committed,
        committed,
        applied: committed,
        digest,
        feature_level: 1,
        has_pending_events: false,
        znodes: 0,
        sessions: 0,
        clients: 0,
        watches: 0,
        learners: Vec::new(),
    }
}

fn propose(entries: Vec<LogEntry>) -> Body {
    Body::Propose { entries, committed: Zxid::ZERO }
}

fn promise(epoch: u32, current: u32) -> Body {
    let mut lineage = Lineage::default();
    lineage.push(entry(1, 1).id());
    Body::AckEpoch(AckEpoch {
        epoch: Epoch::new(epoch),
        promise: Promise::Given,
        current: Epoch::new(current),
        lineage,
    })
}

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch::new(epoch), counter)
}

fn entry(epoch: u32, counter: u32) -> LogEntry {
    LogEntry {
        zxid: zxid(epoch, counter),
        leadership: LeadershipId::new(1),
        payload: Bytes::from(format!("{epoch}.{counter}")),
    }
}

fn epochs(epoch: u32) -> [LogOp; 2] {
    [LogOp::AcceptedEpoch(Epoch::new(epoch)), LogOp::CurrentEpoch(Epoch::new(epoch))]
}

/// A and B have committed 1.1 in epoch 1, which A leads.
fn committed() -> Script {
    let script = Script::new();
    for server in [A, B] {
        script.persists(server, &epochs(1));
        script.persists(server, &[LogOp::Append(vec![entry(1, 1)])]);
    }
    script.sends(A, B, Body::Sync(SyncMode::Diff(Zxid::ZERO)));
    script.sends(A, B, propose(vec![entry(1, 1)]));
    script.reports(A, Role::Leading, 1, zxid(1, 1), 7);
    script.reports(B, Role::Following, 1, zxid(1, 1), 7);
    script.expect_sound();
    script
}

#[test]
fn scn_64_a_commit_that_only_a_minority_made_durable_is_found() {
    let script = Script::new();
    script.persists(A, &epochs(1));
    script.persists(A, &[LogOp::Append(vec![entry(1, 1)])]);
    script.writes(B, &epochs(1));
    script.reports(A, Role::Leading, 1, zxid(1, 1), 7);
    script.expect_violation("CommittedDurability");
}

#[test]
fn scn_64_two_leaders_of_one_epoch_are_found_even_if_the_first_is_dead() {
    let script = committed();
    script.event(A, &ServerEvent::Down);
    script.reports(B, Role::Leading, 1, zxid(1, 1), 7);
    script.expect_violation("Leadership");
}

#[test]
fn scn_64_second_leader_that_only_synchronises_a_learner_is_found() {
    let script = Script::new();
    let synchronises = |leader, learner| {
        script.sends(leader, learner, Body::Sync(SyncMode::Diff(Zxid::ZERO)));
        script.sends(leader, learner, Body::NewLeader { epoch: Epoch::new(1), tip: Zxid::ZERO });
    };
    for server in [A, B, C] {
        script.persists(server, &epochs(1));
    }
    synchronises(A, C);
    script.expect_sound();
    synchronises(B, C);
    script.expect_violation("Leadership");
}

#[test]
fn new_voters_that_do_not_overlap_the_old_ones_are_found() {
    let list = |count| VoterList::equal((1..=count).map(ServerId::new));
    let sets_voters = |script: &Script, voters, previous| {
        script.persists(
            A,
            &[LogOp::Membership(Membership { ensemble: None, voters, previous, ..Membership::default() })],
        );
    };
    for is_joint in [true, false] {
        let script = Script::new();
        sets_voters(&script, list(3), None);
        script.persists(A, &epochs(1));
        script.reports(A, Role::Leading, 1, Zxid::ZERO, 7);
        if is_joint {
            sets_voters(&script, list(5), Some(list(3)));
            script.expect_sound();
        }
        sets_voters(&script, list(5), None);
        if is_joint {
            script.expect_sound();
        } else {
            script.expect_violation("QuorumsOverlap");
        }
    }
}

#[test]
fn new_voters_may_lack_old_entries_until_they_decide_alone() {
    let list = |count| VoterList::equal((1..=count).map(ServerId::new));
    let script = committed();
    let joint = Membership { voters: list(5), previous: Some(list(3)), ..Membership::default() };
    script.persists(A, &[LogOp::Membership(joint.clone())]);
    script.checker.finish(Time::ZERO);
    script.expect_sound();
    script.persists(A, &[LogOp::Membership(Membership { previous: None, ..joint })]);
    script.checker.finish(Time::ZERO);
    script.expect_violation("CommittedDurability");
}

#[test]
fn new_leader_commits_with_the_new_voters_alone_only_if_it_knows_that_the_change_is_complete() {
    for is_complete in [true, false] {
        let script = committed();
        let previous = Some(VoterList::equal([A, B, C]));
        let joint = Membership { voters: VoterList::equal([B]), previous, ..Membership::default() };
        script.persists(A, &[LogOp::Membership(joint.clone())]);
        script.writes(A, &[LogOp::Append(vec![entry(1, 2)])]);
        script.event(A, &ServerEvent::Down);
        let known = Membership { previous: if is_complete { None } else { joint.previous.clone() }, ..joint };
        script.persists(B, &[LogOp::Membership(known), LogOp::Append(vec![entry(1, 2)])]);
        script.persists(B, &epochs(2));
        script.expect_sound();
        let status =
            Status { serving: false, applied: zxid(1, 1), ..status(B, Role::Leading, 2, zxid(1, 2), 7) };
        script.event(B, &ServerEvent::Status(&status));
        if is_complete {
            script.expect_sound();
        } else {
            script.expect_violation("CommittedDurability");
        }
    }
}

#[test]
fn new_leader_may_answer_a_kept_client_before_its_status_shows_the_commit() {
    let script = committed();
    let joint = Membership {
        voters: VoterList::equal([B]),
        previous: Some(VoterList::equal([A, B, C])),
        ..Membership::default()
    };
    script.persists(A, &[LogOp::Membership(joint.clone())]);
    script.writes(A, &[LogOp::Append(vec![entry(1, 2)])]);
    script.event(A, &ServerEvent::Down);
    script.persists(
        B,
        &[LogOp::Membership(Membership { previous: None, ..joint }), LogOp::Append(vec![entry(1, 2)])],
    );
    script.persists(B, &epochs(2));
    script.event(
        B,
        &ServerEvent::Status(&Status { serving: false, ..status(B, Role::Leading, 2, zxid(1, 1), 7) }),
    );
    script.event(B, &ServerEvent::Shown(zxid(1, 2)));
    script.expect_sound();
}

#[test]
fn a_leader_without_a_committed_entry_is_found() {
    let script = committed();
    script.persists(C, &epochs(2));
    script.reports(C, Role::Leading, 2, Zxid::ZERO, 0);
    script.expect_violation("LeaderCompleteness");
}

#[test]
fn truncation_of_a_committed_entry_is_found() {
    let script = committed();
    script.persists(B, &[LogOp::TruncateAfter(Zxid::ZERO)]);
    script.expect_violation("Agreement");
}

#[test]
fn entry_that_is_still_to_be_truncated_does_not_count_as_committed() {
    for (logged, is_sound) in [(zxid(1, 1), true), (zxid(1, 2), false)] {
        let script = committed();
        script.sends(A, B, propose(vec![entry(1, 2)]));
        script.persists(B, &[LogOp::Append(vec![entry(1, 2)])]);
        script.persists(C, &[LogOp::Append(vec![entry(1, 1)])]);
        for server in [A, C] {
            script.persists(server, &epochs(2));
            script.persists(server, &[LogOp::Append(vec![entry(2, 1)])]);
        }
        script.sends(A, C, Body::Sync(SyncMode::Diff(zxid(1, 1))));
        script.sends(A, C, propose(vec![entry(2, 1)]));
        script.reports(A, Role::Leading, 2, zxid(2, 1), 8);
        script.expect_sound();
        let applied = zxid(1, 1);
        let status = Status { logged, applied, ..status(B, Role::Following, 1, zxid(2, 1), 7) };
        script.event(B, &ServerEvent::Status(&status));
        if is_sound {
            script.writes(B, &[LogOp::TruncateAfter(applied), LogOp::Append(vec![entry(2, 1)])]);
            script.expect_sound();
        } else {
            script.expect_violation("Agreement");
        }
    }
}

#[test]
fn leader_may_write_ahead_of_its_commits() {
    let script = committed();
    for server in [A, B] {
        script.persists(server, &[LogOp::Append(vec![entry(1, 2)])]);
    }
    script.persists(A, &[LogOp::Append(vec![entry(1, 3)])]);
    script.reports(A, Role::Leading, 1, zxid(1, 2), 8);
    script.expect_sound();
}

#[test]
fn proposal_by_a_leader_without_committed_entries_is_found() {
    let script = committed();
    script.persists(C, &epochs(2));
    script.persists(C, &[LogOp::Append(vec![entry(2, 1)])]);
    script.expect_violation("PrimaryIntegrity");
}

#[test]
fn late_commit_of_an_entry_that_a_newer_epoch_lacks_is_found() {
    let script = committed();
    for server in [A, B] {
        script.persists(server, &[LogOp::Append(vec![entry(1, 2)])]);
    }
    script.persists(C, &epochs(1));
    script.persists(C, &[LogOp::Append(vec![entry(1, 1)])]);
    script.persists(C, &epochs(2));
    script.persists(C, &[LogOp::Append(vec![entry(2, 1)])]);
    script.expect_sound();
    script.reports(A, Role::Leading, 1, zxid(1, 2), 7);
    script.expect_violation("PrimaryIntegrity");
}

#[test]
fn a_server_that_applies_more_than_it_knows_to_be_committed_is_found() {
    let script = committed();
    script.persists(C, &epochs(1));
    script.persists(C, &[LogOp::Append(vec![entry(1, 1)])]);
    script.reports_applied(C, zxid(1, 1), zxid(1, 2));
    script.expect_violation("Agreement");
}

#[test]
fn a_transaction_that_its_leader_never_proposed_is_found() {
    let script = committed();
    script.writes(B, &[LogOp::Append(vec![entry(1, 2)])]);
    script.expect_violation("Integrity");
}

#[test]
fn a_vote_for_a_history_that_is_not_durable_is_found() {
    let script = committed();
    let votes_for = |zxid| {
        let vote = Vote { epoch: Epoch::new(1), zxid, sid: A };
        let notification = Notification {
            state: ServerState::Looking,
            round: 1,
            vote: Some(vote),
            candidate: Some(vote),
            hears_you: true,
            reaches_quorum: true,
            wants_answer: false,
        };
        let message = &Message::Election { ensemble: None, members: Zxid::ZERO, notification };
        script.event(A, &ServerEvent::Sends { to: B, message });
    };
    votes_for(zxid(1, 1));
    script.expect_sound();
    script.writes(A, &[LogOp::Append(vec![entry(1, 2)])]);
    votes_for(zxid(1, 2));
    script.expect_violation("VoteHonesty");
}

#[test]
fn promise_that_claims_a_newer_history_is_found() {
    let script = committed();
    script.persists(B, &[LogOp::AcceptedEpoch(Epoch::new(2))]);
    script.sends(B, C, promise(2, 2));
    script.expect_violation("VoteHonesty");
}

#[test]
fn an_acknowledgement_of_what_is_not_durable_is_found() {
    let disk = DiskId::new(1);
    for (body, expected) in [
        (Body::Ack { zxid: zxid(1, 2) }, "AckDurable"),
        (Body::AckNewLeader { epoch: Epoch::new(2) }, "AckDurable"),
        (promise(2, 1), "AckDurable"),
        (
            Body::LeaderInfo {
                epoch: Epoch::new(2),
                leadership: LeadershipId::new(7),
                disk,
                history_epoch: Epoch::ZERO,
            },
            "AckDurable",
        ),
    ] {
        let script = committed();
        script.sends(B, A, Body::Ack { zxid: zxid(1, 1) });
        script.expect_sound();
        // B asks its storage to write the new epoch, but the storage does not confirm the write.
        let ops = [LogOp::AcceptedEpoch(Epoch::new(2)), LogOp::CurrentEpoch(Epoch::new(2))];
        script.writes(B, &ops);
        script.sends(B, A, body);
        script.expect_violation(expected);
    }
}

#[test]
fn epoch_that_becomes_current_before_its_history_is_found() {
    let script = committed();
    script.persists(A, &epochs(2));
    script.persists(C, &epochs(1));
    script.persists(C, &[LogOp::AcceptedEpoch(Epoch::new(2))]);
    script.expect_sound();
    let ops = [LogOp::CurrentEpoch(Epoch::new(2)), LogOp::Append(vec![entry(1, 1)])];
    script.writes(C, &ops);
    script.expect_violation("HistoryBeforeEpoch");
}

#[test]
fn epoch_may_become_current_after_its_history_in_one_batch() {
    let script = committed();
    script.persists(A, &epochs(2));
    script.persists(C, &epochs(1));
    script.persists(
        C,
        &[
            LogOp::AcceptedEpoch(Epoch::new(2)),
            LogOp::Append(vec![entry(1, 1)]),
            LogOp::CurrentEpoch(Epoch::new(2)),
        ],
    );
    script.expect_sound();
}

#[test]
fn commit_before_a_majority_has_the_entry_is_found() {
    let script = committed();
    script.sends(A, C, Body::Commit { zxid: zxid(1, 1) });
    script.persists(A, &[LogOp::Append(vec![entry(1, 2)])]);
    script.writes(B, &[LogOp::Append(vec![entry(1, 2)])]);
    script.expect_sound();
    script.sends(A, C, Body::Propose { entries: vec![], committed: zxid(1, 2) });
    script.expect_violation("CommitLegal");
}

#[test]
fn two_transactions_at_one_zxid_are_found_before_commit() {
    let script = committed();
    script.persists(C, &epochs(1));
    let forged = LogEntry { payload: Bytes::from_static(b"forged"), ..entry(1, 1) };
    script.writes(C, &[LogOp::Append(vec![forged])]);
    script.expect_violation("Integrity");
}

#[test]
fn a_gap_in_a_history_is_found() {
    let script = committed();
    script.writes(A, &[LogOp::Append(vec![entry(1, 3)])]);
    script.expect_violation("PrimaryOrder");
}

#[test]
fn entry_of_an_older_epoch_after_a_newer_one_is_found() {
    let script = committed();
    script.persists(C, &epochs(2));
    script.persists(C, &[LogOp::Append(vec![entry(1, 1), entry(2, 1)])]);
    script.expect_sound();
    script.writes(C, &[LogOp::Append(vec![entry(1, 2)])]);
    script.expect_violation("PrimaryOrder");
}

#[test]
fn two_servers_with_different_committed_transactions_are_found() {
    let script = committed();
    script.persists(A, &[LogOp::Append(vec![entry(1, 2)])]);
    script.persists(C, &[LogOp::Append(vec![entry(1, 1)])]);
    for server in [C, B] {
        script.persists(server, &epochs(2));
    }
    script.persists(C, &[LogOp::Append(vec![entry(2, 1)])]);
    script.persists(B, &[LogOp::Append(vec![entry(2, 1)])]);
    script.reports(C, Role::Leading, 2, zxid(2, 1), 8);
    script.expect_sound();
    script.reports(A, Role::Following, 1, zxid(1, 2), 9);
    script.expect_violation("Agreement");
}

#[test]
fn an_epoch_that_goes_back_is_found() {
    let script = Script::new();
    script.persists(A, &epochs(2));
    script.writes(A, &[LogOp::AcceptedEpoch(Epoch::new(1))]);
    script.expect_violation("EpochDurable");
}

#[test]
fn a_storage_that_forgets_what_it_confirmed_is_found() {
    let script = committed();
    script.event(B, &ServerEvent::Down);
    script.recovers(B, 1, &[]);
    script.expect_violation("RecoveryHonest");
}

#[test]
fn storage_may_lose_unconfirmed_writes() {
    let script = committed();
    script.writes(A, &[LogOp::Append(vec![entry(1, 2)])]);
    script.writes(B, &[LogOp::Append(vec![entry(1, 2)])]);
    script.event(B, &ServerEvent::Down);
    script.recovers(B, 1, &[entry(1, 1)]);
    script.expect_sound();
}

#[test]
fn scn_64_states_that_differ_at_one_position_are_found() {
    let script = committed();
    script.persists(C, &epochs(1));
    script.persists(C, &[LogOp::Append(vec![entry(1, 1)])]);
    script.reports(C, Role::Following, 1, zxid(1, 1), 8);
    script.expect_violation("ReplicaEquality");
}

#[test]
fn server_whose_applied_zxid_goes_back_is_found() {
    let script = committed();
    script.reports(B, Role::Following, 1, Zxid::ZERO, 0);
    script.expect_violation("AppliedMonotonic");
}

#[test]
fn a_learner_that_serves_before_its_leader_is_established_is_found() {
    for established in [false, true] {
        let script = committed();
        if established {
            script.reports(A, Role::Leading, 2, zxid(1, 1), 7);
        }
        script.reports(B, Role::Following, 2, zxid(1, 1), 7);
        if established {
            script.expect_sound();
        } else {
            script.expect_violation("ServesAfterLeader");
        }
    }
}
