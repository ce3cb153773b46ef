use std::collections::BTreeMap;

use bytes::Bytes;

use quorate::peer::Message;
use quorate::types::{Epoch, LogEntry, LogOp, ServerId, Zxid};
use quorate::zab::Body;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A zxid identifies the same transaction in every log and message, whether or not the transaction is committed. Only the
/// leader of an epoch creates new transactions in that epoch. (ZAB paper: integrity; a leader never proposes two
/// transactions at one position.)
#[derive(Default)]
pub(super) struct Integrity {
    /// Everything that was ever logged or sent.
    proposed: BTreeMap<Zxid, Bytes>,
    proposers: BTreeMap<Epoch, ServerId>,
}

impl Integrity {
    fn check(&mut self, server: ServerId, entry: &LogEntry) -> Result<(), String> {
        match self.proposed.get(&entry.zxid) {
            Some(known) if *known == entry.payload => Ok(()),
            Some(_) => Err(format!("its transaction at {} differs from other servers'", entry.zxid)),
            None => {
                let proposer = *self.proposers.entry(entry.zxid.epoch()).or_insert(server);
                if proposer != server {
                    return Err(format!("has {}, which S{proposer} never proposed", entry.zxid));
                }
                self.proposed.insert(entry.zxid, entry.payload.clone());
                Ok(())
            }
        }
    }
}

impl Invariant for Integrity {
    fn name(&self) -> &'static str {
        "Integrity"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Writing | ServerEventKind::Sends)
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, _: &Cluster) -> Result<(), String> {
        match event {
            ServerEvent::Writing(batch) => {
                let appended = batch.ops.iter().filter_map(|op| match op {
                    LogOp::Append(entries) => Some(entries),
                    _ => None,
                });
                appended.flatten().try_for_each(|entry| self.check(server, entry))
            }
            ServerEvent::Sends { message: Message::Zab(message), .. } => match &message.body {
                Body::Propose { entries, .. } | Body::Inform { entries } => {
                    entries.iter().try_for_each(|entry| self.check(server, entry))
                }
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}
