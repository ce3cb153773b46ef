//! An [`Ensemble`] as text: ZooKeeper's dynamic configuration.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::types::{ServerId, ServerLine};

use super::{Ensemble, EnsembleError, Member};

/// The longest text that is parsed. It leaves room for the comments that `/zookeeper/config` has beside the longest list.
const MAX_TEXT_LEN: usize = 256 << 10;

/// The comment that precedes the members with overridable addresses.
const OVERRIDABLE: &str = "# addresses that each server's own configuration overrides:";

/// The number and the servers of each group.
type Groups = Vec<(u32, Vec<ServerId>)>;

type LineParser = fn(&str) -> Result<ServerLine, String>;

/// Parses lines that are separated by line breaks or commas. Comments and the line `version=` are ignored; a comment
/// that begins a line may contain commas. If there are groups, each voter must be in exactly one.
impl FromStr for Ensemble {
    type Err = EnsembleError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() > MAX_TEXT_LEN {
            return Err(EnsembleError::TooLong(text.len()));
        }
        let (ensemble, groups) = parse_lines(text, str::parse)?;
        ensemble.with_groups(groups)
    }
}

/// Prints one line for each server, without a line break at the end.
impl fmt::Display for Ensemble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, true)
    }
}

impl Ensemble {
    /// Parses a list that a server has stored or sent. Earlier releases print no line for group 0, so a voter without a
    /// group is in that group.
    pub(crate) fn from_stored(text: &str) -> Result<Self, EnsembleError> {
        let (mut ensemble, groups) = parse_lines(text, ServerLine::from_stored)?;
        ensemble.set_groups(groups)?;
        let overridable = text.lines().find_map(|line| line.strip_prefix(OVERRIDABLE)).unwrap_or_default();
        ensemble.overridable = overridable.split_whitespace().map(server_id).collect::<Result<_, _>>()?;
        Ok(ensemble)
    }

    /// Returns the text for [`from_stored`](Self::from_stored).
    pub(in crate::peer) fn to_stored(&self) -> String {
        let servers: Vec<_> = self.overridable.iter().map(ToString::to_string).collect();
        if servers.is_empty() {
            self.to_string()
        } else {
            format!("{self}\n{OVERRIDABLE} {}", servers.join(" "))
        }
    }

    /// Returns the text of which hashes are computed. It must never change, because the hashes are stored.
    pub(in crate::peer) fn to_hashed(&self) -> String {
        let mut text = String::new();
        let _writing_to_a_string_cannot_fail = self.write(&mut text, false);
        text
    }

    fn write(&self, out: &mut impl fmt::Write, shows_group_zero: bool) -> fmt::Result {
        let mut groups: BTreeMap<u32, String> = BTreeMap::new();
        for (index, (server, member)) in self.members().enumerate() {
            write!(out, "{}server.{server}=", if index > 0 { "\n" } else { "" })?;
            match self.addresses.get(&server) {
                Some(line) => write!(out, "{}", ServerLine { observer: !member.voting, ..line.clone() })?,
                None => out.write_str(if member.voting { "participant" } else { "observer" })?,
            }
            if member.voting {
                let servers = groups.entry(member.group).or_default();
                write!(servers, "{}{server}", if servers.is_empty() { "" } else { ":" })?;
            }
        }
        if groups.len() == 1 || !shows_group_zero {
            groups.remove(&0);
        }
        for (group, servers) in groups {
            write!(out, "\ngroup.{group}={servers}")?;
        }
        for (server, member) in self.members().filter(|(_, member)| member.voting && member.weight != 1) {
            write!(out, "\nweight.{server}={}", member.weight)?;
        }
        Ok(())
    }

    fn parse_server(&mut self, key: &str, value: &str, parse: LineParser) -> Result<(), EnsembleError> {
        let server = server_id(key)?;
        let (observer, line) = match value.trim() {
            "participant" => (false, None),
            "observer" => (true, None),
            value => {
                let line = parse(value)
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
}

/// Returns the servers with their weights, and the groups.
fn parse_lines(text: &str, parse: LineParser) -> Result<(Ensemble, Groups), EnsembleError> {
    let mut ensemble = Ensemble::default();
    let mut groups = Vec::new();
    let mut weights = Vec::new();
    let has_content = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let lines = text.lines().map(str::trim).filter(has_content);
    for line in lines.flat_map(|line| line.split(',')).map(str::trim).filter(has_content) {
        let malformed = || EnsembleError::Line(line.to_owned(), "not a server, group or weight".to_owned());
        let number = |text: &str| {
            text.trim()
                .parse::<u32>()
                .map_err(|error| EnsembleError::Line(line.to_owned(), error.to_string()))
        };
        let (key, value) = line.split_once('=').ok_or_else(malformed)?;
        match key.trim().split_once('.') {
            Some(("server", id)) => ensemble.parse_server(id, value, parse)?,
            Some(("group", group)) => {
                groups.push((number(group)?, value.split(':').map(server_id).collect::<Result<_, _>>()?));
            }
            Some(("weight", id)) => weights.push((server_id(id)?, number(value)?)),
            None if key.trim() == "version" => {}
            // As in ZooKeeper, `server.` may be left out.
            None => ensemble.parse_server(key, value, parse)?,
            Some(_) => return Err(malformed()),
        }
    }
    for (server, weight) in weights {
        let member = ensemble.member_mut(server)?;
        if member.voting {
            member.weight = weight;
        }
    }
    Ok((ensemble, groups))
}

fn server_id(text: &str) -> Result<ServerId, EnsembleError> {
    let number = text.trim().parse::<i64>().ok().and_then(|number| u64::try_from(number).ok());
    let error = || EnsembleError::Line(text.to_owned(), "not a server id".to_owned());
    number.map(ServerId::new).ok_or_else(error)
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

impl Serialize for Ensemble {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_stored())
    }
}

impl<'de> Deserialize<'de> for Ensemble {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_stored(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::types::Voter;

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
    fn line_of_comment_may_have_commas() {
        let text = " # Not in use, for now: server.2=zk2:1:2, server.3=zk3:1:2\r\nserver.1=zk1:1:2";
        assert_eq!(text.parse::<Ensemble>().unwrap().to_string(), "server.1=zk1:1:2:participant");
    }

    #[test]
    fn invalid_lists_are_refused() {
        let id = ServerId::new;
        for (text, error) in [
            ("server.1=participant,server.1=observer", EnsembleError::Twice(id(1))),
            ("server.1=participant,weight.2=3", EnsembleError::Unknown(id(2))),
            ("1=participant,group.1=1:2", EnsembleError::Unknown(id(2))),
            ("1=participant,2=participant,group.1=1", EnsembleError::NoGroup(id(2))),
            ("1=participant,2=participant,group.1=1:2,group.2=2", EnsembleError::TwoGroups(id(2))),
            (&",".repeat(300_000), EnsembleError::TooLong(300_000)),
        ] {
            assert_eq!(text.parse::<Ensemble>(), Err(error));
        }
        for text in ["some thing", "server.x=participant", "server.1=zk1", "port.1=2", "server.-1=observer"] {
            assert_matches!(text.parse::<Ensemble>(), Err(EnsembleError::Line(..)), "{text}");
        }
        let check = |text: &str| text.parse::<Ensemble>().unwrap().check();
        assert_eq!(check("server.1=observer"), Err(EnsembleError::NoVoters));
        assert_eq!(check("server.1=a:1:2,server.2=a:1:3"), Err(EnsembleError::SameAddress(id(1), id(2))));
    }

    #[test]
    fn stored_list_with_a_voter_in_no_group_keeps_its_meaning_and_its_hash() {
        let stored = "server.1=participant\nserver.2=participant\ngroup.7=2";
        let ensemble = Ensemble::from_stored(stored).unwrap();
        assert_eq!(ensemble.members().map(|(_, member)| member.group).collect::<Vec<_>>(), [0, 7]);
        assert_eq!(ensemble.to_hashed(), stored);
        assert_eq!(ensemble.to_string().parse(), Ok(ensemble));
    }

    #[test]
    fn numbers_of_groups_do_not_make_lists_differ() {
        let with = |groups| {
            format!("1=participant,2=participant,3=participant,{groups}").parse::<Ensemble>().unwrap()
        };
        let members = with("group.10=1:2,group.20=3");
        assert!(!members.differs_from(&with("group.2=1:2,group.1=3")));
        assert!(members.differs_from(&with("group.10=1,group.20=2:3")));
    }
}
