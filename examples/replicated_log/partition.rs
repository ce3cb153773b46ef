//! All that quorate stores: who leads the log, and which brokers have every acknowledged record.

use std::collections::BTreeSet;

use quorate::Client;
use quorate::client::{NodeData, OneShotWatch};
use quorate::service::BoxError;
use serde::{Deserialize, Serialize};

/// The node with the `Partition`, as JSON.
pub const PARTITION: &str = "/partition";

/// The group of the running brokers.
pub const BROKERS: &str = "/brokers";

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Partition {
    /// Grows with each new leader. Only the controller changes it.
    pub epoch: u64,
    /// The brokers that must store a record before it is acknowledged. Only the leader changes it, and only these can lead.
    pub in_sync: BTreeSet<u64>,
    pub leader: Option<Leader>,
    /// The version of the node. Every write names it, so a leader of an old epoch can change nothing.
    #[serde(skip)]
    pub version: i32,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Leader {
    pub broker: Broker,
    /// When it joined the group. A broker that has restarted needs a new epoch, because it may have lost records that were not synced.
    pub joined: u64,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Broker {
    /// The id of its quorate server. A broker that has lost its directory gets a new one, and so is not in sync.
    pub id: u64,
    pub address: String,
}

impl Partition {
    pub async fn read(client: &Client) -> Result<Self, BoxError> {
        Self::decode(&client.get(PARTITION).await?)
    }

    /// Also returns a future that completes at the next change.
    pub async fn watch(client: &Client) -> Result<(Self, OneShotWatch), BoxError> {
        let watched = client.get(PARTITION).watch().await?;
        Ok((Self::decode(&watched.value)?, watched.watch))
    }

    pub fn encode(&self) -> Result<String, BoxError> {
        Ok(serde_json::to_string(self)?)
    }

    fn decode(node: &NodeData) -> Result<Self, BoxError> {
        Ok(Self { version: node.stat.version, ..serde_json::from_slice(&node.bytes())? })
    }
}
