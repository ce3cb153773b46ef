use std::panic::catch_unwind;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::client::{Client, NodeData, SessionState};
use crate::machine::panic_message;
use crate::peer::EnsembleProblem;
use crate::types::{ZnodePath, Zxid};

use super::RecipeError;

/// The node of a configuration, and what the client's server learns about it.
pub(super) struct Source {
    pub(super) client: Client,
    pub(super) path: ZnodePath,
    /// The version that was decoded last.
    pub(super) modified: Option<Zxid>,
    last_good: Option<Bytes>,
    /// What the server reports while the node has no valid data.
    problem: Option<Arc<EnsembleProblem>>,
}

impl Source {
    pub(super) fn new(client: &Client, path: ZnodePath) -> Self {
        let last_good = client.expired_configs().lock().get(&path).cloned();
        Self { client: client.clone(), path, modified: None, last_good, problem: None }
    }

    /// Decodes the node's new data. Both the argument and the result are `None` if the node does not exist.
    pub(super) fn update<T: DeserializeOwned>(
        &mut self,
        node: Option<NodeData>,
    ) -> Option<Result<T, RecipeError>> {
        self.modified = node.as_ref().map(|node| node.stat.mzxid);
        let data = node.as_ref().map(NodeData::bytes);
        let value = data.as_deref().map(decode::<T>);
        if let (Some(NodeData { stat, .. }), Some(Ok(_))) = (&node, &value) {
            tracing::info!(path = self.path.as_str(), version = stat.version, zxid = %stat.mzxid, "loaded a version of the configuration");
        }
        let path = self.path.to_string();
        let problem = match &value {
            Some(Ok(_)) => {
                self.last_good = data;
                self.client.expired_configs().lock().remove(&self.path);
                None
            }
            Some(Err(error)) => Some(EnsembleProblem::InvalidConfig { path, cause: error.clone() }),
            None if self.last_good.is_some() => Some(EnsembleProblem::DeletedConfig { path }),
            None => None,
        };
        self.problem =
            problem.zip(self.client.host_state()).map(|(problem, server)| server.add_problem(problem));
        Some(value?.map_err(|error| RecipeError::undecodable(&self.path, error)))
    }

    /// Leaves the last good data to the next session, if this one has expired. Otherwise the process is done with that data.
    pub(super) fn end(&mut self) {
        let Some(data) = self.last_good.take() else { return };
        if self.client.state() == SessionState::Expired {
            self.client.expired_configs().lock().insert(self.path.clone(), data);
        } else {
            self.client.expired_configs().lock().remove(&self.path);
        }
    }

    pub(super) fn last_value<T: DeserializeOwned>(&self) -> Option<T> {
        decode(self.last_good.as_ref()?).ok()
    }
}

/// A panic of the application's `Deserialize` must not end the client's driver.
fn decode<T: DeserializeOwned>(data: &[u8]) -> Result<T, String> {
    catch_unwind(|| serde_json::from_slice(data).map_err(|error| error.to_string()))
        .unwrap_or_else(|panic| Err(format!("decoding it has panicked: {:?}", panic_message(&*panic))))
}
