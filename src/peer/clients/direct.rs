//! Reads that are answered outside a step, because they change nothing and wait for nothing.

use crate::load::limits::ANSWER_COST;
use crate::machine::QueryTime;
use crate::types::{ClientId, Query, Refusal};

use super::super::core::Core;
use super::super::cost::is_expensive_read;
use super::super::{Answer, ReadLevel, Reply, Request};
use super::Clients;

/// The reply to a direct read, its work, and its time if it was a query.
pub(in crate::peer) type DirectReply = (Reply, u64, Option<QueryTime>);

impl Clients {
    /// Answers a cheap read or a quick query that needs neither the leader nor a watch. Unless it is a local one, no earlier request
    /// of the client may be unanswered.
    pub(in crate::peer) fn read_directly(
        &self,
        core: &Core,
        id: ClientId,
        request: &Request,
    ) -> Option<DirectReply> {
        if self.has_pending_events() {
            return None;
        }
        let client = self.table.get(id)?;
        let is_ready =
            |level| level == ReadLevel::Local || level == ReadLevel::Session && client.queue_is_empty();
        let mut work = ANSWER_COST;
        let (answer, time) = match request {
            Request::Read { read, level, watch: false } if is_ready(*level) && !is_expensive_read(read) => {
                (core.state.tree.read_counting(&client.caller, read, &mut work).map(Answer::Found), None)
            }
            Request::Query(Query::Machine { path, query }, level) if is_ready(*level) => {
                let name = self.check_query(core, id, path, query).ok()?;
                let (outcome, time) =
                    core.state.machines.query_if_quick(name, query, core.state.applied, &mut work)?;
                (outcome.map(Answer::Machine), Some(time))
            }
            _ => return None,
        };
        let reply =
            Reply { client: id, tag: 0, zxid: core.state.applied, result: answer.map_err(Refusal::from) };
        Some((reply, work, time))
    }
}
