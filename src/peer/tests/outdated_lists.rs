//! Configurations that differ from the members of the ensemble: earlier lists, edited ones, and a server's own addresses.

use std::time::Duration;

use super::cluster::{Cluster, sid};
use super::members::{change, list, members, replace, start_new, voters};
use crate::peer::{Ensemble, MemberChange, PeerEvent};
use crate::types::ServerId;

/// Restarts `servers` one after the other, configured with `configured`.
fn restart_with(cluster: &mut Cluster, servers: &[u64], configured: &Ensemble) {
    for server in servers.iter().copied().map(sid) {
        cluster.lists.insert(server, configured.clone());
        cluster.stop(server);
        cluster.start(server);
        cluster.await_serving_of(servers);
        cluster.run_for(Duration::from_secs(1));
    }
}

#[test]
fn list_that_was_edited_between_two_changes_does_not_undo_the_second() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    for (old, new) in [(2, 4), (4, 5)] {
        cluster.stop(sid(old));
        start_new(&mut cluster, new, &[1, 3]);
        change(&mut cluster, admin, replace(old, new)).unwrap();
    }
    // The operator updated the files after the first change, without a restart, but not after the second.
    cluster.events.clear();
    restart_with(&mut cluster, &[1, 3], &Ensemble::majority([1, 3, 4].map(sid)));
    assert_eq!(voters(&cluster, 1), list(&[1, 3, 5]));
    let warning = PeerEvent::OutdatedList { voters: list(&[1, 3, 4]) };
    assert!(cluster.events.iter().any(|(_, event)| *event == warning));

    // A request can still return to that list.
    cluster.start(sid(4));
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, replace(5, 4)).unwrap();
    assert_eq!(members(&cluster, 1), [1, 3, 4].map(sid));
}

#[test]
fn list_that_was_edited_between_two_moves_does_not_bring_back_an_address() {
    let at = |host| format!("server.1=a:1:2,server.2={host}:1:2,server.3=c:1:2").parse::<Ensemble>().unwrap();
    let mut cluster = Cluster::of(at("first")).run();
    let admin = cluster.connect_admin(sid(1));
    for host in ["second", "third"] {
        change(&mut cluster, admin, MemberChange::add(at(host))).unwrap();
    }
    restart_with(&mut cluster, &[1, 2, 3], &at("second"));
    assert_eq!(*cluster.status(sid(1)).members, at("third"));
    assert_eq!(*cluster.peer(sid(1)).core.members.known, at("third"));
}

#[test]
fn editing_the_lists_can_return_to_earlier_members() {
    let mut cluster = Cluster::running(3);
    let three = Ensemble::majority([1, 2, 3].map(sid));
    let two = three.clone().with_observers([sid(3)]);
    for configured in [&two, &three, &two, &three] {
        restart_with(&mut cluster, &[1, 2, 3], configured);
        cluster.run_until("the list takes effect", |c| voters(c, 1) == configured.voters());
    }
}

#[test]
fn list_that_was_edited_before_a_change_was_reversed_does_not_repeat_that_change() {
    let at = |host| format!("server.1=a:1:2,server.2={host}:1:2,server.3=c:1:2").parse::<Ensemble>().unwrap();
    let mut cluster = Cluster::of(at("first")).run();
    let admin = cluster.connect_admin(sid(1));
    for host in ["second", "first"] {
        change(&mut cluster, admin, MemberChange::add(at(host))).unwrap();
    }
    restart_with(&mut cluster, &[1, 2, 3], &at("second"));
    assert_eq!(*cluster.status(sid(1)).members, at("first"));
}

#[test]
fn single_voter_reports_that_its_list_is_outdated() {
    let mut cluster = Cluster::running(3);
    for removed in [3, 2].map(sid) {
        let admin = cluster.connect_admin(sid(1));
        change(&mut cluster, admin, MemberChange::remove([removed])).unwrap();
        cluster.run_for(Duration::from_secs(1));
        cluster.stop(removed);
        cluster.await_serving_of(&[1]);
    }
    cluster.events.clear();
    restart_with(&mut cluster, &[1], &Ensemble::majority([1, 2].map(sid)));
    let warning = PeerEvent::OutdatedList { voters: list(&[1, 2]) };
    assert!(cluster.events.iter().any(|(_, event)| *event == warning));
}

/// Returns a list of these voters, with their addresses in `network`.
fn in_network(network: &str, servers: &[u64]) -> Ensemble {
    let lines: Vec<_> =
        servers.iter().map(|server| format!("server.{server}={network}{server}:1:2")).collect();
    lines.join(",").parse().unwrap()
}

fn start_with(cluster: &mut Cluster, server: u64, configured: Ensemble) {
    cluster.lists.insert(sid(server), configured);
    cluster.stop(sid(server));
    cluster.start(sid(server));
}

/// Returns the host at which `server` reaches `peer`.
fn host(cluster: &Cluster, server: u64, peer: u64) -> String {
    cluster.peer(sid(server)).core.members.known.address(sid(peer)).unwrap().quorum.host.clone()
}

fn differs(cluster: &Cluster, server: ServerId) -> bool {
    cluster.status(server).members.differs_from(&cluster.peer(server).core.config.ensemble)
}

#[test]
fn ensemble_shrinks_by_editing_although_one_server_was_edited_only_after_it_grew() {
    let three = in_network("zk", &[1, 2, 3]);
    let five = in_network("zk", &[1, 2, 3, 4, 5]);
    let mut cluster = Cluster::of(three.clone()).run();
    cluster.run_for(Duration::from_secs(1));
    for server in 4..=5 {
        start_with(&mut cluster, server, five.clone());
    }
    restart_with(&mut cluster, &[3, 2], &five);
    assert_eq!(voters(&cluster, 1), five.voters());
    assert!(differs(&cluster, sid(1)) && !differs(&cluster, sid(2)));
    restart_with(&mut cluster, &[1], &five);
    for server in 4..=5 {
        cluster.stop(sid(server));
    }
    restart_with(&mut cluster, &[3, 2, 1], &three);
    assert_eq!(voters(&cluster, 1), three.voters());
}

#[test]
fn ensemble_shrinks_by_editing_although_it_grew_without_some_who_had_agreed() {
    let three = in_network("zk", &[1, 2, 3]);
    let five = in_network("zk", &[1, 2, 3, 4, 5]);
    let mut cluster = Cluster::of(three.clone()).run();
    cluster.run_for(Duration::from_secs(1));
    for server in 4..=5 {
        start_with(&mut cluster, server, five.clone());
    }
    restart_with(&mut cluster, &[1], &five);
    cluster.stop(sid(2));
    cluster.lists.insert(sid(2), five.clone());
    cluster.start(sid(2));
    cluster.run_until("the voters change", |c| voters(c, 3) == five.voters());
    for server in [1, 5] {
        cluster.stop(sid(server));
    }
    cluster.run_until("the change is complete", |c| c.peer(sid(3)).core.members.next.is_none());
    for server in [1, 5] {
        cluster.start(sid(server));
    }
    restart_with(&mut cluster, &[3], &five);
    restart_with(&mut cluster, &[3, 2, 1], &three);
    assert_eq!(voters(&cluster, 1), three.voters());
}

#[test]
fn ensemble_shrinks_by_editing_although_too_few_that_agreed_were_synced_when_it_grew() {
    let three = in_network("zk", &[1, 2, 3]);
    let five = in_network("zk", &[1, 2, 3, 4, 5]);
    // Each file has a client port of its own, so no list tells anything about that of another server.
    let own_five = |server: u64| {
        five.clone().with_address(sid(server), format!("zk{server}:1:2;218{server}").parse().unwrap())
    };
    // With the second pair, the leader that has begun the change is down, and its successor completes it.
    for (agreeing, other) in [([1, 2], 3), ([3, 2], 1)] {
        let mut cluster = Cluster::of(three.clone()).run();
        cluster.run_for(Duration::from_secs(1));
        for server in 4..=5 {
            start_with(&mut cluster, server, own_five(server));
        }
        restart_with(&mut cluster, &agreeing[..1], &own_five(agreeing[0]));
        start_with(&mut cluster, agreeing[1], own_five(agreeing[1]));
        cluster.run_until("the voters change", |c| voters(c, other) == five.voters());
        let down = [if other == 3 { sid(1) } else { cluster.leader().unwrap() }, sid(5)];
        assert_ne!(down[0], sid(other));
        for server in down {
            cluster.stop(server);
        }
        cluster.run_until("the change is complete", |c| c.peer(sid(other)).core.members.next.is_none());
        for server in down {
            cluster.start(server);
        }
        restart_with(&mut cluster, &[other], &own_five(other));
        restart_with(&mut cluster, &[3, 2, 1], &three);
        assert_eq!(voters(&cluster, 1), three.voters(), "{agreeing:?}");
    }
}

#[test]
fn edit_before_the_members_are_first_stored_counts() {
    let three = in_network("zk", &[1, 2, 3]);
    let two = in_network("zk", &[1, 2]);
    let mut cluster = Cluster::of(three);
    cluster.lists.insert(
        sid(1),
        two.clone().with_observers([sid(3)]).with_address(sid(3), "zk3:1:2".parse().unwrap()),
    );
    let edited = cluster.lists[&sid(1)].clone();
    let mut cluster = cluster.run();
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(voters(&cluster, 1), list(&[1, 2, 3]));
    restart_with(&mut cluster, &[2], &edited);
    assert_eq!(voters(&cluster, 1), two.voters());
}

#[test]
fn second_edit_after_a_command_can_return_to_the_list_before_it() {
    let three = in_network("zk", &[1, 2, 3]);
    let four = in_network("zk", &[1, 2, 3, 4]);
    let mut cluster = Cluster::of(three.clone()).run();
    cluster.run_for(Duration::from_secs(1));
    start_with(&mut cluster, 4, four.clone());
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::add(four.clone())).unwrap();
    for (configured, expected) in [(&three, &four), (&four, &four), (&three, &three)] {
        restart_with(&mut cluster, &[1, 2, 3], configured);
        cluster.run_for(Duration::from_secs(2));
        assert_eq!(voters(&cluster, 1), expected.voters());
    }
}

#[test]
fn server_keeps_its_own_addresses_until_a_command_moves_a_peer() {
    let own = |server: u64| in_network(&format!("from{server}to"), &[1, 2, 3]);
    let mut cluster = Cluster::new(3);
    cluster.lists.extend((1..=3).map(|server| (sid(server), own(server))));
    let mut cluster = cluster.run();
    cluster.run_for(Duration::from_secs(1));
    restart_with(&mut cluster, &[1], &own(1));
    assert_eq!([host(&cluster, 1, 2), host(&cluster, 2, 3)], ["from1to2", "from2to3"]);
    assert!((1..=3).all(|server| !differs(&cluster, sid(server))));

    cluster.stop(sid(1));
    let admin = cluster.connect_admin(sid(2));
    change(&mut cluster, admin, MemberChange::add(in_network("moved", &[3]))).unwrap();
    // Server 1 has missed the change, and has no data. It learns the addresses before it reaches the leader.
    cluster.replace_disk(sid(1));
    cluster.cut(sid(1), sid(3));
    cluster.start(sid(1));
    cluster.run_for(Duration::from_millis(20));
    for _before_and_after_it_serves in 0..2 {
        assert_eq!([host(&cluster, 1, 2), host(&cluster, 1, 3)], ["from1to2", "moved3"]);
        cluster.heal();
        cluster.await_serving();
    }
    assert!(differs(&cluster, sid(2)));
}

#[test]
fn standalone_server_publishes_no_members() {
    let published = |cluster: &Cluster| {
        cluster.peer(sid(1)).core.state.tree.data("/zookeeper/config").is_some_and(|data| !data.is_empty())
    };
    let one = in_network("zk", &[1]);
    let mut cluster = Cluster::of(one.clone()).run();
    cluster.run_for(Duration::from_secs(1));
    assert!(published(&cluster));
    let mut cluster = cluster.tuned(|config| config.standalone = true);
    restart_with(&mut cluster, &[1], &one);
    assert!(!published(&cluster));
}
