//! Judges the other members for the page. No metric and no health check depends on this, because a rollout makes members absent too.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::hooks::Presence;
use quorate::peer::{LearnerLag, Role, Status};
use quorate::{ServerId, Time};

/// A member is away once it has missed three reports.
const AWAY_AFTER: Duration = Duration::from_secs(3);

/// How a different member is doing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Verdict {
    pub(crate) condition: Condition,
    pub(crate) reason: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Condition {
    Healthy(Role),
    /// The member is running, but is not serving clients.
    NotServing,
    Away,
    Unknown,
}

/// When this server first knew of each member. A new member needs a moment for its first report.
#[derive(Default)]
pub(crate) struct Arrivals(Mutex<BTreeMap<ServerId, Time>>);

impl Arrivals {
    pub(crate) fn record(&self, now: Time, status: &Status) {
        let mut arrivals = self.0.lock();
        arrivals.retain(|server, _| status.members.member(*server).is_some());
        for (server, _) in status.members.members() {
            arrivals.entry(server).or_insert(now);
        }
    }

    pub(crate) fn forget(&self) {
        self.0.lock().clear();
    }

    /// Returns the verdict on each member except this server.
    pub(crate) fn judge(
        &self,
        now: Time,
        status: &Status,
        presences: &BTreeMap<ServerId, Presence>,
    ) -> BTreeMap<ServerId, Verdict> {
        let arrivals = self.0.lock();
        let mut verdicts = BTreeMap::new();
        for (server, _) in status.members.members().filter(|(server, _)| *server != status.server) {
            let presence = presences.get(&server).copied().unwrap_or(Presence::NeverHeard);
            let known_for = arrivals.get(&server).map_or_default(|arrival| now.since(*arrival));
            let learner = status.learners.iter().find(|learner| learner.server == server);
            verdicts.insert(server, judge(presence, known_for, learner));
        }
        verdicts
    }
}

fn judge(presence: Presence, known_for: Duration, learner: Option<&LearnerLag>) -> Verdict {
    use Condition::{Away, Healthy, NotServing, Unknown};
    // A server without data sends no reports, but its leader hears from it during the synchronisation.
    let is_synchronising = learner.is_some_and(|learner| !learner.synced && learner.silent_for < AWAY_AFTER);
    let (condition, reason) = match presence {
        _ if is_synchronising => (NotServing, "it is synchronising with this server".into()),
        Presence::Reported { age, .. } if age >= AWAY_AFTER => {
            (Away, format!("it has sent no report for {} s", age.as_secs()))
        }
        Presence::Reported { serving_as: None, .. } => {
            (NotServing, "it reports that it is looking for a leader, or synchronising with one".into())
        }
        Presence::Reported { serving_as: Some(role), hears_this_server: true, .. } => {
            (Healthy(role), "it reports that it leads or has joined the leader".into())
        }
        Presence::Reported { serving_as: Some(role), .. } => (
            Healthy(role),
            "it reports that it leads or has joined the leader, but that it does not hear this server".into(),
        ),
        Presence::NeverHeard if known_for >= AWAY_AFTER => (
            Away,
            format!("it has sent no report in the {} s that this server has known it", known_for.as_secs()),
        ),
        Presence::NeverHeard => (Unknown, "this server is waiting for its first report".into()),
        Presence::BetweenObservers => {
            (Unknown, "observers do not report to each other; see the page of a voter".into())
        }
        Presence::Outside => {
            (Unknown, "this server has not joined the ensemble, so it receives no reports".into())
        }
    };
    Verdict { condition, reason }
}

#[cfg(test)]
mod tests {
    use quorate::Zxid;

    use super::*;

    #[test]
    fn member_is_away_only_if_a_report_is_overdue() {
        let seconds = Duration::from_secs;
        let report =
            |age, serving_as| Presence::Reported { age: seconds(age), serving_as, hears_this_server: true };
        for (presence, known_for, condition) in [
            (report(2, Some(Role::Following)), 60, Condition::Healthy(Role::Following)),
            (report(3, Some(Role::Leading)), 60, Condition::Away),
            (report(0, None), 60, Condition::NotServing),
            (Presence::NeverHeard, 2, Condition::Unknown),
            (Presence::NeverHeard, 3, Condition::Away),
            (Presence::BetweenObservers, 60, Condition::Unknown),
            (Presence::Outside, 60, Condition::Unknown),
        ] {
            assert_eq!(judge(presence, seconds(known_for), None).condition, condition, "{presence:?}");
        }
    }

    #[test]
    fn wiped_member_is_not_away_while_this_server_synchronises_it() {
        let judged = |silence| {
            let learner = LearnerLag {
                server: ServerId::new(2),
                voting: false,
                synced: false,
                acknowledged: Zxid::ZERO,
                silent_for: Duration::from_secs(silence),
            };
            judge(Presence::NeverHeard, Duration::from_secs(60), Some(&learner)).condition
        };
        assert_eq!([judged(1), judged(3)], [Condition::NotServing, Condition::Away]);
    }
}
