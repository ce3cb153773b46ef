//! Opens the directories of servers that were stopped with unfinished work.
//!
//! `QUORATE_WRITE_RELEASE=COMMIT` adds those of this release. They have:
//!
//! * a file `closing-*`, for a session that holds a lock;
//! * a machine whose second version is held;
//! * a line of contenders for a counter, who will never take their turns.

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use futures::future::{join_all, select};
use quorate::machine::{Context, Machine};
use quorate::peer::Timing;
use quorate::recipes::{Counter, Lock, RecipeError};
use quorate::{Client, Server};
use serde::{Deserialize, Serialize};

use super::HOUR;
use super::place::{Place, await_logs, fixtures, new_fixture};

const SUBNET: &str = "192.0.2";
const LINES: &str = "/zookeeper/turns";

/// The version that was in effect at each command.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Versions(Vec<u16>);

impl Machine for Versions {
    const VERSION: u16 = 2;
    const OLDEST_VERSION: u16 = 1;
    type Command = ();
    type Reply = Vec<u16>;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), at: &Context) -> Vec<u16> {
        self.0.push(at.version);
        self.0.clone()
    }

    fn query(&self, (): ()) {}
}

/// Starts three servers whose sessions do not expire during a test.
async fn start(place: &Place) -> Vec<Server> {
    let start = async |id| {
        let builder = place.builder(id).members(id, (1..=3).map(|id| (id, place.address(id))));
        let builder = builder.timing(Timing { session_max: HOUR, ..Timing::default() }).session_timeout(HOUR);
        builder.machine::<Versions>("versions").hold_machine("versions").start().await.unwrap()
    };
    join_all((1..=3).map(start)).await
}

async fn contenders_in_line(client: &Client) -> usize {
    let Ok(lines) = client.children(LINES).await else { return 0 };
    let Some(line) = lines.names.first() else { return 0 };
    client.children(format!("{LINES}/{line}")).await.map_or_default(|places| places.names.len())
}

fn has_pending_close(place: &Place) -> bool {
    let mut files = fs::read_dir(place.dir.join("1")).unwrap();
    files.any(|file| file.unwrap().file_name().to_string_lossy().starts_with("closing-"))
}

/// Writes the fixture of this release.
async fn write(out: &Path) {
    let place = Place::new("new-unfinished", SUBNET);
    let servers = start(&place).await;
    let (first, others) = servers.split_first().unwrap();
    let client = first.client().unwrap();
    client.machine::<Versions>("versions").send(()).await.unwrap();

    // The contenders keep their places, because they are neither polled again nor dropped.
    let mut contenders = join_all((0..6).map(async |_| {
        let counter = Counter::new(&first.client().unwrap(), "/count").unwrap();
        while counter.add(1).await.is_ok() {}
    }));
    select(&mut contenders, pin!(async { while contenders_in_line(&client).await < 4 {} })).await;

    let lose_the_quorum = async |holder: Client| {
        let guard = Lock::new(&holder, "/lock")?.acquire().await?;
        await_logs(&servers).await;
        for server in others.iter() {
            server.node().shutdown();
        }
        first.node().until(|status| !status.serving).await.unwrap();
        Ok::<_, RecipeError>(guard)
    };
    let _guard = first.coordinate(&lose_the_quorum).await.unwrap().unwrap();
    place.save(&servers, out);
}

#[tokio::test]
async fn servers_keep_their_pending_close_held_version_and_line_of_turns() {
    if let Some(out) = new_fixture("unfinished") {
        write(&out).await;
    }
    for fixture in fixtures("unfinished") {
        let place = Place::new("unfinished", SUBNET).with(&fixture);
        assert!(has_pending_close(&place));
        let servers = start(&place).await;
        let client = servers.first().unwrap().client().unwrap();

        let lock = Lock::new(&client, "/lock").unwrap();
        let acquired = tokio::time::timeout(Duration::from_secs(120), lock.acquire()).await;
        assert_matches!(acquired, Ok(Ok(_)), "the session of the old holder was not closed");

        let machine = client.machine::<Versions>("versions");
        assert!(client.exists(format!("{}/held-at-1", machine.node())).await.unwrap().is_some());
        assert_eq!(machine.send(()).await.unwrap(), [1, 1]);
        machine.upgrade().await.unwrap();
        assert_eq!(machine.send(()).await.unwrap(), [1, 1, 2]);

        assert!(contenders_in_line(&client).await > 1);
        let counter = Counter::new(&client, "/count").unwrap();
        let before = counter.get().await.unwrap();
        assert!(before > 0);
        assert_eq!(counter.add(1).await.unwrap(), before + 1);
        join_all(servers.into_iter().map(Server::stop)).await;
    }
}
