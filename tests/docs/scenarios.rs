//! Checks `scenarios.txt`: every scenario has tests, and every test that it names exists.

use crate::list::entries;
use crate::repository::tests;

const LIST: &str = "tests/docs/scenarios.txt";

/// The number of scenarios.
const SCENARIOS: usize = 72;

#[test]
fn every_scenario_has_tests_and_they_exist() {
    let (known, scenarios) = (tests(), entries(LIST));
    assert_eq!(scenarios.len(), SCENARIOS);
    for (number, scenario) in (1..).zip(&scenarios) {
        let (name, tests) = (scenario.name(), scenario.values("test"));
        assert_eq!(name, format!("SCN-{number:02}"), "the scenarios are not in order");
        assert!(!tests.is_empty(), "{name} has no test");
        for test in tests {
            assert!(known.contains(test), "{name} names `{test}`, which is not a test");
        }
    }
}

#[test]
fn every_test_of_a_scenario_is_in_the_list() {
    let scenarios = entries(LIST);
    for test in tests().iter().filter(|test| test.starts_with("scn_")) {
        for number in test.split('_').skip(1).map_while(|word| word.parse::<usize>().ok()) {
            let named = scenarios[number - 1].values("test");
            assert!(named.contains(&test.as_str()), "SCN-{number:02} does not name `{test}`");
        }
    }
}
