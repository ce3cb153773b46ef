//! Opens the directories of servers that were started with `members`. They have a machine at feature level 5. From 0.1.4
//! on, they have also stored the addresses of their members.
//!
//! `QUORATE_WRITE_RELEASE=COMMIT` adds those of this release, copied while they run:
//!
//! * `members`: three voters.
//! * `grown`: the same, after `change_members` has added a fourth voter with its address. In 0.1.3 that call stops all servers and
//!   never returns, so its directories were copied in the middle of the change.

use std::path::Path;

use futures::future::join_all;
use quorate::client::ClientOptions;
use quorate::machine::{Context, Machine};
use quorate::peer::{MemberChange, Status};
use quorate::{Identity, Server};
use serde::{Deserialize, Serialize};

use super::place::{Place, await_logs, fixtures, new_fixture, save_snapshot};

const SUBNET: &str = "192.0.2";

/// Only the extended form of values keeps `Some(None)`.
type Value = Option<Option<u8>>;

const IN_SNAPSHOT: [Value; 2] = [Some(None), None];
const IN_LOG: [Value; 2] = [Some(Some(7)), Some(None)];

#[derive(Clone, Default, Serialize, Deserialize)]
struct Values(Vec<Value>);

impl Machine for Values {
    type Command = Value;
    type Reply = ();
    type Query = ();
    type Answer = Vec<Value>;

    fn apply(&mut self, value: Value, _: &Context) {
        self.0.push(value);
    }

    fn query(&self, (): ()) -> Vec<Value> {
        self.0.clone()
    }
}

/// Starts a server. The first three list only each other.
async fn start(place: &Place, id: u64) -> Server {
    let members = (1..=id.max(3)).map(|id| (id, place.address(id)));
    place.builder(id).members(id, members).machine::<Values>("values").start().await.unwrap()
}

async fn send(server: &Server, values: &[Value]) {
    let machine = server.client().unwrap().machine::<Values>("values");
    for value in values {
        machine.send(*value).await.unwrap();
    }
}

/// Writes the fixtures of this release.
async fn write(members: &Path, grown: &Path) {
    let place = Place::new("new-members", SUBNET);
    let mut servers = join_all((1..=3).map(|id| start(&place, id))).await;
    let first = servers.first().unwrap();
    send(first, &IN_SNAPSHOT).await;
    save_snapshot(first).await;
    send(first, &IN_LOG).await;
    await_logs(&servers).await;
    place.save(&servers, members);

    let options =
        ClientOptions { identities: vec![Identity::new("super", "")], ..ClientOptions::new([0; 32]) };
    let client = first.client_with(options).unwrap();
    servers.push(start(&place, 4).await);
    await_logs(&servers).await;
    let line = format!("server.4={}:7101", place.address(4));
    client.change_members(MemberChange::add(line.parse().unwrap())).await.unwrap();
    await_logs(&servers).await;
    place.save(&servers, grown);
}

/// Starts the servers of each fixture with the settings that they had. They must have the values, and survive the loss of the leader.
async fn assert_continues(name: &str, count: u64) {
    for fixture in fixtures(name) {
        let place = Place::new(name, SUBNET).with(&fixture);
        let mut servers = join_all((1..=count).map(|id| start(&place, id))).await;
        await_logs(&servers).await;
        let is_settled = |status: &Status| status.serving && status.next_members.is_none();
        let status = servers.first().unwrap().node().until(is_settled).await.unwrap();
        assert_eq!(status.feature_level, 7);
        let leader = servers.iter().position(|server| Some(server.node().server()) == status.leader);
        servers.remove(leader.unwrap()).stop().await;
        let mut expected = [IN_SNAPSHOT, IN_LOG].concat();
        for server in &servers {
            send(server, &[Some(None)]).await;
            expected.push(Some(None));
            let machine = server.client().unwrap().machine::<Values>("values");
            assert_eq!(machine.query(()).await.unwrap(), expected);
        }
        join_all(servers.into_iter().map(Server::stop)).await;
    }
}

#[tokio::test]
async fn members_keep_their_extended_values() {
    if let Some((members, grown)) = new_fixture("members").zip(new_fixture("grown")) {
        write(&members, &grown).await;
    }
    assert_continues("members", 3).await;
}

#[tokio::test]
async fn members_that_were_given_a_fourth_voter_serve_with_their_old_settings() {
    assert_continues("grown", 4).await;
}
