//! The work for the servers: proposals, the requests of clients, and membership changes.

use quorate::consensus::Role;
use quorate::peer::{MemberChange, ReadLevel, Request, WatchRequest};
use quorate::types::{Acl, CreateMode, ExpectedVersion, Read, WatchMode, Write};

use super::Scheduler;
use crate::clients::CLIENTS;
use crate::invariants::Verdict;
use crate::invariants::tree::PATHS;
use crate::setup::{Subject, draw_weights};
use crate::step::Step;

impl Scheduler<'_> {
    pub(super) fn submit_work(&mut self) -> Verdict {
        let mut candidates = self.world.servers_where(|server| server.serving.is_some());
        if self.random.chance(0.4) {
            candidates.retain(|server| self.world.servers[*server].role == Some(Role::Leading));
        }
        let server = self.random.try_pick(&candidates);
        if self.world.setup.subject == Subject::Consensus {
            return server.map_or(Ok(()), |server| self.world.apply(Step::Propose(server)));
        }
        let client = self.random.below(CLIENTS);
        // A client does not know which servers are serving.
        let server = if self.random.chance(0.05) { Some(self.random.below(self.servers)) } else { server };
        if let Some(server) = server
            && (!self.world.clients.is_connected(client) || self.random.chance(0.15))
        {
            self.world.apply(Step::Connect { client, server })?;
        }
        self.send_requests(client)
    }

    /// Makes a client send some requests without waiting for their responses.
    pub(super) fn send_requests(&mut self, client: usize) -> Verdict {
        if !self.world.clients.is_connected(client) {
            return Ok(());
        }
        for _ in 0..self.random.pick(&[1, 2, 4, 8]) {
            let request = self.draw_request().into();
            self.world.apply(Step::Send { client, request })?;
        }
        Ok(())
    }

    fn draw_request(&mut self) -> Request {
        let path = self.random.pick(&PATHS).into();
        let level = self.random.pick(&[ReadLevel::Session, ReadLevel::Linearizable]);
        let write = match self.random.below(100) {
            0 => return Request::CloseSession,
            1..15 => return Request::Heartbeat,
            15..30 => return Request::Sync,
            30..36 => return Request::Watch(WatchRequest::Add { path, mode: WatchMode::Persistent }),
            36..60 => {
                return Request::Read { read: Read::Get { path }, level, watch: self.random.chance(0.5) };
            }
            60..75 => Write::Create { path, data: None, acl: Acl::open(), mode: CreateMode::EPHEMERAL },
            75..92 => Write::SetData { path, data: None, expected: ExpectedVersion::Any },
            _ => Write::Delete { path, expected: ExpectedVersion::Any },
        };
        Request::Write { write, number: None }
    }

    pub(super) fn change_voters(&mut self) -> Verdict {
        // A change takes effect only if most of the new voters are synced.
        let serving = self.world.servers_where(|server| server.serving.is_some());
        let Some(server) = self.pick_leader() else { return Ok(()) };
        if serving.len() <= 1 {
            return Ok(());
        }
        let (count, extra) = (self.random.pick(&[1, 2, 3, 3, 4, 5]), self.random.below(self.servers));
        let chosen = self.random.sample(serving.into_iter().chain([extra]), count);
        let voters = draw_weights(&mut self.random, chosen, self.rates.weights);
        let request = Request::ChangeMembers(MemberChange::replace_all(self.world.setup.ensemble(&voters)));
        self.world.apply(match self.world.setup.subject {
            Subject::Consensus => Step::ChangeVoters { server, voters },
            Subject::Peer => Step::Send { client: self.random.below(CLIENTS), request: request.into() },
        })
    }
}
