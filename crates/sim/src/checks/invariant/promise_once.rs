use std::collections::BTreeMap;

use quorate::peer::Message;
use quorate::types::{DiskId, Epoch, ServerId};
use quorate::zab::{Body, Promise};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A voter promises an epoch to only one leader, also across restarts. The promises of a server whose disk was damaged
/// are ignored, because it may have forgotten earlier ones. A server whose data was replaced has a new `DiskId` and
/// does not know its earlier promises. So promises are checked separately for each `DiskId`. `Leadership` checks that
/// the epoch still has only one leader in these cases. (ZAB paper, phase 1, step f1; SCN-18, SCN-50.)
#[derive(Default)]
pub(super) struct PromiseOnce {
    /// The `DiskId` that each server sent in its last `Join`.
    disks: BTreeMap<ServerId, DiskId>,
    given: BTreeMap<(ServerId, Option<DiskId>, Epoch), ServerId>,
}

impl Invariant for PromiseOnce {
    fn name(&self) -> &'static str {
        "PromiseOnce"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Sends
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let ServerEvent::Sends { to, message: Message::Zab(message) } = event else { return Ok(()) };
        if let Body::Join(join) = &message.body {
            self.disks.insert(server, join.disk);
        }
        let Body::AckEpoch(promise) = &message.body else { return Ok(()) };
        let damaged = cluster.servers.get(&server).is_none_or(|view| view.damaged || !view.voting);
        if damaged || promise.promise != Promise::Given {
            return Ok(());
        }
        let disk = self.disks.get(&server).copied();
        let first = *self.given.entry((server, disk, promise.epoch)).or_insert(*to);
        if first == *to {
            return Ok(());
        }
        Err(format!("promises epoch {} to S{to}, but has already promised it to S{first}", promise.epoch))
    }
}
