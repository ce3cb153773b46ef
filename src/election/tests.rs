mod network;
mod partitions;
mod properties;
mod rules;

use std::time::Duration;

use self::network::{FINALIZE, GIVE_UP, Network};
use super::ServerState::{Following, Leading, Looking};

/// Long enough for every election in progress to end.
const SETTLE_TIME: Duration = Duration::from_secs(1);

#[test]
fn first_start_of_five() {
    let mut net = Network::of(5);

    net.boot(1);
    net.run(SETTLE_TIME);
    assert_eq!(net.votes(), [(1, 1)], "1 has only its own vote, out of five");
    assert_eq!(net.state(1), Looking);

    net.boot(2);
    net.run(SETTLE_TIME);
    assert_eq!(net.votes(), [(1, 2), (2, 2)], "1 now votes for 2, which has the larger id");
    assert_eq!([1, 2].map(|server| net.state(server)), [Looking, Looking]);

    net.boot(3);
    net.run(SETTLE_TIME);
    assert_eq!(net.votes(), [(1, 3), (2, 3), (3, 3)]);
    assert_eq!([1, 2, 3].map(|server| net.state(server)), [Following, Following, Leading]);
    let round = net.election(3).round();

    net.boot(4);
    net.run(SETTLE_TIME);
    assert_eq!(net.votes(), [(1, 3), (2, 3), (3, 3), (4, 3)], "4 started too late to win");
    assert_eq!(net.state(4), Following);

    net.boot(5);
    net.run(SETTLE_TIME);
    assert_eq!(net.votes(), [(1, 3), (2, 3), (3, 3), (4, 3), (5, 3)]);
    assert_eq!(
        [1, 2, 3, 4, 5].map(|server| net.state(server)),
        [Following, Following, Leading, Following, Following]
    );
    assert_eq!(net.election(5).round(), round);
    assert_eq!(net.started(), 5, "servers that start late cause no further elections");
}

#[test]
fn restart_with_history() {
    let mut net = Network::of(5);
    for (server, counter) in [(1, 8), (2, 8), (3, 8), (4, 7), (5, 7)] {
        net.history(server, 1, counter);
    }
    for server in [1, 2, 3] {
        net.boot(server);
    }
    net.run(SETTLE_TIME);
    assert_eq!(net.votes(), [(1, 3), (2, 3), (3, 3)]);
    for server in [4, 5] {
        net.boot(server);
    }
    net.run(SETTLE_TIME);
    assert_eq!(net.agreed(), Some(3));

    // 3 and 5 fail. The others start the next election with the same histories as above.
    for (server, counter) in [(1, 8), (2, 8), (4, 7)] {
        net.history(server, 1, counter);
    }
    for server in [3, 5] {
        net.crash(server);
    }
    let took = net.run_until(2 * GIVE_UP, |net| net.agreed() == Some(2));

    assert!(took.is_some(), "2 leads: {:?}", net.votes());
    assert_eq!(net.votes(), [(1, 2), (2, 2), (4, 2)], "(1,8,2) beats (1,8,1) and (1,7,4)");
    assert_eq!([1, 2, 4].map(|server| net.state(server)), [Following, Leading, Following]);
}

#[test]
fn fresher_zxid_beats_larger_sid() {
    let mut net = Network::of(2);
    net.history(1, 1, 10);
    net.history(2, 1, 9);
    net.boot_all();
    net.run(SETTLE_TIME);
    assert_eq!(net.votes(), [(1, 1), (2, 1)]);

    // The same with a third server that is down: 1 has zxid 9, 2 has zxid 10.
    let mut net = Network::of(3);
    net.history(1, 1, 9);
    net.history(2, 1, 10);
    for server in [1, 2] {
        net.boot(server);
    }
    net.run(SETTLE_TIME);
    assert_eq!(net.votes(), [(1, 2), (2, 2)]);
    assert_eq!([1, 2].map(|server| net.state(server)), [Following, Leading]);
}

#[test]
fn joining_server_finds_the_leader() {
    let mut net = Network::of(3);
    for server in [1, 2] {
        net.boot(server);
    }
    net.run(SETTLE_TIME);
    assert_eq!(net.agreed(), Some(2));
    let before = net.election(2).vote();

    net.boot(3);
    let took = net.run_until(SETTLE_TIME, |net| net.state(3) == Following).expect("3 joins");
    assert!(
        took < FINALIZE,
        "3 should join at once, because a follower confirms the leader, but joining took {took:?}"
    );
    assert_eq!(net.votes(), [(1, 2), (2, 2), (3, 2)]);

    // A server that loses its link to the leader does not disturb the others either.
    net.cut(1, 2);
    net.run(2 * GIVE_UP);
    assert_eq!(net.state(1), Looking, "1 hears of the leader from 3, but cannot reach the leader itself");
    net.repair_one_way(1, 2);
    net.repair_one_way(2, 1);
    net.run(5 * SETTLE_TIME);
    assert_eq!(net.state(1), Following);
    assert_eq!(net.election(2).vote(), before, "the epoch is the same");
    assert_eq!(net.agreed(), Some(2));
}

#[test]
fn killed_leader_is_replaced_soon_after_its_followers_give_it_up() {
    let mut net = Network::of(5);
    net.boot_all();
    net.run(SETTLE_TIME);
    assert_eq!(net.agreed(), Some(5), "all started in time, so the largest sid wins");
    net.crash(5);
    let took = net.run_until(5 * GIVE_UP, |net| net.agreed() == Some(4)).expect("4 replaces 5");
    assert!(took < GIVE_UP + Duration::from_millis(400), "{took:?}");
}

#[test]
fn scn_28_dead_candidate_is_not_elected() {
    // SCN-28: the best candidate dies in the middle of the election.
    let mut net = Network::of(5);
    net.boot_all();
    net.run_until(SETTLE_TIME, |net| net.votes().iter().all(|(_, vote)| *vote == 5)).expect("all vote for 5");
    assert!([1, 2, 3, 4].iter().all(|server| net.state(*server) == Looking), "nobody follows 5 yet");
    net.crash(5);
    let took = net.run_until(5 * SETTLE_TIME, |net| net.agreed() == Some(4)).expect("4 leads");
    assert!(took < 2 * SETTLE_TIME, "{took:?}");
    assert_eq!(net.started(), 5, "nobody needs a second election");
}

#[test]
fn candidate_that_fails_late_in_a_long_election_is_soon_replaced() {
    let faults: [fn(&mut Network); 3] = [
        |net| net.crash(5),
        |net| {
            for server in 1..=4 {
                net.cut_one_way(5, server);
            }
        },
        |net| {
            for server in 1..=4 {
                net.cut_one_way(server, 5);
            }
        },
    ];
    for (number, fail) in faults.into_iter().enumerate() {
        let mut net = Network::of(5);
        net.boot_all();
        net.forbid(5);
        net.run(20 * SETTLE_TIME);
        assert!(net.votes().iter().all(|(_, vote)| *vote == 5), "{:?}", net.votes());
        fail(&mut net);
        let took = net.run_until(20 * SETTLE_TIME, |net| net.state(4) == Leading).expect("4 leads");
        assert!(took < 2 * SETTLE_TIME, "fault {number}: {took:?}");
    }
}

#[test]
fn scn_28_leader_that_dies_right_after_its_election_is_replaced() {
    // SCN-28: the leader dies as soon as others follow it.
    let mut net = Network::of(5);
    net.boot_all();
    net.run_until(SETTLE_TIME, |net| net.state(5) == Leading).expect("5 leads");
    net.run_until(SETTLE_TIME, |net| net.state(1) == Following).expect("1 follows");
    net.crash(5);
    let took = net.run_until(10 * GIVE_UP, |net| net.agreed() == Some(4)).expect("4 leads");
    assert!(took < 2 * GIVE_UP, "{took:?}");
    net.boot(5);
    net.run(SETTLE_TIME);
    assert_eq!(net.agreed(), Some(4), "5 finds the new leader when it is back");
}

#[test]
fn scn_29_late_server_receives_equal_votes() {
    // SCN-29: servers joined the leader at different times, in different rounds.
    let mut net = Network::of(5);
    for server in 1..=3 {
        net.boot(server);
    }
    net.run(SETTLE_TIME);
    net.crash(1);
    net.run(SETTLE_TIME / 10);
    net.boot(1);
    net.boot(4);
    net.run(2 * GIVE_UP);
    assert_eq!(net.agreed(), Some(3));
    net.boot(5);
    let took = net.run_until(SETTLE_TIME, |net| net.state(5) == Following).expect("5 joins");
    assert!(took < FINALIZE, "a quorum of equal votes should let 5 join at once, but it took {took:?}");
}
