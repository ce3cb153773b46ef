//! Collects the reports of all replicas.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture, Shared};
use parking_lot::Mutex;
use quorate::Time;
use quorate::hooks::{MemberWork, WorkReport, ask_for_work, own_work};
use quorate::node::Node;
use quorate::peer::Ensemble;

/// How long all visitors of the page share one round of questions.
const REUSE_TIME: Duration = Duration::from_secs(2);

type Round = Shared<BoxFuture<'static, Vec<MemberWork>>>;

/// The last round of questions to the other members, and when it began.
#[derive(Default)]
pub(crate) struct Answers(Mutex<Option<(Time, Round)>>);

#[derive(Default)]
pub(super) struct Replicas {
    /// The name and the report of this server, and of each member that has answered.
    pub(super) reports: Vec<(String, WorkReport)>,
    /// The names of the members that were asked, but have not answered.
    pub(super) unresponsive: Vec<String>,
}

impl Answers {
    pub(crate) fn forget(&self) {
        *self.0.lock() = None;
    }

    pub(super) async fn collect(&self, node: &Node, members: &Ensemble) -> Replicas {
        let mut replicas = Replicas::default();
        let mut own_name = members.address(node.server()).map(|line| line.quorum.to_string());
        for member in OptionFuture::from(self.round(node, members)).await.unwrap_or_default() {
            match member.report {
                Some(report) => replicas.reports.push((member.address, report)),
                None if member.server == node.server() => own_name = Some(member.address),
                None => replicas.unresponsive.push(member.address),
            }
        }
        let own_name = own_name.unwrap_or_else(|| format!("server {}", node.server()));
        replicas.reports.push((own_name, own_work(node)));
        replicas
    }

    fn round(&self, node: &Node, members: &Ensemble) -> Option<Round> {
        let now = node.clock().now().time;
        let mut last = self.0.lock();
        if last.as_ref().is_none_or(|(began, _)| now.since(*began) >= REUSE_TIME) {
            *last = Some((now, ask_for_work(node, members)?.shared()));
        }
        last.as_ref().map(|(_, round)| round.clone())
    }
}
