//! Whose reports a replica without a server id acts on, and which of two copies keeps running.

use super::super::contacts::{Contacts, Via};
use super::super::own::Own;
use super::super::{Record, Report, Settings, View};
use super::scene::{list, report};
use super::settings;
use crate::types::{ClusterId, Time, Zxid};

/// Returns the report of a member of an established ensemble.
fn member(server: u64, cluster: u64) -> Report {
    report(server, |it| {
        it.cluster = ClusterId::new(cluster);
        it.list = Some((Zxid::from_u64(1), list("VVV")));
    })
}

fn named(name: &str, report: Report) -> Report {
    Report { name: Some(name.to_owned()), ..report }
}

/// Returns the servers that count for a newcomer of the ensemble "orders", after it has received these reports.
fn related<const N: usize>(reports: [(Report, Via); N]) -> Vec<u64> {
    let mut contacts = Contacts::default();
    for (report, via) in reports {
        contacts.insert(Time::ZERO, report, via);
    }
    Vec::from_iter(contacts.related_to(&named("orders", Report { sequence: 1, ..Report::default() })))
}

#[test]
fn answer_at_a_remembered_address_counts_only_if_a_seed_reaches_its_ensemble() {
    let remembered = |server, cluster| (member(server, cluster), Via::RememberedAddress);
    assert!(related([remembered(2, 7)]).is_empty());
    assert_eq!(related([(member(1, 7), Via::OwnSeed), remembered(2, 7), remembered(3, 8)]), [1, 2]);
}

#[test]
fn caller_counts_unless_the_own_seeds_reach_a_different_ensemble() {
    assert_eq!(related([(member(1, 7), Via::ItsSeed)]), [1]);
    assert_eq!(related([(member(1, 7), Via::ItsSeed), (member(2, 8), Via::OwnSeed)]), [2]);
}

#[test]
fn seed_with_a_different_ensemble_name_never_counts() {
    let seed = |server, name| (named(name, member(server, 7)), Via::OwnSeed);
    assert_eq!(related([seed(1, "orders"), seed(2, "billing")]), [1]);
}

#[test]
fn replicas_need_a_seed_in_common_unless_both_have_a_name() {
    let is_other = |seeds: &[&str], names: [Option<&str>; 2]| {
        let [own_name, name] = names.map(|name| name.map(str::to_owned));
        let seeds = seeds.iter().map(|seed| (*seed).to_owned()).collect();
        let own = Settings { seeds, name: own_name, ..settings("new:1") };
        let mut other = Report { name, seeds: vec!["app:1".to_owned()], ..Report::default() };
        other.replica.address = "old:1".to_owned();
        other.has_other_seeds(&own)
    };
    assert!(!is_other(&["next:1", "app:1"], [None, None]));
    assert!(!is_other(&["old:1"], [None, None]));
    assert!(!is_other(&["next:1"], [Some("app"), Some("app")]));
    for names in [[None, None], [Some("app"), None], [None, Some("app")]] {
        assert!(is_other(&["next:1"], names), "{names:?}");
    }
}

#[test]
fn report_without_seeds_is_invalid() {
    let mut json = serde_json::to_value(member(1, 7)).unwrap();
    json.as_object_mut().unwrap().remove("seeds").unwrap();
    assert!(serde_json::from_value::<Report>(json).is_err());
}

#[test]
fn exactly_one_of_two_copies_stops_even_if_its_log_grows_meanwhile() {
    let settings = settings("app-1:1");
    let [mut first, mut second] =
        [1, 2].map(|run| Own::new(run, &settings, Record::new(7, "app-1:1".to_owned())));
    let with_log = |tip| View { tip: Zxid::from_u64(tip), ..View::default() };
    second.handle_view(&with_log(5));
    assert!(!first.meet_copy(&second.to_report(&settings)));
    first.handle_view(&with_log(9));
    assert!(!second.meet_copy(&first.to_report(&settings)));
    assert!(first.meet_copy(&second.to_report(&settings)));
}
