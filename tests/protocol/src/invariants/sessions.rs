//! The guarantees of a session: its writes are executed in order and exactly once, and it lives as long as its lease.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::types::{RequestId, SessionId, Time, Transaction, Txn, Write};

use super::{Verdict, ensure};

#[derive(Default)]
pub struct Sessions(BTreeMap<SessionId, Session>);

#[derive(Default)]
struct Session {
    timeout: Duration,
    life: Life,
    /// The time until which acknowledged heartbeats guarantee that the session lives.
    lease: Time,
    /// The writes that the client has sent with request ids, which count from 1.
    writes: Vec<Write>,
    executed: usize,
}

#[derive(Default, PartialEq, Eq)]
enum Life {
    #[default]
    Open,
    /// The client has asked to close the session, which gives up its lease.
    Closing,
    /// The time is that of an expiry, and is known only if the servers share a clock.
    Ended(Option<Time>),
}

impl Sessions {
    pub fn record_write(&mut self, id: SessionId, write: Write) -> RequestId {
        self.session(id).writes.push(write);
        RequestId::new(self.session(id).writes.len() as u64)
    }

    pub fn record_close(&mut self, id: SessionId) {
        if self.session(id).life == Life::Open {
            self.session(id).life = Life::Closing;
        }
    }

    /// Records a committed transaction. Returns the client's write that it executes, if any.
    pub fn record_commit(&mut self, transaction: &Transaction, now: Option<Time>) -> Verdict<Option<Write>> {
        let id = transaction.session;
        let number = transaction.request.map(|request| request.id.number() as usize);
        match (&transaction.txn, number) {
            (Txn::CreateSession { timeout_millis, .. }, _) => {
                let timeout = Duration::from_millis((*timeout_millis).into());
                self.0.insert(id, Session { timeout, ..Session::default() });
            }
            (Txn::CloseSession { .. }, _) => {
                let life = &mut self.session(id).life;
                *life = Life::Ended(if *life == Life::Open { now } else { None });
                self.check_lease(id)?;
            }
            (Txn::Repeated, Some(number)) => {
                ensure!(number <= self.session(id).executed, WriteOrder, "write {number} of {id} is skipped");
            }
            (_, Some(number)) => {
                self.check_may_write(id)?;
                let Session { writes, executed, .. } = self.session(id);
                ensure!(number == *executed + 1, WriteOrder, "write {number} of {id} follows {executed}");
                *executed = number;
                return Ok(Some(writes[number - 1].clone()));
            }
            (_, None) => {}
        }
        Ok(None)
    }

    /// Records the acknowledgement of a heartbeat that the client sent at `sent`.
    pub fn record_lease(&mut self, id: SessionId, sent: Time) -> Verdict {
        let session = self.session(id);
        session.lease = session.lease.max(sent + session.timeout);
        self.check_lease(id)
    }

    /// Checks a session whose write is committed.
    pub fn check_may_write(&self, id: SessionId) -> Verdict {
        ensure!(!matches!(self.0[&id].life, Life::Ended(_)), SessionLifetime, "{id} writes after its end");
        Ok(())
    }

    /// Checks a session that a server has reported as ended.
    pub fn check_ended(&self, id: SessionId) -> Verdict {
        ensure!(matches!(self.0[&id].life, Life::Ended(_)), SessionLifetime, "{id} has not ended");
        Ok(())
    }

    fn check_lease(&self, id: SessionId) -> Verdict {
        if let Session { life: Life::Ended(Some(end)), lease, .. } = self.0[&id] {
            ensure!(end >= lease, SessionLifetime, "{id} expires at {end}, with a lease until {lease}");
        }
        Ok(())
    }

    fn session(&mut self, id: SessionId) -> &mut Session {
        self.0.get_mut(&id).expect("a session is used only after its creation is committed")
    }
}
