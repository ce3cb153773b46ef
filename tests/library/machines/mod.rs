//! Machines on servers with real files and ports.

mod crates;
mod place;
mod slow_start;
mod unsaved;

use std::time::Duration;

use quorate::Server;
use quorate::peer::PeerEvent;

use place::Place;

/// Writes until the server has saved a snapshot that includes all earlier writes.
async fn save_snapshot(server: &Server) {
    let (client, mut events) = (server.client().unwrap(), server.node().events());
    let after = client.put("/filler", "").await.unwrap().mzxid;
    let saved = async {
        while !matches!(events.next().await.unwrap(), PeerEvent::SnapshotSaved { zxid, .. } if zxid >= after)
        {
        }
    };
    tokio::select! {
        () = saved => {}
        () = fill(server) => {}
    }
}

/// Writes for ever, so that snapshots are due.
async fn fill(server: &Server) {
    let client = server.client().unwrap();
    loop {
        client.put("/filler", "").await.unwrap();
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
