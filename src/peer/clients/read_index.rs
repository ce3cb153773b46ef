use std::collections::BTreeMap;

use crate::types::ClientId;

use super::Clients;

/// The linearizable reads and syncs waiting for a *read index*: the leader's commit point, which this server must apply
/// before it answers them. A client that resumes its session may wait here too.
#[derive(Debug)]
pub(super) struct ReadIndexes {
    /// The client and request number of each waiting read or sync, keyed by the token of its `ReadIndex` request.
    waiting: BTreeMap<u64, Vec<(ClientId, u64)>>,
    /// The token of the next request to the leader. `None` if no read or sync waits for that request.
    open_token: Option<u64>,
    next_token: u64,
}

impl ReadIndexes {
    pub(super) const fn after_token(token: u64) -> Self {
        Self { waiting: BTreeMap::new(), open_token: None, next_token: token }
    }

    pub(super) fn add(&mut self, client: ClientId, number: u64) {
        let token = *self.open_token.get_or_insert_with(|| {
            self.next_token += 1;
            self.next_token
        });
        self.waiting.entry(token).or_default().push((client, number));
    }

    /// Moves all reads and syncs to the next request, because the leader that was asked is lost.
    pub(super) fn ask_again(&mut self) {
        self.open_token = None;
        for (client, number) in std::mem::take(&mut self.waiting).into_values().flatten() {
            self.add(client, number);
        }
    }

    /// Drops all reads and syncs, because all clients were disconnected.
    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.open_token = None;
    }
}

impl Clients {
    /// Returns the token for the next `ReadIndex` request, which covers all reads and syncs since the previous request.
    pub(in crate::peer) fn take_read_index_token(&mut self) -> Option<u64> {
        self.read_indexes.open_token.take()
    }

    /// Removes and returns the client and request number of each read or sync that waited for this read index.
    pub(in crate::peer) fn take_confirmed(&mut self, token: u64) -> Vec<(ClientId, u64)> {
        self.read_indexes.waiting.remove(&token).unwrap_or_default()
    }
}
