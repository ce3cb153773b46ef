use std::fmt;
use std::io::{self, BufReader, ErrorKind, Read, Write};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate::Zxid;
use quorate::types::WallTime;

use super::database::Database;
use super::digest::TreeDigest;
use super::packet::Packet;
use super::snapshot;
use super::source::{Source, invalid};
use super::transaction::Transaction;
use super::{Imported, ReadError};
use crate::record::OpCode;

/// ZooKeeper's id for all observers that are not in its list of servers.
const OBSERVER_ID: i64 = i64::MAX;
/// The version of the protocol between servers, from ZooKeeper 3.4 to 3.9.
const PROTOCOL: i32 = 0x1_0000;
/// The marker that a leader sends after a snapshot.
const SIGNATURE: &str = "BenWasHere";

/// A live replica of a running ZooKeeper ensemble's data, streamed from the ensemble's leader.
///
/// The leader treats the mirror as an observer: it sends a snapshot, and then each committed transaction. The mirror has no
/// vote and no clients, so the ensemble does not depend on it. The whole state must fit in memory.
///
/// If the connection ends, discard the mirror and join the next leader with a new mirror.
pub struct ZooKeeperMirror {
    input: Source<BufReader<Box<dyn Read>>>,
    output: Box<dyn Write>,
    pub(super) database: Database,
    last_zxid: Zxid,
    /// The digest after the last transaction. `None` if no transaction has followed the snapshot, or if the last
    /// transaction had no digest.
    digest: Option<TreeDigest>,
    /// A transaction that is not known to be committed.
    proposed: Option<Transaction>,
}

impl ZooKeeperMirror {
    /// Joins a ZooKeeper leader as an observer and downloads its state. `input` and `output` are a connection to the leader's
    /// quorum port. Set a read timeout on the connection, because the mirror blocks while it waits for the leader.
    ///
    /// On success, the copy includes everything that was committed before the call.
    ///
    /// # Errors
    ///
    /// Returns an error of the kind `InvalidData` if the other side is not a ZooKeeper leader, has an unknown version,
    /// or sends damaged data. After an error of any other kind, try again.
    pub fn join(input: impl Read + 'static, mut output: impl Write + 'static) -> io::Result<Self> {
        let mut input = Source::new(BufReader::new(Box::new(input) as Box<dyn Read>));
        let mut info = BytesMut::new();
        info.put_i64(OBSERVER_ID);
        info.put_i32(PROTOCOL);
        // The version of the observer's configuration: 0, because the mirror has no configuration.
        info.put_i64(0);
        send(&mut output, Packet::OBSERVER_INFO, Zxid::ZERO, info.freeze())?;
        let answer = Packet::read(&mut input).map_err(explain_end)?;
        if answer.kind != Packet::LEADER_INFO || *answer.data != PROTOCOL.to_be_bytes() {
            return Err(invalid("it uses an unknown version of ZooKeeper's protocol"));
        }
        // Send -1 (unknown) for both the epoch and the zxid. The unknown epoch keeps the leader from counting this
        // acknowledgement towards its quorum. The unknown zxid makes the leader send a snapshot.
        let unknown = Bytes::copy_from_slice(&(-1_i32).to_be_bytes());
        send(&mut output, Packet::ACK_EPOCH, Zxid::from_u64(u64::MAX), unknown)?;
        let start = Packet::read(&mut input)?;
        if start.kind != Packet::SNAP {
            return Err(invalid(format!("it sent a packet of kind {}, not a snapshot", start.kind)));
        }
        let database = snapshot::read_database(&mut input)?;
        if &*input.text()? != SIGNATURE {
            return Err(invalid("the snapshot is damaged"));
        }
        let output = Box::new(output);
        let mut mirror =
            Self { input, output, database, last_zxid: start.zxid, digest: None, proposed: None };
        while mirror.receive()? != Packet::UP_TO_DATE {}
        Ok(mirror)
    }

    /// Returns the zxid of the last transaction that the copy includes.
    #[must_use]
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Keeps the copy up to date until `stop` returns true. On success, the copy includes everything that was committed before
    /// `stop` returned true. `stop` is called at least twice in each `tickTime` of the leader.
    ///
    /// # Errors
    ///
    /// Returns an error of the kind `InvalidData` if the leader sends damaged data or a changed list of servers.
    /// Returns an error of a different kind if the connection ends. After an error, the copy still includes the transactions
    /// that were applied before the error.
    pub fn follow(&mut self, mut stop: impl FnMut() -> bool) -> io::Result<()> {
        while !stop() {
            self.receive()?;
        }
        // Send a sync request. The leader replies only after sending every transaction that it has committed or
        // proposed so far.
        let mut sync = BytesMut::new();
        // The session id and the xid, both 0.
        sync.put_i64(0);
        sync.put_i32(0);
        sync.put_i32(OpCode::SYNC.number());
        send(&mut self.output, Packet::REQUEST, Zxid::ZERO, sync.freeze())?;
        while self.receive()? != Packet::SYNC {}
        Ok(())
    }

    /// Returns what the copy needs from its new servers.
    #[must_use]
    pub fn findings(&self) -> super::Findings {
        super::Findings::of(&self.database)
    }

    /// Converts the copy to quorate's snapshot format. `now` is the current time: it starts the grace period after which empty
    /// containers are deleted.
    ///
    /// # Errors
    ///
    /// Returns an error if a node cannot be represented in quorate, for example because its path is invalid.
    pub fn finish(self, now: WallTime) -> Result<Imported, ReadError> {
        let digest_matches = self.digest.map(|digest| self.database.has_digest(digest));
        Imported::new(self.database, self.last_zxid, digest_matches, now)
    }

    /// Handles the next packet. Returns its kind.
    fn receive(&mut self) -> io::Result<i32> {
        let Packet { kind, zxid, data } = Packet::read(&mut self.input)?;
        match kind {
            Packet::INFORM => self.apply(decode(data)?)?,
            // If a transaction is committed while the leader sends the snapshot, it can arrive as PROPOSAL and COMMIT instead
            // of INFORM.
            Packet::PROPOSAL => self.proposed = Some(decode(data)?),
            Packet::COMMIT => {
                if let Some(transaction) = self.proposed.take_if(|proposed| proposed.zxid == zxid) {
                    self.apply(transaction)?;
                }
            }
            Packet::NEW_LEADER => send(&mut self.output, Packet::ACK, zxid, Bytes::new())?,
            // A real observer lists the sessions of its clients in this reply. A mirror has no clients.
            Packet::PING => send(&mut self.output, Packet::PING, zxid, Bytes::new())?,
            Packet::UP_TO_DATE | Packet::SYNC => {}
            // The ensemble was reconfigured. Fail, because the next leader may be missing from the caller's list of
            // servers.
            Packet::COMMIT_AND_ACTIVATE | Packet::INFORM_AND_ACTIVATE => {
                return Err(invalid(
                    "the ensemble's membership has changed, so the command must be restarted",
                ));
            }
            other => return Err(invalid(format!("it sent an unexpected packet of kind {other}"))),
        }
        Ok(kind)
    }

    fn apply(&mut self, transaction: Transaction) -> io::Result<()> {
        let zxid = transaction.zxid;
        let last = self.last_zxid;
        // The snapshot may already include this transaction.
        if zxid <= last {
            return Ok(());
        }
        if !zxid.follows(last) {
            return Err(invalid(format!("it skipped transactions between {last} and {zxid}")));
        }
        self.last_zxid = zxid;
        self.digest = transaction.digest;
        self.database.apply(transaction);
        Ok(())
    }
}

impl fmt::Debug for ZooKeeperMirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ZooKeeperMirror").field("last_zxid", &self.last_zxid).finish_non_exhaustive()
    }
}

fn send(output: &mut impl Write, kind: i32, zxid: Zxid, data: Bytes) -> io::Result<()> {
    Packet { kind, zxid, data }.write(output)
}

fn decode(data: Bytes) -> io::Result<Transaction> {
    Transaction::decode(data).map_err(invalid)
}

/// Adds the likely reason if the leader closed the connection instead of answering.
fn explain_end(error: io::Error) -> io::Error {
    const REASON: &str = "it closed the connection. If this repeats, it may require SASL or TLS, which a mirror does not support";
    match error.kind() {
        ErrorKind::UnexpectedEof => io::Error::new(ErrorKind::UnexpectedEof, REASON),
        _ => error,
    }
}
