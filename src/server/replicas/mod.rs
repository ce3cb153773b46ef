//! Identical replicas, which find each other through seeds, number themselves, and keep their own list of members.
//!
//! Replicas tell each other about themselves in [reports](report), on [calls](search) outside the links of the ensemble.
//!
//! * A replica that is no member [founds](founding) the ensemble with the others, or is admitted by the leader. Its
//!   [record] makes each step durable.
//! * Beside each running server, a [keeper] looks for the others whenever the server needs something.
//! * On the leader, a [steward] changes the members according to a [plan].
//!
//! None of this decides who votes or leads. That is left to ZAB and to the change of members, so a wrong report or plan can cost
//! time, but no write.

mod founding;
mod join;
mod keeper;
mod overlay;
mod plan;
mod record;
mod report;
mod roster;
mod search;
mod steward;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use self::report::{List, Standing};
use self::roster::Roster;
use self::search::Board;
use super::{MAX_VOTERS, ReplicaError, ServerBuilder, StartError};
use crate::node::Node;
use crate::types::{ClusterId, ServerId, Zxid};

pub(super) use self::join::{Joined, join};

/// The time between two looks at a server that needs nothing.
const TICK: Duration = Duration::from_millis(200);

/// How long the last member stays, so that those who leave at the same time learn that they have left.
const LINGER: Duration = Duration::from_secs(3);

/// The settings that concern replicas.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) address: String,
    seeds: Vec<String>,
    voters: usize,
    may_found: bool,
    replace_after: Option<Duration>,
    backup: Option<PathBuf>,
}

impl Settings {
    pub(super) fn of(builder: &ServerBuilder) -> Result<Self, StartError> {
        let (Some(address), Some(seeds)) = (&builder.address, &builder.seeds) else {
            return Err(StartError::Settings("set `address` and `seeds`, or else `members`".to_owned()));
        };
        let address = address.trim();
        let own = report::host_port(address).ok_or_else(|| malformed("address", address))?;
        if own.host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_unspecified()) {
            let problem =
                format!("the others cannot reach this replica at {address}; pass that to `listen` instead");
            return Err(StartError::Settings(problem));
        }
        // A list that was split at commas may end with an empty entry.
        let seeds: Vec<_> =
            seeds.iter().map(|seed| seed.trim().to_owned()).filter(|seed| !seed.is_empty()).collect();
        if let Some(seed) = seeds.iter().find(|seed| report::host_port(seed).is_none()) {
            return Err(malformed("seed", seed));
        }
        Ok(Self {
            address: own.to_string(),
            seeds,
            voters: checked_voters(builder.voters.unwrap_or(3))?,
            may_found: builder.may_found,
            replace_after: builder.replace_after,
            backup: builder.backup.clone(),
        })
    }
}

pub(super) fn malformed(what: &str, address: &str) -> StartError {
    StartError::Settings(format!("the {what} {address:?} is not of the form host:port"))
}

fn checked_voters(voters: usize) -> Result<usize, ReplicaError> {
    if (1..=MAX_VOTERS).contains(&voters) { Ok(voters) } else { Err(ReplicaError::VoterCount(voters)) }
}

/// The host's handle to a replica that is a member.
pub(super) struct Replica {
    cluster: ClusterId,
    server: ServerId,
    board: Arc<Board>,
}

impl Replica {
    /// Asks the leader to remove this replica, and waits until it has.
    pub(super) async fn leave(&self) -> Result<(), ReplicaError> {
        self.board.forget_others();
        self.board.update(|own| {
            if let Standing::Member(membership) = &mut own.standing {
                membership.is_leaving = true;
            }
        });
        let is_in = |(version, list): &(Zxid, List)| list.contains_key(&self.server).then_some(*version);
        let mut listed_at = None;
        loop {
            sleep(TICK / 8).await;
            let reports = self.board.recent();
            let members = || reports.iter().filter_map(|report| report.member_of(self.cluster));
            let lists = || members().filter_map(|member| member.list.as_ref());
            listed_at = lists().map(is_in).fold(listed_at, Option::max);
            let is_dropped =
                lists().any(|(version, _)| listed_at.is_some_and(|listed_at| *version > listed_at));
            match members().filter_map(|member| member.door.as_ref()).max_by_key(|door| door.version) {
                _ if is_dropped => return Ok(()),
                Some(door) if !door.members.contains(&self.server) => return Ok(()),
                Some(door) if door.members.len() == 1 => {
                    sleep(LINGER).await;
                    return Err(ReplicaError::LastMember);
                }
                _ => {}
            }
        }
    }

    pub(super) async fn set_voters(&self, node: &Node, voters: usize) -> Result<(), ReplicaError> {
        let voters = checked_voters(voters)?;
        let client = steward::privileged_client(node)?;
        Roster::set_voters(&client, self.cluster, voters).await?;
        Ok(client.close().await?)
    }
}
