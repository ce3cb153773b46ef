//! A task that blocks its thread must not take the client's driver with it, while other threads are idle.

use std::sync::mpsc;

use futures::FutureExt as _;
use tokio::runtime::Builder;

use super::*;
use crate::recipes::{Config, Leadership, Lock};

const PATIENCE: Duration = Duration::from_secs(60);

/// Waits for a write that a different thread sends, and returns whether it has succeeded.
fn block_until_written(client: &Client) -> bool {
    let (sender, written) = mpsc::channel();
    let client = client.clone();
    std::thread::spawn(move || {
        sender.send(futures::executor::block_on(client.put("/note", "").into_future()))
    });
    matches!(written.recv_timeout(PATIENCE), Ok(Ok(_)))
}

#[test]
fn client_works_while_a_task_blocks_after_a_send_that_it_does_not_await() {
    let dir = Dir::new("blocked");
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let test = async move {
        let server = alone(&dir.0, &free_address()).start().await.unwrap();
        let client = server.client().unwrap();
        drop(Lock::new(&client, "/lock").unwrap().acquire().await.unwrap());
        assert!(block_until_written(&client), "after a guard");
        drop(client.watch("/a").await.unwrap());
        assert!(block_until_written(&client), "after a stream");
        drop(client.exists("/a").watch().await.unwrap());
        assert!(block_until_written(&client), "after a one-shot watch");
        let config = Config::follow(&client, "/a", 0).await.unwrap();
        assert!(block_until_written(&client), "after a new configuration");
        drop(config);
        assert!(block_until_written(&client), "after a dropped configuration");
        assert!(client.put("/b", "").into_future().now_or_never().is_none());
        assert!(block_until_written(&client), "after a dropped call");
        let leadership = Leadership::new(&client, "/job").unwrap();
        assert!(leadership.lead(async |_| block_until_written(&client)).await.unwrap(), "in a job");
        server.stop().await;
    };
    runtime.block_on(runtime.spawn(test)).unwrap();
}
