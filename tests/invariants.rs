//! Checks the table in `docs/invariants.md`: every invariant lists its checker files and its tests, and all of them exist.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod tables;

use std::fs;

use tables::{root, tests};

/// The highest invariant number in the table.
const INVARIANTS: usize = 42;

/// A row of the table.
struct Row {
    /// The invariant's number, or `None` for the unnumbered invariants that are specific to quorate.
    number: Option<usize>,
    name: String,
    files: Vec<String>,
    tests: Vec<String>,
    /// The whole line of the table.
    text: String,
}

fn rows() -> Vec<Row> {
    let table = fs::read_to_string(root().join("docs/invariants.md")).unwrap();
    let rows = table.lines().filter(|line| line.starts_with("| ")).skip(1).map(|line| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let list = |cell: &str| {
            let names = cell.split(',').map(|name| name.trim().trim_matches('`').to_owned());
            names.filter(|name| !name.is_empty()).collect()
        };
        let number = (cells[1] != "–").then(|| cells[1].parse().unwrap());
        let (name, text) = (cells[2].to_owned(), line.to_owned());
        Row { number, name, files: list(cells[4]), tests: list(cells[5]), text }
    });
    rows.collect()
}

/// Returns the names and contents of the files that define one invariant each.
fn files() -> Vec<(String, String)> {
    let entries = fs::read_dir(root().join("crates/sim/src/checks/invariant")).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let names = names.filter(|name| name != "mod.rs").map(|name| format!("checks/invariant/{name}"));
    let with_text = names.map(|name| {
        let text = fs::read_to_string(root().join("crates/sim/src").join(&name)).unwrap();
        (name, text)
    });
    with_text.collect()
}

#[test]
fn every_invariant_names_existing_files_and_tests() {
    let (known, rows) = (tests(), rows());
    let mut numbers: Vec<_> = rows.iter().filter_map(|row| row.number).collect();
    assert!(numbers.is_sorted(), "the rows are not in order");
    numbers.dedup();
    assert!(numbers.into_iter().eq(1..=INVARIANTS), "each number from 1 to {INVARIANTS} needs a row");
    for Row { name, files, tests, .. } in rows {
        assert!(!files.is_empty() && !tests.is_empty(), "{name} names no file, or no test");
        for file in files {
            assert!(
                root().join("crates/sim/src").join(&file).is_file(),
                "{name} names `{file}`, which is not a file"
            );
        }
        for test in tests {
            assert!(known.contains(&test), "{name} names `{test}`, which is not a test");
        }
    }
}

#[test]
fn every_invariant_file_is_in_the_table_with_its_reported_name() {
    let rows = rows();
    for (file, text) in files() {
        let reports = text.split("fn name").nth(1).and_then(|rest| rest.split('"').nth(1)).unwrap();
        let mut naming = rows.iter().filter(|row| row.files.contains(&file));
        assert!(
            naming.any(|row| row.text.contains(reports)),
            "the table's rows for `{file}` lack its reported name `{reports}`"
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
