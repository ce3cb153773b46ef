//! The guarantees for writes without a request number, which is how ZooKeeper's clients send them. The servers cannot recognise a
//! duplicate of such a write, so they must never produce one, and must not execute a write after the client has moved on.

use std::collections::{BTreeMap, VecDeque};

use quorate::peer::Reply;
use quorate::types::{ClientId, ErrorCode, SessionId, Transaction, Txn, Write, Zxid};

use super::tree::Tree;
use super::{Invariant, Verdict, ensure};

/// The errors with which a leader rejects a write without logging it.
const DENIALS: [ErrorCode; 3] = [ErrorCode::SessionExpired, ErrorCode::SessionMoved, ErrorCode::DiskFull];

#[derive(Default)]
pub struct UnnumberedWrites {
    streams: BTreeMap<ClientId, Stream>,
    /// For each session, the newest connection with a write or a resumption in the log. A newer connection has a larger id.
    newest: BTreeMap<SessionId, ClientId>,
    /// Whether a disk has been full. Only then can a leader deny one write of a connection and execute a later one.
    allows_gaps: bool,
}

/// The writes of one connection.
#[derive(Default)]
struct Stream {
    writes: Vec<(Write, Fate)>,
    /// The position of the first write that may still be logged. After a gap this is only a lower bound, because the entry of a
    /// rejected write does not show which write it was.
    next: usize,
    /// The `Origin::number` of the last entry.
    last_number: Option<u64>,
    /// How many writes have a response.
    answered: usize,
    /// The committed entries that no response has reported yet.
    unreported: VecDeque<(Zxid, Txn)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Unknown,
    Executed,
    Denied,
}

impl UnnumberedWrites {
    /// Records a write that a client is about to send. Returns it with unique data, which identifies it in the log.
    pub fn record_write(&mut self, connection: ClientId, mut write: Write) -> Write {
        let writes = &mut self.streams.entry(connection).or_default().writes;
        if let Write::Create { data, .. } | Write::SetData { data, .. } = &mut write {
            *data = Some(format!("write {} of connection {}", writes.len(), connection.number()).into());
        }
        writes.push((write.clone(), Fate::Unknown));
        write
    }

    pub fn record_full_disk(&mut self) {
        self.allows_gaps = true;
    }

    /// Records a committed transaction. Returns the write that takes effect with it, if any.
    pub fn record_commit(&mut self, zxid: Zxid, transaction: &Transaction) -> Verdict<Option<Write>> {
        let Transaction { session, origin: Some(origin), request: None, txn, .. } = transaction else {
            return Ok(None);
        };
        if !matches!(txn, Txn::Create { .. } | Txn::SetData { .. } | Txn::Delete { .. } | Txn::Refused(_)) {
            return Ok(None);
        }
        let id = origin.client;
        let newest = self.newest.entry(*session).or_insert(id);
        *newest = id.max(*newest);
        // This entry records a resumption. That of an abandoned connection may arrive late, but no writes follow it.
        if *txn == Txn::Refused(ErrorCode::SessionMoved.into()) {
            return Ok(None);
        }
        ensure!(id == *newest, WriteOrder, "{zxid} is a write of {id:?}, after the move to {newest:?}");
        let stream = self.streams.entry(id).or_default();
        // The numbers start at a random value, and can wrap around.
        let is_new = stream.last_number.is_none_or(|last| origin.number.wrapping_sub(last) as i64 > 0);
        ensure!(is_new, WriteOrder, "{zxid} repeats a write of {id:?}, or follows a later one");
        stream.last_number = Some(origin.number);
        let is_rejected = matches!(txn, Txn::Refused(_));
        let is_cause =
            |(write, fate): &(Write, Fate)| is_rejected || (*fate == Fate::Unknown && causes(write, txn));
        let Some(gap) = stream.writes[stream.next..].iter().position(is_cause) else {
            return Err(
                Invariant::WriteOrder.violated(format!("{txn:?} at {zxid} is no open write of {id:?}"))
            );
        };
        ensure!(gap == 0 || self.allows_gaps, WriteOrder, "{zxid} skips {gap} writes of {id:?}");
        let (write, fate) = &mut stream.writes[stream.next + gap];
        stream.next += gap + 1;
        stream.unreported.push_back((zxid, txn.clone()));
        if is_rejected {
            return Ok(None);
        }
        *fate = Fate::Executed;
        Ok(Some(write.clone()))
    }

    /// Records the response to the oldest unanswered write of a connection.
    pub fn record_response(&mut self, reply: &Reply, session: SessionId, tree: &Tree) -> Verdict {
        let stream = self.streams.get_mut(&reply.client).expect("the connection has sent a write");
        let (write, fate) = &mut stream.writes[stream.answered];
        stream.answered += 1;
        let error = reply.result.as_ref().err().map(|refusal| refusal.code);
        if error.is_some_and(|code| DENIALS.contains(&code)) {
            ensure!(*fate != Fate::Executed, TreeModel, "{reply:?} denies {write:?}, which was executed");
            *fate = Fate::Denied;
            return Ok(());
        }
        let is_logged = stream.unreported.pop_front().is_some_and(|(zxid, txn)| {
            let is_result =
                error.map_or_else(|| causes(write, &txn), |code| txn == Txn::Refused(code.into()));
            zxid == reply.zxid && is_result
        });
        ensure!(is_logged, TreeModel, "{reply:?} answers {write:?}, which the log does not have there");
        let expected = tree.predict(reply.zxid, session, write).err();
        ensure!(error == expected, TreeModel, "{reply:?} answers {write:?}");
        Ok(())
    }
}

/// Returns whether `txn` is what `write` becomes if it succeeds.
fn causes(write: &Write, txn: &Txn) -> bool {
    match (write, txn) {
        (Write::Create { data: sent, .. }, Txn::Create { data, .. })
        | (Write::SetData { data: sent, .. }, Txn::SetData { data, .. }) => sent == data,
        (Write::Delete { path: sent, .. }, Txn::Delete { path }) => sent.as_str() == path.as_str(),
        _ => false,
    }
}
