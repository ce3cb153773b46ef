//! How a replica that leaves learns that it is no longer a member.

use std::time::Duration;

use super::report::LeaderReport;
use super::roster::Row;
use crate::types::{ServerId, Time, Zxid};

/// How long the last member keeps running, so that replicas that leave at the same time learn that they were removed.
const LINGER: Duration = Duration::from_secs(3);

/// The evidence so far. In each call, `rows` are this replica's own and those that it has heard since it announced its exit.
#[derive(Default)]
pub(super) struct Removal {
    /// The latest version of the membership that is known to include this replica.
    listed_at: Option<Zxid>,
    /// Since when this replica has been the only member.
    alone_since: Option<Time>,
}

impl Removal {
    pub(super) fn observe(&mut self, now: Time, own: ServerId, rows: &[Row<'_>]) {
        for (version, list) in rows.iter().filter_map(|row| row.list) {
            if list.contains_key(&own) {
                self.listed_at = self.listed_at.max(Some(version));
            }
        }
        let is_alone = newest_leader(rows).is_some_and(|leader| leader.members.iter().eq([&own]));
        self.alone_since = is_alone.then(|| self.alone_since.unwrap_or(now));
    }

    /// Returns whether a leader no longer lists this replica, or any server has a newer membership than the last one that did.
    pub(super) fn is_complete(&self, own: ServerId, rows: &[Row<'_>]) -> bool {
        let is_newer = |version| self.listed_at.is_some_and(|listed_at| version > listed_at);
        newest_leader(rows).is_some_and(|leader| !leader.members.contains(&own))
            || rows.iter().filter_map(|row| row.list).any(|(version, _)| is_newer(version))
    }

    /// Returns when to give up, if this replica is the last member, which cannot be removed.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.alone_since.map(|since| since + LINGER)
    }
}

fn newest_leader<'a>(rows: &[Row<'a>]) -> Option<&'a LeaderReport> {
    rows.iter().filter_map(|row| row.leading).max_by_key(|leader| leader.version)
}
