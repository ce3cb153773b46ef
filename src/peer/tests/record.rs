//! A record of the outputs of all peers in a cluster: counts, a hash and, on request, the messages.

use std::collections::BTreeMap;

use crate::codec;
use crate::peer::{Delivery, DeliveryBatch, Message, Output, StorageTask};
use crate::types::hash::xxh3_seeded;
use crate::types::{LogOp, ServerId, Time};
use crate::zab::Body;

#[derive(Default)]
pub(super) struct Record {
    /// A hash of all outputs so far, with the time and the server of each.
    pub(super) hash: u64,
    /// The number of outputs of each kind, for each server.
    pub(super) count: BTreeMap<(ServerId, &'static str), usize>,
    /// The ZAB messages sent since the test last emptied this list. `None` if messages are not recorded.
    pub(super) messages: Option<Vec<String>>,
}

impl Record {
    pub(super) fn note(&mut self, now: Time, server: ServerId, output: &Output) {
        *self.count.entry((server, kind(output))).or_default() += 1;
        self.add(&now.as_micros().to_be_bytes());
        self.add(&server.number().to_be_bytes());
        match output {
            Output::Send { to, lane, message } => {
                self.add(format!("{to} {lane:?}").as_bytes());
                self.add(&codec::encode(message).unwrap());
                if let (Some(messages), Message::Zab(zab)) = (&mut self.messages, message)
                    && !crate::consensus::is_about_health(zab)
                    && !matches!(
                        zab.body,
                        Body::Ping { .. }
                            | Body::Pong { .. }
                            | Body::SentCount { .. }
                            | Body::Acknowledged(_)
                            | Body::ForwardUrgent { .. }
                            | Body::ReplyUrgent { .. }
                    )
                {
                    messages.push(format!("{server} -> {to} {}", describe(&zab.body)));
                }
            }
            Output::Store(StorageTask::Write { id, batch }) => {
                self.add(&id.number().to_be_bytes());
                for op in &batch.ops {
                    match op {
                        LogOp::Append(entries) => self.add(&codec::encode(entries).unwrap()),
                        op => self.add(format!("{op:?}").as_bytes()),
                    }
                }
            }
            Output::Store(StorageTask::SaveSnapshot(chunk)) => self.add(&codec::encode(chunk).unwrap()),
            Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                self.add(connected.password.as_bytes());
                self.add(format!("{connected:?}").as_bytes());
            }
            output => self.add(format!("{output:?}").as_bytes()),
        }
    }

    fn add(&mut self, bytes: &[u8]) {
        self.hash = xxh3_seeded(self.hash.wrapping_add(bytes.len() as u64), bytes);
    }
}

fn kind(output: &Output) -> &'static str {
    match output {
        Output::Store(StorageTask::Write { .. }) => "Persist",
        Output::Send { .. } => "Send",
        Output::Store(StorageTask::ReadLog { .. }) => "ReadLog",
        Output::Store(StorageTask::ReadSnapshot { .. }) => "ReadSnapshot",
        Output::Store(StorageTask::SaveSnapshot(_)) => "SaveSnapshot",
        Output::Store(_) => "Record",
        Output::SetPeers(_) => "SetPeers",
        Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(_))) => "Connected",
        Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(_))) => "Reply",
        Output::Deliver(_, DeliveryBatch::Events(_) | DeliveryBatch::One(Delivery::Watch(_))) => {
            "WatchEvents"
        }
        Output::Deliver(_, DeliveryBatch::One(Delivery::Closed(_))) => "Closed",
        Output::Event(_) => "Event",
        Output::Halt(_) => "Halt",
    }
}

/// Describes a message in readable form.
fn describe(body: &Body) -> String {
    match body {
        Body::Join(join) => format!("Join, accepted {}", join.accepted),
        Body::LeaderInfo { epoch, .. } => format!("LeaderInfo, epoch {epoch}"),
        Body::AckEpoch(ack) => {
            format!("AckEpoch, history up to {} of epoch {}", ack.lineage.tip(), ack.current)
        }
        Body::Membership(membership) => format!("Membership, voters {}", membership.voters),
        Body::Sync(mode) => format!("Sync {mode:?}"),
        Body::Chunk(chunk) => {
            let last = if chunk.last { ", the last" } else { "" };
            format!("Chunk of {} at {}{last}", chunk.zxid, chunk.offset)
        }
        Body::ChunkSaved { zxid, through } => format!("ChunkSaved of {zxid} through {through}"),
        Body::Propose { entries, committed } => {
            let zxids: Vec<_> = entries.iter().map(|entry| entry.zxid.to_string()).collect();
            format!("Propose {}, committed {committed}", zxids.join(" "))
        }
        Body::Forward { payloads } => format!("Forward, {} requests", payloads.len()),
        Body::Reply { payloads } => format!("Answer, {} replies", payloads.len()),
        body => format!("{body:?}"),
    }
}
