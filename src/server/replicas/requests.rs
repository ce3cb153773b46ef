//! The reads and writes by which replicas keep their members. They go through an ordinary client.

use std::time::Duration;

use tokio::time::sleep;

use super::autopilot::{List, Rules, Stored, to_ensemble, to_list};
use crate::client::{Client, ClientError, ClientOptions};
use crate::node::Node;
use crate::peer::{CONFIG, Ensemble, MemberChange, REPLICAS};
use crate::server::{local_options, start_client};
use crate::types::{Acl, ClusterId, ErrorCode, Identity, Zxid};

/// The time before `set_voters` tries again.
const RETRY: Duration = Duration::from_millis(25);

/// Starts a client that may change the members and the rules.
pub(super) fn privileged_client(node: &Node) -> Result<Client, ClientError> {
    start_client(node, ClientOptions { identities: vec![Identity::new("super", "")], ..local_options() })
}

/// Reads the members and the rules. Returns `None` if the members have changed meanwhile, or are not stored yet.
pub(super) async fn read(client: &Client, cluster: ClusterId) -> Result<Option<Stored>, ClientError> {
    let config = client.get(CONFIG).await?;
    let (rules, rules_version) = read_rules(client, cluster).await?;
    let version = config.stat.mzxid;
    let is_unchanged = client.get(CONFIG).await?.stat.mzxid == version;
    let members = if is_unchanged {
        Ensemble::from_stored(&String::from_utf8_lossy(&config.bytes())).ok()
    } else {
        None
    };
    Ok(members.map(|members| Stored { members: to_list(&members), version, rules, rules_version }))
}

/// Replaces the rules if their node has this version, or creates the node.
pub(super) async fn write_rules(
    client: &Client,
    rules: &Rules,
    version: Option<i32>,
) -> Result<(), ClientError> {
    // Numbers and maps with numbers as keys always have an encoding.
    let json = serde_json::to_vec(rules).unwrap_or_default();
    match version {
        Some(version) => client.set(REPLICAS, json).version(version).await.map(drop),
        None => client.create(REPLICAS, json).acl(Acl::read_only()).await.map(drop),
    }
}

pub(super) async fn change_members(
    client: &Client,
    members: &List,
    version: Zxid,
) -> Result<(), ClientError> {
    let change = MemberChange { expected: Some(version), ..MemberChange::replace_all(to_ensemble(members)) };
    let members = client.change_members(change).await?;
    tracing::info!(members = members.to_string(), "the ensemble's membership changed");
    Ok(())
}

pub(super) async fn set_voters(
    client: &Client,
    cluster: ClusterId,
    voters: usize,
) -> Result<(), ClientError> {
    loop {
        // The first leader writes the rules soon.
        if let (Some(rules), version) = read_rules(client, cluster).await? {
            match write_rules(client, &rules.with_voters(voters), version).await {
                Err(error) if error.is(ErrorCode::BadVersion) || error.is(ErrorCode::Throttled) => {}
                written => return written,
            }
        }
        sleep(RETRY).await;
    }
}

/// Returns the rules of `cluster`, and the version of their node.
async fn read_rules(
    client: &Client,
    cluster: ClusterId,
) -> Result<(Option<Rules>, Option<i32>), ClientError> {
    match client.get(REPLICAS).await {
        Err(error) if error.is(ErrorCode::NoNode) => Ok((None, None)),
        Err(error) => Err(error),
        Ok(node) => {
            let rules =
                serde_json::from_slice(&node.bytes()).ok().filter(|rules: &Rules| rules.cluster == cluster);
            Ok((rules, Some(node.stat.version)))
        }
    }
}
