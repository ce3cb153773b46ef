//! What a member knows about its own server. Its report is built from this.

use std::time::Duration;

use super::intent::Announcement;
use super::io::View;
use super::record::AssignedId;
use super::report::{BootstrapProposal, LeaderReport, List, MemberInfo};
use crate::types::{ClusterId, ServerId, Time, Zxid};

pub(super) struct OwnServer {
    cluster: ClusterId,
    server: ServerId,
    founding: Option<BootstrapProposal>,
    /// The latest view. Before the first one, it holds only the membership that the server starts with.
    view: View,
    /// How many views have arrived.
    views: u64,
    /// When the server last started or stopped serving.
    serving_changed_at: Time,
    /// What this replica has published as the leader.
    leading: Option<LeaderReport>,
}

impl OwnServer {
    pub(super) fn new(now: Time, identity: AssignedId) -> Self {
        let AssignedId { cluster, server, initial, founding, .. } = identity;
        let view = View { members: initial, ..View::default() };
        Self { cluster, server, founding, view, views: 0, serving_changed_at: now, leading: None }
    }

    /// Records a view. If the server has just stopped serving, returns for how long it served.
    pub(super) fn handle_view(&mut self, now: Time, view: View) -> Option<Duration> {
        let served = (self.view.is_serving && !view.is_serving).then(|| now.since(self.serving_changed_at));
        if view.is_serving != self.view.is_serving {
            self.serving_changed_at = now;
        }
        self.view = view;
        self.views += 1;
        if !self.is_leader() {
            self.leading = None;
        }
        served
    }

    pub(super) fn publish(&mut self, report: LeaderReport) {
        debug_assert!(self.is_leader(), "only the leader publishes a leader's report");
        self.leading = Some(report);
    }

    /// Builds the part of the report that only members send.
    pub(super) fn to_member_info(&self, announcement: Announcement) -> Box<MemberInfo> {
        let mut membership = MemberInfo::new(self.cluster, self.server, self.founding.clone());
        membership.announce(announcement);
        membership.is_serving = self.view.is_serving;
        membership.list = self.list().map(|(version, list)| (version, list.clone()));
        membership.leading = self.leading.clone();
        membership
    }

    pub(super) const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    pub(super) const fn server(&self) -> ServerId {
        self.server
    }

    pub(super) const fn founding(&self) -> Option<&BootstrapProposal> {
        self.founding.as_ref()
    }

    pub(super) const fn view(&self) -> &View {
        &self.view
    }

    pub(super) const fn views(&self) -> u64 {
        self.views
    }

    pub(super) const fn serving_changed_at(&self) -> Time {
        self.serving_changed_at
    }

    pub(super) const fn leading(&self) -> Option<&LeaderReport> {
        self.leading.as_ref()
    }

    /// Returns the membership and its version, once the server has reported them.
    pub(super) fn list(&self) -> Option<(Zxid, &List)> {
        (self.views > 0).then_some((self.view.version, &self.view.members))
    }

    pub(super) fn is_leader(&self) -> bool {
        self.view.leader == Some(self.server)
    }
}
