//! Opens the directories of three servers with `members`. Server 3 has moved to the address 9, but all lists have its old one.
//!
//! * `moved`: 0.1.3 has created `/before`. Then one `change_members` has given each server an address.
//! * `moved-reopened`: the same directories, after 0.1.4 has run on them. That release does not reach server 3.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use futures::future::join_all;
use quorate::Server;
use tokio::time::timeout;

use super::place::{Place, await_logs, fixtures};

/// Starts the servers with these ids. Server 3 listens at the address `actual`, and all `members` have it at `listed`.
async fn assert_serve(name: &str, ids: &[u64], listed: u64, actual: u64) {
    for fixture in fixtures(name) {
        let place = Place::new(name, "192.0.2").with(&fixture);
        fs::rename(place.dir.join("3"), place.dir.join(actual.to_string())).unwrap();
        let start = async |&id: &u64| {
            let members = (1..).zip([1, 2, listed].map(|number| place.address(number)));
            place.builder(if id == 3 { actual } else { id }).members(id, members).start().await.unwrap()
        };
        let servers = join_all(ids.iter().map(start)).await;
        for server in &servers {
            let served =
                timeout(Duration::from_secs(120), server.node().until(|status| status.serving)).await;
            assert_matches!(served, Ok(Ok(_)), "server {} does not serve", server.node().server());
            server.client().unwrap().get("/before").await.unwrap();
        }
        await_logs(&servers).await;
        join_all(servers.into_iter().map(Server::stop)).await;
    }
}

#[tokio::test]
async fn server_is_found_at_the_address_that_a_command_gave_it() {
    assert_serve("moved", &[1, 3], 3, 9).await;
}

#[tokio::test]
async fn server_is_found_there_after_a_release_has_ignored_that_address() {
    assert_serve("moved-reopened", &[1, 2, 3], 3, 9).await;
}

#[tokio::test]
async fn server_moves_again_by_an_edit_of_members() {
    assert_serve("moved-reopened", &[2, 3], 7, 7).await;
}
