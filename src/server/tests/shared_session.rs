//! `shared_client` with callers on several runtimes.

use std::assert_matches;

use futures::executor::block_on;

use super::own_thread::host;
use super::*;
use crate::types::SessionId;

/// Writes with the shared client, and returns its session.
async fn write(server: &Server) -> SessionId {
    let write = async {
        let client = server.shared_client().await.unwrap();
        client.put("/a", "").await.unwrap();
        client.session_id().unwrap()
    };
    tokio::time::timeout(Duration::from_secs(30), write).await.expect("the shared client hangs")
}

#[test]
fn callers_keep_one_session_although_other_runtimes_are_idle_or_gone() {
    let dir = Dir::new("shared-runtimes");
    let of_start = host();
    let first = host();
    let second = host();
    let builder = alone(&dir.0, &free_address()).session_timeout(Duration::from_secs(60));
    let server = of_start.block_on(builder.start()).unwrap();
    let session = first.block_on(write(&server));
    assert_eq!(second.block_on(write(&server)), session);
    assert_eq!(first.block_on(write(&server)), session);
    drop(first);
    assert_eq!(second.block_on(write(&server)), session);
}

#[test]
fn caller_without_a_runtime_gets_a_session_that_is_live() {
    let dir = Dir::new("shared-no-runtime");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let builder = alone(&dir.0, &free_address()).session_timeout(Duration::from_secs(60));
    let server = block_on(builder.start()).unwrap();
    assert_eq!(block_on(server.shared_client()).unwrap_err(), ClientError::NoRuntime);
    let session = runtime.block_on(write(&server));
    assert_eq!(block_on(server.shared_client()).unwrap().session_id(), Some(session));
}

#[test]
fn runtimes_that_come_and_go_stall_no_other_caller() {
    let dir = Dir::new("shared-threads");
    let of_start = host();
    let server = of_start.block_on(alone(&dir.0, &free_address()).start()).unwrap();
    of_start.block_on(write(&server));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..25 {
                    host().block_on(write(&server));
                }
            });
        }
    });
}

#[test]
fn session_expires_while_all_its_runtimes_stand_still() {
    let dir = Dir::new("shared-hung");
    let hung = host();
    let other = host();
    let builder = alone(&dir.0, &free_address()).session_timeout(Duration::from_secs(2));
    let server = other.block_on(builder.start()).unwrap();
    let hold = async || server.shared_client().await?.create("/held", "").ephemeral().await;
    // On a busy machine, a session this short can expire early.
    while hung.block_on(hold()).is_err() {}
    other.block_on(async {
        let options = ClientOptions { session_timeout: Duration::from_secs(60), ..local_options() };
        let observer = server.client_with(options).unwrap();
        let found = observer.exists("/held").watch().await.unwrap();
        if found.value.is_some() {
            let deleted = tokio::time::timeout(Duration::from_secs(120), found.watch).await;
            assert_matches!(deleted, Ok(Ok(_)), "the node of the hung runtime stays");
        }
    });
}
