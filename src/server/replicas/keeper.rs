//! Runs beside the server of a replica. It keeps the replica's report up to date, and calls the others while the server needs
//! something: a leader, a place in the list at its current address, or its removal.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;

use tokio::time::sleep;

use super::report::{Report, Standing, to_ensemble, to_list};
use super::search::{Board, Search};
use super::steward::Steward;
use super::{Settings, TICK, founding};
use crate::node::{NodeConnector, NodeStopped};
use crate::peer::Role;
use crate::server::ReplicaError;

pub(in crate::server) struct Keeper {
    settings: Settings,
    board: Arc<Board>,
    search: Search,
    has_warned_of_others: bool,
}

impl Keeper {
    pub(super) const fn new(settings: Settings, board: Arc<Board>, search: Search) -> Self {
        Self { settings, board, search, has_warned_of_others: false }
    }

    /// Returns only if the server must stop.
    pub(in crate::server) async fn run(mut self, node: NodeConnector) -> ReplicaError {
        let (settings, board) = (self.settings.clone(), Arc::clone(&self.board));
        let work = async {
            tokio::select! {
                biased;
                objection = self.keep(&node) => objection,
                stopped = Steward::run_while_leading(&node, &settings, &board) => stopped.map(|never: Infallible| match never {}),
            }
        };
        match work.await {
            Ok(objection) => objection,
            // The server has its own reason.
            Err(NodeStopped) => pending().await,
        }
    }

    async fn keep(&mut self, connector: &NodeConnector) -> Result<ReplicaError, NodeStopped> {
        loop {
            let Needs { anything, is_listed_here } = self.look(connector).await?;
            if !anything {
                sleep(TICK).await;
                continue;
            }
            let answers = self.search.round().await.answers;
            let own = self.board.own();
            // Of two that run, the one stays that the members know. One that is still starting stops by itself.
            let counts =
                |other: &&Report| other.is_checked && (other.seat.disk != own.seat.disk || !is_listed_here);
            let running: Vec<_> = answers.iter().filter(counts).cloned().collect();
            match founding::check(&own, &running) {
                Err(ReplicaError::AddressInUse(_)) | Ok(()) => {}
                Err(objection) => return Ok(objection),
            }
            self.learn(&answers, connector)?;
            self.search.pause(answers.len()).await;
        }
    }

    /// Updates the report from the server's status.
    async fn look(&self, connector: &NodeConnector) -> Result<Needs, NodeStopped> {
        let node = connector.upgrade().ok_or(NodeStopped)?;
        let (status, (version, members)) = (node.status().await?, node.versioned_members().await?);
        let list = to_list(&members);
        let is_listed_here = list.get(&status.server).is_some_and(|own| own.address == self.settings.address);
        let mut anything = !status.serving || !is_listed_here;
        self.board.update(|own| {
            own.knows = list.values().map(|entry| entry.address.clone()).collect();
            if let Standing::Member(membership) = &mut own.standing {
                anything |= membership.is_leaving;
                membership.list = Some((version, list));
                membership.door.take_if(|_| status.role != Role::Leading);
            }
        });
        Ok(Needs { anything, is_listed_here })
    }

    /// Passes the newest list of members to the server. After a long absence, it may know none of them.
    fn learn(&mut self, answers: &[Report], connector: &NodeConnector) -> Result<(), NodeStopped> {
        let node = connector.upgrade().ok_or(NodeStopped)?;
        let is_foreign =
            |answer: &&Report| answer.membership().is_some_and(|other| other.cluster != node.cluster());
        if let Some(other) = answers.iter().find(is_foreign).filter(|_| !self.has_warned_of_others) {
            self.has_warned_of_others = true;
            tracing::error!(address = other.seat.address, "the seeds lead to a member of another ensemble");
        }
        let lists = answers.iter().filter_map(|answer| answer.member_of(node.cluster())?.list.as_ref());
        let newest = lists.max_by_key(|(version, _)| *version);
        newest.map_or(Ok(()), |(version, list)| node.offer_members(*version, to_ensemble(list)))
    }
}

struct Needs {
    anything: bool,
    /// Whether the members include this replica, at its current address.
    is_listed_here: bool,
}
