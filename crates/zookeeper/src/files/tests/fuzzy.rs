//! Snapshots that ZooKeeper writes while the tree changes.

use std::fs::File;
use std::io::BufReader;

use quorate::SeededRng;

use super::super::database::Database;
use super::super::directory;
use super::super::log::LogReader;
use super::super::transaction::Transaction;
use super::{Copy, lines};

/// Returns all transactions of the fixture.
fn transactions(copy: &Copy) -> Vec<Transaction> {
    let mut all = Vec::new();
    for file in copy.files("log") {
        let mut log = LogReader::open(BufReader::new(File::open(file).unwrap())).unwrap().unwrap();
        while let Some(transaction) = log.next().unwrap() {
            all.push(transaction);
        }
    }
    all
}

/// Copies the subtree at `path` into `snapshot`, the way ZooKeeper writes a fuzzy snapshot. Before each node, `now` advances by
/// up to two transactions. The node and its list of children are then both read from `states[now]`.
fn write(snapshot: &mut Database, states: &[Database], now: &mut usize, rng: &mut SeededRng, path: &str) {
    *now = (*now + rng.below(3) as usize).min(states.len() - 1);
    let state = &states[*now];
    let Some(node) = state.nodes().get(path) else { return };
    snapshot.insert(path.into(), node.clone());
    let is_child = |name: &&str| name.rsplit_once('/').is_some_and(|(parent, _)| parent == path);
    let mut children: Vec<_> = state.nodes().keys().map(|name| &**name).filter(is_child).collect();
    children.sort_unstable();
    for child in children {
        write(snapshot, states, now, rng, child);
    }
}

#[test]
fn log_completes_a_fuzzy_snapshot() {
    for version in ["3.8", "3.5"] {
        let copy = Copy::new(version);
        let (first, _) = directory::read_snapshot(&copy.files("snapshot")[0]).unwrap();
        let mut states = vec![first];
        for transaction in transactions(&copy) {
            let mut next = states.last().unwrap().clone();
            next.apply(transaction);
            states.push(next);
        }
        let expected = lines(states.last().unwrap());
        for seed in 0..20 {
            let mut rng = SeededRng::new([seed; 32]);
            let mut now = rng.below(states.len() as u64 / 2) as usize;
            let start = now;
            let mut snapshot = Database::default();
            for (session, timeout) in states[start].sessions() {
                snapshot.add_session(*session, *timeout);
            }
            write(&mut snapshot, &states, &mut now, &mut rng, "");
            for transaction in transactions(&copy).into_iter().skip(start) {
                snapshot.apply(transaction);
            }
            assert_eq!(lines(&snapshot), expected, "seed {seed}: written from {start} to {now}");
        }
    }
}
