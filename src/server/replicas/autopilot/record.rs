//! The content of the file `replica`: who this replica is, and what it has promised.
//!
//! The checksum of the file covers the names of the fields. So these types, and those in them, can gain no field within format 1.

use serde::{Deserialize, Serialize};

use super::report::{BootstrapProposal, List, MemberInfo, ReplicaInfo, Standing};
use crate::types::{ClusterId, ServerId};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// With the address of its last start.
    #[serde(rename = "seat")]
    pub(super) replica: ReplicaInfo,
    pub(crate) state: State,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum State {
    New,
    Promised(BootstrapProposal),
    Member(AssignedId),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct AssignedId {
    pub(crate) cluster: ClusterId,
    pub(crate) server: ServerId,
    /// The list that its server starts with until it has the stored members.
    pub(crate) initial: List,
    pub(super) founding: Option<BootstrapProposal>,
    /// Whether it is a founder whose server has never run. Only then may it vote without data.
    pub(crate) needs_format: bool,
}

impl Record {
    /// Returns the record for an empty directory. `disk` is a random number.
    pub(crate) const fn new(disk: u64, address: String) -> Self {
        Self { replica: ReplicaInfo { disk, attempt: 0, address }, state: State::New }
    }

    /// Returns the ids of a member.
    pub(crate) const fn identity(&self) -> Option<&AssignedId> {
        if let State::Member(identity) = &self.state { Some(identity) } else { None }
    }

    /// Returns the record of a founder once its directory is formatted.
    pub(crate) fn formatted(mut self) -> Self {
        if let State::Member(identity) = &mut self.state {
            identity.needs_format = false;
        }
        self
    }

    pub(super) fn standing(&self) -> Standing {
        match self.state.clone() {
            State::New => Standing::New,
            State::Promised(founding) => Standing::Promised(founding),
            State::Member(AssignedId { cluster, server, founding, .. }) => {
                Standing::Member(MemberInfo::new(cluster, server, founding))
            }
        }
    }

    /// Returns the addresses at which other replicas were, and the last one of this replica. A copy may run there.
    pub(super) fn addresses(&self) -> impl Iterator<Item = String> {
        let others = match &self.state {
            State::New => List::new(),
            State::Promised(founding) => founding.list(),
            State::Member(identity) => identity.initial.clone(),
        };
        others.into_values().map(|entry| entry.address).chain([self.replica.address.clone()])
    }
}
