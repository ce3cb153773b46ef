//! The inputs and outputs of the autopilot.

use std::collections::BTreeSet;

use super::awaited::Waiting;
use super::intent::Departure;
use super::record::{AssignedId, Record};
use super::report::{List, Report};
use super::rules::Rules;
use super::search::{Failure, Target};
use crate::client::ClientError;
use crate::peer::EnsembleProblem;
use crate::server::ReplicaError;
use crate::types::{ServerId, Zxid};

#[derive(Debug)]
pub(crate) enum Input {
    /// Another replica has called, with this report.
    Called(Box<Report>),
    /// The result of [`Output::Resolve`].
    Resolved(Target, Result<Vec<String>, Failure>),
    /// The result of [`Output::Call`].
    Answered(Target, Result<Box<Report>, Failure>),
    /// The record of [`Output::Persist`] is durable.
    Persisted,
    /// The result of [`Output::Observe`].
    Observed(Box<View>),
    /// The result of [`Output::Read`]. `None` if the read has failed, or the ensemble has not stored its members yet.
    Read(Option<Stored>),
    /// The result of [`Output::WriteRules`] or [`Output::ChangeMembers`].
    Written(Result<(), ClientError>),
    /// The host accepts no calls for this replica. This is repeated every few seconds while it lasts.
    HostHangs,
    /// The host will end this replica soon, but still needs its server.
    Announce(Departure),
    /// The host wants to end this replica now. An earlier announcement decides how.
    Depart(Departure),
}

#[derive(Debug)]
pub(crate) enum Output {
    /// Look up the addresses of a name.
    Resolve(Target),
    /// Send this report to a resolved address, and receive the report of the replica there.
    Call(Target, Box<Report>),
    /// Log what the replica waits for.
    Log(Waiting),
    /// Check the backup that the ensemble is to be founded from. If it is damaged, give up the start.
    CheckBackup,
    /// Replace the record in the directory.
    Persist(Record),
    /// Start the server. The outputs below, apart from `Halt`, come only after this one.
    Start(AssignedId),
    /// Reach this member at this address, whatever the list of members says.
    Reroute(ServerId, String),
    /// Give the server this list of members, which has this version.
    OfferMembers(List, Zxid),
    /// Ask the server for its status.
    Observe,
    /// Read the members and the rules from the tree.
    Read,
    /// Replace the rules, if their node has this version. `None` creates the node.
    WriteRules(Rules, Option<i32>),
    /// Change the members to this list, if they have this version.
    ChangeMembers(List, Zxid),
    /// Let the change in progress promote servers whose machines have not been compared yet.
    HurryChange,
    /// Drop the read or write in progress, and report no result for it.
    AbandonRequest,
    /// Try to hand the leadership to another voter.
    GiveWay,
    /// The replica has become ready.
    Ready,
    /// The conditions that an operator has to end have changed to these.
    Problems(Vec<EnsembleProblem>),
    /// Log that the ensemble has refused a write of its leader.
    LogRefusal(ClientError),
    /// Log that the replica ends although the quorum needs it.
    LogLostQuorum,
    /// The host may stop the server now. This answers [`Input::Depart`].
    Departed(Result<(), ReplicaError>),
    /// The replica must not take part. Stop it.
    Halt(ReplicaError),
}

/// The status of this replica's server.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) is_serving: bool,
    pub(crate) leader: Option<ServerId>,
    /// The end of its history.
    pub(crate) tip: Zxid,
    pub(crate) members: List,
    pub(crate) version: Zxid,
    /// The new members, while a change is in progress.
    pub(crate) next: Option<List>,
    /// Leader only: itself, and the servers that have a link to it.
    pub(crate) present: BTreeSet<ServerId>,
    /// Leader only: itself, and the servers that have its data.
    pub(crate) synced: BTreeSet<ServerId>,
}

/// What the tree says about the members.
#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(crate) members: List,
    pub(crate) version: Zxid,
    /// `None` if this ensemble has stored none yet.
    pub(crate) rules: Option<Rules>,
    /// The version of the node of the rules. `None` if it does not exist.
    pub(crate) rules_version: Option<i32>,
}
