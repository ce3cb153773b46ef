use std::collections::{BTreeMap, BTreeSet};

use quorate::types::{ClientId, Epoch, Origin, ServerId, SessionId, Zxid};

use crate::checks::oracle::reference::Entry;

/// Checks that only one connection at a time acts for a session. (ZooKeeper: a request that does not come through the
/// session's owner is refused with `SessionMovedException`, -118.)
///
/// The exact rules:
///
/// 1. Each committed transaction of a session came through a connection that had been granted the session. The session's
///    creation and expiry are exempt.
/// 2. If a connection requests a session that another connection already has, it becomes the owner when the leader
///    learns of the request. This check cannot observe that moment, but it precedes the new owner's first transaction.
///    After that transaction, no transaction of the old owner is committed, except the end of the session, which any
///    connection may request.
/// 3. The old connection is closed once its server has applied the new owner's first transaction.
/// 4. No server has two connections of a session.
/// 5. A leader that keeps clients during an election logs each resumption before it grants the session, so rule 1 does not apply
///    to that entry. No write of an old owner is committed after it, even if the new owner never writes.
///
/// A session therefore moves lazily. Until its server learns of the move, the old connection can still read, and may
/// see stale data. Its writes may still be committed until the first write of the new owner, as if they had reached the
/// leader before the move. Until the new owner writes, this check cannot tell whether the leader accepted them before
/// or after the move.
///
/// These rules are sufficient for two reasons. First, each write has a `RequestId`: the client resends unanswered
/// writes before any new write, and each is executed once. Second, a read on the new connection never returns an older
/// state than the client has seen on the old one. For clients without a `RequestId`, rule 2 keeps the writes in order.
///
/// A server never reuses a `ClientId`, not even after a restart.
#[derive(Default)]
pub(crate) struct Ownership {
    /// How many of the committed transactions were checked.
    checked: usize,
    /// A logical clock that orders the requests for sessions and their grants.
    clock: u64,
    /// The connections that wait for a session, each with the `clock` value of its request.
    requested: BTreeMap<Connection, u64>,
    /// The connections that have ever asked to resume a session, each with that session and the `clock` value of its request.
    resumers: BTreeMap<Connection, (SessionId, u64)>,
    holders: BTreeMap<SessionId, BTreeMap<Connection, Holder>>,
    /// The connections that have a session now.
    attached: BTreeSet<Connection>,
    /// The attached connections whose session has a new owner, each with the zxid of the new owner's first transaction.
    outdated: BTreeMap<Connection, Zxid>,
}

type Connection = (ServerId, ClientId);

/// A connection to which a session was given.
struct Holder {
    requested_at: u64,
    given_at: u64,
    wrote: bool,
    /// The first transaction of the next owner.
    replaced_at: Option<Zxid>,
    /// The logged resumption of the next owner.
    superseded_at: Option<Zxid>,
}

const NAME: &str = "SessionOwner";

type CheckResult = Result<(), (&'static str, String)>;

impl Ownership {
    /// Handles a client's request for a new session, or for the session `resumed`.
    pub(crate) fn session_requested(
        &mut self,
        server: ServerId,
        client: ClientId,
        resumed: Option<SessionId>,
    ) {
        self.clock += 1;
        self.requested.insert((server, client), self.clock);
        if let Some(session) = resumed {
            self.resumers.insert((server, client), (session, self.clock));
        }
    }

    /// Handles a session that a server gives to a client.
    pub(crate) fn session_given(
        &mut self,
        server: ServerId,
        client: ClientId,
        session: SessionId,
    ) -> CheckResult {
        self.clock += 1;
        let given_at = self.clock;
        let requested_at = self.requested.remove(&(server, client));
        let holders = self.holders.entry(session).or_default();
        let holder = Holder {
            requested_at: requested_at.unwrap_or(0),
            given_at,
            wrote: false,
            replaced_at: None,
            superseded_at: None,
        };
        holders.insert((server, client), holder);
        // Outputs are checked after all inputs of the same turn. A client that disconnected in this turn has no session
        // any more.
        if requested_at.is_none() {
            return Ok(());
        }
        let other = holders.range(connections_of(server)).find(|(other, _)| self.attached.contains(other));
        if let Some(((_, other), _)) = other {
            return Err((
                NAME,
                format!("{client:?} is given session {session}, but {other:?} still has it there"),
            ));
        }
        self.attached.insert((server, client));
        Ok(())
    }

    /// Handles the end of a connection.
    pub(crate) fn disconnected(&mut self, server: ServerId, client: ClientId) {
        self.requested.remove(&(server, client));
        self.attached.remove(&(server, client));
        self.outdated.remove(&(server, client));
    }

    /// Handles the end of a server's process.
    pub(crate) fn down(&mut self, server: ServerId) {
        self.requested.retain(|(of, _), _| *of != server);
        self.attached.retain(|(of, _)| *of != server);
        self.outdated.retain(|(of, _), _| *of != server);
    }

    /// Returns how many of the committed transactions were checked.
    pub(crate) const fn checked(&self) -> usize {
        self.checked
    }

    /// Checks the transactions that were committed next. The leaders of `keeping_epochs` log resumptions.
    pub(crate) fn committed(&mut self, entries: &[Entry], keeping_epochs: &BTreeSet<Epoch>) -> CheckResult {
        for entry in entries {
            self.checked += 1;
            let Entry { zxid, session, origin, .. } = entry;
            let is_creation = session.as_u64() == zxid.as_u64();
            if is_creation {
                continue;
            }
            let Some(Origin { server, client, .. }) = *origin else { continue };
            if entry.is_resumption() && keeping_epochs.contains(&zxid.epoch()) {
                self.check_resumption(*zxid, *session, (server, client))?;
            } else {
                self.check(entry, (server, client))?;
            }
        }
        Ok(())
    }

    /// Checks rule 3 (replaced connections are closed) for a server that has applied everything up to `zxid`.
    pub(crate) fn applied(&self, server: ServerId, zxid: Zxid) -> CheckResult {
        if self.outdated.is_empty() {
            return Ok(());
        }
        match self.outdated.range(connections_of(server)).find(|(_, replaced_at)| **replaced_at <= zxid) {
            Some(((_, client), replaced_at)) => {
                let what = format!(
                    "{client:?} is still open at {zxid}, although its session wrote through another connection at {replaced_at}"
                );
                Err((NAME, what))
            }
            None => Ok(()),
        }
    }

    fn check_resumption(&mut self, zxid: Zxid, session: SessionId, by: Connection) -> CheckResult {
        let (server, client) = by;
        let Some(&(_, requested_at)) = self.resumers.get(&by).filter(|(resumed, _)| *resumed == session)
        else {
            let what = format!(
                "{zxid} resumes session {session} for {client:?} of S{server}, which never asked for it"
            );
            return Err((NAME, what));
        };
        for holder in self.holders.entry(session).or_default().values_mut() {
            if holder.given_at < requested_at {
                holder.superseded_at.get_or_insert(zxid);
            }
        }
        Ok(())
    }

    fn check(&mut self, entry: &Entry, through: Connection) -> CheckResult {
        let Entry { zxid, session, .. } = *entry;
        let (server, client) = through;
        let came = || format!("{zxid} of session {session} came through {client:?} of S{server}");
        let Some(holders) = self.holders.get_mut(&session) else {
            return Err((NAME, format!("{}, but the session was never given to a connection", came())));
        };
        let Some(holder) = holders.get_mut(&through) else {
            return Err((NAME, format!("{}, which was never given the session", came())));
        };
        if let Some(replaced_at) = holder.replaced_at
            && !entry.ends_session()
        {
            return Err((
                NAME,
                format!(
                    "{}, but the session has written through another connection at {replaced_at}",
                    came()
                ),
            ));
        }
        if let Some(superseded_at) = holder.superseded_at
            && entry.needs_owner()
        {
            let what =
                format!("{}, but another connection has resumed the session at {superseded_at}", came());
            return Err((NAME, what));
        }
        if std::mem::replace(&mut holder.wrote, true) {
            return Ok(());
        }
        let requested_at = holder.requested_at;
        let before = holders
            .iter_mut()
            .filter(|(_, other)| other.given_at < requested_at && other.replaced_at.is_none());
        for (connection, other) in before {
            other.replaced_at = Some(zxid);
            if self.attached.contains(connection) {
                self.outdated.insert(*connection, zxid);
            }
        }
        Ok(())
    }
}

fn connections_of(server: ServerId) -> std::ops::RangeInclusive<Connection> {
    (server, ClientId::new(0))..=(server, ClientId::new(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate::types::{ErrorCode, Txn};

    const OLD: Connection = (ServerId::new(1), ClientId::new(10));
    const NEW: Connection = (ServerId::new(2), ClientId::new(20));

    fn zxid(counter: u32) -> Zxid {
        Zxid::new(Epoch::new(1), counter)
    }

    /// The session that was created at 1.1.
    fn session() -> SessionId {
        SessionId::from_u64(zxid(1).as_u64())
    }

    fn requests(ownership: &mut Ownership, (server, client): Connection) {
        ownership.session_requested(server, client, Some(session()));
    }

    fn is_given(ownership: &mut Ownership, (server, client): Connection) -> bool {
        ownership.session_given(server, client, session()).is_ok()
    }

    /// Commits a transaction of the session at `zxid(counter)` through the given connection. Returns whether the check accepts it.
    fn writes(ownership: &mut Ownership, counter: u32, (server, client): Connection) -> bool {
        let origin = Origin { server, client, number: counter.into() };
        ownership.committed(&[Entry::empty(zxid(counter), session(), Some(origin))], &BTreeSet::new()).is_ok()
    }

    /// Commits the resumption of the session at `zxid(counter)`. Returns whether the check accepts it.
    fn resumes(
        ownership: &mut Ownership,
        counter: u32,
        (server, client): Connection,
        leader_keeps: bool,
    ) -> bool {
        let origin = Origin { server, client, number: 0 };
        let entry =
            Entry::of(zxid(counter), session(), Some(origin), Txn::Refused(ErrorCode::SessionMoved.into()));
        let keeping_epochs = leader_keeps.then_some(Epoch::new(1)).into_iter().collect();
        ownership.committed(&[entry], &keeping_epochs).is_ok()
    }

    /// A session that was created through `OLD`, and has written through it.
    fn owned() -> Ownership {
        let mut ownership = Ownership::default();
        requests(&mut ownership, OLD);
        assert!(writes(&mut ownership, 1, OLD), "a session is created before it is granted to a connection");
        assert!(is_given(&mut ownership, OLD));
        assert!(writes(&mut ownership, 2, OLD));
        ownership
    }

    /// The same session after it has moved to `NEW`.
    fn moved() -> Ownership {
        let mut ownership = owned();
        requests(&mut ownership, NEW);
        assert!(is_given(&mut ownership, NEW));
        ownership
    }

    #[test]
    fn scn_64_write_through_the_old_connection_after_the_new_one_wrote_is_found() {
        let mut ownership = moved();
        assert!(writes(&mut ownership, 3, OLD), "the write may have reached the leader before the move");
        assert!(writes(&mut ownership, 4, NEW));
        assert!(writes(&mut ownership, 5, NEW));
        assert!(!writes(&mut ownership, 6, OLD));
    }

    #[test]
    fn write_through_the_old_connection_after_a_logged_resumption_is_found() {
        let mut ownership = owned();
        requests(&mut ownership, NEW);
        assert!(writes(&mut ownership, 3, OLD));
        assert!(resumes(&mut ownership, 4, NEW, true));
        assert!(ownership.applied(OLD.0, zxid(4)).is_ok(), "the old connection may stay open");
        assert!(!writes(&mut ownership, 5, OLD));
    }

    #[test]
    fn logged_resumption_without_a_request_or_without_the_setting_is_found() {
        let mut ownership = owned();
        assert!(!resumes(&mut ownership, 3, NEW, true));
        requests(&mut ownership, NEW);
        assert!(!resumes(&mut ownership, 4, NEW, false));
    }

    #[test]
    fn first_write_through_an_old_connection_is_found() {
        let mut ownership = Ownership::default();
        requests(&mut ownership, OLD);
        assert!(is_given(&mut ownership, OLD));
        requests(&mut ownership, NEW);
        assert!(is_given(&mut ownership, NEW));
        assert!(writes(&mut ownership, 2, NEW));
        let expiry = Entry::empty(zxid(3), session(), None);
        assert!(
            ownership.committed(&[expiry], &BTreeSet::new()).is_ok(),
            "an expiry comes through no connection"
        );
        assert!(!writes(&mut ownership, 4, OLD));
    }

    #[test]
    fn session_may_move_often_but_never_back_to_an_old_connection() {
        let mut ownership = moved();
        assert!(writes(&mut ownership, 3, NEW));
        let third = (OLD.0, ClientId::new(11));
        ownership.disconnected(OLD.0, OLD.1);
        requests(&mut ownership, third);
        assert!(is_given(&mut ownership, third));
        assert!(writes(&mut ownership, 4, third), "a new connection to the first server may write");
        assert!(!writes(&mut ownership, 5, NEW));
    }

    #[test]
    fn each_of_two_simultaneous_connections_may_be_the_owner() {
        let mut ownership = owned();
        let third = (ServerId::new(3), ClientId::new(30));
        requests(&mut ownership, NEW);
        requests(&mut ownership, third);
        assert!(is_given(&mut ownership, third) && is_given(&mut ownership, NEW));
        assert!(writes(&mut ownership, 3, NEW) && writes(&mut ownership, 4, third));
        assert!(!writes(&mut ownership, 5, OLD), "both new connections replace the old one");
    }

    #[test]
    fn write_through_a_connection_without_the_session_is_found() {
        let mut ownership = owned();
        requests(&mut ownership, NEW);
        assert!(!writes(&mut ownership, 3, NEW));
        assert!(!writes(&mut Ownership::default(), 3, OLD));
    }

    #[test]
    fn an_old_connection_that_its_server_does_not_close_is_found() {
        let mut ownership = moved();
        assert!(ownership.applied(OLD.0, zxid(3)).is_ok(), "the old server may not know of the move yet");
        assert!(writes(&mut ownership, 4, NEW));
        assert!(ownership.applied(OLD.0, zxid(3)).is_ok());
        assert!(ownership.applied(NEW.0, zxid(4)).is_ok());
        assert!(ownership.applied(OLD.0, zxid(4)).is_err());
        ownership.disconnected(OLD.0, OLD.1);
        assert!(ownership.applied(OLD.0, zxid(4)).is_ok());
    }

    #[test]
    fn two_connections_of_a_session_on_one_server_are_found() {
        let second = (OLD.0, ClientId::new(11));
        let mut ownership = owned();
        requests(&mut ownership, second);
        assert!(!is_given(&mut ownership, second));
        for is_down in [true, false] {
            let mut ownership = owned();
            if is_down {
                ownership.down(OLD.0)
            } else {
                ownership.disconnected(OLD.0, OLD.1)
            }
            requests(&mut ownership, second);
            assert!(is_given(&mut ownership, second));
        }
    }
}
