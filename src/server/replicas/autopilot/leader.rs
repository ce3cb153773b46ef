//! The replica whose server leads. It assigns server ids to new replicas, and requests the membership changes that the
//! [plan](super::plan) calls for.
//!
//! After each view, it reads the stored membership and rules, and then makes at most one write. It acts as an ordinary client, and each
//! write names the version that it has read, so a deposed leader does no harm.

use std::collections::BTreeMap;
use std::time::Duration;

use super::attendance::{Absences, MemberClocks, Since};
use super::core::Core;
use super::io::{Output, Stored, View};
use super::plan::plan;
use super::promotion;
use super::release::released;
use super::report::{LeaderReport, List, voters};
use super::roster::{Heard, Roster};
use super::rules::Rules;
use super::settings::Settings;
use crate::client::ClientError;
use crate::types::{ErrorCode, ServerId, Time, Zxid};

/// How long a condition must last to be reported as a health problem. Rollouts cause the same conditions for a while.
const LASTING: Duration = Duration::from_secs(30);

/// The errors that need no operator: the plan or the session is outdated, or the leader is busy.
const TRANSIENT: [ErrorCode; 6] = [
    ErrorCode::BadVersion,
    ErrorCode::NodeExists,
    ErrorCode::ReconfigInProgress,
    ErrorCode::NewConfigNoQuorum,
    ErrorCode::SessionExpired,
    ErrorCode::Throttled,
];

pub(super) struct Leader {
    request: Option<Request>,
    /// Whether a report has changed, or a write has succeeded, since the last read.
    has_news: bool,
    /// The error that was logged last, unless a write has succeeded since.
    refusal: Option<ErrorCode>,
    /// The ids of the new replicas that are waiting, by disk. The stored rules contain them.
    admitted: BTreeMap<u64, ServerId>,
    attendance: MemberClocks,
    settings_differ: Since,
    too_few: Since,
}

/// The request to the server that is in flight.
enum Request {
    Read,
    /// A write of rules that contain these ids.
    Rules(BTreeMap<u64, ServerId>),
    Change,
    Cancel,
}

/// What the leader does after a read.
#[derive(Default)]
pub(super) struct Decision {
    /// The report to publish. It relies only on rules that are stored.
    pub(super) report: Option<LeaderReport>,
    pub(super) write: Option<Output>,
}

/// The membership change that the leader requests.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Change {
    None,
    To(List),
    /// Cancel the change in progress, by requesting the current membership.
    Cancel,
}

impl Leader {
    pub(super) fn new(now: Time, absences: Absences) -> Self {
        Self {
            request: None,
            has_news: false,
            refusal: None,
            admitted: BTreeMap::new(),
            attendance: MemberClocks::new(now, absences),
            settings_differ: Since::default(),
            too_few: Since::default(),
        }
    }

    /// Returns the absences with which this replica's next leadership may begin.
    pub(super) fn into_absences(self, settings: &Settings) -> Absences {
        self.attendance.into_absences(settings)
    }

    pub(super) const fn handle_news(&mut self) {
        self.has_news = true;
    }

    pub(super) const fn has_news(&self) -> bool {
        self.has_news
    }

    pub(super) fn handle_view(&mut self, core: &mut Core, view: &View) {
        self.attendance.handle_view(core.now(), view);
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

    pub(super) fn handle_stored(&mut self, roster: Roster<'_>, stored: Option<Stored>) -> Decision {
        self.request = None;
        let view = roster.view();
        let Some(stored) = stored.filter(|stored| stored.members == view.members) else {
            return Decision::default();
        };
        let version = stored.version;
        let mut rules = updated_rules(roster, &stored);
        let admitted = self.admit(roster, &mut rules, version);
        self.attendance.observe_stops(roster);
        let situation = self.attendance.situation(roster, &rules);
        let planned = plan(&situation);
        for removed in view.members.keys().filter(|server| !planned.contains_key(server)) {
            rules.let_join(*removed, version);
        }
        // Nothing may rely on a new id, or on the right to rejoin, until it is stored.
        if stored.rules.as_ref() != Some(&rules) {
            self.request = Some(Request::Rules(admitted));
            return Decision { report: None, write: Some(Output::WriteRules(rules, stored.rules_version)) };
        }

        self.admitted = admitted;
        let report = LeaderReport {
            version,
            members: view.members.keys().copied().collect(),
            may_join: rules.may_join.keys().copied().collect(),
            next_id: rules.next_id,
            admitted: self.admitted.clone().into_iter().collect(),
            voters: rules.voters,
            released: released(roster, self.attendance.reconnecting(), &situation, &planned),
            promotable: promotion::advertised(roster),
            differing: self.differing_settings(roster, &rules),
            too_few: self.too_few_members(roster, &rules),
        };
        let (request, list) = match next_change(view, planned) {
            Change::None => return Decision { report: Some(report), write: None },
            Change::To(list) => (Request::Change, list),
            Change::Cancel => (Request::Cancel, stored.members),
        };
        self.request = Some(request);
        Decision { report: Some(report), write: Some(Output::ChangeMembers(list, version)) }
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

    /// Logs an error once, although the write is retried after each view.
    fn log_refusal(&mut self, core: &mut Core, error: ClientError) {
        if let Some(code) = error.code()
            && !TRANSIENT.contains(&code)
            && self.refusal != Some(code)
        {
            self.refusal = Some(code);
            core.emit(Output::LogRefusal(error));
        }
    }

    /// Returns the ids of the replicas that are waiting for one. Enters new ids in `rules`.
    fn admit(&self, roster: Roster<'_>, rules: &mut Rules, version: Zxid) -> BTreeMap<u64, ServerId> {
        let name = roster.settings().name.as_ref();
        let newcomers = roster.newcomers(Heard::AtAll).filter(|report| !report.has_other_name(name));
        let mut waiting: Vec<_> = newcomers.map(|report| &report.replica).collect();
        // A replica whose address has a lower number is often the older one, as in a StatefulSet.
        waiting.sort_by_key(|replica| (replica.address.len(), &replica.address));
        let with_id =
            |disk| (disk, self.admitted.get(&disk).copied().unwrap_or_else(|| rules.new_id(version)));
        waiting.into_iter().map(|replica| replica.disk).map(with_id).collect()
    }

    /// Returns the connected members whose settings ask for a different number of voters, if that has lasted.
    fn differing_settings(&mut self, roster: Roster<'_>, rules: &Rules) -> Vec<ServerId> {
        let rows = roster.by_server(Heard::AtAll);
        let differs = |server: &ServerId| rows.get(server).is_some_and(|row| !rules.explains(row.voters));
        let differing: Vec<_> = roster.present_members().filter(differs).collect();
        self.settings_differ.update(roster.now(), !differing.is_empty());
        if self.settings_differ.has_lasted(roster.now(), LASTING) { differing } else { Vec::new() }
    }

    /// Returns how many members are connected, if they have been fewer than the required voters for a while.
    fn too_few_members(&mut self, roster: Roster<'_>, rules: &Rules) -> Option<usize> {
        let present = roster.present_members().count();
        self.too_few.update(roster.now(), present < rules.voters);
        self.too_few.has_lasted(roster.now(), LASTING).then_some(present)
    }
}

/// Returns the rules that should be stored, given the stored ones and the settings of the connected members.
fn updated_rules(roster: Roster<'_>, stored: &Stored) -> Rules {
    let Stored { members, version, .. } = stored;
    let rows = roster.by_server(Heard::AtAll);
    let first_rules = || Rules::new(roster.status().cluster(), voters(members).count());
    let mut rules = stored.rules.clone().unwrap_or_else(first_rules);
    for server in members.keys() {
        rules.reserve(*server);
    }
    rules.may_join.retain(|server, entered| !members.contains_key(server) || *entered >= *version);
    if rules.setting.is_none() {
        // 0.1.2 wrote these rules. There, only `set_voters` could change the number.
        let mut foundings = rows.values().filter_map(|row| row.founding);
        rules.is_set_by_call |= foundings.any(|founding| founding.founders.len() != rules.voters);
        rules.setting = Some(roster.settings().voters);
    }
    rules.follow(roster.present_members().map(|server| Some(rows.get(&server)?.voters)));
    rules
}

/// Decides which change to request. If a change is in progress that this view does not show yet, the server rejects the request.
fn next_change(view: &View, planned: List) -> Change {
    debug_assert!(
        voters(&planned).all(|server| {
            view.members.get(&server).is_some_and(|entry| entry.votes || view.synced.contains(&server))
        }),
        "only a synced member is promoted"
    );
    match view.next {
        Some(_) if is_stuck(view) => Change::Cancel,
        None if planned != view.members => Change::To(planned),
        _ => Change::None,
    }
}

/// Returns whether the change in progress promotes an observer that has disconnected. The change would wait for it for seconds.
fn is_stuck(view: &View) -> bool {
    let has_gone =
        |server| view.members.get(&server).is_some_and(|it| !it.votes) && !view.present.contains(&server);
    view.next.as_ref().is_some_and(|next| voters(next).any(has_gone))
}
