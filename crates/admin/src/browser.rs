use std::cmp::Reverse;
use std::time::Duration;

use hashbrown::HashMap;
use parking_lot::Mutex;
use quorate::client::{Client, ClientError, ClientOptions};
use quorate::node::{Node, NodeStopped};
use quorate::recipes::{RecipeError, survey};
use quorate::types::{ErrorCode, Read, ReadResult, RequestPath, Time};
use serde_json::{Value, json};
use tokio::runtime::{self, Handle};
use tokio::time::timeout;

use crate::json;

/// How long reading a node may take.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the [`Browser`]'s session may be unused before it is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of children that are shown.
const MAX_CHILDREN: usize = 500;
/// How many children are compared by their sizes, and how many of the largest are shown.
const MAX_COMPARED: usize = 2_000;
const MAX_SUBTREES: usize = 10;
/// How many bytes of a node's data are shown if it is UTF-8 text. Binary data is cut after 1,024 bytes.
const MAX_DATA_LEN: usize = 16 << 10;

/// Reads the tree as an unauthenticated client, so it can show only world-readable nodes. It opens a session on demand,
/// for the admin page or for a backup, and closes the session when it is idle.
#[derive(Default)]
pub(crate) struct Browser {
    /// The client of each calling runtime, and when it was last used. A client stalls while its runtime is idle, so they share none.
    clients: Mutex<HashMap<runtime::Id, (Client, Time)>>,
}

/// Why a node cannot be shown.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BrowseError {
    /// The request was refused, for example because the node does not exist or is not world-readable.
    #[error("{0}")]
    Refused(ErrorCode),
    /// The server did not answer, for example because it has no quorum.
    #[error("{0}")]
    Unavailable(String),
}

impl From<NodeStopped> for BrowseError {
    fn from(error: NodeStopped) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl Browser {
    pub(crate) fn close(&self) {
        self.clients.lock().clear();
    }

    /// Closes the sessions that were not used for [`IDLE_TIMEOUT`].
    pub(crate) fn close_if_idle(&self, now: Time) {
        self.clients.lock().retain(|_, (_, last_used)| now.since(*last_used) <= IDLE_TIMEOUT);
    }

    /// Returns a node as JSON: stat, ACL, data, and up to [`MAX_CHILDREN`] names of children.
    pub(crate) async fn node(&self, node: &Node, path: &str) -> Result<Value, BrowseError> {
        self.read(node, |client| async move { read_node(&client, path).await }).await
    }

    /// Returns as JSON the holder and the waiters of the lock or leader election at `path`.
    pub(crate) async fn contenders(&self, node: &Node, path: &str) -> Result<Value, BrowseError> {
        let read = |client| async move {
            match survey(&client, path).await {
                Ok(found) if found.unreadable > 0 => Err(ErrorCode::NoAuth.into()),
                Ok(found) => Ok(json::contenders(&found.contenders)),
                Err(RecipeError::Client(error)) => Err(error),
                Err(_) => Err(ErrorCode::BadArguments.into()),
            }
        };
        self.read(node, read).await
    }

    /// Returns as JSON the children of `path` that have the most descendants.
    pub(crate) async fn largest(&self, node: &Node, path: &str) -> Result<Value, BrowseError> {
        self.read(node, |client| async move { read_largest(&client, path).await }).await
    }

    /// Waits until the server has applied everything that was acknowledged before this call.
    pub(crate) async fn sync(&self, node: &Node) -> Result<(), BrowseError> {
        self.read(node, |client| async move { client.sync().await.map(|_| Value::Null) }).await.map(drop)
    }

    async fn read<F: Future<Output = Result<Value, ClientError>>>(
        &self,
        node: &Node,
        read: impl FnOnce(Client) -> F,
    ) -> Result<Value, BrowseError> {
        match timeout(READ_TIMEOUT, read(self.client(node)?)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(ClientError::Refused(refusal))) if refusal.code != ErrorCode::SessionExpired => {
                Err(BrowseError::Refused(refusal.code))
            }
            Ok(Err(ClientError::TooLarge { code, .. })) => Err(BrowseError::Refused(code)),
            Ok(Err(error)) => {
                self.close();
                Err(BrowseError::Unavailable(error.to_string()))
            }
            Err(_) => Err(BrowseError::Unavailable(
                "the server did not answer in time; does it have a quorum?".to_owned(),
            )),
        }
    }

    fn client(&self, node: &Node) -> Result<Client, BrowseError> {
        let no_runtime = "cannot browse the tree, because there is no tokio runtime; serve this page inside the future that you pass to \
             `quorate::with_tokio`";
        let runtime = Handle::try_current().map_err(|_| BrowseError::Unavailable(no_runtime.to_owned()))?;
        let (mut clients, now) = (self.clients.lock(), node.clock().now().time);
        if let Some((client, last_used)) = clients.get_mut(&runtime.id()) {
            *last_used = now;
            return Ok(client.clone());
        }
        // The seed is only for the jitter of retries, which does not matter within a process.
        let (client, driver) = Client::new([node], node.clock(), ClientOptions::new([0; 32]))
            .map_err(|error| BrowseError::Unavailable(error.to_string()))?;
        runtime.spawn(driver);
        clients.insert(runtime.id(), (client.clone(), now));
        Ok(client)
    }
}

async fn read_node(client: &Client, path: &str) -> Result<Value, ClientError> {
    let path = RequestPath::from(path);
    let found = client.get(path.clone()).await?;
    let (acl, stat) = match client.acl(path.clone()).await {
        Ok((acl, stat)) => (Some(acl), stat),
        Err(error) if error.is(ErrorCode::NoAuth) => (None, found.stat),
        Err(error) => return Err(error),
    };
    let mut names = Vec::new();
    let mut pages = client.child_pages(path.clone(), MAX_CHILDREN as u32);
    while names.len() < MAX_CHILDREN {
        match pages.next().await {
            Some(name) => names.push(name?.into_string()),
            None => break,
        }
    }
    names.sort_unstable();
    Ok(json!({
        "path": path.as_str(),
        "stat": json::stat(&stat),
        "acl": acl.as_ref().map(json::acl),
        "data": found.data.as_deref().map(data),
        "children": names,
    }))
}

async fn read_largest(client: &Client, path: &str) -> Result<Value, ClientError> {
    let (mut pages, mut sizes, mut hidden) = (client.child_pages(path, MAX_CHILDREN as u32), Vec::new(), 0);
    while let Some(name) = pages.next().await.filter(|_| sizes.len() + hidden < MAX_COMPARED) {
        let child = format!("{}/{}", path.trim_end_matches('/'), name?);
        match client.read(Read::CountDescendants { path: child.as_str().into() }).await {
            Ok(ReadResult::Count(count)) => sizes.push((Reverse(count + 1), child)),
            Ok(_) => hidden += 1,
            Err(error) if error.is(ErrorCode::NoAuth) || error.is(ErrorCode::NoNode) => hidden += 1,
            Err(error) => return Err(error),
        }
    }
    let note = match (sizes.len() + hidden, hidden) {
        (MAX_COMPARED, _) => format!("Only {MAX_COMPARED} children were compared."),
        (_, 0) => String::new(),
        _ => format!("Children that are not public: {hidden}."),
    };
    sizes.sort_unstable();
    let rows =
        sizes.iter().take(MAX_SUBTREES).map(|(Reverse(nodes), path)| json!({"path": path, "nodes": nodes}));
    Ok(json!({"subtrees": rows.collect::<Vec<_>>(), "note": note}))
}

/// Returns data as text if it is UTF-8, and in hexadecimal otherwise. Long data is truncated.
fn data(bytes: &[u8]) -> Value {
    let shown = bytes.get(..MAX_DATA_LEN).unwrap_or(bytes);
    let cut = shown.len() < bytes.len();
    match std::str::from_utf8(shown) {
        Ok(text) => json!({"text": text, "cut": cut}),
        // The truncation may have split a UTF-8 character.
        Err(error) if cut && error.error_len().is_none() => {
            json!({"text": String::from_utf8_lossy(shown.get(..error.valid_up_to()).unwrap_or_default()), "cut": cut})
        }
        Err(_) => {
            let shown = shown.get(..1024).unwrap_or(shown);
            json!({"hex": hex::encode(shown), "cut": shown.len() < bytes.len()})
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_cut_between_characters_and_other_data_is_hexadecimal() {
        assert_eq!(data("grün".as_bytes()), json!({"text": "grün", "cut": false}));
        assert_eq!(data(&[0xff, 0x00, 0x10]), json!({"hex": "ff0010", "cut": false}));
        let long = "ü".repeat(MAX_DATA_LEN);
        let shown = data(format!("x{long}").as_bytes());
        assert_eq!(shown["cut"], true);
        let text = shown["text"].as_str().unwrap();
        assert!(
            text.starts_with('x') && text.ends_with('ü') && text.len() == MAX_DATA_LEN - 1,
            "{}",
            text.len()
        );
        assert_eq!(data(&vec![0xff; MAX_DATA_LEN * 2])["hex"].as_str().unwrap().len(), 2048);
    }
}
