//! One member, with the views and the reports that a test gives it. There is no network and no server.

use std::collections::BTreeSet;
use std::time::Duration;

use super::super::core::Core;
use super::super::intent::{Announcement, Intent};
use super::super::record::State;
use super::super::report::{Entry, LeaderReport, MemberInfo, ReplicaInfo, Standing};
use super::super::roster::Roster;
use super::super::status::OwnServer;
use super::super::{AssignedId, List, Record, Report, Settings, View};
use super::settings;
use crate::types::{ClusterId, ServerId, Time, Zxid};

pub(super) const CLUSTER: ClusterId = ClusterId::new(9);

/// A server's id is also its run and its disk.
pub(super) struct Scene {
    pub(super) core: Core,
    pub(super) status: OwnServer,
}

impl Scene {
    /// Creates the member `own` of an ensemble that wants three voters. All members are synced, and server 1 leads.
    pub(super) fn new(own: u64, members: &str) -> Self {
        Self::with_settings(own, members, |_| {})
    }

    pub(super) fn with_settings(own: u64, members: &str, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings { voters: 3, ..settings(&address(own)) };
        change(&mut settings);
        let server = ServerId::new(own);
        let members = list(members);
        let identity = AssignedId {
            cluster: CLUSTER,
            server,
            initial: members.clone(),
            founding: None,
            needs_format: false,
        };
        let record = Record { state: State::Member(identity.clone()), ..Record::new(own, address(own)) };
        let mut core = Core::new(Time::ZERO, settings, record.clone(), own);
        core.own_mut().handle_persisted(record);
        core.own_mut().handle_start();
        let mut scene = Self { core, status: OwnServer::new(Time::ZERO, identity) };
        scene.observe(|view| {
            view.is_serving = true;
            view.leader = Some(ServerId::new(1));
            view.version = Zxid::from_u64(1);
            view.present = members.keys().copied().collect();
            view.synced = view.present.clone();
        });
        scene
    }

    pub(super) fn wait(&mut self, millis: u64) {
        self.core.set_time(self.core.now() + Duration::from_millis(millis));
        self.core.forget_old();
    }

    /// Gives the member its next view, which differs from the last one by `change`.
    pub(super) fn observe(&mut self, change: impl FnOnce(&mut View)) {
        let mut view = self.status.view().clone();
        change(&mut view);
        self.status.handle_view(self.core.now(), view);
    }

    /// Lets each of these servers report this intent.
    pub(super) fn hear(&mut self, servers: &[u64], intent: Intent) {
        for server in servers {
            self.core
                .handle_call(report(*server, |it| it.announce(Announcement { intent, is_draining: false })));
        }
    }

    /// Lets the leader report, with the membership of the latest view.
    pub(super) fn hear_leader(&mut self, change: impl FnOnce(&mut LeaderReport)) {
        let View { members, version, .. } = self.status.view().clone();
        let mut leading = LeaderReport {
            version,
            members: members.keys().copied().collect(),
            may_join: ids(1..10),
            next_id: ServerId::new(10),
            admitted: Vec::new(),
            voters: 3,
            released: BTreeSet::new(),
            promotable: BTreeSet::new(),
            differing: Vec::new(),
            too_few: None,
        };
        change(&mut leading);
        self.core.handle_call(report(1, |it| {
            it.list = Some((version, members));
            it.leading = Some(leading);
        }));
    }

    pub(super) const fn roster(&self, announcement: Announcement) -> Roster<'_> {
        Roster::new(&self.core, &self.status, announcement)
    }
}

/// Returns the report of a server that is serving and stays, after `change`.
pub(super) fn report(server: u64, change: impl FnOnce(&mut MemberInfo)) -> Report {
    let mut membership = MemberInfo::new(CLUSTER, ServerId::new(server), None);
    membership.is_serving = true;
    change(&mut membership);
    Report {
        run: server,
        sequence: 1,
        replica: ReplicaInfo { disk: server, attempt: 0, address: address(server) },
        voters: 3,
        is_checked: true,
        standing: Standing::Member(membership),
        ..Report::default()
    }
}

/// Parses a membership. In `"VVVo-o"`, the servers 1 to 3 are voters, 4 and 6 are observers, and 5 is not a member.
pub(super) fn list(roles: &str) -> List {
    let members = (1..).zip(roles.chars()).filter(|(_, role)| *role != '-');
    members
        .map(|(id, role)| (ServerId::new(id), Entry { address: address(id), votes: role == 'V' }))
        .collect()
}

pub(super) fn ids(numbers: impl IntoIterator<Item = u64>) -> BTreeSet<ServerId> {
    numbers.into_iter().map(ServerId::new).collect()
}

fn address(server: u64) -> String {
    format!("app-{server}:1")
}
