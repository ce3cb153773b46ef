//! What replicas tell each other. A report travels as JSON, so a later release can add fields.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::peer::{Ensemble, Member};
use crate::types::{ClusterId, HostPort, ServerId, ServerLine, Zxid};

/// A replica's account of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Report {
    /// A random number of this process.
    pub(super) run: u64,
    pub(super) seat: Seat,
    /// The number of voters that it expects.
    pub(super) voters: usize,
    pub(super) may_found: bool,
    /// Whether it has looked for the others and found no reason to stop. Nobody acts for a replica until then.
    pub(super) is_checked: bool,
    pub(super) standing: Standing,
    /// The addresses of other replicas that it knows.
    pub(super) knows: BTreeSet<String>,
}

/// A replica, as a possible founder.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Seat {
    /// A random number of its directory.
    pub(super) disk: u64,
    /// How many promises it has taken back. With each value, it promises itself to at most one founding.
    pub(super) attempt: u64,
    pub(super) address: String,
}

/// A proposal to found an ensemble. The first seat becomes server 1.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Founding {
    /// A random number, which also identifies the proposal.
    pub(super) cluster: ClusterId,
    pub(super) seats: Vec<Seat>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Standing {
    New,
    Promised(Founding),
    Member(Membership),
}

/// The report of a replica that has an id.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Membership {
    pub(super) cluster: ClusterId,
    pub(super) server: ServerId,
    /// `None` unless it is a founder.
    pub(super) founding: Option<Founding>,
    pub(super) is_leaving: bool,
    /// The members as it knows them, and their version. `None` until its server runs.
    pub(super) list: Option<(Zxid, List)>,
    /// `None` unless it leads.
    pub(super) door: Option<Door>,
}

/// The leader's word on who may take part.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Door {
    /// The version of `members`.
    pub(super) version: Zxid,
    pub(super) members: BTreeSet<ServerId>,
    /// The other servers that may become members.
    pub(super) welcome: BTreeSet<ServerId>,
    /// The lowest id that was not given out.
    pub(super) next_id: ServerId,
    /// The ids for the new replicas that are waiting, by disk.
    pub(super) admitted: Vec<(u64, ServerId)>,
}

/// The members of an ensemble.
pub(super) type List = BTreeMap<ServerId, Entry>;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) address: String,
    pub(super) votes: bool,
}

impl Report {
    pub(super) fn encode(&self) -> Option<Bytes> {
        codec::encode_frame(&serde_json::to_string(self).ok()?).ok()
    }

    pub(super) fn decode(frame: &[u8]) -> Option<Self> {
        let report: Self = serde_json::from_str(&codec::decode_frame::<String>(frame).ok()?).ok()?;
        host_port(&report.seat.address).map(|_| report)
    }

    pub(super) const fn membership(&self) -> Option<&Membership> {
        if let Standing::Member(membership) = &self.standing { Some(membership) } else { None }
    }

    pub(super) fn member_of(&self, cluster: ClusterId) -> Option<&Membership> {
        self.membership().filter(|membership| membership.cluster == cluster)
    }
}

impl Membership {
    /// Returns that of a replica whose server does not run yet.
    pub(super) const fn new(cluster: ClusterId, server: ServerId, founding: Option<Founding>) -> Self {
        Self { cluster, server, founding, is_leaving: false, list: None, door: None }
    }
}

impl Founding {
    /// Returns the id that `disk` has in this founding.
    pub(super) fn id_of(&self, disk: u64) -> Option<ServerId> {
        (1..).zip(&self.seats).find(|(_, seat)| seat.disk == disk).map(|(id, _)| ServerId::new(id))
    }

    pub(super) fn list(&self) -> List {
        let entry = |(id, seat): (u64, &Seat)| {
            (ServerId::new(id), Entry { address: seat.address.clone(), votes: true })
        };
        (1..).zip(&self.seats).map(entry).collect()
    }
}

impl Door {
    /// Returns whether an operator has removed `server`.
    pub(super) fn is_closed_to(&self, server: ServerId) -> bool {
        server < self.next_id && !self.members.contains(&server) && !self.welcome.contains(&server)
    }
}

/// Parses an address that can stand in a list of members.
pub(super) fn host_port(address: &str) -> Option<HostPort> {
    let line: ServerLine = format!("{address}:1").parse().ok()?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
    Some(line.quorum).filter(|parsed| {
        parsed.host.len() <= 253 && parsed.host.chars().all(is_plain) && parsed.to_string() == address
    })
}

/// Converts a list. A member whose address is invalid, or is that of a member with a higher id, gets none.
pub(super) fn to_ensemble(list: &List) -> Ensemble {
    let mut taken = BTreeSet::new();
    list.iter().rev().fold(Ensemble::default(), |ensemble, (server, Entry { address, votes })| {
        let ensemble =
            ensemble.with_members([*server], if *votes { Member::VOTER } else { Member::OBSERVER });
        let Some(quorum) = host_port(address).filter(|_| taken.insert(address)) else { return ensemble };
        let line = ServerLine {
            election_port: quorum.port,
            quorum,
            observer: !votes,
            client: None,
            more_addresses: false,
        };
        ensemble.with_address(*server, line)
    })
}

pub(super) fn to_list(ensemble: &Ensemble) -> List {
    let address = |server| ensemble.address(server).map(|line| line.quorum.to_string()).unwrap_or_default();
    ensemble
        .members()
        .map(|(server, member)| (server, Entry { address: address(server), votes: member.voting }))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_cannot_smuggle_other_text_into_the_list() {
        for address in ["app-0.app:7100", "10.0.0.1:1", "[::1]:7100"] {
            assert_eq!(host_port(address).unwrap().to_string(), address);
        }
        for address in [
            "",
            "app",
            "app:0",
            "a:1:2",
            "a:1;2",
            "a\nserver.9=b:1",
            "a,b:1",
            "a=b:1",
            "::1:7100",
            "http://a:1",
        ] {
            assert_eq!(host_port(address), None, "{address}");
        }
    }
}
