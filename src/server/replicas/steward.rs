//! Runs on the leader. It gives new replicas their ids, and changes the members to follow the [plan](super::plan).
//!
//! It acts as a client. Each of its writes names the version that it has read, so a steward that no longer leads does no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::plan::{Situation, plan};
use super::report::{Door, List, Report, Standing, to_ensemble, to_list};
use super::roster::Roster;
use super::search::Board;
use super::{Settings, TICK};
use crate::client::{Client, ClientError, ClientOptions};
use crate::node::{Node, NodeConnector, NodeStopped};
use crate::peer::{CONFIG, Ensemble, MemberChange, Role, Status};
use crate::server::{local_options, start_client};
use crate::types::{ClusterId, Identity, ServerId, Zxid};

pub(super) struct Steward<'a> {
    settings: &'a Settings,
    board: &'a Board,
    cluster: ClusterId,
    client: Client,
    /// The ids of the new replicas that are waiting, by disk.
    admitted: BTreeMap<u64, ServerId>,
    /// For how long this steward has missed each absent member.
    absences: BTreeMap<ServerId, Duration>,
    last_look: Instant,
}

/// Starts a client that may change the members and the roster.
pub(super) fn privileged_client(node: &Node) -> Result<Client, ClientError> {
    start_client(node, ClientOptions { identities: vec![Identity::new("super", "")], ..local_options() })
}

impl<'a> Steward<'a> {
    /// Runs a steward whenever the server leads.
    pub(super) async fn run_while_leading(
        connector: &NodeConnector,
        settings: &'a Settings,
        board: &'a Board,
    ) -> Result<Infallible, NodeStopped> {
        let mut steward = None;
        loop {
            let node = connector.upgrade().ok_or(NodeStopped)?;
            let status = node.status().await?;
            steward.take_if(|steward: &mut Self| {
                status.role != Role::Leading || steward.client.state().is_final()
            });
            if status.role == Role::Leading && status.serving && steward.is_none() {
                steward = privileged_client(&node).ok().map(|client| Self {
                    settings,
                    board,
                    cluster: node.cluster(),
                    client,
                    admitted: BTreeMap::new(),
                    absences: BTreeMap::new(),
                    last_look: Instant::now(),
                });
            }
            drop(node);
            if let Some(steward) = &mut steward
                && let Err(error) = steward.look(&status).await
            {
                tracing::debug!(%error, "the members were not changed; trying again");
            }
            sleep(TICK / 20).await;
            // Without a request, the next look is due all the same.
            drop(timeout(TICK, board.requests.notified()).await);
        }
    }

    async fn look(&mut self, status: &Status) -> Result<(), ClientError> {
        let config = self.client.get(CONFIG).await?;
        let stored = Roster::read(&self.client, self.cluster).await?;
        let is_unchanged = self.client.get(CONFIG).await?.stat.mzxid == config.stat.mzxid;
        // A new or restored ensemble stores its members soon after its start.
        let members = Ensemble::from_stored(&String::from_utf8_lossy(&config.bytes())).ok();
        let Some(members) = members.filter(|members| is_unchanged && *members == *status.members) else {
            return Ok(());
        };
        let (version, members, reports) = (config.stat.mzxid, to_list(&members), self.board.recent());

        let mut roster = stored.roster.clone().unwrap_or_else(|| Roster {
            cluster: self.cluster,
            voters: members.values().filter(|entry| entry.votes).count(),
            next_id: ServerId::new(1),
            welcome: BTreeMap::new(),
        });
        roster.next_id = members.keys().map(|server| successor(*server)).fold(roster.next_id, ServerId::max);
        roster.welcome.retain(|server, entered| !members.contains_key(server) || *entered >= version);
        let admitted = self.admit(&reports, &mut roster, version);
        let next = plan(&self.situation(status, &members, &roster, &reports));
        members
            .keys()
            .filter(|server| !next.contains_key(server))
            .for_each(|server| roster.welcome(*server, version));
        if stored.roster.as_ref() != Some(&roster) {
            roster.write(&self.client, &stored).await?;
        }
        self.admitted = admitted;
        self.open_door(version, &members, &roster);

        // If this leader dies before it is done, or does not know of a change in progress, the request is merely refused.
        if next != members && status.next_members.is_none() {
            let change =
                MemberChange { expected: Some(version), ..MemberChange::replace_all(to_ensemble(&next)) };
            let members = self.client.change_members(change).await?;
            tracing::info!(members = ?members.to_string(), "the replicas have changed");
        }
        Ok(())
    }

    /// Returns the ids of the replicas that wait for one. Enters new ids in `roster`.
    fn admit(&self, reports: &[Report], roster: &mut Roster, version: Zxid) -> BTreeMap<u64, ServerId> {
        let is_waiting = |report: &&Report| match &report.standing {
            Standing::New => report.is_checked,
            Standing::Promised(founding) => report.is_checked && founding.cluster != self.cluster,
            Standing::Member(_) => false,
        };
        let disks: BTreeSet<_> = reports.iter().filter(is_waiting).map(|report| report.seat.disk).collect();
        let mut new_id = || {
            let id = roster.next_id;
            roster.next_id = successor(id);
            roster.welcome(id, version);
            id
        };
        disks
            .into_iter()
            .map(|disk| (disk, self.admitted.get(&disk).copied().unwrap_or_else(&mut new_id)))
            .collect()
    }

    fn situation(
        &mut self,
        status: &Status,
        members: &List,
        roster: &Roster,
        reports: &[Report],
    ) -> Situation {
        // While this process was paused, the others may have been present.
        let elapsed = std::mem::replace(&mut self.last_look, Instant::now()).elapsed().min(5 * TICK);
        let is_present = |server| {
            server == status.server || status.learners.iter().any(|learner| learner.server == server)
        };
        let absence = |server| {
            (server, self.absences.get(&server).map_or(Duration::ZERO, |absence| *absence + elapsed))
        };
        self.absences = members.keys().copied().filter(|server| !is_present(*server)).map(absence).collect();
        let is_overdue =
            |absence: &Duration| self.settings.replace_after.is_some_and(|limit| *absence >= limit);

        let (mut staying, mut leaving) = (BTreeMap::new(), BTreeSet::new());
        for report in reports.iter().filter(|report| report.is_checked) {
            let Some(member) = report.member_of(self.cluster) else { continue };
            // An earlier report of this server is outdated, and so is that of another one at this address.
            leaving.remove(&member.server);
            staying.retain(|server, address| *server != member.server && *address != report.seat.address);
            if member.is_leaving {
                leaving.insert(member.server);
            } else if members.contains_key(&member.server) || roster.welcome.contains_key(&member.server) {
                staying.insert(member.server, report.seat.address.clone());
            }
        }
        let synced = status.learners.iter().filter(|learner| learner.synced).map(|learner| learner.server);
        Situation {
            members: members.clone(),
            voters: roster.voters.max(1),
            leader: status.server,
            synced: synced.chain([status.server]).collect(),
            overdue: self
                .absences
                .iter()
                .filter(|(_, absence)| is_overdue(absence))
                .map(|(server, _)| *server)
                .collect(),
            staying,
            leaving,
        }
    }

    fn open_door(&self, version: Zxid, members: &List, roster: &Roster) {
        let door = Door {
            version,
            members: members.keys().copied().collect(),
            welcome: roster.welcome.keys().copied().collect(),
            next_id: roster.next_id,
            admitted: self.admitted.clone().into_iter().collect(),
        };
        self.board.update(|own| {
            if let Standing::Member(membership) = &mut own.standing {
                membership.door = Some(door);
            }
        });
    }
}

const fn successor(server: ServerId) -> ServerId {
    ServerId::new(server.number().saturating_add(1))
}
