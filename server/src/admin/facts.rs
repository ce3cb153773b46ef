use std::time::Duration;

use quorate::Now;
use quorate::node::NodeStopped;
use quorate::peer::{Detail, EnsembleProblem, Role, Status};
use quorate_zookeeper::words::{ServerReport, Word};

use super::Admin;
use crate::observe::Totals;

/// The current state of a server, as the admin server shows it.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) now: Now,
    pub(super) up: Duration,
    pub(super) status: Status,
    pub(super) problems: Vec<EnsembleProblem>,
    /// The statistics of the client connections, and the result of `Node::inspect`.
    pub(super) report: ServerReport,
    pub(super) totals: Totals,
    pub(super) standalone: bool,
    /// Whether the list that the server was started with differs from the members.
    pub(super) members_differ: bool,
}

impl Facts {
    /// Collects the state without the lists of connections, sessions and watches.
    pub(super) async fn collect(admin: &Admin) -> Result<Self, NodeStopped> {
        Self::collect_detail(admin, Detail::Counts).await
    }

    /// Collects the state with the lists of connections, sessions and watches. Includes only the paths that every client is
    /// allowed to list.
    pub(super) async fn collect_with_lists(admin: &Admin) -> Result<Self, NodeStopped> {
        Self::collect_detail(admin, Detail::PublicLists).await
    }

    async fn collect_detail(admin: &Admin, detail: Detail) -> Result<Self, NodeStopped> {
        let status = admin.node.status().await?;
        let mut report = match &admin.service {
            Some(service) => {
                service.report(if detail == Detail::Counts { Word::Srvr } else { Word::Cons }).await
            }
            None => ServerReport::stopped(),
        };
        report.inspection = admin.node.inspect(detail).await?;
        let now = admin.clock.now();
        Ok(Self {
            now,
            up: now.time.since(admin.started.time),
            members_differ: status.members.differs_from(&admin.plan.node.peer.ensemble),
            status,
            problems: admin.node.problems().await?,
            report,
            totals: admin.counters.totals(),
            standalone: admin.cfg.standalone,
        })
    }

    /// Returns ZooKeeper's name for the server's current mode.
    pub(super) fn mode(&self) -> String {
        match self.status.role {
            _ if self.status.read_only => "read-only".to_owned(),
            _ if !self.status.serving => Role::Looking.to_string(),
            Role::Leading if self.standalone => "standalone".to_owned(),
            role => role.to_string(),
        }
    }
}
