//! A remote worker whose responses queue up at the server, because its link is slower than its reads.

use std::assert_matches;

use futures::future::{join, join_all, select};
use futures::{FutureExt as _, StreamExt as _, stream};
use quorate::Client;
use quorate::client::{SessionState, WatchItem};
use quorate::recipes::Lock;
use quorate::service::BoxError;
use quorate_sim::{World, WorldConfig, check_with, net};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, split};
use tokio::time::sleep;

use super::support::{Replica, check, seconds};

/// 4 Mbit/s. The backlog of 64 responses of 100 kB then takes longer than the session timeout.
const BYTES_PER_SECOND: u32 = 500_000;

/// Passes each connection on to `server`, and reads the responses no faster than the link can carry them.
async fn link(server: impl AsRef<str>) -> Result<(), BoxError> {
    let mut listener = net::listen(2181)?;
    while let Some(worker) = listener.next().await {
        let (mut from_worker, to_worker) = split(worker?);
        let (from_server, mut to_server) = split(net::connect(server.as_ref()).await?);
        let up = Box::pin(async move { copy(&mut from_worker, &mut to_server).await });
        tokio::spawn(select(up, Box::pin(throttle(from_server, to_worker))).map(drop));
    }
    Ok(())
}

async fn throttle(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> std::io::Result<()> {
    let mut buffer = vec![0; 16 << 10];
    while let len @ 1.. = from.read(&mut buffer).await? {
        sleep(seconds(len as u64) / BYTES_PER_SECOND).await;
        to.write_all(&buffer[..len]).await?;
    }
    Ok(())
}

/// Reads a large node `count` times, with 64 reads in flight.
async fn read_much(client: &Client, count: usize) {
    let reads = stream::iter(0..count).map(|_| client.get("/large").into_future()).buffered(64);
    reads.for_each(async |read| drop(read.unwrap())).await;
}

fn check_with_large_node<F: Future<Output = ()>>(test: impl Fn(World) -> F) {
    check_with(0..1, &WorldConfig { voters: 1, ..WorldConfig::default() }, async |world: World| {
        world.client().create("/large", vec![1; 100_000]).await.unwrap();
        test(world).await;
    });
}

#[test]
fn holder_keeps_its_lock_behind_a_backlog_of_reads() {
    check_with_large_node(async |world: World| {
        world.host("link", |_| link("quorum:2181"));
        let worker = world.host("worker", |_| async {
            let client = Client::connect("link:2181").await?;
            let guard = Lock::new(&client, "/lock")?.acquire().await?;
            tokio::select! {
                biased;
                loss = guard.lost() => panic!("the lock is lost: {loss:?}"),
                () = read_much(&client, 128) => Ok::<_, BoxError>(()),
            }
        });
        worker.exited().await;
    });
}

#[test]
fn event_that_heartbeats_have_bypassed_is_reported_after_a_reconnect() {
    check_with_large_node(async |world: World| {
        let link = world.host("link", |_| link("quorum:2181"));
        let worker = world.host("worker", |_| async {
            let client = Client::connect("link:2181").await?;
            let mut watch = client.watch("/flag").await?;
            let (item, ()) =
                join(tokio::time::timeout(seconds(30), watch.next()), read_much(&client, 64)).await;
            assert_matches!(item, Ok(Some(WatchItem::Event(_))));
            Ok::<_, BoxError>(())
        });
        world.sleep(seconds(1)).await;
        let writer = world.client();
        writer.create("/flag", "").await.unwrap();
        writer.create("/later", "").await.unwrap();
        // The event is still waiting behind the reads, and the worker has received two responses to heartbeats.
        world.sleep(seconds(5)).await;
        link.crash();
        link.restart();
        worker.exited().await;
    });
}

#[test]
fn read_that_takes_most_of_the_lease_completes() {
    check_with_large_node(async |world: World| {
        let client = world.client();
        client.create("/list", "").await.unwrap();
        // The link needs six seconds for their names.
        for number in 0..6 {
            let name = "x".repeat(BYTES_PER_SECOND as usize);
            client.create(format!("/list/{number}{name}"), "").await.unwrap();
        }
        world.host("link", |_| link("quorum:2181"));
        let worker = world.host("worker", |_| async {
            let client = Client::connect("link:2181").await?;
            let list = client.with_timeout(seconds(30)).children("/list").await;
            assert_eq!(list.map(|list| list.names.len()), Ok(6));
            Ok::<_, BoxError>(())
        });
        worker.exited().await;
    });
}

#[test]
fn client_whose_retries_were_being_answered_leaves_a_silent_server_as_early_as_usual() {
    check_with_large_node(async |world: World| {
        let link = world.host("link", |_| link("quorum:2181"));
        let worker = world.host("worker", |_| async {
            let client = Client::connect("link:2181").await?;
            // The client reconnects after one second, and must give that connection up 5.3 s later.
            tokio::time::timeout(seconds(7), read_much(&client, 64)).await.unwrap_err();
            assert_eq!(client.state(), SessionState::Disconnected);
            Ok::<_, BoxError>(())
        });
        world.sleep(seconds(1)).await;
        link.crash();
        link.restart();
        world.sleep(seconds(1)).await;
        link.isolate();
        worker.exited().await;
    });
}

/// Runs `work` behind a slow link to a follower, and stops the leader while the first responses are in transit.
fn check_while_the_leader_stops<F>(work: fn(Client) -> F)
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    check(0..1, async |world: World| {
        let start = |name| Replica::with(&world, name, |builder| builder.open_clients("0.0.0.0:2181"));
        let mut replicas = ["a.app", "b.app", "c.app"].map(start);
        join_all(replicas.iter().map(|replica| replica.ready(&world))).await;
        let leading = world.leading_host().await;
        replicas.sort_by_key(|replica| replica.host.name() == leading.name());
        let [follower, _, leader] = &replicas;
        let client = follower.client().await;
        for path in inbox().chain(["/large".to_owned()]) {
            client.create(path, vec![1; 100_000]).await.unwrap();
        }
        let server = format!("{}:2181", follower.host.name());
        world.host("link", move |_| link(server.clone()));
        let worker =
            world.host("worker", move |_| async move { work(Client::connect("link:2181").await?).await });
        world.sleep(seconds(1) / 2).await;
        leader.stop().await;
        worker.exited().await;
    });
}

fn inbox() -> impl Iterator<Item = String> {
    (0..20).map(|number| format!("/letter-{number}"))
}

#[test]
fn read_does_not_see_the_delete_behind_it_when_its_server_stops_serving() {
    check_while_the_leader_stops(|client| async move {
        let take = |path: String| join(client.get(&path).into_future(), client.delete(&path).into_future());
        for (letter, deleted) in join_all(inbox().map(take)).await {
            assert_eq!(letter.map(|letter| letter.bytes().len()), Ok(100_000));
            deleted?;
        }
        Ok(())
    });
}

#[test]
fn holder_that_reads_much_and_writes_other_nodes_keeps_its_lock_when_its_server_stops_serving() {
    check_while_the_leader_stops(|client| async move {
        let guard = Lock::new(&client, "/lock")?.acquire().await?;
        let write = async {
            sleep(seconds(1) / 10).await;
            guard.write(|multi| multi.put("/progress", "")).await
        };
        tokio::select! {
            biased;
            loss = guard.lost() => panic!("the lock is lost: {loss:?}"),
            ((), written) = join(read_much(&client, 60), write) => Ok(written.map(drop)?),
        }
    });
}
