//! The nodes that a turn needs, and the check of what it leaves behind.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate::machine::{Context, Machine};
use quorate::recipes::{Counter, Queue, Registry};
use quorate::{Client, ExpectedVersion};
use serde::{Deserialize, Serialize};

use crate::messages::{Feature, Load};

pub const MACHINE: &str = "map";
pub const SERVICE: &str = "mail";

/// The data of a node whose size does not vary.
pub const SMALL: [u8; 100] = [b'x'; 100];

const IN_FLIGHT: usize = 200;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Map(BTreeMap<u16, String>);

impl Machine for Map {
    type Command = (u16, String);
    type Reply = ();
    type Query = u16;
    type Answer = Option<String>;

    fn apply(&mut self, (key, value): (u16, String), _: &Context) {
        self.0.insert(key, value);
    }

    fn query(&self, key: u16) -> Option<String> {
        self.0.get(&key).cloned()
    }
}

/// Creates the recipe's node `shared`, and the nodes that the feature lists below it.
pub async fn prepare(client: &Client, load: &Load) -> Result<()> {
    let shared = &format!("{}/shared", load.path);
    client.create(&load.path, "").await?;
    let add = async |number: u32| {
        match load.feature {
            Feature::Consumer => Queue::new(client, shared)?.put(SMALL).await?,
            Feature::Registry => {
                let instance =
                    Registry::new(client, shared)?.instance(SERVICE, number.to_string(), "10.0.0.1");
                client.create(format!("{shared}/{SERVICE}/{number}"), instance.json()).with_parents().await?;
            }
            _ => drop(client.create(format!("{shared}/{number}"), SMALL).with_parents().await?),
        }
        anyhow::Ok(())
    };
    if matches!(
        load.feature,
        Feature::Children
            | Feature::Entries
            | Feature::OpenMirror
            | Feature::FollowMirror
            | Feature::Consumer
            | Feature::Group
            | Feature::Registry
    ) {
        add(0).await?;
        stream::iter(1..load.size).map(add).buffer_unordered(IN_FLIGHT).try_collect::<()>().await?;
    }
    Ok(())
}

pub async fn finish(client: &Client, load: &Load, calls: u64) -> Result<()> {
    let shared = format!("{}/shared", load.path);
    client.sync().await?;
    let (found, expected) = match load.feature {
        Feature::Counter => (u64::try_from(Counter::new(client, &shared)?.get().await?)?, calls),
        Feature::SharedValue => (u64::try_from(client.get(&shared).await?.stat.version)? + 1, calls),
        Feature::Put | Feature::BoundedPut => (Queue::new(client, &shared)?.len().await? as u64, calls),
        Feature::Consumer => (Queue::new(client, &shared)?.len().await? as u64, load.size.into()),
        _ => (calls, calls),
    };
    ensure!(found == expected, "the tree shows {found}, but should show {expected}");
    // One transaction cannot delete that many nodes.
    let large_parents = match load.feature {
        Feature::Put | Feature::BoundedPut => vec![format!("{shared}/entries")],
        Feature::OpenMirror | Feature::FollowMirror => vec![shared],
        Feature::MirrorBurst => {
            (0..load.callers).map(|number| format!("{}/own-{number}", load.path)).collect()
        }
        _ => Vec::new(),
    };
    for parent in large_parents {
        let delete = |names: Vec<_>| {
            let paths = names.into_iter().map(|name| format!("{parent}/{name}"));
            paths.fold(client.multi(), |multi, path| multi.delete(path, ExpectedVersion::Any)).into_future()
        };
        let names = client.child_pages(&parent, 1_000).try_chunks(1_000).map_err(|error| error.1);
        names.and_then(delete).map_ok(drop).try_collect::<()>().await?;
    }
    client.delete_tree(&load.path).await?;
    Ok(())
}
