//! The host's machines: bad requests, and servers whose machines differ.

use std::assert_matches;
use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::cluster::{Cluster, create, set, sid, write};
use super::members::{change, start_new, voter};
use crate::machine::tests::Sum;
use crate::machine::{Context, Machine, MachineError, Machines, encoding};
use crate::peer::{
    Answer, EnsembleProblem, Halt, MemberChange, PeerConfig, PeerEvent, ReadLevel, Request, Role,
};
use crate::types::{
    Acl, AclEntry, ClientId, Condition, Conditions, CreateMode, ErrorCode, ExpectedVersion, Identity,
    Permissions, Query, Write, WriteResult,
};

pub(super) const NODE: &str = "/zookeeper/machines/sum";

pub(super) fn with<M: Machine>(config: &mut PeerConfig) {
    use_machines(config, Machines::new().with::<M>("sum"));
}

pub(super) fn use_machines(config: &mut PeerConfig, mut machines: Machines) {
    machines.identify(0);
    config.set_machines(machines);
    config.limits.snapshot_every = 10;
}

/// Starts a server for each program, and waits until their machine is in effect.
pub(super) fn running(programs: [fn(&mut PeerConfig); 3]) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.releases.extend((1..).map(sid).zip(programs));
    let mut cluster = cluster.run();
    cluster.run_until("the machine is in effect", |c| {
        (1..=3).all(|n| c.peer(sid(n)).machines()[0].version == Some(1))
    });
    cluster
}

fn command_to(path: &str, command: impl Into<Bytes>) -> Request {
    let write =
        Write::SetData { path: path.into(), data: Some(command.into()), expected: ExpectedVersion::Any };
    Request::write_if(write, Conditions::default().with(0, Condition::Command), None)
}

pub(super) fn command(command: &(impl Serialize + DeserializeOwned)) -> Request {
    command_to(NODE, encoding::encode_request(command).unwrap())
}

fn query_to(path: &str, query: impl Into<Bytes>) -> Request {
    Request::Query(Query::Machine { path: path.into(), query: query.into() }, ReadLevel::Session)
}

fn query(times: u64) -> Request {
    query_to(NODE, encoding::encode_request(&times).unwrap())
}

pub(super) fn ask<T: DeserializeOwned>(
    cluster: &mut Cluster,
    client: ClientId,
    query: &(impl Serialize + DeserializeOwned),
) -> T {
    let answer = cluster.ask(client, query_to(NODE, encoding::encode_request(query).unwrap()));
    let Ok(Answer::Machine(answer)) = answer else { panic!("{answer:?}") };
    encoding::decode(&answer.bytes).unwrap()
}

pub(super) fn add(cluster: &mut Cluster, client: ClientId, more: u64) -> u64 {
    let answer = cluster.ask(client, command(&more));
    let Ok(Answer::Written(WriteResult::Replied(reply))) = answer else { panic!("{answer:?}") };
    encoding::decode(&reply.bytes).unwrap()
}

pub(super) fn snapshots(cluster: &Cluster) -> usize {
    cluster.events.iter().filter(|(_, event)| matches!(event, PeerEvent::SnapshotSaved { .. })).count()
}

#[test]
fn bad_request_gets_its_error_and_changes_nothing() {
    let mut cluster = running([with::<Sum>; 3]);
    let client = cluster.connect(sid(1));
    let admin = cluster.connect_admin(sid(1));
    assert_eq!(add(&mut cluster, client, 2), 2);
    let Request::ConditionalWrite(valid) = command(&1) else { unreachable!() };
    let in_multi = |writes, at| {
        Request::write_if(Write::Multi(writes), Conditions::default().with(at, Condition::Command), None)
    };
    let refuse_all = |cluster: &mut Cluster, requests: Vec<(Request, ErrorCode)>| {
        for (index, (request, expected)) in requests.into_iter().enumerate() {
            assert_eq!(
                cluster.ask(client, request).map_err(|refusal| refusal.code),
                Err(expected),
                "request {index}"
            );
        }
    };
    refuse_all(
        &mut cluster,
        vec![
            (command_to("/zookeeper/machines/other", "\x01"), ErrorCode::NoMachine),
            (command_to("/zookeeper", "\x01"), ErrorCode::NoMachine),
            (command_to(NODE, encoding::encode_request(&"text".to_owned()).unwrap()), ErrorCode::OtherTypes),
            (command_to(NODE, vec![0x91; 100_000]), ErrorCode::OtherTypes),
            (command_to(NODE, vec![0; 2 << 20]), ErrorCode::CommandTooLarge),
            (in_multi(vec![set("/zookeeper", "x"), valid.write.clone()], 1), ErrorCode::BadArguments),
            (in_multi(vec![valid.write.clone(), valid.write], 0), ErrorCode::BadArguments),
            (query_to("/zookeeper/machines/other", "\x01"), ErrorCode::NoMachine),
            (query_to(NODE, ""), ErrorCode::OtherTypes),
            (query(13), ErrorCode::QueryPanicked),
            (query(5 << 20), ErrorCode::ReplyTooLarge),
        ],
    );
    let acl = Acl::new(vec![AclEntry {
        permissions: Permissions::ALL,
        identity: Identity::ip([10, 0, 0, 1].into()),
    }]);
    cluster
        .ask(admin, write(Write::SetAcl { path: NODE.into(), acl, expected: ExpectedVersion::Any }))
        .unwrap();
    refuse_all(&mut cluster, vec![(command(&1), ErrorCode::NoAuth), (query(1), ErrorCode::NoAuth)]);
    assert_eq!(add(&mut cluster, admin, 1), 3);
}

#[test]
fn node_of_a_machine_is_not_written_like_others() {
    let mut cluster = running([with::<Sum>; 3]);
    let admin = cluster.connect_admin(sid(1));
    for request in [
        set(NODE, "x"),
        Write::Delete { path: NODE.into(), expected: ExpectedVersion::Any },
        Write::DeleteTree { path: "/zookeeper/machines".into(), limit: 9 },
        create("/zookeeper/machines/next", CreateMode::PERSISTENT),
    ] {
        assert_eq!(cluster.ask(admin, write(request)), Err(ErrorCode::BadArguments.into()));
    }
}

#[test]
fn machine_waits_until_all_members_have_it() {
    let mut cluster = Cluster::new(3);
    cluster.releases.extend([2, 3].map(|number| (sid(number), with::<Sum> as fn(&mut PeerConfig))));
    let mut cluster = cluster.run();
    cluster.run_for(Duration::from_secs(2));
    let client = cluster.connect(sid(2));
    for request in [command(&1), query(1)] {
        assert_eq!(cluster.ask(client, request), Err(ErrorCode::MachineNotReady.into()));
    }
    cluster.stop(sid(1));
    cluster.releases.insert(sid(1), with::<Sum>);
    cluster.start(sid(1));
    cluster.run_until("the machine is in effect", |c| {
        c.peer(sid(1)).machines().iter().any(|it| it.version.is_some())
    });
    assert_eq!(add(&mut cluster, client, 1), 1);
}

#[test]
fn server_with_another_state_halts_before_it_saves_it() {
    let mut cluster = running([with::<Sum<0, 1>>, with::<Sum>, with::<Sum>]);
    let client = cluster.connect(sid(2));
    cluster.run_for(Duration::from_secs(1));
    cluster.events.clear();
    cluster.may_halt = Some(sid(1));
    for _ in 0..12 {
        _ = add(&mut cluster, client, 1);
    }
    cluster.run_until("a halt", |c| c.halted.is_some());
    assert_matches!(&cluster.halted, Some(Halt::Machine(MachineError::Diverged { names, .. })) if names == &["sum"]);
    let is_saved =
        |(server, event): &(_, _)| *server == sid(1) && matches!(event, PeerEvent::SnapshotSaved { .. });
    assert!(!cluster.events.iter().any(is_saved));
    assert_eq!(add(&mut cluster, client, 1), 13);
}

#[test]
fn states_without_a_quorum_stay_a_problem_although_the_replies_agree() {
    let mut cluster = running([with::<Sum<0, 1>>, with::<Sum<0, 2>>, with::<Sum>]);
    let client = cluster.connect(sid(2));
    cluster.run_for(Duration::from_secs(1));
    cluster.events.clear();
    for _ in 0..30 {
        add(&mut cluster, client, 1);
        cluster.run_for(Duration::from_millis(100));
    }
    let problems = cluster.peer(cluster.leader().unwrap()).problems(cluster.clock());
    assert_matches!(problems[..], [EnsembleProblem::StatesDiffer { .. }], "{problems:?}");
    assert_eq!(snapshots(&cluster), 0);
}

#[test]
fn all_servers_save_snapshots_and_an_emptied_one_gets_the_machine() {
    let mut cluster = running(
        [|config| {
            with::<Sum>(config);
            config.limits.log_window = 1;
            config.limits.snapshot_chunk = 7;
        }; 3],
    );
    let client = cluster.connect(sid(2));
    for _ in 0..60 {
        add(&mut cluster, client, 1);
        cluster.run_for(Duration::from_millis(100));
    }
    assert!(snapshots(&cluster) >= 6, "{}", snapshots(&cluster));
    cluster.stop(sid(1));
    cluster.replace_disk(sid(1));
    cluster.start(sid(1));
    cluster.await_serving();
    assert!(cluster.peer(sid(1)).machines()[0].commands < 60, "the server has replayed the whole log");
    let client = cluster.connect(sid(1));
    assert_eq!(add(&mut cluster, client, 1), 61);
}

#[test]
fn server_becomes_a_voter_only_if_it_has_the_machine() {
    let mut cluster = running([with::<Sum>; 3]);
    let admin = cluster.connect_admin(sid(1));
    cluster.releases.insert(sid(5), with::<Sum>);
    cluster.may_halt = Some(sid(4));
    start_new(&mut cluster, 5, &[1, 2, 3]);
    change(&mut cluster, admin, MemberChange::add(voter(5))).unwrap();
    cluster.send(admin, Request::ChangeMembers(MemberChange::add(voter(4))));
    cluster.run_until("the change begins", |c| c.status(sid(1)).next_members.is_some());
    start_new(&mut cluster, 4, &[1, 2, 3, 5]);
    cluster.run_until("the change ends", |c| c.status(sid(1)).next_members.is_none());
    assert_eq!(cluster.status(sid(1)).members.member(sid(4)), None);
}

#[test]
fn new_leader_does_not_serve_while_a_clone_keeps_it_from_applying_its_log() {
    let mut cluster = running([with::<Sum>; 3]);
    let leader = cluster.leader().unwrap();
    let client = cluster.connect(leader);
    let others = Vec::from_iter((1..=3).filter(|n| sid(*n) != leader));
    cluster.stalled_tasks = others.iter().copied().map(sid).collect();
    for sum in 1..=30 {
        assert_eq!(add(&mut cluster, client, 1), sum);
    }
    // The next comparison starts the clones.
    cluster.run_for(cluster.peer(leader).core.config.timing.tick);
    cluster.create(client, "/taken", CreateMode::PERSISTENT);
    // The others do not learn that this write is committed.
    cluster.isolate(leader);
    cluster.stop(leader);
    cluster
        .run_until("another server is elected", |c| others.iter().any(|n| c.role(sid(*n)) == Role::Leading));
    cluster.run_for(Duration::from_millis(200));
    assert!(others.iter().all(|n| !cluster.status(sid(*n)).serving));

    cluster.stalled_tasks.clear();
    cluster.await_serving_of(&others);
    let client = cluster.connect(sid(others[0]));
    let again = cluster.ask(client, write(create("/taken", CreateMode::PERSISTENT)));
    assert_eq!(again.unwrap_err().code, ErrorCode::NodeExists);
}

thread_local!(static DECODED: Cell<usize> = const { Cell::new(0) });

/// A command that counts how often it is decoded, and a machine that replies with it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "u64")]
struct Counted(u64);

impl From<u64> for Counted {
    fn from(number: u64) -> Self {
        DECODED.set(DECODED.get() + 1);
        Self(number)
    }
}

impl Machine for Counted {
    type Command = Self;
    type Reply = u64;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, Self(number): Self, _: &Context) -> u64 {
        number
    }

    fn query(&self, (): ()) {}
}

#[test]
fn command_is_decoded_once_on_each_server_also_if_it_was_forwarded() {
    let mut cluster = running([with::<Counted>; 3]);
    for server in 1..=3 {
        let client = cluster.connect(sid(server));
        DECODED.set(0);
        assert_eq!(add(&mut cluster, client, server), server);
        cluster.run_for(Duration::from_millis(50));
        assert_eq!(DECODED.get(), 3);
    }
}
