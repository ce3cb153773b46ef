//! Writers and a watcher that record what the service tells them. They run in the simulator, and against real processes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_control_plane::plane_client::PlaneClient;
use quorate_control_plane::{Cursor, Deployment, Page};
use tokio::time::{sleep, timeout};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

#[derive(Default)]
pub struct Ledger {
    pub is_paused: bool,
    /// By revision: each acknowledged change, with the revision that it has replaced.
    pub acknowledged: BTreeMap<String, (Deployment, String)>,
    /// The images of the changes whose status says that they were not executed.
    pub rejected: BTreeSet<String>,
    /// By revision: each change that the watcher has received.
    pub watched: BTreeMap<String, Deployment>,
    /// The index of the watcher's replica.
    pub watching: usize,
    /// How often the watcher was told of a gap.
    pub gaps: u64,
}

impl Ledger {
    /// Returns the number of acknowledged changes that the watcher has not received.
    pub fn missed(&self) -> usize {
        self.acknowledged
            .iter()
            .filter(|(revision, (change, _))| self.watched.get(*revision) != Some(change))
            .count()
    }
}

/// Returns an endpoint whose calls fail soon after its replica has stopped responding.
pub fn endpoint(address: &str) -> Endpoint {
    let (endpoint, limit) = (Endpoint::new(format!("http://{address}")).unwrap(), Duration::from_secs(3));
    endpoint.connect_timeout(limit).http2_keep_alive_interval(limit).keep_alive_timeout(limit)
}

#[derive(Clone)]
pub struct Caller {
    pub replicas: Vec<Channel>,
    pub ledger: Arc<Mutex<Ledger>>,
}

impl Caller {
    fn any(&self) -> PlaneClient<Channel> {
        PlaneClient::new(self.replicas[rand::random_range(0..self.replicas.len())].clone())
    }

    /// Keeps changing deployments, and panics if a list misses an acknowledged change.
    pub async fn write(self, interval: Duration) {
        loop {
            if !self.ledger.lock().is_paused {
                // A slow call continues beside the next one.
                _ = timeout(Duration::from_secs(1), tokio::spawn(self.clone().change_one())).await.inspect(
                    |ended| {
                        assert!(ended.is_ok(), "a check has failed");
                    },
                );
            }
            sleep(interval).await;
        }
    }

    /// Lists the deployments at one replica, and changes one at another.
    async fn change_one(self) -> tonic::Result<()> {
        let known = self.ledger.lock().acknowledged.keys().next_back().cloned().unwrap_or_default();
        let listing = self.any().list(Page::default()).await?.into_inner();
        assert!(listing.revision >= known, "a list at {} misses the change {known}", listing.revision);
        // Writers collide on a few names, on the first page. The others change only once, so no later change repairs what is lost.
        let (prefix, names) = if rand::random() { ("a", 3) } else { ("b", u32::MAX) };
        let name = format!("{prefix}-{}", rand::random_range(0..names));
        let old = listing.deployments.into_iter().find(|old| old.name == name).unwrap_or_default();
        let image =
            if rand::random_ratio(1, 5) { String::new() } else { format!("image-{}", rand::random::<u32>()) };
        let wanted = Deployment { name, image, ..old.clone() };
        if self.ledger.lock().is_paused {
            return Ok(());
        }
        let new = self.any().put(wanted.clone()).await;
        if new.as_ref().is_err_and(|status| status.code() == Code::Aborted) && !wanted.image.is_empty() {
            self.ledger.lock().rejected.insert(wanted.image.clone());
        }
        let new = new?.into_inner();
        assert_eq!((&new.name, &new.image), (&wanted.name, &wanted.image));
        self.ledger.lock().acknowledged.insert(new.revision.clone(), (new, old.revision));
        Ok(())
    }

    /// Keeps following the changes, and panics if they are out of order.
    pub async fn watch(self) {
        let mut revision = String::new();
        for index in (0..self.replicas.len()).cycle() {
            self.ledger.lock().watching = index;
            let mut replica = PlaneClient::new(self.replicas[index].clone());
            let following = async {
                let mut changes = replica.watch(Cursor { revision: revision.clone() }).await?.into_inner();
                while let Some(change) = changes.message().await? {
                    assert!(change.revision > revision, "the change {} follows {revision}", change.revision);
                    revision.clone_from(&change.revision);
                    self.ledger.lock().watched.insert(revision.clone(), change);
                }
                Ok::<_, tonic::Status>(())
            };
            if following.await.is_err_and(|status| status.code() == Code::OutOfRange)
                && let Ok(listing) = replica.list(Page::default()).await
            {
                revision = listing.into_inner().revision;
                self.ledger.lock().gaps += 1;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}
