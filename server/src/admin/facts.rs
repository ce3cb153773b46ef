use std::ops::Deref;

use quorate::node::NodeStopped;
use quorate::peer::Detail;
use quorate_admin::parts;
use quorate_zookeeper::words::{ServerReport, Word};

use super::Admin;
use crate::disk;

/// The current state of a server, with what only the program knows.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    common: parts::Facts,
    /// The statistics of the client connections.
    pub(super) report: ServerReport,
    pub(super) standalone: bool,
    /// Whether the list that the server was started with differs from the members.
    pub(super) members_differ: bool,
    /// The free bytes on the fuller one of the two disks.
    pub(super) free_disk: u64,
    /// The size in bytes of the larger one. An alert that allows less free space on a small disk must not overlook a large one.
    pub(super) disk_size: u64,
}

impl Deref for Facts {
    type Target = parts::Facts;

    fn deref(&self) -> &parts::Facts {
        &self.common
    }
}

impl Facts {
    /// Collects the state without the lists of connections, sessions and watches.
    pub(super) async fn collect(admin: &Admin) -> Result<Self, NodeStopped> {
        Self::collect_detail(admin, Detail::Counts).await
    }

    /// Collects the state with the lists of connections, sessions and watches. Includes only the paths that every client is
    /// allowed to list.
    pub(super) async fn collect_with_lists(admin: &Admin) -> Result<Self, NodeStopped> {
        Self::collect_detail(admin, Detail::PublicLists).await
    }

    async fn collect_detail(admin: &Admin, detail: Detail) -> Result<Self, NodeStopped> {
        let common = admin.common.facts(detail).await?;
        let report = match &admin.service {
            Some(service) => {
                service.report(if detail == Detail::Counts { Word::Srvr } else { Word::Cons }).await
            }
            None => ServerReport::stopped(),
        };
        let members_differ = common.status.members.differs_from(&admin.plan.node.peer.ensemble);
        let free_disk = admin.directories.iter().filter_map(|dir| disk::free(dir)).min().unwrap_or(0);
        let disk_size = admin.directories.iter().filter_map(|dir| disk::total(dir)).max().unwrap_or(0);
        let standalone = admin.settings.ensemble.standalone;
        Ok(Self { common, report, standalone, members_differ, free_disk, disk_size })
    }

    /// Returns ZooKeeper's name for the server's current mode.
    pub(super) fn mode(&self) -> String {
        self.common.mode(self.standalone)
    }
}
