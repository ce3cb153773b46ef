//! The node `/zookeeper/replicas`: what the steward must remember from one leader to the next. It is JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::TICK;
use crate::client::{Client, ClientError};
use crate::peer::REPLICAS;
use crate::types::{Acl, ClusterId, ErrorCode, ServerId, Zxid};

/// How many absent servers may return. The earliest is forgotten first, and then counts as removed.
const MAX_WELCOME: usize = 1_024;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Roster {
    /// The node of a restored backup belongs to another cluster, and is ignored.
    pub(super) cluster: ClusterId,
    pub(super) voters: usize,
    pub(super) next_id: ServerId,
    /// The servers that may become members: new ones, replaced ones and those that have left. Each has the version of the members
    /// at which it was entered. The entry precedes the removal, so it must stay while the members have that version.
    pub(super) welcome: BTreeMap<ServerId, Zxid>,
}

/// A roster as it was read.
pub(super) struct StoredRoster {
    pub(super) roster: Option<Roster>,
    /// `None` if the node does not exist.
    version: Option<i32>,
}

impl Roster {
    pub(super) async fn read(client: &Client, cluster: ClusterId) -> Result<StoredRoster, ClientError> {
        match client.get(REPLICAS).await {
            Err(error) if error.is(ErrorCode::NoNode) => Ok(StoredRoster { roster: None, version: None }),
            Err(error) => Err(error),
            Ok(node) => {
                let roster = serde_json::from_slice(&node.bytes())
                    .ok()
                    .filter(|roster: &Self| roster.cluster == cluster);
                Ok(StoredRoster { roster, version: Some(node.stat.version) })
            }
        }
    }

    /// Replaces the roster, unless it has changed since it was `read`.
    pub(super) async fn write(&self, client: &Client, read: &StoredRoster) -> Result<(), ClientError> {
        // Numbers and maps with numbers as keys always have an encoding.
        let json = serde_json::to_vec(self).unwrap_or_default();
        match read.version {
            Some(version) => client.set(REPLICAS, json).version(version).await.map(drop),
            None => client.create(REPLICAS, json).acl(Acl::read_only()).await.map(drop),
        }
    }

    pub(super) async fn set_voters(
        client: &Client,
        cluster: ClusterId,
        voters: usize,
    ) -> Result<(), ClientError> {
        loop {
            let stored = Self::read(client, cluster).await?;
            // The first leader writes the roster soon.
            if let Some(roster) = stored.roster.clone() {
                match (Self { voters, ..roster }).write(client, &stored).await {
                    Err(error) if error.is(ErrorCode::BadVersion) || error.is(ErrorCode::Throttled) => {}
                    written => return written,
                }
            }
            sleep(TICK / 8).await;
        }
    }

    pub(super) fn welcome(&mut self, server: ServerId, version: Zxid) {
        self.welcome.insert(server, version);
        if self.welcome.len() > MAX_WELCOME {
            let earliest =
                self.welcome.iter().min_by_key(|(_, version)| **version).map(|(server, _)| *server);
            self.welcome.retain(|server, _| Some(*server) != earliest);
        }
    }
}
