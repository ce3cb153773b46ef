use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;

use quorate::client::{Client, ClientError, ClientOptions, NodeData};
use quorate::peer::Limits;
use quorate::recipes::{Group, Mirror, MirrorChange, MirrorChanges, RecipeError};
use quorate::{CreateMode, ErrorCode, SeededRng, ZnodePath, Zxid};
use quorate_sim::{Process, World, WorldConfig};

use super::support::{FEW_SEEDS, SEEDS, assert_nothing_left, check, check_with, dropped_after, options};

/// Returns a configuration in which servers remember only a few changes for clients that reconnect.
fn forgetful() -> WorldConfig {
    let limits = Limits { remembered_changes: 30, ..Limits::default() };
    WorldConfig { limits, ..WorldConfig::default() }
}

async fn next(changes: &mut MirrorChanges) -> MirrorChange {
    changes.next().await.unwrap().unwrap()
}

fn created(change: MirrorChange) -> String {
    match change {
        MirrorChange::Created(path, node) => format!("{path}={}", node.text().unwrap()),
        other => panic!("{other:?}"),
    }
}

fn deleted(change: MirrorChange) -> String {
    match change {
        MirrorChange::Deleted(path, node) => format!("{path}={}", node.text().unwrap()),
        other => panic!("{other:?}"),
    }
}

/// Cuts the process off, waits until `client` notices, runs `work`, and reconnects the process.
async fn while_away(process: &Process, client: &Client, work: impl Future<Output = ()>) {
    let mut states = client.states();
    process.cut_off();
    states.next().await;
    work.await;
    process.reconnect();
}

type Contents = BTreeMap<ZnodePath, (Zxid, Zxid, Vec<u8>)>;

fn contents<'a>(nodes: impl IntoIterator<Item = (&'a ZnodePath, &'a NodeData)>) -> Contents {
    let content = |node: &NodeData| (node.stat.czxid, node.stat.mzxid, node.bytes().to_vec());
    nodes.into_iter().map(|(path, node)| (path.clone(), content(node))).collect()
}

/// Reads a subtree that does not change.
async fn read_tree(client: &Client, root: &str) -> Contents {
    client.sync().await.unwrap();
    let (mut found, mut left) = (BTreeMap::new(), vec![ZnodePath::parse(root).unwrap()]);
    while let Some(path) = left.pop() {
        if let Ok(node) = client.get(&path).await {
            let names = client.children(&path).await.unwrap().names;
            left.extend(names.iter().map(|name| path.join(name).unwrap()));
            found.insert(path, node);
        }
    }
    contents(&found)
}

/// A copy of the tree that is built only from the reported changes, and the zxid of each node's last reported creation.
#[derive(Default)]
struct Replay {
    copy: BTreeMap<ZnodePath, NodeData>,
    created: BTreeMap<ZnodePath, Zxid>,
}

fn replay(Replay { copy, created }: &mut Replay, change: MirrorChange) {
    match change {
        MirrorChange::Created(path, node) => {
            let before = created.insert(path.clone(), node.stat.czxid);
            assert!(before < Some(node.stat.czxid), "{path} was created once and reported twice");
            assert_eq!(copy.insert(path.clone(), node), None, "{path} exists already");
        }
        MirrorChange::Changed(path, node) => {
            let (mzxid, czxid) = (node.stat.mzxid, node.stat.czxid);
            let old = copy.insert(path.clone(), node).expect("`Changed` for an unknown node").stat;
            assert!(old.mzxid < mzxid && old.czxid == czxid, "spurious `Changed` for {path}");
        }
        MirrorChange::Deleted(path, _) => assert!(copy.remove(&path).is_some(), "{path} was deleted twice"),
        MirrorChange::Synced => {}
    }
}

/// The reader is slow, drops pending futures, loses its connection, and sometimes misses more changes than the servers
/// remember.
#[test]
fn rcp_42_each_change_is_reported_once_and_the_copy_ends_like_the_original() {
    check_with(SEEDS, &forgetful(), async |world: World| {
        let (process, writer) = (world.process(), world.client());
        let client = process.client_with(ClientOptions { watch_buffer: 8, ..options() });
        let (mirror, mut changes) = Mirror::of_tree(&client, "/app").await.unwrap();
        let copy = Arc::new(Mutex::new(Replay::default()));
        let (followed, reader) = (Arc::clone(&copy), world.clone());
        let mut rng = SeededRng::seed_from_u64(world.seed());
        let mut readers_rng = rng.fork();
        process.spawn(async move {
            loop {
                let polls = readers_rng.below(4) as usize;
                match dropped_after(&reader, polls, changes.next()).await {
                    Some(change) => replay(&mut followed.lock().unwrap(), change.unwrap().unwrap()),
                    None => reader.sleep(Duration::from_micros(readers_rng.below(20_000))).await,
                }
            }
        });
        for step in 0..150_u32 {
            let names = ["/app", "/app/a", "/app/a/b", "/app/a/c", "/app/a/b/d", "/app/e", "/app/f"];
            let path = names[rng.below(names.len() as u64) as usize];
            // Many of these writes are refused, because a node is missing or exists already.
            match rng.below(8) {
                0 => drop(writer.delete_tree(path).await),
                1..4 => drop(writer.set(path, step.to_string()).await),
                _ => drop(writer.create(path, step.to_string()).await),
            }
            match rng.below(100) {
                0 | 1 => process.disconnect(),
                2 => process.cut_off(),
                3..6 => process.reconnect(),
                6 => world.leader().await.bounce(),
                _ => world.sleep(Duration::from_micros(rng.below(5_000))).await,
            }
        }
        process.reconnect();
        world.sleep(Duration::from_secs(5)).await;
        let original = read_tree(&writer, "/app").await;
        assert_eq!(contents(&*mirror.nodes()), original);
        assert_eq!(contents(&copy.lock().unwrap().copy), original, "the replayed copy differs from the tree");
        assert!(mirror.is_synced());
    });
}

#[test]
fn rcp_39_node_that_was_deleted_and_created_again_is_reported_though_it_looks_the_same() {
    check(SEEDS, async |world: World| {
        let (process, writer) = (world.process(), world.client());
        let client = process.client();
        writer.create("/app", "same").await.unwrap();
        let (mirror, mut changes) = Mirror::of_node(&client, "/app").await.unwrap();
        let old = mirror.get("/app").unwrap().stat;
        while_away(&process, &client, async {
            writer.delete("/app").await.unwrap();
            writer.create("/app", "same").await.unwrap();
        })
        .await;
        assert_eq!(deleted(next(&mut changes).await), "/app=same");
        assert_eq!(created(next(&mut changes).await), "/app=same");
        let new = mirror.get("/app").unwrap().stat;
        assert!(new.version == old.version && new.czxid > old.czxid);
    });
}

/// The test lowers the version by recreating the node. A version can also decrease by wrapping around after 2^31 changes.
#[test]
fn rcp_45_data_with_a_smaller_version_is_still_taken() {
    check(SEEDS, async |world: World| {
        let (process, writer) = (world.process(), world.client());
        let client = process.client();
        writer.create("/app", "0").await.unwrap();
        writer.set("/app", "1").await.unwrap();
        let (mirror, mut changes) = Mirror::of_node(&client, "/app").await.unwrap();
        while_away(&process, &client, async {
            writer.delete("/app").await.unwrap();
            writer.create("/app", "2").await.unwrap();
        })
        .await;
        while next(&mut changes).await != MirrorChange::Synced {}
        assert_eq!(mirror.get("/app").unwrap().text(), Ok("2"));
        writer.set("/app", "3").await.unwrap();
        assert_matches!(next(&mut changes).await, MirrorChange::Changed(_, node) if node.text() == Ok("3"));
    });
}

/// This test also passes with 66,000 children, but then takes too long.
#[test]
fn rcp_40_children_are_read_in_pages() {
    check(FEW_SEEDS, async |world: World| {
        let client = world.client();
        client.create("/many", "").await.unwrap();
        for thousand in 0..3 {
            let creates = (0..1_000).fold(client.multi(), |creates, number| {
                creates.create(format!("/many/{}", thousand * 1_000 + number), "", CreateMode::PERSISTENT)
            });
            creates.await.unwrap();
        }
        let before = world.counters().oracle.reads;
        let (mirror, mut changes) = Mirror::of_children(&client, "/many").await.unwrap();
        assert!(world.counters().oracle.reads - before <= 50);
        assert_eq!(mirror.nodes().len(), 3_001);
        client.create("/many/more", "").await.unwrap();
        assert_eq!(created(next(&mut changes).await), "/many/more=");
    });
}

#[test]
fn rcp_41_root_may_be_missing_vanish_and_come_back() {
    check(SEEDS, async |world: World| {
        let writer = world.client();
        let (mirror, mut changes) = Mirror::of_children(&world.client(), "/app").await.unwrap();
        assert!(mirror.nodes().is_empty() && mirror.is_synced());
        for turn in ["1", "2"] {
            writer.create("/app", turn).await.unwrap();
            writer.create("/app/a", turn).await.unwrap();
            writer.create("/app/a/too-deep", turn).await.unwrap();
            assert_eq!(created(next(&mut changes).await), format!("/app={turn}"));
            assert_eq!(created(next(&mut changes).await), format!("/app/a={turn}"));
            writer.delete_tree("/app").await.unwrap();
            assert_eq!(deleted(next(&mut changes).await), format!("/app/a={turn}"));
            assert_eq!(deleted(next(&mut changes).await), format!("/app={turn}"));
        }
        assert!(next(&mut changes).now_or_never().is_none());
        assert!(mirror.nodes().is_empty());
    });
}

#[test]
fn rcp_43_mirror_reports_when_it_is_synced_again() {
    check(SEEDS, async |world: World| {
        let (process, writer) = (world.process(), world.client());
        let client = process.client();
        let (mirror, mut changes) = Mirror::of_tree(&client, "/app").await.unwrap();
        while_away(&process, &client, async {
            assert!(!mirror.is_synced());
            writer.create("/app", "new").await.unwrap();
        })
        .await;
        assert_eq!(created(next(&mut changes).await), "/app=new");
        assert_eq!(next(&mut changes).await, MirrorChange::Synced);
        assert!(mirror.is_synced());
    });
}

#[test]
fn rcp_44_mirror_reads_again_if_it_missed_more_than_the_servers_remember() {
    check_with(SEEDS, &forgetful(), async |world: World| {
        let (process, writer) = (world.process(), world.client());
        let client = process.client();
        for path in ["/app", "/app/gone"] {
            writer.create(path, "").await.unwrap();
        }
        let (mirror, mut changes) = Mirror::of_tree(&client, "/app").await.unwrap();
        while_away(&process, &client, async {
            writer.delete("/app/gone").await.unwrap();
            for number in 0..50 {
                writer.create(format!("/app/{number}"), "").await.unwrap();
            }
        })
        .await;
        let mut count = 0;
        while next(&mut changes).await != MirrorChange::Synced {
            count += 1;
        }
        assert_eq!(count, 51, "all 51 changes must be reported before `Synced`");
        assert_eq!(contents(&*mirror.nodes()), read_tree(&writer, "/app").await);
    });
}

#[test]
fn mirror_ends_with_its_session_and_leaves_no_watch() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        for polls in 0..30 {
            let opened = dropped_after(&world, polls, Mirror::of_tree(&client, "/app")).await;
            if let Some(Ok((mirror, changes))) = opened {
                assert!(mirror.is_synced());
                drop(changes);
                assert!(mirror.is_synced());
            }
        }
        assert_nothing_left(&world, &client).await;

        let process = world.process();
        let (mirror, mut changes) = Mirror::of_tree(&process.client_with(options()), "/").await.unwrap();
        process.expire_session().await;
        process.reconnect();
        while changes.next().await.unwrap().is_ok() {}
        assert!(changes.next().await.is_none() && !mirror.is_synced());
        let ended = Mirror::of_tree(&client, "app").await.map(drop);
        assert_matches!(ended, Err(RecipeError::Path(_)));
        client.close().await.unwrap();
        let ended = Mirror::of_tree(&client, "/app").await.map(drop);
        assert_eq!(ended, Err(RecipeError::Client(ClientError::Closed)));
    });
}

#[test]
fn copy_has_nodes_without_data_and_more_data_than_fits_into_one_answer() {
    check(0..1, async |world: World| {
        let client = world.client();
        client.create("/app/none/empty", "").with_parents().await.unwrap();
        for number in 0..5 {
            client.put(format!("/app/{number}"), vec![number; 900 << 10]).await.unwrap();
        }
        let (mirror, _changes) = Mirror::of_tree(&client, "/app").await.unwrap();
        assert_eq!(mirror.nodes().len(), 8);
        for (path, node) in mirror.nodes().iter() {
            assert!(*node == client.get(path).await.unwrap(), "{path} differs");
        }
    });
}

#[test]
fn mirror_is_current_without_a_poll_and_its_stream_combines_the_changes() {
    check(FEW_SEEDS, async |world: World| {
        let client = world.client();
        for path in ["/m/changed", "/m/deleted"] {
            client.create(path, "").with_parents().await.unwrap();
        }
        let (polled_late, mut changes) = Mirror::of_children(&client, "/m").await.unwrap();
        let (without_stream, _) = Mirror::of_children(&client, "/m").await.unwrap();
        client.delete("/m/deleted").await.unwrap();
        for round in 0..50 {
            client.set("/m/changed", round.to_string()).await.unwrap();
        }
        world.sleep(Duration::from_secs(1)).await;
        for mirror in [&polled_late, &without_stream] {
            assert!(mirror.is_synced());
            assert_eq!(Vec::from_iter(mirror.nodes().keys().map(ZnodePath::as_str)), ["/m", "/m/changed"]);
        }
        assert_matches!(next(&mut changes).await, MirrorChange::Deleted(path, _) if path.name() == "deleted");
        assert_matches!(next(&mut changes).await, MirrorChange::Changed(_, node) if node.bytes() == "49");
        assert!(changes.next().now_or_never().is_none());
        client.close().await.unwrap();
        assert_eq!(changes.next().await, Some(Err(ClientError::Closed.into())));
        assert!(changes.next().await.is_none() && !without_stream.is_synced());
    });
}

#[test]
fn stream_reports_a_node_that_came_and_went_between_two_polls_up_to_a_limit() {
    check(0..1, async |world: World| {
        let client = world.client();
        let (_, mut changes) = Mirror::of_tree(&client, "/").await.unwrap();
        for round in 0..700 {
            client.create(format!("/{round}"), "").await.unwrap();
            world.sleep(Duration::from_millis(20)).await;
            client.delete(format!("/{round}")).await.unwrap();
        }
        world.sleep(Duration::from_secs(1)).await;
        let reported = Vec::from_iter(std::iter::from_fn(|| changes.next().now_or_never()?));
        assert!((900..1_010).contains(&reported.len()), "{}", reported.len());
        assert_matches!(
            reported[..],
            [Ok(MirrorChange::Created(..)), Ok(MirrorChange::Deleted(..)), .., Ok(MirrorChange::Synced)]
        );
    });
}

#[test]
fn view_without_a_connection_has_the_changes_since_its_last_use() {
    check(FEW_SEEDS, async |world: World| {
        let (process, group) = (world.process(), Group::new(&world.client(), "/group").unwrap());
        let (client, leaving) = (process.client(), group.join(&"leaving").await.unwrap());
        let _staying = group.join(&"staying").await.unwrap();
        let mut members = Group::new(&client, "/group").unwrap().members();
        assert_eq!(members.current().await.unwrap().len(), 2);

        let _newcomer = group.join(&"newcomer").await.unwrap();
        leaving.release().await.unwrap();
        world.sleep(Duration::from_millis(200)).await;
        while_away(&process, &client, async {
            let listed =
                members.current().await.unwrap().iter().map(|member| member.json::<String>().unwrap());
            assert_eq!(listed.collect::<Vec<_>>(), ["staying", "newcomer"]);
        })
        .await;
    });
}

#[test]
fn wait_for_returns_once_the_copy_has_the_write() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        client.create("/app/a", "").with_parents().await.unwrap();
        let (children, _) = Mirror::of_children(&client, "/app").await.unwrap();
        let (node, _) = Mirror::of_node(&client, "/app/a").await.unwrap();
        for (writer, value) in [(&client, "own"), (&other, "other")] {
            for mirror in [&children, &node] {
                writer.put("/app/a", value).await.unwrap();
                mirror.wait_for(writer.last_seen()).await.unwrap();
                assert_eq!(mirror.get("/app/a").unwrap().bytes(), value);
                writer.delete("/app/a").await.unwrap();
                mirror.wait_for(writer.last_seen()).await.unwrap();
                assert_eq!(mirror.get("/app/a"), None);
            }
        }
    });
}

#[test]
fn wait_for_a_write_that_the_copy_cannot_show_returns() {
    check(SEEDS, async |world: World| {
        let (process, writer) = (world.process(), world.client());
        let client = process.client_with(options());
        let (mirror, _) = Mirror::of_children(&client, "/app").await.unwrap();
        for path in ["/elsewhere", "/app/too/deep"] {
            writer.create(path, "").with_parents().await.unwrap();
            mirror.wait_for(writer.last_seen()).await.unwrap();
        }
        let future = mirror.wait_for(Zxid::from_u64(u64::MAX)).await;
        assert_eq!(future, Err(ClientError::from(ErrorCode::BadArguments).into()));

        client.put("/elsewhere", "").await.unwrap();
        process.cut_off();
        let expiry = async {
            process.expire_session().await;
            process.reconnect();
        };
        let (waited, ()) = futures::join!(mirror.wait_for(client.last_seen()), expiry);
        assert_eq!(waited, Err(ClientError::SessionExpired.into()));
        assert_eq!(mirror.wait_for(client.last_seen()).await, waited);
    });
}
