//! Opens a directory at feature level 7, with the file `last-stop`.
//!
//! `QUORATE_WRITE_LEVEL_7=1` has written the fixture.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::machine::{Context, Machine};
use quorate::peer::Timing;
use quorate::{Acl, Server, StartError};
use serde::{Deserialize, Serialize};

use super::ROOT;
use super::place::Place;

const SUBNET: &str = "192.0.2";

/// The containers of the fixture. The first was given data, and the second an ACL.
const CONTAINERS: [&str; 3] = ["/with-data", "/with-acl", "/unchanged"];

#[derive(Clone, Default, Serialize, Deserialize)]
struct Points<const FACTOR: u64> {
    total: u64,
}

impl<const FACTOR: u64> Machine for Points<FACTOR> {
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, points: u64, _: &Context) {
        self.total += FACTOR * points;
    }

    fn query(&self, (): ()) -> u64 {
        self.total
    }
}

fn fixture() -> PathBuf {
    Path::new(ROOT).join("tests/releases/level_7")
}

async fn start<const FACTOR: u64>(place: &Place) -> Result<Server, StartError> {
    let timing = Timing { container_grace: Duration::from_millis(100), ..Timing::default() };
    let builder = place.builder(1).members(1, [(1, place.address(1))]).timing(timing);
    builder.machine::<Points<FACTOR>>("points").start().await
}

async fn write() {
    let place = Place::new("new-level-7", SUBNET);
    let server = start::<1>(&place).await.unwrap();
    let client = server.client().unwrap();
    for path in CONTAINERS {
        client.create(path, "").container().without_data().await.unwrap();
        client.create(format!("{path}/child"), "").await.unwrap();
    }
    client.set(CONTAINERS[0], "kept").await.unwrap();
    client.set_acl(CONTAINERS[1], Acl::open()).await.unwrap();
    client.machine::<Points<1>>("points").send(50).await.unwrap();
    server.stop().await;
    place.save_one(1, &fixture().join("1"));
}

#[tokio::test]
async fn retained_containers_and_the_record_of_the_last_stop_are_understood() {
    if std::env::var_os("QUORATE_WRITE_LEVEL_7").is_some() {
        write().await;
    }
    let place = Place::new("level-7", SUBNET).with(&fixture());
    let refusal = start::<2>(&place).await.unwrap_err().to_string();
    assert!(refusal.contains("last-stop"), "{refusal}");

    let server = start::<1>(&place).await.unwrap();
    let client = server.client().unwrap();
    assert_eq!(client.machine::<Points<1>>("points").query(()).await.unwrap(), 50);
    assert_eq!(server.node().status().await.unwrap().feature_level, 7);
    for path in CONTAINERS {
        client.delete(format!("{path}/child")).await.unwrap();
    }
    while client.exists(CONTAINERS[2]).await.unwrap().is_some() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(client.get(CONTAINERS[0]).await.unwrap().bytes(), "kept");
    assert!(client.exists(CONTAINERS[1]).await.unwrap().is_some());
    server.stop().await;
}
