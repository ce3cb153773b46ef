//! Servers join and leave while the ensemble runs.

use std::time::Duration;

use super::cluster::{Cluster, create, sid, write};
use crate::election::{Notification, ServerState};
use crate::peer::{Answer, Ensemble, Input, MemberChange, Message, PeerEvent, Request, Role};
use crate::types::{
    Acl, AclEntry, ClientId, CreateMode, EnsembleId, ErrorCode, ExpectedVersion, Identity, Permissions,
    ReadResult, ServerId, VoterList, Write, Zxid,
};
use crate::zab::{Body, LinkId, ZabMessage};

/// Starts a new server, without data. Its configuration lists the servers in `first` and itself. It is not a member
/// yet.
pub(super) fn start_new(cluster: &mut Cluster, number: u64, first: &[u64]) {
    let servers = first.iter().copied().chain([number]).map(sid);
    cluster.lists.insert(sid(number), Ensemble::majority(servers));
    cluster.replace_disk(sid(number));
    cluster.start(sid(number));
}

pub(super) fn voter(number: u64) -> Ensemble {
    Ensemble::majority([sid(number)])
}

pub(super) fn replace(old: u64, new: u64) -> MemberChange {
    MemberChange { remove: vec![sid(old)], ..MemberChange::add(voter(new)) }
}

#[track_caller]
pub(super) fn change(
    cluster: &mut Cluster,
    admin: ClientId,
    change: MemberChange,
) -> Result<Ensemble, ErrorCode> {
    match cluster.ask(admin, Request::ChangeMembers(change)) {
        Ok(Answer::Found(ReadResult::Data { data, .. })) => {
            Ok(std::str::from_utf8(&data.unwrap()).unwrap().parse().unwrap())
        }
        Ok(other) => panic!("{other:?}"),
        Err(refusal) => Err(refusal.code),
    }
}

pub(super) fn voters(cluster: &Cluster, server: u64) -> VoterList {
    cluster.peer(sid(server)).core.protocol.zab().membership().voters.clone()
}

pub(super) fn list(servers: &[u64]) -> VoterList {
    VoterList::equal(servers.iter().copied().map(sid))
}

pub(super) fn members(cluster: &Cluster, server: u64) -> Vec<ServerId> {
    cluster.status(sid(server)).members.members().map(|(member, _)| member).collect()
}

/// Runs the cluster for `seconds`, and keeps the sessions of `clients` alive meanwhile.
pub(super) fn run_with_clients(cluster: &mut Cluster, seconds: u64, clients: &[ClientId]) {
    for _ in 0..seconds {
        for client in clients {
            cluster.input(cluster.clients[client].server.unwrap(), Input::KeepAlive(*client));
        }
        cluster.run_for(Duration::from_secs(1));
    }
}

#[track_caller]
fn await_sync(cluster: &mut Cluster, server: u64) {
    cluster.run_until("the new server serves", |c| c.status(sid(server)).serving);
}

#[test]
fn servers_that_each_lead_an_ensemble_of_their_own_report_each_other() {
    let mut cluster = Cluster::new(3);
    for server in [1, 2] {
        cluster.lists.insert(sid(server), voter(server));
        cluster.start(sid(server));
        await_sync(&mut cluster, server);
        cluster.stop(sid(server));
    }
    cluster.lists.clear();
    // Servers 1 and 2 finish their elections before they can reach each other.
    cluster.cut(sid(1), sid(2));
    for server in [1, 2] {
        cluster.start(sid(server));
        await_sync(&mut cluster, server);
    }
    cluster.run_for(Duration::from_secs(1));
    cluster.heal();
    for server in [1, 2].map(sid) {
        cluster.run_until("the server reports the other ensemble", |c| {
            c.events
                .iter()
                .any(|(at, event)| *at == server && matches!(event, PeerEvent::OtherEnsemble { .. }))
        });
    }
}

#[test]
fn members_are_not_sent_to_a_server_of_another_ensemble() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::remove([sid(2)])).unwrap();
    let own = cluster.peer(sid(1)).core.protocol.zab().ensemble();
    for (ensemble, is_sent) in [(own, true), (None, true), (Some(EnsembleId::new(9)), false)] {
        let notification = Notification {
            state: ServerState::Looking,
            round: 1,
            vote: None,
            candidate: None,
            hears_you: false,
            reaches_quorum: false,
            wants_answer: true,
        };
        let message = Message::Election { ensemble, members: Zxid::ZERO, notification };
        let answers = cluster.answers_to(sid(1), sid(3), message);
        assert_eq!(
            answers.iter().any(|answer| matches!(answer, Message::Members { .. })),
            is_sent,
            "{ensemble:?}"
        );
    }
}

#[test]
fn last_member_can_run_standalone_and_forgets_the_removed_ones() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::remove([sid(2), sid(3)])).unwrap();
    for server in 1..=3 {
        cluster.stop(sid(server));
    }
    cluster.lists.insert(sid(1), voter(1));
    let mut cluster = cluster.tuned(|config| config.standalone = true);
    cluster.start(sid(1));
    await_sync(&mut cluster, 1);
    assert_eq!(members(&cluster, 1), [sid(1)]);
}

#[test]
fn observer_joins_and_leaves() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    cluster.create(admin, "/a", CreateMode::PERSISTENT);
    start_new(&mut cluster, 4, &[1, 2, 3]);
    let observer = Ensemble::default().with_observers([sid(4)]);
    let after = change(&mut cluster, admin, MemberChange::add(observer)).unwrap();
    assert_eq!(after.member(sid(4)).map(|member| member.voting), Some(false));
    await_sync(&mut cluster, 4);
    assert_eq!(cluster.role(sid(4)), Role::Observing);
    let client = cluster.connect(sid(4));
    assert!(cluster.exists(client, "/a"));

    let after = change(&mut cluster, admin, MemberChange::remove([sid(4)])).unwrap();
    assert_eq!(after.member(sid(4)), None);
    cluster.run_until("the removed server is notified", |c| c.role(sid(4)) == Role::Looking);
    assert_eq!(members(&cluster, 4), [1, 2, 3].map(sid), "server 4 must know that it was removed");
    cluster.events.clear();
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.role(sid(4)), Role::Looking);
    let disturbs = |event: &PeerEvent| {
        !matches!(event, PeerEvent::SessionExpired { .. } | PeerEvent::PeerMisbehaved { .. })
    };
    let events: Vec<_> =
        cluster.events.iter().filter(|(server, event)| *server != sid(4) && disturbs(event)).collect();
    assert!(events.is_empty(), "{events:?}");
}

#[test]
fn one_server_grows_to_three_and_shrinks_again() {
    let mut cluster = Cluster::running(1);
    let admin = cluster.connect_admin(sid(1));
    cluster.create(admin, "/a", CreateMode::PERSISTENT);
    for new in [2, 3] {
        start_new(&mut cluster, new, &[1]);
        change(&mut cluster, admin, MemberChange::add(voter(new))).unwrap();
    }
    cluster.run_until("three voters", |c| (1..=3).all(|server| voters(c, server) == list(&[1, 2, 3])));
    let client = cluster.connect(sid(3));
    assert!(cluster.exists(client, "/a"));
    assert_eq!(cluster.clients[&admin].closed, None, "the first server never stopped serving");
    // The ensemble survives the loss of any server. Server 1 restarts with a configuration that still lists only
    // itself.
    cluster.stop(sid(1));
    cluster.run_until("a new leader", |c| c.leader().is_some());
    cluster.start(sid(1));
    cluster.await_serving();
    assert_eq!(voters(&cluster, 1), list(&[1, 2, 3]));

    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::remove([2, 3].map(sid))).unwrap();
    cluster.run_until("server 1 leads alone", |c| c.leader() == Some(sid(1)) && voters(c, 1) == list(&[1]));
    for server in [2, 3] {
        cluster.stop(sid(server));
    }
    cluster.run_for(Duration::from_secs(5));
    let client = cluster.connect(sid(1));
    cluster.create(client, "/b", CreateMode::PERSISTENT);
}

#[test]
fn new_server_replaces_a_dead_one_in_one_change() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(3));
    cluster.create(admin, "/a", CreateMode::PERSISTENT);
    cluster.stop(sid(2));
    start_new(&mut cluster, 4, &[1, 2, 3]);
    change(&mut cluster, admin, replace(2, 4)).unwrap();
    assert_eq!(cluster.clients[&admin].closed, None);
    cluster.stop(sid(3));
    cluster.run_until("servers 1 and 4 elect a leader", |c| c.leader().is_some());
    let client = cluster.connect(sid(4));
    assert!(cluster.exists(client, "/a"));
    // The dead server comes back with its data and its old member list.
    cluster.start(sid(2));
    cluster.run_for(Duration::from_secs(3));
    assert_eq!(cluster.role(sid(2)), Role::Looking);
    assert_eq!(members(&cluster, 2), [1, 3, 4].map(sid), "server 2 must know that it was removed");
    assert_eq!(cluster.clients[&client].closed, None);
}

#[test]
fn invalid_changes_are_refused_and_change_nothing() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    let client = cluster.connect(sid(1));
    let leader = cluster.leader().unwrap();
    let follower = [1, 2].map(sid).into_iter().find(|server| *server != leader).unwrap();
    assert_eq!(change(&mut cluster, client, MemberChange::add(voter(4))), Err(ErrorCode::NoAuth));
    let outdated = MemberChange { expected: Some(Zxid::from_u64(7)), ..MemberChange::add(voter(4)) };
    assert_eq!(change(&mut cluster, admin, outdated), Err(ErrorCode::BadVersion));
    let nobody = MemberChange::remove([1, 2, 3].map(sid));
    assert_eq!(change(&mut cluster, admin, nobody), Err(ErrorCode::BadArguments));
    let set = write(super::cluster::set("/zookeeper/config", "server.1=participant"));
    assert_eq!(cluster.ask(admin, set).unwrap_err().code, ErrorCode::BadArguments);

    cluster.stop(follower);
    cluster.run_for(Duration::from_secs(3));
    let only = MemberChange::replace_all(Ensemble::majority([follower]));
    let admin = cluster.connect_admin(leader);
    assert_eq!(
        change(&mut cluster, admin, only),
        Err(ErrorCode::NewConfigNoQuorum),
        "the only remaining voter is down, so there would be no quorum"
    );
    assert_eq!(members(&cluster, leader.number()), [1, 2, 3].map(sid));
    assert_eq!(voters(&cluster, leader.number()), list(&[1, 2, 3]));
}

#[test]
fn client_without_write_permission_cannot_start_a_change_by_creating_its_node() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    let client = cluster.connect(sid(1));
    let grant = |permissions| Write::SetAcl {
        path: "/zookeeper/config".into(),
        acl: Acl::new([AclEntry { permissions, identity: Identity::new("world", "anyone") }]),
        expected: ExpectedVersion::Any,
    };
    let start = || create("/zookeeper/config/next", CreateMode::PERSISTENT);

    cluster.ask(admin, write(grant(Permissions::CREATE))).unwrap();
    assert_eq!(cluster.ask(client, write(start())).unwrap_err().code, ErrorCode::NoAuth);

    cluster.ask(admin, write(grant(Permissions::ADMIN))).unwrap();
    cluster.send(client, write(grant(Permissions::CREATE)));
    assert_eq!(cluster.ask(client, write(start())).unwrap_err().code, ErrorCode::NoAuth);
}

#[test]
fn change_is_undone_if_the_new_voter_does_not_come() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    let second = cluster.connect_admin(sid(2));
    let tag = cluster.send(admin, Request::ChangeMembers(MemberChange::add(voter(4))));
    run_with_clients(&mut cluster, 4, &[admin, second]);
    assert!(!cluster.clients[&admin].replies.contains_key(&tag));
    assert_eq!(
        change(&mut cluster, second, MemberChange::add(voter(5))),
        Err(ErrorCode::ReconfigInProgress),
        "only one membership change may run at a time"
    );
    run_with_clients(&mut cluster, 4, &[admin, second]);
    let refusal = cluster.clients[&admin].replies[&tag].1.clone().unwrap_err();
    assert_eq!(refusal.code, ErrorCode::NewConfigNoQuorum);
    assert!(!cluster.exists(second, "/zookeeper/config/next"));
    assert_eq!(members(&cluster, 2), [1, 2, 3].map(sid));
    let without = MemberChange::remove([sid(4)]);
    change(&mut cluster, second, without).unwrap();
}

#[test]
fn new_leader_completes_a_change() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    cluster.send(admin, Request::ChangeMembers(replace(3, 4)));
    cluster.run_for(Duration::from_millis(100));
    assert_eq!(cluster.leader(), Some(sid(3)));
    cluster.stop(sid(3));
    start_new(&mut cluster, 4, &[1, 2, 3]);
    cluster.run_until("server 4 votes", |c| {
        [1, 2, 4]
            .into_iter()
            .all(|server| voters(c, server) == list(&[1, 2, 4]) && members(c, server) == [1, 2, 4].map(sid))
    });
}

#[test]
fn repeated_request_is_answered_during_the_last_step() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let admin = cluster.connect_admin(sid(1));
    let second = cluster.connect_admin(leader);
    let change = || Request::ChangeMembers(MemberChange::remove([sid(1)]));
    cluster.send(admin, change());
    cluster.run_until("the last step of the change is proposed", |c| {
        let core = &c.peer(leader).core;
        core.protocol.zab().membership().voters == list(&[2, 3])
            && core.members.next.is_some()
            && core.protocol.zab().next_zxid().is_some()
            && core.protocol.zab().tip() > core.state.applied
    });
    let tag = cluster.send(second, change());
    cluster.run_until("the retry is answered", |c| c.clients[&second].replies.contains_key(&tag));
    assert!(cluster.clients[&second].replies[&tag].1.is_ok());
}

#[test]
fn server_that_joined_just_before_its_removal_is_notified() {
    let mut cluster = Cluster::running(3);
    cluster.isolate(sid(3));
    cluster.run_until("server 3 stops serving", |c| !c.status(sid(3)).serving);
    cluster.await_serving_of(&[1, 2]);
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::remove([sid(3)])).unwrap();
    cluster.heal();
    // Server 3's own messages are dropped, so the leader receives only the one that is injected below.
    cluster.cut_oneway(sid(3), sid(1));
    cluster.cut_oneway(sid(3), sid(2));
    assert_eq!(members(&cluster, 3), [1, 2, 3].map(sid));
    let link = LinkId { incarnation: 1, number: 1 };
    let message = Message::Zab(ZabMessage { link, sequence: 1, body: Body::Ack { zxid: Zxid::ZERO } });
    cluster.input(cluster.leader().unwrap(), Input::Message { from: sid(3), message });
    cluster.run_until("the removed server is notified", |c| members(c, 3) == [1, 2].map(sid));
}

#[test]
fn client_can_cancel_a_change() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    let second = cluster.connect_admin(sid(2));
    let tag = cluster.send(admin, Request::ChangeMembers(MemberChange::add(voter(4))));
    cluster.run_for(Duration::from_millis(100));
    change(&mut cluster, second, MemberChange::remove([sid(4)])).unwrap();
    cluster.run_for(Duration::from_millis(10));
    assert!(cluster.clients[&admin].replies[&tag].1.is_err());
    assert!(!cluster.exists(second, "/zookeeper/config/next"));
}

#[test]
fn old_lists_do_not_undo_a_change_but_edited_ones_count() {
    let mut cluster = Cluster::running(3);
    start_new(&mut cluster, 4, &[1, 2, 3]);
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, replace(1, 4)).unwrap();
    for server in [2, 3, 4, 2, 3] {
        cluster.stop(sid(server));
        cluster.start(sid(server));
        cluster.await_serving_of(&[2, 3, 4]);
        cluster.run_for(Duration::from_secs(1));
        assert_eq!(voters(&cluster, server), list(&[2, 3, 4]));
    }
    // An operator edits the configured member lists and restarts the servers one by one.
    for server in [2, 3, 4] {
        cluster.lists.insert(sid(server), Ensemble::majority([2, 3].map(sid)).with_observers([sid(4)]));
        cluster.stop(sid(server));
        cluster.start(sid(server));
        cluster.await_serving_of(&[2, 3, 4]);
        cluster.run_for(Duration::from_secs(1));
    }
    cluster.run_until("the edited member list takes effect", |c| {
        voters(c, 2) == list(&[2, 3]) && c.role(sid(4)) == Role::Observing
    });
}

#[test]
fn leader_that_is_replaced_hands_over() {
    let mut cluster = Cluster::running(3);
    start_new(&mut cluster, 4, &[1, 2, 3]);
    let admin = cluster.connect_admin(sid(1));
    assert_eq!(cluster.leader(), Some(sid(3)));
    change(&mut cluster, admin, replace(3, 4)).unwrap();
    cluster.run_until("another leader", |c| c.leader().is_some_and(|leader| leader != sid(3)));
    cluster.await_serving_of(&[1, 2, 4]);
    cluster.run_for(Duration::from_secs(3));
    assert_eq!(cluster.role(sid(3)), Role::Looking);
    let client = cluster.connect(sid(4));
    cluster.ask(client, write(create("/b", CreateMode::PERSISTENT))).unwrap();
    assert!(cluster.events.iter().any(|(_, event)| matches!(event, PeerEvent::NewVoters { .. })));
}

#[test]
fn leader_that_is_stopped_hands_over_without_an_election() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    cluster.create(client, "/a", CreateMode::PERSISTENT);
    cluster.events.clear();
    let start = cluster.now;
    cluster.shut_down(sid(3));
    cluster.await_serving();
    assert!(cluster.now.since(start) < Duration::from_millis(15), "it took {:?}", cluster.now.since(start));
    let is_election = |event: &PeerEvent| matches!(event, PeerEvent::ElectionStarted { .. });
    assert!(!cluster.events.iter().any(|(_, event)| is_election(event)));
}

#[test]
fn successor_that_fails_is_replaced_by_an_election() {
    let mut cluster = Cluster::running(5);
    cluster.cut(sid(5), sid(4));
    cluster.shut_down(sid(5));
    cluster.stop(sid(4));
    cluster.await_serving_of(&[1, 2, 3]);
}

#[test]
fn change_that_names_no_server_makes_a_new_version_but_a_repeated_one_does_not() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    cluster.run_for(Duration::from_secs(2));
    for (request, is_new) in [(MemberChange::default(), true), (MemberChange::add(voter(2)), false)] {
        let before = cluster.status(sid(1)).applied;
        change(&mut cluster, admin, request).unwrap();
        assert_eq!(cluster.status(sid(1)).applied > before, is_new);
    }
}
