use std::collections::BTreeMap;
use std::fmt;

use hashbrown::HashMap;

use crate::types::{ClientId, ServerId, SessionId};

/// Tracks which connection, on which server, owns each session. Used by the leader only. A write over any other
/// connection is refused with [`SessionMoved`](crate::ErrorCode::SessionMoved).
///
/// The previous owner is remembered until the new owner writes. Until then the previous owner's connection stays open.
#[derive(Default)]
pub struct SessionOwners {
    // For look-ups only: nothing depends on the random order of a hash map.
    owners: HashMap<SessionId, Owner>,
}

#[derive(Clone, Copy, Debug)]
struct Owner {
    current: (ServerId, ClientId),
    previous: Option<(ServerId, ClientId)>,
}

impl SessionOwners {
    /// Creates an empty table, for a new leader.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes this connection the owner of the session; the owner that it replaces becomes the previous owner. Only one
    /// previous owner is remembered, so any earlier previous owner is evicted and returned. Returns `None` if there was
    /// no such owner, or if [`take_previous`](Self::take_previous) has already returned it.
    pub fn set(&mut self, session: SessionId, owner: (ServerId, ClientId)) -> Option<(ServerId, ClientId)> {
        let last = self.owners.insert(session, Owner { current: owner, previous: None })?;
        if let Some(owner) = self.owners.get_mut(&session) {
            owner.previous = Some(last.current);
        }
        last.previous
    }

    /// Returns the previous owner of the session, and forgets it.
    pub fn take_previous(&mut self, session: SessionId) -> Option<(ServerId, ClientId)> {
        self.owners.get_mut(&session)?.previous.take()
    }

    /// Removes a session that has ended.
    pub fn remove(&mut self, session: SessionId) {
        self.owners.remove(&session);
    }

    /// Removes all owners.
    pub fn clear(&mut self) {
        self.owners.clear();
    }

    /// Returns the owner of the session, or `None` if no client has created or resumed it since this leader was
    /// elected.
    #[must_use]
    pub fn owner(&self, session: SessionId) -> Option<(ServerId, ClientId)> {
        self.owners.get(&session).map(|owner| owner.current)
    }
}

/// Prints the owners by session, so that equal values print alike.
impl fmt::Debug for SessionOwners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owners: BTreeMap<_, _> = self.owners.iter().collect();
        f.debug_struct("SessionOwners").field("owners", &owners).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_connection_to_take_a_session_is_its_only_owner() {
        let session = SessionId::from_u64(7);
        let here = (ServerId::new(1), ClientId::new(10));
        let there = (ServerId::new(2), ClientId::new(10));
        let mut owners = SessionOwners::new();
        assert_eq!(owners.owner(session), None);
        assert_eq!(owners.set(session, here), None);
        assert_eq!(owners.set(session, there), None);
        assert_eq!(owners.owner(session), Some(there));
        owners.remove(session);
        assert_eq!(owners.owner(session), None);
        owners.set(session, here);
        owners.clear();
        assert_eq!(owners.owner(session), None);
    }

    #[test]
    fn each_earlier_owner_is_returned_once() {
        let session = SessionId::from_u64(7);
        let [one, two, three, four] = [1, 2, 3, 4].map(|n| (ServerId::new(n), ClientId::new(n)));
        let mut owners = SessionOwners::new();
        assert_eq!(owners.take_previous(session), None);
        assert_eq!((owners.set(session, one), owners.set(session, two)), (None, None));
        assert_eq!(owners.set(session, three), Some(one));
        assert_eq!((owners.take_previous(session), owners.take_previous(session)), (Some(two), None));
        assert_eq!(owners.set(session, four), None);
        assert_eq!(owners.take_previous(session), Some(three));
    }

    #[test]
    fn debug_output_does_not_depend_on_the_order_of_insertion() {
        let print = |numbers: &mut dyn Iterator<Item = u64>| {
            let mut owners = SessionOwners::new();
            for number in numbers {
                owners.set(SessionId::from_u64(number), (ServerId::new(1), ClientId::new(number)));
            }
            format!("{owners:?}")
        };
        assert_eq!(print(&mut (1..9)), print(&mut (1..9).rev()));
    }
}
