mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use thiserror::Error;

use crate::types::{ServerId, ServerLine, Voter, VoterList};

/// How a server takes part in votes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Member {
    /// Whether the server votes. If not, it is an observer.
    pub voting: bool,
    /// The weight of its vote. A voter of weight 0 does not count towards a quorum, and does not vote in elections.
    pub weight: u32,
    /// The group of the server, if the ensemble uses hierarchical quorums.
    pub group: u32,
}

impl Member {
    pub(crate) const VOTER: Self = Self { voting: true, weight: 1, group: 0 };
    pub(crate) const OBSERVER: Self = Self { voting: false, weight: 0, group: 0 };
}

/// All servers that work together: the voters and the observers. Their addresses may be included.
///
/// As text it has the form of ZooKeeper's dynamic configuration. The line of a server without an address contains only its role.
///
/// ```
/// use quorate::ServerId;
/// use quorate::peer::{Ensemble, EnsembleError};
///
/// let ensemble: Ensemble = "server.1=zk1:2888:3888;2181\nserver.2=zk2:2888:3888:observer;2181".parse()?;
/// assert!(ensemble.member(ServerId::new(1)).is_some_and(|member| member.voting));
/// # Ok::<(), EnsembleError>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Ensemble {
    members: BTreeMap<ServerId, Member>,
    addresses: BTreeMap<ServerId, ServerLine>,
    /// The members whose addresses are only defaults: a server uses the address in its own configuration if it has one.
    /// Behind NAT or tunnels, each server reaches the others at different addresses. Only the lists that a leader stores
    /// have such members. They are ignored when lists are compared.
    overridable: BTreeSet<ServerId>,
}

impl PartialEq for Ensemble {
    fn eq(&self, other: &Self) -> bool {
        (&self.members, &self.addresses) == (&other.members, &other.addresses)
    }
}

impl Eq for Ensemble {}

impl Hash for Ensemble {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.members, &self.addresses).hash(state);
    }
}

impl Ensemble {
    /// Creates an ensemble in which each of `voters` has one vote.
    pub fn majority(voters: impl IntoIterator<Item = ServerId>) -> Self {
        Self::default().with_members(voters, Member::VOTER)
    }

    /// Returns the ensemble with `observers` added.
    #[must_use]
    pub fn with_observers(self, observers: impl IntoIterator<Item = ServerId>) -> Self {
        self.with_members(observers, Member::OBSERVER)
    }

    /// Returns the ensemble with `servers` added, each configured as `member`. Replaces the entry of a server that was
    /// already there.
    #[must_use]
    pub fn with_members(mut self, servers: impl IntoIterator<Item = ServerId>, member: Member) -> Self {
        self.members.extend(servers.into_iter().map(|server| (server, member)));
        self
    }

    /// Returns the ensemble with the address of `server` set. The role in `line` has no effect.
    #[must_use]
    pub fn with_address(mut self, server: ServerId, line: ServerLine) -> Self {
        self.addresses.insert(server, line);
        self
    }

    /// Returns the ensemble with its voters in these groups, each given as its number and its servers. Does nothing if
    /// there are no groups. Observers may be listed, but belong to no group.
    ///
    /// # Errors
    ///
    /// Returns an error unless each voter is in exactly one group, and each listed server is a member.
    pub fn with_groups(
        self,
        groups: impl IntoIterator<Item = (u32, Vec<ServerId>)>,
    ) -> Result<Self, EnsembleError> {
        let mut ensemble = self;
        let grouped = ensemble.set_groups(groups)?;
        let is_left_out = |(server, member): &(ServerId, Member)| member.voting && !grouped.contains(server);
        let left_out = if grouped.is_empty() { None } else { ensemble.members().find(is_left_out) };
        left_out.map_or(Ok(ensemble), |(server, _)| Err(EnsembleError::NoGroup(server)))
    }

    /// Returns all servers, ordered by id.
    pub fn members(&self) -> impl Iterator<Item = (ServerId, Member)> + '_ {
        self.members.iter().map(|(server, member)| (*server, *member))
    }

    /// Returns the servers that vote.
    #[must_use]
    pub fn voters(&self) -> VoterList {
        let voters = self.members().filter(|(_, member)| member.voting);
        voters.map(|(server, member)| Voter { server, weight: member.weight, group: member.group }).collect()
    }

    /// Returns the entry of `server`, or `None` if it is not in the ensemble.
    #[must_use]
    pub fn member(&self, server: ServerId) -> Option<Member> {
        self.members.get(&server).copied()
    }

    /// Returns the addresses of `server`, if they are known.
    #[must_use]
    pub fn address(&self, server: ServerId) -> Option<&ServerLine> {
        self.addresses.get(&server)
    }

    /// Returns whether a server's `configured` list disagrees with these members of a running ensemble. It does if it has
    /// other servers or roles, or an address that a [`MemberChange`](super::MemberChange) has replaced.
    #[doc(hidden)]
    #[must_use]
    pub fn differs_from(&self, configured: &Self) -> bool {
        let used = self.seen_from(configured);
        // A server may list itself with the address at which it listens.
        let is_replaced = |(server, line): (&ServerId, &ServerLine)| {
            !line.quorum.is_wildcard() && used.address(*server).is_some_and(|used| used.quorum != line.quorum)
        };
        !self.has_same_members(configured) || configured.addresses.iter().any(is_replaced)
    }

    /// Returns whether both ensembles have the same members in the same roles and groups. Their addresses, and the
    /// numbers of their groups, may differ.
    pub(in crate::peer) fn has_same_members(&self, other: &Self) -> bool {
        self.roles().eq(other.roles())
    }

    /// Returns the role and weight of each member, and the first voter of its group.
    fn roles(&self) -> impl Iterator<Item = (ServerId, Option<(u32, ServerId)>)> + '_ {
        let mut firsts = BTreeMap::new();
        self.members().map(move |(server, member)| {
            (server, member.voting.then(|| (member.weight, *firsts.entry(member.group).or_insert(server))))
        })
    }

    pub(in crate::peer) fn has_addresses(&self) -> bool {
        !self.addresses.is_empty()
    }

    pub(in crate::peer) fn without_addresses(&self) -> Self {
        Self { members: self.members.clone(), ..Self::default() }
    }

    /// Returns whether a server's own configuration overrides the address of `server`.
    pub(in crate::peer) fn is_overridable(&self, server: ServerId) -> bool {
        self.overridable.contains(&server)
    }

    /// Returns the ensemble in which exactly the addresses of the servers that satisfy `is` are overridable.
    pub(in crate::peer) fn with_overridable(mut self, is: impl Fn(ServerId) -> bool) -> Self {
        self.overridable = self.addresses.keys().copied().filter(|server| is(*server)).collect();
        self
    }

    /// Returns the ensemble with the addresses that a server uses if it is `configured` with that list.
    pub(in crate::peer) fn seen_from(&self, configured: &Self) -> Self {
        let own = |server: &ServerId| Some((*server, configured.address(*server)?.clone()));
        let mut seen = self.clone();
        seen.addresses.extend(self.overridable.iter().filter_map(own));
        seen
    }

    /// Returns the ensemble in which each member without an address has the one from `other`, overridable as it is there. An
    /// address that has passed to another member is left out.
    pub(in crate::peer) fn with_missing_addresses(mut self, other: &Self) -> Self {
        let mut taken: BTreeSet<_> = self.addresses.values().map(|line| line.quorum.to_string()).collect();
        for (server, member) in &self.members {
            let missing = if self.addresses.contains_key(server) { None } else { other.address(*server) };
            if let Some(line) = missing.filter(|line| taken.insert(line.quorum.to_string())) {
                self.addresses.insert(*server, ServerLine { observer: !member.voting, ..line.clone() });
                self.overridable.extend(other.overridable.get(server));
            }
        }
        self
    }

    /// Adds those of `voters` that are no members.
    pub(in crate::peer) fn add_missing_voters(&mut self, voters: &VoterList) {
        for Voter { server, weight, group } in voters.iter() {
            self.members.entry(server).or_insert(Member { voting: true, weight, group });
        }
    }

    /// Adds the members of `others` with their addresses. Replaces the entries of servers that were already there.
    pub(in crate::peer) fn extend<'a>(&mut self, others: impl IntoIterator<Item = &'a Self>) {
        for other in others {
            self.members.extend(&other.members);
            self.addresses.extend(other.addresses.iter().map(|(server, line)| (*server, line.clone())));
        }
    }

    pub(in crate::peer) fn remove(&mut self, server: ServerId) {
        self.members.remove(&server);
        self.addresses.remove(&server);
        self.overridable.remove(&server);
    }

    /// Makes these servers voters, and all other members observers.
    pub(in crate::peer) fn set_voters(&mut self, voters: &VoterList) {
        for member in self.members.values_mut() {
            *member = Member::OBSERVER;
        }
        for Voter { server, weight, group } in voters.iter() {
            self.members.insert(server, Member { voting: true, weight, group });
        }
    }

    /// Checks that the voters can form a quorum, that there are not too many of them, and that no two servers have the
    /// same address.
    pub(in crate::peer) fn check(&self) -> Result<(), EnsembleError> {
        if !self.members.values().any(|member| member.voting && member.weight > 0) {
            return Err(EnsembleError::NoVoters);
        }
        let voters = self.voters().len();
        if voters > VoterList::MAX_LEN {
            return Err(EnsembleError::TooManyVoters(voters));
        }
        let mut known = BTreeMap::new();
        for (server, line) in &self.addresses {
            if let Some(other) = known.insert((&line.quorum.host, line.quorum.port), *server) {
                return Err(EnsembleError::SameAddress(other, *server));
            }
        }
        Ok(())
    }

    /// Puts the voters into these groups. Returns the servers that the groups list.
    fn set_groups(
        &mut self,
        groups: impl IntoIterator<Item = (u32, Vec<ServerId>)>,
    ) -> Result<BTreeSet<ServerId>, EnsembleError> {
        let mut grouped = BTreeSet::new();
        for (group, servers) in groups {
            for server in servers {
                let member = self.member_mut(server)?;
                if member.voting {
                    member.group = group;
                }
                if !grouped.insert(server) {
                    return Err(EnsembleError::TwoGroups(server));
                }
            }
        }
        Ok(grouped)
    }

    pub(crate) fn voter_ids(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.members().filter(|(_, member)| member.voting).map(|(server, _)| server)
    }

    fn member_mut(&mut self, server: ServerId) -> Result<&mut Member, EnsembleError> {
        self.members.get_mut(&server).ok_or(EnsembleError::Unknown(server))
    }
}

/// Why a list of servers is invalid. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum EnsembleError {
    /// A line cannot be parsed.
    #[error("`{0}`: {1}; write server.4=host:2888:3888, followed by :observer for an observer")]
    Line(String, String),
    /// A server is listed twice.
    #[error("server {0} is listed twice; give each server its own id")]
    Twice(ServerId),
    /// A weight or a group is given for a server that is not listed.
    #[error("server {0} has a weight or a group, but is not listed; add the server, or remove the line")]
    Unknown(ServerId),
    /// Two servers have the same address.
    #[error("servers {0} and {1} have the same address; give each server its own address")]
    SameAddress(ServerId, ServerId),
    /// No server could ever be elected.
    #[error("there is no voter of weight above 0; make at least one server a voter")]
    NoVoters,
    /// The text of the list is too long.
    #[error("the list of servers is too long ({0} bytes), the limit is 64 KiB; remove some observers")]
    TooLong(usize),
    /// There are more voters than supported.
    #[error("there are {0} voters, but at most {max} are supported; make the others observers", max = VoterList::MAX_LEN)]
    TooManyVoters(usize),
    /// A server is listed in more than one group.
    #[error("server {0} is in two groups; put each server into one group")]
    TwoGroups(ServerId),
    /// A voter has no group, although other voters have. It would form a group of its own, and a quorum might be
    /// impossible without it.
    #[error("server {0} votes but is not in a group; put each voting server into a group, as in group.1={0}")]
    NoGroup(ServerId),
    /// A server that is to be removed is not a member.
    #[error(
        "server {0} is not a member, so nothing was changed; check its id, or add the new server without removing one"
    )]
    NotAMember(ServerId),
    /// The server that is to replace a member has the id of another voter.
    #[error(
        "server {0} is already a voter, so nothing was changed; give the new server an id that was never used"
    )]
    IdInUse(ServerId),
}
