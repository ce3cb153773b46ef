//! The replica that leads. It gives new replicas their ids, and changes the members to follow the [plan](super::plan).
//!
//! It acts as a client. Each of its writes names the version that it has read, so a replica that no longer leads does no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::core::Core;
use super::io::{Output, Stored, View};
use super::plan::{Situation, plan};
use super::report::{LeaderReport, List, Membership, Report, voters, votes};
use super::rules::Rules;
use crate::client::ClientError;
use crate::types::{ClusterId, ErrorCode, ServerId, Time, Zxid};

/// How long a voter may be absent before an observer gets its vote.
const VOTE_ABSENCE: Duration = Duration::from_secs(5);

/// How long a stopping voter keeps its vote. Replicas often get their signals together, and a vote should go only to one that stays.
const GRACE: Duration = Duration::from_millis(500);

/// How long an observer may need to find a new leader.
const RECONNECTION: Duration = Duration::from_millis(1_500);

/// How long the voters and the takers must be synced before the votes return to the oldest members.
const STABLE: Duration = Duration::from_secs(60);

/// How long a condition must last to be a problem. Rollouts cause the same conditions for a while.
const LASTING: Duration = Duration::from_secs(30);

/// The longest time between two views that counts as an absence. While this process was paused, the others may have been present.
const MAX_GAP: Duration = Duration::from_secs(1);

/// The refusals that pass by themselves: the plan or the session is outdated, or the leader is busy.
const TRANSIENT: [ErrorCode; 6] = [
    ErrorCode::BadVersion,
    ErrorCode::NodeExists,
    ErrorCode::ReconfigInProgress,
    ErrorCode::NewConfigNoQuorum,
    ErrorCode::SessionExpired,
    ErrorCode::Throttled,
];

/// For how long a replica has missed each absent member while it led.
pub(super) type Absences = BTreeMap<ServerId, Duration>;

pub(super) struct Leader {
    cluster: ClusterId,
    server: ServerId,
    request: Option<Request>,
    /// Whether a report has changed, or a write has succeeded, since the last read.
    has_news: bool,
    /// The refusal that was logged last, unless a write has succeeded since.
    refusal: Option<ErrorCode>,
    /// The ids of the new replicas that are waiting, by disk. They are in the stored rules.
    admitted: BTreeMap<u64, ServerId>,
    absences: Absences,
    last_view: Time,
    /// The members, and since when this leader has known them.
    members: (List, Time),
    /// Since when each synced server has been so.
    synced: BTreeMap<ServerId, Time>,
    voter_stops: Since,
    settings_differ: Since,
    too_few: Since,
}

/// A request to the server. There is one at a time.
enum Request {
    Read,
    /// Writes rules that contain these ids.
    Rules(BTreeMap<u64, ServerId>),
    Change,
    /// Cancels a change of the members.
    Cancel,
}

/// Since when a condition holds.
#[derive(Default)]
struct Since(Option<Time>);

/// The latest report of a server of this ensemble.
struct Known<'a> {
    report: &'a Report,
    member: &'a Membership,
    is_recent: bool,
    heard_at: Time,
}

impl Leader {
    pub(super) fn new(now: Time, cluster: ClusterId, server: ServerId, absences: Absences) -> Self {
        Self {
            cluster,
            server,
            request: None,
            has_news: false,
            refusal: None,
            admitted: BTreeMap::new(),
            absences,
            last_view: now,
            members: (List::new(), now),
            synced: BTreeMap::new(),
            voter_stops: Since::default(),
            settings_differ: Since::default(),
            too_few: Since::default(),
        }
    }

    /// Returns the absences with which a next leadership may begin. They leave each member the time to find that leader.
    pub(super) fn end(self, core: &mut Core) -> Absences {
        publish(core, None);
        core.emit(Output::AbandonRequest);
        let first_limit = core.settings.replace_after.unwrap_or(VOTE_ABSENCE).min(VOTE_ABSENCE);
        let longest = first_limit.saturating_sub(RECONNECTION);
        self.absences.into_iter().map(|(server, absence)| (server, absence.min(longest))).collect()
    }

    pub(super) const fn handle_news(&mut self) {
        self.has_news = true;
    }

    pub(super) const fn has_news(&self) -> bool {
        self.has_news
    }

    pub(super) fn handle_view(&mut self, core: &mut Core, view: &View) {
        let elapsed = core.now.since(std::mem::replace(&mut self.last_view, core.now)).min(MAX_GAP);
        let absence =
            |server| (server, self.absences.get(&server).map_or(Duration::ZERO, |it| *it + elapsed));
        self.absences =
            view.members.keys().copied().filter(|it| !view.present.contains(it)).map(absence).collect();
        if self.members.0 != view.members {
            self.members = (view.members.clone(), core.now);
        }
        self.synced =
            view.synced.iter().map(|it| (*it, self.synced.get(it).copied().unwrap_or(core.now))).collect();
        if matches!(self.request, Some(Request::Change)) && is_stuck(view) {
            self.request = None;
            core.emit(Output::AbandonRequest);
        }
        if self.request.is_none() {
            self.has_news = false;
            self.request = Some(Request::Read);
            core.emit(Output::Read);
        }
    }

    pub(super) fn handle_stored(&mut self, core: &mut Core, view: &View, stored: Option<Stored>) {
        self.request = None;
        let Some(stored) = stored.filter(|stored| stored.members == view.members) else { return };
        let (members, version) = (&stored.members, stored.version);
        let known = self.known(core);
        let mut rules = self.updated_rules(core, view, &known, &stored);
        let admitted = self.admit(core, &mut rules, version);
        let situation = self.situation(core, view, &known, &rules);
        let next = plan(&situation);
        members
            .keys()
            .filter(|it| !next.contains_key(it))
            .for_each(|server| rules.let_join(*server, version));
        if stored.rules.as_ref() != Some(&rules) {
            self.request = Some(Request::Rules(admitted));
            return core.emit(Output::WriteRules(rules, stored.rules_version));
        }

        let present = || members.keys().filter(|server| view.present.contains(server));
        let differs =
            |server: &&ServerId| known.get(server).is_some_and(|it| !rules.explains(it.report.voters));
        let (mut differing, count): (Vec<_>, _) =
            (present().filter(differs).copied().collect(), present().count());
        if self.settings_differ.update(core.now, !differing.is_empty()) < LASTING {
            differing.clear();
        }
        let is_taker = |server: &ServerId| {
            !votes(members, *server)
                && known.get(server).map_or(view.present.contains(server), |it| it.member.intent().stays())
        };
        let report = LeaderReport {
            version,
            members: members.keys().copied().collect(),
            may_join: rules.may_join.keys().copied().collect(),
            next_id: rules.next_id,
            admitted: admitted.clone().into_iter().collect(),
            voters: rules.voters,
            released: self.released(core, view, &known, &next, situation.is_tied(&next)),
            takers: members.keys().copied().filter(is_taker).collect(),
            differing,
            too_few: (self.too_few.update(core.now, count < rules.voters) >= LASTING).then_some(count),
        };
        self.admitted = admitted;
        publish(core, Some(report));

        // If this leader does not know of a change in progress, the request is merely refused.
        let (request, list) = match view.next {
            Some(_) if is_stuck(view) => (Request::Cancel, stored.members),
            None if next != *members => (Request::Change, next),
            _ => return,
        };
        self.request = Some(request);
        core.emit(Output::ChangeMembers(list, version));
    }

    pub(super) fn handle_written(&mut self, core: &mut Core, result: Result<(), ClientError>) {
        let request = self.request.take();
        if let Err(error) = result {
            return self.log_refusal(core, error);
        }
        if let Some(Request::Rules(admitted)) = request {
            self.admitted = admitted;
        }
        self.refusal = None;
        self.has_news = true;
    }

    /// Logs a refusal once, although the write is repeated at each view.
    fn log_refusal(&mut self, core: &mut Core, error: ClientError) {
        if let Some(code) = error.code()
            && !TRANSIENT.contains(&code)
            && self.refusal != Some(code)
        {
            self.refusal = Some(code);
            core.emit(Output::LogRefusal(error));
        }
    }

    fn known<'a>(&self, core: &'a Core) -> BTreeMap<ServerId, Known<'a>> {
        let heard_at = core.now;
        let own = core.own.membership().map(|member| Known {
            report: &core.own,
            member,
            is_recent: true,
            heard_at,
        });
        let others = core.members(self.cluster).map(|(it, member)| Known {
            report: &it.report,
            member,
            is_recent: it.is_recent(core.now),
            heard_at: it.heard_at,
        });
        let mut known = BTreeMap::new();
        for server in own.into_iter().chain(others) {
            known.entry(server.member.server).or_insert(server);
        }
        known
    }

    fn updated_rules(
        &self,
        core: &Core,
        view: &View,
        known: &BTreeMap<ServerId, Known<'_>>,
        stored: &Stored,
    ) -> Rules {
        let Stored { members, version, .. } = stored;
        let mut rules =
            stored.rules.clone().unwrap_or_else(|| Rules::new(self.cluster, voters(members).count()));
        members.keys().for_each(|server| rules.reserve(*server));
        rules.may_join.retain(|server, entered| !members.contains_key(server) || *entered >= *version);
        if rules.setting.is_none() {
            // An older release has written the rules. There, only a call could change the number.
            let mut foundings = known.values().filter_map(|known| known.member.founding.as_ref());
            rules.is_set_by_call |= foundings.any(|founding| founding.founders.len() != rules.voters);
            rules.setting = Some(core.settings.voters);
        }
        let present = members.keys().filter(|server| view.present.contains(server));
        rules.follow(present.map(|server| Some(known.get(server)?.report.voters)));
        rules
    }

    /// Returns the ids of the replicas that wait for one. Enters new ids in `rules`.
    fn admit(&self, core: &Core, rules: &mut Rules, version: Zxid) -> BTreeMap<u64, ServerId> {
        let reports = core.contacts.current().map(|contact| &contact.report);
        let waiting =
            reports.filter(|report| report.awaits_id_of(self.cluster) && !report.has_other_name(&core.own));
        let with_id =
            |disk| (disk, self.admitted.get(&disk).copied().unwrap_or_else(|| rules.new_id(version)));
        // A replica whose address has a lower number is often the older one, as in a StatefulSet.
        let mut waiting: Vec<_> = waiting.map(|report| &report.replica).collect();
        waiting.sort_by_key(|replica| (replica.address.len(), &replica.address));
        waiting.into_iter().map(|replica| replica.disk).map(with_id).collect()
    }

    fn situation(
        &mut self,
        core: &Core,
        view: &View,
        known: &BTreeMap<ServerId, Known<'_>>,
        rules: &Rules,
    ) -> Situation {
        let running = || known.iter().filter(|(_, known)| known.is_recent);
        let those = |is: fn(&Membership) -> bool| -> BTreeSet<_> {
            running().filter(|(_, known)| is(known.member)).map(|(server, _)| *server).collect()
        };
        let (stopping, leaving) =
            (those(|member| member.intent().is_stopping()), those(|member| member.intent().is_leaving()));
        // The last report of a server that has left may be from before it asked to. One that wants to join keeps calling.
        let is_outdated = |known: &Known<'_>| known.heard_at < self.members.1;
        let may_stay = |server, known| {
            view.members.contains_key(server) || rules.may_join.contains_key(server) && !is_outdated(known)
        };
        let staying =
            running().filter(|(server, known)| known.member.intent().stays() && may_stay(*server, *known));

        let absent_for = |limit: Option<Duration>| -> BTreeSet<_> {
            let is_long = |absence: Duration| limit.is_some_and(|limit| absence >= limit);
            self.absences
                .iter()
                .filter(|(_, absence)| is_long(**absence))
                .map(|(server, _)| *server)
                .collect()
        };
        let replace_after = core.settings.replace_after;
        let (overdue, mut yielding) =
            (absent_for(replace_after), absent_for(replace_after.and(Some(VOTE_ABSENCE))));
        let stops = replace_after.is_some() && stopping.iter().any(|server| votes(&view.members, *server));
        if self.voter_stops.update(core.now, stops) >= GRACE {
            yielding.extend(&stopping);
        }
        let is_stable = |(server, since): &(&ServerId, &Time)| {
            replace_after.is_some()
                && core.now.since(**since) >= STABLE
                && known.get(server).is_some_and(|it| it.member.intent().stays())
        };
        Situation {
            members: view.members.clone(),
            voters: rules.voters.max(1),
            leader: self.server,
            synced: view.synced.clone(),
            zones: known.iter().filter_map(|(server, it)| Some((*server, it.report.zone.clone()?))).collect(),
            staying: staying.map(|(server, known)| (*server, known.report.replica.address.clone())).collect(),
            stopping,
            leaving,
            yielding,
            overdue,
            failed: known
                .iter()
                .filter(|(_, it)| it.member.intent().has_failed())
                .map(|(server, _)| *server)
                .collect(),
            stable: self.synced.iter().filter(is_stable).map(|(server, _)| *server).collect(),
        }
    }

    /// Returns the runs of the stopping replicas that have no vote and get none, or that keep their vote.
    fn released(
        &self,
        core: &Core,
        view: &View,
        known: &BTreeMap<ServerId, Known<'_>>,
        next: &List,
        is_tied: bool,
    ) -> BTreeSet<u64> {
        // While a voter stops that may never return, the observers that have failed stay for its vote.
        let needs_failed = known.iter().any(|(server, it)| {
            it.is_recent && !it.member.intent().stays_or_restarts() && votes(&view.members, *server)
        });
        let takes = |member: &Membership| {
            member.intent().stays() || needs_failed && member.intent().stays_or_restarts()
        };
        let goes = |server| known.get(server).is_some_and(|known| !takes(known.member));
        let heard = known.iter().filter(|(_, known)| known.is_recent).map(|(server, _)| server);
        let expected =
            self.absences.iter().filter(|(_, absence)| **absence < RECONNECTION).map(|(server, _)| server);
        let has_taker = view
            .present
            .iter()
            .chain(heard)
            .chain(expected)
            .any(|it| !votes(&view.members, *it) && !goes(it))
            || core
                .contacts
                .current()
                .any(|it| it.is_recent(core.now) && it.report.awaits_id_of(self.cluster));
        let is_changing = view.next.is_some() || !voters(next).eq(voters(&view.members));
        let can_hand_over = (has_taker || is_tied) && core.settings.replace_after.is_some();
        let keeps_vote = !is_changing && !can_hand_over;
        let is_released = |member: &Membership| {
            let mut lists = [&view.members, next].into_iter().chain(&view.next);
            keeps_vote || !takes(member) && !lists.any(|list| votes(list, member.server))
        };
        let stopping = known
            .iter()
            .filter(|(_, known)| known.member.intent().is_stopping() && is_released(known.member));
        stopping.map(|(_, known)| known.report.run).collect()
    }
}

impl Since {
    /// Returns for how long the condition has held.
    fn update(&mut self, now: Time, holds: bool) -> Duration {
        self.0 = holds.then(|| self.0.unwrap_or(now));
        self.0.map_or(Duration::ZERO, |since| now.since(since))
    }
}

fn publish(core: &mut Core, report: Option<LeaderReport>) {
    if let Some(own) = core.own.membership_mut() {
        own.leading = report;
    }
}

/// Returns whether the change in progress gives a vote to an observer that has gone. The change would wait for it for seconds.
fn is_stuck(view: &View) -> bool {
    let has_gone =
        |server| view.members.get(&server).is_some_and(|it| !it.votes) && !view.present.contains(&server);
    view.next.as_ref().is_some_and(|next| voters(next).any(has_gone))
}

#[cfg(test)]
mod tests {
    use super::super::record::Record;
    use super::super::tests::settings;
    use super::*;

    #[test]
    fn lasting_refusal_is_logged_once_and_an_outdated_plan_never() {
        let record = Record::new(1, "app-0:1".to_owned());
        let mut core = Core::new(Time::ZERO, settings("app-0:1"), &record, 1);
        let mut leader = Leader::new(Time::ZERO, ClusterId::new(1), ServerId::new(1), Absences::new());
        let refused = |code: ErrorCode| Err(ClientError::Refused(code.into()));
        for (result, is_logged) in [
            (refused(ErrorCode::BadVersion), false),
            (Err(ClientError::SessionExpired), false),
            (refused(ErrorCode::BadArguments), true),
            (refused(ErrorCode::BadArguments), false),
            (Ok(()), false),
            (refused(ErrorCode::BadArguments), true),
        ] {
            leader.handle_written(&mut core, result.clone());
            assert_eq!(
                matches!(core.outputs.pop_front(), Some(Output::LogRefusal(_))),
                is_logged,
                "{result:?}"
            );
        }
    }
}
