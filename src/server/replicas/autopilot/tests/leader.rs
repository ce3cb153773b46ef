//! Which membership changes the leader requests over time, and what it reports.

use std::assert_matches;
use std::collections::BTreeSet;

use super::super::attendance::Absences;
use super::super::intent::Intent::{Fail, Stay, Stop};
use super::super::intent::{Announcement, Intent};
use super::super::leader::{Decision, Leader};
use super::super::report::LeaderReport;
use super::super::{List, Output, Report, Rules, Stored};
use super::scene::{CLUSTER, Scene, ids, list, report};
use crate::client::ClientError;
use crate::types::{ErrorCode, ServerId, Time, Zxid};

/// Server 1 as the leader, whose writes all succeed at once.
struct Leading {
    scene: Scene,
    leader: Leader,
    rules: Rules,
    /// The reports that arrive in each round.
    reports: Vec<Report>,
}

impl Leading {
    fn new(scene: Scene) -> Self {
        let members = scene.status.view().members.keys();
        let reports = members.skip(1).map(|server| report(server.number(), |_| {})).collect();
        Self {
            scene,
            leader: Leader::new(Time::ZERO, Absences::new()),
            rules: Rules::new(CLUSTER, 3),
            reports,
        }
    }

    fn announce(&mut self, server: u64, intent: Intent) {
        self.reports.retain(|report| report.run != server);
        self.reports.push(report(server, |it| it.announce(Announcement { intent, is_draining: false })));
    }

    fn disconnect(&mut self, server: u64) {
        self.reports.retain(|report| report.run != server);
        self.scene.observe(|view| {
            view.present.remove(&ServerId::new(server));
            view.synced.remove(&ServerId::new(server));
        });
    }

    /// Runs a round now and then every 100 ms, for this long. Returns the membership at the end.
    fn members_after(&mut self, millis: u64) -> List {
        self.round();
        for _ in 0..millis / 100 {
            self.scene.wait(100);
            self.round();
        }
        self.scene.status.view().members.clone()
    }

    fn report_after(&mut self, millis: u64) -> LeaderReport {
        self.members_after(millis);
        self.scene.status.leading().unwrap().clone()
    }

    /// Lets the leader read and write until it has nothing more to change.
    fn round(&mut self) {
        for report in &self.reports {
            self.scene.core.handle_call(report.clone());
        }
        loop {
            let view = self.scene.status.view();
            self.leader.handle_view(&mut self.scene.core, view);
            let members = view.members.clone();
            let rules = Some(self.rules.clone());
            let stored = Stored { members, version: view.version, rules, rules_version: Some(0) };
            let Decision { report, write } =
                self.leader.handle_stored(self.scene.roster(Announcement::default()), Some(stored));
            if let Some(report) = report {
                self.scene.status.publish(report);
            }
            match write {
                None => return,
                Some(Output::WriteRules(rules, _)) => self.rules = rules,
                Some(Output::ChangeMembers(members, version)) => self.scene.observe(|view| {
                    view.members = members;
                    view.version = Zxid::from_u64(version.as_u64() + 1);
                }),
                Some(other) => panic!("{other:?} is not a write"),
            }
            self.leader.handle_written(&mut self.scene.core, Ok(()));
        }
    }
}

#[test]
fn absent_voter_is_replaced_after_five_seconds_and_removed_after_replace_after() {
    let mut leading = Leading::new(Scene::new(1, "VVVo"));
    leading.disconnect(3);
    let members = [4_900, 100, 54_900, 100].map(|millis| leading.members_after(millis));
    assert_eq!(members, ["VVVo", "VVoV", "VVoV", "VV-V"].map(list));
}

#[test]
fn absent_voter_remains_a_voter_without_an_observer_or_without_replace_after() {
    for scene in [Scene::new(1, "VVV"), Scene::with_settings(1, "VVVo", |it| it.replace_after = None)] {
        let before = scene.status.view().members.clone();
        let mut leading = Leading::new(scene);
        leading.disconnect(3);
        assert_eq!(leading.members_after(70_000), before);
    }
}

#[test]
fn stopping_voter_is_replaced_after_the_grace_period_and_only_then_released() {
    let mut leading = Leading::new(Scene::new(1, "VVVo"));
    leading.announce(2, Stop);
    assert_eq!(leading.report_after(400).released, BTreeSet::new());
    assert_eq!(leading.members_after(100), list("VoVV"));
    assert_eq!(leading.report_after(0).released, BTreeSet::from([2]));
}

#[test]
fn stopping_voter_is_released_with_its_vote_if_the_observer_stops_too() {
    let mut leading = Leading::new(Scene::new(1, "VVVo"));
    leading.announce(2, Stop);
    leading.announce(4, Stop);
    let report = leading.report_after(0);
    assert_eq!((report.released, report.promotable), (BTreeSet::from([2, 4]), ids([])));
    assert_eq!(leading.members_after(1_000), list("VVVo"));
}

#[test]
fn failed_observer_is_held_back_to_replace_a_voter_that_stops() {
    for (voter, released, members) in [(Stay, &[4][..], "VVVo"), (Fail, &[2, 4], "VVVo"), (Stop, &[], "VoVV")]
    {
        let mut leading = Leading::new(Scene::new(1, "VVVo"));
        leading.announce(2, voter);
        leading.announce(4, Fail);
        assert_eq!(Vec::from_iter(leading.report_after(0).released), released, "{voter:?}");
        assert_eq!(leading.members_after(1_000), list(members), "{voter:?}");
    }
}

#[test]
fn promotion_of_an_observer_that_has_disconnected_is_cancelled() {
    let mut leading = Leading::new(Scene::new(1, "VVVo"));
    leading.round();
    leading.scene.observe(|view| view.next = Some(list("VoVV")));
    leading.disconnect(4);
    let view = leading.scene.status.view();
    let members = view.members.clone();
    let rules = Some(leading.rules.clone());
    let stored = Stored { members, version: view.version, rules, rules_version: Some(0) };
    let decision = leading.leader.handle_stored(leading.scene.roster(Announcement::default()), Some(stored));
    assert_matches!(decision.write, Some(Output::ChangeMembers(members, _)) if members == list("VVVo"));
}

#[test]
fn oldest_members_vote_again_after_a_stable_minute() {
    let mut leading = Leading::new(Scene::new(1, "VooVV"));
    assert_eq!([59_900, 100].map(|millis| leading.members_after(millis)), ["VooVV", "VVVoo"].map(list));
}

#[test]
fn number_of_voters_changes_once_all_connected_members_have_the_new_setting() {
    let mut leading = Leading::new(Scene::with_settings(1, "VVVoo", |it| it.voters = 5));
    assert_eq!([29_900, 100].map(|millis| leading.report_after(millis).differing.len()), [0, 1]);
    assert_eq!(leading.members_after(0), list("VVVoo"));
    for report in &mut leading.reports {
        report.voters = 5;
    }
    assert_eq!(leading.members_after(0), list("VVVVV"));
    assert_eq!(leading.report_after(0).differing, []);
}

#[test]
fn fewer_connected_members_than_voters_are_reported_after_30_s() {
    let mut leading = Leading::new(Scene::new(1, "VVV"));
    leading.disconnect(3);
    assert_eq!([29_900, 100].map(|millis| leading.report_after(millis).too_few), [None, Some(2)]);
}

#[test]
fn lasting_refusal_is_logged_once_and_an_outdated_plan_never() {
    let Leading { mut scene, mut leader, .. } = Leading::new(Scene::new(1, "V"));
    let refused = |code: ErrorCode| Err(ClientError::Refused(code.into()));
    for (result, is_logged) in [
        (refused(ErrorCode::BadVersion), false),
        (Err(ClientError::SessionExpired), false),
        (refused(ErrorCode::BadArguments), true),
        (refused(ErrorCode::BadArguments), false),
        (Ok(()), false),
        (refused(ErrorCode::BadArguments), true),
    ] {
        leader.handle_written(&mut scene.core, result.clone());
        assert_eq!(matches!(scene.core.poll_output(), Some(Output::LogRefusal(_))), is_logged, "{result:?}");
    }
}
