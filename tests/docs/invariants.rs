//! Checks `invariants.txt`: every invariant lists its checker files and its tests, and all of them exist.

use crate::list::entries;
use crate::repository::{self, read, root, tests};

const LIST: &str = "tests/docs/invariants.txt";

/// The folder to which the paths in the list are relative.
const SOURCES: &str = "crates/sim/src/";

/// The highest number in the list.
const INVARIANTS: usize = 42;

/// Returns the names and contents of the files that define one invariant each.
fn files() -> Vec<(String, String)> {
    let paths = repository::files(&["rs"]);
    let names = paths.iter().filter_map(|path| path.strip_prefix(SOURCES));
    let names = names.filter(|name| name.starts_with("checks/invariant/") && !name.ends_with("/mod.rs"));
    let files: Vec<_> = names.map(|name| (name.to_owned(), read(&format!("{SOURCES}{name}")))).collect();
    assert!(!files.is_empty(), "the files of the invariants were not found");
    files
}

#[test]
fn every_invariant_names_existing_files_and_tests() {
    let (known, invariants) = (tests(), entries(LIST));
    let numbers = invariants.iter().filter_map(|entry| entry.name().split(' ').next()?.parse().ok());
    let mut numbers: Vec<usize> = numbers.collect();
    numbers.dedup();
    assert!(numbers.into_iter().eq(1..=INVARIANTS), "the numbers must run from 1 to {INVARIANTS}");
    for invariant in &invariants {
        let (name, files, tests) = (invariant.name(), invariant.values("file"), invariant.values("test"));
        assert!(!files.is_empty() && !tests.is_empty(), "{name} names no file, or no test");
        for file in files {
            assert!(root().join(SOURCES).join(file).is_file(), "{name} names `{file}`, which is not a file");
        }
        for test in tests {
            assert!(known.contains(test), "{name} names `{test}`, which is not a test");
        }
    }
}

#[test]
fn every_invariant_file_is_in_the_list_with_its_reported_name() {
    let invariants = entries(LIST);
    for (file, text) in files() {
        let reports = text.split("fn name").nth(1).and_then(|rest| rest.split('"').nth(1)).unwrap();
        let mut naming = invariants.iter().filter(|entry| entry.values("file").contains(&file.as_str()));
        assert!(
            naming.any(|entry| entry.text.contains(reports)),
            "{LIST} has no entry with `{file}` and its reported name `{reports}`"
        );
    }
}

#[test]
fn every_invariant_file_cites_its_source() {
    for (file, text) in files() {
        let docs: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("/// ")).collect();
        let docs = docs.join(" ");
        let sources = ["ZAB paper", "TLA+ specification", "ZOOKEEPER-", "ZooKeeper: `", "Contract of `"];
        let is_cited = sources.iter().any(|source| docs.contains(&format!("({source}")));
        assert!(
            is_cited,
            "`{file}` does not cite the source of its invariant, for example as `(ZAB paper …)`"
        );
    }
}
