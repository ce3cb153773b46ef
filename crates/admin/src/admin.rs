use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use parking_lot::Mutex;
use quorate::node::{Monitor, Node, NodeConnector, NodeStopped};
use quorate::peer::{Detail, Input, Output, Status};
use quorate::{Now, Time};

use crate::audience::Audience;
use crate::facts::Facts;
use crate::members::Arrivals;
use crate::observe::{Counters, History};
use crate::problems::public_texts;
use crate::work::replicas::Answers;
use crate::{metrics, work};

/// The time between two samples of the history.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// A server that does not report its status within this time fails the health checks.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Observes one server, and answers HTTP requests about it. It does not keep the server running. Cheap to clone.
///
/// Create it before the server, so that health checks are answered while the server waits for the other replicas.
///
/// It shows no nodes, so you can mount it on a public port. [`showing_nodes`](Self::showing_nodes) returns a clone for operators.
#[derive(Clone, Default)]
pub struct AdminService {
    pub(crate) observed: Arc<Observed>,
    /// Who may be among its callers.
    pub(crate) audience: Audience,
}

#[derive(Default)]
pub(crate) struct Observed {
    /// The server, and when it was started.
    server: Mutex<Option<(NodeConnector, Time)>>,
    counters: Arc<Counters>,
    pub(crate) history: History,
    next_sample: Mutex<Time>,
    arrivals: Arrivals,
    pub(crate) answers: Answers,
}

/// The result of a health check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Health {
    Starting,
    Silent,
    /// The server runs, but is not ready for this reason.
    NotReady(String),
    Ready,
}

impl AdminService {
    /// Creates it, without a server.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a clone that also shows the tree, the sessions, the watches, and the jobs, shards and queues with their items.
    ///
    /// **Mount it behind your own authentication.** Its callers can read every node that no ACL protects, although they do not have
    /// the server's `secret`.
    #[must_use]
    pub fn showing_nodes(&self) -> Self {
        Self { observed: Arc::clone(&self.observed), audience: Audience::Operators }
    }

    /// Returns the monitor that connects it to a server. Pass that to `ServerBuilder::monitor` or [`Node::start_monitored`].
    /// After a restart in the same process, pass it again; the counters continue.
    #[must_use]
    pub fn monitor(&self) -> Arc<dyn Monitor> {
        Arc::clone(&self.observed) as _
    }

    /// Returns whether the server [is ready](Node::is_ready), like `/health/ready`.
    pub async fn is_ready(&self) -> bool {
        self.health().await == Health::Ready
    }

    /// Returns the text of `/metrics`, for a host that adds it to its own. While a replica waits for the others, the only
    /// metric is `serving`.
    ///
    /// # Errors
    ///
    /// Returns an error if the server has stopped.
    pub async fn metrics(&self) -> Result<String, NodeStopped> {
        if self.is_starting() {
            return Ok(metrics::text(&[metrics::serving(false)]));
        }
        let facts = self.facts(Detail::Counts).await?;
        let mut all = metrics::collect(&facts);
        let (node, _) = self.server()?;
        all.extend(metrics::shard_metrics(&node));
        all.extend(work::metrics::collect(&node, &facts).await?);
        let free = quorate::hooks::free_bytes(&node).await;
        all.extend(free.map(|free| {
            metrics::gauge("free_disk_bytes", "Free bytes on the disk of the data", free as f64)
        }));
        all.extend(facts.resources.disk_size.map(|size| {
            metrics::gauge("total_disk_bytes", "Size in bytes of the disk of the data", size as f64)
        }));
        all.push(metrics::gauge(
            "num_alive_connections",
            "Connections from clients",
            facts.status.clients as f64,
        ));
        all.push(metrics::counter(
            "connection_rejected",
            "Connections rejected because of a connection limit",
            facts.resources.rejected_connections,
        ));
        Ok(metrics::text(&all))
    }

    /// Returns the counters of the server.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.observed.counters
    }

    /// Returns the samples of the last ten minutes.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.observed.history
    }

    /// Observes a running node whose monitor is `counters`. The caller [samples](Self::sample) it.
    #[doc(hidden)]
    #[must_use]
    pub fn of(node: &Node, counters: Arc<Counters>) -> Self {
        let observed = Observed { counters, ..Observed::default() };
        observed.attach(node.connector());
        Self { observed: Arc::new(observed), audience: Audience::Anyone }
    }

    #[doc(hidden)]
    pub fn sample(&self, now: Now, status: &Status) {
        self.observed.sample(now, status);
    }

    #[doc(hidden)]
    pub async fn facts(&self, detail: Detail) -> Result<Facts, NodeStopped> {
        let (node, started) = self.server()?;
        let status = node.status().await?;
        let inspection = node.inspect(detail).await?;
        let problems = node.problems().await?;
        let machines = node.machines().await?;
        let presence = quorate::hooks::presence(&node).await?;
        let now = node.clock().now();
        Ok(Facts {
            now,
            up: now.time.since(started),
            members: self.observed.arrivals.judge(now.time, &status, &presence),
            public_problems: public_texts(&node, &problems, self.audience).await?,
            status,
            problems,
            not_serving: quorate::hooks::why_not_serving(&node).await,
            resources: quorate::hooks::resources(&node).await,
            machines,
            inspection,
            totals: self.observed.counters.totals(),
        })
    }

    pub(crate) async fn health(&self) -> Health {
        if self.is_starting() {
            return Health::Starting;
        }
        let Ok((node, _)) = self.server() else { return Health::Silent };
        let late = node.clock().sleep_until(node.clock().now().time + STATUS_TIMEOUT);
        let ask = async {
            if let Some((_, reason)) = quorate::hooks::why_not_serving(&node).await {
                return Ok(Health::NotReady(reason));
            }
            Ok::<_, NodeStopped>(if node.is_ready().await? {
                Health::Ready
            } else {
                let of_service = quorate::hooks::why_unready(&node);
                Health::NotReady(
                    of_service
                        .unwrap_or(
                            "this replica is not ready yet; after startup it waits until it is a voter or all voters are serving",
                        )
                        .to_owned(),
                )
            })
        };
        match select(pin!(ask), late).await {
            Either::Left((Ok(health), _)) => health,
            _ => Health::Silent,
        }
    }

    /// Returns whether no server has been started yet.
    pub(crate) fn is_starting(&self) -> bool {
        self.observed.server.lock().is_none()
    }

    pub(crate) fn server(&self) -> Result<(Node, Time), NodeStopped> {
        self.observed
            .server
            .lock()
            .as_ref()
            .and_then(|(node, started)| Some((node.upgrade()?, *started)))
            .ok_or(NodeStopped)
    }
}

impl fmt::Debug for AdminService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdminService").finish_non_exhaustive()
    }
}

impl Observed {
    fn sample(&self, now: Now, status: &Status) {
        self.history.record(now, self.counters.totals(), status);
        self.arrivals.record(now.time, status);
    }
}

impl Monitor for Observed {
    fn attach(&self, node: NodeConnector) {
        let started = node.upgrade().map_or(Time::ZERO, |node| node.clock().now().time);
        *self.server.lock() = Some((node, started));
        *self.next_sample.lock() = started;
        self.arrivals.forget();
        self.answers.forget();
    }

    fn input(&self, now: Now, input: &Input) {
        self.counters.input(now, input);
    }

    fn output(&self, now: Now, output: &Output) {
        self.counters.output(now, output);
    }

    fn turn(&self, now: Now, status: &Status) {
        self.counters.turn(now, status);
        let mut next = self.next_sample.lock();
        if now.time >= *next {
            *next = now.time + SAMPLE_INTERVAL;
            self.sample(now, status);
        }
    }
}
