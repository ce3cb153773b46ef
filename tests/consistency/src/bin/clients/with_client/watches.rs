use zookeeper_client::{AddWatchMode, Client, EventType, OneshotWatcher, PersistentWatcher};

use super::{connect, persistent as node};
use crate::ensemble::Ensemble;
use crate::outcome::{Outcome, same, within};

pub async fn one_shot(ensemble: &Ensemble) -> Outcome {
    let one = connect(&ensemble.host(0)).await?;
    let other = connect(&ensemble.host(2)).await?;
    one.mkdir("/client/watched", &node()).await?;
    other.sync("/").await?;

    let (none, created) = other.check_and_watch_stat("/client/watched/a").await?;
    same!(none, None, "the Stat of a node that does not exist yet");
    let (_, children) = other.list_and_watch_children("/client/watched").await?;
    let (stat, _) = one.create("/client/watched/a", b"0", &node()).await?;
    event(created, EventType::NodeCreated, "/client/watched/a", stat.czxid).await?;
    event(children, EventType::NodeChildrenChanged, "/client/watched", stat.czxid).await?;

    // After a watch has reported a change, the client reads the new state or a later one.
    for n in 1..=3_u8 {
        let (_, _, data) = other.get_and_watch_data("/client/watched/a").await?;
        let (_, exists) = other.check_and_watch_stat("/client/watched/a").await?;
        let stat = one.set_data("/client/watched/a", &[n], None).await?;
        event(data, EventType::NodeDataChanged, "/client/watched/a", stat.mzxid).await?;
        event(exists, EventType::NodeDataChanged, "/client/watched/a", stat.mzxid).await?;
        same!(other.get_data("/client/watched/a").await?, (vec![n], stat), "the data after the event");
    }

    let (_, _, data) = other.get_and_watch_data("/client/watched/a").await?;
    let (_, _, own) = other.get_and_watch_children("/client/watched/a").await?;
    let (_, _, children) = other.get_and_watch_children("/client/watched").await?;
    one.delete("/client/watched/a", None).await?;
    let gone = one.check_stat("/client/watched").await?.ok_or("the parent is gone")?.pzxid;
    event(data, EventType::NodeDeleted, "/client/watched/a", gone).await?;
    event(own, EventType::NodeDeleted, "/client/watched/a", gone).await?;
    event(children, EventType::NodeChildrenChanged, "/client/watched", gone).await?;

    // When the client drops a watch, the server removes it too.
    let (_, _, given_up) = other.get_and_watch_data("/client/watched").await?;
    drop(given_up);
    ensemble.no_watch_is_left().await
}

pub async fn persistent(ensemble: &Ensemble) -> Outcome {
    let one = connect(&ensemble.host(1)).await?;
    let other = connect(&ensemble.host(0)).await?;
    one.mkdir("/client/lasting/deep", &node()).await?;
    other.sync("/").await?;
    let mut node_watch = other.watch("/client/lasting", AddWatchMode::Persistent).await?;
    let mut tree_watch = other.watch("/client/lasting/deep", AddWatchMode::PersistentRecursive).await?;

    let deep = changes(&one, "/client/lasting/deep").await?;
    let top = changes(&one, "/client/lasting").await?;
    one.delete("/client/lasting/deep", None).await?;
    one.delete("/client/lasting", None).await?;
    one.create("/client/lasting", b"", &node()).await?;

    use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};
    let [data, child, grandchild] = ["", "/c", "/c/d"].map(|tail| format!("/client/lasting/deep{tail}"));
    let wanted = [
        (NodeDataChanged, &data),
        (NodeCreated, &child),
        (NodeDataChanged, &child),
        (NodeCreated, &grandchild),
        (NodeDeleted, &grandchild),
        (NodeDeleted, &child),
        (NodeDeleted, &data),
    ];
    let got = events(&mut tree_watch, wanted.len()).await?;
    same!(
        got,
        wanted.map(|(kind, path)| (kind, path.clone())),
        "the events of a recursive watch ({deep} changes)"
    );

    // A persistent watch reports when a child is created or deleted, but no changes to the children themselves.
    let wanted = [
        NodeDataChanged,
        NodeChildrenChanged,
        NodeChildrenChanged,
        NodeChildrenChanged,
        NodeDeleted,
        NodeCreated,
    ];
    let got = events(&mut node_watch, wanted.len()).await?;
    same!(
        got,
        wanted.map(|kind| (kind, "/client/lasting".to_owned())),
        "the events of a persistent watch ({top} changes)"
    );
    drop((node_watch, tree_watch));
    ensemble.no_watch_is_left().await
}

/// Changes a node, a child and a grandchild. Returns the number of changes.
async fn changes(client: &Client, path: &str) -> Outcome<usize> {
    let child = format!("{path}/c");
    let grandchild = format!("{path}/c/d");
    client.set_data(path, b"1", None).await?;
    client.create(&child, b"", &node()).await?;
    client.set_data(&child, b"1", None).await?;
    client.create(&grandchild, b"", &node()).await?;
    client.delete(&grandchild, None).await?;
    client.delete(&child, None).await?;
    Ok(6)
}

async fn event(watcher: OneshotWatcher, kind: EventType, path: &str, zxid: i64) -> Outcome {
    let event = within("a watch fires", watcher.changed()).await?;
    same!((event.event_type, event.path.as_str(), event.zxid), (kind, path, zxid), "the watch event");
    Ok(())
}

async fn events(watcher: &mut PersistentWatcher, count: usize) -> Outcome<Vec<(EventType, String)>> {
    let mut events = Vec::new();
    while events.len() < count {
        let event = within("a watch fires", watcher.changed()).await?;
        events.push((event.event_type, event.path));
    }
    Ok(events)
}
