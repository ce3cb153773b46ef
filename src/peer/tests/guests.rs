//! Servers that are not members: new ones serve as guests, and removed ones stay out.

use std::time::Duration;

use super::cluster::{Cluster, sid};
use super::members::{change, list, members, start_new, voter, voters};
use crate::election::{Notification, ServerState};
use crate::peer::{Input, MemberChange, Message, Role};
use crate::types::{CreateMode, Zxid};

fn request_for_votes() -> Message {
    let notification = Notification {
        state: ServerState::Looking,
        round: 1_000,
        vote: None,
        candidate: None,
        hears_you: false,
        reaches_quorum: false,
        wants_answer: true,
    };
    Message::Election { ensemble: None, members: Zxid::ZERO, notification }
}

fn restart(cluster: &mut Cluster, server: u64) {
    cluster.stop(sid(server));
    cluster.start(sid(server));
}

#[test]
fn new_server_serves_without_a_vote_before_it_is_a_member() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    cluster.create(client, "/a", CreateMode::PERSISTENT);
    // Server 4 is formatted as for a new ensemble, and server 5 waits for data.
    cluster.lists.insert(sid(4), crate::peer::Ensemble::majority((1..=5).map(sid)));
    cluster.start(sid(4));
    start_new(&mut cluster, 5, &[1, 2, 3, 4]);
    cluster.await_serving();
    for server in [4, 5] {
        let client = cluster.connect(sid(server));
        assert!(cluster.exists(client, "/a"));
        cluster.create(client, &format!("/from-{server}"), CreateMode::PERSISTENT);
        assert_eq!(
            (cluster.role(sid(server)), voters(&cluster, server)),
            (Role::Observing, list(&[1, 2, 3]))
        );
    }
    assert_eq!(members(&cluster, 1), [1, 2, 3].map(sid));

    cluster.stop(sid(2));
    cluster.stop(sid(3));
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.leader(), None, "guests must not complete a quorum");
}

#[test]
fn guest_returns_with_its_data_under_another_leader() {
    let mut cluster = Cluster::running(3);
    start_new(&mut cluster, 4, &[1, 2, 3]);
    cluster.await_serving();
    cluster.stop(cluster.leader().unwrap());
    restart(&mut cluster, 4);
    cluster.await_serving_of(&[4]);
}

#[test]
fn removed_server_stays_out_until_it_is_emptied() {
    let mut cluster = Cluster::running(3);
    start_new(&mut cluster, 4, &[1, 2, 3]);
    cluster.await_serving();
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::add(voter(4))).unwrap();
    // Server 4 was a guest, and learns of its removal. Server 2 was a founder, and misses it.
    cluster.stop(sid(2));
    change(&mut cluster, admin, MemberChange::remove([2, 4].map(sid))).unwrap();
    cluster.run_for(Duration::from_secs(1));
    for server in [2, 4] {
        restart(&mut cluster, server);
        cluster.run_for(Duration::from_secs(10));
        assert_eq!(cluster.role(sid(server)), Role::Looking);
    }
    cluster.stop(sid(2));
    start_new(&mut cluster, 2, &[1, 3]);
    cluster.await_serving_of(&[2]);
    assert_eq!(voters(&cluster, 2), list(&[1, 3]));
}

#[test]
fn unknown_server_learns_of_the_ensemble_also_while_it_has_no_leader() {
    let mut cluster = Cluster::running(3);
    cluster.connect(sid(1));
    let own = cluster.peer(sid(1)).core.protocol.zab().ensemble();
    let ask = |cluster: &mut Cluster| {
        let answers = cluster.answers_to(sid(1), sid(9), request_for_votes());
        let [Message::Election { ensemble, notification, .. }] = &answers[..] else { panic!("{answers:?}") };
        assert!(own.is_some() && *ensemble == own);
        *notification
    };
    assert_eq!(ask(&mut cluster).vote.map(|vote| vote.sid), cluster.leader());
    cluster.isolate(sid(1));
    cluster.run_for(Duration::from_secs(5));
    let answer = ask(&mut cluster);
    assert_eq!((answer.state, answer.hears_you), (ServerState::Looking, false));
    assert!(answer.round < 1_000, "the round of an unknown server must not count");
}

#[test]
fn too_many_guests_displace_only_absent_ones() {
    let mut cluster = Cluster::running(3);
    start_new(&mut cluster, 4, &[1, 2, 3]);
    cluster.await_serving();
    let leader = cluster.leader().unwrap();
    for from in (100..150).map(sid) {
        cluster.input(leader, Input::Message { from, message: request_for_votes() });
        cluster.run_for(Duration::from_millis(10));
    }
    let expected: Vec<_> = [4].into_iter().chain(119..150).map(sid).collect();
    assert_eq!(cluster.peer(sid(1)).core.members.notes.guests, expected);
    assert!(cluster.status(sid(4)).serving);
}
