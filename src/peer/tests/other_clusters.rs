//! A server with a different cluster id stays out, whatever its transport checks.

use std::time::Duration;

use super::cluster::{Cluster, sid};
use crate::peer::{Input, Message, Output, PeerConfig};
use crate::transport::captured_log::CapturedLog;
use crate::types::{ClusterId, CreateMode, Epoch, Zxid};
use crate::zab::{Body, JoinRefusal, LinkId, ZabMessage};

fn of_cluster_8(config: &mut PeerConfig) {
    config.cluster = ClusterId::new(8);
}

#[test]
fn wiped_server_of_another_cluster_gets_no_data_and_both_sides_log_both_ids() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(3));
    cluster.create(client, "/secret", CreateMode::PERSISTENT);
    let log = CapturedLog::start();
    cluster.stop(sid(1));
    cluster.replace_disk(sid(1));
    cluster.releases.insert(sid(1), of_cluster_8);
    cluster.start(sid(1));
    cluster.run_for(Duration::from_secs(30));

    let status = cluster.status(sid(1));
    assert_eq!((status.serving, status.logged, status.epoch), (false, Zxid::ZERO, Epoch::ZERO));
    let [seven, eight] = [7, 8].map(ClusterId::new);
    assert_eq!(log.warnings(&format!("it has {eight}, and this server has {seven}")), 1);
    assert_eq!(log.warnings(&format!("it has {seven}, and this server has {eight}")), 1);
    let problems = format!("{:?}", cluster.peer(sid(1)).problems(cluster.clock()));
    assert!(
        problems.contains(&format!("has the cluster id {seven}, but this server has {eight}")),
        "{problems}"
    );
    let client = cluster.connect(sid(3));
    cluster.create(client, "/later", CreateMode::PERSISTENT);
}

#[test]
fn others_form_a_quorum_although_the_server_of_another_cluster_wins_their_election() {
    let mut cluster = Cluster::new(3);
    cluster.releases.insert(sid(3), of_cluster_8);
    cluster.start_all();
    cluster.await_serving_of(&[1, 2]);
    assert!(cluster.now.since(crate::types::Time::ZERO) < Duration::from_secs(1), "{:?}", cluster.now);
    cluster.run_for(Duration::from_secs(30));
    assert_eq!(cluster.status(sid(3)).epoch, Epoch::ZERO);
}

#[test]
fn server_completes_a_quorum_once_its_cluster_id_is_corrected() {
    let mut cluster = Cluster::new(3);
    cluster.releases.insert(sid(2), of_cluster_8);
    cluster.start(sid(1));
    cluster.start(sid(2));
    cluster.run_for(Duration::from_secs(30));
    assert_eq!(cluster.leader(), None);

    cluster.stop(sid(2));
    cluster.releases.clear();
    cluster.start(sid(2));
    cluster.await_serving();
}

#[test]
fn leader_accepts_a_learner_that_states_no_id() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let now = cluster.clock();
    let ensemble = cluster.peer(leader).ensemble_id();
    let Some(Body::Join(mut join)) = super::examples::zab_bodies().into_iter().next() else { panic!() };
    assert_eq!(join.cluster(), None);
    join.membership.ensemble = ensemble;
    join.levels = crate::peer::LEVELS;
    join.accepted = Epoch::ZERO;
    join.history_epoch = Epoch::ZERO;

    let link = LinkId { incarnation: 5, number: 1 };
    let message = Message::Zab(ZabMessage { link, sequence: 1, body: Body::Join(join) });
    let peer = cluster.peer_mut(leader);
    peer.handle_input(now, Input::Message { from: sid(1), message });
    let mut answers = Vec::new();
    while let Some(output) = peer.poll_output() {
        if let Output::Send { message: Message::Zab(answer), .. } = output
            && answer.link == link
        {
            answers.push(answer.body);
        }
    }
    assert!(answers.iter().any(|body| matches!(body, Body::LeaderInfo { .. })), "{answers:?}");
    assert!(!answers.contains(&Body::Refused(JoinRefusal::Cluster(ClusterId::new(7)))));
}
