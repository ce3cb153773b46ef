use std::io::{self, Read, Write};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate::Zxid;

use super::source::{Source, invalid};
use crate::record::Record as _;

/// ZooKeeper's `QuorumPacket`: a message between a leader and a learner.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) kind: i32,
    pub(super) zxid: Zxid,
    pub(super) data: Bytes,
}

/// The kinds of packets between a leader and an observer.
impl Packet {
    pub(super) const REQUEST: i32 = 1;
    pub(super) const PROPOSAL: i32 = 2;
    pub(super) const ACK: i32 = 3;
    pub(super) const COMMIT: i32 = 4;
    pub(super) const PING: i32 = 5;
    pub(super) const SYNC: i32 = 7;
    pub(super) const INFORM: i32 = 8;
    pub(super) const COMMIT_AND_ACTIVATE: i32 = 9;
    pub(super) const NEW_LEADER: i32 = 10;
    pub(super) const UP_TO_DATE: i32 = 12;
    pub(super) const SNAP: i32 = 15;
    pub(super) const OBSERVER_INFO: i32 = 16;
    pub(super) const LEADER_INFO: i32 = 17;
    pub(super) const ACK_EPOCH: i32 = 18;
    pub(super) const INFORM_AND_ACTIVATE: i32 = 19;
}

impl Packet {
    /// Reads the next packet. Packets have no length prefix, so after an error the start of the next packet cannot be found.
    pub(super) fn read(source: &mut Source<impl Read>) -> io::Result<Self> {
        let kind: i32 = source.fixed()?;
        // Check the kind before reading on: a service that is not ZooKeeper may never send enough bytes for a whole packet.
        if !(Self::REQUEST..=Self::INFORM_AND_ACTIVATE).contains(&kind) {
            return Err(invalid(format!("{kind:#x} is not a known ZooKeeper packet type")));
        }
        let zxid = source.fixed()?;
        let data = source.buffer()?.unwrap_or_default();
        // The last field lists the client's identities in a forwarded request. Packets from a leader list no
        // identities.
        if source.fixed::<i32>()? > 0 {
            return Err(invalid(format!("a packet of kind {kind} is damaged")));
        }
        Ok(Self { kind, zxid, data })
    }

    pub(super) fn write(&self, output: &mut impl Write) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        bytes.put_i32(self.kind);
        self.zxid.encode(&mut bytes);
        Some(self.data.clone()).encode(&mut bytes);
        // No identities.
        bytes.put_i32(-1);
        output.write_all(&bytes)
    }
}
