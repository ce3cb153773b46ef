//! A server with files and a port, in a test that has paused tokio's time.

use std::assert_matches;
use std::time::Duration;

use quorate::Server;

#[tokio::test(start_paused = true)]
async fn reads_do_not_time_out_if_the_server_has_started_in_paused_time() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("data");
    let builder = Server::builder(&dir).members(1, [(1, "127.0.0.1:7100")]);
    let server = builder.listen("127.0.0.1:0".parse().unwrap()).start().await.unwrap();
    let client = server.client().unwrap();
    client.put("/read", "").await.unwrap();
    for _ in 0..20 {
        // A read that sets a watch waits for the server.
        let read = tokio::time::timeout(Duration::from_secs(3_600), client.exists("/read").watch()).await;
        assert_matches!(read, Ok(Ok(_)));
    }
    server.stop().await;
}
