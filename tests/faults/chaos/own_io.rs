//! `explore` finds the bugs in a program's own use of sockets and files, and the report explains them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use quorate_sim::fs::File;
use quorate_sim::net::{TcpListener, TcpStream};
use quorate_sim::{World, check};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

use super::child::report_of;

#[derive(Clone, Copy, PartialEq)]
enum Reply {
    BeforeSync,
    AfterSync,
}

/// Appends the byte of each connection to a file, and replies with the file's length.
async fn store(reply: Reply) -> io::Result<()> {
    let mut file = File::options().append(true).create(true).open("log").await?;
    File::open(".").await?.sync_all().await?;
    let listener = TcpListener::bind("0.0.0.0:80").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        let Ok(Ok(byte)) = timeout(Duration::from_secs(1), stream.read_u8()).await else { continue };
        file.write_u8(byte).await?;
        file.flush().await?;
        if reply == Reply::AfterSync {
            file.sync_data().await?;
        }
        stream.write_u64(file.metadata().await?.len()).await.ok();
        file.sync_data().await?;
    }
}

async fn append() -> io::Result<u64> {
    let mut stream = TcpStream::connect("store:80").await?;
    stream.write_u8(1).await?;
    stream.read_u64().await
}

async fn load(acknowledged: Arc<AtomicU64>) -> io::Result<()> {
    assert_eq!(acknowledged.load(Relaxed), 0, "a spared host has been restarted");
    loop {
        if let Ok(Ok(len)) = timeout(Duration::from_secs(1), append()).await {
            assert!(acknowledged.swap(len, Relaxed) < len, "byte {len} was acknowledged twice");
        }
        sleep(Duration::from_millis(200)).await;
    }
}

async fn explore_store(world: World, reply: Reply) {
    let acknowledged = Arc::new(AtomicU64::new(0));
    let shared = Arc::clone(&acknowledged);
    world.host("store", move |_| store(reply));
    world.host("load", move |_| load(Arc::clone(&shared))).spare();
    world.explore(Duration::from_secs(5)).await;
    let before = acknowledged.load(Relaxed);
    world.sleep(Duration::from_secs(3)).await;
    assert!(acknowledged.load(Relaxed) > before, "the store no longer works");
}

#[test]
fn store_that_syncs_before_its_reply_passes_and_its_spared_load_keeps_running() {
    check(0..5, |world| explore_store(world, Reply::AfterSync));
}

#[test]
fn reply_before_the_sync_is_found_and_a_short_report_shows_the_lost_bytes() {
    let test = || check(0..20, |world| explore_store(world, Reply::BeforeSync));
    let Some(output) = report_of("early reply", test) else { return };
    let report = &output[output.find(" fails at ").expect(&output)..];
    let report = &report[..report.find("To run only this seed").expect(report)];
    for wanted in ["was acknowledged twice", "FAULT: loses power", "its last sync ended at"] {
        assert!(report.contains(wanted), "{report}");
    }
    assert!(report.lines().count() <= 60, "{report}");
}
