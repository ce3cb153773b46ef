use std::collections::BTreeMap;

use quorate::peer::Message;
use quorate::types::{LogEntry, ServerId, Zxid};
use quorate::zab::{Body, LinkId, SyncMode};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A leader sends only entries of its own history. On each link, it sends every entry after the starting point of the
/// synchronisation, in order and without gaps. NEWLEADER carries the zxid up to which the history was sent. (TLA+
/// specification of ZooKeeper: consistency of proposal; SCN-12, SCN-13, SCN-19.)
#[derive(Default)]
pub(super) struct ProposalConsistent {
    /// For each pair of leader and learner: the newest link on which the learner is synchronised.
    links: BTreeMap<(ServerId, ServerId), Stream>,
}

struct Stream {
    link: LinkId,
    /// Everything up to this zxid was sent.
    sent: Zxid,
    /// Whether a snapshot was announced, but its last chunk was not sent yet.
    snapshot_incomplete: bool,
}

impl Invariant for ProposalConsistent {
    fn name(&self) -> &'static str {
        "ProposalConsistent"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Sends
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let ServerEvent::Sends { to, message: Message::Zab(message) } = event else { return Ok(()) };
        let link = message.link;
        let view = || cluster.servers.get(&server);
        let entries: &[LogEntry] = match &message.body {
            Body::Sync(mode) => {
                let (SyncMode::Diff(from) | SyncMode::Truncate(from) | SyncMode::Snapshot(from)) = *mode;
                // `view.requested` is the history that the leader has asked its disk to write. It may still lack the latest
                // proposals, so a `from` beyond its end is not an error.
                if view().is_some_and(|view| from <= view.requested.tip() && !view.requested.covers(from)) {
                    return Err(format!(
                        "synchronises S{to} with {mode:?}, but does not have this position itself"
                    ));
                }
                let snapshot_incomplete = matches!(mode, SyncMode::Snapshot(_));
                self.links.insert((server, *to), Stream { link, sent: from, snapshot_incomplete });
                return Ok(());
            }
            Body::Propose { entries, .. } | Body::Inform { entries } => entries,
            Body::Chunk(_) | Body::NewLeader { .. } => &[],
            _ => return Ok(()),
        };
        let Some(stream) = self.links.get_mut(&(server, *to)).filter(|stream| stream.link == link) else {
            return Err(format!("sends S{to} part of the history before the synchronisation begins"));
        };
        if let Body::Chunk(chunk) = &message.body {
            stream.snapshot_incomplete &= !chunk.last;
            return Ok(());
        }
        if stream.snapshot_incomplete {
            return Err(format!(
                "continues before it has sent S{to} the last chunk of the snapshot at {}",
                stream.sent
            ));
        }
        // The last entries may still wait to be written, so `requested` lacks them. For these, check only that the
        // zxids are consecutive.
        let from = stream.sent;
        let upto = entries.last().map_or(from, |entry| entry.zxid);
        let mut own = view().into_iter().flat_map(|view| view.requested.between(from, upto));
        for entry in entries {
            let is_next = match own.next() {
                Some((zxid, payload)) => (zxid, payload) == (entry.zxid, &entry.payload),
                None => entry.zxid.follows(stream.sent),
            };
            if !is_next {
                return Err(format!(
                    "sends S{to} {} after {}, but has another entry there",
                    entry.zxid, stream.sent
                ));
            }
            stream.sent = entry.zxid;
        }
        match &message.body {
            Body::NewLeader { tip, .. } if *tip != stream.sent => Err(format!(
                "announces to S{to} an epoch that begins after {tip}, but has sent entries up to {}",
                stream.sent
            )),
            _ => Ok(()),
        }
    }
}
