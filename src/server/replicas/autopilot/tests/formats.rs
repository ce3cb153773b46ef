//! The reports and the rules, as 0.1.2 writes and reads them.

use serde_json::{Value, json};

use super::super::{Report, Rules};
use crate::types::{ClusterId, ServerId};

/// Checks that `new` has every field of `old`, with the same value.
fn assert_includes(new: &Value, old: &Value) {
    match old.as_object() {
        Some(fields) => fields.iter().for_each(|(name, value)| assert_includes(&new[name], value)),
        None => assert_eq!(new, old),
    }
}

#[test]
fn report_of_an_older_leader_is_understood_and_keeps_its_fields() {
    let seat = json!({"disk": 7, "attempt": 0, "address": "a:1"});
    let door = json!({"version": 5, "members": [1], "welcome": [3], "next_id": 4, "admitted": [[8, 3]]});
    let member = json!({
        "cluster": 9, "server": 1, "founding": {"cluster": 9, "seats": [seat]}, "is_leaving": false,
        "list": [5, {"1": {"address": "a:1", "votes": true}}], "door": door,
    });
    let old = json!({
        "run": 1, "seat": seat, "voters": 1, "may_found": true, "is_checked": true, "standing": {"Member": member},
        "knows": ["a:1"],
    });
    let report: Report = serde_json::from_str(&old.to_string()).unwrap();
    let member = report.member_of(ClusterId::new(9)).unwrap();
    assert!(
        report.is_older()
            && report.is_led_by_seed
            && member.is_serving
            && member.announcement().intent.stays()
    );
    let removed = (1..=4).map(|id| member.leading.as_ref().unwrap().has_removed(ServerId::new(id)));
    assert_eq!(Vec::from_iter(removed), [false, true, false, false]);
    assert_includes(&serde_json::to_value(&report).unwrap(), &old);
}

#[test]
fn older_rules_are_understood_and_keep_their_fields() {
    let old = json!({"cluster": 9, "voters": 5, "next_id": 7, "welcome": {"6": 5}});
    let rules: Rules = serde_json::from_str(&old.to_string()).unwrap();
    assert_eq!((rules.voters, rules.setting), (5, None));
    assert_includes(&serde_json::to_value(&rules).unwrap(), &old);
}
