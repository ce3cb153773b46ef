//! Requests to change the members: retries, permissions, and new servers that already have data.

use std::time::Duration;

use super::cluster::{Cluster, create, sid, write};
use super::members::{change, list, members, run_with_clients, voter, voters};
use crate::peer::{Ensemble, MemberChange, ReadLevel, Request};
use crate::types::{
    Acl, AclEntry, CreateMode, ErrorCode, ExpectedVersion, Identity, Permissions, Read, Write, Zxid,
};

#[test]
fn repeated_request_succeeds_while_the_first_step_is_not_committed() {
    let observer = Ensemble::default().with_observers([sid(4)]);
    // The first change takes one transaction, the second takes two.
    for requested in [MemberChange::add(observer), MemberChange::remove([sid(1)])] {
        let mut cluster = Cluster::running(3);
        let clients = [(); 2].map(|()| cluster.connect_admin(sid(3)));
        cluster.run_for(Duration::from_millis(100));
        for server in 1..=3 {
            cluster.hang_disk(sid(server));
        }
        let tags = clients.map(|client| cluster.send(client, Request::ChangeMembers(requested.clone())));
        cluster.run_for(Duration::from_millis(10));
        for server in 1..=3 {
            cluster.release_disk(sid(server));
        }
        cluster.run_for(Duration::from_secs(1));
        for (client, tag) in clients.into_iter().zip(tags) {
            let (_, result) = &cluster.clients[&client].replies[&tag];
            assert!(result.is_ok(), "{requested:?}: {result:?}");
        }
    }
}

#[test]
fn change_needs_the_write_permission_and_no_other() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    let client = cluster.connect(sid(1));
    assert_eq!(change(&mut cluster, client, MemberChange::default()), Err(ErrorCode::NoAuth));
    let acl = Acl::new([AclEntry { permissions: Permissions::WRITE, identity: Identity::anyone() }]);
    let grant = Write::SetAcl { path: "/zookeeper/config".into(), acl, expected: ExpectedVersion::Any };
    cluster.ask(admin, write(grant)).unwrap();
    let after = change(&mut cluster, client, MemberChange::remove([sid(2)]));
    assert_eq!(after, Ok(Ensemble::majority([1, 3].map(sid))));
}

#[test]
fn removed_server_is_added_again_with_its_old_data() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::remove([sid(2)])).unwrap();
    run_with_clients(&mut cluster, 3, &[admin]);
    cluster.create(admin, "/missed", CreateMode::PERSISTENT);
    change(&mut cluster, admin, MemberChange::add(voter(2))).unwrap();
    cluster.stop(sid(3));
    cluster.run_until("servers 1 and 2 elect a leader", |c| c.leader().is_some());
    cluster.await_serving_of(&[1, 2]);
    let client = cluster.connect(sid(2));
    assert!(cluster.exists(client, "/missed"));
}

#[test]
fn server_of_another_ensemble_does_not_become_a_voter_and_keeps_its_data() {
    let mut cluster = Cluster::new(4);
    cluster.lists.extend((1..=3).map(|server| (sid(server), Ensemble::majority([1, 2, 3].map(sid)))));
    cluster.lists.insert(sid(4), voter(4));
    cluster.start_all();
    cluster.await_serving_of(&[1, 2, 3, 4]);
    let stranger = cluster.connect(sid(4));
    cluster.create(stranger, "/other", CreateMode::PERSISTENT);

    let admin = cluster.connect_admin(sid(1));
    let tag = cluster.send(admin, Request::ChangeMembers(MemberChange::add(voter(4))));
    run_with_clients(&mut cluster, 10, &[admin, stranger]);
    let refusal = cluster.clients[&admin].replies[&tag].1.clone().unwrap_err();
    assert_eq!(refusal.code, ErrorCode::NewConfigNoQuorum);
    assert_eq!((members(&cluster, 1), voters(&cluster, 4)), ([1, 2, 3].map(sid).to_vec(), list(&[4])));
    assert!(cluster.exists(stranger, "/other") && !cluster.exists(admin, "/other"));
}

#[test]
fn write_waits_for_the_change_before_it() {
    // The first change completes, and the second is refused because server 4 never starts.
    for requested in [MemberChange::remove([sid(2)]), MemberChange::add(voter(4))] {
        let mut cluster = Cluster::running(3);
        let admin = cluster.connect_admin(sid(1));
        let before = Read::Get { path: "/later".into() };
        let requests = [
            Request::ChangeMembers(requested),
            Request::Read { read: before, level: ReadLevel::Session, watch: false },
            write(create("/later", CreateMode::PERSISTENT)),
        ];
        let tags = requests.map(|request| cluster.send(admin, request));
        run_with_clients(&mut cluster, 10, &[admin]);
        let [changed, read, written] = tags.map(|tag| cluster.clients[&admin].replies[&tag].clone());
        assert_eq!(read.1.unwrap_err().code, ErrorCode::NoNode, "a read must not see a later write");
        assert!(written.1.is_ok() && changed.0 < written.0, "{changed:?}, {written:?}");
    }
}

#[test]
fn client_cancels_its_own_change_or_closes_its_session_without_waiting() {
    for request in [Request::ChangeMembers(MemberChange::remove([sid(4)])), Request::CloseSession] {
        let mut cluster = Cluster::running(3);
        let admin = cluster.connect_admin(sid(1));
        let second = cluster.connect(sid(1));
        cluster.create(admin, "/ephemeral", CreateMode::EPHEMERAL);
        cluster.send(admin, Request::ChangeMembers(MemberChange::add(voter(4))));
        cluster.run_for(Duration::from_millis(100));
        let gone = if request == Request::CloseSession { "/ephemeral" } else { "/zookeeper/config/next" };
        assert!(cluster.exists(second, gone));
        cluster.send(admin, request);
        cluster.run_for(Duration::from_millis(100));
        assert!(!cluster.exists(second, gone), "{gone}");
    }
}

#[test]
fn change_without_permission_is_refused_without_the_leader() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    let tag = cluster.send(client, Request::ChangeMembers(MemberChange::add(voter(4))));
    assert_eq!(cluster.clients[&client].replies[&tag].1, Err(ErrorCode::NoAuth.into()));
}

#[test]
fn repeated_request_does_not_cancel_a_later_change() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    change(&mut cluster, admin, MemberChange::remove([sid(3)])).unwrap();
    cluster.run_for(Duration::from_secs(1));
    let first = cluster.connect_admin(sid(1));
    let second = cluster.connect_admin(sid(2));
    cluster.send(second, Request::ChangeMembers(MemberChange::add(voter(4))));
    cluster.run_for(Duration::from_millis(100));
    change(&mut cluster, first, MemberChange::remove([sid(3)])).unwrap();
    let outdated = MemberChange { expected: Some(Zxid::from_u64(7)), ..MemberChange::remove([sid(4)]) };
    assert_eq!(change(&mut cluster, first, outdated), Err(ErrorCode::BadVersion));
    assert!(cluster.exists(first, "/zookeeper/config/next"));
}

#[test]
fn member_does_not_get_the_address_of_a_guest() {
    let lines = |text: &str| text.parse::<Ensemble>().unwrap();
    let mut cluster = Cluster::of(lines("1=a:1:2,2=b:1:2,3=c:1:2")).run();
    cluster.lists.insert(sid(4), lines("1=a:1:2,2=b:1:2,3=c:1:2,4=d:1:2"));
    cluster.run_for(Duration::from_secs(1));
    cluster.start(sid(4));
    cluster.await_serving();
    let admin = cluster.connect_admin(sid(1));
    assert_eq!(
        change(&mut cluster, admin, MemberChange::add(lines("2=d:1:2"))),
        Err(ErrorCode::BadArguments)
    );
    change(&mut cluster, admin, MemberChange::add(lines("4=d:1:2"))).unwrap();
}

#[test]
fn client_that_removes_its_own_server_is_answered_although_that_server_has_a_slow_disk() {
    let mut cluster = Cluster::running(3);
    let admin = cluster.connect_admin(sid(1));
    cluster.hang_disk(sid(1));
    let tag = cluster.send(admin, Request::ChangeMembers(MemberChange::remove([sid(1)])));
    cluster.run_for(Duration::from_millis(600));
    assert_eq!(members(&cluster, 2), [2, 3].map(sid));
    cluster.release_disk(sid(1));
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.clients[&admin].replies.get(&tag).is_some_and(|(_, answer)| answer.is_ok()));
}
