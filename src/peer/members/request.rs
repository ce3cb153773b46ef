use serde::{Deserialize, Serialize};

use crate::types::{ServerId, Zxid};

use super::{Ensemble, EnsembleError};

/// A change of the members of the ensemble.
///
/// The change is atomic. New voters first receive the data, and vote once they have it. So to replace a server, add the
/// new one and remove the old one in the same change.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "EncodedChange")]
pub struct MemberChange {
    /// The servers to add. If a server is already a member, its role and address are updated.
    pub add: Ensemble,
    /// The servers to remove. Those that are not members are ignored.
    pub remove: Vec<ServerId>,
    /// Whether to remove all servers that are not in `add`.
    pub remove_others: bool,
    /// The version that the current configuration must have, or `None` for any. The version is the zxid in the last line
    /// of `/zookeeper/config`. It is not checked if the members are already as requested, so a repeated request succeeds.
    pub expected: Option<Zxid>,
}

impl MemberChange {
    /// The maximum length of the resulting member list as text, in bytes.
    const MAX_LEN: usize = 64 << 10;

    /// More servers than the longest list has.
    const MAX_REMOVED: usize = 4_096;

    /// Adds these servers.
    #[must_use]
    pub fn add(servers: Ensemble) -> Self {
        Self { add: servers, ..Self::default() }
    }

    /// Removes these servers.
    #[must_use]
    pub fn remove(servers: impl IntoIterator<Item = ServerId>) -> Self {
        Self { remove: servers.into_iter().collect(), ..Self::default() }
    }

    /// Replaces all members by these servers.
    #[must_use]
    pub fn replace_all(servers: Ensemble) -> Self {
        Self { add: servers, remove_others: true, ..Self::default() }
    }

    /// Returns the member list that results from applying this change to `current`.
    ///
    /// # Errors
    ///
    /// Returns the reason if the result would not be a valid ensemble.
    pub fn apply(&self, current: &Ensemble) -> Result<Ensemble, EnsembleError> {
        let mut members = if self.remove_others { Ensemble::default() } else { current.clone() };
        for server in self.remove.iter() {
            members.remove(*server);
        }
        self.check_groups(&members)?;
        members.extend([&self.add]);
        let len = members.to_string().len();
        if len > Self::MAX_LEN {
            return Err(EnsembleError::TooLong(len));
        }
        members.check()?;
        // The voter would get the address of the new server, and the ensemble would have one voter fewer.
        let is_moved = |server: &ServerId| {
            let addresses = current.address(*server).zip(self.add.address(*server));
            addresses.is_some_and(|(old, new)| old.quorum != new.quorum)
        };
        let moved = self.voters_as_replacements(current).find(is_moved);
        moved.map_or(Ok(members), |server| Err(EnsembleError::IdInUse(server)))
    }

    /// Checks for mistyped ids, which [`apply`](Self::apply) accepts as ZooKeeper does. Use this for a change that a
    /// person has entered. `next` are the new members of a change in progress.
    ///
    /// # Errors
    ///
    /// Returns an error if a removed server is in neither list, or if the replacement for a server is a voter already.
    /// Repeating a replacement is no error.
    #[doc(hidden)]
    pub fn check_ids(&self, current: &Ensemble, next: Option<&Ensemble>) -> Result<(), EnsembleError> {
        let is_done = |members: &Ensemble| self.apply(members).is_ok_and(|result| result == *members);
        if self.add != Ensemble::default() && is_done(next.unwrap_or(current)) {
            return Ok(());
        }
        let is_member = |server| next.into_iter().chain([current]).any(|list| list.member(server).is_some());
        if let Some(unknown) = self.remove.iter().find(|server| !is_member(**server)) {
            return Err(EnsembleError::NotAMember(*unknown));
        }
        self.voters_as_replacements(current)
            .next()
            .map_or(Ok(()), |server| Err(EnsembleError::IdInUse(server)))
    }

    /// Returns the voters that this change adds again while it removes another member.
    fn voters_as_replacements<'a>(&'a self, current: &'a Ensemble) -> impl Iterator<Item = ServerId> + 'a {
        let is_replacement = self.remove.iter().any(|server| current.member(*server).is_some());
        let voters = current.members().filter(move |(_, member)| is_replacement && member.voting);
        let is_added =
            |server: &ServerId| self.add.member(*server).is_some() && !self.remove.contains(server);
        voters.map(|(server, _)| server).filter(is_added)
    }

    /// Checks that the added voters have groups if all voters in `kept` have, and that they do not bring the first groups
    /// to only some of the voters.
    fn check_groups(&self, kept: &Ensemble) -> Result<(), EnsembleError> {
        let has_groups =
            |list: &Ensemble| list.members().any(|(_, member)| member.voting && member.group > 0);
        let ungrouped = |list: &Ensemble, is_relevant: &dyn Fn(ServerId) -> bool| {
            let found = list
                .members()
                .find(|(server, member)| member.voting && member.group == 0 && is_relevant(*server));
            found.map(|(server, _)| server)
        };
        let left_out = match (has_groups(kept), has_groups(&self.add)) {
            (true, false) if ungrouped(kept, &|_| true).is_none() => ungrouped(&self.add, &|_| true),
            (false, true) => ungrouped(kept, &|server| self.add.member(server).is_none()),
            _ => None,
        };
        left_out.map_or(Ok(()), |server| Err(EnsembleError::NoGroup(server)))
    }
}

/// A [`MemberChange`] whose list is not parsed yet.
#[derive(Deserialize)]
struct EncodedChange {
    add: String,
    remove: Vec<ServerId>,
    remove_others: bool,
    expected: Option<Zxid>,
}

/// A change that is too long is not parsed. It becomes one that leaves no voter, so that its sender gets a refusal. A
/// decoding error would close the connection instead, and the sender would send the change again.
impl TryFrom<EncodedChange> for MemberChange {
    type Error = EnsembleError;

    fn try_from(
        EncodedChange { add, remove, remove_others, expected }: EncodedChange,
    ) -> Result<Self, Self::Error> {
        // The text may end with a comment, which is shorter than the list.
        if add.len() > 2 * Self::MAX_LEN || remove.len() > Self::MAX_REMOVED {
            return Ok(Self::replace_all(Ensemble::default()));
        }
        Ok(Self { add: Ensemble::from_stored(&add)?, remove, remove_others, expected })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    fn list(text: &str) -> Ensemble {
        text.parse().unwrap()
    }

    fn replace(old: u64, new: &str) -> MemberChange {
        MemberChange { remove: vec![ServerId::new(old)], ..MemberChange::add(list(new)) }
    }

    #[test]
    fn change_cannot_leave_a_voter_without_a_group() {
        let plain = list("1=a:1:2,2=b:1:2");
        let grouped = list("1=a:1:2,2=b:1:2,group.1=1,group.2=2");
        let add = |text, to| MemberChange::add(list(text)).apply(to).map(drop);
        let left_out = |server| Err(EnsembleError::NoGroup(ServerId::new(server)));
        assert_eq!(add("3=c:1:2", &grouped), left_out(3));
        assert_eq!(add("2=c:1:2", &grouped), left_out(2));
        assert_eq!(add("3=c:1:2,group.1=3", &plain), left_out(1));
        assert_eq!(add("3=c:1:2,group.1=3", &grouped), Ok(()));
        assert_eq!(add("3=c:1:2:observer", &grouped), Ok(()));
    }

    #[test]
    fn mistyped_ids_are_refused_but_a_replacement_can_be_repeated() {
        let before = list("1=a:1:2,2=b:1:2,3=c:1:2");
        let after = list("1=a:1:2,2=b:1:2,4=d:1:2");
        let id = ServerId::new;
        assert_eq!(replace(3, "2=d:1:2").apply(&before), Err(EnsembleError::IdInUse(id(2))));
        assert_eq!(replace(3, "2=b:1:2").check_ids(&before, None), Err(EnsembleError::IdInUse(id(2))));
        assert_eq!(replace(9, "4=d:1:2").check_ids(&before, None), Err(EnsembleError::NotAMember(id(9))));
        assert_eq!(replace(4, "").check_ids(&before, None), Err(EnsembleError::NotAMember(id(4))));
        assert_eq!(replace(4, "").check_ids(&before, Some(&after)), Ok(()));
        for (current, next) in [(&before, None), (&before, Some(&after)), (&after, None)] {
            assert_eq!(replace(3, "4=d:1:2").check_ids(current, next), Ok(()));
        }
    }

    #[test]
    fn change_that_is_too_long_is_decoded_as_an_invalid_one_without_its_list() {
        let servers = || (10..30_000).map(ServerId::new);
        for change in [MemberChange::add(Ensemble::majority(servers())), MemberChange::remove(servers())] {
            let decoded: MemberChange = codec::decode(&codec::encode(&change).unwrap()).unwrap();
            assert_eq!((decoded.add.members().count(), decoded.remove.len()), (0, 0));
            assert!(decoded.apply(&list("1=a:1:2")).is_err());
        }
    }
}
