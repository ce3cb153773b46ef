//! The loop around the `Peer`. It waits only for its next event, because the disk and the network have their own threads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::Duration;

use futures::executor::{ThreadPool, block_on};
use quorate::node::{Clock, Outbound};
use quorate::peer::{
    CloseReason, Delivery, Input, Output, Peer, PeerConfig, PeerEvent, SessionRequest, StorageTask,
};
use quorate::storage::{Storage, StorageError, perform};
use quorate::types::ClientId;

use crate::Result;
use crate::network::Network;

/// How many events are handled together. Their writes share one sync.
pub const MAX_EVENTS: usize = 256;

/// What the other threads pass to the loop.
pub enum Event {
    Input(Input),
    /// A client wants a session, and receives its messages through the `Outbound`.
    Connect(ClientId, SessionRequest, Outbound),
    StorageFailed(StorageError),
}

pub struct Server {
    pub storage: Arc<dyn Storage>,
    pub network: Network,
    pub clock: Arc<dyn Clock>,
    pub pool: ThreadPool,
    pub events: SyncSender<Event>,
    pub clients: BTreeMap<ClientId, Outbound>,
}

impl Server {
    /// Runs until the peer halts or the storage fails. The process may end at any time, so there is no orderly stop.
    pub fn run(mut self, config: PeerConfig, events: &Receiver<Event>) -> Result<!> {
        let recovered = block_on(self.storage.recover())?;
        let mut peer = Peer::new(config, recovered, self.clock.now())?;
        loop {
            while let Some(output) = peer.poll_output() {
                self.carry_out(&mut peer, output)?;
            }
            let wait = peer.poll_timeout().map_or(Duration::MAX, |due| due.since(self.clock.now().time));
            let first = events.recv_timeout(wait).ok();
            for event in first.into_iter().chain(events.try_iter()).take(MAX_EVENTS) {
                let input = self.input_for(event)?;
                peer.handle_input(self.clock.now(), input);
            }
            peer.handle_timeout(self.clock.now());
        }
    }

    fn input_for(&mut self, event: Event) -> Result<Input> {
        match event {
            Event::Input(Input::Disconnect(client)) => {
                self.clients.remove(&client);
                Ok(Input::Disconnect(client))
            }
            Event::Input(input) => Ok(input),
            Event::Connect(client, request, outbound) => {
                self.clients.insert(client, outbound);
                Ok(Input::Connect(client, request))
            }
            Event::StorageFailed(error) => Err(error.into()),
        }
    }

    fn carry_out(&mut self, peer: &mut Peer, output: Output) -> Result<()> {
        match output {
            Output::Store(task) => self.store(task),
            Output::Send { to, lane, message } => self.network.send(to, lane, message),
            Output::SetPeers(addresses) => self.network.set_peers(addresses),
            Output::Deliver(client, deliveries) => {
                for delivery in deliveries {
                    self.deliver(peer, client, delivery);
                }
            }
            Output::Event(PeerEvent::RoleChanged { role, reason, .. }) => tracing::info!(?role, "{reason}"),
            Output::Event(event) => tracing::debug!(?event),
            Output::Halt(why) => return Err(why.into()),
        }
        Ok(())
    }

    fn store(&self, task: StorageTask) {
        let (storage, events) = (Arc::clone(&self.storage), self.events.clone());
        self.pool.spawn_ok(async move {
            let event = match perform(&*storage, task).await {
                Ok(done) => Event::Input(Input::Stored(done)),
                Err(error) => Event::StorageFailed(error),
            };
            drop(events.send(event));
        });
    }

    fn deliver(&mut self, peer: &mut Peer, client: ClientId, delivery: Delivery) {
        let Some(outbound) = self.clients.get_mut(&client) else { return };
        if let Delivery::Closed(reason) = delivery {
            self.close(client, reason);
        } else if outbound.deliver(delivery).is_err() {
            // A client must not miss a message, so one that reads too slowly has to reconnect.
            self.close(client, CloseReason::Overloaded);
            peer.handle_input(self.clock.now(), Input::Disconnect(client));
        }
    }

    fn close(&mut self, client: ClientId, reason: CloseReason) {
        if let Some(outbound) = self.clients.remove(&client) {
            outbound.close(reason);
        }
    }
}
