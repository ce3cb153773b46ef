//! Opens the directories of three servers with `members`. Server 3 has moved to the address 9, but all lists have its old one.
//!
//! * `moved`: 0.1.3 has created `/before`. Then one `change_members` has given each server an address.
//! * `moved-reopened`: the same directories, after 0.1.4 has run on them. That release does not reach server 3.

use std::fs;
use std::time::Duration;

use futures::future::join_all;
use quorate::Server;

use super::place::{Place, await_logs, fixtures};

/// Starts a server. The fourth is a guest.
async fn start(place: &Place, id: u64) -> Server {
    let members = (1..=id.max(3)).map(|id| (id, place.address(id)));
    place.builder(if id == 3 { 9 } else { id }).members(id, members).start().await.unwrap()
}

async fn assert_serve(place: &Place, ids: &[u64]) {
    let servers = join_all(ids.iter().map(|id| start(place, *id))).await;
    let served = tokio::time::timeout(Duration::from_secs(60), await_logs(&servers)).await;
    assert!(served.is_ok(), "one of {ids:?} does not serve");
    for server in &servers {
        server.client().unwrap().get("/before").await.unwrap();
    }
    join_all(servers.into_iter().map(Server::stop)).await;
}

async fn assert_stays_moved(name: &str) {
    for fixture in fixtures(name) {
        let place = Place::new(name, "192.0.2").with(&fixture);
        fs::rename(place.dir.join("3"), place.dir.join("9")).unwrap();
        assert_serve(&place, &[1, 3]).await;
        // The note of a guest hides which release has stored the list.
        assert_serve(&place, &[1, 2, 4]).await;
        assert_serve(&place, &[2, 3]).await;
    }
}

#[tokio::test]
async fn server_keeps_the_address_that_a_command_gave_it() {
    assert_stays_moved("moved").await;
}

#[tokio::test]
async fn server_keeps_that_address_after_a_release_has_ignored_it() {
    assert_stays_moved("moved-reopened").await;
}
