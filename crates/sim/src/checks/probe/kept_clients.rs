//! Records the coverage points of clients that stay connected while their server has no leader.

use std::collections::{BTreeMap, BTreeSet};

use quorate::hooks::is_repair;
use quorate::peer::{Answer, Delivery, DeliveryBatch, Input, Message, Output, Request, Status};
use quorate::types::{ClientId, ServerId};
use quorate::zab::{Body, SyncMode};

use crate::checks::{Coverage, CoveragePoint};

/// The clients of one process of a server.
#[derive(Default)]
pub(crate) struct KeptClients {
    /// The connected clients, each with the tags of its unanswered writes.
    clients: BTreeMap<ClientId, BTreeSet<u64>>,
    /// The writes that were unanswered at a moment when the server was not serving.
    waited: BTreeSet<(ClientId, u64)>,
    /// The leader under which the server last served.
    leader: Option<ServerId>,
    /// Whether the server had clients but no leader at the end of its last turn.
    is_keeping: bool,
}

impl KeptClients {
    pub(super) fn input(&mut self, input: &Input, coverage: &Coverage) {
        match input {
            Input::Request(request) => {
                if matches!(request.request, Request::Write { .. } | Request::ConditionalWrite(_))
                    && let Some(writes) = self.clients.get_mut(&request.client)
                {
                    writes.insert(request.tag);
                }
            }
            Input::Disconnect(client) => self.remove(*client),
            Input::Message { message: Message::Zab(message), .. }
                if self.is_keeping && !is_repair(message) =>
            {
                match message.body {
                    Body::Sync(SyncMode::Truncate(_)) => coverage.sometimes(CoveragePoint::KeptAtTruncate),
                    Body::Sync(SyncMode::Snapshot(_)) => coverage.sometimes(CoveragePoint::KeptAtSnapshot),
                    _ => {}
                }
            }
            _ => {}
        }
    }

    pub(super) fn output(&mut self, output: &Output, coverage: &Coverage) {
        match output {
            Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                drop(self.clients.insert(connected.client, BTreeSet::new()))
            }
            Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(_))) => self.remove(*client),
            Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                if let Some(writes) = self.clients.get_mut(&reply.client) {
                    writes.remove(&reply.tag);
                }
                if self.waited.remove(&(reply.client, reply.tag))
                    && matches!(reply.result, Ok(Answer::Written(_)))
                {
                    coverage.sometimes(CoveragePoint::KeptWriteExecuted);
                }
            }
            _ => {}
        }
    }

    pub(super) fn turn(&mut self, status: &Status, coverage: &Coverage) {
        if status.serving && self.is_keeping {
            let point = if status.leader == self.leader {
                CoveragePoint::KeptWithSameLeader
            } else {
                CoveragePoint::KeptThroughElection
            };
            for _ in self.clients.keys() {
                coverage.sometimes(point);
            }
        }
        if status.serving {
            self.leader = status.leader;
        }
        self.is_keeping = !status.serving && !status.read_only && !self.clients.is_empty();
        if self.is_keeping {
            for (client, writes) in &self.clients {
                self.waited.extend(writes.iter().map(|tag| (*client, *tag)));
            }
        }
    }

    fn remove(&mut self, client: ClientId) {
        for tag in self.clients.remove(&client).unwrap_or_default() {
            self.waited.remove(&(client, tag));
        }
    }
}
