//! Configurations that list earlier members of the ensemble.

use std::time::Duration;

use super::cluster::{Cluster, sid};
use super::members::{change, list, members, replace, start_new, voters};
use crate::peer::{Ensemble, MemberChange, PeerEvent};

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
