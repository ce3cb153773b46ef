//! The jobs, shards and queues of a server's own clients, for the metrics and the admin page.
//!
//! This is only in memory, and influences neither the work nor the server's health. Who holds what is in the tree.

pub(crate) mod members;
pub(crate) mod report;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use self::members::AskMembers;
use self::report::{JobStatus, Omitted, QueueStatus, ShardsStatus, WorkReport};
use crate::types::{SessionId, ZnodePath};

/// The limits for the paths of each kind of work. They bound the labels of the metrics, and the size of a report.
const MAX_PATHS: usize = 100;
const MAX_PATH_LEN: usize = 256;

/// How many sessions are reported. The lists of all members must fit into one response.
const MAX_SESSIONS: usize = 128;

/// The status of the work at one path. A job or a set of shards is reported for as long as a clone of this exists.
pub(crate) type Tracked<T> = Arc<Mutex<T>>;

/// A client in the server's process.
pub(crate) trait OwnClient: Send + Sync {
    /// Returns its session, unless that has ended.
    fn live_session(&self) -> Option<SessionId>;
}

#[derive(Default)]
pub(crate) struct WorkRegistry {
    pub(crate) jobs: Table<JobStatus>,
    pub(crate) shards: Table<ShardsStatus>,
    pub(crate) queues: Table<QueueStatus>,
    /// Set if the servers have a secret. They answer questions only with that.
    pub(crate) ask_members: OnceLock<AskMembers>,
    clients: Mutex<Vec<Weak<dyn OwnClient>>>,
}

impl WorkRegistry {
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn add_client(&self, client: Weak<dyn OwnClient>) {
        let mut clients = self.clients.lock();
        if clients.len() == clients.capacity() {
            clients.retain(|client| client.strong_count() > 0);
        }
        clients.push(client);
    }

    pub(crate) fn sessions(&self) -> Vec<SessionId> {
        let clients = self.clients.lock().clone();
        clients.iter().filter_map(|client| client.upgrade()?.live_session()).take(MAX_SESSIONS).collect()
    }

    pub(crate) fn report(&self) -> WorkReport {
        WorkReport {
            sessions: self.sessions(),
            jobs: self.jobs.select(is_in_use),
            shards: self.shards.select(is_in_use),
            // A producer keeps no handle between its items.
            queues: self.queues.select(|_| true),
            omitted: Omitted {
                jobs: self.jobs.has_omitted(),
                shards: self.shards.has_omitted(),
                queues: self.queues.has_omitted(),
            },
            problems: 0,
        }
    }
}

/// The work of one kind. No path is ever removed, so paths that come and go cannot create ever more time series.
#[derive(Default)]
pub(crate) struct Table<T> {
    paths: Mutex<BTreeMap<ZnodePath, Tracked<T>>>,
    has_omitted: AtomicBool,
}

impl<T: Clone + Default> Table<T> {
    /// Returns the status for `path`, or `None` if that exceeds a limit.
    pub(crate) fn track(&self, path: &ZnodePath) -> Option<Tracked<T>> {
        let mut paths = self.paths.lock();
        if paths.contains_key(path) || (paths.len() < MAX_PATHS && path.as_str().len() <= MAX_PATH_LEN) {
            return Some(Arc::clone(paths.entry(path.clone()).or_default()));
        }
        drop(paths);
        if !self.has_omitted.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                path = path.as_str(),
                "this path is missing from the metrics and the admin page, because they are limited to {MAX_PATHS} paths of up to \
                 {MAX_PATH_LEN} bytes for each kind of work. The work itself is not affected"
            );
        }
        None
    }

    fn has_omitted(&self) -> bool {
        self.has_omitted.load(Ordering::Relaxed)
    }

    fn select(&self, is_selected: fn(&Tracked<T>) -> bool) -> BTreeMap<ZnodePath, T> {
        let paths = self.paths.lock();
        let selected = paths.iter().filter(|(_, status)| is_selected(status));
        selected.map(|(path, status)| (path.clone(), status.lock().clone())).collect()
    }
}

fn is_in_use<T>(status: &Tracked<T>) -> bool {
    Arc::strong_count(status) > 1
}
