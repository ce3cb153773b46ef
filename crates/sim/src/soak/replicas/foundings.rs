//! Decides whether anything could have prevented a second ensemble.
//!
//! Replicas without data whose seeds name nobody else look exactly like the first replicas of a service. So a second founding is
//! excused, unless there is a *witness*: a replica of the other ensemble that the seeds of its first member name, or that it could reach.

use std::time::Duration;

use quorate::types::{ClusterId, Time};

use super::replica::Replica;
use crate::world::host::Conditions;

/// How long a replica may take to hear from a witness that has become reachable, apart from the time that names take.
const NOTICE_TIME: Duration = Duration::from_secs(5);

/// The ensembles of one service, in the order in which their first servers started.
#[derive(Default)]
pub(super) struct Foundings {
    all: Vec<Founding>,
    /// The ensembles that have served, in order.
    serving: Vec<ClusterId>,
}

struct Founding {
    cluster: ClusterId,
    /// The earlier ensembles that its first member could know of.
    known: Vec<ClusterId>,
}

impl Foundings {
    /// Returns the ensemble that served first.
    pub(super) fn serving(&self) -> Option<ClusterId> {
        self.serving.first().copied()
    }

    /// Returns all ensembles that have served.
    pub(super) fn all_serving(&self) -> &[ClusterId] {
        &self.serving
    }

    pub(super) fn has_second(&self) -> bool {
        self.serving.len() > 1
    }

    pub(super) fn contains(&self, cluster: ClusterId) -> bool {
        self.all.iter().any(|founding| founding.cluster == cluster)
    }

    /// Records an ensemble whose first member could know of the ensembles `known`.
    pub(super) fn add(&mut self, cluster: ClusterId, known: Vec<ClusterId>) {
        self.all.push(Founding { cluster, known });
    }

    /// Records that a server of `cluster` serves. Returns whether that makes it an excused second ensemble.
    pub(super) fn serves(&mut self, cluster: ClusterId) -> bool {
        let knew = |one, other| {
            self.all.iter().any(|founding| founding.cluster == one && founding.known.contains(&other))
        };
        if self
            .serving
            .iter()
            .any(|other| *other == cluster || knew(cluster, *other) || knew(*other, cluster))
        {
            return false;
        }
        self.serving.push(cluster);
        self.has_second()
    }
}

/// Returns the ensemble of `other`, if that is a witness for `founder`, whose server starts now.
pub(super) fn witnessed(
    founder: &Replica,
    other: &Replica,
    now: Time,
    conditions: &Conditions,
) -> Option<ClusterId> {
    let ((cluster, _), (member_since, _)) = other.member.zip(other.process.server.as_ref())?;
    let own_start = founder.process.started;
    let other_start = other.process.started;
    let undisturbed = founder.disturbed_until.max(other.disturbed_until);
    let reached = undisturbed.max(other_start + conditions.name_lag);
    let was_there_first = reached <= own_start;
    // Whether it answers makes no difference. But an earlier process of the founder may have promised itself before it was listed.
    let was_listed =
        founder.process.number == 1 && (other_start + conditions.name_lag).max(*member_since) <= own_start;
    // The later one of two first members reaches the earlier one during its whole founding.
    let came_later =
        other.process.is_first_founder && undisturbed.max(own_start + conditions.name_lag) <= other_start;
    let notice_time = NOTICE_TIME + 4 * conditions.name_latency;
    let was_noticed = reached <= now && reached.max(*member_since) + notice_time <= now;
    (other.host.is_running() && (was_there_first || was_listed || came_later || was_noticed))
        .then_some(cluster)
}
