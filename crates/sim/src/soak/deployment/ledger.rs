//! Numbered writes, which must never be lost once they are acknowledged.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use quorate::client::{Client, ClientError};
use quorate::types::Time;

use super::tally::{self, Tally};
use crate::World;

/// The parent of the nodes that are named after the numbers.
const WRITES: &str = "/writes";

/// The record of the writes of one deployment. A clone is another handle to the same record.
#[derive(Clone)]
pub(crate) struct WriteLedger {
    world: World,
    writes: Arc<Mutex<Writes>>,
}

#[derive(Default)]
pub(crate) struct Writes {
    /// The number of the last write that was begun.
    pub(crate) begun: u64,
    pub(crate) acknowledged: BTreeSet<u64>,
    pub(crate) last_acknowledged: Time,
}

impl WriteLedger {
    pub(crate) fn new(world: &World) -> Self {
        Self { world: world.clone(), writes: Arc::default() }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Writes> {
        self.writes.lock()
    }

    /// Adds the next number to the tree or to the machine, and records the acknowledgement.
    pub(crate) async fn write(&self, client: &Client, is_command: bool) -> Result<(), ClientError> {
        let number = {
            let mut writes = self.lock();
            writes.begun += 1;
            writes.begun
        };
        if is_command {
            client.machine::<Tally>(tally::NAME).send(number).await?;
        } else {
            client.create(format!("{WRITES}/{number}"), "").with_parents().await?;
        }
        let mut writes = self.lock();
        writes.acknowledged.insert(number);
        writes.last_acknowledged = self.world.now();
        Ok(())
    }

    /// Returns a write that was acknowledged before this call, and that the client's server lacks after a write of its own.
    pub(crate) async fn find_lost(
        &self,
        client: &Client,
        has_machine: bool,
    ) -> Result<Option<u64>, ClientError> {
        let mut missing = self.lock().acknowledged.clone();
        self.write(client, false).await?;
        for number in client.children(WRITES).await?.names.iter().filter_map(|name| name.parse().ok()) {
            missing.remove(&number);
        }
        // Before the first command, the machine may not be in effect yet.
        if has_machine && !missing.is_empty() {
            for number in client.machine::<Tally>(tally::NAME).query(()).await? {
                missing.remove(&number);
            }
        }
        Ok(missing.pop_first())
    }
}
