use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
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
    const VOTER: Self = Self { voting: true, weight: 1, group: 0 };
    const OBSERVER: Self = Self { voting: false, weight: 0, group: 0 };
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
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Ensemble {
    members: BTreeMap<ServerId, Member>,
    addresses: BTreeMap<ServerId, ServerLine>,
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

    /// Returns whether both ensembles have the same members in the same roles. Their addresses may differ.
    pub(super) fn has_same_members(&self, other: &Self) -> bool {
        self.members == other.members
    }

    /// Adds the members of `others` with their addresses. Replaces the entries of servers that were already there.
    pub(super) fn extend<'a>(&mut self, others: impl IntoIterator<Item = &'a Self>) {
        for other in others {
            self.members.extend(&other.members);
            self.addresses.extend(other.addresses.iter().map(|(server, line)| (*server, line.clone())));
        }
    }

    pub(super) fn remove(&mut self, server: ServerId) {
        self.members.remove(&server);
        self.addresses.remove(&server);
    }

    /// Makes these servers voters, and all other members observers.
    pub(super) fn set_voters(&mut self, voters: &VoterList) {
        self.members.values_mut().for_each(|member| *member = Member::OBSERVER);
        for Voter { server, weight, group } in voters.iter() {
            self.members.insert(server, Member { voting: true, weight, group });
        }
    }

    /// Checks that the voters can form a quorum, that there are not too many of them, and that no two servers have the
    /// same address.
    pub(super) fn check(&self) -> Result<(), EnsembleError> {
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

    fn parse_server(&mut self, key: &str, value: &str) -> Result<(), EnsembleError> {
        let server = server_id(key)?;
        let (observer, line) = match value.trim() {
            "participant" => (false, None),
            "observer" => (true, None),
            value => {
                let line: ServerLine = value
                    .parse()
                    .map_err(|error| EnsembleError::Line(format!("server.{key}={value}"), error))?;
                (line.observer, Some(line))
            }
        };
        let member = if observer { Member::OBSERVER } else { Member::VOTER };
        if self.members.insert(server, member).is_some() {
            return Err(EnsembleError::Twice(server));
        }
        self.addresses.extend(line.map(|line| (server, line)));
        Ok(())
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
    #[error("the list of servers is too long ({0} bytes); remove some observers")]
    TooLong(usize),
    /// There are more voters than supported.
    #[error("there are {0} voters, but at most {max} are supported; make the others observers", max = VoterList::MAX_LEN)]
    TooManyVoters(usize),
}

/// Parses lines that are separated by line breaks or commas. Comments and the line `version=` are ignored.
impl FromStr for Ensemble {
    type Err = EnsembleError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut ensemble = Self::default();
        let mut later = Vec::new();
        for line in text.split(['\n', ',']).map(str::trim).filter(|line| !line.is_empty()) {
            if line.starts_with('#') {
                continue;
            }
            let malformed =
                || EnsembleError::Line(line.to_owned(), "not a server, group or weight".to_owned());
            let (key, value) = line.split_once('=').ok_or_else(malformed)?;
            match key.trim().split_once('.') {
                Some(("server", id)) => ensemble.parse_server(id, value)?,
                Some((kind @ ("group" | "weight"), id)) => later.push((kind, server_id(id)?, value)),
                None if key.trim() == "version" => {}
                // As in ZooKeeper, `server.` may be left out.
                None => ensemble.parse_server(key, value)?,
                Some(_) => return Err(malformed()),
            }
        }
        for (kind, id, value) in later {
            let number = |text: &str| {
                text.trim()
                    .parse::<u32>()
                    .map_err(|error| EnsembleError::Line(format!("{kind}.{id}={value}"), error.to_string()))
            };
            if kind == "weight" {
                ensemble.member_mut(id)?.weight = number(value)?;
            } else {
                let group = number(&id.to_string())?;
                for server in value.split(':') {
                    ensemble.member_mut(server_id(server)?)?.group = group;
                }
            }
        }
        let observers = ensemble.members.values_mut().filter(|member| !member.voting);
        observers.for_each(|observer| *observer = Member::OBSERVER);
        Ok(ensemble)
    }
}

fn server_id(text: &str) -> Result<ServerId, EnsembleError> {
    let number = text.trim().parse::<i64>().ok().and_then(|number| u64::try_from(number).ok());
    let error = || EnsembleError::Line(text.to_owned(), "not a server id".to_owned());
    number.map(ServerId::new).ok_or_else(error)
}

/// Prints one line for each server, without a line break at the end.
impl fmt::Display for Ensemble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (server, member)) in self.members().enumerate() {
            write!(f, "{}server.{server}=", if index > 0 { "\n" } else { "" })?;
            match self.addresses.get(&server) {
                Some(line) => write!(f, "{}", ServerLine { observer: !member.voting, ..line.clone() })?,
                None => f.write_str(if member.voting { "participant" } else { "observer" })?,
            }
        }
        let voters = || self.members().filter(|(_, member)| member.voting);
        let groups: BTreeSet<u32> =
            voters().map(|(_, member)| member.group).filter(|group| *group > 0).collect();
        for group in groups {
            let servers = voters().filter(|(_, member)| member.group == group);
            let servers: Vec<_> = servers.map(|(server, _)| server.to_string()).collect();
            write!(f, "\ngroup.{group}={}", servers.join(":"))?;
        }
        for (server, member) in voters().filter(|(_, member)| member.weight != 1) {
            write!(f, "\nweight.{server}={}", member.weight)?;
        }
        Ok(())
    }
}

impl From<Ensemble> for String {
    fn from(ensemble: Ensemble) -> Self {
        ensemble.to_string()
    }
}

impl TryFrom<String> for Ensemble {
    type Error = EnsembleError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_has_zookeepers_form_and_can_be_parsed_again() {
        let text = "server.1=zk1:2888:3888:participant;0.0.0.0:2181\nserver.2=[::1]:1:2:participant\n\
                    server.3=zk3:2888:3888:observer\nserver.4=participant\ngroup.1=1:2\ngroup.2=4\nweight.1=3";
        let ensemble: Ensemble = text.parse().unwrap();
        assert_eq!(ensemble.to_string(), text);
        let voter = |server, weight, group| Voter { server: ServerId::new(server), weight, group };
        let voters = [voter(1, 3, 1), voter(2, 1, 1), voter(4, 1, 2)];
        assert_eq!(ensemble.voters(), voters.into_iter().collect());
        assert_eq!(ensemble.check(), Ok(()));
        let short = "5=zk5:1:2:observer , # a comment,version=100".parse::<Ensemble>().unwrap();
        assert_eq!(short.to_string(), "server.5=zk5:1:2:observer");
    }

    #[test]
    fn invalid_lists_are_refused() {
        let id = ServerId::new;
        for (text, error) in [
            ("server.1=participant,server.1=observer", EnsembleError::Twice(id(1))),
            ("server.1=participant,weight.2=3", EnsembleError::Unknown(id(2))),
        ] {
            assert_eq!(text.parse::<Ensemble>(), Err(error));
        }
        for text in ["some thing", "server.x=participant", "server.1=zk1", "port.1=2", "server.-1=observer"] {
            assert!(matches!(text.parse::<Ensemble>(), Err(EnsembleError::Line(..))), "{text}");
        }
        let check = |text: &str| text.parse::<Ensemble>().unwrap().check();
        assert_eq!(check("server.1=observer"), Err(EnsembleError::NoVoters));
        assert_eq!(check("server.1=a:1:2,server.2=a:1:3"), Err(EnsembleError::SameAddress(id(1), id(2))));
    }
}
