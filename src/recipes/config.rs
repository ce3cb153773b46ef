use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::stream::Stream;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use crate::client::{Background, Client, NodeData};
use crate::node::HostState;
use crate::peer::EnsembleProblem;
use crate::types::ZnodePath;

use super::{Mirror, MirrorChange, MirrorChanges, RecipeError};

/// Configuration that is stored in a node as JSON, and decoded again whenever it changes. The value is cached, so
/// [`get`](Self::get) sends no request to the servers.
///
/// After [`follow`](Self::follow), the value keeps itself up to date. After [`open`](Self::open), [`ConfigChanges`] does
/// that, but only while you poll that stream. While the node does not exist, or its data cannot be decoded, the last valid value is kept.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{Config, RecipeError};
/// #[derive(serde::Deserialize)]
/// struct Limits {
///     connections: u32,
/// }
///
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let initial = Limits { connections: 100 };
/// let (limits, mut changes) = Config::open(&client, "/config/limits", initial).await?;
/// println!("{} connections", limits.get().connections);
/// while let Some(change) = changes.next().await {
///     match change {
///         Ok(limits) => println!("{} connections from now on", limits.connections),
///         Err(error) => println!("the limits stay as they are: {error}"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct Config<T> {
    current: Arc<Mutex<Arc<T>>>,
    _updating: Option<Arc<Background>>,
}

impl<T: DeserializeOwned> Config<T> {
    /// Reads the configuration at `path`. The value is `initial` until the node exists.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid, the data cannot be decoded, the client may not read it, or the session
    /// ends.
    pub async fn open(
        client: &Client,
        path: impl AsRef<str>,
        initial: T,
    ) -> Result<(Self, ConfigChanges<T>), RecipeError> {
        let (config, mut changes) = Self::open_or_initial(client, path, initial).await?;
        changes.first_error.take().map_or(Ok((config, changes)), Err)
    }

    /// Like [`open`](Self::open), but starts with `initial` if the data cannot be decoded. That error is then the first change.
    /// So a typo in the configuration does not keep a service from starting.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid, the client may not read the node, or the session ends.
    pub async fn open_or_initial(
        client: &Client,
        path: impl AsRef<str>,
        initial: T,
    ) -> Result<(Self, ConfigChanges<T>), RecipeError> {
        let path = ZnodePath::parse(path)?;
        let (mirror, changes) = Mirror::of_node(client, &path).await?;
        let (value, first_error) = match mirror.get(path.as_str()).map(|node| decode(&path, &node)) {
            Some(Ok(value)) => (value, None),
            other => (initial, other.and_then(Result::err)),
        };
        let current = Arc::new(Mutex::new(Arc::new(value)));
        let config = Self { current: Arc::clone(&current), _updating: None };
        let mut changes = ConfigChanges {
            current,
            changes,
            first_error: first_error.clone(),
            server: client.host_state(),
            problem: None,
        };
        changes.report(first_error.as_ref());
        Ok((config, changes))
    }

    /// Like [`open_or_initial`](Self::open_or_initial), but the value keeps itself up to date as long as the session lives.
    /// Data that cannot be decoded is logged as a warning. With a client of a `Server`, it is also a [problem](crate::Node::problems).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open_or_initial`](Self::open_or_initial).
    pub async fn follow(client: &Client, path: impl AsRef<str>, initial: T) -> Result<Self, RecipeError>
    where
        T: Send + Sync + 'static,
    {
        let (config, mut changes) = Self::open_or_initial(client, path, initial).await?;
        let updating = client.in_background(async move {
            while let Some(change) = changes.next().await {
                if let Err(error) = change {
                    tracing::warn!(%error, "the configuration keeps its value");
                }
            }
        });
        Ok(Self { _updating: Some(Arc::new(updating)), ..config })
    }
}

impl<T> Config<T> {
    /// Returns the last good value.
    #[must_use]
    pub fn get(&self) -> Arc<T> {
        Arc::clone(&self.current.lock())
    }
}

impl<T> Clone for Config<T> {
    fn clone(&self) -> Self {
        Self { current: Arc::clone(&self.current), _updating: self._updating.clone() }
    }
}

impl<T: fmt::Debug> fmt::Debug for Config<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Config").field(&self.get()).finish()
    }
}

/// A `Stream` of the new values of a [`Config`].
///
/// Data that cannot be decoded is reported as [`Undecodable`](RecipeError::Undecodable), and the stream continues. Any
/// other error is the last item, usually because the session has ended.
#[must_use = "the configuration is only updated while its changes are polled"]
pub struct ConfigChanges<T> {
    current: Arc<Mutex<Arc<T>>>,
    changes: MirrorChanges,
    /// Why the data could not be decoded at the start, until that is reported.
    first_error: Option<RecipeError>,
    /// The server of the client, and what it reports while the data cannot be decoded.
    server: Option<Arc<HostState>>,
    problem: Option<Arc<EnsembleProblem>>,
}

impl<T: DeserializeOwned> ConfigChanges<T> {
    /// Returns the next value, or `None` once an error has ended the stream. Dropping the future loses no change.
    pub async fn next(&mut self) -> Option<Result<Arc<T>, RecipeError>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn report(&mut self, error: Option<&RecipeError>) {
        self.problem = match (&self.server, error) {
            (Some(server), Some(RecipeError::Undecodable { path, reason })) => {
                Some(server.add_problem(EnsembleProblem::InvalidConfig {
                    path: path.to_string(),
                    cause: reason.clone(),
                }))
            }
            _ => None,
        };
    }
}

impl<T: DeserializeOwned> Stream for ConfigChanges<T> {
    type Item = Result<Arc<T>, RecipeError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(error) = self.first_error.take() {
            return Poll::Ready(Some(Err(error)));
        }
        loop {
            let (path, node) = match ready!(Pin::new(&mut self.changes).poll_next(context)) {
                Some(Ok(MirrorChange::Created(path, node) | MirrorChange::Changed(path, node))) => {
                    (path, node)
                }
                Some(Ok(MirrorChange::Deleted(..))) => {
                    self.report(None);
                    continue;
                }
                Some(Ok(MirrorChange::Synced)) => continue,
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            };
            let value = decode(&path, &node).map(Arc::new);
            self.report(value.as_ref().err());
            if let Ok(value) = &value {
                *self.current.lock() = Arc::clone(value);
            }
            return Poll::Ready(Some(value));
        }
    }
}

impl<T> fmt::Debug for ConfigChanges<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigChanges").finish_non_exhaustive()
    }
}

fn decode<T: DeserializeOwned>(path: &ZnodePath, node: &NodeData) -> Result<T, RecipeError> {
    serde_json::from_slice(&node.bytes()).map_err(|error| RecipeError::undecodable(path, error))
}
