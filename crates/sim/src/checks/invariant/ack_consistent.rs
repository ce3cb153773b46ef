use std::collections::{BTreeMap, VecDeque};

use quorate::peer::Message;
use quorate::types::{Epoch, LogEntry, ServerId, Zxid};
use quorate::zab::{Body, LinkId, SyncMode};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};
use crate::checks::cluster::History;

/// A learner acknowledges only entries that the leader sent to it on the same link. These entries must be durable on
/// the learner: with the same bytes, in the same order, and with no other entries in between. (TLA+ specification of
/// ZooKeeper: consistency of ACK and of proposal; ZAB paper, phases 2 and 3; SCN-04, SCN-06, SCN-11.)
#[derive(Default)]
pub(super) struct AckConsistent {
    /// The newest link of each pair of leader and learner.
    links: BTreeMap<(ServerId, ServerId), Sent>,
}

/// The data that a leader has sent to a learner since their latest synchronisation began.
struct Sent {
    link: LinkId,
    /// Everything up to this zxid was acknowledged, and has been compared with the learner's durable history.
    acked: Zxid,
    /// The entries that were sent after `acked`.
    entries: VecDeque<LogEntry>,
    /// The epoch that NEWLEADER announced, and the zxid of the last entry that was sent before NEWLEADER.
    announced: Option<(Epoch, Zxid)>,
    /// The synchronisation before it on the same link, until the learner acknowledges something of this one. A leader that has
    /// purged its log continues with a snapshot, while the learner still writes the entries that it got.
    replaced: Option<Box<Self>>,
}

impl Invariant for AckConsistent {
    fn name(&self) -> &'static str {
        "AckConsistent"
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
        let link_ends = (server, *to);
        match &message.body {
            Body::Sync(SyncMode::Diff(from) | SyncMode::Truncate(from) | SyncMode::Snapshot(from)) => {
                let replaced = self.links.remove(&link_ends).filter(|sent| sent.link == link).map(Box::new);
                let sent = Sent { link, acked: *from, entries: VecDeque::new(), announced: None, replaced };
                self.links.insert(link_ends, sent);
            }
            Body::Propose { entries, .. } | Body::Inform { entries } => {
                if let Some(sent) = self.links.get_mut(&link_ends).filter(|sent| sent.link == link) {
                    sent.entries.extend(entries.iter().cloned());
                }
            }
            Body::NewLeader { epoch, tip } => {
                if let Some(sent) = self.links.get_mut(&link_ends).filter(|sent| sent.link == link) {
                    sent.announced = Some((*epoch, *tip));
                }
            }
            Body::Ack { .. } | Body::AckNewLeader { .. } => {
                let sent = self.links.get_mut(&(*to, server)).filter(|sent| sent.link == link);
                let (Some(sent), Some(view)) = (sent, cluster.servers.get(&server)) else {
                    return Err(format!(
                        "sends {:?} to S{to}, which has sent nothing on this link",
                        message.body
                    ));
                };
                return match (&message.body, sent.announced) {
                    (Body::Ack { zxid }, _) => sent.check(*zxid, &view.durable),
                    (Body::AckNewLeader { epoch }, Some((expected, tip))) if *epoch == expected => {
                        sent.check(tip, &view.durable)
                    }
                    (body, announced) => {
                        Err(format!("sends {body:?} to S{to}, which announced {announced:?}"))
                    }
                };
            }
            _ => {}
        }
        Ok(())
    }
}

impl Sent {
    /// Checks an acknowledgement of everything up to `upto` against the learner's durable history.
    fn check(&mut self, upto: Zxid, durable: &History) -> Result<(), String> {
        if upto < self.acked
            && let Some(replaced) = &mut self.replaced
        {
            return replaced.check(upto, durable);
        }
        self.replaced = None;
        if !durable.covers(self.acked) {
            return Err(format!("acknowledges {upto}, but lacks the earlier {}", self.acked));
        }
        let mut held = durable.between(self.acked, upto);
        while self.entries.front().is_some_and(|entry| entry.zxid <= upto)
            && let Some(entry) = self.entries.pop_front()
        {
            match held.next() {
                Some((zxid, payload)) if zxid == entry.zxid && *payload == entry.payload => self.acked = zxid,
                Some((zxid, _)) => {
                    let what =
                        format!("acknowledges {upto}, but has {zxid} where the leader sent {}", entry.zxid);
                    return Err(if zxid == entry.zxid { format!("{what} with other bytes") } else { what });
                }
                None => return Err(format!("acknowledges {upto}, but lacks {}", entry.zxid)),
            }
        }
        match held.next() {
            Some((zxid, _)) => Err(format!("acknowledges {upto}, but has {zxid}, which it was not sent")),
            None if self.acked < upto => {
                Err(format!("acknowledges {upto}, but was sent nothing after {}", self.acked))
            }
            None => Ok(()),
        }
    }
}
