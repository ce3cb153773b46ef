//! Partial partitions that never heal (tests/docs/scenarios.txt, SCN-34 to SCN-38).

use std::time::Duration;

use super::network::{GIVE_UP, Network};
use crate::election::ServerState::{Leading, Looking};
use crate::quorum::Quorum;

const LONG: Duration = Duration::from_secs(120);
/// The time allowed for electing a leader after a partition: four election timeouts, which is how fast OmniPaxos recovers.
const RECOVERY_LIMIT: Duration = Duration::from_secs(4);

const STAR_AROUND_3: [(u64, u64); 4] = [(3, 1), (3, 2), (3, 4), (3, 5)];

/// Returns an ensemble of five servers, led by server 5.
fn led_by_5() -> Network {
    let mut net = Network::of(5);
    net.boot_all();
    net.run(GIVE_UP);
    assert_eq!(net.agreed(), Some(5));
    net
}

#[test]
fn hub_that_alone_reaches_a_majority_becomes_leader() {
    // SCN-34, quorum loss: the leader only keeps its link to server 3 (the hub), which still reaches all servers.
    let mut net = led_by_5();
    net.only_links(&STAR_AROUND_3);
    let took = net.run_until(LONG, |net| net.agreed() == Some(3)).expect("3 leads");
    assert!(took < RECOVERY_LIMIT, "{took:?}");
    let started = net.started();
    net.run(LONG);
    assert_eq!(net.agreed(), Some(3));
    assert_eq!(net.started(), started, "there is no other election");
}

#[test]
fn scn_35_hub_leads_if_a_quorum_has_no_fresher_history() {
    // SCN-35: the hub (server 3) lacks some entries, but only a minority has them.
    let mut net = Network::of(5);
    for server in 1..=5 {
        net.history(server, 1, 7);
    }
    net.history(5, 1, 9);
    net.only_links(&STAR_AROUND_3);
    net.boot_all();
    let took = net.run_until(LONG, |net| net.state(3) == Leading).expect("3 leads");
    assert!(took < RECOVERY_LIMIT, "{took:?}");
}

#[test]
fn scn_35_hub_that_lacks_entries_of_a_quorum_is_not_elected() {
    // SCN-35: the entries that 3 lacks may be committed, so if it led, ZAB could lose them.
    let mut net = Network::of(5);
    for server in 1..=5 {
        net.history(server, 1, 9);
    }
    net.history(3, 1, 7);
    net.only_links(&STAR_AROUND_3);
    net.boot_all();
    net.run(LONG);
    assert!((1..=5).all(|server| net.state(server) == Looking));
    assert_eq!(net.started(), 5);
    let sent = net.sent();
    net.run(LONG);
    assert!(net.sent() - sent < 60 * 40, "the servers did not back off: {} messages", net.sent() - sent);

    net.repair_one_way(4, 5);
    net.repair_one_way(5, 4);
    net.repair_one_way(1, 5);
    net.repair_one_way(5, 1);
    let took = net.run_until(LONG, |net| net.state(5) == Leading).expect("5 reaches 1, 3 and 4 now");
    assert!(took < RECOVERY_LIMIT, "{took:?}");
}

#[test]
fn scn_35_candidate_that_needs_the_vote_of_a_fresher_server_gives_way() {
    // 1, 2 and 3 reach each other. 5 reaches 3 and 4, which is a quorum too. But 4 has a fresher history and reaches
    // only 5, so it can neither vote for 5 nor lead.
    let mut net = Network::of(5);
    for server in 1..=5 {
        net.history(server, 1, 3);
    }
    net.history(4, 2, 1);
    net.only_links(&[(1, 2), (1, 3), (2, 3), (3, 5), (4, 5)]);
    net.boot_all();
    let took = net.run_until(LONG, |net| net.state(3) == Leading).expect("3 leads with 1, 2 and 5");
    assert!(took < RECOVERY_LIMIT, "{took:?}");
    let started = net.started();
    net.run(LONG);
    assert!(net.is_led());
    assert_eq!((net.state(4), net.started()), (Looking, started));
}

#[test]
fn chain_of_three_keeps_its_leader_and_epoch() {
    // SCN-36: the links are 1 - 2 - 3.
    for first_leader in [1, 2, 3] {
        let mut net = Network::of(3);
        net.history(first_leader, 1, 9);
        net.boot_all();
        net.run(GIVE_UP);
        assert_eq!(net.agreed(), Some(first_leader));
        net.cut(1, 3);
        net.run(RECOVERY_LIMIT);
        let leaders: Vec<u64> = (1..=3).filter(|server| net.state(*server) == Leading).collect();
        assert_eq!(leaders, [first_leader], "the first leader still reaches a quorum");
        let vote = net.election(2).vote();
        let started = net.started();
        net.run(LONG);
        assert_eq!(net.election(2).vote(), vote, "the same leader, the same epoch");
        assert_eq!(net.started(), started, "the server without a link to the leader disturbs nobody");
    }
}

#[test]
fn chain_of_three_elects_a_leader() {
    for best in [1, 2, 3] {
        let mut net = Network::of(3);
        net.history(best, 1, 9);
        net.cut(1, 3);
        net.boot_all();
        let took =
            net.run_until(LONG, |net| net.state(best) == Leading && net.election(2).leader().is_some());
        assert!(took.is_some_and(|took| took < RECOVERY_LIMIT), "{took:?}");
    }
}

#[test]
fn server_that_cannot_receive_deposes_nobody() {
    // SCN-37: everything that is sent to 5 is lost.
    let mut net = led_by_5();
    for server in 1..=4 {
        net.cut_one_way(server, 5);
    }
    net.run(3 * GIVE_UP);
    assert_eq!(net.state(5), Looking, "a leader without followers steps down");
    assert_eq!(net.state(4), Leading);
    let vote = net.election(4).vote();
    let started = net.started();
    net.run(LONG);
    assert_eq!(net.election(4).vote(), vote);
    assert_eq!(net.started(), started);
}

#[test]
fn server_that_cannot_send_deposes_nobody() {
    // SCN-37: everything that 5 sends is lost.
    let mut net = led_by_5();
    for server in 1..=4 {
        net.cut_one_way(5, server);
    }
    net.run(3 * GIVE_UP);
    assert_eq!(net.state(4), Leading);
    let vote = net.election(4).vote();
    let started = net.started();
    net.run(LONG);
    assert_eq!(net.election(4).vote(), vote);
    assert_eq!(
        (net.state(5), net.started()),
        (Looking, started),
        "5 keeps looking: it hears the leader, but the leader does not hear 5"
    );
}

#[test]
fn best_candidate_with_one_way_links_does_not_block_an_election() {
    // SCN-37 at start-up: the server with the freshest history cannot receive, or cannot send.
    for deaf in [true, false] {
        let mut net = Network::of(5);
        net.history(5, 3, 9);
        for server in 1..=4 {
            if deaf { net.cut_one_way(server, 5) } else { net.cut_one_way(5, server) }
        }
        net.boot_all();
        let took = net.run_until(LONG, |net| net.state(4) == Leading).expect("4 leads");
        assert!(took < RECOVERY_LIMIT, "{took:?}");
        net.run(LONG);
        assert_eq!(net.started(), 5, "5 neither leads nor causes other elections");
        assert_eq!(net.state(5), Looking);
    }
}

#[test]
fn scn_38_two_halves_with_a_bridge_keep_one_leader() {
    // SCN-38: 3 belongs to both halves.
    let mut net = led_by_5();
    net.only_links(&[(1, 2), (1, 3), (2, 3), (3, 4), (3, 5), (4, 5)]);
    net.run(RECOVERY_LIMIT);
    let leaders: Vec<u64> = (1..=5).filter(|server| net.state(*server) == Leading).collect();
    assert_eq!(leaders, [5], "3 and 4 still follow 5");
    let started = net.started();
    net.run(LONG);
    assert_eq!(net.started(), started);
}

#[test]
fn scn_38_ring_elects_a_leader_and_keeps_it() {
    // SCN-38: each server reaches only its two neighbours, so each one sees a different majority.
    let mut net = Network::of(5);
    net.only_links(&[(1, 2), (2, 3), (3, 4), (4, 5), (5, 1)]);
    net.boot_all();
    let took = net.run_until(LONG, |net| net.state(5) == Leading).expect("5 leads with 4 and 1");
    assert!(took < RECOVERY_LIMIT, "{took:?}");
    let started = net.started();
    net.run(LONG);
    assert_eq!((net.state(5), net.started()), (Leading, started));
}

#[test]
fn scn_38_server_with_one_way_links_causes_at_most_one_election() {
    // Runs two cases from ClickHouse Keeper for each of the five servers. In "blind node", all messages to the server
    // are lost. In "blind others", all messages from the server are lost.
    for (one, is_blind) in (1..=5).flat_map(|one| [(one, true), (one, false)]) {
        let mut net = led_by_5();
        let started = net.started();
        for other in (1..=5).filter(|other| *other != one) {
            if is_blind { net.cut_one_way(other, one) } else { net.cut_one_way(one, other) }
        }
        net.run(3 * GIVE_UP);
        let leader = if one == 5 { 4 } else { 5 };
        let leading: Vec<u64> = (1..=5).filter(|server| net.state(*server) == Leading).collect();
        assert_eq!(leading, [leader], "{one} blind: {is_blind}");
        let follow = (1..=5).filter(|server| net.election(*server).vote() == net.election(leader).vote());
        assert!(follow.filter(|server| *server != one).count() == 4, "all others follow the leader");
        // Server `one` starts one election. If it was the leader, each of the others starts one too.
        let new_elections = net.started() - started;
        assert_eq!(new_elections, if one == 5 { 5 } else { 1 }, "{one} blind: {is_blind}");

        let vote = net.election(leader).vote();
        let started = net.started();
        net.run(LONG);
        assert_eq!(
            (net.election(leader).vote(), net.started()),
            (vote, started),
            "there are no more elections"
        );
        assert_eq!(net.state(one), Looking);
        net.heal();
        let took = net.run_until(LONG, |net| net.agreed() == Some(leader)).expect("all follow the leader");
        assert!(took < RECOVERY_LIMIT, "{took:?}");
        assert_eq!(net.election(leader).vote(), vote, "the epoch has not changed");
    }
}

#[test]
fn minority_does_not_disturb_the_majority_and_joins_it_later() {
    let mut net = led_by_5();
    net.only_links(&[(5, 4), (5, 3), (4, 3), (1, 2)]);
    net.run(LONG);
    let vote = net.election(5).vote();
    assert_eq!([1, 2].map(|server| net.state(server)), [Looking; 2]);
    net.heal();
    let took = net.run_until(LONG, |net| net.agreed() == Some(5)).expect("all follow 5");
    assert!(took < RECOVERY_LIMIT, "{took:?}");
    assert_eq!(net.election(5).vote(), vote, "the epoch has not changed");
}

#[test]
fn hierarchical_quorum_elects_a_leader() {
    // Three groups of three servers. The third group is down, and 6 has no weight.
    let weight = |server| u32::from(server != 6);
    let members =
        (1..=9).map(|server| (super::network::sid(server), weight(server), (server as u32 - 1) / 3));
    let mut net = Network::new(1, Quorum::hierarchical(members), &[]);
    for server in [1, 2, 4, 5, 6] {
        net.boot(server);
    }
    net.run(GIVE_UP);
    assert_eq!(net.agreed(), Some(5), "6 has no weight");
}
