//! When a starting member becomes ready.

use super::super::intent::Announcement;
use super::super::intent::Intent::{Stay, Stop};
use super::super::readiness::{Readiness, readiness};
use super::scene::{Scene, report};

fn readiness_of(scene: &Scene) -> Readiness {
    readiness(scene.roster(Announcement::default()))
}

#[test]
fn voter_is_ready_once_it_is_serving() {
    let mut scene = Scene::new(2, "VVV");
    assert_eq!(readiness_of(&scene), Readiness::Ready);
    scene.observe(|view| view.is_serving = false);
    assert_eq!(readiness_of(&scene), Readiness::NotServing);
}

#[test]
fn observer_is_ready_only_while_all_voters_are_serving_and_stay() {
    let mut scene = Scene::new(4, "VVVo");
    scene.hear_leader(|_| {});
    scene.hear(&[2], Stay);
    assert_eq!(readiness_of(&scene), Readiness::VoterUnconfirmed);
    scene.core.handle_call(report(3, |it| it.is_serving = false));
    assert_eq!(readiness_of(&scene), Readiness::VoterUnconfirmed);
    scene.hear(&[3], Stay);
    assert_eq!(readiness_of(&scene), Readiness::Ready);
    scene.hear(&[3], Stop);
    assert_eq!(readiness_of(&scene), Readiness::VoterUnconfirmed);
}

#[test]
fn observer_is_not_ready_on_old_reports_or_before_the_membership_is_complete() {
    for (members, millis, expected) in [
        ("VVVo", 4_999, Readiness::Ready),
        ("VVVo", 5_000, Readiness::VoterUnconfirmed),
        ("VV-o", 0, Readiness::TooFewVoters),
        ("VVV", 0, Readiness::NotMember),
    ] {
        let mut scene = Scene::new(4, members);
        scene.hear_leader(|_| {});
        scene.hear(&[2, 3], Stay);
        scene.wait(millis);
        assert_eq!(readiness_of(&scene), expected, "{members} after {millis} ms");
    }
}

#[test]
fn serving_is_enough_if_voters_are_never_replaced() {
    let scene = Scene::with_settings(4, "VVVo", |it| it.replace_after = None);
    assert_eq!(readiness_of(&scene), Readiness::Ready);
}
