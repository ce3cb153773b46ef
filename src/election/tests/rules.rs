//! Tests of a single election machine, message by message.

use std::time::Duration;

use super::network::{FINALIZE, GIVE_UP, MAX, MIN, Network, config, sid, vote};
use crate::election::ServerState::{Following, Leading, Looking, Observing};
use crate::election::{Election, ElectionOutput, Notification, Pause, Vote};
use crate::quorum::Quorum;
use crate::types::{SeededRng, ServerId, Time};

const NOW: Time = Time::from_millis(1_000);

fn majority(voters: u64) -> Quorum {
    Quorum::majority((1..=voters).map(sid))
}

/// Returns the election of `server`, in an ensemble with five voters. The server has been looking since `NOW`, and its
/// last zxid is 1.5.
fn looking(server: u64) -> Election {
    started(server, &majority(5), Some(vote(1, 5, server)))
}

fn started(server: u64, quorum: &Quorum, candidate: Option<Vote>) -> Election {
    let mut election = Election::new(config(server, quorum, &[8, 9]), SeededRng::seed_from_u64(server));
    election.start(NOW, candidate);
    drain(&mut election);
    election
}

fn drain(election: &mut Election) -> Vec<ElectionOutput> {
    std::iter::from_fn(|| election.poll_output()).collect()
}

fn sent_to(outputs: &[ElectionOutput], to: u64) -> Vec<Notification> {
    let sent = outputs.iter().filter_map(|output| match output {
        ElectionOutput::Send { to: receiver, notification } if *receiver == sid(to) => Some(*notification),
        _ => None,
    });
    sent.collect()
}

/// Returns the notification of a looking server that hears the receiver and votes for itself.
fn candidate(candidate: Vote) -> Notification {
    Notification {
        state: Looking,
        round: 1,
        vote: Some(candidate),
        candidate: Some(candidate),
        hears_you: true,
        reaches_quorum: false,
        wants_answer: false,
    }
}

fn settled(state: crate::election::ServerState, round: u64, vote: Vote) -> Notification {
    Notification {
        state,
        round,
        vote: Some(vote),
        candidate: None,
        hears_you: true,
        reaches_quorum: false,
        wants_answer: false,
    }
}

fn receive(election: &mut Election, now: Time, from: u64, notification: Notification) -> Vec<ElectionOutput> {
    election.handle_notification(now, sid(from), notification);
    drain(election)
}

fn decided(outputs: &[ElectionOutput]) -> Option<(ServerId, u64)> {
    outputs.iter().find_map(|output| match output {
        ElectionOutput::Decided { leader, round } => Some((*leader, *round)),
        _ => None,
    })
}

#[test]
fn start_sends_the_own_vote_to_every_voter() {
    let mut election = Election::new(config(2, &majority(3), &[9]), SeededRng::seed_from_u64(0));
    assert_eq!((election.poll_timeout(), election.poll_output()), (None, None), "idle until `start`");
    election.start(NOW, Some(vote(1, 5, 2)));
    let own = vote(1, 5, 2);
    let sent = Notification { hears_you: false, wants_answer: true, ..candidate(own) };
    let expected = [
        ElectionOutput::Started { round: 1 },
        ElectionOutput::VoteChanged { vote: own, proposed_by: sid(2) },
        ElectionOutput::Send { to: sid(1), notification: sent },
        ElectionOutput::Send { to: sid(3), notification: sent },
    ];
    assert_eq!(drain(&mut election), expected);
}

#[test]
fn single_server_leads_at_once() {
    let mut election = Election::new(config(1, &majority(1), &[]), SeededRng::seed_from_u64(0));
    election.start(NOW, Some(vote(0, 0, 1)));
    assert_eq!(decided(&drain(&mut election)), Some((sid(1), 1)));
    assert_eq!((election.state(), election.poll_timeout()), (Leading, None));
}

#[test]
fn better_candidate_gets_the_vote_if_it_hears_this_server() {
    let mut election = looking(3);
    let better = vote(1, 6, 1);
    let outputs = receive(&mut election, NOW, 1, Notification { hears_you: false, ..candidate(better) });
    assert_eq!(election.vote(), Some(vote(1, 5, 3)), "1 gets no vote until it hears this server");
    assert!(sent_to(&outputs, 1)[0].hears_you, "1 learns that this server hears it");

    let outputs = receive(&mut election, NOW, 1, candidate(better));
    assert!(outputs.contains(&ElectionOutput::VoteChanged { vote: better, proposed_by: sid(1) }));
    for voter in [1, 2, 4, 5] {
        assert_eq!(sent_to(&outputs, voter)[0].vote, Some(better), "all voters are notified");
    }
    assert!(sent_to(&outputs, 9).is_empty(), "observers are not notified");
}

#[test]
fn candidate_known_only_from_others_gets_no_vote() {
    let mut election = looking(3);
    let hearsay = Notification { vote: Some(vote(9, 9, 5)), ..candidate(vote(1, 4, 1)) };
    receive(&mut election, NOW, 1, hearsay);
    assert_eq!(election.vote(), Some(vote(1, 5, 3)));
}

#[test]
fn larger_round_is_adopted_and_smaller_one_is_not_counted() {
    let mut election = looking(5);
    let backing =
        |round, from| Notification { round, vote: Some(vote(1, 5, 5)), ..candidate(vote(1, 4, from)) };
    receive(&mut election, NOW, 1, backing(1, 1));
    let outputs = receive(&mut election, NOW, 2, backing(7, 2));
    assert_eq!(election.round(), 7);
    assert_eq!(sent_to(&outputs, 4)[0].round, 7, "the other voters learn of the new round");
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), None, "1 voted in an earlier round");

    let outputs = receive(&mut election, NOW + FINALIZE, 1, backing(3, 1));
    assert_eq!(sent_to(&outputs, 1)[0].round, 7, "1 is sent the current round without asking");
    assert_eq!(decided(&drain_at(&mut election, NOW + 3 * FINALIZE)), None);

    receive(&mut election, NOW + 3 * FINALIZE, 1, backing(7, 1));
    assert_eq!(decided(&drain_at(&mut election, NOW + 4 * FINALIZE)), Some((sid(5), 7)));
}

fn drain_at(election: &mut Election, now: Time) -> Vec<ElectionOutput> {
    election.handle_timeout(now);
    drain(election)
}

#[test]
fn better_candidate_of_a_smaller_round_gets_no_vote() {
    let mut election = looking(3);
    receive(&mut election, NOW, 1, Notification { round: 2, ..candidate(vote(1, 4, 1)) });
    receive(&mut election, NOW, 5, candidate(vote(1, 6, 5)));
    assert_eq!(election.vote(), Some(vote(1, 5, 3)), "the notification from 5 is from an earlier round");
    receive(&mut election, NOW, 5, Notification { round: 2, ..candidate(vote(1, 6, 5)) });
    assert_eq!(election.vote(), Some(vote(1, 6, 5)));
}

#[test]
fn candidate_with_a_quorum_waits_for_a_better_one() {
    let mut election = looking(4);
    let backing = |from| Notification { vote: Some(vote(1, 5, 4)), ..candidate(vote(1, 5, from)) };
    receive(&mut election, NOW, 1, backing(1));
    assert_eq!(decided(&receive(&mut election, NOW, 2, backing(2))), None);
    let just_before = NOW + (FINALIZE - Duration::from_micros(1));
    assert_eq!(decided(&drain_at(&mut election, just_before)), None);
    assert!(election.poll_timeout().is_some_and(|at| at <= NOW + FINALIZE));
    let mut other = election.clone();
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), Some((sid(4), 1)));

    receive(&mut other, just_before, 5, candidate(vote(1, 5, 5)));
    assert_eq!(decided(&drain_at(&mut other, NOW + FINALIZE)), None, "a better vote came in time");
    assert_eq!(other.vote(), Some(vote(1, 5, 5)));
}

#[test]
fn lost_vote_restarts_the_finalise_wait() {
    let mut election = looking(4);
    let backing = |from| Notification { vote: Some(vote(1, 5, 4)), ..candidate(vote(1, 5, from)) };
    receive(&mut election, NOW, 1, backing(1));
    receive(&mut election, NOW, 2, backing(2));
    receive(&mut election, NOW, 2, candidate(vote(1, 5, 2)));
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), None);
    receive(&mut election, NOW + FINALIZE, 2, backing(2));
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), None, "the wait starts again");
    assert_eq!(decided(&drain_at(&mut election, NOW + 2 * FINALIZE)), Some((sid(4), 1)));
}

#[test]
fn candidate_with_all_votes_does_not_wait() {
    let mut election = started(3, &majority(3), Some(vote(1, 5, 3)));
    let backing = |from| Notification { vote: Some(vote(1, 5, 3)), ..candidate(vote(1, 5, from)) };
    receive(&mut election, NOW, 1, backing(1));
    let outputs = receive(&mut election, NOW, 2, backing(2));
    assert_eq!(decided(&outputs), Some((sid(3), 1)));
    for voter in [1, 2] {
        assert_eq!(sent_to(&outputs, voter)[0].state, Leading, "the new leader notifies the voters at once");
    }
}

#[test]
fn voter_joins_only_when_its_candidate_leads() {
    let mut election = looking(3);
    let leader = vote(1, 5, 5);
    receive(&mut election, NOW, 5, candidate(leader));
    for voter in [1, 2, 4] {
        receive(
            &mut election,
            NOW,
            voter,
            Notification { vote: Some(leader), ..candidate(vote(1, 5, voter)) },
        );
    }
    drain_at(&mut election, NOW + FINALIZE);
    assert_eq!(election.state(), Looking, "5 may be dead");
    let outputs = receive(&mut election, NOW + FINALIZE, 5, settled(Leading, 1, leader));
    assert_eq!(decided(&outputs), Some((sid(5), 1)));
    assert_eq!((election.state(), election.leader()), (Following, Some(sid(5))));
}

#[test]
fn leader_is_joined_only_if_it_reports_itself_that_it_leads() {
    let mut election = looking(3);
    let leader = vote(4, 5, 5);
    for voter in [1, 2, 4] {
        receive(&mut election, NOW, voter, settled(Following, 9, leader));
    }
    drain_at(&mut election, NOW + FINALIZE);
    assert_eq!(election.state(), Looking);
    let other_position = Vote { zxid: vote(4, 1, 5).zxid, ..leader };
    let outputs = receive(&mut election, NOW + FINALIZE, 5, settled(Leading, 12, other_position));
    assert_eq!(
        decided(&outputs),
        Some((sid(5), 12)),
        "a leader and its followers need not report the same round and zxid"
    );
    assert_eq!(election.round(), 12);
}

#[test]
fn unconfirmed_leader_is_joined_after_the_finalise_wait() {
    let mut election = looking(3);
    assert_eq!(decided(&receive(&mut election, NOW, 5, settled(Leading, 4, vote(2, 5, 5)))), None);
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), Some((sid(5), 4)));

    let mut election = looking(3);
    receive(&mut election, NOW, 5, settled(Leading, 4, vote(2, 5, 5)));
    receive(&mut election, NOW, 5, candidate(vote(1, 5, 5)));
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), None, "5 stepped down during the wait");
}

#[test]
fn leader_that_is_outdated_or_cannot_receive_is_not_joined() {
    let mut election = started(3, &majority(5), Some(vote(3, 1, 3)));
    receive(&mut election, NOW, 5, settled(Leading, 4, vote(2, 5, 5)));
    let deaf = Notification { hears_you: false, ..settled(Leading, 5, vote(4, 5, 4)) };
    receive(&mut election, NOW, 4, deaf);
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), None);
}

#[test]
fn observer_does_not_join_a_deposed_leader() {
    let mut election = started(8, &majority(5), Some(vote(3, 1, 8)));
    receive(&mut election, NOW, 5, settled(Leading, 4, vote(2, 5, 5)));
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), None);
    receive(&mut election, NOW + FINALIZE, 4, settled(Leading, 5, vote(3, 0, 4)));
    assert_eq!(decided(&drain_at(&mut election, NOW + 2 * FINALIZE)), Some((sid(4), 5)));
}

#[test]
fn settled_server_only_answers_looking_servers() {
    let mut election = looking(3);
    let leader = vote(1, 5, 5);
    receive(&mut election, NOW, 5, candidate(leader));
    receive(&mut election, NOW, 5, settled(Leading, 1, leader));
    election.update_vote(vote(2, 5, 5));

    let outputs = receive(&mut election, NOW, 1, Notification { round: 99, ..candidate(vote(9, 9, 1)) });
    assert_eq!(
        outputs,
        [ElectionOutput::Send { to: sid(1), notification: settled(Following, 1, vote(2, 5, 5)) }]
    );
    for notification in [settled(Leading, 99, vote(9, 9, 4)), settled(Following, 99, vote(9, 9, 1))] {
        assert_eq!(receive(&mut election, NOW, 4, notification), []);
    }
    assert_eq!((election.state(), election.leader(), election.round()), (Following, Some(sid(5)), 1));
    assert_eq!(drain_at(&mut election, NOW + GIVE_UP), []);
}

#[test]
fn invalid_notifications_are_dropped() {
    let mut election = looking(3);
    let better = candidate(vote(9, 9, 5));
    for (from, notification) in [
        (3, candidate(vote(9, 9, 3))),
        (77, candidate(vote(9, 9, 77))),
        (4, better),
        (4, settled(Leading, 9, vote(9, 9, 5))),
        (5, settled(Following, 9, vote(9, 9, 5))),
        (5, Notification { vote: None, ..settled(Leading, 9, vote(9, 9, 5)) }),
    ] {
        assert_eq!(receive(&mut election, NOW, from, notification), [], "{from}: {notification:?}");
    }
    assert_eq!((election.vote(), election.round()), (Some(vote(1, 5, 3)), 1));
}

#[test]
fn observers_are_answered_but_not_counted() {
    let mut election = looking(3);
    let observer =
        Notification { round: 50, wants_answer: true, candidate: None, ..candidate(vote(1, 9, 9)) };
    let outputs = receive(&mut election, NOW, 9, observer);
    assert_eq!(outputs.len(), 1);
    assert_eq!(sent_to(&outputs, 9)[0].vote, Some(vote(1, 5, 3)));
    assert_eq!((election.vote(), election.round()), (Some(vote(1, 5, 3)), 1));
}

#[test]
fn observer_votes_if_a_server_of_a_later_epoch_asks() {
    let mut election = looking(9);
    assert_eq!(election.vote(), None, "9 is an observer, so it does not vote");
    let asks = |epoch| Notification { wants_answer: true, ..candidate(vote(epoch, 9, 4)) };
    let _ = receive(&mut election, NOW, 4, asks(1));
    assert_eq!(election.vote(), None, "9 knows that it is not a voter in epoch 1");
    let _ = receive(&mut election, NOW, 4, asks(2));
    assert_eq!(election.vote(), Some(vote(2, 9, 4)));
}

#[test]
fn observer_that_votes_does_not_stand_against_others() {
    let mut election = looking(9);
    let _ = receive(&mut election, NOW, 4, Notification { wants_answer: true, ..candidate(vote(2, 9, 4)) });
    for voter in 1..=3 {
        for output in receive(&mut election, NOW, voter, candidate(vote(1, 5, voter))) {
            let ElectionOutput::Send { notification, .. } = output else { continue };
            assert!(!notification.reaches_quorum, "9 cannot lead, so it must not claim to reach a quorum");
        }
    }
}

#[test]
fn candidate_of_the_previous_voters_can_be_elected() {
    let mut election = looking(3);
    let notification = Notification { round: 50, ..candidate(vote(1, 9, 9)) };
    let _ = receive(&mut election, NOW, 9, notification);
    assert_eq!((election.vote(), election.round()), (Some(vote(1, 9, 9)), 50));
}

#[test]
fn returning_server_accepts_new_voters_that_it_does_not_know() {
    let mut election = looking(3);
    let newer = Notification { round: 50, ..candidate(vote(2, 9, 9)) };
    receive(&mut election, NOW, 9, newer);
    assert_eq!((election.vote(), election.round()), (Some(vote(2, 9, 9)), 50));

    let mut election = looking(3);
    let outputs = receive(&mut election, NOW, 1, settled(Following, 9, vote(2, 9, 8)));
    assert!(sent_to(&outputs, 8)[0].wants_answer, "3 contacts 8, the leader that 1 follows");
    receive(&mut election, NOW, 8, settled(Leading, 9, vote(2, 9, 8)));
    assert_eq!(decided(&drain_at(&mut election, NOW + FINALIZE)), Some((sid(8), 9)));
}

#[test]
fn unknown_new_voter_is_asked_again_and_forgotten_if_it_is_silent() {
    let mut election = looking(3);
    receive(&mut election, NOW, 9, Notification { round: 50, ..candidate(vote(2, 9, 9)) });
    let outputs = drain_at(&mut election, NOW + GIVE_UP);
    assert!(sent_to(&outputs, 9).iter().any(|notification| notification.wants_answer));
    for resend in 2..=4 {
        drain_at(&mut election, NOW + GIVE_UP * resend);
    }
    assert_ne!(election.vote(), Some(vote(2, 9, 9)));
}

#[test]
fn observer_votes_for_a_stuck_candidate_that_treats_it_as_a_voter() {
    let vote_after = |wait, epoch| {
        let mut election = started(9, &majority(3), Some(vote(epoch, 0, 9)));
        let request =
            Notification { wants_answer: true, reaches_quorum: false, ..candidate(vote(epoch, 5, 1)) };
        receive(&mut election, NOW + wait, 1, request);
        election.vote()
    };
    assert_eq!(vote_after(GIVE_UP, 2), Some(vote(2, 5, 1)));
    assert_eq!(vote_after(Duration::ZERO, 2), None, "the candidate may still reach a quorum");
    assert_eq!(vote_after(GIVE_UP, 0), None, "an observer never votes in a new ensemble");
}

#[test]
fn voter_of_weight_zero_votes_for_a_stuck_candidate() {
    // The candidate may have stored a list in which 3 has a weight.
    let quorum = Quorum::hierarchical((1..=3).map(|server| (sid(server), u32::from(server != 3), 0)));
    let vote_after = |wait| {
        let mut election = started(3, &quorum, Some(vote(2, 0, 3)));
        receive(
            &mut election,
            NOW + wait,
            1,
            Notification { wants_answer: true, ..candidate(vote(2, 5, 1)) },
        );
        election.vote()
    };
    assert_eq!(vote_after(GIVE_UP), Some(vote(2, 5, 1)));
    assert_eq!(vote_after(Duration::ZERO), None, "the candidate may still reach a quorum");
}

#[test]
fn voter_of_weight_zero_never_wins() {
    let quorum = Quorum::hierarchical((1..=4).map(|server| (sid(server), u32::from(server != 4), 0)));
    let mut net = Network::new(3, quorum.clone(), &[]);
    net.history(4, 1, 9);
    for server in 1..=3 {
        net.history(server, 1, 2);
    }
    for server in [1, 2, 4] {
        net.boot(server);
    }
    net.run(GIVE_UP);
    assert_eq!(net.agreed(), Some(2), "4 does not win, although it has the freshest history");

    let election = started(4, &quorum, Some(vote(1, 9, 4)));
    assert_eq!(election.vote(), None, "4 does not even vote for itself");
}

#[test]
fn observer_finds_the_leader_and_is_never_counted() {
    let mut net = Network::new(3, majority(3), &[8]);
    net.history(8, 9, 9);
    for server in [1, 8] {
        net.boot(server);
    }
    net.run(GIVE_UP);
    assert_eq!(net.votes(), [(1, 1)], "the observer does not count towards the majority");
    net.boot(2);
    net.run(GIVE_UP);
    assert_eq!(net.agreed(), Some(2));
    assert_eq!(net.state(8), Observing);
    net.crash(8);
    net.history(8, 0, 0);
    net.boot(8);
    let took = net.run_until(GIVE_UP, |net| net.state(8) == Observing).expect("8 finds the leader");
    assert!(took < FINALIZE);
}

#[test]
fn server_that_may_have_lost_data_can_only_follow() {
    let mut net = Network::of(3);
    net.lose_data(3);
    for server in [1, 3] {
        net.boot(server);
    }
    net.run(2 * GIVE_UP);
    assert_eq!([1, 3].map(|server| net.state(server)), [Looking, Looking], "only the vote of 1 counts");
    net.boot(2);
    net.run(3 * GIVE_UP);
    assert_eq!(net.agreed(), Some(2));
    assert_eq!(net.state(3), Following);
}

#[test]
fn notifications_before_a_start_do_not_count() {
    // SCN-28: the leader has died, and the old notifications must not count.
    let mut election = looking(3);
    let leader = vote(1, 5, 5);
    receive(&mut election, NOW, 5, candidate(leader));
    receive(&mut election, NOW, 5, settled(Leading, 1, leader));
    assert_eq!(election.state(), Following);
    election.start(NOW + GIVE_UP, Some(vote(1, 5, 3)));
    assert_eq!((election.round(), election.vote()), (2, Some(vote(1, 5, 3))));
    for follower in [1, 2, 4] {
        receive(&mut election, NOW + GIVE_UP, follower, settled(Following, 1, leader));
    }
    drain_at(&mut election, NOW + GIVE_UP + FINALIZE);
    assert_eq!((election.state(), election.vote()), (Looking, Some(vote(1, 5, 3))));
}

#[test]
fn silent_candidate_loses_the_vote() {
    let mut election = looking(3);
    receive(&mut election, NOW, 5, candidate(vote(1, 5, 5)));
    assert_eq!(election.vote(), Some(vote(1, 5, 5)));
    let mut now = NOW;
    while election.vote() == Some(vote(1, 5, 5)) {
        now = election.poll_timeout().expect("a looking server has a timer");
        drain_at(&mut election, now);
    }
    assert_eq!(election.vote(), Some(vote(1, 5, 3)));
    let silent_for = now.since(NOW);
    assert!(silent_for > 6 * MIN && silent_for < 30 * MIN, "{silent_for:?}");
}

#[test]
fn candidate_without_a_quorum_gives_way_after_its_grace_period() {
    let mut election = looking(3);
    let lonely = vote(1, 5, 5);
    let hub = vote(1, 5, 4);
    receive(&mut election, NOW, 5, candidate(lonely));
    receive(&mut election, NOW, 4, Notification { reaches_quorum: true, ..candidate(hub) });
    assert_eq!(election.vote(), Some(lonely));
    drain_at(&mut election, NOW + 4 * MIN);
    assert_eq!(election.vote(), Some(hub));
    receive(&mut election, NOW + 4 * MIN, 5, Notification { reaches_quorum: true, ..candidate(lonely) });
    assert_eq!(election.vote(), Some(lonely), "5 now reaches a quorum too, and wins the vote back");
}

#[test]
fn unanswered_server_asks_less_and_less_often() {
    let mut election = looking(1);
    let mut asked = Vec::new();
    let mut now = NOW;
    while now < NOW + Duration::from_secs(60) {
        now = election.poll_timeout().expect("a looking server has a timer");
        if !sent_to(&drain_at(&mut election, now), 2).is_empty() {
            asked.push(now);
        }
    }
    assert!((20..=36).contains(&asked.len()), "{asked:?}");
    let intervals: Vec<Duration> = asked.windows(2).map(|pair| pair[1].since(pair[0])).collect();
    assert!(intervals.iter().all(|interval| *interval >= MIN && *interval <= MAX + MAX / 2));
    assert!(intervals[4] > 3 * intervals[1]);
    let last = &intervals[intervals.len() - 5..];
    assert!(
        last.iter().any(|interval| *interval != last[0]),
        "random intervals keep servers from sending at the same time: {last:?}"
    );
}

#[test]
fn unpolled_notifications_are_replaced_by_newer_ones() {
    let mut election = looking(3);
    for _ in 0..1_000 {
        election.handle_notification(
            NOW,
            sid(1),
            Notification { wants_answer: true, ..candidate(vote(1, 4, 1)) },
        );
    }
    assert!(drain(&mut election).len() <= 4);
}

#[test]
fn early_timeout_does_nothing() {
    let mut election = looking(3);
    assert_eq!(drain_at(&mut election, NOW), []);
    let mut idle = Election::new(config(1, &majority(3), &[]), SeededRng::seed_from_u64(0));
    assert_eq!(drain_at(&mut idle, NOW), []);
    assert_eq!(receive(&mut idle, NOW, 2, candidate(vote(1, 1, 2))), [], "an idle machine does not answer");
}

#[test]
fn largest_round_and_epoch_do_no_harm() {
    let mut election = looking(3);
    receive(
        &mut election,
        NOW,
        1,
        Notification { round: u64::MAX, ..candidate(vote(u32::MAX, u32::MAX, 1)) },
    );
    assert_eq!(election.round(), u64::MAX);
    election.start(NOW, Some(vote(1, 5, 3)));
    assert_eq!(election.round(), u64::MAX, "the largest round is used again");
    let mut last = Election::new(config(1, &majority(3), &[]), SeededRng::seed_from_u64(0));
    last.start(Time::from_micros(u64::MAX), Some(vote(1, 1, 1)));
    assert!(last.poll_timeout().is_some());
}

#[test]
fn notification_survives_encoding() {
    let sent = Notification { wants_answer: true, reaches_quorum: true, ..candidate(vote(3, 4, 5)) };
    let bytes = crate::codec::encode(&sent).expect("a notification can be encoded");
    assert!(bytes.len() < 64, "{}", bytes.len());
    assert_eq!(crate::codec::decode::<Notification>(&bytes), Ok(sent));
}

#[test]
fn candidate_does_not_wait_for_a_peer_that_has_gone() {
    for returns in [false, true] {
        let mut election = started(2, &majority(3), Some(vote(1, 5, 2)));
        election.handle_peer_gone(NOW, sid(3));
        assert_eq!(decided(&drain(&mut election)), None, "one vote of three is not a quorum");
        if returns {
            receive(&mut election, NOW, 3, Notification { hears_you: false, ..candidate(vote(1, 5, 3)) });
        }
        let backs = Notification { vote: Some(vote(1, 5, 2)), ..candidate(vote(1, 5, 1)) };
        let outputs = receive(&mut election, NOW, 1, backs);
        assert_eq!(decided(&outputs), (!returns).then_some((sid(2), 1)));
    }
}

#[test]
fn vote_moves_on_when_a_candidate_has_gone() {
    let mut election = looking(3);
    receive(&mut election, NOW, 5, candidate(vote(1, 6, 5)));
    receive(&mut election, NOW, 4, candidate(vote(1, 6, 4)));
    assert_eq!(election.vote(), Some(vote(1, 6, 5)));
    election.handle_peer_gone(NOW, sid(5));
    assert_eq!(election.vote(), Some(vote(1, 6, 4)));
}

/// Returns server 3 of three, which has committed 1.5 and logged 1.6, and sits out.
fn sitting_out() -> Election {
    let mut election = Election::new(config(3, &majority(3), &[]), SeededRng::seed_from_u64(3));
    let pause = Pause { until: NOW + 3 * MIN, wait: MIN, committed: vote(1, 5, 3).zxid };
    election.start_after(NOW, Some(vote(1, 6, 3)), Some(pause));
    election
}

#[test]
fn server_sits_out_only_while_the_others_are_a_quorum_with_all_committed_entries() {
    for (counter, reaches_quorum, intervals) in [(5, true, 3), (5, false, 1), (4, true, 0)] {
        let mut election = sitting_out();
        election.handle_notification(
            NOW,
            sid(2),
            Notification { reaches_quorum, ..candidate(vote(1, counter, 2)) },
        );
        let returns = (0..5).find(|passed| {
            election.handle_timeout(NOW + MIN * *passed);
            sent_to(&drain(&mut election), 2)
                .iter()
                .any(|sent| sent.candidate.is_some() || sent.vote.is_some())
        });
        assert_eq!(returns, Some(intervals), "{counter}, {reaches_quorum}");
    }
}

#[test]
fn pause_does_not_end_in_the_middle_of_an_election_that_the_others_have_just_begun() {
    let mut election = sitting_out();
    let stands_at = |election: &mut Election, now| {
        election.handle_timeout(now);
        sent_to(&drain(election), 2).iter().any(|sent| sent.candidate.is_some())
    };
    let in_round = |round| Notification { round, reaches_quorum: true, ..candidate(vote(1, 5, 2)) };
    election.handle_notification(NOW, sid(2), in_round(1));
    let end = NOW + 3 * MIN;
    let began = NOW + 5 * MIN / 2;
    election.handle_notification(began, sid(2), in_round(2));
    assert!(!stands_at(&mut election, end));
    election.handle_notification(end + MIN / 4, sid(2), in_round(3));
    assert!(
        stands_at(&mut election, end + MIN),
        "however often they begin again, the pause grows by one wait at most"
    );
}

#[test]
fn server_that_sits_out_joins_no_bid_that_its_history_would_end() {
    for (leader, joins) in [(vote(1, 5, 2), false), (vote(1, 6, 2), true), (vote(2, 0, 2), true)] {
        let mut election = sitting_out();
        election.handle_notification(NOW, sid(1), settled(Following, 1, leader));
        election.handle_notification(NOW, sid(2), settled(Leading, 1, leader));
        assert_eq!(election.leader().is_some(), joins, "{leader}");
    }
}
