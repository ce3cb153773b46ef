//! Carries out the outputs of a server, and passes each to the invariants that it concerns.

use quorate::codec;
use quorate::consensus::{Role, StorageTask};
use quorate::peer::{Delivery, DeliveryBatch, Message, Output, PeerEvent, Reply};
use quorate::types::{EntryKind, Epoch, LogOp, Transaction, Txn, Zxid};
use quorate::zab::Body;

use super::World;
use crate::event::{Event, Operation};
use crate::invariants::{Invariant, Verdict, durability, ensure, leaderless};
use crate::message::{Kind, zab_body};
use crate::network::Channel;
use crate::process::Effect;
use crate::setup::{Clocks, Subject, server_index};

/// A duplicated Join can open an old link at a new leader. The leader then rejects the link's other messages with these words.
const REJECTIONS_OF_REPLAYS: [&str; 2] =
    ["its AckEpoch does not match this epoch", "it answers a heartbeat that was not sent"];

impl World {
    pub(super) fn carry_out(&mut self, server: usize, effect: Effect) -> Verdict {
        let state = &mut self.servers[server];
        match effect {
            Effect::Role(role) if state.role == Some(role) => return Ok(()),
            Effect::Applied(zxid, _) if zxid == self.history.last_of(state.delivered) => return Ok(()),
            // Messages and writes are described when they take effect.
            Effect::Send(..) | Effect::Store(_) => {}
            _ => self.narrate(format_args!("    server {server}: {effect:?}")),
        }
        match effect {
            Effect::Send(to, lane, message) => {
                self.send(Channel { from: server, to: server_index(to), lane }, message)?
            }
            Effect::Store(task) => self.issue(server, task)?,
            Effect::Role(role) => {
                self.servers[server].role = Some(role);
                self.events.push((Event::Became(role), server));
            }
            Effect::Serving(epoch) => self.begin_serving(server, epoch)?,
            Effect::NotServing => self.end_serving(server),
            Effect::Deliver(zxid, payload) => {
                ensure!(payload == self.history.payload(zxid), Agreement, "the payload of {zxid} differs");
                self.record_delivery(server, zxid)?;
            }
            Effect::Restore(zxid) => self.skip_to(server, zxid)?,
            Effect::Applied(zxid, digest) => {
                self.record_applied(server, zxid)?;
                self.history.record_digest(server, zxid, digest)?;
            }
            Effect::Output(output) => self.handle_output(server, output)?,
        }
        Ok(())
    }

    fn send(&mut self, channel: Channel, message: Message) -> Verdict {
        let durable = &self.disks[channel.from].durable;
        if let Some(body) = zab_body(&message) {
            durability::check_message(channel.from, durable, body)?;
            if let Body::NewLeader { epoch, .. } = body {
                self.history.record_leader(channel.from, *epoch, &durable.log)?;
            }
        }
        self.events.push((Event::Sent(Kind::of(&message)), channel.from));
        self.network.send(channel, message);
        Ok(())
    }

    fn issue(&mut self, server: usize, task: StorageTask) -> Verdict {
        let disk = &mut self.disks[server];
        let had_clients = self.servers[server].had_clients_at_sync;
        if let StorageTask::Write { batch, .. } = &task {
            for op in &batch.ops {
                self.events.push((Event::Issued(Operation::of(op)), server));
                match op {
                    LogOp::Append(entries) => self.history.record_entries(entries)?,
                    LogOp::Committed(zxid) => durability::check_commit_point(server, &disk.durable, *zxid)?,
                    LogOp::TruncateAfter(_) if had_clients => {
                        self.events.push((Event::TruncatedWithClients, server))
                    }
                    LogOp::ResetTo(_) if had_clients => {
                        self.events.push((Event::SnapshotWithClients, server))
                    }
                    _ => {}
                }
            }
        }
        disk.tasks.push(task);
        Ok(())
    }

    fn begin_serving(&mut self, server: usize, epoch: Epoch) -> Verdict {
        let state = &mut self.servers[server];
        let log = &self.disks[server].durable.log;
        state.serving.get_or_insert_with(|| self.proposals.open_stream());
        state.epoch = epoch;
        self.events.extend(state.role.map(|role| (Event::Serving(role), server)));
        if state.role == Some(Role::Leading) {
            self.history.record_leader(server, epoch, log)?;
            self.history.record_established(epoch)?;
        }
        // A `Peer` may hold committed entries back for a client, so only its log shows what ZAB has delivered.
        let delivered = if self.setup.subject == Subject::Peer { log.len() } else { state.delivered };
        self.history.check_serving(server, epoch, delivered)
    }

    fn end_serving(&mut self, server: usize) {
        let state = &mut self.servers[server];
        if state.serving.take().is_some() {
            state.served_until = self.clocks[server];
            self.clients.record_outage(server, state.epoch);
        }
    }

    /// Records that a `Peer` has applied everything up to `zxid`. It does not report the single entries.
    fn record_applied(&mut self, server: usize, zxid: Zxid) -> Verdict {
        if self.history.committed().binary_search(&zxid).is_err() {
            // A server that is ahead of its own disk has applied what other disks have.
            let is_early = self.setup.answering_early.contains(&server);
            let holder = self.disks.iter().find(|disk| is_early && disk.durable.has(zxid));
            let log = &holder.unwrap_or(&self.disks[server]).durable.log;
            let log = log.iter().copied().take_while(|entry| *entry <= zxid);
            for entry in log.skip(self.servers[server].delivered).collect::<Vec<_>>() {
                self.record_delivery(server, entry)?;
            }
        }
        self.skip_to(server, zxid)
    }

    /// Records that a server's state includes the committed history up to `zxid`.
    fn skip_to(&mut self, server: usize, zxid: Zxid) -> Verdict {
        let count = self.history.committed().partition_point(|entry| *entry <= zxid);
        let is_ahead = self.history.last_of(count) == zxid && count >= self.servers[server].delivered;
        ensure!(is_ahead, Agreement, "server {server} moves to the old or uncommitted state {zxid}");
        self.servers[server].delivered = count;
        Ok(())
    }

    fn record_delivery(&mut self, server: usize, zxid: Zxid) -> Verdict {
        let position = self.servers[server].delivered;
        self.servers[server].delivered += 1;
        if let Some(agreed) = self.history.committed().get(position) {
            ensure!(zxid == *agreed, Agreement, "server {server} delivers {zxid} instead of {agreed}");
            return Ok(());
        }
        self.events.push((Event::Committed, server));
        self.history.record_commit(zxid)?;
        self.durability.record_commit(server, zxid, &self.disks)?;
        let payload = self.history.payload(zxid);
        if self.setup.subject == Subject::Consensus {
            return self.proposals.record_commit(payload);
        }
        let (_, transaction): (EntryKind, Transaction) = codec::decode(payload).expect("a `Peer` wrote it");
        if transaction.txn == Txn::Repeated {
            self.events.push((Event::RetryRecognised, server));
        }
        let now = (self.setup.clocks == Clocks::Shared).then_some(self.clocks[server]);
        self.clients.record_commit(zxid, &transaction, now)
    }

    fn handle_output(&mut self, server: usize, output: Output) -> Verdict {
        match output {
            Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                self.clients.handle_connected(&connected, self.clocks[server])
            }
            Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                self.handle_reply(server, &reply)?
            }
            Output::Deliver(client, DeliveryBatch::Events(events)) => {
                self.events.push((Event::WatchFired, server));
                self.clients.handle_events(client, &events)?;
            }
            Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(reason))) => {
                self.clients.handle_closed(client, reason)?
            }
            Output::Halt(reason) => return Err(Invariant::NoFalseAlarm.violated(reason)),
            Output::Event(PeerEvent::SessionExpired { .. }) => self.events.push((Event::Expired, server)),
            Output::Event(event) if is_false_alarm(&event) => {
                return Err(Invariant::NoFalseAlarm.violated(format!("server {server} reports {event:?}")));
            }
            _ => {}
        }
        Ok(())
    }

    fn handle_reply(&mut self, server: usize, reply: &Reply) -> Verdict {
        let durable = &self.disks[server].durable;
        if !self.setup.answering_early.contains(&server) {
            durability::check_response(server, durable, reply.zxid)?;
        } else if !durable.has(reply.zxid) {
            self.events.push((Event::AnsweredAheadOfDisk, server));
        }
        let connection = self.clients.connection(reply.client);
        if self.servers[server].serving.is_none() {
            leaderless::check_response(server, connection.requests.get(reply.tag))?;
        }
        self.events.extend(connection.events_of(reply).into_iter().map(|event| (event, server)));
        self.clients.handle_reply(reply)
    }
}

fn is_false_alarm(event: &PeerEvent) -> bool {
    match event {
        PeerEvent::ApplyFailed { .. } | PeerEvent::StatesDiffer { .. } => true,
        PeerEvent::Conflict(_) | PeerEvent::PeerLostWrites { .. } => true,
        PeerEvent::PeerMisbehaved { what, .. } => !REJECTIONS_OF_REPLAYS.contains(&what.as_str()),
        _ => false,
    }
}
